"""The checker of `make chaos`, on timelines just inside and just outside each promise."""

from tests.labs.chaos.case import A_ISOLATED, A_OFF, A_RELEASES, B_SERVES, FIVE, TimelineCase
from tests.labs.chaos.clusters import (
    DATABASE,
    EXCLUSIVE_VIP,
    JOB,
    PAIR_VIPS,
    PRIMARY_VIP,
)


class OrdinaryTests(TimelineCase):
    def test_single_failure_has_the_detection_time(self):
        self.expect({10: f"{A_OFF}, +a only failure", 14.5: B_SERVES})
        self.expect({10: f"{A_OFF}, +a only failure", 14.7: B_SERVES}, "outage")

    def test_recovery_counts_from_the_last_fault(self):
        self.expect({10: A_OFF, 20: "+b lossy c", 43.6: B_SERVES})
        self.expect({10: A_OFF, 20: "+b lossy c", 43.8: B_SERVES}, "outage")

    def test_later_fault_does_not_excuse_a_missed_deadline(self):
        self.expect({10: A_OFF, 50: "+b lossy c", 51: B_SERVES}, "outage")

    def test_vip_must_answer_the_client(self):
        self.expect({10: A_OFF, 12: "+b holds R"}, "outage")

    def test_nothing_is_owed_without_a_connected_quorum(self):
        self.expect({10: f"{A_OFF}, +b cut c"})

    def test_two_owners_must_end_after_the_repair(self):
        partition = {10: A_ISOLATED, 12: B_SERVES, 100: A_ISOLATED.replace("+", "-")}
        self.expect({**partition, 110: A_RELEASES})
        self.expect(partition, "two owners")

    def test_vip_of_a_dead_daemon_expires(self):
        self.expect({10: "+a down", 12: B_SERVES, 14.6: A_RELEASES})
        self.expect({10: "+a down", 12: B_SERVES, 14.8: A_RELEASES}, "not expired")

    def test_vip_may_expire_later_after_a_failure_during_flip_restart(self):
        failure = {9: "+a runs 1-restart", 10: "+a down", 12: B_SERVES}
        self.expect({**failure, 24: A_RELEASES}, "failure during restart")
        self.expect({**failure, 25: A_RELEASES}, "not expired")

    def test_node_that_is_cut_off_acquires_nothing(self):
        self.expect({10: "+a cut b, +c cut b", 17: B_SERVES})
        self.expect({10: "+a cut b, +c cut b", 18: B_SERVES}, "acquired without quorum")

    def test_starting_peer_may_give_quorum_before_the_lab_sees_its_port(self):
        self.expect({10: f"{A_OFF}, +c down", 50: "+c waking", 51: B_SERVES})

    def test_only_a_removed_daemon_may_exit(self):
        self.expect({10: "+c removed, +c exited"})
        self.expect({10: "+c exited"}, "daemon exited")


class PairTests(TimelineCase):
    resource = PAIR_VIPS[0]
    cluster = "+ab servers"

    def test_node_with_its_witness_takes_over(self):
        self.expect({10: A_OFF, 20: B_SERVES})
        self.expect({10: A_OFF}, "outage")

    def test_node_without_its_witness_does_not(self):
        self.expect({10: f"{A_OFF}, +b cut witness"})
        self.expect({10: f"{A_OFF}, +b cut witness", 20: B_SERVES}, "acquired without quorum")


class ExclusiveTests(TimelineCase):
    resource = JOB

    def test_services_never_overlap(self):
        self.expect({10: A_ISOLATED, 15: A_RELEASES, 15.001: B_SERVES})
        self.expect({10: A_ISOLATED, 15: B_SERVES, 15.001: A_RELEASES}, "two owners")

    def test_vips_overlap_at_most_by_the_skew_of_their_observers(self):
        self.resource = EXCLUSIVE_VIP
        self.expect({15: B_SERVES, 15.01: A_RELEASES})
        self.expect({15: B_SERVES, 15.03: A_RELEASES}, "two owners")

    def test_service_needs_a_majority_of_the_voters(self):
        self.expect({5: "+ab voters", 10: A_OFF})
        self.expect({5: "+bc voters", 10: A_OFF}, "outage")

    def test_owner_without_most_voters_gives_way(self):
        self.cluster = FIVE
        self.expect({10: "+a cut b, +a cut c, +a cut d", 15: A_RELEASES}, "outage")

    def test_blocked_tcp_is_excused_only_within_the_quorum_and_after_a_change(self):
        self.expect({5: "+b no_tcp c, +a changed R", 10: A_OFF}, "change without tcp")
        self.expect({5: "+b no_tcp a, +a changed R", 10: A_OFF}, "outage")
        self.expect({5: "+b no_tcp c", 10: A_OFF}, "outage")

    def test_service_that_a_dead_daemon_left_behind_is_no_failover(self):
        self.expect({10: "+a down"}, "outage")


