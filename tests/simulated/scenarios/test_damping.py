"""Flap damping (R8): a node that keeps failing stays a standby, but never delays a failover."""

from types import SimpleNamespace

from hamcrest import (
    assert_that,
    close_to,
    contains_exactly,
    contains_string,
    empty,
    equal_to,
    has_item,
    has_length,
    is_not,
    less_than,
)

from flip.cluster.journal.disk import RUN
from flip.cluster.journal.run_file import RunRecord
from flip.cluster.wire.eligibility import EligibilityState
from flip.monitoring.reports.status import status
from flip.reconciler.candidacy.crashes import Crashes
from flip.reconciler.candidacy.damping import FLAPPING_WINDOW, VOTE_DELAY
from tests.simulated.scenarios import draining_case, role_case
from tests.simulated.scenarios.case import SETTLING
from tests.simulated.scenarios.log_case import HOOKS
from tests.simulated.scenarios.penalty_case import QUIET, TIMING, DelayCase
from tests.support.marks import first_tier
from tests.unit.control.requests import ask

MARKS = [first_tier]  # guarantees

CHECK = {"name": "web", "tcp": "127.0.0.1:80", **TIMING}
DETECTION = 1.5  # seconds for `CHECK` to fail, and the VIP to move


class DampingCase(DelayCase):
    def begin(self, **settings):
        super().begin(**{"check": [CHECK], **settings})
        self.forget_hooks()

    def releases(self):
        return sum("down" in run for run in self.world["n0"].hooks.runs)

    def flap(self, times, ids=("n0",), check="web"):
        """Let a check fail and recover; the last recovery is about 1.5 s ago."""
        for _ in range(times):
            self.break_checks(**dict.fromkeys(ids, check))
            self.break_checks(**dict.fromkeys(ids, ""))

    def vote_down(self, times):
        for _ in range(times):
            self.world.cut(["n0"], self.world.others("n0"))
            self.world.run(5)
            self.world.heal()
            self.world.run(3)

    def problems(self, id="n0"):
        troubles = status(self.world[id].running_node.parts)["troubles"]
        return [problem["code"] for problem in troubles]

    def expect_damped(self):
        assert_that(self.world["n0"].eligibility_state("ip"), equal_to(EligibilityState.RETURNED))
        assert_that(set(self.problems()), equal_to({"flapping"}))
        assert_that(self.status("n0")["systems"]["ip"]["ineligible"], contains_string("flip retry"))
        self.expect_owners("n1")

    def expect_undamped(self):
        self.world.run(1)
        self.expect_owners("n0")
        assert_that(self.problems(), empty())

    def failback_delay(self):
        return self.world.run_until(self.world["n0"].held, 700)


class CheckTests(DampingCase):
    def test_first_failure_changes_nothing(self):
        self.begin()
        self.flap(1)
        self.expect_undamped()
        assert_that(self.events("n0", "flapping"), empty())

    def test_wait_doubles_from_the_second_failure_up_to_ten_minutes(self):
        self.begin()
        self.flap(1)
        for seconds in (10, 20, 40):
            self.flap(1)
            self.expect_damped()
            assert_that(self.failback_delay(), close_to(seconds - 1.5, 1))
            self.expect_undamped()
        self.flap(6)
        assert_that(self.failback_delay(), close_to(600 - 1.5, 1))
        assert_that(self.events("n0", "flapping"), has_length(9))

    def test_crash_loop_moves_the_resource_three_times(self):
        self.begin()
        for _ in range(25):
            self.break_checks(n0="web")
            self.world.run(5 - QUIET)
            self.break_checks(n0="")
            self.world.run(7 - QUIET)
        self.expect_damped()
        assert_that(self.releases(), equal_to(2))

    def test_alarm_lasts_through_the_next_failure(self):
        self.begin()
        self.flap(2)
        self.break_checks(n0="web")
        self.world.run(30)
        assert_that(self.problems(), has_item("flapping"))

    def test_failures_are_forgotten_ten_minutes_after_the_wait(self):
        self.begin()
        self.flap(2)
        self.world.run(10 + FLAPPING_WINDOW)
        self.flap(1)
        self.expect_undamped()

    def test_penalty_counts(self):
        self.begin(check=[CHECK | {"penalty": 10}])
        self.flap(2)
        self.expect_damped()

    def test_link_counts(self):
        self.begin(check={"link": "eth0"})
        for _ in range(2):
            self.link(up=False)
            self.world.run(3)
            self.link(up=True)
            self.world.run(3)
        self.expect_damped()

    def test_longer_failback_setting_prevails(self):
        self.begin(failback={"after": 30_000})
        self.flap(2)
        assert_that(self.failback_delay(), close_to(30 - 1.5, 1))


