"""What can be read over HTTP, for programs that write programs: an OpenAPI document.

https://spec.openapis.org/oas/v3.1.0; it is made of the types that `flip status` reads, too.
"""

from __future__ import annotations

from typing import Any, NotRequired, TypedDict

import msgspec

import flip
from flip.monitoring.events import LARGEST
from flip.monitoring.status_types import (
    ArrivalFields,
    NodeStatus,
    OwnershipFields,
    TroubleFields,
    WhereAnswer,
)

StatusAnswer = NodeStatus  # the name under which the schema is published


class HealthAnswer(TypedDict):
    well: bool
    troubles: list[TroubleFields]


class ReadyAnswer(TypedDict):
    ready: bool


EventFields = TypedDict(
    "EventFields",
    {
        "id": int,
        "time": float,
        "kind": str,
        "text": str,
        "system": NotRequired[str],
        "data": NotRequired[list[str]],
        "members": NotRequired[list[str]],
        "from": NotRequired[str],
        "to": NotRequired[str],
        "reason": NotRequired[str],
        "unserved": NotRequired[float],
        "code": NotRequired[str],
        "severity": NotRequired[str],
        "subject": NotRequired[str],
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
RANGES = (
    ("after", "integer", "The id of an event: those that follow it."),
    ("since", "number", "Seconds since 1970: those from that time on."),
    ("last", "integer", "How many: the last ones."),
)


def document() -> dict[str, Any]:
    """All of it, as JSON has it."""
    return {
        "openapi": "3.1.0",
        "info": {
            "title": "flip",
            "version": flip.__version__,
            "description": "One node of a cluster, and what it knows of the others. Read-only."
            " Answers may have more fields than are listed here.",
        },
        "servers": [{"url": ".."}],  # relative to this document, so valid under any prefix
        "paths": {
            "/v1/status": _path("All that flip status --json has.", _json("StatusAnswer")),
            "/v1/health": _path(
                "Whether all is well, and what is not.",
                _json("HealthAnswer"),
                otherwise=("Something is not well.", "HealthAnswer"),
            ),
            "/v1/ready": _path(
                "Whether this node takes part.",
                _json("ReadyAnswer"),
                otherwise=("It does not, or not yet.", "ReadyAnswer"),
            ),
            "/v1/where": _where(),
            "/v1/events": _events(),
            "/v1/openapi.json": _path(
                "This document.", {"application/json": {"schema": {"type": "object"}}}
            ),
            "/metrics": _path("Figures for Prometheus.", _text("text/plain")),
            "/": _path("A page for people.", _text("text/html")),
        },
        "components": {"schemas": _schemas()},
    }


def _schemas() -> dict[str, Any]:
    _, schemas = msgspec.json.schema_components(ANSWERS, ref_template=REFERENCE)
    schemas["StatusAnswer"] = schemas.pop("NodeStatus") | {"title": "StatusAnswer"}
    # These fields are optional only for readers of older nodes; this node always sends them.
    for name, fields in (("StatusAnswer", ["troubles"]), ("TroubleFields", ["code", "subject"])):
        schemas[name]["required"] = sorted(schemas[name]["required"] + fields)
    return schemas


def _where() -> dict[str, Any]:
    path = _path("Who has a data point, since when, and who is next.", _json("WhereAnswer"))
    meaning = "A data point; or a system or a server, for all that it has."
    what = {
        "name": "what",
        "in": "query",
        "required": True,
        "description": meaning,
        "schema": {"type": "string"},
    }
    return _taking(path, what)


def _events() -> dict[str, Any]:
    stream = _text("text/event-stream")
    path = _path("What happened, or what happens.", _json("EventsAnswer") | stream)
    parameters = [
        {
            "name": name,
            "in": "query",
            "description": meaning,
            "schema": {"type": kind, "minimum": 0, "maximum": LARGEST},
        }
        for name, kind, meaning in RANGES
    ]
    last = {
        "name": "Last-Event-ID",
        "in": "header",
        "description": "Of a stream: go on after this event.",
        "schema": {"type": "integer", "minimum": 0, "maximum": LARGEST},
    }
    return _taking(path, *parameters, last)


def _taking(path: dict[str, Any], *parameters: dict[str, Any]) -> dict[str, Any]:
    """It takes parameters, which may be wrong."""
    path["get"]["parameters"] = list(parameters)
    path["get"]["responses"]["400"] = _response("It cannot be understood.", _json("RefusalAnswer"))
    return path


def _path(
    summary: str, content: dict[str, Any], *, otherwise: tuple[str, str] | None = None
) -> dict[str, Any]:
    """:param otherwise: what 503 means, and the schema of its answer."""
    responses = {
        "200": _response("It is so.", content),
        "default": _response("It cannot be read.", _json("RefusalAnswer")),
    }
    if otherwise is not None:
        meaning, schema = otherwise
        responses["503"] = _response(meaning, _json(schema))
    return {"get": {"summary": summary, "responses": responses}}


def _response(description: str, content: dict[str, Any]) -> dict[str, Any]:
    return {"description": description, "content": content}


def _json(name: str) -> dict[str, Any]:
    return {"application/json": {"schema": {"$ref": REFERENCE.format(name=name)}}}


def _text(type: str) -> dict[str, Any]:
    return {type: {"schema": {"type": "string"}}}
