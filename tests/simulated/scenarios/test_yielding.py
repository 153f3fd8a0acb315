"""A witness pair that has lost only its gossip keeps one owner per VIP (R12)."""

from __future__ import annotations

from itertools import groupby
from random import Random
from unittest.mock import patch

from hamcrest import assert_that, empty, equal_to, has_item

from flip.addresses.neighbours.conflicts import REPORT_DELAY
from flip.addresses.peers.yielding import MISSES
from flip.base.alarms import Severity
from flip.base.steps import at_once
from flip.cluster.wire.eligibility import ExclusionCause
from flip.cluster.wire.proofs import OwnerRank
from flip.monitoring.progress.drain_progress import drain_progress
from flip.monitoring.reports.ownership import where
from flip.monitoring.reports.status import health
from flip.simulation.faults import read
from flip.simulation.faults.fault import schedule_faults
from tests.simulated.oracles.eligibility import NoNeedlessMove
from tests.simulated.oracles.served import Served
from tests.simulated.scenarios.case import (
    DETECTION,
    SETTLING,
    ClusterTestCase,
    holdings,
    is_converged,
)
from tests.simulated.scenarios.recorders import Announcements
from tests.simulated.scenarios.witness_pair import FOUR, OWNER, STANDBY, VIPS, described
from tests.simulated.steps import await_served, cut_all
from tests.support.marks import first_tier, quick
from tests.support.samples import sampled
from tests.unit.kernel.fake import on

MARKS = [first_tier]  # safety

ON_OWNER = {OWNER: VIPS, STANDBY: set()}
ON_STANDBY = {OWNER: set(), STANDBY: VIPS}
ON_BOTH = {OWNER: VIPS, STANDBY: VIPS}
FAILOVER = DETECTION + 0.1
CHECK = {"run": "check", "interval": 500}


def yielded(world, id=STANDBY):
    node = world[id].node
    return set() if node is None else node.parts.reconciler.cluster_view.yielded


def problems(world, id):
    found = health(world[id].node.parts).problems
    return {problem.code: problem.severity for problem in found}


def inject(world, fault):
    schedule_faults(world, [read(f"{fault}@{world.now + 0.01:.3f}")])


class PairCase(ClusterTestCase):
    """Partitions block gossip, but not ARP and neighbour discovery."""

    def setUp(self):
        # These two assume that a partition also separates the clients, so that each side needs its
        # own owner. The tests assert the exact owners instead.
        self.patch(Served, "stepped", lambda *_: None)
        self.patch(NoNeedlessMove, "hook_started", lambda *_: None)

    def pair(self, config=None, seed=1, **system):
        world = self.cluster(described(config, **system), seed)
        world.network.arp_passes = True
        world.start()
        world.run(6)
        return world

    def split(self, config=None, **system):
        """Return a pair without gossip, in which the VIPs are back where they were."""
        world = self.pair(config, **system)
        before = holdings(world)
        cut_all(world)
        world.run(SETTLING)
        assert_that(holdings(world), equal_to(before))
        return world

    def assert_stays(self, world, expected, seconds=10):
        end = world.now + seconds
        world.run_until(lambda: holdings(world) != expected or world.now >= end, seconds + 5)
        assert_that(holdings(world), equal_to(expected))


