"""Tests for `flip.control.web.openapi`: the document matches the API."""

from __future__ import annotations

from typing import Any

from hamcrest import assert_that, equal_to, greater_than, has_length
from jsonschema import Draft202012Validator

from flip.base.alarms import AlarmCode
from tests.simulated.scenarios.case import ClusterTestCase
from tests.unit.control.web.client import ParsedResponse, get
from tests.unit.control.web.sites import site_of

WHERE = "/v1/where?what=192.168.0.2"


class OpenApiTests(ClusterTestCase):
    """A node's OpenAPI document, compared with its responses."""

    def setUp(self) -> None:
        self.world = self.example_cluster()
        self.site = site_of(self.world, "flip")
        self.document: dict[str, Any] = get(self.site, "/v1/openapi.json").json

    def check(self, path: str) -> ParsedResponse:
        """Request a path, validate the response against its schema, and return it."""
        answer = get(self.site, path)
        responses = self.document["paths"][path.partition("?")[0]]["get"]["responses"]
        content = responses.get(str(answer.code), responses["default"])["content"]
        schema = content["application/json"]["schema"] | {"components": self.document["components"]}
        Draft202012Validator(schema).validate(answer.json)
        return answer

    def test_document_lists_exactly_the_served_paths(self) -> None:
        known = {path.decode() for path in self.site.paths}
        assert_that(self.document["paths"].keys(), equal_to(known))

    def test_every_alarm_field_is_described_in_each_schema(self):
        self.world["flip"].running_node.parts.alarms.set(AlarmCode.HOOK_FAILED, "failed", "ip")
        self.world.run(10)
        status, events = self.check("/v1/status").json, self.check("/v1/events").json["events"]
        schemas = self.document["components"]["schemas"]
        self.assertIn("active_alarms", schemas["StatusAnswer"]["properties"])
        for name, found in (
            ("AlarmFields", status["active_alarms"]),
            ("TroubleFields", status["troubles"]),
            ("EventFields", events),
        ):
            [alarm] = [one for one in found if one.get("code") == "hook-failed"]
            assert_that(alarm.keys() - schemas[name]["properties"], equal_to(set()), name)

    def test_responses_match_their_schemas_in_health_and_failure(self) -> None:
        paths = ("/v1/status", "/v1/health", "/v1/ready", "/v1/events", WHERE)
        assert_that({self.check(path).code for path in paths}, equal_to({200}))
        self.world["flip1"].kill()
        self.world.run(10)
        assert_that(self.check("/v1/health").code, equal_to(503))
        assert_that(len(self.check("/v1/events").json["events"]), greater_than(0))
        assert_that(self.check("/v1/status").json["troubles"], has_length(3))
        for path in ("/v1/events?after=x", "/v1/where"):
            assert_that(self.check(path).code, equal_to(400))
        self.world["flip2"].kill()
        self.world.run(10)
        assert_that(self.check("/v1/ready").code, equal_to(503))
