"""Systems that follow a primary (R11), in whole clusters on virtual time."""

from hamcrest import assert_that, contains_string, empty, equal_to, has_entries, has_item, not_
from twisted.internet.defer import fail

from flip.config.values import VERIFY_NAME
from flip.errors import CheckFailed
from flip.monitoring.reports.status import status
from flip.reconciler.candidacy import role_states
from flip.reconciler.candidacy.role_states import OVERLAP
from flip.simulation.distributions import Uniform
from flip.simulation.invariants.roles import FollowsPrimary
from flip.simulation.world import Violation
from tests.simulated.laws.changes import apply
from tests.simulated.scenarios.role_case import LIVE, QUIET, ROLE, RoleCase, describe
from tests.support.marks import first_tier, quick

MARKS = [first_tier]  # guarantees


@quick
class PromotionTests(RoleCase):
    def test_standby_is_healthy_and_counts_as_redundancy(self):
        self.begin()
        for id in self.world.machines:
            assert_that(self.problems(id), empty())
        assert_that(self.on("n1", "status"), equal_to(0))
        assert_that(self.out.getvalue(), contains_string("n0 is primary, n1 is standby"))
        self.do("fail-check n1/ip/live")
        assert_that(self.problems("n0"), equal_to({"no-standby": "warning"}))
        assert_that(self.problems("n1"), has_item("check-failed"))

    def test_standby_with_a_penalty_is_no_redundancy(self):
        self.begin(check=[ROLE, LIVE | {"penalty": 5}])
        self.do("fail-check n1/ip/live")
        assert_that(self.problems("n0"), has_item("no-standby"))

    def test_without_a_primary_the_vip_is_released(self):
        for all_unfit in ("stay", "divide"):
            self.begin(all_unfit=all_unfit)
            self.do("demote n0", "fail-check n1/ip/live")
            self.expect_owners()
            assert_that(self.problems("n2"), has_entries(unserved="critical"))

    def test_demoted_owner_releases_even_without_quorum(self):
        self.begin(on_isolation="hold")
        self.do("cut n0/n1,n2")
        self.expect_owners("n0")
        self.do("demote n0")
        self.expect_owners()

    def test_drained_or_unhealthy_primary_keeps_the_vip_from_a_second_one(self):
        self.begin()
        self.do("drain n0", "fail-check n0/ip/live", "promote n1")
        self.expect_owners("n0")

    def test_switchover_with_a_short_overlap_needs_no_operator(self):
        self.begin(failback="manual")
        for old, new in (("n0", "n1"), ("n1", "n0")):
            self.do(f"promote {new}", seconds=OVERLAP - QUIET)
            self.expect_owners(old)
            for id in (old, new):
                assert_that(self.problems(id), has_entries({"several-primaries": "critical"}))
            self.do(f"demote {old}")
            self.expect_owners(new)
            assert_that(self.problems(old) | self.problems(new), empty())

    def test_second_primary_is_called_barred_only_after_the_overlap(self):
        self.begin()
        for name, seconds in (("second", QUIET), ("barred", OVERLAP)):
            self.do("promote n1", seconds=seconds)
            own, peer = (status(self.world[id].running_node.parts) for id in ("n1", "n2"))
            found = own["systems"]["ip"], peer["members"]["n1"]["systems"]["ip"]
            assert_that([one["standing"] for one in found], equal_to([name, name]))

    def test_service_that_no_repair_helps_is_unserved_although_nobody_can_take_over(self):
        service = {"provider": "address", "config": {"interface": "eth0"}, "data": ["192.0.2.20"]}
        self.begin(**service, alive="start", down="stop", verify={"tcp": "127.0.0.1:82", "fall": 1})
        prober = self.world["n0"].node.parts.health._prober
        probe, broken = prober.probe, [VERIFY_NAME]

        def probing(system, *name, **options):
            return (
                fail(CheckFailed("refused"))
                if name[0] in broken
                else probe(system, *name, **options)
            )

        self.patch(prober, "probe", probing)
        self.world.run(QUIET)
        for _ in range(10):
            self.world.run(0.3)
            for id in self.world.machines:
                assert_that(self.problems(id), has_entries(unserved="critical"))
        broken.clear()
        self.world.run(QUIET)
        assert_that(self.problems("n0") | self.problems("n2"), empty())

    def test_pause_does_not_freeze_the_role(self):
        self.begin()
        self.do("pause n0", "pause n1", "demote n0", "promote n1")
        self.expect_owners("n1")

    def test_promotion_without_quorum_is_no_overlap(self):
        self.begin()
        self.do("reboot n0,n2", "promote n1", seconds=OVERLAP + 2 * QUIET)
        self.boot("n2")
        self.expect_owners("n1")


