"""Several checks, link checks and penalties in whole clusters on virtual time."""

from hamcrest import (
    all_of,
    assert_that,
    contains_exactly,
    contains_string,
    empty,
    equal_to,
    has_entries,
    has_item,
    less_than,
    not_,
    string_contains_in_order,
)

from flip.simulation.faults import read
from flip.simulation.faults.fault import schedule_faults
from tests.simulated.oracles.convergence import Convergence
from tests.simulated.scenarios.case import SETTLING
from tests.simulated.scenarios.penalty_case import CHECKS, QUIET, TIMING, PenaltyCase
from tests.support.marks import first_tier, quick
from tests.unit.control.web.sites import scrape

MARKS = [first_tier]


class RankingTests(PenaltyCase):
    def test_node_with_the_lowest_total_penalty_serves(self):
        world = self.begin()
        self.break_checks(n0="cache")
        self.expect_owners("n1")
        self.break_checks(n0="cache db", n1="db", n2="cache")
        self.expect_owners("n2")
        convergence = Convergence(world, self.invariants.neighbours)
        assert_that([*convergence.missing()], empty())
        assert_that(self.status("n1")["data"]["ip"], has_entries(unserved=[]))
        self.break_checks(n0="db", n2="db")
        self.expect_owners("n0")

    def test_convergence_notices_a_stale_penalty(self):
        world = self.begin()
        world["n0"].faults.checks.fails.add("ip/db")
        missing = [*Convergence(world, self.invariants.neighbours).missing()]
        assert_that(
            missing, has_item(string_contains_in_order("n0", "penalty", " 20 ", "ip", " 0"))
        )

    def test_demoted_node_ranks_above_unhealthy_and_drained_ones(self):
        self.begin()
        self.failback("n1").drain(["ip"])
        self.break_checks(n0="web", n2="cache db")
        self.expect_owners("n2")

    def test_penalties_on_all_nodes_do_not_trigger_all_unfit(self):
        self.begin(all_unfit="release")
        self.break_checks(n0="db", n1="db", n2="db")
        self.expect_owners("n0")

    def test_penalty_overrides_prefer(self):
        self.begin(type="shard", data=[{"id": "d0", "prefer": "n2"}])
        self.break_checks(n2="cache")
        assert_that(self.world["n2"].held(), empty())

    def test_demoted_node_takes_over_from_a_dead_one(self):
        world = self.begin()
        self.break_checks(n1="db", n2="cache")
        view = world["n1"].running_node.parts.reconciler.cluster_view
        assert_that(view.successors("ip", "n0"), equal_to({"n2"}))
        world["n0"].kill()
        world.run_until(world["n2"].held, SETTLING)

    def test_only_the_least_penalized_nodes_hold_replicas(self):
        self.begin(type="replicate")
        self.break_checks(n0="cache")
        self.expect_owners("n1", "n2")
        self.break_checks(n1="cache", n2="cache")
        self.expect_owners("n0", "n1", "n2")

    def test_replica_stays_until_a_better_node_holds_one(self):
        world = self.begin(type="replicate")
        self.break_checks(n0="db", n1="db", n2="web")
        world["n2"].faults.failing_hooks.add(("alive", "d0"))
        self.forget_hooks()
        self.break_checks(n2="")
        assert_that(world["n0"].hooks.runs, empty())

    def test_link_check_moves_the_resource_within_400_ms(self):
        world = self.begin()
        world["n0"].stack.set_link("eth1", up=False)
        assert_that(world.run_until(world["n1"].held, SETTLING), less_than(0.4))
        world["n0"].stack.set_link("eth1", up=True)
        assert_that(world.run_until(world["n0"].held, SETTLING), less_than(0.4))


@quick
class FailbackTests(PenaltyCase):
    def test_manual_failback_does_not_wait_for_a_worse_owner(self):
        self.begin(failback="manual")
        self.break_checks(n0="cache")
        self.break_checks(n0="")
        self.expect_owners("n1")
        self.break_checks(n1="db")
        self.expect_owners("n0")
        assert_that(self.events("n2", "taken")[-1].about.reason, equal_to("penalty"))
        self.break_checks(n1="")
        self.expect_owners("n0")


class StartTests(PenaltyCase):
    def test_node_with_an_unknown_penalty_acquires_nothing(self):
        checks = [CHECKS[0], CHECKS[1] | {"timeout": 5000}]
        self.world = world = self.cluster(self.describe(check=checks))
        world["n0"].faults.checks.hangs.add("ip/cache")
        world.start()
        world.run(10)
        self.expect_owners("n1")
        assert_that(
            [run for run in self.hooks(world) if run[1] == "alive"],
            contains_exactly(("n1", "alive", "d0")),
        )

    def test_graceful_restart_keeps_the_penalty(self):
        world = self.begin()
        self.break_checks(n0="cache")
        self.forget_hooks()
        before = world["n0"].node
        schedule_faults(world, [read(f"upgrade n0@{world.now + 0.1}")])
        world.run(6)
        assert_that(world["n0"].running_node is before, equal_to(False))
        assert_that(self.hooks(world), empty())
        assert_that(len(self.events("n1", "penalty")), equal_to(1))