class ExcuseTests(DampingCase):
    def test_failures_of_all_nodes_do_not_count(self):
        self.begin()
        self.flap(3, ids=("n0", "n1", "n2"))
        self.expect_undamped()

    def test_penalties_of_all_nodes_do_not_count(self):
        self.begin(check=[CHECK | {"penalty": 10}])
        self.flap(3, ids=("n0", "n1", "n2"))
        self.expect_undamped()

    def test_failure_that_the_peers_share_only_later_does_not_count(self):
        self.begin()
        self.flap(1)
        self.break_checks(n0="web")
        self.break_checks(n1="web", n2="web")
        self.break_checks(n1="", n2="")
        self.break_checks(n0="")
        self.expect_undamped()

    def test_failures_of_a_drained_node_do_not_count(self):
        self.begin()
        ask(self.world, "n0", "drain")
        self.flap(3)
        assert_that(self.events("n0", "flapping"), empty())

    def test_failures_in_a_disabled_system_do_not_count(self):
        self.begin()
        self.reload(self.world, self.describe(check=[CHECK], disabled=True))
        self.flap(3)
        assert_that(self.events("n0", "flapping"), empty())

    def test_service_that_starts_after_the_node_does_not_count(self):
        self.begin()
        self.world["n0"].kill()
        self.break_checks(n0="web")
        self.world["n0"].start()
        self.world.run(5)
        self.break_checks(n0="")
        self.flap(1)
        self.expect_undamped()

    def test_replicas_are_exempt(self):
        self.begin(type="replicate")
        self.flap(3)
        self.expect_owners("n0", "n1", "n2")
        self.vote_down(6)
        self.expect_owners("n0", "n1", "n2")
        assert_that(self.problems(), empty())

    def test_system_with_a_role_check_is_exempt(self):
        self.world = world = self.cluster(role_case.describe())
        world.start()
        world.run(5)
        self.vote_down(4)
        (name,) = world["n0"].config.me.systems
        assert_that(self.failback("n0").damping.end(name), equal_to(0))


class CutOffTests(DampingCase):
    """The link that fails also carries the gossip."""

    def lose_links(self, ids, seconds):
        for id in ids:
            self.world.cut([id], self.world.others(id))
        self.world.run(0.01)  # packets that are under way still arrive
        for id in ids:
            self.link(id, up=False)
        self.world.run(seconds)
        for id in ids:
            self.link(id, up=True)
        self.world.run(0.01)
        self.world.heal()
        self.world.run(5)

    def test_outages_of_the_switch_do_not_count(self):
        self.begin(check={"link": "eth0"})
        for seconds in (1, 1, 5, 5):
            self.lose_links(("n0", "n1", "n2"), seconds)
        for id in self.world.machines:
            assert_that(self.events(id, "flapping"), empty())

    def test_outages_of_one_node_count_once_it_learns_of_the_votes(self):
        self.begin(check={"link": "eth0"})
        for _ in range(3):
            self.lose_links(("n0",), 5)
        self.expect_damped()
        assert_that(self.failback_delay(), close_to(20 - 5, 2))

    def test_outage_of_the_switch_does_not_count_if_one_port_returns_late(self):
        """n2 still looks healthy to the others when their checks pass again."""
        self.begin()
        for _ in range(3):
            for id in self.world.machines:
                self.world.cut([id], self.world.others(id))
            self.break_checks(n0="web", n1="web", n2="web")
            self.world.heal()
            self.world.cut(["n2"], ["n0", "n1"])
            self.world.run(1.5)
            self.break_checks(n0="", n1="")
            self.world.heal()
            self.break_checks(n2="")
        assert_that(self.events("n0", "flapping") + self.events("n1", "flapping"), empty())

    def test_outages_of_one_node_that_are_too_brief_for_votes_count_at_the_next(self):
        self.begin(check={"link": "eth0"})
        for _ in range(4):
            self.lose_links(("n0",), 0.5)
        assert_that(self.problems(), has_item("flapping"))

    def test_much_later_votes_do_not_count_an_outage_of_the_switch(self):
        self.begin(check={"link": "eth0"})
        self.lose_links(("n0",), 5)
        self.lose_links(("n0", "n1", "n2"), 5)
        self.world.run(VOTE_DELAY)
        self.vote_down(1)
        self.expect_undamped()

    def test_brief_failures_of_a_different_link_count(self):
        self.begin(check={"link": "eth0"})
        for _ in range(2):
            self.link(up=False)
            self.world.run(0.15)
            self.link(up=True)
            self.world.run(2)
        self.expect_damped()


