"""A node that is behind on revisions: what its peers do, and what operators are told."""

from __future__ import annotations

from itertools import product
from random import Random

from hamcrest import assert_that, contains_string, equal_to, has_entries

from flip.base.alarms import AlarmCode
from flip.cluster.consensus.history import RevisionHistory
from flip.cluster.membership.sync import TIME_LIMIT
from flip.cluster.wire.eligibility import EligibilityState
from flip.errors import RequestRefused
from flip.monitoring.assessment.problems import find_problems
from flip.reconciler.cluster.mismatch import ROLLOUT
from flip.simulation.distributions import Uniform
from flip.simulation.faults import read, schedule_faults
from tests.simulated.scenarios.case import holdings, larger
from tests.simulated.scenarios.command_line_case import NOT_SERVED, START, UNKNOWN
from tests.simulated.scenarios.lagging import CHECK, LaggingCase
from tests.simulated.steps import await_fired, await_served
from tests.support.samples import sampled
from tests.unit.monitoring.statuses import ask
from tests.unit.node.reconfiguration.case import with_data

KEPT = ("d0", "d1", "d2", "d3", "d4")  # without n2's d5
SLOW_CHECK = {"name": "a", "run": "a"}
# A fault of both peers, the settings of the system, and whether the peers then serve.
HANDICAPS = (
    ("drain", {}, True),
    ("fail-check", {"check": [SLOW_CHECK | {"penalty": 5}]}, True),
    ("fail-check", {"check": [SLOW_CHECK], "all_unfit": "stay"}, True),
    ("fail-check", {"check": [SLOW_CHECK], "all_unfit": "divide"}, True),
    ("fail-check", {"check": [SLOW_CHECK], "all_unfit": "release"}, False),
)
HANDICAP_CASES = list(product(("shard", "replicate"), HANDICAPS))
HANDOVER_CASES = list(product((1, 30), (False, True), (False, True)))


