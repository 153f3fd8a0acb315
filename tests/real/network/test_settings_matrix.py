"""VIPs under every pair of host settings, judged by a client."""

from itertools import product

from hamcrest import assert_that, contains_string, empty, equal_to, has_item

from flip.cli.demo.scenario import IDS
from tests.real.network import matrix
from tests.real.network.address_case import AddressTestCase
from tests.real.network.virtual_mac_lan import FIRST, SECOND, VirtualMacLan
from tests.support.required import require

# By system: the VIP, its prefix length and its virtual MAC.
SYSTEMS = {
    "four": ("10.77.0.101", 24, "02:00:00:00:00:04"),
    "six": ("fd77::101", 64, "02:00:00:00:00:06"),
    "local": ("fe80::101", 64, "02:00:00:00:00:fe"),
}
LEASE = 10_000  # milliseconds


class SettingsLan(VirtualMacLan):
    """Sandboxed nodes with one system per kind of VIP, on hosts with the settings of a case."""

    def __init__(self, case):
        super().__init__()
        self.lan.alone = False  # no hook has to finish in time
        self.case = case
        self.data = frozenset(ip for ip, _, _ in SYSTEMS.values())
        self.systems = self.configuration["cluster"]["system"] = {
            name: {
                "provider": "address",
                "type": "failover",
                "data": [f"{ip}/{prefix}" if case["prefix"] else ip],
                "config": {
                    "interface": "eth0",
                    "kernel_lease": case["lease"] and LEASE,
                    "virtual_mac": case["virtual_mac"] and mac,
                },
            }
            for name, (ip, prefix, mac) in SYSTEMS.items()
        }
        for id in (FIRST, SECOND):
            self.servers[id]["systems"] = list(SYSTEMS)

    def prepare(self):
        writes = [
            f"echo {self.case[f'{scope}.{name}']} >/proc/sys/net/ipv{version}/conf/{scope}/{name}"
            for scope in matrix.SCOPES
            for name in matrix.SYSCTLS
            for version in ((4, 6) if name == "forwarding" else (4,))
        ]
        for id in (FIRST, SECOND):
            self.hosts[id].run("sh", "-ec", ";".join(writes))
        self.before = {id: self.network(id) for id in (FIRST, SECOND)}

    def await_start(self):
        self.await_ready(*IDS)  # some cases keep a VIP from being served

    def network(self, id):
        """Return a host's addresses and routes, with their lifetimes."""
        script = "ip -o addr; ip -4 route show table all; ip -6 route show table all"
        lines = self.hosts[id].run("sh", "-ec", script).stdout.splitlines()
        return set(lines)

    def await_intact(self, id):
        """Wait until a host's addresses and routes are those from before the start."""
        self.wait(
            lambda: self.network(id) == self.before[id],
            3,
            lambda: f"{id} is intact, but these differ: {self.network(id) ^ self.before[id]}",
        )

    def reaches(self, ip):
        """Return whether the client, with an empty neighbour cache, gets an answer."""
        script = f"ip neigh flush all; ping -c1 -W1 {ip}{'%eth0' if ip.startswith('fe80') else ''}"
        return self.client.run("sh", "-c", script, check=False).returncode == 0

    def await_reached(self, ip, mac):
        """Wait until an address answers, and resolves to this MAC address if the case allows."""
        any_mac = ":" not in ip and matrix.warnings(self.case)
        self.wait(
            lambda: self.reaches(ip) and (any_mac or self.client.neighbour(ip) == mac),
            2,
            lambda: f"{ip} answers from {mac}; the client has {self.client.neighbour(ip)}",
        )

    def await_answers(self, owner, names):
        """Wait until the VIPs of these systems, and the hosts' own addresses, answer."""
        vips = {SYSTEMS[name][0] for name in names}
        self.wait(lambda: vips <= self.addresses(owner), 6, f"{owner} has {vips}")
        for ip, _, mac in (SYSTEMS[name] for name in names):
            self.await_reached(ip, mac if self.case["virtual_mac"] else self.hosts[owner].mac())
        for host in (self.hosts[FIRST], self.hosts[SECOND]):
            self.await_reached(host.address, host.mac())
            self.await_reached(host.address6, host.mac())

    def run_command(self, id, *args):
        """Run a command on a node's host; it must succeed."""
        done = self.flip(*args, "-c", str(self.write()), "--id", id)
        assert_that(done.returncode, equal_to(0), done.stdout + done.stderr)

    def await_critical(self, names):
        """Wait until exactly these systems have critical alarms."""

        def critical():
            alarms = self.status(SECOND)["troubles"]
            return {one["subject"] for one in alarms if one["severity"] == "critical"}

        self.wait(lambda: critical() == names, 3, lambda: f"alarms for {names}, not {critical()}")


class MatrixTests(AddressTestCase):
    """One test per case of `matrix.covering`."""

    def check(self, case):
        require("ping", "setpriv")
        cluster = SettingsLan(case)
        cluster.__enter__()
        self.addCleanup(cluster.close)
        obstacles = matrix.obstacles(case)
        working = [name for name in SYSTEMS if name not in obstacles]
        cluster.await_answers(FIRST, working)

        cluster.run_command(FIRST, "drain")
        cluster.await_answers(SECOND, working)
        cluster.await_intact(FIRST)

        for name in working:
            cluster.systems[name]["config"]["kernel_lease"] = not case["lease"] and LEASE
        cluster.run_command(SECOND, "reload")
        cluster.await_answers(SECOND, working)
        for id, (name, setting) in product((FIRST, SECOND), obstacles.items()):
            assert_that(cluster.status(id)["systems"][name]["ineligible"], contains_string(setting))
        for id, (name, setting) in product(
            (FIRST, SECOND), (obstacles | matrix.warnings(case)).items()
        ):
            texts = [
                one["text"] for one in cluster.status(id)["troubles"] if one["subject"] == name
            ]
            assert_that(texts, has_item(contains_string(setting)))
        cluster.await_critical(set(obstacles))

        cluster.run_command(FIRST, "undrain")
        cluster.await_answers(FIRST, working)
        cluster.await_intact(SECOND)
        self.assert_no_traceback(cluster)

    def test_every_pair_is_covered(self):
        for virtual_mac in (False, True):
            covered = [matrix.pairs(case) for case in CASES if case["virtual_mac"] == virtual_mac]
            assert_that(matrix.all_pairs().difference(*covered), empty())


def _test_of(case):
    def test(self):
        self.check(case)

    test.__doc__ = ", ".join(f"{name}={value}" for name, value in case.items() if value)
    return test


CASES = [*matrix.covering(virtual_mac=False), *matrix.covering(virtual_mac=True)]
for _number, _case in enumerate(CASES):
    setattr(MatrixTests, f"test_case_{_number:02}", _test_of(_case))
