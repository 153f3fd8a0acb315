"""Challenges the other of two nodes on a VIP's link, and answers its challenges (R12).

A reply to an ordinary probe can come from the kernel of a dead daemon, a switch or a hypervisor.
A proof needs the cluster key and the challenge's nonce, so it comes from the running peer.

Two nodes never accept each other's proofs. A node that sends one discards its own challenges, and
a node that has accepted one sends none. Each proof would thus have to precede the other.

This applies to a pair of nodes with a witness. If gossip between them fails, both can have quorum.
`flip.addresses.peers.yielding` then uses the proofs to leave each VIP to one of them.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from random import Random
from typing import NamedTuple

from twisted.internet.interfaces import IReactorTime
from twisted.python.failure import Failure

from flip.addresses.vips.managed import Assignment, ManagedAddresses, ManagedPoint
from flip.addresses.vips.view import ViewHolder
from flip.base.log import Logger
from flip.base.points import Point
from flip.cluster.wire.claims import Phase
from flip.cluster.wire.eligibility import EligibilityState, ExclusionCause
from flip.cluster.wire.proofs import (
    HIGHEST_PENALTY,
    LONGEST_TENURE,
    NONCE_BITS,
    OwnerRank,
    ProofToken,
    TokenKind,
    sign,
    verified,
)
from flip.kernel.interface import Kernel
from flip.reconciler.reconciler import Reconciler

_log = Logger()


class _Challenge(NamedTuple):
    """A challenge that awaits its proof.

    :ivar sent: when it was sent.
    :ivar was_held: whether this node held the data point then.
    """

    point: Point
    assignment: Assignment
    sent: float
    was_held: bool


class OwnerProofs:
    """Exchanges challenges and proofs with the peer.

    :param keys: returns the cluster keys; the first one signs.
    :param announce: starts announcing data points.
    :param has_own_address: returns whether this host has the node's own address.
    :ivar peer: the other node, while `systems` is not empty.
    :ivar systems: the names of the systems to which R12 applies.
    :ivar proven: called with a data point that the peer serves, with at least this node's right.
    :ivar proven_at: by system, when this node sent the challenge that the peer has last answered.
    :ivar outranked_at: by system, when the peer has last shown a better right than this owner.
    """

    def __init__(
        self,
        clock: IReactorTime,
        kernel: Kernel,
        rng: Random,
        view: ViewHolder,
        managed: ManagedAddresses,
        reconciler: Reconciler,
        *,
        keys: Callable[[], Sequence[bytes]],
        announce: Callable[[Sequence[ManagedPoint]], None],
        has_own_address: Callable[[], bool],
    ) -> None:
        self.peer = ""
        self.systems: set[str] = set()
        self.proven: Callable[[Point], None] = lambda point: None
        self.proven_at: dict[str, float] = {}
        self.outranked_at: dict[str, float] = {}
        self._clock = clock
        self._kernel = kernel
        self._rng = rng
        self._view = view
        self._managed = managed
        self._reconciler = reconciler
        self._keys = keys
        self._announce = announce
        self._has_own_address = has_own_address
        self._challenges: dict[int, _Challenge] = {}  # by nonce
        self._kept: dict[str, float] = {}  # by system, the last proof to a peer that has given way
        self._last_error: str | None = None  # so that a repeated one is logged once

    def switch(self) -> None:
        """Apply the active configuration."""
        view = self._view.current
        config = view.config
        was_listening = bool(self.systems)
        self._challenges.clear()
        self.systems = set()
        peers = [id for id in config.servers if id != config.id]
        is_witness_pair = config.witness_counts and len(peers) == 1
        if is_witness_pair and self._keys():
            self.peer = peers[0]
            for name in view.single_owner & config.systems.keys():
                system = view.systems[name]
                # With a role check, R11 chooses the owner instead.
                if system.addressing and system.addressing.kernel_lease and not system.role_check:
                    self.systems.add(name)
        if bool(self.systems) != was_listening:
            self._kernel.hear_tokens(self._heard if self.systems else None)

    def challenge(self, point: Point, assignment: Assignment) -> None:
        """Ask the peer once to prove that it serves a data point."""
        self._discard(self._has_expired)
        nonce = self._rng.getrandbits(NONCE_BITS)
        rank = self._rank(point)
        was_held = rank.tenure > 0
        self._challenges[nonce] = _Challenge(point, assignment, self._clock.seconds(), was_held)
        self._send(assignment, ProofToken(TokenKind.CHALLENGE, rank, nonce))

    def kept(self) -> list[str]:
        """Return the systems in which the peer is giving way to this node."""
        oldest = self._clock.seconds() - self._view.current.config.ping_timeout
        return [name for name, proven in self._kept.items() if proven > oldest]

    def _heard(self, interface: str, ip: str, data: bytes) -> None:
        """Handle a token from the link: a proof for a pending challenge, or a challenge."""
        self._discard(self._has_expired)
        nonce = self._proven_nonce(interface, ip, data)
        if nonce is None:
            self._heard_challenge(interface, ip, data)
            return
        challenge = self._challenges.pop(nonce)
        if not self._is_overtaken(challenge):
            system, _ = challenge.point
            self.proven_at[system] = challenge.sent
            self.proven(challenge.point)

    def _proven_nonce(self, interface: str, ip: str, data: bytes) -> int | None:
        """Return the nonce of the pending challenge that a token proves, or None."""
        for nonce, challenge in self._challenges.items():
            # A data point's tokens travel with its first address; see `_send`.
            if challenge.assignment.addresses[0].ip != ip:
                continue
            token = self._read(data, interface, challenge.assignment)
            if token and token.kind == TokenKind.PROOF and token.nonce == nonce:
                return nonce
        return None

    def _heard_challenge(self, interface: str, ip: str, data: bytes) -> None:
        """Answer a token if it is the peer's challenge for a data point that this node holds."""
        for address in self._kernel.places(ip):
            held = self._managed.owner(address)
            if held is None or held.point[0] not in self.systems:
                continue
            token = self._read(data, interface, held.assignment)
            if token and token.kind == TokenKind.CHALLENGE:
                self._answer(held, token)

    def _is_overtaken(self, challenge: _Challenge) -> bool:
        """Return whether this node has begun to acquire a data point since it sent a challenge.

        Its announcement may then follow the proof, and a release would strand the clients. The next
        challenge makes the owner announce again. A yielded data point is not being acquired.
        """
        name, datum = challenge.point
        holding = self._reconciler.systems[name].holdings.get(datum)
        if challenge.was_held or challenge.point in self._reconciler.cluster_view.yielded:
            return False
        if holding is None:
            return False
        # `alive` has started, and has not failed.
        return holding.claim.begun and holding.hook.error is None

    def _answer(self, held: ManagedPoint, token: ProofToken) -> None:
        """Send a proof, if this node serves the data point and is not outranked."""
        rank = self._rank(held.point)
        system, _ = held.point
        if not self._serves(held):
            return
        if token.rank.beats(rank):
            self.outranked_at[system] = self._clock.seconds()
            return
        self._discard(lambda challenge: challenge.point == held.point)
        self._send(held.assignment, ProofToken(TokenKind.PROOF, rank, token.nonce))
        challenger_holds = token.rank.tenure != 0
        if challenger_holds:
            self._announce([held])  # the peer has drawn the clients, and is about to release (R6)
        else:  # the peer is leaving it to this node
            self._kept[system] = self._clock.seconds()

    def _serves(self, held: ManagedPoint) -> bool:
        """Return whether this node has quorum, and holds a data point with all its addresses."""
        name, datum = held.point
        holding = self._reconciler.systems[name].holdings.get(datum)
        if holding is None or holding.phase is not Phase.HELD:
            return False
        if holding.verification.missing:  # the last verification found the resource gone
            return False
        if held.missing:  # the kernel lacks one of its addresses
            return False
        if held.point in self._reconciler.cluster_view.yielded:
            return False
        is_valid = self._managed.is_valid(held.assignment.addresses[0], self._clock.seconds())
        return is_valid and self._reconciler.readiness.check_quorum()

    def _rank(self, point: Point) -> OwnerRank:
        """Return this node's right to a data point; its tenure is in ms, and 0 if not held.

        The better eligibility wins, then the lower penalty, and then the longer tenure.

        A host that has lost the node's own address may be unable to answer clients, so it ranks
        last: it sends no proof, and gets one. If both hosts have, one must still give way.
        """
        name, datum = point
        eligibility = self._reconciler.eligibility
        if point in self._managed:  # a node that is not ready cannot acquire, but still serves
            state = eligibility.state_without(name, ExclusionCause.NOT_READY)
        else:
            state = eligibility.state(name)
        if state is EligibilityState.RETURNED:
            state = EligibilityState.FIT  # a pending failback is no reason to move a VIP
        penalty = self._reconciler.cluster_view.penalty(self._view.current.config.id, name)
        if not self._has_own_address():
            advantage = EligibilityState.EXCLUDED - state  # decides between two such hosts
            penalty = HIGHEST_PENALTY - advantage
            state = EligibilityState.EXCLUDED
        holding = self._reconciler.systems[name].holdings.get(datum)
        if holding is None or point not in self._managed:
            tenure = 0
        elif holding.claim.taken is None:  # no time of acquisition: adopted from the previous run
            tenure = LONGEST_TENURE
        else:
            held_ms = int(1000 * (self._clock.seconds() - holding.claim.taken))
            tenure = held_ms + 1  # never 0, which means not held
        return OwnerRank(state, min(penalty, HIGHEST_PENALTY), min(tenure, LONGEST_TENURE))

    def _has_expired(self, challenge: _Challenge) -> bool:
        return self._clock.seconds() - challenge.sent > self._view.current.config.ping_timeout

    def _discard(self, is_void: Callable[[_Challenge], bool]) -> None:
        for nonce, challenge in list(self._challenges.items()):
            if is_void(challenge):
                del self._challenges[nonce]

    def _read(self, data: bytes, interface: str, assignment: Assignment) -> ProofToken | None:
        """Return the token if the peer has signed it for these addresses, on their link."""
        if interface != assignment.addresses[0].interface:
            return None
        return verified(data, self._keys(), self.peer, _ips(assignment))

    def _send(self, assignment: Assignment, token: ProofToken) -> None:
        data = sign(token, self._keys()[0], self._view.current.config.id, _ips(assignment))
        # A proof travels in an announcement of the VIP, and a challenge in a request for it.
        claim = token.kind == TokenKind.PROOF
        self._kernel.send_token(assignment.addresses[0], data, claim=claim).addErrback(self._failed)

    def _failed(self, failure: Failure) -> None:
        error = failure.getErrorMessage()
        if error != self._last_error:
            self._last_error = error
            _log.error(
                "cannot send to {peer} on the link of a VIP, so both nodes may hold it: {error}",
                peer=self.peer,
                error=error,
            )


def _ips(assignment: Assignment) -> list[str]:
    return [address.ip for address in assignment.addresses]
