"""The evictor at a busy mount, and the warning about an operator's own shell."""

import io
import math
import os
import socket
import subprocess
import sys
from pathlib import Path
from tempfile import TemporaryDirectory
from types import SimpleNamespace
from unittest.mock import MagicMock

from hamcrest import assert_that, contains_string, equal_to, has_item, is_not, none
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from flip.cli import own_shell
from flip.units import permissions
from flip.units.mount_guard import evictor, processes
from flip.units.mount_guard.processes import MountEntry, Process
from flip.units.permissions import STOP, Permissions
from tests.support.marks import needs_processes
from tests.support.waiting import wait_until
from tests.unit.units.mount_guard.namespaces import IN_DISK, MOUNT, SLEEP, NamespaceCase

MARKS = [needs_processes]

WARN = (
    "from pathlib import Path; from flip.cli import main;"
    " from flip.units.mount_guard import guard_files;"
    " from flip.base.unit_names import escape; import os, sys;"
    " guard_files.guarded = lambda root: {escape(os.environ['guarded'][1:]) + '.mount'};"
    " main([*sys.argv[1:], '--socket=/nonexistent'])"
)


class EvictionTests(NamespaceCase):
    def test_every_kind_of_user_is_named_and_ended_and_nobody_else(self):
        output = self.run_script(f"""
            user covered 'cd "$disk"; {SLEEP}'
            {MOUNT}; cp /bin/sh "$disk/shell"; touch "$disk/file"
            mount --bind "$disk/data" other
            user stubborn 'trap "" TERM HUP; cd "$disk/data"; {SLEEP}'
            user reader 'exec < "$disk/file"; {SLEEP}'
            user program 'exec "$disk/shell" -c "echo; kill -STOP \\$\\$"'
            user socket 'exec "$PYTHON" -c "$BIND_SOCKET"'
            user sandboxed 'exec unshare -m --propagation slave sh -c "cd \\"$disk\\"; {SLEEP}"'
            user private 'exec unshare -m sh -c "cd \\"$disk\\"; {SLEEP}"'
            user bound 'cd other; {SLEEP}'
            user prefix 'cd "$disk"2; {SLEEP}'
            evict; survivors; test ! -e "$disk/file"
        """)
        assert_that(self.survivors(output), equal_to({"covered", "private", "bound", "prefix"}))
        assert_that(output.count(", which keeps /mnt/my disk busy"), equal_to(5), output)
        assert_that(output, contains_string("(shell)"))

    def test_user_of_a_copy_below_a_bind_of_the_parent_is_ended(self):
        output = self.run_script(f"""
            mkdir export view; {MOUNT}; mount --bind "$disk" other
            user sandboxed 'exec unshare -m --propagation slave sh -c "
                mount --rbind /mnt /mnt/view; cd /mnt/view/my?disk; {SLEEP}"'
            mount --rbind /mnt /mnt/export
            user exported 'cd "/mnt/export/my disk"; {SLEEP}'
            user bound 'cd other; {SLEEP}'
            evict; survivors; test ! -e "$disk/data"
        """)
        assert_that(self.survivors(output), equal_to({"bound"}))

    def test_interactive_shell_needs_no_sigkill_and_its_name_is_escaped(self):
        output = self.run_script(f"""
            {MOUNT}; mkfifo idle
            user shell 'cd "$disk"; trap "" TERM; trap "echo hangup >&2; exit" HUP
                printf "a\\033b" > /proc/$$/comm; echo; read -r _ <> /mnt/idle'
            evict
        """)
        assert_that(output, contains_string("hangup"))
        assert_that(output, contains_string(r"(a\x1bb)"))

    def test_socket_of_a_different_process_makes_no_user(self):
        output = self.run_script(f"""
            {MOUNT}; mkdir other/data
            user socket 'exec "$PYTHON" -c "$BIND_SOCKET"'
            user elsewhere 'disk=other exec "$PYTHON" -c "$BIND_SOCKET"'
            evict; survivors
        """)
        assert_that(self.survivors(output), equal_to({"elsewhere"}))

    def test_socket_is_found_whatever_path_it_was_bound_to(self):
        output = self.run_script(f"""
            {MOUNT}; mkdir "$disk/a" "$disk/b" "$disk/c"; ln -s "$disk/a" linked
            user linked 'disk=$PWD/linked exec "$PYTHON" -c "$BIND_SOCKET"'
            user relative 'cd "$disk"; disk=b exec "$PYTHON" -c "$BIND_SOCKET"'
            user deleted 'disk=$disk/c exec "$PYTHON" -c "$BIND_SOCKET"'; rm -r "$disk/c"
            evict; survivors; test ! -e "$disk/data"
        """)
        assert_that(self.survivors(output), equal_to(set()))

    def test_user_has_time_to_clean_up(self):
        output = self.run_script(f"""
            {MOUNT}; mkfifo idle
            user job 'cd "$disk"; trap "" HUP; trap "sleep 0.2; echo clean >&2; exit" TERM
                echo; read -r _ <> /mnt/idle'
            evict
        """)
        assert_that(output, contains_string("clean\n"))

    def test_nobody_is_signalled_unless_that_frees_the_mount(self):
        for situation, reason in {
            f'{MOUNT}; {IN_DISK}; cd "$disk"': "process 1 (sh)",
            f'{MOUNT}; {IN_DISK}; mount -t tmpfs none "$disk/data"': "data is still mounted",
            IN_DISK: "",  # it is not mounted
        }.items():
            output = self.run_script(f"{situation}; evict; survivors")
            assert_that(self.survivors(output), equal_to({"shell"}), output)
            assert_that(output, contains_string(reason))
            assert_that("status 1" in output, equal_to(bool(reason)))


