"""What a converter receives from the command line, and what it produces."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import Enum
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from flip.importer.source import Location


@dataclass(frozen=True, slots=True)
class Options:
    """The facts that the user supplied because the files may lack them.

    :ivar nodes: the address of each ``--node``, by ID, in the order given.
    :ivar witness: the addresses of ``--witness``.
    """

    nodes: Mapping[str, str] = field(default_factory=dict)
    witness: tuple[str, ...] = ()


class Outcome(Enum):
    """What became of a directive."""

    CONVERTED = "converted"
    NOT_NEEDED = "not needed"
    UNSUPPORTED = "unsupported"


@dataclass(frozen=True, slots=True)
class Entry:
    """The account of one directive.

    :ivar directive: its text, or only its name if the value may be secret.
    :ivar detail: what it became, why it is not needed, or what to do instead.
    """

    location: Location
    directive: str
    outcome: Outcome
    detail: str = ""


@dataclass(frozen=True, slots=True)
class Note:
    """A paragraph of the report. Notes with the same topic and text are printed as one.

    :ivar topic: a few words that introduce it, such as "after a crash".
    :ivar locations: the directives that cause it.
    """

    topic: str
    text: str
    locations: tuple[Location, ...] = ()


@dataclass(slots=True)
class System:
    """A system of the new cluster.

    :ivar settings: the JSON value of ``cluster.system.NAME``.
    :ivar servers: the IDs of the servers that list it.
    :ivar comments: the comment above a setting, by its path in `settings`; ``()`` is the system.
    :ivar overrides: ``servers.ID.system_config.NAME``, by server ID.
    """

    settings: dict[str, Any]
    servers: tuple[str, ...]
    comments: dict[tuple[str, ...], str] = field(default_factory=dict)
    overrides: dict[str, dict[str, Any]] = field(default_factory=dict)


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
    """

    program: str
    nodes: dict[str, str] = field(default_factory=dict)
    systems: dict[str, System] = field(default_factory=dict)
    settings: dict[str, Any] = field(default_factory=dict)
    comments: dict[str, str] = field(default_factory=dict)
    entries: list[Entry] = field(default_factory=list)
    actions: list[Note] = field(default_factory=list)
    differences: list[Note] = field(default_factory=list)
