"""The runtimes that keep a node's files in place while dpkg or rpm replaces the originals."""

import errno
import os
import time
from pathlib import Path

from hamcrest import assert_that, calling, equal_to, raises
from twisted.trial.unittest import SynchronousTestCase

from tools.maintainer.runtime import (
    HOOKS,
    HOOKS_LINK,
    SITE,
    Runtimes,
    Unusable,
    build_runtime,
    link_tree,
)

PYTHON = "bin/python3.15"
MODULE = "flip/node/daemon.py"


def install(path, text=""):
    """Replace a file as dpkg does."""
    path.parent.mkdir(parents=True, exist_ok=True)
    path.unlink(missing_ok=True)
    path.write_text(text)


def build(payload, runtime):
    link_tree(payload, runtime)
    return runtime / PYTHON


class RuntimeTests(SynchronousTestCase):
    def setUp(self):
        directory = Path(self.mktemp()).resolve()
        self.home, self.processes = directory / "flip-ha", directory / "proc"
        self.runtimes = Runtimes(self.home, self.processes)
        install(self.home / "payload" / SITE / "flip/hooks/ip_up")
        install(self.home / "payload" / PYTHON)
        self.start(1, "/sbin/init")
        self.patch(time, "sleep", lambda seconds: None)

    def start(self, pid, command, maps=""):
        install(self.processes / str(pid) / "cmdline", command)
        install(self.processes / str(pid) / "maps", maps)

    def upgrade(self, version=""):
        """Install a version, and return its runtime."""
        install(self.home / "payload" / SITE / MODULE, version)
        self.runtimes.update(build)
        return self.current()

    def current(self):
        return (self.home / "runtimes/python3").resolve().parents[1]

    def existing(self):
        return {path for path in (self.home / "runtimes").iterdir() if not path.is_symlink()}

    def test_upgrade_leaves_the_earlier_runtime_unchanged(self):
        texts = [(one / SITE / MODULE) for one in (self.upgrade("1"), self.upgrade("2"))]
        assert_that([path.read_text() for path in texts], equal_to(["1", "2"]))
        assert_that((self.home / "runtimes/library" / MODULE).read_text(), equal_to("2"))

    def test_earlier_runtime_can_become_current_again(self):
        first, _ = self.upgrade("1"), self.upgrade("2")
        self.runtimes.select(first / PYTHON)
        self.runtimes.prune()
        assert_that((self.current(), self.existing()), equal_to((first, {first})))
        assert_that((self.home / "runtimes/library" / MODULE).read_text(), equal_to("1"))

    def test_library_follows_the_interpreter_after_a_pause(self):
        """The Python of the last release cannot parse the hooks of this one."""

        def look(seconds):
            seen.append((self.current(), (self.home / "runtimes/library" / MODULE).read_text()))

        seen = []
        self.upgrade("1")
        self.patch(time, "sleep", look)
        assert_that([(self.upgrade("2"), "1")], equal_to(seen))

    def test_every_user_can_enter_a_runtime(self):
        assert_that(self.upgrade().stat().st_mode & 0o777, equal_to(0o755))

    def test_files_are_copied_between_file_systems(self):
        def refuse(*paths, **options):
            raise OSError(errno.EXDEV, "Invalid cross-device link")

        self.patch(os, "link", refuse)
        assert_that((self.upgrade("1") / SITE / MODULE).read_text(), equal_to("1"))

    def test_payload_that_fails_its_test_leaves_the_current_runtime(self):
        first = self.upgrade()
        python = self.home / "payload" / PYTHON
        install(python, "#!/bin/sh\necho 'GLIBC_2.28 not found' >&2; exit 1")
        python.chmod(0o755)
        update = calling(self.runtimes.update).with_args(build_runtime)
        assert_that(update, raises(Unusable, "GLIBC_2.28 not found"))
        python.write_text("#!/bin/sh\n")  # writes no plugin cache
        assert_that(update, raises(Unusable, "Is the disk .* full"))
        assert_that((self.current(), self.existing()), equal_to((first, {first})))

    def test_only_the_current_runtime_and_those_in_use_are_kept(self):
        mapped, named, _, current = (self.upgrade() for _ in range(4))
        self.start(2, f"{self.home}/bin/python3", f"0-1 r-xp {mapped}/{PYTHON}")
        self.start(3, f"python3\0{named}/{SITE}/flip/guard")
        (self.processes / "4").mkdir()  # it is exiting
        self.runtimes.prune()
        assert_that(self.existing(), equal_to({mapped, named, current}))

    def test_nothing_is_deleted_without_procfs(self):
        both = {self.upgrade(), self.upgrade()}
        Runtimes(self.home, self.processes / "missing").prune()
        assert_that(self.existing(), equal_to(both))

    def test_nothing_is_deleted_if_a_daemon_cannot_be_inspected(self):
        both = {self.upgrade(), self.upgrade()}
        self.start(2, f"{self.home}/bin/python3")
        read = Path.read_bytes

        def deny_maps(path):
            if path == self.processes / "2/maps":
                raise PermissionError
            return read(path)

        self.patch(Path, "read_bytes", deny_maps)
        self.runtimes.prune()
        assert_that(self.existing(), equal_to(both))

    def test_hooks_keep_the_path_that_nodes_have_recorded(self):
        link = self.upgrade() / SITE / HOOKS_LINK
        assert_that(link.readlink(), equal_to(self.home / HOOKS))
        recorded = self.home / "lib/python3.13/site-packages/flip/hooks"
        link.unlink()
        link.symlink_to(recorded)
        assert_that((self.upgrade() / SITE / HOOKS_LINK).readlink(), equal_to(recorded))
