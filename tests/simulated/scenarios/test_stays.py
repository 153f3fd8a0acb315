"""Services that fail their checks only under the load of their owner's clients (R14)."""

from types import SimpleNamespace

from hamcrest import (
    assert_that,
    contains_exactly,
    contains_string,
    empty,
    equal_to,
    has_entries,
    has_item,
    has_length,
    is_not,
    less_than,
)
from twisted.internet.defer import Deferred

from flip.cluster.wire.overloads import RELIEF
from flip.control.commands import commands
from flip.reconciler.candidacy import stay_states
from flip.reconciler.candidacy.stay_states import TRIAL
from flip.simulation.faults import read
from flip.simulation.faults.fault import schedule_faults
from flip.simulation.observer import WorldObserver
from flip.simulation.world import Violation
from tests.simulated.campaign.generator import OVERLOADS, generate
from tests.simulated.oracles import stays as stay_oracles
from tests.simulated.oracles.play import play
from tests.simulated.scenarios.case import ADDRESSES, larger
from tests.simulated.scenarios.penalty_case import TIMING, DelayCase
from tests.support.marks import first_tier

HTTP = {"name": "web", "http": "http://127.0.0.1/", **TIMING}
PLAIN = {"name": "web", "tcp": "127.0.0.1:80", **TIMING}
VIP = "192.0.2.10"
ROUND = 12.0  # seconds in which the load visits every node
FAILOVER = 2.5  # seconds for `fall` probes and a move


class Acquisitions(WorldObserver):
    def __init__(self):
        self.nodes = []

    def served_changed(self, machine, point, serves):
        if serves:
            self.nodes.append(machine.id)


class OverloadCase(DelayCase):
    """Three servers, of which `holders` can have the VIP."""

    holders = ("n0", "n1")

    def describe(self, name="ip", **settings):
        description = larger(3, 1, alert={"mail": "ops@example.org"})
        system = {**ADDRESSES, "type": "failover", "data": [VIP], "check": [HTTP], **settings}
        description["cluster"]["system"] = {name: system}
        for id, server in description["servers"].items():
            server["systems"] = [name] if id in self.holders else []
        return description

    def begin(self, **settings):
        super().begin(**settings).run(1)
        self.acquisitions = Acquisitions()
        self.world.observe(self.acquisitions)

    def do(self, fault, then, lasting=None):
        begin = self.world.now + 0.01
        end = "" if lasting is None else f"-{begin + lasting}"
        schedule_faults(self.world, [read(f"{fault}@{begin}{end}")])
        self.world.run(then)

    def begin_stay(self, **settings):
        """Overload every holder, and wait until n0 has the VIP again."""
        self.begin(**settings)
        self.do(f"overload-check {','.join(self.holders)}/ip", then=ROUND)
        self.expect_moves(*self.holders[1:], "n0")

    def expect_moves(self, *ids):
        """Assert which nodes have acquired the VIP since the last call."""
        assert_that(self.acquisitions.nodes, equal_to([*ids]), "\n".join(self.world.history))
        self.acquisitions.nodes.clear()

    def shorten_relief(self):
        for module in (stay_states, stay_oracles):
            self.patch(module, "RELIEF", ROUND + 2)

    def problems(self, id):
        return [(trouble["code"], trouble["severity"]) for trouble in self.status(id)["troubles"]]

    def retry(self, id):
        commands(SimpleNamespace(parts=self.world[id].running_node.parts), Deferred)["retry"]({})


