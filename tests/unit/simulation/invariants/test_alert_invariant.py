"""`CriticalReported` notices faults that are planted in the alerts, and passes without them."""

import math
from dataclasses import replace

from hamcrest import assert_that, empty, equal_to, has_items, is_not

from flip.cluster.wire.alerts import Mark
from flip.errors import BadFault
from flip.monitoring.alerts import (
    classification,
    on_demand,
    problem_history,
    repeated_outages,
    service,
)
from flip.monitoring.alerts.channel import AlertChannel
from flip.monitoring.alerts.last_word import LastWord
from flip.monitoring.alerts.peers import AlertPeers
from flip.monitoring.alerts.problem_history import ProblemHistory
from flip.simulation.beliefs import Beliefs
from flip.simulation.faults import check, read, schedule_faults
from flip.simulation.inbox import SimulatedDestination
from flip.simulation.scaling import configured
from flip.simulation.world import World
from tests.simulated.campaign.generator import ALERTS, generate
from tests.simulated.oracles import alerts
from tests.simulated.oracles.alerts import AlertCoverage
from tests.simulated.oracles.play import play
from tests.simulated.scenarios.case import CHECK, system
from tests.support.marks import first_tier
from tests.unit.monitoring.alerts.case import systems_with
from tests.unit.simulation.planted_faults import PlantedFaultCase
from tests.unit.simulation.violations import violation_of

MARKS = [first_tier]  # the invariants notice planted faults

MAIL = "ops@example.org"
CHECKED = system(check={"tcp": "127.0.0.1:5432"})
ALERTING = CHECKED | {"alert": {"mail": MAIL, "webhook": "https://chat.example.org/hook"}}
FIRST, *OTHERS = sorted(ALERTING["servers"])
OUTAGE = "fail-check flip,flip1"


class AlertInvariantCase(PlantedFaultCase):
    def play(self, faults, seconds, started=(), description=ALERTING):
        self.world = self.cluster(description)
        schedule_faults(self.world, map(read, faults))
        self.world.start(*started)
        self.world.run(seconds)


class PlantedTests(AlertInvariantCase):
    def expect_noticed(self, patch, *scenario, pattern="unserved of ip", reaches=()):
        """Assert that a scenario passes, and violates the invariant after `patch`."""
        self.play(*scenario)
        assert_that(self.invariants.alerts.coverage, has_items(AlertCoverage.OBLIGATION, *reaches))
        self.patch(*patch)
        self.assert_violated(violation_of("CriticalReported", pattern), self.play, *scenario)

    def test_late_report(self):
        self.expect_noticed((AlertPeers, "turn", lambda *args: 40.0), [f"{OUTAGE}@10"], 70)

    def test_outage_that_is_reported_as_a_warning(self):
        compose = service.compose
        mild = service, "compose", lambda *args: replace(compose(*args), severity="warning")
        self.expect_noticed(mild, [f"{OUTAGE}@10"], 70)

    def test_outage_that_is_reported_only_as_a_lost_quorum(self):
        compose = service.compose

        def only_quorum(*args):
            report = compose(*args)
            problems = tuple(one for one in report.problems if one.code == "no-quorum")
            return replace(report, problems=problems)

        self.expect_noticed((service, "compose", only_quorum), ["reboot flip,flip1@10"], 70)

    def test_destination_that_is_left_out(self):
        send = SimulatedDestination.send

        def only_mail(destination, report):
            return send(replace(destination, name=MAIL), report)

        patch = SimulatedDestination, "send", only_mail
        self.expect_noticed(patch, [f"{OUTAGE}@10"], 70, pattern="but webhook")

    def test_relapse_that_is_never_reported(self):
        never = ProblemHistory, "_relapse_at", lambda *args: math.inf
        faults = [f"{OUTAGE}@10-40", f"{OUTAGE}@48"]
        self.expect_noticed(never, faults, 350, reaches=[AlertCoverage.EXPIRED_WAIT])

    def test_relapse_that_waits_after_the_report_of_an_end(self):
        news_at = ProblemHistory.news_at

        def held_back(entry, turn):
            return news_at(entry, turn) + 100 * entry.openings

        faults = [f"{OUTAGE}@10-35", f"{OUTAGE}@80"]
        patch = ProblemHistory, "news_at", held_back
        self.patch(LastWord, "correction_at", lambda word: math.inf)
        self.expect_noticed(patch, faults, 135, reaches=[AlertCoverage.RELAPSE])

    def test_stale_marks_of_a_dead_peer_are_trusted(self):
        hear = ProblemHistory.hear

        def keep_marks(entry, marks, now):
            hear(entry, marks | (entry.marks - {Mark.ENDED}), now)

        faults = [f"{OUTAGE}@10-50", f"reboot {FIRST}@30", f"{OUTAGE}@90"]
        self.expect_noticed((ProblemHistory, "hear", keep_marks), faults, 400)

    def test_no_retry(self):
        due = AlertChannel.due

        def once(channel, turn):
            return math.inf if channel.error else due(channel, turn)

        faults = [f"{OUTAGE}@10", f"fail-alert {MAIL}@5-70"]
        patch = AlertChannel, "due", once
        self.expect_noticed(patch, faults, 120, reaches=[AlertCoverage.DELIVERY_FAULT])

    def test_no_peer_delivers_for_a_node_that_cannot(self):
        def only_first(peers, *args):
            return 0.0 if peers._me == FIRST else 1000.0

        faults = [f"{OUTAGE}@10", f"hang-alert {FIRST}@5"]
        patch = AlertPeers, "turn", only_first
        self.expect_noticed(patch, faults, 70, reaches=[AlertCoverage.PEER_DELIVERY])

    def test_no_daily_report(self):
        self.patch(alerts, "DAY", 60.0)
        self.patch(problem_history, "REMINDER", 60.0)
        self.expect_noticed((problem_history, "REMINDER", 90.0), [f"{OUTAGE}@10"], 120)

    def test_started_node_that_awaits_quorum_for_too_long(self):
        patient = classification.ProblemClassifier, "_quorum_patience", lambda *args: 400.0
        self.expect_noticed(patient, [], 350, [FIRST], pattern="no-quorum")

    def test_crashed_node_that_awaits_quorum_like_a_cleanly_started_one(self):
        clean = on_demand, "previous_run_crashed", lambda *args: False
        faults = [f"reboot {','.join(OTHERS)}@10", f"restart {FIRST}@10"]
        self.expect_noticed(clean, faults, 75, pattern="no-quorum")


