"""Real ``twistd`` processes in the demo's cluster: signals, faults and operator commands."""

from __future__ import annotations

import contextlib
import copy
import json
import os
import pty
import signal
import stat
import subprocess
import time
from pathlib import Path

from hamcrest import (
    assert_that,
    contains_string,
    empty,
    equal_to,
    greater_than,
    has_item,
    has_length,
)

from flip.base.volatile import VolatileFile
from flip.cli.demo.cluster import environment
from flip.cli.demo.scenario import ALL_ACTIVE, FLIP1_BACK, FLIP1_KILLED, IDS
from tests.real.end_to_end.case import LONG_TIMEOUT, DaemonTestCase
from tests.real.end_to_end.cluster import Cluster
from tests.support.checkout import ROOT
from tests.support.launcher import BIN, FOREGROUND, node_command, tie_to_parent
from tests.support.marks import first_tier, quick
from tests.support.matchers import all_of, has_entries, not_

ONE, TWO = "192.168.0.1", "192.168.0.2"
STOP_LIMIT = 10.0  # seconds for a graceful shutdown


def events(cluster: Cluster, id: str, datum: str, since: int) -> list[str]:
    """Return the hooks that ran on a node for a data point since `since` (nanoseconds)."""
    return [
        run.event
        for run in cluster.runs()
        if run.node == id and run.datum == datum and run.began >= since
    ]