class LaggingNodeTests(LaggingCase):
    def test_change_that_a_running_node_would_miss_needs_force(self):
        self.found()
        self.black_hole(total=True)
        file = with_data(self.request("n0", "config")["file"], *KEPT)
        with self.assertRaisesRegex(RequestRefused, "over TCP from n2"):
            self.request("n0", "apply", file=file, timeout=120)
        self.fault("kill n2", 0)
        assert_that(self.request("n0", "apply", file=file, timeout=120), has_entries(refusals=[]))

    def test_change_needs_force_if_the_node_is_reached_only_through_a_peer(self):
        self.found()
        self.black_hole(total=True)
        self.fault("cut n0/n2")
        file = with_data(self.request("n0", "config")["file"], *KEPT)
        with self.assertRaisesRegex(RequestRefused, "over TCP from n2"):
            self.request("n0", "apply", file=file, timeout=120)

    def test_revocation_that_a_running_node_would_miss_needs_force(self):
        self.found()
        self.commit(self.request("n0", "config")["file"] | {"key": "another key"})
        self.black_hole(total=True)
        for dry in (True, False):
            with self.assertRaisesRegex(RequestRefused, "over TCP from n2"):
                self.request("n0", "drop-key", dry=dry, force=False, timeout=120)
        dropped = self.request("n0", "drop-key", force=True, timeout=120)
        assert_that(dropped, has_entries(outcome="decided"))

    def test_node_that_is_stopping_does_not_hold_up_a_change(self):
        for fault, after in (("leave", 0), ("upgrade", 1.5 * TIME_LIMIT)):  # during the review
            self.found()
            hole = self.black_hole(total=True)
            self.world["n2"].hooks.duration, now = Uniform(25, 25), self.world.now
            schedule_faults(self.world, [read(f"{fault} n2@{now + after:.3f}-{now + 60:.3f}")])
            self.world.run(0.1)
            file = self.request("n0", "config")["file"] | {"ping_timeout": 1500}
            review = self.request("n0", "apply", file=file, dry=True, timeout=120)
            assert_that(review, has_entries(refusals=[]), fault)
            hole.restore()

    def test_node_that_cannot_receive_a_change_can_be_removed(self):
        self.found()
        self.black_hole(total=True)
        file = self.request("n0", "config")["file"]
        del file["servers"]["n2"]
        review = self.request("n0", "apply", file=file, dry=True, timeout=120)
        assert_that(review, has_entries(refusals=[]))

    def test_unreadable_claims_are_not_reported_as_an_outage(self):
        self.without_summaries()
        self.found()
        self.black_hole(total=True)
        self.commit(with_data(self.request("n0", "config")["file"], *KEPT))
        self.fault("leave n1", 2 * ROLLOUT)
        held = holdings(self.world)
        assert_that(held["n0"] | held["n2"], equal_to({*KEPT, "d5"}))
        status = ask(self.world, "n2")
        assert_that(
            find_problems(status, (), ())[0].message, contains_string("cannot tell whether")
        )
        status["data"]["ip"]["twice"] = ["d2"]  # according to the last claims that it could read
        assert_that(
            find_problems(status, (), ())[1].message, contains_string("cannot tell whether")
        )
        members = status["members"]
        members["n0"]["revision"] = members["n2"]["revision"]  # n1 is ahead, but absent
        assert_that(find_problems(status, (), ())[0].message, contains_string("no node serves"))

    def restart_n2_without_tcp(self, *faults):
        """Kill n2, and start it after a change; return what its first run left behind."""
        self.fault("kill n2", 10)
        left = holdings(self.world)["n2"]
        self.commit(with_data(self.request("n0", "config")["file"], *KEPT, "d5", "d6"))
        hole = self.black_hole(total=True)
        for fault in faults:
            self.fault(fault)
        self.world.start("n2")
        self.world.run(2 * ROLLOUT)
        hole.restore()
        return left

    def test_leftovers_are_released_although_the_claims_of_peers_are_unreadable(self):
        self.without_summaries()
        self.found()
        assert_that(self.restart_n2_without_tcp(), equal_to(START["n2"]))
        assert_that(holdings(self.world)["n2"], equal_to(set()))

    def test_leftovers_stay_only_if_no_peer_serves(self):
        self.without_summaries()
        for all_unfit in ("stay", "release"):
            self.found(check=[CHECK], all_unfit=all_unfit)
            self.restart_n2_without_tcp("fail-check n0,n1")
            held = self.owners("d2")
            assert_that((len(held), "n2" in held), equal_to((1, all_unfit == "release")))

    def lag(self, weights=(1, 1, 100), seconds=2 * ROLLOUT, **settings):
        """Commit a revision that the last node lacks, and that makes claims unreadable for it."""
        self.without_summaries()
        self.found(len(weights), check=[CHECK], **settings)
        file = with_data(self.request("n0", "config")["file"], *KEPT)
        for server, weight in zip(file["servers"].values(), weights, strict=True):
            server["weight"] = weight
        if len(weights) == 2:  # a pair commits only what both nodes have accepted
            self.outdate("n1")
            self.world["n0"].node.parts.config_commands.apply({"file": file, "force": True})
            self.world.run_until(lambda: self.consensus(self.world, "n0").number == 3, 30)
            hole = self.black_hole("n1", total=True)
        else:
            hole = self.black_hole(total=True)
            self.commit(file, 0)
        self.world.run(seconds)
        return hole

    def set_hook_time(self, seconds):
        for machine in self.world.machines.values():
            machine.hooks.duration = Uniform(seconds, seconds)

    def test_one_of_two_holders_waits_for_the_lagging_owner(self):
        self.lag()
        self.during("freeze n0", 5)
        assert_that(self.owners("d0"), equal_to(["n0"]))

    def test_healthy_holder_of_two_keeps_the_data_point(self):
        self.lag()
        self.fault("drain n0")
        self.during("freeze n0", 5)
        assert_that(self.owners("d0"), equal_to(["n1"]))

    def test_lagging_node_yields_after_it_was_voted_down(self):
        self.lag()
        self.during("freeze n2", 5)
        assert_that(self.owners("d2"), equal_to(["n0"]))

    def test_lagging_node_yields_when_it_breaks(self):
        self.lag()
        self.fault("fail-check n2")
        assert_that(holdings(self.world)["n2"], equal_to(set()))

    def test_verdict_before_the_lag_is_no_reason_to_yield(self):
        self.found()
        self.during("freeze n2", 5)
        self.black_hole(total=True)
        self.commit(with_data(self.request("n0", "config")["file"], *KEPT))
        assert_that(holdings(self.world)["n2"], equal_to(START["n2"]))

    def test_lagging_node_yields_what_it_took_while_its_peer_was_down(self):
        for fault in ("freeze n0", "cut n0", "cut n1"):
            hole = self.lag((1, 1))
            self.during(fault, 5)
            assert_that(holdings(self.world), equal_to({"n0": {*KEPT}, "n1": set()}), fault)
            hole.restore()

    def test_return_of_one_of_its_peers_is_no_reason_to_yield(self):
        self.lag()
        self.during("freeze n0", 5)
        assert_that(holdings(self.world)["n2"], equal_to(START["n2"]))

    def test_returned_node_waits_for_a_stand_in_that_has_returned_too(self):
        losses = ("drain n2", "leave n2", "kill n2", "fail-check n2")
        for absence, loss in [*product(["kill n1"], losses), ("freeze n1", "kill n2")]:
            hole = self.lag((1, 10, 100), failback="manual")
            self.during("kill n0", 5)
            self.during(absence, 5)
            self.fault(loss)
            assert_that(holdings(self.world), has_entries(n0={*KEPT}), loss)
            hole.restore()

    def test_wait_goes_on_if_the_stand_in_notices_a_loss_later(self):
        """Until then, the waiting node is a last resort, and acquires the lost data point."""
        self.lag((1, 10, 100), failback="manual")
        self.during("kill n0", 5)
        self.during("kill n1", 5)
        reconciler = self.world["n0"].node.parts.reconciler
        busy = self.patch(reconciler._scheduler, "ask", lambda: None)
        self.world["n2"].reboot()
        await_served(self.world, "n1", {"d2"}, 10)
        self.world.run(0.1)
        busy.restore()
        reconciler._scheduler.ask()
        self.world.run(15)
        assert_that(holdings(self.world), has_entries(n0={*KEPT}))

    def test_stand_in_that_acquired_last_does_not_wait_for_the_other(self):
        self.lag(failback="manual")
        self.set_hook_time(0)
        self.during("kill n0", 0.3, 6)
        self.during("kill n1", 0.3, 6)
        self.during("freeze n0", 1, after=-0.9)
        self.fault("drain n2")
        assert_that(holdings(self.world), has_entries(n0={"d0", "d2", "d4"}, n1={"d1", "d3"}))

    def test_lagging_node_waits_for_a_stand_in_whose_claims_it_cannot_read(self):
        hole = self.lag(failback="manual")
        self.during("kill n0", 5)
        self.during("kill n1", 0.3, 15)
        self.during("freeze n1", 1, after=-0.95)  # so it still counts as returned
        self.during("kill n2", 0.3)
        self.during("kill n0", 5)
        hole.restore()
        self.world.run(30)
        assert_that(holdings(self.world), has_entries(n1={*KEPT}))

    @sampled(range(16), small=range(1, 3))
    def test_stand_ins_keep_serving_whichever_of_them_had_returned_before(self, seeds):
        """Neither the loss nor the return of the lagging node takes their place."""
        for seed in seeds:
            random = Random(seed)
            hole = self.lag((*random.choice(((1, 1), (1, 10))), 100), failback="manual")
            self.set_hook_time(random.choice((0, 0.02)))
            for id in ("n0", "n1", "n0", "n1")[seed % 2 :]:
                kind, seconds = random.choice((("kill", 0.3),) * 3 + (("kill", 5), ("freeze", 5)))
                self.during(f"{kind} {id}", seconds, 15)
            stand_ins = [id for id in ("n0", "n1") if holdings(self.world)[id]]
            self.world["n2"].reboot()
            hole.restore()
            self.world.run(15)
            for id in stand_ins:
                state = self.world[id].node.parts.reconciler.eligibility.state("ip")
                assert_that(state, equal_to(EligibilityState.FIT), f"seed {seed}")
            before = holdings(self.world)
            self.world.start("n2")
            self.world.run(15)
            assert_that(holdings(self.world), equal_to(before), f"seed {seed}")

    def disturb(self, random):
        kind = random.choice(("kill", "reboot", "leave", "fail-check", "freeze", "cut", "drain"))
        id = random.choice([*self.world.machines])
        self.during(f"{kind} {id}", random.choice((0.3, 5, 15)), random.choice((1, 5, 15)))

    def check_faults_beside_a_lagging_node(self, seed):
        random = Random(seed)
        hole = self.lag(
            (*random.sample((1, 10), 1 + seed % 2), random.choice((1, 100))),
            random.choice((0.5, 2 * ROLLOUT)),
            type=random.choice(("shard", "failover")),
            failback=random.choice(("auto", "manual")),
        )
        for _ in range(4):
            self.disturb(random)
        self.world.run(2 * ROLLOUT)
        held = [datum for data in holdings(self.world).values() for datum in data if datum in KEPT]
        assert_that(sorted(held), equal_to([*KEPT]), f"seed {seed}")
        hole.restore()

    @sampled(range(80), small=range(4))
    def test_each_data_point_ends_on_one_host_while_a_node_lags(self, seeds):
        for seed in seeds:
            self.check_faults_beside_a_lagging_node(seed)

    def restart_without_its_tcp(self, *ids):
        """Restart nodes that cannot ask n2 for the data list to which its claims refer."""
        hole = self.black_hole(total=True)
        self.commit(with_data(self.request("n0", "config")["file"], *KEPT))
        before = holdings(self.world)
        for _ in range(5):
            for id in ids:
                await_fired(self.world, self.world[id].leave(), 30)
            self.world.start(*ids)
            self.world.run(30)
            self.assertEqual(holdings(self.world), before)
        hole.restore()

    def expect_blocked(self, id, reason):
        self.assertEqual(self.on(id, "drain --wait"), NOT_SERVED)
        self.assertIn(reason, self.err.getvalue().splitlines()[-2])
        self.assertNotIn("without progress", self.err.getvalue())

    def test_failing_transfer_is_reported_until_it_succeeds(self):
        for file in (with_data(larger(3, 6), *KEPT), larger(3, 6)):
            self.found()
            hole = self.black_hole()
            self.commit(file)
            for id, peer in (("n0", "n2"), ("n1", "n2"), ("n2", "n0"), ("n2", "n1")):
                self.world[id].node.parts.membership.sync.begin(peer)
                self.world.run(0.1)
                self.assertRegex(self.problems(id)["sync-failed"], "revision.*firewall.*MTU")
            hole.restore()
            self.world.run(5)
            for _ in range(15):  # earlier attempts are still timing out
                self.world.run(1)
                self.assertEqual([self.problems(id) for id in START], [{}, {}, {}])

    def test_node_that_misses_the_first_revision_reports_it(self):
        self.start()
        self.world.run(10)
        self.black_hole()
        self.commit(with_data(larger(3, 6), *KEPT))
        for id in START:
            self.assertIn("sync-failed", self.problems(id))
            self.assertIn("'flip health' on n2", self.problems(id)["config-mismatch"])

    def test_unusable_revision_is_blamed_on_neither_the_network_nor_files(self):
        self.found()
        self.outdate("n2")
        hole = self.black_hole()
        self.commit(with_data(self.file, *KEPT))
        hole.restore()
        self.world.run(15)
        for id in START:
            self.assertNotIn("sync-failed", self.problems(id))
            text = self.problems(id)["config-mismatch"]
            self.assertRegex(text, "revision 3 is not active on n2.*'flip health' on n2")
            self.assertNotIn(AlarmCode.CONFIG_MISMATCH.remedy, text)

    def test_crash_of_a_lagging_node_is_not_blamed_on_tcp(self):
        self.found()
        self.outdate("n2")
        self.commit(self.file)
        self.world["n2"].kill()
        for _ in range(100):
            self.world.run(0.2)
            self.assertNotIn("sync-failed", self.problems("n0") | self.problems("n1"))

    def test_peers_stand_in_for_it_when_the_time_for_a_rollout_ends(self):
        """Nothing else happens that would make them compute the placement again."""
        self.found(delay=10000)  # which makes the invariant Served wait as long as a rollout
        self.outdate("n2")
        data = {f"d{number}" for number in range(9)}
        self.commit(with_data(self.file, *sorted(data)), ROLLOUT + 1)
        self.assertEqual(set().union(*holdings(self.world).values()), data)

    @sampled(HANDICAP_CASES, small=[HANDICAP_CASES[n] for n in (0, 2, 4, 5, 6)])
    def test_peers_serve_new_data_points_exactly_if_they_would_without_it(self, cases):
        """It is the only candidate, so they hand everything over once it has caught up."""
        old, new = {*KEPT, "d5"}, {"d6", "d7"}
        for type, (fault, settings, serve) in cases:
            case = type, fault, settings
            self.found(type=type, delay=10000, **settings)  # see the previous test
            self.fault(f"{fault} n0,n1", 25)
            hole = self.black_hole()
            self.commit(with_data(self.file, *sorted(old | new)), ROLLOUT + 3)
            held, began = holdings(self.world), self.world.now
            self.assertEqual(held["n0"] | held["n1"], new if serve else set(), case)
            self.world.run(5)
            self.assertEqual(self.hooks_since(began), set(), case)
            hole.restore()
            self.world.run(15)
            self.assertEqual(holdings(self.world), {"n0": set(), "n1": set(), "n2": old | new})

    def test_drained_peer_takes_over_from_a_failed_owner_in_its_place(self):
        for settings in ({}, {"failback": "manual"}):
            self.found(**settings)
            self.fault("drain n1")
            self.outdate("n2")
            self.commit(with_data(self.file, *KEPT))
            lost = holdings(self.world)["n0"]
            self.world["n0"].reboot()
            await_served(self.world, "n1", lost, 10)

    @sampled(HANDOVER_CASES, small=[(1, True, False), (30, False, True)])
    def test_unhealthy_holder_hands_over_to_the_stand_in(self, cases):
        """It fails before or after the time for a rollout ends."""
        for wait, drained, exclusive in cases:
            self.found(check=[SLOW_CHECK], delay=10000, exclusive=exclusive)
            if drained:
                self.fault("drain n1", 15)
            self.outdate("n2")
            self.file["servers"]["n1"]["weight"] = self.file["servers"]["n2"]["weight"] = 2
            self.commit(self.file, wait)
            self.fault("fail-check n0", 30)
            held = holdings(self.world)
            assert_that(held, has_entries(n0=set()), str((wait, drained, exclusive)))
            self.assertEqual(held["n1"] | held["n2"], {*KEPT, "d5"})

    def test_restarted_node_gets_the_outdated_data_list_from_any_peer(self):
        self.without_summaries()
        self.found(delay=10000)
        self.patch(RevisionHistory, "keep", lambda *_: None)
        self.restart_without_its_tcp("n0")

    def test_restarted_nodes_find_the_outdated_data_list_in_their_revisions(self):
        self.without_summaries()
        for begin in (self.found, self.start):  # n2 may also miss the first revision
            begin(delay=10000)
            self.world.run(10)
            self.restart_without_its_tcp("n0", "n1")

    def test_drain_names_an_outdated_next_owner(self):
        self.found()
        self.outdate("n2")
        self.commit(with_data(self.file, *KEPT))
        self.expect_blocked("n0", "keeps d3 because of an outdated configuration on n2")

    def test_next_owner_that_is_behind_with_the_same_placement_takes_over(self):
        for settings in ({}, {"exclusive": True, "lease": 20000}):
            self.found(**settings)
            self.outdate("n2")
            self.commit(self.file)
            self.assertEqual(self.on("n0", "drain --wait"), 0, self.err.getvalue())
            self.assertEqual(holdings(self.world)["n2"], {"d2", "d3", "d5"})

    def test_drain_names_outdated_nodes_that_lack_a_replica(self):
        self.found(type="replicate")
        self.outdate("n2")
        self.fault("drain n1")
        self.commit(with_data(self.file, *KEPT, "d5", "d6"))
        self.expect_blocked("n0", "keeps d6 because of an outdated configuration on n2")
        assert_that(holdings(self.world), has_entries(n0={"d6"}, n1=set()))

    def test_drain_of_an_outdated_node_names_what_no_peer_takes(self):
        for type, kept in (("shard", "keeps d5"), ("replicate", "keeps d5")):
            self.found(type=type)
            self.outdate("n2")
            self.commit(with_data(self.file, *KEPT))
            self.expect_blocked("n2", f"{kept} because it runs an outdated configuration")

    def test_drain_of_an_outdated_node_succeeds_if_peers_take_everything(self):
        self.found(delay=8000, hook_concurrency=1)
        self.outdate("n2")
        self.commit(with_data(self.file, *KEPT, "d5", "d6"))
        self.fault("slow-hook n2/down", 0)
        self.assertEqual(self.on("n2", "drain --wait"), 0, self.err.getvalue())

    def test_claimed_data_point_is_no_obstacle_while_its_release_has_to_wait(self):
        self.found()
        self.outdate("n2")
        self.commit(with_data(self.file, *KEPT))
        self.on("n2", "drain")
        reconciler = self.world["n2"].node.parts.reconciler
        system = reconciler.systems["ip"]
        system.postpone("d2", system.holdings["d2"], 8)
        self.expect_blocked("n2", "keeps d5 because")

    def test_drain_says_that_it_cannot_read_the_claims_of_the_next_owners(self):
        self.lag()
        self.assertEqual(self.on("n2", "drain --wait"), UNKNOWN, self.err.getvalue())
        self.assertIn("cannot tell", self.err.getvalue())

    def test_drain_outlasts_a_slow_rollout(self):
        self.found()
        host = self.consensus(self.world, "n2")._applier._host
        follow = host.follow
        self.outdate("n2")
        self.commit(with_data(self.file, *KEPT), 0)
        self.world["n2"].node.parts.clock.callLater(7, setattr, host, "follow", follow)
        self.assertEqual(self.on("n0", "drain --wait"), 0, self.err.getvalue())