@first_tier
class StayTests(OverloadCase):
    def test_timeouts_cost_one_move_per_node_and_every_node_reports_one_cause(self):
        self.begin_stay()
        self.world.run(TRIAL + 5)
        self.expect_moves()
        for id in self.world.machines:
            assert_that(self.problems(id), equal_to([("service-overloaded", "critical")]))
        subjects = [delivery.report.subject for delivery in self.world.inbox.messages]
        expected = contains_exactly(contains_string("fails wherever its clients are"))
        assert_that(subjects, expected, str(subjects))

    def test_silence_tries_each_of_three_nodes_once(self):
        self.holders = ("n0", "n1", "n2")
        self.begin_stay(check=[PLAIN])
        self.world.run(5)
        self.expect_moves()

    def test_refusal_during_a_stay_fails_over_in_the_usual_time(self):
        self.begin_stay()
        self.world["n0"].faults.checks.overloaded.clear()
        self.do("fail-check n0", then=FAILOVER)
        self.expect_moves("n1")
        assert_that(self.events("n0", "unfit"), has_length(2))

    def test_frozen_service_ends_the_stay(self):
        self.begin_stay()
        self.do("hang-check n0", then=2 + FAILOVER)
        self.expect_moves("n1")

    def test_stay_ends_with_the_relief(self):
        self.shorten_relief()
        self.begin_stay()
        self.world.run_until(self.world["n1"].held, 2 + ROUND / 2)

    def test_stay_survives_a_restart_and_a_rename_but_not_a_retry(self):
        self.begin_stay()
        self.restart("n0")
        self.restart("n1")
        self.expect_moves()
        for id in self.holders:
            self.world[id].faults.checks.overloaded.add("new")
        self.reload(self.world, self.describe("new"), pause=0)
        self.world.run(4)
        assert_that(self.acquisitions.nodes, is_not(has_item("n1")))
        self.retry("n0")
        self.world.run_until(lambda: self.world["n1"].held("new"), 1)

    def test_node_whose_peer_works_fails_over_each_time(self):
        self.begin()
        self.do("hang-check n0", then=ROUND / 2, lasting=3)
        self.expect_moves("n1")
        self.failback("n0").undrain()
        self.world.run(1)
        self.do("hang-check n0", then=FAILOVER)
        self.expect_moves("n0", "n1")

    def test_outage_that_the_standby_shares_begins_no_stay(self):
        self.begin()
        self.do("hang-check n0", then=0.5, lasting=4)
        self.do("hang-check n1", then=ROUND, lasting=6)
        self.expect_owners("n0")
        self.acquisitions.nodes.clear()
        self.do("hang-check n0", then=FAILOVER)
        self.expect_moves("n1")

    def test_standby_with_a_penalty_is_tried_too(self):
        minor = HTTP | {"name": "minor", "http": "http://[::1]/", "penalty": 50}
        self.begin(check=[HTTP | {"fall": 5, "rise": 1}, minor])
        self.do("fail-check n1/ip/minor", then=FAILOVER)
        self.do("overload-check n0,n1/ip/web", then=2 * ROUND)
        self.expect_moves("n1", "n0")

    def test_system_with_a_role_check_is_never_tried(self):
        self.begin(check=[HTTP, HTTP | {"name": "primary", "role": True}])
        self.do("overload-check n0/ip/web", then=FAILOVER)
        assert_that(self.world["n0"].beliefs.record.overloads, equal_to(b""))

    def test_peer_that_freezes_during_the_trial_hands_back(self):
        self.begin()
        self.do("hang-check n0", then=ROUND / 2, lasting=3)
        self.do("hang-check n1", then=FAILOVER)
        self.expect_moves("n1", "n0")


