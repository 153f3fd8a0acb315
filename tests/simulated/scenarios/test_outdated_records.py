"""A peer's packets show that it has returned, but its new record fits no datagram."""

from hamcrest import assert_that, empty, equal_to, has_item
from msgspec.structs import replace

from flip.cluster.membership import service
from flip.cluster.wire.claims import claims_hash
from flip.cluster.wire.eligibility import ExclusionCause
from flip.cluster.wire.messages import Update
from flip.monitoring.reports.availability import server_view
from flip.simulation.world import World
from tests.simulated.scenarios.case import SETTLING, ClusterTestCase, larger

NAMES = [f"{'long-name-' * 6}{number}" for number in range(8)]
FIRST = NAMES[0]


class OutdatedRecordTests(ClusterTestCase):
    def start(self, **settings):
        self.patch(service, "LARGEST", 512)  # so that a few systems exceed even that datagram
        description = larger(3, 0, max_packet=512)
        model = description["cluster"]["system"]["ip"] | {"type": "failover"} | settings
        description["cluster"]["system"] = {
            name: model | {"data": [f"d{number}"]} for number, name in enumerate(NAMES)
        }
        for server in description["servers"].values():
            server["systems"] = NAMES
        self.world = World(description, seed=1)
        self.addCleanup(self.world.close)
        self.world.start()
        self.await_owner("n0")
        self.world.run(3)

    def parts(self, id):
        return self.world[id].running_node.parts

    def await_owner(self, id, names=NAMES):
        self.world.run_until(lambda: all(map(self.world[id].held, names)), 2 * SETTLING)

    def fail_over(self, **settings):
        self.start(**settings)
        self.world.cut(["n0"], ["n1", "n2"])
        self.await_owner("n1")
        self.world.run(4)
        eligibility = self.parts("n0").reconciler.eligibility
        eligibility.add(ExclusionCause.LINK)
        self.world.run(4)
        eligibility.remove(ExclusionCause.LINK)
        self.began = self.world.now

    def return_without_tcp(self):
        self.world.network.udp_only = True
        self.world.heal()
        self.world.run(SETTLING)
        assert_that(self.parts("n1").membership.roster["n0"].outdated)

    def restore_tcp(self):
        self.world.network.udp_only = False
        self.world.run(SETTLING)

    def hooks(self, id="n1"):
        return [event for at, event, _ in self.world[id].hooks.runs if at > self.began]

    def split_brains(self):
        events = (event for id in ("n1", "n2") for event in self.parts(id).journal.events(1000))
        return [event.text for event in events if "split brain" in event.text]

    def expect_nothing_moves(self):
        self.return_without_tcp()
        peer = self.parts("n1").membership.roster["n0"]
        assert_that(server_view(self.parts("n1"), peer).claims, empty())
        self.restore_tcp()
        assert_that(self.hooks().count("down"), equal_to(0))
        assert_that(self.split_brains(), empty())

    def test_manual_failback_moves_nothing(self):
        self.fail_over(failback="manual", on_isolation="release")
        self.expect_nothing_moves()

    def test_exclusive_systems_stay(self):
        self.fail_over(failback="manual", exclusive=True)
        self.expect_nothing_moves()

    def test_delayed_failback_waits(self):
        self.fail_over(failback={"after": 30_000}, on_isolation="release")
        self.expect_nothing_moves()
        self.await_owner("n0")

    def test_automatic_failback_waits_for_a_restarted_node_that_is_drained(self):
        self.fail_over(on_isolation="release")
        self.parts("n0").reconciler.failback.drain()
        self.world.run(1)
        self.world["n0"].kill()
        self.world.start("n0")
        self.world.run(1)
        self.expect_nothing_moves()
        self.parts("n0").reconciler.failback.undrain()
        self.await_owner("n0")

    def test_real_split_brain_is_reported_and_ends(self):
        self.fail_over(failback="manual")
        self.return_without_tcp()
        self.restore_tcp()
        assert_that(self.hooks().count("down"), equal_to(0))
        assert_that(self.world["n0"].resources.served, empty())
        assert_that(bool(self.split_brains()))

    def test_owner_announces_what_the_peer_released_unseen(self):
        self.fail_over(failback="manual", on_isolation="release")
        self.expect_nothing_moves()
        assert_that(self.hooks(), has_item("alive"))

    def outdate(self, id, names):
        """Have a ready node refute a vote with a record that lists `names`, and so needs TCP."""
        self.world.network.udp_only = True
        self.parts(id).reconciler.failback.drain(names)
        roster = self.parts(id).membership.roster
        roster.accuse(id, roster[id].incarnation, ["n0"])
        self.world.run(3)
        assert_that(self.parts("n0").membership.roster[id].outdated)

    def test_drain_waits_while_the_next_owner_could_not_acquire(self):
        self.start()
        self.outdate("n2", NAMES)
        self.parts("n0").reconciler.failback.drain([FIRST])
        self.world.run(SETTLING)
        assert_that(self.world["n0"].held(FIRST), equal_to({"d0"}))
        self.restore_tcp()
        self.await_owner("n1", [FIRST])

    def test_split_brain_of_two_other_nodes_ends(self):
        self.fail_over()
        self.world.run(1)
        for id in "n0", "n1":
            roster = self.parts(id).membership.roster
            roster.witness("n2", roster["n2"].incarnation + 1)
        self.world.heal()
        self.world.run_until(lambda: not self.world["n1"].resources.served, SETTLING)
        assert_that(self.parts("n1").membership.roster["n2"].outdated)

    def test_new_record_ends_the_wait_even_without_its_claims(self):
        self.start()
        self.outdate("n1", NAMES[1:])
        self.parts("n0").reconciler.failback.drain([FIRST])
        self.world.run(3)
        roster = self.parts("n0").membership.roster
        peer = roster["n1"]
        record = replace(peer.record, incarnation=peer.incarnation, claims_hash=claims_hash(b"?"))
        roster.merge([Update("n1", record)], "n1")
        self.world.run_until(lambda: not self.world["n0"].held(FIRST), 0.3)

    def test_broken_owner_does_not_wait(self):
        self.start()
        self.outdate("n1", NAMES[1:])
        self.parts("n0").reconciler.eligibility.add(ExclusionCause.CHECK, [FIRST])
        self.world.run_until(lambda: self.world["n1"].held(FIRST), 0.3)
