"""The health checks in a status document.

This is apart from `status_types`, so that ``flip --help`` need not build those types.
"""

from __future__ import annotations

lazy from flip.monitoring.assessment.status_types import NamedCheck


def demotion(check: NamedCheck) -> int | None:
    """Return the penalty of a failing check, or None if it makes the node ineligible."""
    if check["timeout_penalty"] is not None:  # it has a value only while it applies
        return check["timeout_penalty"]
    return check["penalty"] or None


def title(check: NamedCheck) -> str:
    """Return the check as messages call it, without an article."""
    kind = "role check" if check["role"] else "health check"
    return f'{kind} "{check["name"]}"' if check["name"] else kind
