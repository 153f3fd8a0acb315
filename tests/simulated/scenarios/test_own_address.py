"""A node whose host lacks the server's address, which `ip_nonlocal_bind` lets it bind anyway."""

from hamcrest import assert_that, contains_string, empty, equal_to, has_item, not_

from flip.simulation.host import SimulatedHost
from tests.simulated.oracles.detection import FalseDown
from tests.simulated.oracles.eligibility import NoNeedlessMove
from tests.simulated.oracles.served import Served
from tests.simulated.scenarios.case import SETTLING, confirm, holdings, larger
from tests.simulated.scenarios.verdict_case import VerdictCase, codes, troubles
from tests.simulated.scenarios.witness_pair import OWNER, STANDBY, VIPS, described
from tests.simulated.steps import await_served, cut_all
from tests.support.marks import first_tier

MARKS = [first_tier]  # safety

ALARM = "server-address-missing"


class OwnAddressCase(VerdictCase):
    """The hosts in `lacking` can still send, as with IPv6."""

    def setUp(self):
        self.lacking = set()
        has_address = SimulatedHost.has_address
        self.patch(
            SimulatedHost,
            "has_address",
            lambda host, ip: host._machine.id not in self.lacking and has_address(host, ip),
        )
        # These three know nothing of `lacking`. The tests assert the exact owners instead.
        self.patch(FalseDown, "stepped", lambda *_: None)
        self.patch(Served, "stepped", lambda *_: None)
        self.patch(NoNeedlessMove, "hook_started", lambda *_: None)

    def started(self, description, *lacking):
        self.lacking.update(lacking)
        world = self.cluster(description)
        world.network.arp_passes = True
        world.start()
        world.run(12)
        return world

    def assert_stays(self, world, expected):
        for _ in range(200):
            assert_that(holdings(world), equal_to(expected))
            world.run(0.05)


class StartTests(OwnAddressCase):
    def test_node_acquires_nothing_with_a_witness_or_a_confirmation(self):
        world = self.started(described(), OWNER, STANDBY)
        confirm(world, OWNER, STANDBY)
        self.assert_stays(world, {OWNER: set(), STANDBY: set()})

    def test_health_gives_only_the_missing_address(self):
        world = self.started(described(), OWNER)
        assert_that(codes(world, OWNER), equal_to({ALARM}))
        assert_that(troubles(world, OWNER)[0]["text"], contains_string("10.0.0.1"))

    def test_single_server_serves_once_its_address_appears(self):
        world = self.started(larger(1, 1), "n0")
        assert_that(world["n0"].held(), empty())
        self.lacking.clear()
        self.await_holdings(world, {"n0": {"d0"}}, 2)
        assert_that(codes(world, "n0"), not_(has_item(ALARM)))

    def test_peers_hear_nothing_of_the_node_until_its_address_appears(self):
        world = self.started(larger(3, 3), "n0")
        world["n0"].running_node.parts.membership.sync.begin("n1")
        world.run(1)
        assert_that(world["n1"].running_node.parts.membership.roster["n0"].record, equal_to(None))
        self.lacking.clear()
        self.await_holdings(world, {"n0": {"d0"}, "n1": {"d1"}, "n2": {"d2"}}, SETTLING)

    def test_standby_with_a_late_address_does_not_take_over(self):
        self.lacking.add(STANDBY)
        world = self.cluster(described())
        cut_all(world)
        world.start()
        world.run(12)
        world.heal()
        self.lacking.clear()
        self.assert_stays(world, {OWNER: VIPS, STANDBY: set()})
        assert_that(codes(world, STANDBY), empty())


class LossTests(OwnAddressCase):
    """Running nodes lose their addresses, and so their gossip, but still reach the witness."""

    def lose(self, *ids):
        world = self.started(described())
        self.lacking.update(ids)
        cut_all(world)
        return world

    def test_standby_keeps_the_vips_of_an_owner_without_its_address(self):
        world = self.lose(OWNER)
        await_served(world, STANDBY, VIPS, SETTLING)
        for _ in range(200):
            world.run(0.05)
            assert_that(world[STANDBY].held(), equal_to(VIPS))
        assert_that(world[OWNER].held(), empty())

    def test_loss_of_quorum_is_explained_by_the_address_without_advice_to_confirm(self):
        world = self.started(larger(3, 3))
        self.lacking.add("n0")
        assert_that(codes(world, "n0"), empty())
        cut_all(world)
        world.run(SETTLING)
        found = troubles(world, "n0")
        assert_that([one["code"] for one in found[:2]], equal_to([ALARM, "no-quorum"]))
        assert_that(str(found), not_(contains_string("confirm-down")))

    def test_pair_that_loses_both_addresses_keeps_one_owner_and_fails_over(self):
        """A network manager removes both when a direct cable loses its carrier."""
        world = self.lose(OWNER, STANDBY)
        world.run(SETTLING)
        self.assert_stays(world, {OWNER: VIPS, STANDBY: set()})
        world[OWNER].running_node.parts.reconciler.failback.drain()
        self.await_holdings(world, {OWNER: set(), STANDBY: VIPS}, SETTLING)
        world[STANDBY].kill()
        await_served(world, OWNER, VIPS, SETTLING)
