"""The rules of addresses, health checks and groups, and the patches that disable them."""

from __future__ import annotations

from collections.abc import Mapping

from flip.addresses.assignment.maintainer import AddressMaintainer
from flip.addresses.assignment.repair import Repair
from flip.addresses.assignment.restoration import Restoration
from flip.addresses.diagnosis.links import LinkMonitor
from flip.addresses.lease_wait import LeaseWait
from flip.addresses.neighbours.announcer import Announcer
from flip.addresses.vips.lifetimes import Lifetimes
from flip.base.points import Point
from flip.cluster.candidates import Candidates, candidates
from flip.cluster.leases import lease
from flip.cluster.wire.eligibility import EligibilityState
from flip.process.programs.groups import GroupCall
from flip.reconciler.candidacy.failback import Failback
from flip.reconciler.checks.check import HealthCheck
from flip.reconciler.checks.schedule import ProbeResult
from flip.reconciler.cluster import cluster_view
from tests.simulated.mutations.rule import Rule, Settings, false, nothing

LONGER = 3  # seconds


def _address(settings: Settings) -> bool:
    return "provider" in settings


def _ordinary(settings: Settings) -> bool:
    return _address(settings) and not settings.get("exclusive")


def _exclusive(settings: Settings) -> bool:
    return _address(settings) and bool(settings.get("exclusive"))


def _leased(settings: Settings) -> bool:
    return _ordinary(settings) and "kernel_lease" in settings["config"]


def _waits(settings: Settings) -> bool:
    return _leased(settings) and bool(settings["config"]["wait_for_lease"])


def _checked(settings: Settings) -> bool:
    return "check" in settings


def _delays_failback(settings: Settings) -> bool:
    return bool(settings.get("failback", "auto") != "auto")


def _grouped(settings: Settings) -> bool:
    return any(isinstance(point, list) for point in settings["data"])


_valid = Lifetimes.valid


def _outlives_the_lease(self: Lifetimes, point: Point, now: float) -> int | None:
    valid = _valid(self, point, now)
    return None if valid is None else valid + LONGER


def _permanent(self: Lifetimes, point: Point, now: float) -> None:
    return None


_count = HealthCheck._count


def _always_healthy(self: HealthCheck, result: ProbeResult, **circumstances: bool) -> None:
    _count(self, result._replace(error=None), **circumstances)


def _all_are_eligible(states: Mapping[str, EligibilityState], all_unfit: str) -> Candidates:
    return Candidates(frozenset(states))


def _divide_among_unhealthy(states: Mapping[str, EligibilityState], all_unfit: str) -> Candidates:
    return candidates(states, "divide")


_ended = GroupCall.ended


def _skip_rollback(self: GroupCall, failure: str | None) -> None:
    self._undo = None
    _ended(self, failure)


def _ignore_alive_failure(self: GroupCall, failure: str | None) -> None:
    _ended(self, failure if self._event == "down" else None)


ADDRESS_RULES: Mapping[str, Rule] = {
    "A-valid": Rule(
        "With a kernel lease, no address is permanent.",
        [(Lifetimes, "valid", _permanent)],
        _leased,
    ),
    "A-renew": Rule(
        "A lifetime is renewed well before it ends.",
        [(AddressMaintainer, "renew", nothing), (AddressMaintainer, "renew_group", nothing)],
        _leased,
    ),
    "A-wait": Rule(
        "With `wait_for_lease`, a dead owner's lease is waited for.",
        [(LeaseWait, "obstacle", nothing)],
        _waits,
    ),
    "A-run-out": Rule(
        "An address that expired during a stall is not simply restored.",
        [(AddressMaintainer, "has_expired", false)],
        _leased,
    ),
    "R13": Rule(
        "A node that holds without quorum restores an expired address.",
        [(Restoration, "unanswered", nothing)],
        _ordinary,
    ),
    "R13-answered": Rule(
        "An expired address for which another host has answered waits for quorum.",
        [(Restoration, "answered", nothing)],
        _ordinary,
    ),
    "A-repair": Rule(
        "An externally removed address is restored.", [(Repair, "vanished", nothing)], _ordinary
    ),
    "A-link": Rule(
        "A node whose link is down hands over.",
        [(LinkMonitor, "link_changed", nothing)],
        _ordinary,
    ),
    "A-back": Rule(
        "When a link comes back, its addresses are restored and announced.",
        [(Repair, "link_changed", nothing)],
        _ordinary,
    ),
    "A-announce": Rule("An added address is announced.", [(Announcer, "begin", nothing)], _address),
    "AE-valid": Rule(
        "An exclusive address does not outlive its grants.",
        [
            (Lifetimes, "valid", _outlives_the_lease),
            (Lifetimes, "by", nothing),
        ],
        _exclusive,
    ),
    "AE-late": Rule(
        "An exclusive address expires in time even if the kernel is late.",
        [(lease, "lateness", lambda lifetime: 0.0)],
        _exclusive,
    ),
    "AE-renew": Rule(
        "An exclusive address is renewed with its grants.",
        [(AddressMaintainer, "renew", nothing), (AddressMaintainer, "renew_group", nothing)],
        _exclusive,
    ),
    "AE-by": Rule(
        "A request that reaches the kernel late does not extend the lifetime.",
        [(Lifetimes, "by", nothing)],
        _exclusive,
    ),
    "H-check": Rule(
        "A failing health check makes a node unhealthy.",
        [(HealthCheck, "_count", _always_healthy)],
        _checked,
    ),
    "H-unfit": Rule(
        "An unhealthy node is assigned nothing, and hands over.",
        [(cluster_view, "candidates", _all_are_eligible)],
        _checked,
    ),
    "H-stay": Rule(
        "While no node is healthy, resources stay where they are.",
        [(cluster_view, "candidates", _divide_among_unhealthy)],
        _checked,
    ),
    "H-failback": Rule(
        "A returning node waits if `failback` requires it.",
        [(Failback, "_impose", nothing)],
        _delays_failback,
    ),
    "G-undo": Rule(
        "When one member of a group fails, the others are rolled back.",
        [(GroupCall, "ended", _skip_rollback)],
        _grouped,
    ),
    "G-all": Rule(
        "A group is live when all its members are.",
        [(GroupCall, "ended", _ignore_alive_failure)],
        _grouped,
    ),
}
