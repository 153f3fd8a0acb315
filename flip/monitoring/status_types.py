"""What people are shown of a node's answer to ``flip status``, which may be another version's.

`flip.monitoring.status` makes the answer, and says what everything means. What else it has is passed
over here. A field that the first release did not have must be `NotRequired`.
"""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from typing import Any, NotRequired, TypedDict

import msgspec

import flip
from flip.alarms import Alarm, AlarmCode, AlarmFields
from flip.errors import UnknownAnswer

# The fixed texts of the released versions that report alarms without codes.
LEGACY_CODES = {
    "may be served TWICE": AlarmCode.LEASE_EXPIRED,
    "was taken out of the cluster": AlarmCode.NODE_REMOVED,
    "does not listen to this server": AlarmCode.NODE_REJECTED,
}


class SyncStatus(TypedDict):
    last: float | None
    error: str | None


class Claimed(TypedDict):
    eligible: bool
    standing: str
    held: list[str]
    claims: dict[str, str]


class MemberStatus(TypedDict):
    state: str
    status: str | None
    votes: list[str]
    reachable: bool | None
    unreached: NotRequired[float | None]
    last_ack: float | None
    sync: SyncStatus
    config: str
    systems: dict[str, Claimed]


Check = TypedDict("Check", {"fit": bool | None, "for": float, "reason": str | None})


class PointStatus(TypedDict):
    granted: dict[str, float]
    permitted: bool
    left: float | None
    lets_go: float | None


class GrantsStatus(TypedDict):
    voters: list[str]
    quorum: int
    lease: float
    points: dict[str, PointStatus]


class KeptStatus(TypedDict):
    interface: str | None
    left: float | None
    missing: list[str]
    conflict: str | None


class SystemStatus(TypedDict):
    type: str
    wanted: list[str]
    held: list[str]
    failed: dict[str, str]
    waiting: dict[str, str]
    ineligible: str | None
    standing: str
    check: Check | None
    grants: GrantsStatus | None
    addresses: dict[str, KeptStatus] | None


class Granted(TypedDict):
    to: str
    kept: float


class Voting(TypedDict):
    granted: dict[str, dict[str, Granted]]


class GuardStatus(TypedDict):
    pid: int | None
    ready: bool
    armed: int


class WitnessStatus(TypedDict):
    reached: bool
    answered: dict[str, float | None]


class Configuration(TypedDict):
    path: str
    digest: str
    version: int
    revision: NotRequired[int]
    notes: NotRequired[list[str]]


class JournalStatus(TypedDict):
    path: str
    error: str | None


class EventStatus(TypedDict):
    time: float
    text: str


class DataStatus(TypedDict):
    points: int
    unserved: list[str]
    twice: list[str]


class NodeStatus(TypedDict):
    id: str
    status: str
    in_touch: bool
    settled: bool
    quorum: int
    needed: NotRequired[int]
    health: int
    uptime: float
    version: str
    incarnation: int
    boot: str
    config: Configuration
    witness: WitnessStatus | None
    members: dict[str, MemberStatus]
    data: NotRequired[dict[str, DataStatus]]
    systems: dict[str, SystemStatus]
    voting: Voting
    guard: GuardStatus | None
    alarms: list[str]
    active_alarms: NotRequired[list[AlarmFields]]
    journal: JournalStatus
    events: list[EventStatus]


def legacy_alarms(status: Mapping[str, Any]) -> Iterator[Alarm]:
    """Convert the alarms of a node that predates alarm codes."""
    for text in status["alarms"]:
        codes = (code for words, code in LEGACY_CODES.items() if words in text)
        prefix = text.partition(": ")[0]
        system = prefix if prefix in status["systems"] else None
        yield Alarm(next(codes, AlarmCode.UNCLASSIFIED), text, system=system, action="")
    journal = status["journal"]
    if journal["error"] and not any(journal["error"] in text for text in status["alarms"]):
        yield Alarm(AlarmCode.STATE_UNWRITABLE, f"journal {journal['path']}: {journal['error']}")


def read(answer: Any) -> NodeStatus:
    """What is shown of an answer.

    :raises UnknownAnswer: something is missing, or is of another kind.
    """
    # The name of a file may have signs that are no text.
    text = json.dumps(answer, ensure_ascii=False).encode("utf-8", "replace")
    try:
        return msgspec.json.decode(text, type=NodeStatus)
    except msgspec.DecodeError as error:
        version = answer.get("version", "unknown") if isinstance(answer, dict) else "unknown"
        raise UnknownAnswer(
            f"(The node's version is {version}, this one {flip.__version__}. {error}.) Use the flip"
            " that is installed with the node; --json shows the answer as it is."
        ) from error
