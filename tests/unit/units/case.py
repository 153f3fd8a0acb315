"""The base class of tests of systemd units, and the files of an earlier installation."""

from pathlib import Path

from flip.base.unit_names import ORDERING_TARGET
from flip.config import load
from flip.units import permissions
from flip.units.mount_guard import guard_files
from flip.units.permissions import CONTROL, POLKIT_RULE, STARTER_SERVICE, STOP, SYSTEMD, Permissions
from tests.unit.cli.case import CommandCase
from tests.unit.units.fake import FakeSystemd

ALLOWED = Permissions(
    {r"srv-my\x2ddb.mount": CONTROL, "job@.timer": CONTROL, "job@.service": STOP},
    "/dev/watchdog",
    script_users=True,
)
CURRENT = permissions.files(ALLOWED, "failover", frozenset({"job@.service"}))


class UnitsCase(CommandCase):
    UID = 1000

    def setUp(self):
        super().setUp()
        self.systemd = FakeSystemd(self, self.UID)
        self.root = Path(self.mktemp()).absolute()
        self.patch(guard_files, "ROOT", self.root)

    def configure(self, *units, data=("x",), **settings):
        """Write a file in which this host is web1, and return its systems."""
        servers = {
            f"web{n}": {"ip": ip, "systems": ["db"]}
            for n, ip in enumerate(("127.0.0.1", "198.51.100.2", "198.51.100.3"), 1)
        }
        system = {"type": "shard", "data": [*data], "units": [*units], **settings}
        self.description = {"id": "web1", "key": "0123456789abcdefghij", "servers": servers}
        self.description |= {"state_dir": "state", "control": "/nonexistent/web1.sock"}
        self.description["cluster"] = {"system": {"db": system}}
        return [*load(self.write()).systems.values()]


def install_earlier_files(root):
    """Write `ALLOWED` without the verb "kill", the refusal of transient units and the starter."""
    files = dict(CURRENT)
    del files[SYSTEMD / STARTER_SERVICE]
    files[SYSTEMD / ORDERING_TARGET] = "[Unit]\nRefuseManualStop=yes\n"
    files[POLKIT_RULE] = files[POLKIT_RULE].replace("transient", "nothing").replace('"kill", ', "")
    permissions.install(root, files)
