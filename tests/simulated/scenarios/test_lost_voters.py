"""A node that stays in the cluster, but gets no answers from a majority of the lease voters."""

from hamcrest import (
    assert_that,
    calling,
    contains_exactly,
    contains_string,
    empty,
    equal_to,
    greater_than,
    has_entries,
    has_item,
    has_properties,
    less_than,
    not_,
    raises,
)

from flip.cluster.leases.transport import LeaseTransport
from flip.cluster.membership.quorum import QuorumTracker
from flip.cluster.wire.messages import GrantPoll
from flip.reconciler.supervision.voter_watch import VoterWatch
from flip.simulation.faults import read, schedule_faults
from flip.simulation.world import Violation
from tests.simulated.scenarios.case import CHECK, ClusterTestCase, larger
from tests.simulated.scenarios.role_case import ROLE
from tests.simulated.scenarios.verdict_case import troubles
from tests.simulated.steps import await_served, cut_all
from tests.support.marks import first_tier
from tests.unit.node.reconfiguration.case import Operator, renamed, with_system

MARKS = [first_tier]  # guarantees

LEASE = 5.0
FAILOVER = LEASE + 3.5
CAUSE = "a majority of the lease voters"
FAR = ["n3", "n4"]


def described(**settings):
    """Return the servers n0 and n1, and three voters, of which n2 will relay probes to `FAR`."""
    file = larger(5, 2)
    for id in "n2", *FAR:
        file["servers"][id]["systems"] = []
    defaults = {"type": "failover", "exclusive": True, "voters": ["n2", *FAR]}
    return with_system(file, **defaults | settings)


def with_more_systems(file, **systems):
    for name, settings in systems.items():
        file["cluster"]["system"][name] = file["cluster"]["system"]["ip"] | settings
        file["cluster"]["system"][name]["data"] = [name]
        for id in "n0", "n1":
            file["servers"][id]["systems"].append(name)
    return file


class LostVotersCase(Operator, ClusterTestCase):
    def start(self, file=None, **settings):
        file = file or described(**settings)
        self.begin(self.cluster(file), file)

    def inject(self, fault, seconds):
        schedule_faults(self.world, [read(f"{fault}@{self.world.now + 0.01:.2f}")])
        self.world.run(seconds)

    def await_owner(self, id, limit=FAILOVER):
        return await_served(self.world, id, {"d0", "d1"}, limit)

    def give_way(self, file=None, **settings):
        self.start(file, **settings)
        self.world.cut(["n0"], FAR)
        return self.await_owner("n1")

    def expect_no_hooks(self, id, since, seconds=2 * LEASE):
        self.world.run(seconds)
        assert_that([run for run in self.world[id].hooks.runs if run[0] > since], empty())

    def expect_no_release(self, id):
        began = self.world.now
        self.world.run(3 * LEASE)
        events = [event for at, event, _ in self.world[id].hooks.runs if at > began]
        assert_that(events, not_(has_item("down")))

    def ineligible(self, id):
        return self.node(id).parts.reconciler.eligibility.ineligible

    def events(self, id, kind):
        return [event for event in self.node(id).journal.events(1000) if event.kind == kind]


