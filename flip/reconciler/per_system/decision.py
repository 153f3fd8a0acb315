"""The decision for one data point: rules R1 to R4 and R7 as a pure function.

docs/internals/design.md defines the rules and the faults that they prevent.

`flip.reconciler.per_system.situations` builds the `Situation`, and `SystemReconciler` carries out
the `Step`. A claim has one of four phases: taking, held, releasing, or unsure after a restart or
stall. An *idle claim* is in the taking phase with nothing started, so it can be withdrawn without
`down`.
"""

from __future__ import annotations

import enum

import msgspec

from flip.cluster.wire.claims import Phase


class Step(enum.Enum):
    """The reconciler's next action for a data point."""

    REST = "rest"
    CLAIM = "claim"  # publish a claim, and wait
    ASK = "ask"  # claim, and request a lease or consult potential rivals
    TAKE = "take"  # claim, and run `alive`
    RELEASE = "release"  # run `down`, then drop the claim
    WITHDRAW = "withdraw"  # drop the claim: `alive` was never started


class Situation(msgspec.Struct, frozen=True, gc=False):
    """All inputs to the decision for one data point.

    :param phase: the phase of this node's claim, or None without a claim.
    :param started: a hook was started under this claim, or the resource may predate the claim.
    :param begun: `alive` was started under this claim.
    :param failed: the last hook under this claim failed.
    :param outdated: the resource was acquired with a different hook configuration, so only the
        recorded hook can release it.
    :param wanted: the placement assigns the data point to this node.
    :param acting: this node has quorum and is ready (R1).
    :param planning: no present peer runs a configuration that outranks this node's, or this node
        may acquire the data point nevertheless (R7).
    :param ending: this node is releasing everything, because it is leaving or has been isolated for
        too long in a system that releases on isolation; or it has yielded this data point (R12),
        or hands it over without quorum (R1).
    :param contested: a present peer claims the data point in any phase, or may claim it.
    :param blocked: a peer's claim is more than an intention to acquire; or it may be, while this
        node has not started and no lease decides.
    :param served_elsewhere: a present peer holds the data point or is acquiring it; or one whose
        claims are unreadable can serve, and has a higher-ranked configuration; or such a peer may
        need its resource for a different data point (R7).
    :param outranked: a peer that holds or is acquiring it, or must be assumed to, has a
        higher-ranked configuration, or is a caretaker to which this node gives way (R7); or all
        claimants are only acquiring it, this node has not started, and a peer wins the tie (R2).
    :param outranking: every rival yields to a claim, because it has a lower-ranked configuration
        or cannot serve (R7), or is a non-candidate with an unsure claim (R4); or is a
        caretaker that will hand the data point over to this one (R7).
    :param permitted: a quorum of lease voters has granted the data point; or no lease is required,
        and this node need not wait for potential rivals to learn of an idle claim.
    :param heir_ready: the next owner can take over now or already holds the data point. In a
        replicated system: releasing this replica leaves no avoidable gap.
    """

    phase: Phase | None
    started: bool
    begun: bool
    failed: bool
    outdated: bool
    wanted: bool
    acting: bool
    planning: bool
    ending: bool
    contested: bool
    blocked: bool
    served_elsewhere: bool
    outranked: bool
    outranking: bool
    heir_ready: bool
    permitted: bool


def decide(now: Situation) -> Step:
    """Return the next step for a data point that has no hook running."""
    if now.phase is None:
        return _without_claim(now)
    idle_claim = now.phase is Phase.TAKING and not now.started
    if not (now.permitted or idle_claim):
        # This overrides everything else (E5): the lease may now be granted to a peer. It also
        # releases resources left by a previous run, which have no lease.
        return Step.RELEASE
    if now.ending:
        return Step.WITHDRAW if idle_claim else Step.RELEASE
    if not now.acting:
        return _while_not_acting(now, idle_claim)
    if now.outdated:
        return Step.RELEASE
    if now.outranked and now.phase in (Phase.TAKING, Phase.HELD):
        return Step.WITHDRAW if idle_claim else Step.RELEASE
    # From here on, every claim but an idle one is permitted, and needs no `ASK` before `TAKE`.
    return _BY_PHASE[now.phase](now)


def _while_not_acting(now: Situation, idle_claim: bool) -> Step:
    """Decide on a claim while this node lacks quorum or is not ready (R1)."""
    if idle_claim:
        # No hook has run under this claim, so there is nothing to keep.
        return Step.WITHDRAW
    if now.failed and now.phase in _INTENDED:
        return _INTENDED[now.phase]  # a failed hook is retried even without quorum
    return Step.REST


def _without_claim(now: Situation) -> Step:
    if not (now.wanted and now.acting and now.planning) or now.ending:
        return Step.REST
    if not now.contested:
        return _take(now)
    return Step.CLAIM if now.outranking else Step.REST


def _taking(now: Situation) -> Step:
    if not now.wanted:
        return Step.RELEASE if now.started else Step.WITHDRAW
    if now.begun:
        return Step.TAKE  # the resource may be live already, so waiting would prevent nothing
    if not now.planning and not now.started:
        return Step.WITHDRAW  # an outdated node begins no acquisition (R7)
    # If two nodes have both started, the assigned owner continues; it waits for a holder.
    return Step.REST if now.blocked else _take(now)


def _take(now: Situation) -> Step:
    return Step.TAKE if now.permitted else Step.ASK


def _held(now: Situation) -> Step:
    if now.wanted or not now.planning or not now.heir_ready:
        return Step.REST
    return Step.RELEASE


def _releasing(now: Situation) -> Step:
    # The latest placement wins, unless a peer has already claimed the data point.
    if now.wanted and now.planning and not now.contested:
        return Step.TAKE
    return Step.RELEASE


def _unsure(now: Situation) -> Step:
    if now.served_elsewhere:
        return Step.RELEASE
    if not now.wanted:
        return Step.RELEASE if now.heir_ready else Step.REST
    if not now.planning:
        return Step.REST  # the newer configuration may have removed the resource
    if now.contested:
        return Step.CLAIM if now.outranking else Step.REST
    # Keeping the resource requires running `alive` again, because a reboot removes it.
    return Step.TAKE


# The step that retries the failed hook of a phase.
_INTENDED = {Phase.TAKING: Step.TAKE, Phase.RELEASING: Step.RELEASE}

_BY_PHASE = {
    Phase.TAKING: _taking,
    Phase.HELD: _held,
    Phase.RELEASING: _releasing,
    Phase.UNSURE: _unsure,
}
