"""The OpenAPI document of the HTTP API; see https://spec.openapis.org/oas/v3.1.0.

The schemas are generated from the same types that the node and ``flip status`` use.
"""

from __future__ import annotations

from typing import Any, NotRequired, TypedDict

import msgspec

import flip
from flip.monitoring.assessment.status_types import (
    ArrivalFields,
    NodeStatus,
    OwnershipFields,
    TroubleFields,
    WhereAnswer,
)
from flip.monitoring.history.events import LARGEST

StatusAnswer = NodeStatus  # the name under which the schema is published


class HealthAnswer(TypedDict):
    well: bool
    troubles: list[TroubleFields]


class ReadyAnswer(TypedDict):
    ready: bool


# The call syntax is needed because "from" is a keyword. Each `#:` comment is a row in
# docs/reference/events.md.
EventFields = TypedDict(
    "EventFields",
    {
        #: a number that always increases, also across restarts
        "id": int,
        #: the Unix time in seconds
        "time": float,
        #: a stable [identifier](#event-kinds)
        "kind": str,
        #: a description, whose wording can change
        "text": str,
        #: the system
        "system": NotRequired[str],
        #: the data points. Those that move together for one reason share one event
        "data": NotRequired[list[str]],
        #: the members of groups
        "members": NotRequired[list[str]],
        #: the previous owner. An event about a node has that node here
        "from": NotRequired[str],
        #: the new owner
        "to": NotRequired[str],
        #: the [reason](#reasons-for-a-move) for a move
        "reason": NotRequired[str],
        #: the [length of the outage](#the-length-of-an-outage) in seconds
        "unserved": NotRequired[float],
        #: the code of an [alarm](alarms.md#alarms)
        "code": NotRequired[str],
        #: the alarm's severity
        "severity": NotRequired[str],
        #: the alarm's subject
        "subject": NotRequired[str],
        #: true if [planned work](#planned-work) explains an event whose kind can also report an
        #: incident. If the condition of an `alarm`, `unfit` or `demoted` event lasts longer than
        #: planned work explains, flip records the event again without this field. The event that
        #: ends the condition then lacks it too
        "routine": NotRequired[bool],
        #: `true` if the event only [repeats](#lasting-failures) earlier ones
        "repeated": NotRequired[bool],
    },
)


class EventsAnswer(TypedDict):
    events: list[EventFields]
    after: int


class RefusalAnswer(TypedDict):
    error: str


ANSWERS = (
    StatusAnswer,
    HealthAnswer,
    ReadyAnswer,
    WhereAnswer,
    OwnershipFields,
    ArrivalFields,
    EventsAnswer,
    RefusalAnswer,
)
REFERENCE = "#/components/schemas/{name}"
# The query parameters of /v1/events: name, JSON type and description.
RANGES = (
    ("after", "integer", "Return the events that follow the event with this ID."),
    ("since", "number", "Return the events from this Unix time on."),
    ("last", "integer", "Return this number of most recent events."),
)


def document() -> dict[str, Any]:
    """Return the OpenAPI document as JSON-serializable values."""
    return {
        "openapi": "3.1.0",
        "info": {
            "title": "flip",
            "version": flip.__version__,
            "description": "Read-only API for a node's state and its view of the cluster."
            " Responses may contain fields that are not listed here.",
        },
        "servers": [{"url": ".."}],  # relative to this document, so valid under any prefix
        "paths": {
            "/v1/status": _path(
                "Get the status document, as in flip status --json.", _json("StatusAnswer")
            ),
            "/v1/health": _path(
                "Check the health of the cluster and list its problems.",
                _json("HealthAnswer"),
                unavailable=("There is at least one problem.", "HealthAnswer"),
            ),
            "/v1/ready": _path(
                "Check whether this node is ready.",
                _json("ReadyAnswer"),
                unavailable=(
                    "The node has no quorum or has not finished the initial sync.",
                    "ReadyAnswer",
                ),
            ),
            "/v1/where": _where(),
            "/v1/events": _events(),
            "/v1/openapi.json": _path(
                "Get this OpenAPI document.", {"application/json": {"schema": {"type": "object"}}}
            ),
            "/metrics": _path("Get the Prometheus metrics.", _text("text/plain")),
            "/": _path("Get the dashboard.", _text("text/html")),
        },
        "components": {"schemas": _schemas()},
    }


def _schemas() -> dict[str, Any]:
    _, schemas = msgspec.json.schema_components(ANSWERS, ref_template=REFERENCE)
    schemas["StatusAnswer"] = schemas.pop("NodeStatus") | {"title": "StatusAnswer"}
    return schemas


def _where() -> dict[str, Any]:
    path = _path("Get the current and the next owner of a data point.", _json("WhereAnswer"))
    description = "A data point, or a system or node to list all of its data points."
    what = {
        "name": "what",
        "in": "query",
        "required": True,
        "description": description,
        "schema": {"type": "string"},
    }
    return _with_parameters(path, what)


def _events() -> dict[str, Any]:
    stream = _text("text/event-stream")
    path = _path("List past events, or stream new ones.", _json("EventsAnswer") | stream)
    parameters = [
        {
            "name": name,
            "in": "query",
            "description": description,
            "schema": {"type": kind, "minimum": 0, "maximum": LARGEST},
        }
        for name, kind, description in RANGES
    ]
    last = {
        "name": "Last-Event-ID",
        "in": "header",
        "description": "Resume a stream after the event with this ID.",
        "schema": {"type": "integer", "minimum": 0, "maximum": LARGEST},
    }
    return _with_parameters(path, *parameters, last)


def _with_parameters(path: dict[str, Any], *parameters: dict[str, Any]) -> dict[str, Any]:
    """Add parameters, and the 400 response for invalid values, to a path item."""
    path["get"]["parameters"] = list(parameters)
    path["get"]["responses"]["400"] = _response("Invalid parameters.", _json("RefusalAnswer"))
    return path


def _path(
    summary: str, content: dict[str, Any], *, unavailable: tuple[str, str] | None = None
) -> dict[str, Any]:
    """Return the path item of a GET endpoint.

    :param unavailable: the description and the schema name of its 503 response, if it has one.
    """
    responses = {
        "200": _response("Success.", content),
        "default": _response("The request failed.", _json("RefusalAnswer")),
    }
    if unavailable is not None:
        description, schema = unavailable
        responses["503"] = _response(description, _json(schema))
    return {"get": {"summary": summary, "responses": responses}}


def _response(description: str, content: dict[str, Any]) -> dict[str, Any]:
    return {"description": description, "content": content}


def _json(name: str) -> dict[str, Any]:
    return {"application/json": {"schema": {"$ref": REFERENCE.format(name=name)}}}


def _text(type: str) -> dict[str, Any]:
    return {type: {"schema": {"type": "string"}}}
