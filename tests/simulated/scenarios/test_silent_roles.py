"""Role checks that get no answer (R11), in whole clusters on virtual time."""

from hamcrest import assert_that, contains_string, empty, equal_to, has_entries, has_item, is_not

from flip.reconciler.candidacy import role_states
from flip.simulation.world import Violation
from tests.simulated.laws.changes import apply
from tests.simulated.scenarios.role_case import LIVE, QUIET, ROLE, RoleCase, describe
from tests.support.marks import first_tier

MARKS = [first_tier]  # guarantees

THREE_RESULTS = [ROLE | {"expect": "master", "standby": "slave"}, LIVE]
TWO_RESULTS = [ROLE, LIVE]


class SilenceCase(RoleCase):
    def begin(self, **settings):
        super().begin(**{"check": THREE_RESULTS, **settings})

    def answer_again(self, id):
        self.world.fault(f"{id} answers")
        self.world[id].faults.checks.hangs.clear()
        self.world[id].faults.checks.fails.clear()
        self.world.run(QUIET)

    def boot_slowly(self, id, fault="fail-check"):
        self.do(f"{fault} {id}", seconds=0)
        self.boot(id)
        self.answer_again(id)

    def expect_violation(self, message, action, *args):
        error = self.assertRaises(Violation, action, *args)
        self.flushLoggedErrors(Violation)
        assert_that(str(error), contains_string(message))


class SilentOwnerTests(SilenceCase):
    def test_owner_keeps_the_vip_and_all_nodes_raise_an_alarm(self):
        for settings, fault in (
            ({}, "fail-check n0"),
            ({"exclusive": True}, "hang-check n0"),
            ({"check": TWO_RESULTS}, "hang-check n0"),
        ):
            self.begin(**settings)
            began = self.world.now
            self.do(fault, seconds=2 * QUIET)
            for id in self.world.machines:
                assert_that(self.problems(id), has_entries({"primary-silent": "critical"}))
            self.answer_again("n0")
            assert_that(self.hooks_since(began), empty())
            assert_that(self.problems("n0") | self.problems("n2"), empty())

    def test_owner_yields_within_one_check_of_a_promotion_and_remembers_that_it_served(self):
        self.begin()
        self.do("hang-check n0")
        self.do("promote n1", seconds=ROLE["interval"] / 1000 + 0.5)
        self.expect_owners("n1")
        self.world.run(QUIET)
        self.do("reboot n1")
        self.answer_again("n0")
        self.expect_owners()

    def test_owner_releases_without_quorum_and_acquires_only_after_an_answer(self):
        self.begin(on_isolation="hold")
        self.do("hang-check n0", "cut n0/n1,n2")
        self.expect_owners()
        self.world.heal()
        self.do("hang-check n0")
        self.expect_owners()
        self.on("n2", "health")
        assert_that(self.out.getvalue(), contains_string("No node can serve as primary"))
        assert_that(self.on("n2", "move ip n0"), equal_to(1))
        assert_that(self.err.getvalue(), contains_string("gets no answer"))
        self.answer_again("n0")
        self.expect_owners("n0")

    def test_owner_keeps_the_vip_through_a_restart(self):
        self.begin()
        self.do("hang-check n0")
        began = self.world.now
        self.do("upgrade n0", seconds=2 * QUIET)
        assert_that(self.hooks_since(began) & {("n0", "down", "d0")}, empty())
        assert_that(self.problems("n0"), has_item("primary-silent"))

    def test_owner_follows_changes_but_acquires_nothing(self):
        self.begin(data=["d0", "d1"])
        self.do("hang-check n0")
        began = self.world.now
        apply(self.world, "n1", describe(check=THREE_RESULTS, data=["d0"]))
        self.world.run(1)
        apply(self.world, "n1", describe(check=THREE_RESULTS, data=["d0", "d2"]), force=True)
        self.world.run(QUIET)
        assert_that(self.world["n0"].held("ip"), equal_to({"d0"}))
        assert_that(self.hooks_since(began) & {("n0", "down", "d0")}, empty())
        self.answer_again("n0")
        assert_that(self.world["n0"].held("ip"), equal_to({"d0", "d2"}))

    def test_standby_setting_can_be_added_while_the_owner_is_silent(self):
        self.begin(check=TWO_RESULTS)
        self.do("hang-check n0")
        began = self.world.now
        assert_that(apply(self.world, "n1", describe(check=THREE_RESULTS))["moves"], empty())
        self.world.run(QUIET)
        assert_that(self.hooks_since(began), empty())

    def test_review_warns_where_a_changed_system_gets_no_answer(self):
        for id, before in (("n0", {"data": ["d0", "d1"]}), ("n1", {"check": TWO_RESULTS})):
            self.begin(**before)
            self.do(f"fail-check {id}/ip/primary")
            changed = describe(check=THREE_RESULTS)
            warning = contains_string(f"on {id}, the role check gets no answer")
            assert_that(apply(self.world, "n2", changed)["doubts"], has_item(warning))
            self.world.run(QUIET)
            unrelated = changed | {"ping_per_interval": 1}
            assert_that(apply(self.world, "n2", unrelated)["doubts"], is_not(has_item(warning)))

    def test_status_does_not_call_a_silent_owner_ineligible(self):
        self.begin()
        self.do("hang-check n0")
        self.on("n0", "status")
        assert_that(self.out.getvalue(), contains_string("ip: ROLE UNKNOWN:"))

    def test_drain_fails_and_names_the_remedy(self):
        self.begin()
        self.do("hang-check n0")
        assert_that(self.on("n0", "drain --wait"), equal_to(5))
        assert_that(self.err.getvalue(), contains_string("switch the service over"))

    def test_silent_standby_is_no_redundancy_and_does_not_hold_up_an_unhealthy_primary(self):
        self.begin()
        self.do("hang-check n1/ip/primary")
        assert_that(self.problems("n0"), equal_to({"no-standby": "warning"}))
        assert_that(self.problems("n1"), has_entries({"check-failed": "warning"}))
        self.do("reboot n0", "fail-check n0/ip/live")
        self.boot("n0")
        self.expect_owners("n0")

    def test_invariant_detects_a_release_for_silence_alone(self):
        self.begin()
        self.world.run(4 * QUIET)
        self.patch(role_states, "excluded", lambda state, view: view.silent)
        self.expect_violation("without an answer", self.do, "hang-check n0")


