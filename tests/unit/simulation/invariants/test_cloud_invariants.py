"""Each invariant of clouds notices a planted fault."""

from hamcrest import assert_that, contains_string, has_items, has_property

from flip.cloud import old_owner, route, session
from flip.cloud.old_owner import CloudHandover
from flip.cloud.on_demand import OnDemandCloud
from flip.cloud.peers import CloudPeers
from flip.cloud.route import CloudRoute
from flip.cloud.session import CloudSession
from flip.cloud.system import CloudSystem, Withheld
from flip.monitoring.assessment import data_service
from flip.simulation.schedules import Schedule
from flip.simulation.world import Violation
from tests.simulated.campaign.generator import CLOUDS, generate
from tests.simulated.mutations.rule import false, nothing
from tests.simulated.oracles.play import play
from tests.simulated.scenarios.case import ClusterTestCase
from tests.simulated.scenarios.cloud_case import in_cloud, pair_in_cloud
from tests.simulated.scenarios.service_case import VIP
from tests.support.marks import first_tier
from tests.support.samples import sampled

FREQUENT = {"api": "hetzner", "interval": 1000}
DRIFT = f"reassign {VIP}@8"


def true(*args):
    return True


def _after_start(due):
    return due if due < 5 else due + 15


@first_tier  # the invariants notice planted faults
class CloudInvariantTests(ClusterTestCase):
    def expect(self, invariant, text, *faults, cluster=in_cloud, duration=25, **settings):
        file = cluster(cloud=FREQUENT, **settings)
        del file["alert"]
        violation = self.assertRaises(Violation, play, Schedule(file, 1, duration, faults))
        self.flushLoggedErrors(Violation)  # a node may have caught it first
        first_line = str(violation).splitlines()[0]
        assert_that(violation, has_property("invariant", invariant), first_line)
        assert_that(first_line, contains_string(text))

    def allow(self, reason):
        """Have nodes assign despite one reason not to."""
        withheld = CloudSystem.withheld

        def without_reason(system, address):
            found = withheld(system, address)
            return None if found is reason else found

        self.patch(CloudSystem, "withheld", without_reason)

    def test_holder_that_hides_a_missing_route(self):
        self.patch(CloudSystem, "defects", lambda system: ())
        self.expect("RoutedIfServed", "as served", "slow-assign 3000ms@0")

    def test_holder_that_reads_too_rarely(self):
        next_read = CloudSession._next_read
        self.patch(CloudSession, "_next_read", lambda session: _after_start(next_read(session)))
        self.expect("RoutedIfServed", "as served", DRIFT)

    def test_move_that_never_ends(self):
        self.patch(data_service, "switching", lambda hosts, system, gaps, *_, **__: set(gaps))
        self.expect("RoutedIfServed", "as moving", "pause n0@7", DRIFT, duration=45)

    def test_failure_that_is_not_reported(self):
        self.patch(route, "GRACE", 1000)
        self.expect("UnableReported", "does not report", "fail-api n1:100%@8")

    def test_missing_rehearsals(self):
        self.patch(session, "READS_PER_REHEARSAL", 1000)
        self.expect("UnableReported", "does not report", "read-only-api n1@8")

    def test_unable_node_that_stays_a_candidate(self):
        self.patch(CloudSystem, "_exclude", nothing)
        self.expect("UnableReported", "is a candidate", "fail-api n1:100%@8")

    def test_error_that_changes_the_answer(self):
        self.patch(CloudRoute, "answer", False)
        self.expect("AnswerStands", "n0 is no candidate", "fail-api n0:100%@8")

    def test_restart_that_forgets_the_answer(self):
        self.patch(OnDemandCloud, "resume", nothing)
        self.expect("AnswerStands", "n0 doubts", "fail-api n0,n1,n2:100%@8", "upgrade n0@9")

    def test_exclusion_that_outlasts_the_outage(self):
        self.patch(route, "RECOVERY", 1000)
        self.expect("AnswerStands", "can use the API", "fail-api n1:100%@6-12")

    def test_missing_repair(self):
        self.patch(CloudPeers, "has_majority", false)
        self.expect("RouteRestored", "has not had it routed", DRIFT)

    def test_failover_that_does_not_go_on(self):
        self.patch(session, "URGENT", 1000)
        faults = "fail-api n0,n1,n2:100%@6-50", "reboot n0@15", "drain n2@3"
        self.expect("RouteRestored", "n1 holds", *faults, "read-only-api n2@3", duration=70)

    def test_repair_during_a_pause(self):
        self.allow(Withheld.PAUSED)
        self.expect("AssignsRightly", "is paused", "pause n0@7", DRIFT)

    def test_repair_without_a_majority(self):
        self.allow(Withheld.NO_MAJORITY)
        faults = "reboot n1@3", f"reassign {VIP}@22"
        self.expect("AssignsRightly", "no majority", *faults, cluster=pair_in_cloud)

    def test_assignment_without_quorum(self):
        self.allow(Withheld.SILENTLY)
        self.expect("AssignsRightly", "no quorum", "cut n0@6", on_isolation="hold")

    def test_endless_repairs(self):
        self.patch(CloudRoute, "is_capped", false)
        faults = (f"reassign {VIP}@{second}" for second in range(6, 22, 2))
        self.expect("AssignsRightly", "has repaired it", *faults)

    def test_service_that_lingers(self):
        self.patch(CloudHandover, "_may_answer", true)
        self.expect("LingersBriefly", "has released", "drain n0@8", units=["db.service"])

    def test_address_that_lingers_too_long(self):
        self.patch(old_owner, "LINGER", 60)
        self.expect("LingersBriefly", "still has", "leave n0@8", duration=45)


class CloudScheduleTests(ClusterTestCase):
    @sampled(range(8), range(2))
    def test_random_schedules_keep_the_invariants(self, numbers):
        for number in numbers:
            play(generate(CLOUDS + number))

    def test_schedules_have_every_fault_of_a_cloud(self):
        schedules = map(generate, range(CLOUDS, CLOUDS + 50))
        kinds = {fault.kind for schedule in schedules for fault in schedule.parsed}
        expected = "fail-api", "slow-api", "read-only-api", "slow-assign", "reassign", "apply"
        assert_that(kinds, has_items(*expected))
