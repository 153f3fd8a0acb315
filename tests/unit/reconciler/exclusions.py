"""Exclusions by message, for tests."""

from flip.cluster.wire.eligibility import EligibilityState, ExclusionCause

CANNOT_SETTLE = ExclusionCause.NOT_READY.message
DRAINED = ExclusionCause.DRAINED.message
FAILS = ExclusionCause.CHECK.message
RETURNED = ExclusionCause.RETURNED.message
UNKNOWN = ExclusionCause.UNCHECKED.message


def exclude(eligibility, message, seconds, systems=(), state=EligibilityState.UNFIT):
    causes = [cause for cause in ExclusionCause if cause.state is cause.advertised is state]
    if same := [cause for cause in causes if cause.message == message]:
        eligibility.add(same[0], systems, seconds=seconds)
    else:
        cause = ExclusionCause.UNTOLD if ExclusionCause.UNTOLD in causes else max(causes)
        eligibility.add(cause, systems, message, message=message, seconds=seconds)


def admit(eligibility, message=None, system=None):
    for exclusion, text in list(eligibility.exclusions.items()):
        if message in (None, text) and system in (None, exclusion.system):
            eligibility.remove(exclusion.cause, exclusion.system, exclusion.subject)


def excluded(eligibility, message, system):
    found = eligibility.exclusions.items()
    return any(exclusion.system == system and text == message for exclusion, text in found)