class GivingWayTests(PairCase):
    """Which node keeps a VIP."""

    def test_standby_gives_way_to_a_long_time_owner_until_that_is_killed(self):
        world = self.pair()
        world.run(70)
        cut_all(world)
        self.await_holdings(world, ON_BOTH, FAILOVER)
        self.await_holdings(world, ON_OWNER, 0.5)
        self.assert_stays(world, ON_OWNER, 70)
        world[OWNER].kill()
        await_served(world, STANDBY, VIPS, DETECTION)

    def test_owner_announces_every_address_of_a_group_at_once(self):
        world = self.pair(data=[sorted(VIPS)])
        world.run(70)
        cut_all(world)
        with patch.object(world[OWNER].resources, "announce") as announce:
            world.run_until(lambda: yielded(world), SETTLING)
        assert_that({call.args[0].ip for call in announce.call_args_list}, equal_to(VIPS))

    def test_proof_that_may_precede_the_standbys_announcement_causes_no_release(self):
        world = self.pair()
        world.run(70)
        proofs = world[STANDBY].node.parts.addresses.proofs
        rank = proofs._rank
        cut_all(world)
        with patch.object(proofs, "_rank", lambda point: rank(point)._replace(tenure=0)):
            self.await_holdings(world, ON_BOTH, FAILOVER)
            self.assert_stays(world, ON_BOTH, 0.5)
        self.await_holdings(world, ON_OWNER, 0.5)

    def test_each_node_keeps_its_shard(self):
        world = self.split(type="shard")
        self.assert_stays(world, holdings(world))

    def test_preferred_node_that_starts_without_gossip_gives_way(self):
        world = self.split()
        world[OWNER].reboot()
        world.run(5)
        world.start(OWNER)
        world.run(SETTLING)
        self.assert_stays(world, ON_STANDBY)

    def test_vips_leave_an_owner_that_becomes_less_eligible(self):
        cases = [("drain", CHECK), ("fail-check", CHECK), ("fail-check", CHECK | {"penalty": 5})]
        for fault, check in cases:
            world = self.split(check=check)
            inject(world, f"{fault} {OWNER}")
            self.await_holdings(world, ON_STANDBY)
            self.assert_stays(world, ON_STANDBY)

    def test_owner_without_quorum_proves_nothing(self):
        world = self.split()
        inject(world, f"no-witness {OWNER}")
        await_served(world, STANDBY, VIPS, SETTLING)
        announcements = Announcements()
        world.run(3)
        world.observe(announcements)
        world.run(10)
        assert_that(announcements.by, equal_to({STANDBY}))

    def test_owner_that_is_slow_to_become_ready_gets_the_whole_system_back(self):
        vips = {f"192.0.2.{number}" for number in range(10, 35)}
        world = self.pair(data=sorted(vips))
        cut_all(world)
        world.run_until(lambda: yielded(world), SETTLING)
        world[OWNER].node.parts.reconciler.eligibility.add(ExclusionCause.NOT_READY, seconds=5)
        world.run(SETTLING)
        assert_that(holdings(world), equal_to({OWNER: vips, STANDBY: set()}))

    def test_drained_owner_keeps_its_vips_while_the_standby_is_not_ready(self):
        world = self.split()
        world[STANDBY].node.parts.reconciler.eligibility.add(ExclusionCause.NOT_READY)
        inject(world, f"drain {OWNER}")
        self.assert_stays(world, ON_OWNER)

    def test_node_that_has_given_way_reports_no_conflict(self):
        vips = {f"192.0.2.{number}" for number in range(10, 35)}
        world = self.pair(data=sorted(vips))
        journal = world[STANDBY].node.parts.journal
        cut_all(world)
        world.run_until(lambda: len(yielded(world)) == len(vips), SETTLING)
        with patch.object(journal, "note_event", wraps=journal.note_event) as noted:
            world.run(REPORT_DELAY + 0.1)
        self.assertNotIn("address-conflict", [call.args[0] for call in noted.call_args_list])
        self.assertNotIn("address-conflict", problems(world, STANDBY))
        self.assertNotIn("split-brain", problems(world, STANDBY))

    def test_health_warns_on_both_nodes_until_gossip_returns(self):
        world = self.split()
        for id in world.machines:
            assert_that(next(iter(problems(world, id))), equal_to("address-yielded"))
            assert_that(set(problems(world, id).values()), equal_to({Severity.WARNING}))
        world.heal()
        world.run(SETTLING)
        self.expect(world, ON_OWNER)
        assert_that(problems(world, OWNER) | problems(world, STANDBY), empty())

    def test_events_and_where_do_not_call_a_yielded_vip_unserved(self):
        for config in ({}, {"wait_for_lease": True}):
            parts = self.split(config)[STANDBY].node.parts
            self.assertNotIn("unserved", [event.kind for event in parts.journal.events(100)])
            assert_that(
                at_once(where(parts, FOUR))["points"][0]["servers"], equal_to({OWNER: "held"})
            )

    def test_restart_of_the_standby_moves_nothing(self):
        world = self.split()
        before = world[STANDBY].node
        inject(world, f"upgrade {STANDBY}")
        self.assert_stays(world, ON_OWNER, 20)
        self.assertNotIn(world[STANDBY].node, (None, before))

    def test_owner_keeps_its_vips_after_a_restart(self):
        world = self.split()
        inject(world, f"upgrade {OWNER}")
        world.run(20)
        self.assert_stays(world, ON_OWNER)

    def test_yielded_vip_can_be_removed(self):
        world = self.split()
        world.reload(STANDBY, world.configure(described(data=[FOUR])))
        self.assert_stays(world, ON_OWNER)
        assert_that(yielded(world), equal_to({("ip", FOUR)}))

    def test_rule_needs_a_kernel_lease_and_no_virtual_mac_or_role_check(self):
        for options in (
            {"config": {"kernel_lease": False}},
            {"config": {"virtual_mac": "02:00:5e:00:01:01"}},
            {"check": CHECK | {"role": True}},
        ):
            world = self.pair(**options)
            world.foreign_hosts[FOUR] = "02:00:00:00:00:99"
            with patch.object(world.network, "send_frame") as send_frame:
                cut_all(world)
                world.run(SETTLING)
            send_frame.assert_not_called()

    def test_no_node_gives_way_to_a_peer_of_an_earlier_release(self):
        """Such a peer announces and answers probes, but reads no tokens."""
        for older in (OWNER, STANDBY):
            world = self.pair({"announce": {"repeat": 1000}})
            world[older].stack.token_heard = None
            cut_all(world)
            self.await_holdings(world, ON_BOTH, FAILOVER)
            self.assert_stays(world, ON_BOTH)
            world.heal()
            world.run_until(lambda world=world: is_converged(world), SETTLING)


