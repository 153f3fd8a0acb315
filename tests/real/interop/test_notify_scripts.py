"""The same notify scripts see the same calls under keepalived and under flip."""

import signal
from collections import defaultdict

from hamcrest import assert_that, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.migration.importer import notify
from tests.real.end_to_end.cluster import Cluster
from tests.real.network.namespaces import Lan, unavailable
from tests.support.launcher import node_command
from tests.support.required import require

PRIORITIES = {"a": 150, "b": 100}
ADDRESSES = {"VI_1": "10.77.0.101", "VI_2": "10.77.0.102"}  # the instances of the sync group
GROUP = "both"
# It fails, which must not cause another call.
RECORD = 'file=$1; shift; (IFS="|"; echo "$*") >> "$file"; exit 1'
CHECK = '! test -e "$1"'


class Scenario:
    """Two nodes with a sync group of two instances, each with all five scripts."""

    skip = unavailable()

    def setUp(self):
        lan = Lan(len(PRIORITIES), alone=False).__enter__()
        self.addCleanup(lan.close)
        self.cluster = Cluster()
        self.addCleanup(self.cluster.close)
        self.root = self.cluster.root
        self.hosts = dict(zip(PRIORITIES, lan.hosts, strict=True))
        self.record = self.cluster.hook("record", RECORD)
        self.check = self.cluster.hook("check", CHECK)
        self.states = {id: [] for id in PRIORITIES}
        self.nodes = {}
        self.configure()

    def test_scripts_are_called_once_for_each_state_transition(self):
        self.start("a")
        self.expect(a="BACKUP MASTER")
        self.broken("b").touch()
        self.start("b")
        self.expect(b="FAULT")
        self.broken("b").unlink()
        self.expect(b="BACKUP")
        self.broken("a").touch()
        self.expect(a="FAULT", b="MASTER")
        self.broken("a").unlink()
        self.expect(a="BACKUP MASTER", b="BACKUP")
        self.broken("b").touch()
        self.expect(b="FAULT")
        self.broken("b").unlink()
        self.expect(b="BACKUP")
        self.stop("a")
        self.expect(a="STOP", b="MASTER")
        self.stop("b")
        self.expect(b="STOP")

    def broken(self, id):
        """Return the file whose existence fails a node's check."""
        return self.root / f"{id}.broken"

    def commands(self, id, name):
        file = str(self.root / f"{id}.calls")
        return {one: [self.record, file, name, one, "two words"] for one in notify.DIRECTIVES}

    def start(self, id):
        words = self.hosts[id].command(*self.command(id))
        self.nodes[id] = self.cluster.spawn(words, self.root / f"{id}.log")

    def stop(self, id):
        self.nodes[id].send(signal.SIGTERM)
        self.nodes[id].wait(10)

    def calls(self, id):
        """Return the calls of each instance's and the group's `notify`, and of the other four."""
        path, found = self.root / f"{id}.calls", defaultdict(list)
        for line in path.read_text().splitlines() if path.exists() else ():
            name, directive, *words = line.split("|")
            found[name, directive == "notify"].append([directive, *words])
        return dict(found)

    def expected(self, id):
        found = defaultdict(list)
        for state in self.states[id]:
            for name in (*ADDRESSES, GROUP):
                kind, priority = ("GROUP", 0) if name == GROUP else ("INSTANCE", PRIORITIES[id])
                found[name, True].append(["notify", "two words", kind, name, state, str(priority)])
                found[name, False].append([f"notify_{state.lower()}", "two words"])
        return dict(found)

    def expect(self, **transitions):
        """Wait for the calls of these transitions, and verify that there have been no others."""
        for id, states in transitions.items():
            self.states[id] += states.split()

        def complete(id):
            return sum(map(len, self.calls(id).values())) >= sum(
                map(len, self.expected(id).values())
            )

        self.cluster.wait(
            lambda: all(map(complete, PRIORITIES)),
            10,
            lambda: f"{transitions}, but {[self.calls(id) for id in PRIORITIES]}",
        )
        for id in PRIORITIES:
            assert_that(self.calls(id), equal_to(self.expected(id)))


class KeepalivedTests(Scenario, SynchronousTestCase):
    def configure(self):
        require("keepalived")
        for id, priority in PRIORITIES.items():
            lines = [
                "global_defs {", "script_user root", "}",
                "vrrp_script alive {", f'script "{self.check} {self.broken(id)}"', "}",
                f"vrrp_sync_group {GROUP} {{",
                "group {", *ADDRESSES, "}", "track_script {", "alive", "}",
                *self.directives(id, GROUP),
                "}",
            ]  # fmt: skip
            for number, (name, address) in enumerate(ADDRESSES.items(), 1):
                lines += [
                    f"vrrp_instance {name} {{",
                    "interface eth0", f"virtual_router_id {number}", f"priority {priority}",
                    "virtual_ipaddress {", address, "}",
                    *self.directives(id, name),
                    "}",
                ]  # fmt: skip
            (self.root / f"{id}.conf").write_text("\n".join(lines) + "\n")

    def directives(self, id, name):
        for directive, words in self.commands(id, name).items():
            quoted = " ".join(f"'{word}'" for word in words)
            yield f'{directive} "{quoted}"'

    def command(self, id):
        base = self.root / id
        return [
            "keepalived", "--dont-fork", "--log-console", "--no-syslog", "--vrrp",
            f"--use-file={base}.conf", f"--pid={base}.pid", f"--vrrp_pid={base}.vrrp.pid",
        ]  # fmt: skip


class FlipTests(Scenario, SynchronousTestCase):
    def configure(self):
        parts = [
            notify.Scripts(
                name, {id: self.commands(id, name) for id in PRIORITIES}, PRIORITIES, name == GROUP
            )
            for name in (*ADDRESSES, GROUP)
        ]
        check = ["sh", "-c", f'exec "$0" "{self.root}/$FLIP_NODE.broken"', self.check]
        system = {
            "provider": "address",
            "type": "failover",
            "config": {"interface": "eth0"},
            "data": [[*ADDRESSES.values()]],
            "check": {"run": check, "interval": 100, "timeout": 20000, "rise": 1, "fall": 1},
            **notify.settings(parts),
        }
        servers = {id: {"ip": host.address, "systems": ["ip"]} for id, host in self.hosts.items()}
        self.file = self.cluster.write(
            quorum=1, servers=servers, cluster={"system": {"ip": system}}
        )

    def command(self, id):
        return node_command(self.file, id)