class StalePrimaryTests(RoleCase):
    def test_primary_that_returns_from_a_partition_yields(self):
        for settings in ({}, {"on_isolation": "hold"}, {"exclusive": True}):
            self.begin(**settings)
            self.do("cut n0/n1,n2", "promote n1", seconds=15)
            began = self.world.now
            self.world.heal()
            self.world.run(QUIET)
            self.expect_owners("n1")
            assert_that(self.hooks_since(began) & {("n1", "down", "d0")}, empty())

    def test_owner_with_a_witness_yields_to_a_later_primary_that_holds_nothing(self):
        description = describe(all_unfit="release") | {"witness": {"ping": ["10.0.0.254"]}}
        del description["servers"]["n2"]
        self.launch(description)
        self.do("cut n0/n1", "promote n1", seconds=2 * QUIET)
        self.do("fail-check n1/ip/live")
        self.world.heal()
        self.world.run(QUIET)
        self.expect_owners()

    def test_owner_does_not_hand_over_to_a_peer_that_has_yet_to_defer(self):
        self.begin()
        self.do("demote n0", "promote n1")
        self.world["n0"].running_node.parts.reconciler.roles.stop()
        self.do("promote n0", seconds=3)
        self.expect_owners("n1")

    def test_bar_outlasts_the_owners_check_and_restarts_of_both_nodes(self):
        self.bar()
        self.do("demote n1")
        for id in ("n0", "n1"):
            self.do(f"reboot {id}", seconds=0)
            self.boot(id)
        self.expect_owners()
        assert_that(self.problems("n0"), has_entries({"primary-barred": "critical"}))
        self.do("promote n1")
        self.expect_owners("n1")

    def test_bar_ends_when_the_check_fails(self):
        self.bar()
        self.do("demote n0")
        assert_that(self.problems("n0"), empty())
        self.do("demote n1", "promote n0")
        self.expect_owners("n0")

    def test_crashes_do_not_restart_the_overlap(self):
        self.begin()
        self.do("promote n1", seconds=OVERLAP / 2)
        self.do("kill n1", seconds=0)
        self.boot("n1")
        self.world.run(OVERLAP / 2)
        self.do("demote n0")
        self.expect_owners()

    def test_stale_primary_does_not_replace_an_absent_owner(self):
        """The arbiter is the only running node that has seen the later term."""
        self.begin()
        self.fail_over()
        self.do("reboot n1,n2")
        self.world.start("n0", "n2")
        self.world.run(2 * QUIET)
        self.expect_owners()
        assert_that(self.problems("n0"), has_item("primary-barred"))
        self.boot("n1")
        self.expect_owners("n1")

    def test_operator_moves_the_vip_to_a_barred_node_that_is_first_in_order(self):
        self.bar()
        assert_that(self.on("n2", "move ip n0 --dry-run"), equal_to(0), self.err.getvalue())
        self.world.run(1)
        self.expect_owners("n1")
        for target in ("n0", "n1"):
            assert_that(self.on("n2", f"move ip {target}"), equal_to(0), self.err.getvalue())
            self.expect_owners(target)
        assert_that(self.out.getvalue(), not_(contains_string("undoes")))
        self.do("demote n0")
        assert_that(self.on("n2", "move ip n0"), equal_to(1))
        assert_that(self.err.getvalue(), contains_string("Promote its service first"))

    def test_owner_moves_the_vip_to_a_barred_node(self):
        self.bar()
        self.world.run(QUIET)
        assert_that(self.on("n1", "move ip n0"), equal_to(0), self.err.getvalue())
        self.expect_owners("n0")

    def test_move_fails_if_a_different_node_is_chosen_meanwhile(self):
        self.begin()
        self.do("promote n1")
        self.world["n0"].hooks.duration = Uniform(0.8, 0.8)
        roles = self.world["n2"].running_node.parts.reconciler.roles
        self.world.schedule(0.5, lambda: roles.appoint("ip", "n0"))
        assert_that(self.on("n2", "move ip n1"), not_(0))
        assert_that(self.err.getvalue(), contains_string("n0 has become the primary"))

    def test_move_refuses_a_second_primary_that_is_unhealthy(self):
        self.begin()
        self.do("promote n1", "fail-check n1/ip/live")
        assert_that(self.on("n2", "move ip n1"), equal_to(1))
        assert_that(self.err.getvalue(), contains_string("the health check is failing"))

    def test_invariant_detects_a_failback_to_a_stale_primary(self):
        self.patch(role_states, "step", lambda state, view: state)
        self.patch(role_states, "rival", lambda state, view: None)
        self.begin()
        self.do("demote n0", "promote n1", seconds=20)
        error = self.assertRaises(Violation, self.do, "promote n0")
        self.flushLoggedErrors(Violation)
        assert_that(error.invariant, equal_to(FollowsPrimary.__name__))


