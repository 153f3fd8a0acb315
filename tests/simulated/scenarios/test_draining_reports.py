"""Connection draining in the status, the metrics, the dashboard and the events of moves."""

import io
import math
from contextlib import redirect_stdout

from hamcrest import assert_that, close_to, contains_string, empty, equal_to, greater_than
from jsonschema import Draft202012Validator
from twisted.internet.defer import fail

from flip.cli.inspection.overview import show
from flip.cli.page import Page
from flip.control.web import openapi
from flip.errors import AddressError
from flip.monitoring.assessment.status_types import read
from flip.monitoring.reports.status import status
from tests.simulated.scenarios.draining_case import SECONDS, VIP, VIP6, DrainingCase
from tests.support.matchers import has_entries
from tests.unit.control.web.scripts import evaluate
from tests.unit.control.web.sites import scrape

LEFT = close_to(SECONDS - 1, 0.5)
LINES = {
    "n0": f"connections to {VIP} are finishing on this node: 5 open, at most 29 s left",
    "n1": f"earlier connections to {VIP} are forwarded to n0: at most 29 s left",
}


class StatusTests(DrainingCase):
    def status(self, id):
        return status(self.node(id).parts)

    def text(self, id):
        with redirect_stdout(io.StringIO()) as printed:
            show(read(self.status(id)), Page())
        return " ".join(printed.getvalue().split())

    def metrics(self, id):
        return {
            name.removeprefix("flip_draining_").removesuffix('{system="ip"}'): value
            for name, value in scrape(self.world, id).items()
            if name.startswith("flip_draining_")
        }

    def test_each_node_reports_its_part_and_is_healthy(self):
        self.draining()
        schema = {"$ref": "#/components/schemas/StatusAnswer", **openapi.document()}
        for id, finishing, forwarding in (
            ("n0", has_entries(vips=[VIP], connections=5, left=LEFT), {}),
            ("n1", None, has_entries(n0=has_entries(vips=[VIP], left=LEFT))),
            ("n2", None, {}),
        ):
            document = self.status(id)
            part = has_entries(finishing=finishing, forwarding=forwarding)
            assert_that(
                document, has_entries(connection_draining=has_entries(ip=part), troubles=[])
            )
            Draft202012Validator(schema).validate(document)
        for id, line in LINES.items():
            assert_that(self.text(id), contains_string(line))

    def test_metrics_are_zero_for_a_part_that_the_node_does_not_have(self):
        self.draining()
        idle = dict.fromkeys(("vips", "connections", "forwarded_vips", "remaining_seconds"), 0)
        busy = idle | {"remaining_seconds": LEFT}
        assert_that(self.metrics("n0"), has_entries(busy | {"vips": 1, "connections": 5}))
        assert_that(self.metrics("n1"), has_entries(busy | {"forwarded_vips": 1}))
        assert_that(self.metrics("n2"), equal_to(idle))

    def test_unknown_count_is_not_shown_as_zero(self):
        self.serving()
        self.kernel("n0").count_connections = lambda ips: fail(AddressError("refused"))
        self.inject("drain n0", then=1)
        assert_that(self.text("n0"), contains_string("on this node: at most"))
        assert_that(math.isnan(self.metrics("n0")["connections"]))

    def test_nothing_is_reported_without_the_setting(self):
        self.draining({"connection_draining": False})
        self.assertNotIn("connection_draining", self.status("n0"))
        assert_that(self.metrics("n0"), empty())

    def test_dashboard_has_the_lines_of_the_status(self):
        self.draining()
        statuses = [*map(self.status, ("n0", "n1", "n2")), {}]
        views = [{"status": one} for one in statuses]
        printed = evaluate('drainingLines("ip").join()', views)
        expected = [LINES["n0"].replace("this node", "n0"), LINES["n1"], "", ""]
        assert_that(printed, equal_to(expected))


class MoveTests(DrainingCase):
    def gaps(self, after=2):
        """Drain n0, and return each node's seconds without service, by data point."""
        self.inject("drain n0", then=after)
        return [
            {
                datum: event.about.unserved
                for event in self.node(id).journal.events(99)
                if event.kind == "taken" and event.about.source == "n0"
                for datum in event.about.data
            }
            for id in self.world.machines
        ]

    def test_vip_in_any_notation_has_no_gap(self):
        data = [f"{VIP}/32", VIP6.upper()]
        self.serving(data=data)
        assert_that(self.gaps(), equal_to([dict.fromkeys(data)] * 3))

    def test_only_the_vip_with_a_virtual_mac_has_a_gap(self):
        point = {"id": "mac", "members": ["192.0.2.11"]}
        self.serving(data=[VIP, point | {"config": {"virtual_mac": "00:00:5e:00:01:33"}}])
        assert_that(self.gaps()[0], has_entries({VIP: None, "mac": greater_than(0)}))

    def test_group_has_a_gap_if_one_member_cannot_drain(self):
        self.serving(data=[[VIP, VIP6]])
        self.kernel("n0").obstacle = lambda interface, version: "no" if version == 6 else None
        assert_that(self.gaps()[0][VIP], greater_than(0))

    def test_only_a_very_late_acquisition_has_a_gap(self):
        for seconds, gap in ((1, None), (6, greater_than(5))):
            self.serving(alive_attempts=100)
            self.world["n1"].faults.failing_hooks.add(("alive", VIP))
            self.world.schedule(seconds, self.world["n1"].faults.failing_hooks.clear)
            assert_that(self.gaps(seconds + 9)[0], has_entries({VIP: gap}))

    def test_old_owner_that_is_down_has_not_kept_serving(self):
        """With short timers, it can be voted down before even a prompt acquisition."""
        self.draining()
        self.inject("kill n0", then=5)
        events = self.node("n1").parts.moves._events
        events.note("taken", "ip", [VIP], None, source="n0", target="n1", unserved=0.5)
        events.flush()
        assert_that(self.events("n1", "taken")[-1], contains_string("0.5 s without service"))