class RestartTests(NamespaceCase):
    def test_disk_is_unmounted_before_a_supervisor_restarts_its_user(self):
        output = self.run_script(f"""
            {MOUNT}; mkfifo idle
            user supervisor 'sh -c "cd \\"$disk\\"; {SLEEP}"; read -r _ <> idle'
            evict; survivors; test ! -e "$disk/data"
        """)
        assert_that(self.survivors(output), equal_to({"supervisor"}))


class ExitTests(SynchronousTestCase):
    def test_process_is_exiting_until_its_last_thread_has_ended(self):
        script = (
            "import ctypes, sys, threading; input();"
            " threading.Thread(target=sys.stdin.read).start(); ctypes.CDLL(None).pthread_exit(0)"
        )
        with (
            subprocess.Popen([sys.executable, "-c", script], stdin=subprocess.PIPE) as child,
            Process(child.pid) as process,
        ):
            assert not process.is_exiting()
            child.stdin.write(b"\n")
            child.stdin.flush()
            wait_until(lambda: "zombie" in process._read("status"), "the main thread has ended")
            assert process.is_exiting()
            child.stdin.close()
            wait_until(process.has_exited, "the other thread has ended")
            assert not process.is_exiting()


class SocketTests(SynchronousTestCase):
    def test_link_is_followed_if_the_kernel_refuses_to_name_the_file(self):
        self.patch(processes, "open_socket_file", MagicMock(side_effect=PermissionError))
        directory = Path(self.enterContext(TemporaryDirectory(dir="/tmp"))).resolve()
        (directory / "link").symlink_to(directory)
        with socket.socket(socket.AF_UNIX) as held, Process(os.getpid()) as process:
            held.bind(str(directory / "link/s"))
            targets = [os.readlink(link) for link in process.links() if os.path.exists(link)]
        assert_that(targets, has_item(str(directory / "s")))


class MappingTests(SynchronousTestCase):
    def test_mapped_files_are_inspected(self):
        """Only root may open them, which the tests on real hosts do."""
        with Process(os.getpid()) as process:
            assert_that([link.parent.name for link in process.links()], has_item("map_files"))


class RoundTests(SynchronousTestCase):
    """A mount with one user, on virtual time."""

    def setUp(self):
        self.clock = Clock()
        self.user = MagicMock(pid=99, **{"has_exited.return_value": False})
        self.user.__enter__.return_value = self.user
        self.unmounts = []
        self.mount = MountEntry("7", "1", "8:1", "/", "/srv", "ext4", "/dev/a", is_private=False)
        self.unmounted_at = math.inf
        self.managed = None
        self.patch(sys, "stdout", io.StringIO())
        self.patch(sys, "stderr", io.StringIO())
        timing = SimpleNamespace(monotonic=self.clock.seconds, sleep=self.clock.advance)
        self.patch(evictor, "time", timing)
        self.patch(evictor, "run_command", self.unmount)
        self.patch(evictor, "mounts", list)
        self.patch(evictor, "records", MagicMock())
        self.patch(evictor, "disk_of", lambda unit: None)
        self.patch(evictor, "mount_at", self.mount_at)
        self.patch(evictor, "_users", self.users)
        self.patch(permissions, "read", lambda root: Permissions({"db.service": STOP}))

    def mount_at(self, path):
        return self.mount if self.clock.seconds() < self.unmounted_at else None

    def unmount(self, command, **_):
        self.unmounts.append(self.clock.seconds())

    def users(self, hold, managed):
        assert self.clock.seconds() < 60
        self.managed = [*managed]
        yield self.user, "process 99"

    def test_process_that_cannot_be_ended_is_a_failure(self):
        assert_that(evictor.main("/srv"), equal_to(1))
        assert_that(sys.stderr.getvalue(), contains_string("cannot end process 99"))
        assert_that(self.managed, equal_to(["db.service"]))

    def test_signals_end_with_the_mount(self):
        self.unmounted_at = 1
        assert_that(evictor.main("/srv"), equal_to(0))
        assert max(self.unmounts) < self.unmounted_at

    def test_mount_that_replaces_the_busy_one_has_no_users(self):
        hold = evictor._uses_of(self.mount)
        self.unmounted_at = 0
        assert not hold.is_held_by(self.user)

    def test_exit_that_flushes_a_disk_is_awaited_without_a_limit(self):
        self.patch(evictor, "Process", lambda pid: self.user)
        self.user.send = lambda _: self.patch(evictor, "_users", lambda *_: ())
        self.user.is_exiting = lambda: self.clock.seconds() < 100
        assert_that(evictor.main("/srv"), equal_to(0))
        assert self.clock.seconds() >= 100

    def test_unmount_follows_the_exit_at_once(self):
        self.user.has_exited = lambda: self.clock.seconds() > 0.02
        evictor.main("/srv")
        assert 0.02 < self.unmounts[0] < 0.03

    def test_users_that_keep_returning_are_not_called_unkillable(self):
        def replace(_signal):
            self.user.pid += 1

        self.user.send = replace
        assert_that(evictor.main("/srv"), equal_to(1))
        assert_that(sys.stderr.getvalue(), contains_string("stop what starts them"))


