"""The checker of `make chaos` allows only as much as the cause of an event explains."""

from tests.labs.chaos.case import A_ISOLATED, A_OFF, A_RELEASES, B_SERVES, FIVE, TimelineCase
from tests.labs.chaos.clusters import (
    CUSTOMER_VIPS,
    DATABASE,
    EXCLUSIVE_VIP,
    HELD_JOB,
    HELD_VIP,
    JOB,
    PAIR_VIPS,
    PRIMARY_VIP,
    VIPS,
)

A_SERVES = "+a holds R, +a answers R"
B_RELEASES = "-b holds R, -b answers R"
A_RECONNECTED = A_ISOLATED.replace("+", "-")
DRAIN = {9: "+a runs 1-drain", 9.9: "-a runs 1-drain"}
PLANS = (DRAIN, {9.9: "+a leaving"}, {9: "+a moved R, +a runs 1-move"})
RESOURCES = (VIPS[0], EXCLUSIVE_VIP, JOB, DATABASE)


def partition(side, rest):
    return ", ".join(f"+{host} cut {peer}, +{peer} cut {host}" for host in side for peer in rest)


class HarmlessFaultTests(TimelineCase):
    def expect_harmless(self, faults):
        self.expect(faults)
        self.expect({**faults, 20: A_RELEASES, 20.01: A_SERVES}, "interrupted")

    def test_owner_must_not_stop_when_a_standby_dies(self):
        for self.resource, seconds in ((VIPS[0], 25), (JOB, 39), (DATABASE, 50)):
            self.expect_harmless({10: "+c down, +c off"})
            stop = {10: "+c down, +c off", 10.01: A_RELEASES, 10 + seconds: A_SERVES}
            self.expect(stop, "interrupted", "outage")

    def test_vip_must_not_disappear_without_a_fault(self):
        gaps = dict.fromkeys((10, 20, 30), A_RELEASES) | {at + 1.9: A_SERVES for at in (10, 20, 30)}
        self.expect({})
        self.expect(gaps, "interrupted", "interrupted", "interrupted", "outage")

    def test_resource_must_not_move_without_a_cause(self):
        self.expect({10: f"{A_RELEASES}, {B_SERVES}"}, "interrupted")

    def test_return_drain_and_stop_of_a_standby_are_harmless(self):
        for self.resource in RESOURCES:
            self.expect_harmless({10: "+c down", 15: "-c down"})
            self.expect(
                {10: "+b down", 15: "-b down", 20: A_RELEASES, 20.1: B_SERVES}, "interrupted"
            )
            self.expect_harmless({10: "+c runs 1-drain"})
            self.expect_harmless({10: "+c leaving"})

    def test_one_broken_link_is_harmless(self):
        for self.resource in RESOURCES:
            self.expect_harmless({10: partition("a", "b")})

    def test_loss_of_a_minority_of_the_voters_is_harmless(self):
        self.resource = JOB
        self.cluster = FIVE
        self.expect_harmless({10: "+d down, +e down"})
        self.expect({10: "+c down, +d down, +e down", 13: A_RELEASES})

    def test_loss_of_either_the_witness_or_the_standby_is_harmless(self):
        self.resource = PAIR_VIPS[0]
        self.cluster = "+ab servers"
        self.expect_harmless({10: "+a cut witness"})
        self.expect_harmless({10: "+b down"})
        self.expect_harmless({10: partition("b", ["a", "witness"])})
        self.expect({10: partition("a", "b"), 12: B_SERVES})

    def test_first_outage_that_fits_hold_is_harmless(self):
        restart = {20: A_RELEASES, 25: A_SERVES}
        outage = {10: A_ISOLATED, 17: A_RECONNECTED}
        for self.resource in (HELD_VIP, HELD_JOB):
            self.expect_harmless(outage)
            self.expect({10: A_ISOLATED, 14: A_RELEASES, 26: B_SERVES}, "interrupted")
            self.expect({10: A_ISOLATED, 19: A_RECONNECTED, **restart})
            self.expect({2: A_ISOLATED, 6: A_RECONNECTED, **outage, **restart})
            self.expect({10: "+a cut client", 17: "-a cut client", **restart})
        self.resource = JOB
        self.expect(outage | restart)

    def test_old_fault_explains_nothing(self):
        past = {2: A_ISOLATED, 3: A_RECONNECTED}
        self.expect({**past, 50: A_RELEASES, 50.1: A_SERVES}, "interrupted")

    def test_old_command_explains_nothing(self):
        for command in ("+a moved R", "+a changed R"):
            self.expect({2: command, 50: A_RELEASES, 50.1: B_SERVES}, "interrupted")

    def test_fault_before_the_acquisition_explains_nothing(self):
        failover = {5: "+b down", 9: "-b down", 10: A_OFF, 12: B_SERVES}
        self.resource = JOB
        self.expect({**failover, 20: B_RELEASES, 21: B_SERVES}, "interrupted")

    def test_drain_leaves_the_vip_on_the_primary(self):
        self.resource = PRIMARY_VIP
        self.cluster = "+abc servers, +a primary"
        self.expect({**DRAIN, 10: A_RELEASES, 12: A_SERVES}, "interrupted")

    def test_client_may_miss_a_probe(self):
        self.expect({10: "-a answers R", 10.1: "+a answers R"})
        self.expect({10: "-a answers R", 11: "+a answers R"}, "interrupted")

    def test_resources_may_move_while_the_cluster_starts(self):
        self.expect({0.5: "+abc booting", 3: A_RELEASES, 4: B_SERVES, 9: "-abc booting"})

    def test_change_may_restart_only_its_own_resource(self):
        self.expect({10: "+a changed R", 11: A_RELEASES, 20: A_SERVES})
        self.expect_harmless({10: "+a changed other"})


