"""The released form of the outage check, which knows the claims but not their owners."""

from __future__ import annotations

from flip.reconfiguration.effects import Proposal
from flip.reconfiguration.prediction import predict


def outages(change: Proposal) -> list[str]:
    """Return the reasons why a resource that is served now would have no eligible node."""
    claims = change.held if isinstance(change.held, dict) else {}
    return predict(change._replace(held=claims)).outages