@first_tier
class FailoverTests(DaemonTestCase):
    """Crashes, restarts and signals."""

    @quick
    def test_killed_node_fails_over_and_back(self) -> None:
        cluster = self.start_cluster()
        at = cluster.kill("flip1")
        cluster.wait(lambda: cluster.acquired_after("flip", TWO, at), 5, "flip takes over")
        cluster.await_row(FLIP1_KILLED)
        assert_that(cluster.workspace.files("flip1"), equal_to({TWO}))  # left behind by the crash
        cluster.start("flip1")
        cluster.await_row(FLIP1_BACK)
        self.assert_one_owner(cluster)

    def test_node_restarted_before_detection_keeps_its_resources(self) -> None:
        """R4."""
        cluster = self.start_cluster(ping_timeout=LONG_TIMEOUT)
        since = cluster.kill("flip1")
        cluster.start("flip1")
        cluster.await_log("flip", "flip1 restarted (incarnation")
        cluster.wait(lambda: events(cluster, "flip1", TWO, since), 5, "flip1 runs alive again")
        cluster.await_row(ALL_ACTIVE)
        assert_that(events(cluster, "flip1", TWO, since), equal_to(["alive"]))
        assert_that(events(cluster, "flip", TWO, since), empty())

    def test_sigterm_hands_over_before_the_node_leaves(self) -> None:
        """R5."""
        cluster = self.start_cluster()
        node = cluster.nodes["flip1"]
        node.send(signal.SIGTERM)
        # twistd re-raises the signal to exit, which systemd counts as success.
        assert_that(node.wait(STOP_LIMIT), equal_to(-signal.SIGTERM))
        assert_that(cluster.workspace.files("flip1"), empty())
        assert_that(cluster.workspace.files("flip"), equal_to({ONE, TWO}))
        assert_that(cluster.workspace.control("flip1").exists(), equal_to(False))
        cluster.await_log("flip2", "flip1 left")
        for id in ("flip", "flip2"):
            status = cluster.status(id)
            assert status is not None
            assert_that(status["members"]["flip1"]["state"], equal_to("left"))
        cluster.start("flip1")
        cluster.await_row(FLIP1_BACK)
        self.assert_one_owner(cluster)
        for id in ("flip1", "flip", "flip2"):
            cluster.nodes[id].send(signal.SIGTERM)
            cluster.nodes[id].wait(STOP_LIMIT)
        assert_that([cluster.workspace.files(id) for id in IDS], equal_to([frozenset()] * 3))

    def test_sigint_but_not_a_second_sigterm_skips_a_hanging_hook(self) -> None:
        cluster = self.cluster()
        armed, started = cluster.root / "armed", cluster.root / "started"
        cluster.system["down"] = cluster.hook(
            "hanging", f"[ -e {armed} ] || exit 0; echo $$ >> {started}; exec sleep 30"
        )
        cluster.start()
        cluster.await_row(ALL_ACTIVE)
        armed.touch()
        node = cluster.nodes["flip1"]
        node.send(signal.SIGTERM)
        cluster.wait(started.exists, 5, "the down hook runs")
        self.addCleanup(_kill_each, started)
        node.send(signal.SIGTERM)
        cluster.await_log("flip1", "received SIGTERM, already shutting down")
        assert_that(node.running, equal_to(True))
        cluster.wait(lambda: node.send(signal.SIGINT) or not node.running, 6, "Ctrl-C ends it")
        assert_that(node.wait(5), equal_to(128 + signal.SIGINT))

    def test_orphaned_down_hook_does_not_undo_the_next_run(self) -> None:
        cluster = self.cluster(ping_timeout=LONG_TIMEOUT)
        armed, started, over = (cluster.root / name for name in ("armed", "started", "over"))
        down = cluster.system["down"]
        waits = f"echo $$ >> {started}; while [ ! -e {over} ]; do sleep 0.05; done"
        cluster.system["down"] = cluster.hook(
            "slow", f'[ -e {armed} ] && {{ {waits}; }}; exec {down} "$@"'
        )
        cluster.start()
        cluster.await_row(ALL_ACTIVE)
        armed.touch()
        cluster.nodes["flip1"].send(signal.SIGTERM)
        cluster.wait(started.exists, 5, "the down hook runs")
        self.addCleanup(_kill_each, started)
        recorded = Path(VolatileFile(cluster.root / "flip1" / "state" / "hooks").for_writing())
        cluster.wait(
            lambda: started.read_text().strip() in recorded.read_text(), 5, "it is recorded"
        )
        armed.unlink()
        since = cluster.kill("flip1")
        cluster.start("flip1")
        cluster.await_log("flip1", f"killed process {started.read_text().strip()}, a hook left")
        cluster.wait(lambda: events(cluster, "flip1", TWO, since), 5, "flip1 runs alive again")
        over.touch()
        time.sleep(0.5)  # an orphaned hook would continue now
        cluster.await_row(ALL_ACTIVE)
        assert_that(events(cluster, "flip1", TWO, since), equal_to(["alive"]))

    def test_stalled_node_is_replaced_and_regains_its_resources(self) -> None:
        """R6."""
        cluster = self.start_cluster()
        node = cluster.nodes["flip1"]
        node.send(signal.SIGHUP)  # must not end the process
        cluster.await_log("flip1", "flip.json: no changes")
        node.send(signal.SIGSTOP)
        began = time.time_ns()
        cluster.wait(lambda: cluster.acquired_after("flip", TWO, began), 5, "flip takes over")
        time.sleep(max(0.0, 3 - (time.time_ns() - began) / 1e9))
        resumed = time.time_ns()
        node.send(signal.SIGCONT)
        cluster.await_row(ALL_ACTIVE)
        cluster.await_log("flip1", "this node stalled for ")
        # The winner re-announces what it never released, at once or after its peer's release.
        cluster.wait(lambda: events(cluster, "flip1", TWO, resumed), 5, "flip1 announces")
        assert_that(set(events(cluster, "flip1", TWO, resumed)), equal_to({"alive"}))
        assert_that(events(cluster, "flip", TWO, resumed)[-1], equal_to("down"))

    def test_sigint_to_the_process_group_does_not_reach_hooks(self) -> None:
        cluster = self.cluster()
        armed, log = cluster.root / "armed", cluster.root / "hooks.log"
        # A busy machine may cause an earlier move, for which `down` must work.
        usual = cluster.system["down"]
        cluster.system["down"] = cluster.hook(
            "slow",
            f'[ -e {armed} ] || exec {usual} "$@"; trap "echo interrupted >> {log}" INT\n'
            f"sleep 0.5; echo ended >> {log}",
        )
        cluster.start("flip1", group=True)
        node = cluster.nodes["flip1"]
        cluster.start("flip", "flip2")
        cluster.await_row(ALL_ACTIVE)
        armed.touch()
        os.killpg(node.pid, signal.SIGINT)
        assert_that(node.wait(STOP_LIMIT), equal_to(-signal.SIGINT))
        assert_that(log.read_text().split(), equal_to(["ended"]))
        cluster.await_log("flip", "flip1 left")