class ReconfigurationTests(PenaltyCase):
    def change(self, check):
        self.reload(self.world, self.describe(check=check))
        self.world.run(QUIET)

    def test_adding_removing_or_renaming_checks_moves_nothing(self):
        world = self.begin()
        self.break_checks(n0="cache")
        self.forget_hooks()
        self.change([CHECKS[1], {"name": "new", "tcp": "127.0.0.1:83"}, CHECKS[0]])
        world["n0"].faults.checks.fails.add("ip/renamed")
        self.change([CHECKS[1] | {"name": "renamed", "penalty": 30}])
        assert_that(self.hooks(world), empty())
        assert_that(self.status("n0")["systems"]["ip"], has_entries(penalty=30))

    def test_failing_check_can_be_made_mandatory_and_then_removed(self):
        self.begin()
        self.break_checks(n0="cache")
        self.change([{"name": "cache", "tcp": "127.0.0.1:81"}])
        assert_that(self.status("n0")["systems"]["ip"], has_entries(standing="unfit", penalty=0))
        self.change([CHECKS[0]])
        self.expect_owners("n0")

    def test_removed_check_takes_its_penalty_along(self):
        world = self.begin()
        self.break_checks(n0="cache db")
        self.change([CHECKS[0], CHECKS[1]])
        assert_that(self.status("n1")["members"]["n0"]["systems"]["ip"], has_entries(penalty=10))
        description = self.describe()
        del description["cluster"]["system"]["ip"]["check"]
        self.reload(world, description)
        world.run(QUIET)
        assert_that(self.status("n0")["systems"]["ip"], has_entries(penalty=0))
        self.expect_owners("n0")

    def test_check_that_changes_its_kind_is_evaluated_again(self):
        world = self.begin()
        world["n0"].stack.set_link("eth1", up=False)
        self.change([{"name": "web", "link": "eth1"}])
        self.expect_owners("n1")
        self.change([CHECKS[0]])
        self.expect_owners("n0")


class ReportingTests(PenaltyCase):
    def test_failing_checks_are_named(self):
        world = self.begin()
        self.break_checks(n0="web db")
        found = self.status("n0")
        checks = [(one["name"], one["fit"]) for one in found["systems"]["ip"]["checks"]]
        assert_that(
            checks, equal_to([("web", False), ("cache", True), ("db", False), ("uplink", True)])
        )
        reason = found["systems"]["ip"]["ineligible"]
        assert_that(reason, all_of(contains_string('"web"'), not_(contains_string("db"))))
        assert_that([one["subject"] for one in found["troubles"]], equal_to(["ip/web", "ip/db"]))
        assert_that(self.status("n1")["members"]["n0"]["systems"]["ip"], has_entries(penalty=20))
        events = {(one.kind, one.about.subject) for one in self.events("n0", "unfit", "demoted")}
        assert_that(events, equal_to({("unfit", "web"), ("demoted", "db")}))
        expected = {
            'flip_check_passing{check="db",system="ip"}': 0,
            'flip_check_passing{check="cache",system="ip"}': 1,
            'flip_penalty{system="ip"}': 20,
        }
        assert_that(scrape(world, "n0"), has_entries(expected))

    def test_healthy_only_when_all_checks_pass(self):
        self.begin(check=[CHECKS[0], {"name": "api", "tcp": "127.0.0.1:81", **TIMING}])
        self.break_checks(n0="web api")
        self.break_checks(n0="api")
        self.expect_owners("n1")
        self.break_checks(n0="")
        kinds = [one.kind for one in self.events("n0", "fit", "unfit", "check-passed")]
        assert_that(kinds, equal_to(["fit", "unfit", "unfit", "check-passed", "fit"]))

    def test_move_event_names_the_changed_penalty(self):
        self.begin()
        for failing, text in (("db", "raised the penalty of n0 to 20"), ("", "fell from 20 to 0")):
            self.break_checks(n0=failing)
            for id in self.world.machines:
                move = self.events(id, "taken")[-1]
                assert_that(move.about.reason, equal_to("penalty"))
                assert_that(move.text, contains_string(text))


class ChangedCheckTests(PenaltyCase):
    def offer(self, description):
        base = self.world.configure(description | {"config_version": 1})
        for id in self.world.machines:
            self.world.offer(id, base)

    def test_renamed_system_keeps_its_results(self):
        self.begin()
        self.break_checks(n0="cache")
        self.world["n0"].faults.checks.fails.add("web/cache")
        renamed = self.describe()
        renamed["cluster"]["system"] = {"web": renamed["cluster"]["system"]["ip"]}
        for server in renamed["servers"].values():
            server["systems"] = ["web"]
        self.offer(renamed)
        results = self.world["n0"].running_node.parts.health.results("web")
        assert_that([one.fit for _, one in results], equal_to([True, False, True, True]))

    def test_shorter_interval_applies_at_once(self):
        self.begin(check=[CHECKS[0] | {"interval": 3_600_000}])
        self.offer(self.describe(check=[CHECKS[0]]))
        self.break_checks(n0="web")
        self.expect_owners("n1")