class ReplacedPrimaryTests(SilenceCase):
    def test_silent_owner_does_not_yield_to_a_former_primary_that_returns(self):
        self.begin()
        self.fail_over()
        self.do("hang-check n1")
        self.boot("n0")
        self.expect_owners("n1")
        assert_that(next(iter(self.problems("n2"))), equal_to("primary-barred"))

    def test_leftover_yields_to_the_owner_before_the_first_result_of_a_check(self):
        slow = {"interval": 20_000, "timeout": 19_000}
        for checks in ([ROLE | slow], [LIVE | slow]):
            self.begin(check=checks)
            self.do("kill n0", "promote n1", "hang-check n0", seconds=25)
            self.boot("n0")
            self.expect_owners("n1")

    def test_slow_boot_does_not_clear_staleness(self):
        for check in (THREE_RESULTS, TWO_RESULTS):
            self.begin(check=check)
            self.fail_over()
            self.do("reboot n1")
            self.boot_slowly("n0")
            self.expect_owners()
            for id in ("n0", "n2"):
                assert_that(self.problems(id), has_item("primary-barred"))

    def test_standby_of_a_dead_primary_stays_stale_until_an_operator_accepts_it(self):
        self.begin()
        self.fail_over()
        self.do("reboot n1", "demote n0")
        self.boot("n0")
        self.do("promote n0")
        self.expect_owners()
        assert_that(self.on("n0", "move ip n0"), equal_to(0), self.err.getvalue())
        self.expect_owners("n0")

    def test_former_primary_stays_stale_when_its_successor_is_removed(self):
        unlisted = describe(check=THREE_RESULTS)
        unlisted["servers"]["n1"]["systems"] = []
        removed = describe(check=THREE_RESULTS)
        del removed["servers"]["n1"]
        for file in (unlisted, removed):
            self.begin()
            self.fail_over()
            self.do("reboot n1")
            self.boot("n0")
            assert_that(apply(self.world, "n2", file, force=True)["moves"], empty())
            self.world.run(QUIET)
            self.expect_owners()
            assert_that(self.problems("n2"), has_item("primary-barred"))
            assert_that(self.on("n0", "move ip n0"), equal_to(0), self.err.getvalue())
            self.expect_owners("n0")

    def test_review_warns_that_a_new_system_does_not_share_a_bar(self):
        self.bar()
        file = describe(check=THREE_RESULTS)
        systems = file["cluster"]["system"]
        systems["second"] = systems["ip"] | {"data": ["d1"]}
        for id in ("n0", "n1"):
            file["servers"][id]["systems"] = list(systems)
        doubts = apply(self.world, "n2", file, dry=True)["doubts"]
        assert_that(doubts, has_item(contains_string("second: on n0, ip has the same role check")))

    def test_former_primary_does_not_replace_a_successor_whose_port_is_closed(self):
        self.begin(check=TWO_RESULTS)
        self.fail_over()
        self.boot("n0")
        self.do("fail-check n1")
        self.expect_owners()
        self.answer_again("n1")
        self.expect_owners("n1")

    def test_bar_outlasts_a_restart_of_the_service_and_ends_with_a_demotion(self):
        self.bar()
        self.do("fail-check n0")
        self.answer_again("n0")
        self.do("hang-check n1")
        self.expect_owners("n1")
        self.answer_again("n1")
        self.do("demote n0")
        self.do("hang-check n1", "promote n0")
        self.expect_owners("n0")

    def test_invariant_detects_that_a_slow_boot_clears_staleness(self):
        self.begin()
        self.world.run(4 * QUIET)
        self.fail_over()
        self.do("reboot n1")
        self.patch(role_states, "_is_demoted", lambda state, view: view.silent)
        self.expect_violation("it was replaced", self.boot_slowly, "n0")
