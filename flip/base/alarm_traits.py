"""The traits with which an alarm code declares how health, alerts and events treat it.

The defaults describe a failure of this node that is reported promptly. They also apply to a code
that this version does not know. So a new alarm can cause a duplicate report, but never silence.
"""

from __future__ import annotations

import enum
from typing import NamedTuple

from flip.base.event_kinds import EventKind

UNRANKED = 100  # behind every declared rank


class Category(enum.Enum):
    """A group of codes that describe the same situation."""

    OUTAGE = enum.auto()  # a system's clients are not served
    ABSENCE = enum.auto()  # peers are down, stopped or unreachable
    IGNORED = enum.auto()  # the peers do not accept this node, or do not hear it
    RISK = enum.auto()  # the loss of one more host would cause an outage
    SERVICE_FAILURE = enum.auto()  # a check, link or hook keeps this node from serving a system
    PROGRAM_FAILURE = enum.auto()  # a program that follows a system's state awaits a retry


class Expected(enum.Enum):
    """A circumstance in which planned work explains an alarm."""

    ALWAYS = enum.auto()  # only for an alarm that ends at a set time
    AT_FIRST = enum.auto()  # for `PLANNED_WORK` after it was raised
    AFTER_START = enum.auto()  # while a starting node fetches the cluster's configuration
    AFTER_INVITATION = enum.auto()  # `flip allow` can follow only once the node has joined
    AFTER_REMOVAL = enum.auto()  # of this node; `node-removed` takes over
    VOTERS_STOPPED = enum.auto()  # the system's silent voters were stopped, or are starting
    PRIMARY_STOPPED = enum.auto()  # the same for its primary, and only at first


class News(enum.Enum):
    """How soon a warning is worth an alert. A critical alarm always is, promptly."""

    PROMPTLY = enum.auto()
    IF_IT_LASTS = enum.auto()  # it often ends by itself
    AFTER_PLANNED_WORK = enum.auto()  # it is a normal step of a restart or a change
    NEVER = enum.auto()


class Traits(NamedTuple):
    """The ways in which an alarm differs from a plain failure of this node.

    :ivar expected: in any of these circumstances, it is logged as information, and is not news yet.
    :ivar is_suspendable: whether it does not apply while its system is disabled.

    For ``flip health``:

    :ivar health_rank: its place among the problems of its severity, from 1. A node without gossip
        or quorum cannot tell what its peers serve, so those causes come before the outages.
    :ivar explains_ineligibility: whether it replaces its system's `not-eligible` or `hook-failed`.

    For alerts:

    :ivar alert_rank: its place among the problems that a report's subject could name, from 1.
    :ivar is_cluster_wide: whether the report of any one node is enough.
    :ivar is_cause: whether it is a failed node or service, which explains any consequence.
    :ivar is_consequence: whether it adds nothing to the report of a cause, if there is one.
    :ivar awaits_quorum: whether it is normal while a cleanly started node waits for quorum.
    :ivar doubts_service: whether a data point may not work, even if it has an owner.
    :ivar is_reminded: whether its report is repeated daily while it lasts.

    Public names that predate the codes; a new alarm needs neither:

    :ivar trouble_kind: its `kind` in the `troubles` of the status document.
    :ivar event_kind: the kind of a further event that is recorded with it.
    """

    category: Category | None = None
    expected: tuple[Expected, ...] = ()
    is_suspendable: bool = False

    health_rank: int = UNRANKED
    explains_ineligibility: bool = False

    news: News = News.PROMPTLY
    alert_rank: int = UNRANKED
    is_cluster_wide: bool = False
    is_cause: bool = False
    is_consequence: bool = False
    awaits_quorum: bool = False
    doubts_service: bool = False
    is_reminded: bool = True

    trouble_kind: str = "alarm"
    event_kind: EventKind | None = None


DEFAULT_TRAITS = Traits()
