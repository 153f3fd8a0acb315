"""The eligibility state that a member advertises per system, which ranks it for placement.

A member's record lists the systems for which it is not FIT in `ineligible`. Its `standings` then
has three parts: one byte with the state for each of those systems, one byte with the cause for
each, and a msgpack map of penalties, which rank members of the same state. The later parts may be
missing.

A *host setting* is a setting or a missing route that keeps a host's VIPs from answering. Such a
member advertises DRAINED, and encodes the state that it would otherwise have in its penalty:

    penalty = SETTING_PENALTY x (1 + that state) + the penalties of its failing checks

A node whose role check passes beside the owner's is a second primary, and is barred if that lasts
too long; see `flip.reconciler.candidacy.role_states`.

A member's state can be read in these ways:

    eligibility_state      as advertised, which placement uses
    state_without_setting  as it would be without a host setting
    displayed_state        as advertised, but UNFIT for a host setting
    displayed_standing     the word that operators see, from `state_name` and `refined`
"""

from __future__ import annotations

import enum
from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import lru_cache
from itertools import zip_longest
from typing import Annotated

import msgspec

from flip.base.event_kinds import MoveReason
from flip.base.identity_cache import identity_cache
from flip.cluster.wire.messages import Record
from flip.cluster.wire.roles import ServiceRole, role_report

NO_PENALTIES: Mapping[str, int] = frozendict()
# Exceeds the penalties of all checks. A host setting adds a multiple of it; see `setting_penalty`.
SETTING_PENALTY = 30_000
# For a service that does not react to a plain TCP check. It exceeds any sum of configured ones.
SILENCE_PENALTY = 10_000
# For an `on_acquire` that has kept failing. That may be long ago, so it outweighs no failing check.
ACQUIRE_PENALTY = 1

_penalties = msgspec.msgpack.Decoder(dict[str, Annotated[int, msgspec.Meta(ge=0)]])


class EligibilityState(enum.IntEnum):
    """A member's self-reported eligibility for one system; if two apply, the higher value wins.

    In every state except FIT, the system is listed in the record's `ineligible`.
    """

    FIT = 0
    RETURNED = 1  # able to serve, but back from an absence and waiting for failback
    DRAINED = 2  # able to serve, but drained by an operator, or about to stop
    FAILING = 3  # unable to serve for a reason other than its health
    UNFIT = 4  # unhealthy: a health check fails, or a link is down
    UNKNOWN = 5  # the first health check has not finished, or the role check gets no answer
    EXCLUDED = 6  # never a candidate, not even as the last resort; an owner releases at once


_State = EligibilityState


