"""Each cause of ineligibility, from the excluded node to the move event on a peer."""

from itertools import combinations, product

from hamcrest import assert_that, empty, equal_to
from msgspec.structs import replace
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.candidates import Candidates, candidates
from flip.cluster.wire.eligibility import (
    ROLE_CAUSES,
    EligibilityState,
    ExclusionCause,
    check_penalty,
    displayed_state,
    eligibility_state,
    exclusion_cause,
    penalties,
    state_without_setting,
)
from flip.control.web.metrics import MOVE_REASONS
from flip.monitoring.movement.move_causes import Cause, MoveCauses
from flip.reconciler.candidacy.eligibility import Eligibility
from flip.reconciler.local.hook_queue import PassScheduler
from tests.support.configuration import config, system
from tests.support.tables import rows_by_name
from tests.unit.reconciler.fakes import FakeMembership

EXPECTED = {
    "UNTOLD": (0, "UNFIT", "unfit", "unhealthy"),
    "CHECK": (1, "UNFIT", "check", "the health check is failing"),
    "LINK": (2, "UNFIT", "link", "a network link is down"),
    "KERNEL": (3, "UNFIT", "unfit", "cannot manage addresses"),
    "UNCHECKED": (4, "UNKNOWN", "check", "the first health check has not completed yet"),
    "RETURNED": (5, "RETURNED", "returned", "failback is deferred"),
    "DRAINED": (6, "DRAINED", "drained", "drained until 'flip undrain'"),
    "RESTARTING": (7, "FAILING", "restarting", "handing over for a restart"),
    "NOT_READY": (8, "FAILING", "not-ready", "not ready"),
    "UNGUARDED": (9, "FAILING", "unguarded", "the lease watchdog is not running"),
    "VANISHING": (11, "FAILING", "failing", "resources disappeared repeatedly"),
    "ALIVE_FAILED": (12, "FAILING", "failing", "resources repeatedly failed to start"),
    "PROGRAM": (13, "UNFIT", "unfit", "a program is missing"),
    "SETTING": (
        14,
        "UNFIT",
        "unfit",
        "a missing route or a host setting keeps its VIPs from answering",
    ),
    "UNDETECTED": (15, "UNFIT", "link", "the interface of a VIP cannot be detected"),
    "NO_WATCHDOG": (16, "EXCLUDED", "unguarded", "no watchdog device can be armed"),
    "STANDBY": (17, "EXCLUDED", "role", "not the primary"),
    "BARRED": (18, "EXCLUDED", "role", "the role check passes, but a peer is or may be primary"),
    "UNITS": (19, "EXCLUDED", "unfit", "a unit is missing or not permitted"),
    "NO_ANSWER": (20, "UNKNOWN", "role", "the role check gets no answer"),
    "UNPROVEN": (21, "UNFIT", "check", "the health check does not count as passing yet"),
    "NO_VOTERS": (22, "EXCLUDED", "lapsed", "no answer from a majority of the lease voters"),
    "STOPPING": (23, "DRAINED", "stopped", "handing over before it stops"),
    "UNSAFE": (24, "EXCLUDED", "unfit", "a new node does not start with an unsafe set-up"),
    "CLOUD": (25, "UNFIT", "unfit", "cannot use the cloud's API"),
    "STRANDED": (26, "FAILING", "link", "cut off from the cluster's network"),
}