class FurtherStayTests(OverloadCase):
    def test_each_kind_of_penalty_stops_too(self):
        for penalty in ({"penalty": 10}, {"timeout_penalty": 10}):
            self.begin_stay(check=[HTTP | penalty])
            self.world.run(TRIAL + 5)
            self.expect_moves()

    def test_service_that_is_slow_to_recover_costs_no_further_move(self):
        self.holders = ("n0", "n1", "n2")
        for check in (HTTP, PLAIN):
            self.begin(check=[check | {"rise": 20}])
            self.do("overload-check n0,n1,n2/ip", then=2 * TRIAL)
            self.expect_moves("n1", "n2", "n0")

    def test_each_failback_policy_stops_too(self):
        self.holders = ("n0", "n1", "n2")
        for failback in ("manual", {"after": 2000}):
            self.begin_stay(failback=failback)
            self.world.run(TRIAL + 5)
            self.expect_moves()

    def test_node_that_bears_the_load_ends_the_moves(self):
        self.holders = ("n0", "n1", "n2")
        self.begin()
        self.do("overload-check n0,n1/ip", then=TRIAL)
        self.expect_moves("n1", "n2")

    def test_dead_host_fails_over_during_a_stay(self):
        self.begin_stay()
        self.world["n0"].reboot()
        assert_that(self.time_until_owner("n1"), less_than(3))

    def test_second_check_that_refuses_fails_over_during_a_stay(self):
        self.begin_stay(check=[HTTP, HTTP | {"name": "api", "http": "http://127.0.0.1:81/"}])
        self.world["n0"].faults.checks.overloaded = {"ip/web"}
        self.do("fail-check n0/ip/api", then=FAILOVER)
        self.expect_moves("n1")

    def test_drain_moves_the_stay_to_the_peer(self):
        self.begin_stay()
        self.do("drain n0", then=TRIAL + 5)
        self.expect_moves("n1")
        assert_that(self.problems("n1"), has_item(("service-overloaded", "critical")))

    def test_health_is_ok_when_the_load_ends(self):
        self.begin_stay()
        for id in self.holders:
            self.world[id].faults.checks.overloaded.clear()
        self.world.run(FAILOVER)
        self.expect_moves()
        for id in self.holders:
            assert_that(self.problems(id), empty())

    def test_each_expiry_costs_one_more_move_per_node(self):
        self.holders = ("n0", "n1", "n2")
        self.begin(check=[{"name": "web", "http": "http://127.0.0.1/"}])
        self.do("overload-check n0,n1,n2/ip", then=TRIAL)
        self.expect_moves("n1", "n2", "n0")
        for _ in range(2):
            self.world.run(RELIEF + 5)
            self.expect_moves("n1", "n2", "n0")
            assert_that(self.problems("n0"), equal_to([("service-overloaded", "critical")]))

    def test_hang_after_the_overload_has_ended_fails_over(self):
        self.begin()
        self.do("overload-check n0,n1/ip", then=ROUND + TRIAL + FAILOVER, lasting=ROUND)
        self.expect_moves("n1", "n0")
        self.do("hang-check n0", then=FAILOVER)
        self.expect_moves("n1")

    def test_pause_keeps_the_resources_beyond_the_relief(self):
        self.shorten_relief()
        self.begin_stay()
        self.do("pause n0", then=ROUND)
        self.expect_moves()

    def test_preferred_node_does_not_fail_back_to_a_peer_that_stays(self):
        self.begin()
        self.do("drain n0", then=2, lasting=3)
        self.do("overload-check n0,n1/ip", then=2 * TRIAL)
        self.expect_moves("n1", "n0", "n1")

    def test_shards_come_to_rest(self):
        self.holders = ("n0", "n1", "n2")
        self.begin(type="shard", data=[VIP, "192.0.2.11", "192.0.2.12"])
        self.do("overload-check n0,n1,n2/ip", then=2 * TRIAL)
        self.expect_nothing_for(TRIAL)
        self.expect_owners(*self.holders)

    def test_shared_outage_of_shards_delays_no_failback(self):
        self.begin(type="shard", data=[VIP, "192.0.2.11"])
        self.do("hang-check n0", then=0.5, lasting=4)
        self.do("hang-check n1", then=ROUND, lasting=3.5)
        self.expect_owners("n0", "n1")
        self.do("hang-check n0", then=FAILOVER)
        self.expect_owners("n1")

    def test_split_brain_ends_without_waiting_for_the_checks(self):
        """`Overlaps` judges this; the penalty of the peer that returns looks like a change."""
        self.begin(type="shard", data=[VIP, "192.0.2.11"], check=[HTTP | {"timeout_penalty": 10}])
        self.do("hang-check n0,n1", then=3)
        self.do("cut n1", then=8, lasting=5)
        self.expect_owners("n0", "n1")

    def test_status_shows_the_stay(self):
        self.begin_stay()
        assert_that(self.check_of("n0"), has_entries(fit=False, timeout_penalty=0))
        assert_that(self.status("n2")["data"]["ip"], has_entries(overloaded={"n0": [VIP]}))


class InvariantTests(OverloadCase):
    def test_random_schedules(self):
        for seed in (*range(8), 52, 106):
            play(generate(OVERLOADS + seed))

    def test_moves_without_a_stay_are_a_violation(self):
        self.patch(stay_states, "RELIEF", 0.0)
        violation = self.assertRaises(Violation, self.begin_stay)
        assert_that(violation.invariant, equal_to("FutileMovesStop"))

    def test_stay_without_a_limit_is_a_violation(self):
        self.patch(stay_states, "RELIEF", 2 * RELIEF)
        self.begin_stay()
        violation = self.assertRaises(Violation, self.world.run, RELIEF + ROUND)
        assert_that(violation.invariant, equal_to("StayJustified"))