class FencedTests(TimelineCase):
    resource = DATABASE
    cluster = "+abc servers, +abc voters, +a runs 1-drain"

    def expect_at_reset(self, script, *breaches):
        self.expect({**script, 30: f"+a reset, {A_OFF}, -a stopping R", 32: B_SERVES}, *breaches)

    def test_next_owner_waits_for_a_slow_stop(self):
        stop = {10: "+a stopping R", 100: f"{A_RELEASES}, -a stopping R"}
        self.expect({**stop, 100.5: B_SERVES})
        self.expect({**stop, 99: B_SERVES}, "two owners")
        self.expect(stop, "slow handover", "outage")

    def test_slow_stop_needs_a_reset_only_without_daemon_or_voters(self):
        self.expect_at_reset({10: "+a stopping R", 20: "+a down"})
        self.expect_at_reset({10: "+a stopping R", 20: A_ISOLATED})
        self.expect_at_reset({10: "+a stopping R", 20: "+a cut c"}, "needless reset")

    def test_brief_or_early_loss_of_the_voters_needs_no_reset(self):
        healed = A_ISOLATED.replace("+", "-")
        self.expect_at_reset({5: "+a stopping R", 20: A_ISOLATED, 22: healed}, "needless reset")
        self.expect_at_reset({5: "+a stopping R", 6: A_ISOLATED, 12: healed}, "needless reset")

    def test_quick_stop_needs_a_reset_only_if_no_process_can_run_it(self):
        self.expect_at_reset({27: "+a down, +a unguarded"})
        self.expect_at_reset({27: "+a down"}, "needless reset")

    def test_reset_is_excused_if_half_of_the_voters_restart_during_a_change(self):
        change = {5: "+b changed R, +a stopping R"}
        self.expect_at_reset({**change, 10: "+b started, +c started"}, "voters restarted")
        self.expect_at_reset({**change, 2: "+b started", 10: "+c started"}, "needless reset")
        self.expect_at_reset({5: "+a stopping R", 10: "+b started, +c started"}, "needless reset")

    def test_one_restart_is_enough_if_that_change_leaves_two_voters(self):
        restart = {5: "+b changed R, +a stopping R", 10: "+c started"}
        self.expect_at_reset({**restart, 4: "+bc voters"}, "voters restarted")
        self.expect_at_reset({**restart, 8: "+bc voters"}, "needless reset")

    def test_host_that_holds_nothing_is_never_reset(self):
        self.expect({27: "+c down, +c unguarded", 30: "+c reset"}, "needless reset")


class RoleTests(TimelineCase):
    resource = PRIMARY_VIP
    cluster = "+abc servers, +a primary, +b standby"

    def test_vip_waits_for_a_promotion(self):
        self.expect({10: A_OFF})
        self.expect({10: A_OFF, 20: "-b standby, +b primary"}, "outage")

    def test_stale_primary_acquires_nothing(self):
        self.expect({10: f"{A_OFF}, -b standby, +b stale", 20: B_SERVES}, "not the primary")

    def test_demoted_owner_releases(self):
        self.expect({10: "-a primary, +a standby", 12.4: A_RELEASES})
        self.expect({10: "-a primary, +a standby", 12.6: A_RELEASES}, "not the primary")

    def test_primary_without_quorum_releases(self):
        self.expect({10: A_ISOLATED, 17.5: A_RELEASES})
        self.expect({10: A_ISOLATED, 17.7: A_RELEASES}, "kept without quorum")

    def test_silent_primary_keeps_the_vip(self):
        self.expect({10: "+a silent", 15: A_RELEASES}, "interrupted", "outage")