class ExclusionCause(enum.IntEnum):
    """Why a member is not eligible for a system. The values are part of the wire format.

    Of several causes, a member advertises the one with the highest `precedence`.

    :ivar state: the eligibility state that the cause imposes.
    :ivar reason: the `reason` of the move events that it leads to.
    :ivar message: its description for operators.
    """

    state: EligibilityState
    reason: MoveReason
    message: str

    def __new__(
        cls,
        value: int,
        state: EligibilityState = _State.UNFIT,
        reason: MoveReason = "unfit",
        message: str = "",
    ) -> ExclusionCause:
        member = int.__new__(cls, value)
        member._value_ = value
        member.state = state
        member.reason = reason
        member.message = message
        return member

    # Each member is: value, state, reason, message.
    UNTOLD = 0, _State.UNFIT, "unfit", "unhealthy"  # no cause is given, or an unknown one
    CHECK = 1, _State.UNFIT, "check", "the health check is failing"
    LINK = 2, _State.UNFIT, "link", "a network link is down"
    KERNEL = 3, _State.UNFIT, "unfit", "cannot manage addresses"
    UNCHECKED = 4, _State.UNKNOWN, "check", "the first health check has not completed yet"
    RETURNED = (
        5,
        _State.RETURNED,
        "returned",
        "failback is deferred; run 'flip move' or 'flip undrain' to fail back now",
    )
    DRAINED = 6, _State.DRAINED, "drained", "drained until 'flip undrain'"
    RESTARTING = 7, _State.FAILING, "restarting", "handing over for a restart"
    NOT_READY = (
        8,
        _State.FAILING,
        "not-ready",
        "not ready: the initial sync with a quorum has not finished",
    )
    UNGUARDED = 9, _State.FAILING, "unguarded", "the lease watchdog is not running"
    # 10 must not be reused, because 0.5.0 reads it as flapping.
    VANISHING = 11, _State.FAILING, "failing", "resources disappeared repeatedly"
    ALIVE_FAILED = 12, _State.FAILING, "failing", "resources repeatedly failed to start"
    PROGRAM = 13, _State.UNFIT, "unfit", "a program is missing"
    SETTING = (
        14,
        _State.UNFIT,
        "unfit",
        "a missing route or a host setting keeps its VIPs from answering",
    )
    UNDETECTED = 15, _State.UNFIT, "link", "the interface of a VIP cannot be detected"
    NO_WATCHDOG = 16, _State.EXCLUDED, "unguarded", "no watchdog device can be armed"
    STANDBY = 17, _State.EXCLUDED, "role", "not the primary"
    BARRED = 18, _State.EXCLUDED, "role", "the role check passes, but a peer is or may be primary"
    UNITS = 19, _State.EXCLUDED, "unfit", "a unit is missing or not permitted"
    NO_ANSWER = 20, _State.UNKNOWN, "role", "the role check gets no answer"
    # Only advertised, in place of CHECK: the check counts as failed, but no probe shows a failure.
    UNPROVEN = 21, _State.UNFIT, "check", "the health check does not count as passing yet"
    NO_VOTERS = 22, _State.EXCLUDED, "lapsed", "no answer from a majority of the lease voters"
    STOPPING = 23, _State.DRAINED, "stopped", "handing over before it stops"
    UNSAFE = 24, _State.EXCLUDED, "unfit", "a new node does not start with an unsafe set-up"
    CLOUD = 25, _State.UNFIT, "unfit", "cannot use the cloud's API"
    STRANDED = 26, _State.FAILING, "link", "cut off from the cluster's network"

    def describe(self, parts: Sequence[str]) -> str:
        """Return the `message`, naming what the system starts (`System.started_parts`)."""
        if self is ExclusionCause.ALIVE_FAILED and parts:
            return f"{' or '.join(parts)} repeatedly failed to start"
        if self is ExclusionCause.VANISHING and parts:
            return f"{' or '.join(parts)} failed repeatedly"
        return self.message

    @property
    def advertised(self) -> EligibilityState:
        """The state that placement uses.

        A host setting seldom affects all VIPs and clients, and is often the same on all nodes. Such
        a node must still take over from one that has failed, and must not count as unhealthy for
        the setting `all_unfit`. Every version treats a drained node in that way, so it advertises
        DRAINED. Its penalty ranks it behind the nodes that really are drained. A stranded
        node likewise still serves its clients, and must keep doing so if no other node can.
        """
        is_last_resort = self in (ExclusionCause.SETTING, ExclusionCause.STRANDED)
        return _State.DRAINED if is_last_resort else self.state

    @property
    def precedence(self) -> tuple[EligibilityState, bool, int]:
        """The sort key among several causes.

        Only the highest is advertised, so it hides the others. Causes are ordered by their state
        and then by their value, with two exceptions:

        - UNDETECTED ranks lowest in its state, so that it does not hide a cause, such as LINK, that
          keeps VIPs from working. So does NO_VOTERS, which would hide a fault of the host itself,
          and STOPPING, which would hide a drain or a role.
        - The `ROLE_CAUSES` rank as DRAINED, so that they do not hide that a standby could not take
          over.
        """
        rank = _State.DRAINED if self in ROLE_CAUSES else self.state
        is_above_lowest = self not in _LOWEST_IN_STATE
        return rank, is_above_lowest, self.value