class StartupErrorTests(DaemonTestCase):
    """A node that cannot start prints the reason and exits with a status."""

    def test_invalid_configuration_is_fully_reported_with_status_2(self) -> None:
        cluster = self.cluster()
        cluster.configuration["ping_timeuot"] = 300
        cluster.servers["flip1"]["port"] = 0
        path = cluster.write()
        for options in (FOREGROUND, ("--pidfile=",)):
            args = node_command(path, "flip1", options)
            log = cluster.root / "refused.log"
            log.write_text("")
            assert_that(cluster.spawn(args, log=log).wait(10), equal_to(2))
            output = log.read_text()
            assert_that(output, contains_string("ping_timeuot"))
            assert_that(output, contains_string("servers.flip1.port"))
            assert_that(output, not_(contains_string("Traceback")))

    def test_missing_hook_is_reported_with_the_search_path(self) -> None:
        cluster = self.cluster()
        cluster.system["alive"] = "ip_upp"
        output = self.refused(cluster, "flip1", status=2)
        assert_that(output, all_of(contains_string("ip_upp"), contains_string(str(cluster.root))))

    def test_port_in_use_is_reported_with_status_1(self) -> None:
        cluster = self.cluster()
        cluster.start("flip")
        cluster.wait(lambda: cluster.status("flip"), 10, "flip responds")
        # Simulate another program: in this configuration only flip1 has the port.
        port = cluster.servers.pop("flip")["port"]
        cluster.servers["flip1"]["port"] = port
        cluster.servers["flip"] = {"ip": "127.0.0.2", "port": port}
        output = self.refused(cluster, "flip1", status=1)
        assert_that(output, contains_string("in use"))
        assert_that(output, contains_string(f"port {port}"))

    def test_foreign_address_is_reported_with_the_bind_remedy(self) -> None:
        cluster = self.cluster()
        cluster.servers["flip1"]["ip"] = "192.0.2.1"
        output = self.refused(cluster, "flip1", status=1)
        assert_that(output, contains_string("192.0.2.1"))
        assert_that(output, contains_string("servers.flip1.ip"))
        assert_that(output, contains_string("bind"))

    def test_state_directory_in_use_is_reported_with_the_pid(self) -> None:
        cluster = self.cluster()
        cluster.start("flip")
        cluster.wait(lambda: cluster.status("flip"), 10, "flip responds")
        state = cluster.root / "flip" / "state"
        path = cluster.write("shared.json", state_dir=str(state))
        output = self.refused(cluster, "flip1", status=1, path=path)
        assert_that(output, contains_string(str(state)))
        assert_that(output, contains_string(f"Process {cluster.nodes['flip'].pid} "))

    def refused(self, cluster: Cluster, id: str, *, status: int, path: Path | None = None) -> str:
        """Start a node that must exit with `status`, and return its output."""
        log = cluster.root / "refused.log"
        args = node_command(path or cluster.write(), id)
        assert_that(cluster.spawn(args, log=log).wait(10), equal_to(status))
        output = log.read_text()
        assert_that(output, not_(contains_string("Traceback")))
        return output


@first_tier
class DuplicateIdTests(DaemonTestCase):
    """Two processes with the same node ID."""

    def test_later_process_exits_and_the_earlier_one_stays(self) -> None:
        cluster = self.start_cluster()
        state, control = cluster.root / "double", cluster.root / "double.sock"
        # Simulate a cloned host, on which the hooks have no effect here.
        cloned = copy.deepcopy(cluster.configuration["cluster"])
        cloned["system"]["ip"] |= dict.fromkeys(("alive", "down"), cluster.hook("noop", "exit"))
        path = cluster.write(
            "double.json",
            bind="127.0.0.2",
            state_dir=str(state),
            control=str(control),
            cluster=cloned,
        )
        log = cluster.root / "double.log"
        duplicate = cluster.spawn(node_command(path, "flip1"), log=log)
        assert_that(duplicate.wait(20), equal_to(2), log.read_text())
        assert_that(
            log.read_text(), contains_string("duplicate node ID flip1: this process started later")
        )
        cluster.await_log("flip1", "duplicate node ID flip1: the other process started later")
        cluster.await_row(ALL_ACTIVE)


