"""Explains what a change waits for while an earlier one stops a fenced resource (E15)."""

from __future__ import annotations

import math
import shlex
from collections.abc import Iterable, Mapping
from functools import partial

from flip.base.abbreviation import few
from flip.cluster.consensus.revision import Barrier
from flip.cluster.leases.lease import kept
from flip.cluster.membership.member import Member
from flip.cluster.membership.service import Membership
from flip.cluster.wire.claims import Phase
from flip.cluster.wire.impairments import reported
from flip.config import Config
from flip.errors import StopInProgress

# The most waits for a lease in a row: for a barrier, for a server to leave, and after it has left.
LEASE_WAITS = 3
SLACK = 10.0  # seconds for the nodes to notice that a lease has ended, and to commit that


def explain_wait(
    barriers: Iterable[Barrier], membership: Membership, config: Config
) -> StopInProgress:
    """Return the error for a change that must wait for barriers; a failed stop comes first."""
    errors = (_explain(barrier, membership, config) for barrier in barriers)
    # An error without patience ends the wait. Otherwise the longest wait is the one that counts.
    return max(errors, key=lambda error: (error.patience == 0, error.patience))


def _explain(barrier: Barrier, membership: Membership, config: Config) -> StopInProgress:
    name = barrier.system
    lease_patience = LEASE_WAITS * kept(barrier.lease) + SLACK
    error = partial(StopInProgress, lease_patience=lease_patience)
    roster = membership.roster
    present = [id for id in barrier.owners if id in roster and not _is_silent(id, membership)]
    claims = {id: _ended_claims(roster[id], name, config) for id in present}
    stopping = [id for id in present if claims[id]]
    if failing := [id for id in stopping if _has_failed(roster[id], name, claims[id])]:
        details = (
            f"The stop of {name} has failed or timed out; see 'flip status' on {few(failing)}."
            " Fix the cause or raise the timeout, and run 'flip retry' there; or"
            " reboot that host. Repeat this command once the resource has stopped."
        )
        return error(details, f"{few(failing)} to stop {name}", patience=0)
    if stopping:  # the stop's own timeout ends this wait, by making it fail
        details = f"Repeat this command once {name} has stopped on {few(stopping)}."
        return error(details, f"{few(stopping)} to stop {name}", patience=math.inf)
    details = f"Too few voters have reported the end of the old lease of {name}."
    details += f" {_advice_on_voters(barrier, membership)}"
    return error(details, f"the old lease of {name} to end", patience=lease_patience)


def _is_silent(id: str, membership: Membership) -> bool:
    """Return whether a member is absent or unreachable; without quorum, none is voted down."""
    return id in membership.roster.absent or membership.quorum_tracker.reachable.get(id) is False


def _ended_claims(member: Member, name: str, config: Config) -> dict[str, Phase]:
    """Return the claims in a system that a member is giving up because of a change."""
    system = config.systems.get(name)
    allowed: set[str] = set()
    if system is not None and system.fence is not None and member.id in config.servers_of(name):
        allowed = set(system.data) - system.fenced
    phases = (member.claims or {}).get(name, {})
    return {
        datum: phase
        for datum, phase in phases.items()
        if phase is not Phase.HELD and datum not in allowed
    }


def _has_failed(member: Member, name: str, claims: Mapping[str, Phase]) -> bool:
    impairments = reported(member.record, points=[(name, datum) for datum in claims])
    # After a restart, a node does not name a failing data point that is no longer configured.
    is_cleaning_up = Phase.UNSURE in claims.values()
    return bool(impairments.defects.failing) or (is_cleaning_up and impairments.failed_program)


def _advice_on_voters(barrier: Barrier, membership: Membership) -> str:
    roster = membership.roster
    counted = [id for id in barrier.voters if id in roster and id not in roster.confirmed]
    absent = [id for id in counted if _is_silent(id, membership)]
    if not absent:
        return (
            "Run 'flip health' on each node, make sure that the nodes reach each other over TCP,"
            " and repeat this command."
        )
    return (
        f"Start flip on {few(absent)}, and repeat this command. Only for hosts that are off and"
        f" permanently lost, run 'flip confirm-down {shlex.join(absent)}' instead."
    )
