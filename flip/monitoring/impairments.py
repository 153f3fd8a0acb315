"""Determines this node's impairments, and publishes them in its record."""

from __future__ import annotations

from collections.abc import Callable

from twisted.internet.interfaces import IDelayedCall

from flip.alarms import AlarmCode
from flip.membership.detector import rotation
from flip.membership.roster import Change
from flip.monitoring.parts import NodeParts
from flip.wire.claims import Phase
from flip.wire.impairments import Defects, Impairments, Point

ROTATIONS = 4  # with only indirect acks from a peer, before packet loss is an unlikely explanation
PROGRAM_ALARMS = (AlarmCode.STATE_HOOK_FAILED, AlarmCode.NOTIFY_SCRIPT_FAILED)
PERIOD = 3.0  # seconds between updates
RECHECK = 0.25  # the same while impaired, or while a data point is being acquired or released


def impairments(node: NodeParts) -> Impairments:
    """Return this node's current impairments."""
    config, membership = node.config, node.membership
    witness, tracker, voter = membership.witness, membership.quorum_tracker, node.lease_server.voter
    silent = bool(node.silence.alarm or node.journal.trouble or node.journal.error)
    defects = _defects(node)
    failed = bool(defects.failing or node.reconciler.orphaned.errors)
    patience = ROTATIONS * rotation(config) + config.ping_timeout
    return Impairments(
        no_witness=witness is not None and witness.missing,
        no_grants=bool(voter.systems) and (silent or voter.barred()),
        failed_program=failed or node.alarms.has(*PROGRAM_ALARMS),
        defects=defects,
        indirect=frozenset(
            id
            for id, vouched in tracker.last_word.items()
            if vouched - tracker.last_ack.get(id, tracker.epoch) > patience
            and tracker.reachable.get(id)
        ),
    )


def _defects(node: NodeParts) -> Defects:
    addresses = Defects() if node.addresses is None else node.addresses.defects()
    missing: set[Point] = set()
    failing: set[Point] = set()
    leftover: set[Point] = set()
    claimants = node.reconciler.cluster_view.present_claimants
    for name, system in node.reconciler.systems.items():
        for datum, one in system.holdings.items():
            if one.error is not None:
                failing.add((name, datum))
            if one.phase is Phase.HELD and (one.missing or (name, datum) in addresses.missing):
                missing.add((name, datum))
            going = one.recorded and one.phase in (Phase.UNSURE, Phase.RELEASING)
            going = going or one.superseded
            if going and system.single_owner and Phase.HELD in claimants(name, datum).values():
                leftover.add((name, datum))
    return addresses._replace(
        missing=frozenset(missing), failing=frozenset(failing), leftover=frozenset(leftover)
    )


class ImpairmentReporter:
    """Keeps the impairments in this node's record up to date.

    :param running: returns the node's current parts.
    """

    def __init__(self, running: Callable[[], NodeParts]) -> None:
        self._running = running
        self._timer: IDelayedCall | None = None

    def start(self) -> None:
        """Publish the impairments, and keep them up to date."""
        self._running().membership.roster.subscribe(self._changed)
        self.run()

    def run(self) -> None:
        """Publish the current impairments, and schedule the next update."""
        self.stop()
        node = self._running()
        encoded = impairments(node).encode(node.config.servers)
        node.membership.own.amend(impairments=encoded)
        phases = (one for some in node.membership.own.claims.values() for one in some.values())
        calm = not encoded and all(phase is Phase.HELD for phase in phases)
        self._timer = node.clock.callLater(PERIOD if calm else RECHECK, self.run)

    def stop(self) -> None:
        """Cancel the timer."""
        if self._timer is not None and self._timer.active():
            self._timer.cancel()

    def _changed(self, change: Change) -> None:
        node, timer = self._running(), self._timer
        own = change.member == node.config.id and change.claims is not change.claims_before
        if own and timer and timer.active() and timer.getTime() > node.clock.seconds() + RECHECK:
            timer.reset(RECHECK)
