"""The released signatures in `flip.membership`.

A function that takes `self` runs as a method of a current class; see `flip.adapters`.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from types import SimpleNamespace
from typing import Any

from flip.membership.detector import Detector
from flip.membership.roster import Claims, Roster
from flip.membership.service import Membership
from flip.wire.messages import Status


def init_detector(
    self: Detector,
    clock: Any,
    rng: Any,
    roster: Roster,
    quorum_tracker: Any,
    health: Any,
    transport: Any,
    *,
    interval: float,
    per_interval: int,
    timeout: float,
    judged: Callable[[], None],
    ask_witness: Callable[[], None] | None = None,
    shifted: Callable[[], None] = lambda: None,
) -> None:
    """Initialize a `Detector` with constant settings."""
    Detector.__init__(
        self,
        clock,
        rng,
        roster,
        quorum_tracker,
        health,
        transport,
        config=_settings(interval, per_interval, timeout),
        judged=judged,
        ask_witness=ask_witness,
        shifted=shifted,
    )


def switch_detector(
    self: Detector,
    *,
    interval: float,
    per_interval: int,
    timeout: float,
    ask_witness: Callable[[], None] | None,
) -> None:
    """Apply new settings, after the roster has."""
    self._config = _settings(interval, per_interval, timeout)
    self.switch(ask_witness=ask_witness)


def _settings(interval: float, per_interval: int, timeout: float) -> Any:
    """Return a stand-in for a `ConfigSource`, with the settings that `Detector` reads."""
    return SimpleNamespace(
        current=SimpleNamespace(
            gossip_interval=interval,
            ping_per_interval=per_interval,
            ping_timeout=timeout,
            servers={},
        )
    )


def amend(
    self: Membership,
    *,
    status: Status | None = None,
    claims: Claims | None = None,
    ineligible: tuple[str, ...] | None = None,
    standings: bytes | None = None,
    revision: int | None = None,
    concerns: frozenset[str] = frozenset(),
) -> None:
    """Update this node's record, and push it to the members in `concerns` first."""
    self.own.amend(
        status=status,
        claims=claims,
        ineligible=ineligible,
        standings=standings,
        revision=revision,
        concerns=concerns,
    )


def learn_lists(self: Roster, lists: Mapping[bytes, tuple[str, ...]]) -> None:
    """Store the missing data lists, and decode the claims that were waiting for them."""
    self.read_claims(self.take_lists(lists))