class OnAcquireCase(OverloadCase):
    def describe(self, name="ip", **settings):
        description = super().describe(name, **{"on_acquire": "route", **settings})
        if "check" not in settings:
            del description["cluster"]["system"][name]["check"]
        return description

    def break_hook(self, *ids, then):
        """Let `on_acquire` fail on these nodes, and have the owner repeat it."""
        for id in ids:
            self.world[id].faults.failing_hooks.add(("acquire", VIP))
        self.world["n0"].running_node.parts.reconciler.reannounce()
        self.world.run(then)


@first_tier
class OnAcquireTests(OnAcquireCase):
    def test_vip_goes_to_the_peer_until_a_retry(self):
        self.begin()
        self.break_hook("n0", then=9)
        self.expect_moves()
        self.world.run(3)
        self.expect_moves("n1")
        self.restart("n0")
        self.expect_moves()
        assert_that(self.problems("n0"), has_item(("on-acquire-failed", "warning")))
        seen = self.status("n1")["members"]["n0"]["systems"]["ip"]
        assert_that(seen, has_entries(penalty=1, check_failing=False))
        self.world["n0"].faults.failing_hooks.clear()
        self.retry("n0")
        self.world.run(2)
        self.expect_moves("n0")
        assert_that(self.problems("n0"), empty())

    def test_hook_that_fails_everywhere_tries_each_node_once_and_is_critical(self):
        self.begin()
        self.break_hook("n0", "n1", then=50)
        self.expect_moves("n1", "n0")
        for id in self.world.machines:
            assert_that(self.problems(id), has_item(("service-doubtful", "critical")))

    def test_health_stays_critical_while_the_next_node_fails_too(self):
        self.begin()
        self.break_hook("n0", "n1", then=13)
        self.expect_moves("n1")
        assert_that(self.problems("n2"), has_item(("service-doubtful", "critical")))

    def test_exclusive_vip_and_one_with_units_stay_and_are_critical(self):
        for settings in ({"exclusive": True}, {"units": ["web.service"]}):
            self.begin(**settings)
            self.break_hook("n0", then=12)
            self.expect_moves()
            assert_that(self.problems("n1"), has_item(("service-doubtful", "critical")))


class FurtherOnAcquireTests(OnAcquireCase):
    def test_short_failure_only_warns(self):
        self.begin()
        self.break_hook("n0", then=3)
        assert_that(self.problems("n1"), has_item(("service-doubtful", "warning")))
        self.world["n0"].faults.failing_hooks.clear()
        self.world.run(20)
        self.expect_moves()
        assert_that(self.problems("n0"), empty())

    def test_vip_that_the_hook_ip_up_adds_moves_too(self):
        describe = self.describe

        def with_kept_hooks(**settings):
            description = describe(**settings)
            system = description["cluster"]["system"]["ip"]
            del system["provider"]
            system |= {"alive": "ip_up", "down": "ip_down", "config": {"interface": "lo"}}
            return description

        self.describe = with_kept_hooks
        self.begin()
        self.break_hook("n0", then=12)
        self.expect_moves("n1")

    def test_demoted_node_takes_over_from_a_hung_service(self):
        self.begin(check=[PLAIN])
        self.break_hook("n0", then=12)
        self.world["n1"].faults.checks.silent.add("ip")
        self.world.run(5)
        self.expect_moves("n1", "n0")

    def test_trial_does_not_wait_for_a_peer_whose_hook_fails(self):
        self.begin(check=[HTTP])
        self.do("drain n0", then=1, lasting=14)
        self.break_hook("n1", then=0)
        self.world["n1"].running_node.parts.reconciler.reannounce()
        self.world.run(16)
        self.expect_moves("n1", "n0")
        self.do("hang-check n0", then=3 + 2 * FAILOVER, lasting=3)
        self.expect_moves("n1", "n0")

    def test_rename_keeps_the_penalty_and_a_different_hook_ends_it(self):
        self.begin()
        self.break_hook("n0", then=12)
        self.reload(self.world, self.describe("new"), pause=0)
        self.world.run(4)
        assert_that(self.world["n1"].held("new"), equal_to({VIP}))
        self.reload(self.world, self.describe("new", on_acquire="better"), pause=0)
        self.world.run(4)
        assert_that(self.world["n0"].held("new"), equal_to({VIP}))

    def test_pause_defers_the_move(self):
        self.begin()
        self.do("pause n0", then=1, lasting=14)
        self.break_hook("n0", then=12)
        self.expect_moves()
        self.world.run(6)
        self.expect_moves("n1")