class SilenceTests(PairCase):
    """When the standby takes over."""

    def test_failover_from_a_dead_host_sends_no_challenge(self):
        world = self.pair()
        with patch.object(world.network, "send_frame") as send_frame:
            world[OWNER].reboot()
            self.await_holdings(world, ON_STANDBY, FAILOVER)
            world.run(5)
        send_frame.assert_not_called()

    def test_switch_that_answers_and_repeats_frames_for_a_dead_host_is_not_trusted(self):
        world = self.split()
        world.foreign_hosts.update(dict.fromkeys(VIPS, world[OWNER].stack.mac_of(FOUR)))
        send_frame = world.network.send_frame

        def repeat(interface, source, target, arrive):
            send_frame(interface, source, target, arrive)
            world.network.schedule(0.1, lambda: repeat(interface, source, target, arrive))

        with patch.object(world.network, "send_frame", repeat):
            world.run(0.3)
        world[OWNER].reboot()
        self.await_holdings(world, ON_STANDBY, DETECTION)
        self.assert_stays(world, ON_STANDBY)

    def test_proof_that_arrives_late_does_not_count(self):
        world = self.pair({"kernel_lease": 10000})
        cut_all(world)
        with patch.object(world.network, "send_frame", wraps=world.network.send_frame) as sent:
            world.run_until(lambda: sent.called, SETTLING)
        with patch.object(world.network, "delay", return_value=2.0):
            world.run(0.01)
        world[OWNER].reboot()
        self.assert_stays(world, ON_STANDBY)

    def test_lost_challenges_move_nothing(self):
        world = self.split(data=[FOUR])
        with patch.object(world.network, "send_frame") as send_frame:
            world.run_until(lambda: send_frame.call_count == MISSES - 1, DETECTION)
        self.assert_stays(world, {OWNER: {FOUR}, STANDBY: set()})

    def test_many_vips_fail_over_together(self):
        vips = {f"192.0.2.{number}" for number in range(10, 50)}
        world = self.split(data=sorted(vips))
        world[OWNER].reboot()
        await_served(world, STANDBY, vips, DETECTION)

    def test_owner_that_has_lost_one_address_of_a_group_proves_nothing(self):
        world = self.split({"kernel_lease": 10000}, data=[sorted(VIPS)])
        inject(world, f"fail-hook {OWNER}/alive")
        world.run(0.1)
        world[OWNER].stack.remove(on(max(VIPS)))
        world.run(0.01)
        with patch.object(world.network, "send_frame", wraps=world.network.send_frame) as sent:
            world.run(0.4)
        senders = {call.args[1] for call in sent.call_args_list}
        assert_that(senders, equal_to({world[STANDBY].address}))

    def test_one_silent_vip_moves_alone(self):
        world = self.split()
        world[OWNER].stack.filtered.add(FOUR)
        await_served(world, STANDBY, {FOUR}, DETECTION)
        self.assert_stays(world, {OWNER: VIPS, STANDBY: {FOUR}})

    def test_standby_that_loses_its_network_takes_over_only_after_confirm_down(self):
        world = self.split()
        world.network.arp_passes = False
        inject(world, f"no-witness {STANDBY}")
        self.assert_stays(world, ON_OWNER)
        assert_that(problems(world, STANDBY).values(), has_item(Severity.CRITICAL))
        self.assertNotIn("address-yielded", problems(world, STANDBY))
        world[OWNER].reboot()
        inject(world, f"confirm-down {OWNER}")
        self.await_holdings(world, ON_STANDBY)

    def test_settings_that_wait_still_prevent_two_owners(self):
        for config in ({"wait_for_lease": True}, {"on_conflict": "wait"}):
            world = self.split(config)
            world[OWNER].kill()
            world.run_until(world[STANDBY].held, SETTLING)
            assert_that(world[OWNER].held() & world[STANDBY].held(), empty())