class FailoverTests(DampingCase):
    """n0 is damped for minutes, n1 is the owner, and n2 cannot serve."""

    def damp(self):
        self.begin()
        self.break_checks(n2="web")
        self.flap(6)

    def test_damped_node_takes_over_from_a_broken_owner_at_once(self):
        self.damp()
        self.world["n1"].faults.checks.fails = {"ip/web"}
        self.world.fault("n1 fails")
        assert_that(self.time_until_owner("n0"), less_than(DETECTION))

    def test_node_that_was_voted_down_takes_over_from_a_broken_owner_at_once(self):
        self.begin()
        self.break_checks(n2="web")
        self.vote_down(8)
        self.world["n1"].faults.checks.fails = {"ip/web"}
        self.world.fault("n1 fails")
        assert_that(self.time_until_owner("n0"), less_than(DETECTION))

    def test_damped_node_takes_over_from_a_dead_owner(self):
        self.damp()
        self.world["n1"].reboot()
        assert_that(self.time_until_owner("n0"), less_than(SETTLING))

    def test_damped_node_takes_over_from_a_drained_owner_at_once(self):
        self.damp()
        ask(self.world, "n1", "drain")
        assert_that(self.time_until_owner("n0"), less_than(0.5))

    def test_damped_node_takes_over_from_an_owner_with_a_penalty(self):
        """A penalty may stand for a dead service, as after an import from keepalived."""
        self.begin(check=[CHECK, CHECK | {"name": "db", "tcp": "127.0.0.1:81", "penalty": 1}])
        self.break_checks(n2="web")
        self.flap(6)
        self.break_checks(n1="db")
        self.expect_owners("n0")

    def test_third_node_keeps_what_it_takes_over(self):
        self.damp()
        self.break_checks(n2="")
        self.break_checks(n1="web")
        self.expect_owners("n2")
        self.expect_nothing_for(10)


class VoteTests(DampingCase):
    def test_node_that_is_voted_down_repeatedly_waits_and_warns(self):
        self.begin()
        self.vote_down(6)
        self.expect_damped()
        assert_that(self.failback_delay(), close_to(16 - 2, 2))
        self.expect_undamped()
        assert_that(self.events("n0", "flapping"), has_length(5))