class ChangeTests(RoleCase):
    def test_new_role_check_leaves_the_vip_on_an_owner_that_passes(self):
        self.launch(describe(check=[LIVE], order=["n1"]))
        self.world.primaries.of(self.world.base, "ip").add("n0")
        began = self.world.now
        answer = apply(self.world, "n0", describe())
        assert_that(answer["moves"], empty())
        self.world.run(QUIET)
        assert_that(self.hooks_since(began), empty())

    def test_primary_does_not_wait_for_a_node_that_does_not_run_the_role_check(self):
        self.launch(describe(check=[LIVE], order=["n1"]))
        apply(self.world, "n1", describe(check=[LIVE], order=["n1", "n0"]))
        self.outdate("n0")
        apply(self.world, "n1", describe())
        self.world.primaries.of(self.world.base, "ip").clear()
        self.world.run(3)
        self.expect_owners()
        self.do("promote n1", seconds=3)
        self.expect_owners("n1")

    def test_owner_that_does_not_run_the_role_check_is_an_alarm_until_it_stops(self):
        self.launch(describe(check=[LIVE]))
        apply(self.world, "n1", describe(check=[LIVE], order=["n0"]))
        self.outdate("n0")
        apply(self.world, "n1", describe())
        self.do("demote n0", "promote n1", seconds=3 * QUIET)
        self.expect_owners("n0")
        assert_that(self.problems("n2"), has_entries({"primary-barred": "critical"}))
        self.do("leave n0")
        self.expect_owners("n1")

    def test_preview_warns_when_the_role_check_is_removed(self):
        self.begin()
        for check, warns in (([LIVE], True), ([ROLE], False)):
            doubts = apply(self.world, "n0", describe(check=check), dry=True)["doubts"]
            assert_that(any("without its role check" in one for one in doubts), equal_to(warns))

    def test_preview_probes_a_check_that_becomes_the_role_check(self):
        self.launch(describe(check=[ROLE | {"role": False}], order=["n1"]))
        self.world.primaries.of(self.world.base, "ip").clear()
        refusal = apply(self.world, "n0", describe(check=[ROLE]))
        assert_that(str(refusal), contains_string("no node could serve d0"))

    def test_new_role_check_is_not_assumed_to_pass(self):
        slow = {"fall": 5}
        for before in ([LIVE], [ROLE | slow | {"role": False, "tcp": "127.0.0.1:82"}]):
            self.launch(describe(check=before))
            apply(self.world, "n0", describe(check=[ROLE | slow]))
            self.world.run(1)
            assert_that(self.problems("n1"), empty())

    def test_bar_follows_a_rename_and_the_preview_knows_it(self):
        self.bar()
        self.do("demote n1")
        renamed = describe()
        renamed["cluster"]["system"] = {"db": renamed["cluster"]["system"]["ip"]}
        for id in ("n0", "n1"):
            renamed["servers"][id]["systems"] = ["db"]
        assert_that(apply(self.world, "n0", renamed)["moves"], empty())
        self.world.run(QUIET)
        assert_that(self.world["n0"].resources.served, empty())
        assert_that(self.problems("n0"), has_item("primary-barred"))
