"""The wording of a health check's events and exclusions."""

from __future__ import annotations

from flip.base.event_kinds import EventKind
from flip.cluster.wire.eligibility import ExclusionCause
from flip.config import Check
from flip.reconciler.checks.states.common import CheckOutcome, CheckState

# Each completes the sentence "the check ...".
_EXCLUSIONS = {
    ExclusionCause.UNCHECKED: "has no result yet",
    ExclusionCause.NO_ANSWER: "gets no answer",
    ExclusionCause.STANDBY: "does not pass, so this node is a standby",
    ExclusionCause.CHECK: "is failing",
    ExclusionCause.LINK: "is failing",
}


def describe_exclusion(check: Check, cause: ExclusionCause) -> str | None:
    """Return why a check excludes this node, or None if the cause's own message is enough."""
    if check.name or cause is ExclusionCause.LINK:
        return f"the {check.title} {_EXCLUSIONS[cause]}"
    return None


def describe_pass(
    check: Check,
    before: CheckState,
    *,
    failed_for: float | None,
    others_pass: bool,
    was_tolerated: bool = False,
) -> tuple[EventKind | None, str]:
    """Return the kind of event, if any, and the message for a check that now passes.

    :param failed_for: the seconds since the service was last seen to work, if that is known.
    :param others_pass: whether the system's other checks leave this node healthy.
    :param was_tolerated: whether a stay has kept the failure from having any effect.
    """
    if check.role:
        return "role", f"this node is primary: its {check.title} passes"
    is_first = before.outcome.is_undecided
    again = "" if is_first else " again"
    if not is_first and failed_for is not None:
        again += f", after a failure of up to {failed_for:.1f} s"
    was_eligible = was_tolerated or before.demotion(check) is not None
    if was_eligible or not others_pass:  # the node's health does not change
        kind: EventKind | None = None if is_first else "check-passed"
        return kind, f"the {check.title} passes{again}"
    detail = f": its {check.title} passes" if check.name and not is_first else ""
    return "fit", f"this node is healthy{again}{detail}"


def describe_failure(
    check: Check, state: CheckState, *, is_tolerated: bool = False
) -> tuple[EventKind, str]:
    """Return the kind of event and the message for a check that does not pass."""
    if state.outcome is CheckOutcome.SILENT:
        cause = f"its {check.title} gets no answer: {state.reason}"
        return "role", f"this node's role is unknown, {cause}"
    if check.standby is not None:
        return "role", f"this node is a standby, as its {check.title} reports"
    repeated = "" if state.failures == 1 else f" {state.failures} times in a row"
    cause = f"its {check.title} failed{repeated}: {state.reason}"
    if check.role:
        return "role", f"this node is a standby, {cause}"
    if is_tolerated:
        return (
            "demoted",
            f"this node keeps its resources, because moves have not helped, but {cause}",
        )
    if state.outcome is CheckOutcome.HUNG:
        return "demoted", f"this node gives way to a peer whose service reacts, {cause}"
    penalty = state.demotion(check)
    if penalty == 0:
        return "demoted", f"this node keeps its rank (timeout_penalty is 0), but {cause}"
    if penalty:
        return "demoted", f"this node is demoted by a penalty of {penalty}, {cause}"
    return "unfit", f"this node is unhealthy, {cause}"
