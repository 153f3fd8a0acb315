"""The base class of tests that run commands on a host with a mount and a service."""

from hamcrest import assert_that, equal_to

from flip.cli.installation import allow
from flip.units.mount_guard import guard_files
from tests.unit.units.case import UnitsCase

MOUNT, GATE, EVICTOR = "srv.mount", "flip-mount@srv.service", "flip-unmount@srv.service"
SERVICE = "db.service"


class GuardCase(UnitsCase):
    UID = 0

    def setUp(self):
        super().setUp()
        self.patch(allow, "ROOT", self.root)
        self.systemd.install("flip.service", User="flip")
        self.systemd.install(MOUNT, GATE, "other.mount")
        self.systemd.install(SERVICE, Requires=MOUNT)
        self.configure(MOUNT, SERVICE, exclusive=True)

    def command(self, name, *words, status=0):
        """Return the output of a command, on both streams."""
        for stream in (self.out, self.err):
            stream.seek(0)
            stream.truncate()
        result = self.flip(name, "-c", str(self.path), *words)
        output = self.out.getvalue() + self.err.getvalue()
        assert_that(result, equal_to(status), output)
        return output

    def allow(self, *words, status=0):
        return self.command("allow", *words, status=status)

    def guard(self):
        self.allow()
        self.allow("--guard-mounts")

    def guarded(self):
        return sorted(guard_files.guarded(self.root))

    def paths(self):
        """Return all files, links and directories of the host."""
        return sorted(self.root.rglob("*"))
