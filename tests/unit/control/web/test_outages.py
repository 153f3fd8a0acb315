"""The outages and planned moves that the dashboards of simulated nodes draw, run in Node.js."""

from hamcrest import assert_that, close_to, contains_exactly, empty, has_entries, not_

from flip.monitoring.movement.handovers import PLANNED
from tests.simulated.scenarios.case import ADDRESSES
from tests.simulated.scenarios.outage_case import CHECK, NODES, OutageCase, described
from tests.support.marks import first_tier, slow
from tests.support.required import require
from tests.unit.control.web.scripts import evaluate, view_of

MARKS = [slow, first_tier]

DRAWN = "interruptions(historyStart(status.time), status.time)"
PEERS = ("n1", "n2")


class InterruptionTests(OutageCase):
    def setUp(self):
        require("node")
        super().setUp()

    def drawn(self, row, ids=NODES):
        return [page[row] for page in evaluate(DRAWN, [view_of(self.world[id]) for id in ids])]

    def assert_outage(self, start, end, ids=NODES, *, measured=True):
        """Assert that each page has one outage, at these seconds after the cluster had settled."""
        times = {"from": close_to(self.began + start, 0.5), "to": close_to(self.began + end, 0.5)}
        for outages in self.drawn("outages", ids):
            assert_that(outages, contains_exactly(has_entries(times | {"measured": measured})))

    def test_planned_work_is_no_outage(self):
        for fault, settings in (
            ("drain n0", {}),
            ("leave n0", {}),
            ("upgrade n0", {"exclusive": True}),
        ):
            self.start(described(**settings))
            self.slow_hooks("n1", 0.3)
            self.play(fault, lasting=None if settings else 10, seconds=25)
            for outages, planned in zip(self.drawn("outages"), self.drawn("planned"), strict=True):
                assert_that(outages, empty(), fault)
                assert_that(planned, not_(empty()), fault)

    def test_drain_whose_event_also_ends_an_earlier_failure_is_no_outage(self):
        self.start(described())
        self.play("drain n0", seconds=5)
        view = view_of(self.world["n0"])
        for event in view["events"]:
            event.pop("routine", None)
        assert_that(evaluate(DRAWN, [view])[0]["outages"], empty())

    def test_page_knows_the_reasons_for_planned_moves(self):
        self.assertCountEqual(*evaluate("[...PLANNED]", [{}]), PLANNED)

    def test_failed_check_is_the_same_outage_on_every_page(self):
        self.start(described(check=CHECK))
        self.play("fail-check n0", lasting=10, seconds=20)
        self.assert_outage(0, 3)

    def test_alarm_during_a_failover_is_no_second_outage(self):
        self.start(described(check=CHECK))
        self.slow_hooks("n0", 7.5)
        self.play("fail-check n0", seconds=16)
        assert_that(self.events("n1", "alarm", "service-down"), not_(empty()))
        self.assert_outage(0, 10.5)

    def test_service_that_works_on_no_node_is_an_outage(self):
        self.start(described(check=CHECK))
        self.play("fail-check n1", seconds=5)
        self.play("fail-check n0", seconds=10)
        self.assert_outage(9, 15)

    def test_short_outage_is_drawn(self):
        self.start(described(**ADDRESSES))
        self.play("link n0/eth0", lasting=10, seconds=20)
        self.assert_outage(0, 0)

    def test_outage_without_a_figure_is_drawn(self):
        self.start(described())
        self.play("restart n0", seconds=10)
        self.assert_outage(0, 0, measured=False)

    def test_node_that_was_cut_off_draws_no_outage_at_its_return(self):
        self.start(described(on_isolation="release", failback="manual"))
        self.play("cut n0", lasting=15, seconds=25)
        self.assert_outage(0, 2, PEERS)
        assert_that(self.drawn("outages", ["n0"]), contains_exactly(empty()))

    def test_planned_stop_of_every_server_is_an_outage_until_one_returns(self):
        self.start(described())
        self.play("leave n0", "leave n1", lasting=15, seconds=10)
        self.assert_outage(0, 10, ["n2"])
        self.world.run(15)
        self.assert_outage(0, 15, ["n2"])

    def test_outage_from_before_the_start_of_a_node_is_drawn(self):
        self.start(described())
        self.play("leave n0", "leave n1", "leave n2", seconds=10)
        self.world.start("n2")
        self.world.run(15)
        self.assert_outage(25, 25, ["n2"], measured=False)