class TwistdTests(DaemonTestCase):
    """The other ways to run a node with twistd."""

    def test_daemon_detaches_and_writes_a_pidfile_and_a_log(self) -> None:
        cluster = self.cluster()
        path = cluster.write()
        pidfile, log = cluster.root / "flip1.pid", cluster.root / "flip1.log"
        args = node_command(path, "flip1", (f"--pidfile={pidfile}", f"--logfile={log}"))
        launcher = cluster.spawn(args, log=cluster.root / "launcher.log")
        assert_that(launcher.wait(10), equal_to(0))
        pid = int(pidfile.read_text())
        self.addCleanup(_kill, pid)
        cluster.start("flip", "flip2")
        cluster.wait(lambda: TWO in cluster.workspace.files("flip1"), 10, "flip1 takes its share")
        assert_that(log.read_text(), contains_string("quorum established"))
        os.kill(pid, signal.SIGTERM)
        cluster.wait(lambda: not pidfile.exists(), STOP_LIMIT, "the daemon removes its pidfile")
        assert_that(cluster.workspace.files("flip1"), empty())

    def test_failed_daemon_start_reports_the_reason_and_leaves_no_pidfile(self) -> None:
        cluster = self.cluster()
        cluster.start("flip")
        cluster.wait(lambda: cluster.status("flip"), 10, "flip responds")
        path = cluster.write("shared.json", state_dir=str(cluster.root / "flip" / "state"))
        pidfile, log = cluster.root / "flip1.pid", cluster.root / "flip1.log"
        args = node_command(path, "flip1", (f"--pidfile={pidfile}", f"--logfile={log}"))
        output = cluster.root / "launcher.log"
        assert_that(cluster.spawn(args, log=output).wait(10), equal_to(1))
        assert_that(output.read_text(), contains_string("state directory is in use by another"))
        cluster.wait(lambda: not pidfile.exists(), 5, "the daemon removes its pidfile")
        reasons = [line for line in log.read_text().splitlines() if "state directory" in line]
        assert_that(reasons, has_length(1))
        assert_that(log.read_text(), not_(contains_string("Traceback")))

    def test_closing_the_terminal_shuts_down_gracefully(self) -> None:
        cluster = self.cluster(ping_timeout=LONG_TIMEOUT)
        args = node_command(cluster.write(), "flip1")
        environ = environment(os.environ)
        pid, terminal = pty.fork()
        if pid == 0:
            tie_to_parent()
            os.execve(args[0], args, environ)
        self.addCleanup(_kill, pid)
        os.set_blocking(terminal, False)
        cluster.start("flip", "flip2")

        def takes_its_share() -> bool:
            with contextlib.suppress(BlockingIOError):
                os.read(terminal, 65536)  # or the node would block on its log
            return TWO in cluster.workspace.files("flip1")

        cluster.wait(takes_its_share, 10, "flip1 takes its share")
        os.close(terminal)
        cluster.await_log("flip", "flip1 left")
        cluster.await_log("flip2", "flip1 left")
        assert_that(cluster.workspace.files("flip1"), empty())
        _, status = os.waitpid(pid, 0)
        assert_that(os.waitstatus_to_exitcode(status), equal_to(0))

    def test_tac_file_runs_the_node_named_in_the_environment(self) -> None:
        cluster = self.cluster()
        tac = ROOT / "etc" / "flip.tac"
        cluster.start("flip", "flip2")
        args = [str(BIN / "twistd"), *FOREGROUND, "-y", str(tac)]
        environ = {"FLIP_CONFIG": str(cluster.root / "flip.json"), "FLIP_ID": "flip1"}
        cluster.nodes["flip1"] = cluster.spawn(
            args, log=cluster.workspace.log("flip1"), environ=environ
        )
        cluster.await_row(ALL_ACTIVE)
        cluster.nodes["flip1"].send(signal.SIGTERM)
        assert_that(cluster.nodes["flip1"].wait(STOP_LIMIT), equal_to(-signal.SIGTERM))
        assert_that(cluster.workspace.files("flip1"), empty())