ROLE_CAUSES = frozenset({ExclusionCause.STANDBY, ExclusionCause.BARRED})
_LOWEST_IN_STATE = (ExclusionCause.UNDETECTED, ExclusionCause.NO_VOTERS, ExclusionCause.STOPPING)
_CAUSES = {cause.value: cause for cause in ExclusionCause}


@identity_cache(64)
def _places(ineligible: tuple[str, ...]) -> Mapping[str, int]:
    """Return the first index of each system."""
    return dict(zip(reversed(ineligible), reversed(range(len(ineligible))), strict=True))


def _place(record: Record, system: str) -> int | None:
    return _places(record.ineligible).get(system) if record.ineligible else None


def eligibility_state(record: Record | None, system: str) -> EligibilityState:
    """Return a member's eligibility state for a system; FIT if it has no record yet.

    A system listed in `ineligible` counts as FAILING if its state is missing (an older node) or
    unrecognized (a newer node).
    """
    if record is None or (place := _place(record, system)) is None:
        return EligibilityState.FIT
    value = record.standings[place] if place < len(record.standings) else EligibilityState.FAILING
    if EligibilityState.FIT < value <= EligibilityState.EXCLUDED:
        return EligibilityState(value)
    return EligibilityState.FAILING


def exclusion_cause(record: Record, system: str) -> ExclusionCause:
    """Return why a member is not eligible, or UNTOLD if it gives no cause known to this version."""
    place = _place(record, system)
    if place is None:
        return ExclusionCause.UNTOLD
    place += len(record.ineligible)  # the causes follow the states
    value = record.standings[place] if place < len(record.standings) else ExclusionCause.UNTOLD
    return _CAUSES.get(value, ExclusionCause.UNTOLD)


def is_excluded_by_setting(record: Record | None, system: str) -> bool:
    """Return whether a host setting excludes a member, whatever state it advertises."""
    return record is not None and exclusion_cause(record, system) is ExclusionCause.SETTING


def has_failing_check(record: Record | None, system: str) -> bool:
    """Return whether a member reports that a check without a penalty fails, or a link is down."""
    failures = ExclusionCause.CHECK, ExclusionCause.LINK
    return record is not None and exclusion_cause(record, system) in failures


def is_silent(record: Record | None, system: str) -> bool:
    """Return whether a member reports that its role check gets no answer."""
    return record is not None and exclusion_cause(record, system) is ExclusionCause.NO_ANSWER


def displayed_state(record: Record | None, system: str) -> EligibilityState:
    """Return the state that operators are shown; see `ExclusionCause.advertised`."""
    if is_excluded_by_setting(record, system):
        return ExclusionCause.SETTING.state
    return _state_of_cause(record, system)


def _state_of_cause(record: Record | None, system: str) -> EligibilityState:
    """Return the advertised state, or the true one of a stranded member."""
    state = eligibility_state(record, system)
    if record is None or state is not EligibilityState.DRAINED:
        return state
    cause = exclusion_cause(record, system)
    return cause.state if cause is ExclusionCause.STRANDED else state


def state_name(state: EligibilityState, cause: ExclusionCause) -> str:
    """Return the name under which operators are shown a state that has this cause.

    Operators never see "excluded". They see "standby" or "barred" for a role, the cause's own state
    if that is a milder one, and otherwise "unfit".
    """
    if state is not EligibilityState.EXCLUDED:
        return state.name.lower()
    if cause in ROLE_CAUSES:
        return cause.name.lower()
    if cause.state is EligibilityState.EXCLUDED:
        return EligibilityState.UNFIT.name.lower()
    return cause.state.name.lower()


def displayed_standing(record: Record | None, system: str) -> str:
    """Return the name under which operators are shown a member's state, `refined` by its role."""
    cause = ExclusionCause.UNTOLD if record is None else exclusion_cause(record, system)
    return refined(state_name(displayed_state(record, system), cause), record, system)


def refined(name: str, record: Record | None, system: str) -> str:
    """Return a `state_name`, but "second" for a second primary that is not barred yet.

    Such a node already advertises the cause BARRED, so only its role tells the two apart.
    """
    role = role_report(record, system).role
    is_second_primary = name == "barred" and role in (ServiceRole.PRIMARY, ServiceRole.STALE)
    return "second" if is_second_primary else name