class GivingWayTests(LostVotersCase):
    def test_owner_gives_way_after_a_lease_until_the_voters_answer(self):
        assert_that(self.give_way(), greater_than(LEASE))
        self.expect_no_hooks("n1", self.world.now, 30)
        self.world.heal()
        self.await_owner("n0", 3)

    def test_owner_without_quorum_gives_way_if_a_neighbour_keeps_it_in_the_cluster(self):
        self.start()
        cut_all(self.world)
        self.world.run_until(lambda: not self.node("n0").parts.membership.has_quorum, 10)
        self.world.heal()
        self.world.cut(["n0"], ["n2", *FAR])
        self.await_owner("n1", 2 * FAILOVER)
        assert_that(self.events("n0", "unfit"), not_(empty()))

    def test_next_owner_without_quorum_gives_way_too(self):
        self.start()
        cut_all(self.world)
        self.world.run_until(lambda: not self.node("n1").parts.membership.has_quorum, 10)
        self.world.heal()
        self.world.cut(["n1"], ["n2", *FAR])
        self.world.run_until(lambda: self.events("n1", "unfit"), 2 * FAILOVER)

    def test_shorter_cut_moves_nothing(self):
        self.start(lease=8000)
        began = self.world.now
        self.world.cut(["n0"], FAR)
        self.world.run(7.9)
        self.world.heal()
        self.expect_no_hooks("n1", began)
        assert_that(self.events("n0", "unfit"), empty())

    def test_invariant_finds_an_owner_that_stays(self):
        self.patch(VoterWatch, "_consider_giving_way", lambda watch, system: None)
        self.start()
        self.world.cut(["n0"], FAR)
        assert_that(calling(self.world.run).with_args(60), raises(Violation, "n0 has blocked ip"))

    def test_invariant_finds_a_node_that_does_not_return(self):
        self.patch(VoterWatch, "_consider_returning", lambda watch, system: None)
        self.give_way(check=CHECK)
        self.inject("drift n0:1%", 0)  # makes `FailureDetected` look at the excluded node
        self.world.heal()
        assert_that(calling(self.world.run).with_args(60), raises(Violation, "needlessly avoided"))

    def test_fenced_owner_gives_way_without_a_reset(self):
        self.start(fence="watchdog")
        self.await_owner("n0")
        before = self.node()
        self.world.cut(["n0"], FAR)
        self.await_owner("n1", 20)
        assert_that(self.node(), equal_to(before))

    def test_owner_that_holds_on_isolation(self):
        self.give_way(on_isolation="hold")

    def test_primary_gives_way_only_when_it_is_demoted(self):
        self.start(check=[ROLE])
        self.world.cut(["n0"], FAR)
        self.world.run(2 * LEASE)
        assert_that(self.ineligible("n0"), empty())
        self.inject("demote n0", 0)
        self.inject("promote n1", 0)
        self.await_owner("n1")

    def test_one_way_cuts(self):
        for ends in (["n0"], FAR), (FAR, ["n0"]):
            self.start()
            self.world.cut(*ends, one_way=True)
            self.await_owner("n1")

    def test_system_with_other_voters_stays(self):
        self.give_way(with_more_systems(described(), web={"voters": ["n0", "n1", "n2"]}))
        self.world.run(LEASE)
        assert_that(self.ineligible("n0"), equal_to(("ip",)))
        assert_that(self.world["n0"].held("web"), equal_to({"web"}))

    def test_next_owner_without_voters_costs_no_second_lease(self):
        """In a large cluster, probes would take long to notice the cuts."""
        self.patch(QuorumTracker, "is_cut", lambda tracker, member: False)
        file = described()
        file["servers"]["n2"]["systems"] = ["ip"]
        self.start(file)
        self.world.cut(["n0", "n1"], FAR)
        self.await_owner("n2", FAILOVER + 1.5)

    def test_unhealthy_peer_is_better_than_no_lease(self):
        self.start(check=CHECK, all_unfit="divide")
        self.inject("fail-check n1", 3)
        self.world.cut(["n0"], FAR)
        self.await_owner("n1")

    def test_owner_with_a_lease_from_before_it_was_shortened_keeps_that(self):
        self.start(lease=20_000)
        self.await_owner("n0", 20)
        self.world.cut(["n0"], FAR)
        began = self.world.now
        self.apply(described(), "n1")
        self.expect_no_hooks("n0", began, began + 16 - self.world.now)

    def test_reports_name_the_cause(self):
        self.give_way()
        self.world.run(2)
        cause = has_properties(text=contains_string(CAUSE))
        assert_that(self.events("n0", "unfit"), contains_exactly(cause))
        for id in "n0", "n1", "n3":
            assert_that(self.events(id, "taken")[-1], cause)
            assert_that(self.events(id, "taken")[-1].about.reason, equal_to("lapsed"))
            problem = has_entries(text=contains_string(CAUSE))
            assert_that(troubles(self.world, id), has_item(problem))
        assert_that(self.events("n1", "taken")[-1].text, not_(contains_string("; then")))
        alarm = has_entries(code="voters-unreachable", text=contains_string("n3"))
        assert_that(troubles(self.world, "n0"), has_item(alarm))

    def test_polls_are_absent_when_idle_and_shared_between_systems(self):
        polls = []
        send = LeaseTransport.send

        def count(transport, to, message):
            if isinstance(message, GrantPoll):
                polls.append(to)
            send(transport, to, message)

        self.start(with_more_systems(described(), a={}, b={}, c={}))
        self.patch(LeaseTransport, "send", count)
        self.world.run(LEASE)
        assert_that(polls, empty())
        self.world.cut(["n0"], FAR)
        self.world.run(FAILOVER)
        polls.clear()
        self.world.run(10)
        assert_that(polls.count("n3"), less_than(55))
        assert_that(polls.count("n2"), less_than(4))


