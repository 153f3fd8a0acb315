"""What a node without quorum does with a system whose file does not say `on_isolation`."""

from itertools import product

from hamcrest import assert_that, empty, equal_to

from flip.simulation.scaling import configured
from tests.simulated.laws.changes import apply
from tests.simulated.scenarios.case import confirm, larger
from tests.simulated.scenarios.role_case import ROLE, RoleCase
from tests.simulated.scenarios.service_case import DB, PROVIDER, VIP
from tests.support.marks import first_tier

MARKS = [first_tier]  # guarantees

GATEWAY = "10.0.0.254"
WITNESS = {"witness": {"ping": [GATEWAY]}}
UNITS = {"units": [DB]}
PRIMARY = {"check": ROLE | {"expect": "master", "standby": "slave"}}
LATER = 15  # seconds after which any reaction is complete


def cluster(servers, system, **settings):
    description = larger(servers, 0, **settings)
    system = {"type": "failover", "data": [VIP], **PROVIDER, **system}
    description["cluster"]["system"]["ip"] = system
    return description


class DefaultTests(RoleCase):
    def test_owner_releases_exactly_where_its_peers_take_over(self):
        for system, (servers, settings, owners) in product(
            (UNITS, PRIMARY),
            (
                (3, {}, ["n1"]),
                (2, WITNESS, ["n1"]),
                (2, WITNESS | {"quorum": 1}, ["n1"]),
                (4, {"quorum": 3}, ["n1"]),
                (2, {}, ["n0"]),
                (3, {"quorum": 3}, ["n0"]),
                (4, WITNESS | {"quorum": 4}, ["n0"]),
                (2, {"quorum": 1}, ["n0", "n1"]),  # neither node ever loses quorum
            ),
        ):
            self.launch(cluster(servers, system, **settings))
            self.expect_owners("n0")
            faults = ["cut n0"]
            if "witness" in settings:
                faults.append("no-witness n0")
            if system is PRIMARY:
                faults.append("promote n1")
            self.do(*faults, seconds=LATER)
            self.expect_owners(*owners)

    def test_arbiter_counts_towards_the_quorum_of_the_peers(self):
        description = cluster(3, UNITS)
        description["servers"]["n2"]["systems"] = []
        self.launch(description)
        self.do("cut n0", seconds=LATER)
        self.expect_owners("n1")

    def test_hooks_plain_vips_and_an_explicit_hold_stay(self):
        hold = {"on_isolation": "hold"}
        for system in ({}, {"alive": "start", "down": "stop"}, UNITS | hold):
            self.launch(cluster(3, system))
            self.do("cut n0", seconds=LATER)
            self.expect_owners("n0", "n1")

    def test_replicas_stay(self):
        description = cluster(3, {})
        description["cluster"]["system"]["ip"] = {"type": "replicate", "data": ["db"], **UNITS}
        self.launch(description)
        self.do("cut n0", seconds=LATER)
        self.expect_owners("n0", "n1", "n2")

    def test_last_node_serves_again_when_its_peers_are_confirmed_down(self):
        for system in (UNITS, PRIMARY):
            self.launch(cluster(3, system))
            self.do("reboot n1,n2", seconds=LATER)
            self.expect_owners()
            confirm(self.world, "n0", "n1", "n2")
            self.world.run(LATER)
            self.expect_owners("n0")

    def test_last_node_of_a_pair_serves_only_while_its_witness_answers(self):
        for system in (UNITS, PRIMARY):
            self.launch(cluster(2, system, **WITNESS))
            self.do("reboot n1", seconds=LATER)
            self.expect_owners("n0")
            self.do("no-witness n0", seconds=LATER)
            self.expect_owners()
            self.world.heal()
            self.world.run(LATER)
            self.expect_owners("n0")

    def test_last_node_of_a_pair_keeps_its_units_through_a_restart_of_flip(self):
        for fault in ("kill n0", "upgrade n0"):
            self.launch(cluster(2, UNITS, **WITNESS))
            self.do("reboot n1", seconds=LATER)
            began = self.world.now
            self.do(fault, seconds=1)
            if self.world["n0"].node is None:
                self.world.start("n0")
            self.world.run(LATER)
            self.expect_owners("n0")
            assert_that(self.hooks_since(began) & {("n0", "down", VIP)}, empty())

    def test_default_follows_a_change_of_the_quorum(self):
        self.launch(cluster(3, UNITS, quorum=3))
        began = self.world.now
        apply(self.world, "n0", cluster(3, UNITS))
        assert_that(self.hooks_since(began), empty())
        self.do("cut n0", seconds=LATER)
        self.expect_owners("n1")

    def test_digest_ignores_the_default(self):
        for system in (UNITS, PRIMARY):
            holding = configured(cluster(3, system | {"on_isolation": "hold"}))
            assert_that(configured(cluster(3, system)).digest, equal_to(holding.digest))
