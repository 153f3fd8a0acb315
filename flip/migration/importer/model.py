"""Defines the options that `flip import` gives a converter, and the result that it gets back.

The converters are `keepalived.conversion` and `vippy`. Their result, a `Conversion`, has the
settings of the new cluster and the contents of the report.
"""

from __future__ import annotations

import re
from collections.abc import Container, Mapping
from dataclasses import dataclass, field
from enum import Enum
from itertools import count
from typing import Any

from flip.migration.importer.source import Location

LONGEST_NAME = 24  # characters of a name that is derived from a file


@dataclass(frozen=True, slots=True)
class ImportOptions:
    """The facts that the user supplied because the files may lack them.

    :ivar nodes: the address of each ``--node``, by ID, in the order given.
    :ivar witness: the addresses of ``--witness``.
    :ivar arbiters: the address of each ``--arbiter``, by ID. ``flip import`` adds them itself.
    :ivar here: the ID of the ``--node`` that is this host.
    :ivar script_users: whether scripts keep the user that they had.
    :ivar units: whether scripts that start and stop units become `units`.
    """

    nodes: Mapping[str, str] = field(default_factory=dict)
    witness: tuple[str, ...] = ()
    arbiters: Mapping[str, str] = field(default_factory=dict)
    here: str | None = None
    script_users: bool = False
    units: bool = False

    def witness_problem(self, nodes: int) -> str | None:
        """Return what is wrong with the tiebreaker for this many nodes, not counting arbiters."""
        total = nodes + len(self.arbiters)
        if total == 2 and not self.witness:
            return (
                "--witness IP or --arbiter ID=IP is missing: two nodes need a tiebreaker. Name an"
                " address that both can ping, such as their gateway, or a third host that runs flip"
            )
        if total != 2 and self.witness:
            return f"--witness is only for two nodes, not for {total}; omit it"
        return None


class Disposition(Enum):
    """What became of a directive."""

    CONVERTED = "converted"
    NOT_NEEDED = "not needed"
    UNSUPPORTED = "unsupported"


@dataclass(frozen=True, slots=True)
class ReportEntry:
    """The account of one directive.

    :ivar directive: its text, or only its name if the value may be secret.
    :ivar detail: what it became, why it is not needed, or what to do instead.
    """

    location: Location
    directive: str
    outcome: Disposition
    detail: str = ""


@dataclass(frozen=True, slots=True)
class ReportNote:
    """A paragraph of the report. Notes with the same topic and text are printed as one.

    :ivar topic: a few words that introduce it, such as "after a crash".
    :ivar locations: the directives that cause it.
    """

    topic: str
    text: str
    locations: tuple[Location, ...] = ()


# What flip does, and none of the programs that it replaces.
COMMON_DIFFERENCES = (
    ReportNote(
        "repeated failures",
        "A node that goes down again within ten minutes waits 1 to 60 s before it serves.",
    ),
    ReportNote(
        "addresses",
        "A handover resets the TCP connections to an address, so that clients reconnect at once."
        " Forwarded connections, as to ports that Docker publishes by DNAT, get no reset.",
    ),
)


@dataclass(slots=True)
class ImportedSystem:
    """A system of the new cluster.

    :ivar settings: the JSON value of ``cluster.system.NAME``.
    :ivar servers: the IDs of the servers that list it.
    :ivar comments: the comment above a setting, by its path in `settings`; ``()`` is the system.
    :ivar overrides: ``servers.ID.system_config.NAME``, by server ID.
    :ivar origin: the line at which errors in the settings are reported.
    """

    settings: dict[str, Any]
    servers: tuple[str, ...]
    comments: dict[tuple[str, ...], str] = field(default_factory=dict)
    overrides: dict[str, dict[str, Any]] = field(default_factory=dict)
    origin: Location | None = None


@dataclass(frozen=True, slots=True)
class Program:
    """A program that a node must have, and the line that calls for it.

    :ivar user: the user that runs it, if not flip's.
    """

    node: str
    name: str
    location: Location
    user: str | None = None


@dataclass(slots=True)
class Conversion:
    """A new cluster, and the report on how it was derived. ``flip import`` adds key and witness.

    :ivar program: the name of the program whose files were read.
    :ivar nodes: the address of each node, by ID. A node that no system names is an arbiter.
    :ivar settings: top-level settings, such as `ping_timeout`.
    :ivar comments: the comment above each of `settings`, by name.
    :ivar entries: one for each directive. Unsupported ones are also listed as needing action.
    :ivar actions: what else the user must do or confirm before the cutover.
    :ivar differences: how flip will behave differently.
    :ivar programs: the checks and scripts that the systems run.
    """

    program: str
    nodes: dict[str, str] = field(default_factory=dict)
    systems: dict[str, ImportedSystem] = field(default_factory=dict)
    settings: dict[str, Any] = field(default_factory=dict)
    comments: dict[str, str] = field(default_factory=dict)
    entries: list[ReportEntry] = field(default_factory=list)
    actions: list[ReportNote] = field(default_factory=list)
    differences: list[ReportNote] = field(default_factory=list)
    programs: list[Program] = field(default_factory=list)


def unique_name(wanted: str, taken: Container[str]) -> str:
    """Return a valid name for a system or check that resembles `wanted` and is not taken."""
    plain = re.sub(r"[^\w.-]", "_", wanted)[:LONGEST_NAME].strip(".") or "_"
    names = (f"{plain}-{number}" if number > 1 else plain for number in count(1))
    return next(name for name in names if name not in taken)