class ControlTests(DaemonTestCase):
    """``flip status`` and ``flip retry`` against running nodes."""

    def test_status_is_available_as_text_and_json_on_a_private_socket(self) -> None:
        cluster = self.start_cluster()
        path, socket = str(cluster.root / "flip.json"), cluster.workspace.control("flip1")
        assert_that(stat.S_IMODE(socket.stat().st_mode), equal_to(0o600))
        page = cluster.flip("status", "-c", path, "--id", "flip1")
        assert_that(page.returncode, equal_to(0), page.stderr)
        for text in ("flip1 is active", "has quorum", "flip2", TWO):
            assert_that(page.stdout, contains_string(text))
        answer = cluster.flip("status", "--socket", str(socket), "--json")
        status = json.loads(answer.stdout)
        assert_that(
            status,
            has_entries(
                id="flip1",
                incarnation=greater_than(0),
                in_touch=True,
                quorum=2,
                members=has_entries(
                    flip=has_entries(
                        state="alive", votes=[], systems=has_entries(ip=has_entries(held=[ONE]))
                    ),
                    flip1=has_entries(systems=has_entries(ip=has_entries(held=[TWO]))),
                    flip2=has_entries(state="alive"),
                ),
                systems=has_entries(ip=has_entries(wanted=[TWO], held=[TWO], failed={})),
            ),
        )
        cluster.kill("flip1")
        gone = cluster.flip("status", "--socket", str(socket))
        assert_that((gone.returncode, gone.stdout), equal_to((1, "")))
        assert_that(gone.stderr, contains_string("the node was killed"))

    def test_retry_restores_a_node_whose_alive_hook_failed(self) -> None:
        cluster = self.cluster()
        broken = cluster.root / "broken"
        broken.touch()
        good = cluster.system["alive"]
        cluster.system["alive"] = cluster.hook(
            "fragile",
            f'[ $FLIP_NODE = flip1 ] && [ -e {broken} ] && echo "no carrier" >&2 && exit 1\n'
            f'exec {good} "$@"',
        )
        cluster.start()

        def failed() -> str:
            status = cluster.status("flip1") or {"systems": {"ip": {"failed": {}}}}
            return str(status["systems"]["ip"]["failed"].get(TWO, ""))

        cluster.wait(lambda: "no carrier" in failed(), 10, "flip1 reports the failure")
        cluster.wait(
            lambda: cluster.workspace.files("flip") == {ONE, TWO}, 10, "flip takes over from flip1"
        )
        broken.unlink()
        done = cluster.flip("retry", "-c", str(cluster.root / "flip.json"), "--id", "flip1")
        assert_that(done.returncode, equal_to(0), done.stderr)
        cluster.await_row(ALL_ACTIVE)
        self.assert_one_owner(cluster)

    def test_ipv6_cluster_fails_over(self) -> None:
        try:
            cluster = self.cluster("::1")
        except OSError as error:
            self.skipTest(f"this host has no IPv6: {error}")
        cluster.start()
        cluster.await_row(ALL_ACTIVE)
        cluster.kill("flip1")
        cluster.await_row(FLIP1_KILLED)
        status = cluster.status("flip")
        assert status is not None
        port = cluster.servers["flip1"]["port"]
        assert_that(status["members"]["flip1"]["address"], equal_to(f"[::1]:{port}"))


class JournalTests(DaemonTestCase):
    """A failing disk is reported, and never blocks a node."""

    def test_corrupt_database_is_moved_aside_and_the_node_serves(self) -> None:
        cluster = self.start_cluster(ping_timeout=LONG_TIMEOUT)
        cluster.kill("flip1")
        state = cluster.root / "flip1" / "state"
        for path in state.glob("journal.sqlite*"):
            path.write_bytes(b"no database at all" * 1000)
        cluster.start("flip1")
        cluster.await_row(ALL_ACTIVE)
        assert_that(list(state.glob("journal.sqlite.unreadable-*")), not_(empty()))
        cluster.await_log("flip1", "journal.sqlite.unreadable-")
        self.assert_one_owner(cluster)

    def test_full_disk_raises_an_alarm_but_does_not_block_a_failover(self) -> None:
        cluster = self.cluster()
        disk = cluster.root / "flip" / "disk"
        disk.mkdir()
        if os.geteuid() != 0:
            self.skipTest("needs root to mount a tiny disk")
        mount = ["mount", "-t", "tmpfs", "-o", "size=128k", "tmpfs", str(disk)]
        if subprocess.run(mount, capture_output=True, check=False).returncode:
            self.skipTest("cannot mount a tmpfs here")
        self.addCleanup(subprocess.run, ["umount", "--lazy", str(disk)], check=True)
        path = cluster.write("full.json", state_dir=str(disk))
        cluster.start("flip", path=path)
        cluster.start("flip1", "flip2")
        cluster.await_row(ALL_ACTIVE)
        with (disk / "ballast").open("wb") as ballast:
            _fill(ballast.fileno())
        cluster.kill("flip1")
        cluster.await_row(FLIP1_KILLED)
        status = cluster.status("flip")
        assert status is not None
        assert_that(status["journal"]["error"], contains_string("full"))
        assert_that(cluster.alarms("flip"), has_item("state-unwritable"))
        cluster.await_log("flip", "cannot be written")
        (disk / "ballast").unlink()
        cluster.start("flip1")
        cluster.await_row(FLIP1_BACK)


def _fill(fd: int) -> None:
    """Write until the disk is full."""
    for size in (4096, 1):
        try:
            while True:
                os.write(fd, b"x" * size)
        except OSError:
            continue


def _kill(pid: int) -> None:
    """Kill a process, unless it has exited."""
    try:
        os.kill(pid, signal.SIGKILL)
    except ProcessLookupError:
        return


def _kill_each(pids: Path) -> None:
    for pid in pids.read_text().split():
        _kill(int(pid))