class CauseTests(SynchronousTestCase):
    """The record that a node publishes for a cause, and its interpretation by peers."""

    def exclude(self, *causes, penalty=0):
        """Exclude a new node for these causes; return the last change of its record."""
        clock, changes, membership = Clock(), [], FakeMembership(config(system("ip")))
        membership.roster.subscribe(changes.append)
        scheduler = PassScheduler(clock, lambda: None)
        self.eligibility = Eligibility(clock, scheduler, membership, ("ip",))
        self.eligibility.penalize("ip", "check", penalty)
        for cause in causes:
            self.eligibility.add(cause)
        return changes[-1]

    def test_each_cause_has_its_wire_value_state_reason_and_message(self):
        assert_that({cause.name for cause in ExclusionCause}, equal_to(set(EXPECTED)))
        for name, (value, state, reason, message) in EXPECTED.items():
            change = self.exclude(ExclusionCause[name])
            published = (
                exclusion_cause(change.record, "ip"),
                displayed_state(change.record, "ip").name,
            )
            assert_that(published, equal_to((value, state)), name)
            assert_that(self.eligibility.reasons("ip")[: len(message)], equal_to(message))
            if state != "UNKNOWN":  # nothing moves until the first result
                moved = MoveCauses("peer", lambda: 0.0, lambda _: None).of_loss(change, "ip")
                assert_that((moved.reason, message in moved.text), equal_to((reason, True)), name)

    def test_worst_cause_is_published(self):
        """The published cause explains the state, and a failure outranks a planned restart."""
        for first in ExclusionCause:
            for second in ExclusionCause:
                record = self.exclude(first, second).record
                # A role hides no failure.
                told = {first, second}
                if any(one.state >= EligibilityState.FAILING for one in told - ROLE_CAUSES):
                    told -= ROLE_CAUSES
                worst = max(first.advertised, second.advertised), max(one.state for one in told)
                found = eligibility_state(record, "ip"), exclusion_cause(record, "ip").state
                assert_that(found, equal_to(worst))
        for cause in ExclusionCause:
            if cause.state is EligibilityState.FAILING:
                record = self.exclude(cause, ExclusionCause.RESTARTING).record
                assert_that(exclusion_cause(record, "ip"), equal_to(cause))

    def test_undetected_hides_no_dead_link(self):
        record = self.exclude(ExclusionCause.LINK, ExclusionCause.UNDETECTED).record
        assert_that(exclusion_cause(record, "ip"), equal_to(ExclusionCause.LINK))

    def test_host_setting_ranks_between_healthy_and_failed_nodes(self):
        """A drain still moves the node's VIPs."""

        def chosen(**nodes):
            records = {
                id: self.exclude(*(ExclusionCause[one] for one in causes.split())).record
                for id, causes in nodes.items()
            }
            assert_that({check_penalty(one, "ip") for one in records.values()}, equal_to({0}))
            return candidates(
                {id: eligibility_state(one, "ip") for id, one in records.items()},
                "release",
                {id: penalties(one).get("ip", 0) for id, one in records.items()},
            )

        for last in ("LINK", "CHECK", "SETTING LINK", "SETTING RESTARTING", "ALIVE_FAILED"):
            order = "RETURNED", "DRAINED", "SETTING", "SETTING DRAINED", last
            for better, worse in combinations(order, 2):
                assert_that(chosen(a=worse, b=better), equal_to(Candidates(frozenset("b"))), worse)
        assert_that(chosen(a="SETTING", b="SETTING"), equal_to(Candidates(frozenset("ab"))))

    def test_shared_host_setting_does_not_change_the_order(self):
        names = (), ("RETURNED",), ("DRAINED",), ("RETURNED", "DRAINED"), ("VANISHING",), ("LINK",)
        nodes = list(product(names, (1, 255)))
        records = {
            (node, more): self.exclude(
                *(ExclusionCause[one] for one in node[0] + more), penalty=node[1]
            ).record
            for node, more in product(nodes, ((), ("SETTING",)))
        }

        def chosen(pair, more):
            both = {id: records[node, more] for id, node in zip("ab", pair, strict=True)}
            states = {id: eligibility_state(one, "ip") for id, one in both.items()}
            return candidates(states, "stay", {id: penalties(both[id])["ip"] for id in both})

        for pair in product(nodes, repeat=2):
            assert_that(chosen(pair, ("SETTING",)), equal_to(chosen(pair, ())), str(pair))
        for node in nodes:
            found = state_without_setting(records[node, ("SETTING",)], "ip")
            assert_that(found, equal_to(eligibility_state(records[node, ()], "ip")))

    def test_old_host_setting_is_not_the_reason(self):
        for cause, reason in (("DRAINED", "drained"), ("LINK", "link"), ("SETTING", "back")):
            change = self.exclude(ExclusionCause.SETTING, ExclusionCause[cause])
            change = replace(change, record_before=change.record)
            causes = MoveCauses("peer", lambda: 0.0, lambda _: None)
            causes.changed(Cause("back", "a came online"))
            assert_that(causes.of_loss(change, "ip").reason, equal_to(reason))

    def test_subjects_are_independent(self):
        """One link's recovery leaves the exclusion by a different link, whatever the messages."""
        self.exclude(ExclusionCause.DRAINED)
        for interface in ("eth0", "eth1"):
            self.eligibility.add(ExclusionCause.LINK, subject=interface, message="link down")
        self.eligibility.remove(ExclusionCause.LINK, "ip", "eth0")
        assert_that(self.eligibility.state("ip"), equal_to(EligibilityState.UNFIT))
        self.eligibility.remove(ExclusionCause.LINK, "ip", "eth1")
        assert_that(self.eligibility.state("ip"), equal_to(EligibilityState.DRAINED))

    def test_reasons_are_documented_and_counted(self):
        """Each reason is in the manual, and its counter is exported from zero."""
        reasons = {cause.reason for cause in ExclusionCause}
        assert_that(reasons - set(rows_by_name("move reasons")), empty())
        assert_that(reasons - set(MOVE_REASONS), empty())