class SparedTests(SynchronousTestCase):
    def reason(self, group, name="sh", parent=7, arguments=()):
        process = SimpleNamespace(
            pid=99,
            control_group=lambda: group,
            name=lambda: name,
            parent=lambda: parent,
            arguments=lambda: arguments,
        )
        return evictor._reason_to_spare(process, {"pg@15.service", "worker@.service"})

    def test_what_flip_and_the_host_depend_on_is_spared(self):
        services = ("flip", "system-flip.slice/flip@a", "dbus", "dbus-broker", "polkit")
        groups = [f"/system.slice/{name}.service" for name in (*services, "systemd-logind")]
        groups += ["/init.scope", "/system.slice/systemd-udevd.service/udev"]
        groups += ["/user.slice/user-0.slice/user@0.service/init.scope"]
        for group in groups:
            assert_that(self.reason(group), equal_to("is never ended"), group)
        for details in (
            {"name": "sshd", "parent": 1},
            {"name": "flip-guard"},
            {"arguments": ["python3", "/opt/flip/bin/twistd", "-n", "flip"]},
        ):
            assert_that(self.reason("/", **details), equal_to("is never ended"))

    def test_unit_that_flip_stops_by_itself_is_spared(self):
        for unit in ("pg@15.service", "worker@x.service"):
            assert_that(self.reason(f"/system.slice/{unit}"), contains_string(f"stopped {unit}"))

    def test_similar_processes_are_not_spared(self):
        for group in (
            "/system.slice/flipper.service",
            "/user.slice/user-5.slice/user@5.service/session.slice/dbus.service",
            "/machine.slice/systemd-nspawn@a.service/payload/init.scope",
        ):
            assert_that(self.reason(group), none(), group)
        assert_that(self.reason("/system.slice/ssh.service", "sshd"), none())  # a session


class OwnShellTests(NamespaceCase):
    def printed(self, shell, words, guarded='"$disk"'):
        command = f'(cd /; guarded={guarded} "$PYTHON" -c "$WARN" {words})'
        return self.run_script(f"{MOUNT}; (cd {shell}; {command}; true)", WARN=WARN)

    def test_command_warns_first_if_an_outer_shell_is_in_the_mount(self):
        first_line = self.printed('"$disk/data"', "drain").splitlines()[0]
        assert_that(first_line, contains_string("uses /mnt/my disk. If 'flip drain'"))

    def test_only_an_operator_at_a_terminal_gets_time_to_cancel(self):
        waits = []
        self.patch(sys, "stderr", io.StringIO())
        self.patch(own_shell, "used_mount_point", lambda units: "/srv")
        self.patch(own_shell, "time", SimpleNamespace(sleep=waits.append))
        for is_terminal in (False, True):
            self.patch(
                own_shell, "os", SimpleNamespace(isatty=lambda _, answer=is_terminal: answer)
            )
            own_shell.warn_if_in_guarded_mount("drain")
        assert_that(waits, equal_to([own_shell.DELAY]))

    def test_no_warning_otherwise(self):
        for output in (
            self.printed("/", "drain"),
            self.printed('"$disk"', "drain", guarded="/srv"),
            self.printed('"$disk"', "status"),
            self.printed('"$disk"', "revert --dry-run"),
        ):
            assert_that(output, is_not(contains_string("warning")))
            assert_that(output, contains_string("/nonexistent"))