@quick
class NeverBothTests(PairCase):
    """Frames that cross, and that are delayed, lost or duplicated."""

    def challenging(self):
        """Return two owners of equal rank, and the undelivered frames for each of them."""
        world = self.pair(data=[FOUR])
        world.foreign_hosts[FOUR] = "02:00:00:00:00:99"
        world.run(10)
        queued = {world[id].address: [] for id in world.machines}
        to_owner, to_standby = queued.values()
        self.patch(
            world.network,
            "send_frame",
            lambda _link, _source, to, arrive: queued[to].append(arrive),
        )
        self.patch(OwnerRank, "beats", lambda *_: False)
        cut_all(world)
        self.await_holdings(world, {OWNER: {FOUR}, STANDBY: {FOUR}})
        world.run_until(lambda: to_owner and to_standby, SETTLING)
        return world, to_owner, to_standby

    def test_challenges_that_cross_void_each_other(self):
        world, to_owner, to_standby = self.challenging()
        for _ in ("challenges", "proofs"):
            for arrive in (to_owner.pop(), to_standby.pop()):
                arrive()
            world.run(0.001)
        world.run(0.1)
        assert_that(holdings(world), equal_to({OWNER: {FOUR}, STANDBY: {FOUR}}))

    def test_proof_and_challenge_that_arrive_together_leave_one_owner(self):
        """The standby has given way, but has not removed the address yet."""
        world, to_owner, to_standby = self.challenging()
        to_standby.clear()
        to_owner.pop()()
        world.run_until(lambda: len(to_standby) == 2, 1)
        to_owner.clear()
        for frames in (to_standby, to_owner):
            for arrive in frames:
                arrive()
            world.run(0.001)
        world.run(0.1)
        assert_that(holdings(world), equal_to({OWNER: {FOUR}, STANDBY: set()}))

    @sampled(range(20))
    def test_both_never_give_way_whatever_their_ranks(self, seeds):
        for seed in seeds:
            self.play(seed)

    def play(self, seed):
        rng = Random(seed)
        world = self.pair(seed=seed, type=rng.choice(["failover", "shard"]))
        loss = rng.uniform(0, 0.7)
        delay = rng.choice([0.001, 0.1, 0.5, 1.0])

        def send_frame(interface, source, target, arrive):
            for _ in range(rng.choice((1, 1, 2))):
                if rng.random() >= loss:
                    world.network.schedule(rng.uniform(0, delay), arrive)

        def is_over():
            assert_that(yielded(world, OWNER) & yielded(world, STANDBY), empty())
            assert_that(world[OWNER].held() | world[STANDBY].held(), equal_to(VIPS))
            return world.now > 25

        # With a conflict known on both nodes, they begin to challenge at about the same time.
        world.foreign_hosts.update(dict.fromkeys(VIPS, "02:00:00:00:00:99"))
        world.run(5 + rng.random())
        cut_all(world)
        with (
            patch.object(world.network, "send_frame", send_frame),
            patch.object(OwnerRank, "beats", lambda *_: rng.random() < 0.3),
        ):
            world.run_until(is_over, 30)
        world.run(SETTLING)
        assert_that(world[OWNER].held() & world[STANDBY].held(), empty())


class DrainWaitTests(PairCase):
    """What `flip drain --wait` sees."""

    def states(self, world, id, seconds=5):
        """Drain a node, and return the successive states of its progress."""
        inject(world, f"drain {id}")
        began = world.now
        states = []
        while world.now < began + seconds:
            world.run(0.4)
            states.append(
                at_once(drain_progress(world[id].node.parts, None, world.now - began)).state
            )
        return [state for state, _ in groupby(states)]

    def test_handover_over_the_link_ends_as_served(self):
        assert_that(self.states(self.split(), OWNER), equal_to(["moving", "served"]))

    def test_standby_has_nothing_to_hand_over(self):
        assert_that(self.states(self.split(), STANDBY, 1), equal_to(["served"]))

    def test_proofs_from_before_the_drain_do_not_count(self):
        world = self.split()
        world[OWNER].kill()
        assert_that(self.states(world, STANDBY), equal_to(["moving", "blocked"]))

    def test_drain_is_blocked_if_the_peer_dies_during_the_handover(self):
        world = self.split()
        self.states(world, OWNER, 0.5)
        world[STANDBY].kill()
        assert_that(self.states(world, OWNER, 30), equal_to(["moving", "blocked"]))