class CrashTests(DampingCase):
    def crash(self, times=1, ids=("n0",)):
        """Cut the power of hosts, which boot 2 s apart; the last start is 3 s ago."""
        for _ in range(times):
            for id in ids:
                self.world[id].reboot()
            self.world.run(3)
            for id in ids:
                self.world.run(2)
                self.world[id].start()
            self.world.run(3)

    def stop_and_boot(self):
        machine = self.world["n0"]
        machine.leave()
        self.world.run_until(lambda: machine.node is None, 10)
        self.crash()

    def begin_with(self, description):
        self.world = self.cluster(description)
        self.world.start()
        self.world.run(5)

    def crashes(self):
        return self.failback("n0").damping.crashes.count

    def expect_never_damped(self):
        for id in self.world.machines:
            assert_that(self.events(id, "flapping"), empty())
        self.expect_undamped()

    def test_wait_doubles_from_the_second_crash(self):
        self.begin()
        self.crash()
        self.expect_never_damped()
        for seconds in (10, 20, 40):
            self.crash()
            self.expect_damped()
            assert_that(self.failback_delay(), close_to(seconds - 3, 1))
            self.expect_undamped()

    def test_alarm_and_event_name_the_cause(self):
        self.begin()
        self.crash(3)
        (alarm,) = self.failback("n0").damping.alarms()
        for text in (alarm.message, self.events("n0", "flapping")[-1].text):
            assert_that(text, contains_string("has crashed 3 times"))

    def test_crashes_of_the_daemon_count(self):
        self.begin()
        for _ in range(2):
            self.world["n0"].kill()
            self.world.run(5)
            self.world["n0"].start()
            self.world.run(3)
        self.expect_damped()

    def test_daemon_that_is_back_before_a_failover_keeps_its_resource(self):
        self.begin(check={"link": "eth0"})
        for _ in range(2):
            self.world["n0"].kill()
            self.world["n0"].start()
            self.world.run(3)
        assert_that(self.problems(), has_item("flapping"))
        self.expect_owners("n0")
        assert_that(self.releases(), equal_to(0))

    def test_orderly_reboots_do_not_count(self):
        self.begin()
        for _ in range(3):
            self.stop_and_boot()
        self.expect_never_damped()

    def test_orderly_reboots_on_a_full_disk_do_not_count(self):
        self.begin()
        self.crash()
        self.world["n0"].disk.writable = False
        self.world.fault("the disk is full")
        self.stop_and_boot()
        self.expect_owners("n0")

    def test_graceful_restarts_do_not_count(self):
        self.begin()
        for _ in range(3):
            self.restart()
        self.expect_never_damped()

    def test_power_cuts_during_the_handover_of_a_reboot_do_not_count(self):
        description = draining_case.described()
        description["cluster"]["system"]["job"] = {"type": "failover", "data": ["job"], **HOOKS}
        for server in description["servers"].values():
            server["systems"] = ["ip", "job"]
        self.begin_with(description)
        for _ in range(2):
            ask(self.world, "n0", "hand-over", host=True)
            self.world.run(1)
            self.crash()
        assert_that(self.crashes(), equal_to(0))

    def test_crashes_of_a_drained_node_do_not_count(self):
        self.begin()
        ask(self.world, "n0", "drain")
        self.world.run(1)
        self.crash(3)
        assert_that(self.events("n0", "flapping"), empty())

    def test_power_cuts_of_all_hosts_do_not_count(self):
        self.begin()
        self.crash(3, ids=("n2", "n1", "n0"))
        self.expect_never_damped()

    def test_relayed_record_of_a_dead_peer_proves_no_crash(self):
        description = self.describe(check=[CHECK])
        description["servers"]["n2"]["systems"] = []
        self.begin_with(description)
        self.crash(ids=("n0", "n1"))
        assert_that(self.crashes(), equal_to(0))

    def test_answer_of_a_run_whose_record_has_yet_to_arrive_proves_no_crash(self):
        self.begin()
        self.world.run(1)
        parts = self.world["n0"].running_node.parts
        peer = parts.membership.roster["n1"]
        file = SimpleNamespace(previous=RunRecord(peers={"n1": peer.record.boot}))
        assert_that(Crashes(file, parts.membership, is_writable=True).detect())
        parts.membership.roster.witness("n1", peer.incarnation + 1)
        assert_that(not Crashes(file, parts.membership, is_writable=True).detect())

    def test_damped_node_serves_after_a_power_cut_of_all_hosts(self):
        self.begin()
        self.crash(7)
        self.world["n1"].reboot()
        self.break_checks(n2="web")
        self.crash(ids=("n2", "n0"))
        assert_that(self.time_until_owner("n0"), less_than(SETTLING))

    def test_damped_node_takes_over_from_a_broken_owner_at_once(self):
        self.begin()
        self.break_checks(n2="web")
        self.crash(7)
        self.expect_owners("n1")
        self.world["n1"].faults.checks.fails = {"ip/web"}
        self.world.fault("n1 fails")
        assert_that(self.time_until_owner("n0"), less_than(DETECTION))

    def test_retry_ends_the_wait_and_forgets_the_crashes(self):
        self.begin()
        self.crash(5)
        ask(self.world, "n0", "retry")
        self.expect_undamped()
        self.crash()
        self.expect_undamped()

    def test_crashes_are_forgotten_ten_minutes_after_the_wait(self):
        self.begin()
        self.crash(2)
        self.world.run(15 + FLAPPING_WINDOW)
        self.crash()
        self.expect_undamped()

    def test_wait_and_count_survive_a_graceful_restart(self):
        self.begin()
        self.crash(4)
        elapsed = self.restart()
        self.expect_damped()
        assert_that(self.failback_delay(), close_to(40 - 3 - elapsed, 1))
        self.crash()
        assert_that(self.failback_delay(), close_to(80 - 3, 1))

    def test_damaged_run_file_counts_as_missing(self):
        self.begin()
        self.crash()
        self.world["n0"].reboot()
        self.world["n0"].disk.saved[RUN] = b'{"peers":{"\xff'
        self.crash()
        self.expect_never_damped()