class NoFailbackTests(LostVotersCase):
    def test_default_owner_that_starts_without_voters_gets_nothing(self):
        self.give_way()
        self.world["n0"].reboot()
        self.world.run(6)
        self.world["n0"].start()
        self.expect_no_release("n1")

    def test_default_owner_whose_isolation_ends_in_part_gets_nothing(self):
        self.start()
        self.world.cut(["n0"], self.world.others("n0"))
        self.await_owner("n1")
        self.world.heal(["n0"], ["n1", "n2"])
        self.expect_no_release("n1")

    def test_graceful_restart_keeps_the_exclusion(self):
        self.give_way()
        before = self.node()
        self.inject("upgrade n0", 0)
        self.world.run_until(lambda: self.world["n0"].node not in (None, before), 30)
        assert_that(self.ineligible("n0"), equal_to(("ip",)))
        self.world.heal()
        self.await_owner("n0")

    def test_drain_hands_nothing_to_a_standby_without_voters(self):
        self.start()
        began = self.world.now
        self.world.cut(["n1"], FAR)
        self.world.run(9)
        self.inject("drain n0", 0)
        self.expect_no_hooks("n0", began)

    def test_manual_failback_applies_afterwards(self):
        self.give_way(failback="manual")
        self.world.heal()
        self.expect_no_hooks("n1", self.world.now)

    def test_exclusion_follows_a_rename(self):
        self.give_way()
        moves = self.apply(renamed(self.file), "n1")["moves"]
        assert_that(moves, has_item(has_entries(system="web", target="n1")))
        self.world.run_until(lambda: self.world["n1"].held("web"), 15)
        assert_that(self.ineligible("n0"), equal_to(("web",)))
        assert_that(len(self.events("n0", "unfit")), equal_to(1))

    def test_exclusion_ends_with_voters_that_answer(self):
        self.give_way()
        began = self.world.now
        self.apply(described(voters=["n1", "n2", *FAR]), "n1")
        self.expect_no_hooks("n1", began)
        moves = self.apply(described(voters=["n0", "n1", "n2", *FAR]), "n1")["moves"]
        assert_that(moves, has_item(has_entries(target="n0")))
        self.await_owner("n0")


class CommonLossTests(LostVotersCase):
    """If all nodes lose the voters, nothing moves afterwards."""

    def lose_and_regain(self, first, seconds=20):
        before = {id: self.world[id].held() for id in ("n0", "n1")}
        began = self.world.now
        self.world.cut(["n0", "n1"], FAR)
        self.world.run(seconds)
        self.world.heal([first], FAR)
        self.world.run(LEASE - 1.5)
        self.world.heal()
        self.world.run(2 * LEASE)
        for id, data in before.items():
            runs = self.world[id].hooks.runs
            started = {datum for at, event, datum in runs if at > began and event == "alive"}
            assert_that((self.world[id].held(), started - data), equal_to((data, set())), id)

    def test_any_order_of_return(self):
        for type in "failover", "shard":
            self.start(type=type, failback="manual")
            for first, seconds in ("n0", 20), ("n1", 20), ("n1", 6):
                self.lose_and_regain(first, seconds)

    def test_owner_is_not_the_default_owner(self):
        self.give_way(failback="manual")
        self.lose_and_regain("n0")
        self.lose_and_regain("n0")

    def test_node_that_has_given_way_waits_for_an_owner_without_quorum(self):
        self.give_way(described(failback="manual"))
        cut_all(self.world)
        self.world.run(8)
        self.world.heal(["n0", "n2", *FAR], ["n0", "n2", *FAR])
        self.world.heal(["n1"], ["n2"])
        self.world.run(3)
        began = self.world.now - 3
        self.world.heal()
        self.expect_no_hooks("n0", began)

    def test_voters_that_return_without_their_state(self):
        self.patch(VoterWatch, "_publish", lambda watch, lacking: None)  # it reports nothing
        self.start(failback="manual")
        began = self.world.now
        for id in FAR:
            self.world[id].reboot()
            self.world[id].lose_disk()
        self.world.run(20)
        self.world.start(*FAR)
        self.expect_no_hooks("n1", began, 15)
        assert_that(self.events("n0", "unfit"), empty())