class PlantedLatestReportTests(AlertInvariantCase):
    def expect_noticed(self, patch, faults, seconds):
        scenario = faults, seconds, (), systems_with(CHECK, CHECK) | {"alert": {"mail": MAIL}}
        self.play(*scenario)
        assert_that(self.invariants.alerts.coverage, has_items(AlertCoverage.LASTING_OUTAGE))
        self.patch(*patch)
        self.assert_violated(violation_of("LatestReportTrue", "192.0.2.10"), self.play, *scenario)

    def test_report_of_a_peer_is_not_taken_for_the_latest(self):
        self.patch(repeated_outages, "TOO_MANY", math.inf)  # it would report the third one anyway
        outages = [f"fail-check n0,n1,n2/s0@{span}" for span in ("35-55", "95-115", "155")]
        faults = [*outages, "fail-check n2/s1@125-129", "fail-alert n2@150"]
        self.expect_noticed((LastWord, "peer_delivered", lambda *args: None), faults, 215)

    def test_report_omits_the_older_outage(self):
        compose = service.compose

        def only_newest(*args):
            report = compose(*args)
            return replace(report, unserved=report.unserved[:1])

        faults = ["fail-check n0,n1,n2/s0@10", "fail-check n0,n1,n2/s1@40"]
        self.expect_noticed((service, "compose", only_newest), faults, 80)


class SamplingTests(AlertInvariantCase):
    def test_no_samples_without_the_setting(self):
        self.patch(Beliefs, "health", lambda beliefs: self.fail("health was sampled"))
        self.play([f"{OUTAGE}@5"], 10, description=CHECKED)

    def test_samples_change_no_report(self):
        faults = [f"{OUTAGE}@10-40", "cut flip1@30-70"]
        self.play(faults, 100)
        unobserved = World(ALERTING, self.world.seed)
        self.addCleanup(unobserved.close)
        schedule_faults(unobserved, map(read, faults))
        unobserved.start()
        unobserved.run(100)
        assert_that(unobserved.inbox.messages, is_not(empty()))
        assert_that(self.world.inbox.messages, equal_to(unobserved.inbox.messages))


class ScheduleTests(AlertInvariantCase):
    def test_end_of_a_delivery_fault_keeps_an_overlapping_one(self):
        self.play([f"fail-alert flip,{MAIL}@1-3", f"fail-alert {MAIL}@2"], 4)
        assert_that(self.world.inbox.refusing, equal_to({MAIL}))

    def test_unknown_destination_is_refused(self):
        self.assertRaises(BadFault, check, [read("hang-alert run@1")], configured(ALERTING), 10)

    def test_random_faults_fit_their_clusters(self):
        for schedule in map(generate, range(ALERTS, ALERTS + 100)):
            check(schedule.parsed, configured(schedule.config), schedule.duration)

    def test_random_schedules_report_their_coverage(self):
        results = [play(generate(seed)) for seed in range(ALERTS, ALERTS + 3)]
        reached = {feature for result in results for feature in result.reached}
        assert_that(reached, has_items(AlertCoverage.OBLIGATION))