def setting_penalty(state: EligibilityState) -> int:
    """Return the penalty of a node with a host setting, which would otherwise be in this state.

    All such nodes that can serve advertise one state, so this keeps their order among themselves.
    The factor is at least 1, so that even a FIT one ranks behind a node that is only drained.
    """
    return SETTING_PENALTY * (1 + min(state, EligibilityState.DRAINED))


def state_without_setting(record: Record | None, system: str) -> EligibilityState:
    """Return the state that a member would have without a host setting."""
    state = _state_of_cause(record, system)
    if state is EligibilityState.DRAINED and is_excluded_by_setting(record, system):
        steps = penalties(record).get(system, 0) // SETTING_PENALTY
        if steps:  # the inverse of `setting_penalty`
            return EligibilityState(min(steps - 1, state))
    return state


def is_drained(record: Record | None, system: str) -> bool:
    """Return whether an operator has drained a member; False if a worse state hides that."""
    return state_without_setting(record, system) is EligibilityState.DRAINED


def check_penalty(record: Record | None, system: str) -> int:
    """Return the sum of the penalties of a member's failing checks."""
    return penalties(record).get(system, 0) % SETTING_PENALTY  # without the `setting_penalty`


def penalties(record: Record | None) -> Mapping[str, int]:
    """Return the penalty that ranks a member within its state, for each system with any."""
    if record is None:
        return NO_PENALTIES
    encoded = record.standings[2 * len(record.ineligible) :]  # after the states and the causes
    return _decoded_penalties(encoded) if encoded else NO_PENALTIES


@lru_cache(maxsize=64)
def _decoded_penalties(encoded: bytes) -> Mapping[str, int]:
    try:
        return _penalties.decode(encoded)
    except msgspec.DecodeError, UnicodeDecodeError:
        return NO_PENALTIES


def changed_systems(before: Record, after: Record) -> list[str]:
    """Return the systems whose state, cause or penalty may differ between two records, sorted.

    This is far cheaper than reading each of hundreds of systems from both.
    """
    by_entry = {system for system, _, _ in _entries(before) ^ _entries(after)}
    by_penalty = {system for system, _ in penalties(before).items() ^ penalties(after).items()}
    return sorted(by_entry | by_penalty)


def _entries(record: Record) -> set[tuple[str, int | None, int | None]]:
    """Return each ineligible system with its encoded state and cause; None if one is missing."""
    count = len(record.ineligible)
    states = record.standings[:count]
    causes = record.standings[count : 2 * count]
    return set(zip_longest(record.ineligible, states, causes))


def penalty_changes(before: Record | None, after: Record) -> Iterator[tuple[str, int, int]]:
    """Yield each system whose `check_penalty` has changed, with the old and new value."""
    old_penalties = penalties(before)
    new_penalties = penalties(after)
    for system in sorted({*old_penalties, *new_penalties}):
        # The remainder leaves out the `setting_penalty`.
        old = old_penalties.get(system, 0) % SETTING_PENALTY
        new = new_penalties.get(system, 0) % SETTING_PENALTY
        if old != new:
            yield system, old, new


def encode_eligibility(
    states: Iterable[EligibilityState],
    causes: Iterable[ExclusionCause] = (),
    penalties: Mapping[str, int] = NO_PENALTIES,
) -> bytes:
    """Encode a record's `standings`, in the order of the systems in its `ineligible`.

    The causes and the penalties follow the one byte per system. Older nodes ignore them there but
    relay them, whereas they would drop a new field of the record.
    """
    state_bytes = bytes(states)
    cause_bytes = bytes(causes)
    if not penalties:
        # Causes that are all UNTOLD (0) are omitted.
        return state_bytes + (cause_bytes if any(cause_bytes) else b"")
    by_system = msgspec.msgpack.encode(dict(sorted(penalties.items())))
    return state_bytes + cause_bytes.ljust(len(state_bytes), b"\0") + by_system