class OperatorTests(DampingCase):
    def test_retry_ends_the_wait_and_forgets_the_failures(self):
        self.begin()
        self.flap(5)
        ask(self.world, "n0", "retry", system="ip")
        self.expect_undamped()
        self.flap(1)
        self.expect_undamped()

    def test_retry_ends_the_wait_after_votes(self):
        self.begin()
        self.vote_down(7)
        ask(self.world, "n0", "retry")
        self.expect_undamped()

    def test_retry_leaves_manual_failback_alone(self):
        self.begin(failback="manual")
        self.flap(5)
        ask(self.world, "n0", "retry")
        self.expect_nothing_for(5)
        assert_that(self.problems(), empty())

    def test_undrain_ends_the_wait(self):
        self.begin()
        self.flap(5)
        ask(self.world, "n0", "undrain")
        self.expect_undamped()

    def test_preview_of_a_change_knows_the_wait(self):
        self.begin()
        self.flap(5)
        health = {"ip": (EligibilityState.FIT, 0)}
        awaited = self.failback("n0").foresee(self.world["n0"].config.systems, health)
        assert_that(awaited["ip"], has_item("n1"))

    def test_wait_and_count_survive_a_graceful_restart(self):
        self.begin()
        self.flap(4)
        elapsed = self.restart()
        self.expect_damped()
        assert_that(self.failback_delay(), close_to(40 - 1.5 - elapsed, 1))
        self.flap(1)
        assert_that(self.events("n0", "flapping")[-1].text, contains_string("5 times"))

    def test_wait_follows_a_renamed_system(self):
        self.begin()
        self.flap(5)
        description = self.describe(check=[CHECK])
        systems = description["cluster"]["system"]
        systems["web"] = systems.pop("ip")
        for server in description["servers"].values():
            server["systems"] = ["web"]
        self.reload(self.world, description)
        self.world.run(15)
        assert_that(self.world["n0"].eligibility_state("web"), equal_to(EligibilityState.RETURNED))
        assert_that(self.problems(), equal_to(["flapping"]))


class UnstableCheckTests(DampingCase):
    """A check that fails often, but never `fall` times in a row."""

    def fail_every(self, nth, probes):
        """Let one in `nth` of the next probes fail, starting between two of them."""
        faults = self.world["n0"].faults.checks
        self.world.run(0.1)
        for probe in range(probes):
            faults.fails = set() if probe % nth else {"ip/web"}
            self.world.fault("a probe fails")
            self.world.run(TIMING["interval"] / 1000)
        faults.fails = set()

    def test_frequent_failures_warn_until_they_end_and_move_nothing(self):
        self.begin()
        self.fail_every(2, 30)
        assert_that(self.problems(), contains_exactly("check-unstable"))
        self.fail_every(10, 120)
        self.restart()
        assert_that(self.problems(), contains_exactly("check-unstable"))
        self.world.run(31)
        assert_that(self.problems(), empty())
        assert_that(self.releases(), equal_to(0))

    def test_rare_failures_do_not_warn(self):
        self.begin()
        self.fail_every(10, 200)
        assert_that(self.events("n0", "alarm"), empty())
        assert_that(self.problems(), empty())

    def test_failures_of_a_drained_node_do_not_warn(self):
        self.begin()
        ask(self.world, "n0", "drain")
        self.fail_every(2, 60)
        assert_that(self.problems(), empty())

    def test_fall_ends_the_warning(self):
        self.begin()
        self.fail_every(2, 30)
        self.break_checks(n0="web")
        assert_that(self.problems(), is_not(has_item("check-unstable")))

    def test_check_that_also_falls_has_only_the_other_alarm(self):
        self.begin()
        self.flap(6)
        self.fail_every(2, 30)
        assert_that(self.problems(), contains_exactly("flapping"))

    def test_single_long_fall_does_not_warn(self):
        self.begin(check=[CHECK | {"fall": 30}])
        self.break_checks(n0="web")
        self.world.run(10)
        assert_that(self.problems(), empty())

    def test_different_probe_starts_afresh(self):
        self.begin()
        self.fail_every(2, 30)
        self.change([CHECK | {"tcp": "127.0.0.1:81"}])
        self.world.run(2)
        assert_that(self.problems(), empty())
