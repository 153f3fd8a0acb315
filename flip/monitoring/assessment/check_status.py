"""The health checks in a status document, whichever version of flip produced it.

This is apart from `status_types`, so that ``flip --help`` need not build those types.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from flip.monitoring.assessment.status_types import NamedCheck, SystemStatus


def checks_of(system: SystemStatus) -> list[NamedCheck]:
    """Return the health checks of a system; an older node reports at most one, without a name."""
    if "checks" in system:
        return system["checks"]
    check = system["check"]
    if check is None:
        return []
    return [
        {
            "name": "",
            "kind": "",
            "penalty": 0,
            "timeout_penalty": None,
            "role": False,
            "silent": False,
            "changes_in": None,
            **check,
        }
    ]


def demotion(check: NamedCheck) -> int | None:
    """Return the penalty of a failing check, or None if it makes the node ineligible."""
    # A `penalty` of 0 means ineligible, unless a `timeout_penalty` applies at the moment.
    return check["penalty"] or check.get("timeout_penalty")


def title(check: NamedCheck) -> str:
    """Return the check as messages call it, without an article."""
    kind = "role check" if check.get("role") else "health check"
    return f'{kind} "{check["name"]}"' if check["name"] else kind
