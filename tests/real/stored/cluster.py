"""The cluster whose state is frozen: a release runs it first, and this checkout runs it again."""

import json
import socket
import sqlite3
import subprocess
from contextlib import closing
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from flip.cli.demo.scenario import IDS
from tests.real.end_to_end.cluster import LOOPBACK, QUICK_GOSSIP, Cluster
from tests.support.ports import is_free

FROZEN = Path(__file__).with_name("releases")
# The commits, oldest first: 0.1.0, four without a version of their own, and 0.2.0 to 0.5.0.
RELEASES = (
    "d5be8e7", "8b399aa", "7c2254b", "f0a11edb", "61165770", "2358fcfe", "e2217122", "278fbab9",
    "e7de659c",
)  # fmt: skip
# The first release that has each feature.
REVISIONS = "8b399aa"
EVENT_DETAILS = "8b399aa"
TRUST = "8b399aa"
DRAIN_SCOPE = "f0a11edb"
ALERTS = "278fbab9"
# The releases in which the returning node happened to hear of the votes against it.
VOTED_DOWN = ("7c2254b", "f0a11edb", "e2217122")

OWNER, RETURNED, DRAINED = IDS
FIRST_KEY = "the key with which this cluster was founded"
FIRST_DATA = ("192.0.2.1", "192.0.2.2", "192.0.2.3")
ADDED = "192.0.2.4"
LEASE = 9000  # milliseconds
# A revision has the ports under a checksum, so they are fixed. They are below
# `tests.support.ports.FIRST`.
FIRST_PORT = 19_000
PORTS_PER_RELEASE = 10


def has(release, feature):
    """Return whether a release has a feature, such as `REVISIONS`."""
    return RELEASES.index(release) >= RELEASES.index(feature)


def first_port(release):
    return FIRST_PORT + PORTS_PER_RELEASE * RELEASES.index(release)


def configuration(release):
    """Return the file with which a release starts. Its paths are relative, so that it can move."""
    servers = {
        id: {"ip": LOOPBACK, "port": first_port(release) + index, "systems": ["ip", "db"]}
        for index, id in enumerate(IDS)
    }
    servers[OWNER]["priority"] = 10
    ordinary = {
        "type": "shard",
        "alive": "hooks/ip_up",
        "down": "hooks/ip_down",
        "config": {"interface": "lo0"},
        "data": list(FIRST_DATA),
    }
    exclusive = {
        "type": "failover",
        "alive": "hooks/db_start",
        "down": "hooks/db_stop",
        "exclusive": True,
        "lease": LEASE,
        "hook_timeout": 3000,
        "alive_attempts": 100,  # a busy machine must not cause a failover
        "data": ["main"],
    }
    file = {
        "key": FIRST_KEY,
        **QUICK_GOSSIP,
        "state_dir": "{id}/state",
        "control": "{id}/control",
        "servers": servers,
        "cluster": {"system": {"ip": ordinary, "db": exclusive}},
    }
    if has(release, ALERTS):
        file["alert"] = {"run": "hooks/page"}
    return file


class StoredCluster(Cluster):
    """Three nodes with an ordinary system, `ip`, and an exclusive one, `db`."""

    def __init__(self, release):
        super().__init__()
        self.release = release
        self.configuration = configuration(release)
        self.path = self.root / "flip.json"
        self.inbox = self.root / "inbox"
        self.inbox.touch()
        self.hook("db_start", f'touch "{self.root}/$FLIP_NODE/database"')
        self.hook("db_stop", f'rm -f "{self.root}/$FLIP_NODE/database"')
        self.hook("page", f'cat >> "{self.inbox}"')
        self._reservation = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)

    def reserve_ports(self):
        """Wait until no other run of the tests uses this release's ports, and keep them."""
        spare_port = first_port(self.release) + PORTS_PER_RELEASE - 1

        def reserved():
            try:
                self._reservation.bind((LOOPBACK, spare_port))
            except OSError:
                return False
            return True

        self.wait(reserved, 30, f"port {spare_port} is free")
        ports = [server["port"] for server in self.servers.values()]
        self.wait(lambda: all(is_free(LOOPBACK, port) for port in ports), 10, f"{ports} are free")

    def state_dir(self, id):
        return self.root / id / "state"

    def database_owners(self):
        """Return the nodes that serve `db`, according to its hooks."""
        return [id for id in IDS if (self.root / id / "database").exists()]

    def close(self):
        super().close()
        self._reservation.close()


def for_each_release(namespace, since=RELEASES[0]):
    """Return a decorator that adds a test case for each release to the globals of a module."""

    def add_cases(tests):
        for release in RELEASES[RELEASES.index(since) :]:
            name = f"{tests.__name__}Of{release}Tests"
            attributes = {"release": release, "__module__": tests.__module__}
            namespace[name] = type(name, (tests, SynchronousTestCase), attributes)
        return tests

    return add_cases


def notes(release):
    """Return what a release reported of its own state when that was frozen."""
    return json.loads((FROZEN / release / "notes.json").read_text())


def pack(directory, names, archive):
    """Put files into an archive, without the names of their owners."""
    anonymous = ["--owner=0", "--group=0", "--numeric-owner"]
    subprocess.run(["tar", "-czf", archive, *anonymous, "-C", directory, *names], check=True)


def unpack(archive, directory):
    subprocess.run(["tar", "-xzf", archive, "--no-same-owner", "-C", directory], check=True)


def relocate_hooks(state_dir, old_root, new_root):
    """Make the recorded hooks name a new directory in place of the one in which the release ran."""
    with closing(sqlite3.connect(state_dir / "journal.sqlite")) as database, database:
        database.execute("UPDATE held SET down = replace(down, ?, ?)", (old_root, str(new_root)))