class HandoverTests(TimelineCase):
    def test_drain_must_not_have_a_gap_of_25_seconds(self):
        self.expect({**DRAIN, 10: A_RELEASES, 35: B_SERVES}, "outage", "slow handover")

    def test_drain_must_not_have_an_overlap_of_25_seconds(self):
        self.expect({**DRAIN, 10: B_SERVES, 35: A_RELEASES}, "overlap", "two owners")

    def test_planned_move_has_its_own_bound(self):
        for self.resource in RESOURCES:
            for plan in PLANS:
                self.expect({**plan, 10: A_RELEASES, 10.55: B_SERVES})
                self.expect({**plan, 10: A_RELEASES, 10.65: B_SERVES}, "slow handover")

    def test_planned_move_has_no_overlap(self):
        for self.resource in RESOURCES:
            breach = "two owners" if self.resource.is_exclusive else "overlap"
            for plan in PLANS:
                self.expect({**plan, 10: B_SERVES, 10.05: A_RELEASES}, breach)

    def test_planned_move_must_move(self):
        self.expect({**DRAIN, 10: A_RELEASES, 10.1: A_SERVES}, "interrupted")

    def test_owner_releases_as_soon_as_it_is_drained(self):
        drain = {**DRAIN, 10: "+a vacating"}
        self.expect({**drain, 10.5: A_RELEASES, 10.6: B_SERVES})
        self.expect({**drain, 11: A_RELEASES, 11.1: B_SERVES}, "slow handover")

    def test_move_may_wait_only_for_a_failure_that_is_recent(self):
        drain = {99: "+a runs 1-drain", 100: A_RELEASES, 103: B_SERVES}
        self.expect({98: "+c down", **drain})
        self.expect({100.05: "+c down", **drain})
        self.expect({10: "+c down", **drain}, "slow handover")

    def test_failback_is_a_planned_move_unless_it_is_manual(self):
        failback = {10: A_OFF, 12: B_SERVES, 50: "-a down, -a off", 52: B_RELEASES}
        self.expect({**failback, 52.1: A_SERVES})
        self.expect({**failback, 54: A_SERVES}, "slow handover")
        self.resource = CUSTOMER_VIPS[0]
        self.expect({**failback, 52.1: A_SERVES}, "interrupted")

    def test_failback_may_begin_before_the_lab_sees_the_return(self):
        self.resource = JOB
        failback = {12: B_SERVES, 92: B_RELEASES, 92.1: A_SERVES}
        self.expect({10: f"+a runs 1-restart, {A_RELEASES}", **failback, 93: "-a runs 1-restart"})
        self.expect({10: A_OFF, 90: "+a waking", **failback, 93: "-a down, -a waking"})

    def test_failed_check_has_its_own_bound(self):
        self.resource = CUSTOMER_VIPS[0]
        failure = {10: "+a unhealthy, +a only check", 14: A_RELEASES}
        self.expect({**failure, 14.4: B_SERVES})
        self.expect({**failure, 14.6: B_SERVES}, "outage")


class ReachTests(TimelineCase):
    def test_two_connected_owners_are_bounded_while_a_third_node_is_down(self):
        split = {10: A_ISOLATED, 12: B_SERVES, 20: "+c down"}
        self.expect(split)
        self.expect({**split, 30: A_RECONNECTED, 32: B_RELEASES})
        self.expect({**split, 30: A_RECONNECTED, 330: B_RELEASES}, "two owners")

    def test_two_of_five_nodes_acquire_nothing(self):
        self.cluster = FIVE
        for self.resource in RESOURCES:
            self.expect({10: f"{A_OFF}, {partition('bcd', 'e')}", 25: B_SERVES})
            minority = {10: f"{A_OFF}, {partition('bc', 'de')}", 25: B_SERVES}
            self.expect(minority, "acquired without quorum")

    def test_relay_can_preserve_quorum(self):
        self.cluster = FIVE
        self.expect({10: f"{A_OFF}, {partition('b', 'de')}", 25: B_SERVES})


class BusyMachineTests(TimelineCase):
    def test_bound_grows_only_by_the_stalls_within_it(self):
        drain = {**DRAIN, 10: A_RELEASES, 11.5: B_SERVES}
        self.expect(drain, stalls=[(10, 11)])
        self.expect(drain, "slow handover", stalls=[(9.5, 10.5)])
        failure = {10: f"{A_OFF}, +a only failure", 15.5: B_SERVES}
        self.expect(failure, stalls=[(10, 11)])
        self.expect(failure, "outage", stalls=[(9.5, 10.5)])

    def test_only_a_stall_as_long_as_a_probe_explains_an_interruption(self):
        gap = {10: A_RELEASES, 10.2: A_SERVES}
        self.expect(gap, "machine stalled", stalls=[(8, 9.5)])
        self.expect(gap, "interrupted", stalls=[(7, 8), (8.5, 9.5)])

    def test_stall_never_explains_two_exclusive_owners(self):
        self.resource = JOB
        self.expect({10: B_SERVES, 11: A_RELEASES}, "two owners", stalls=[(5, 15)])
