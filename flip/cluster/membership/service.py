"""The membership service: the facade over failure detection, gossip and anti-entropy.

Higher layers read `roster`, `has_quorum` and `ready`, publish through `own`, and observe changes.

The *roster* is the gossiped state of all members. The `QuorumTracker` has this node's first-hand
evidence about them, which the `Detector` collects with probes. `Membership` creates these parts and
passes events between them; docs/internals/failure-detection.md describes the rules.

Evidence counts only within an epoch; see `flip.cluster.membership.quorum`.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from typing import Any

from twisted.application.service import Service
from twisted.internet.defer import Deferred, maybeDeferred
from twisted.internet.task import deferLater

from flip.base.log import Logger
from flip.base.observers import call_each
from flip.cluster.membership.anti_entropy import AntiEntropy
from flip.cluster.membership.confirmations import Confirmations
from flip.cluster.membership.datagram import GossipProtocol, piggyback_room
from flip.cluster.membership.detector import Detector
from flip.cluster.membership.dissemination import Dissemination, GossipBatcher
from flip.cluster.membership.exchange import Exchange
from flip.cluster.membership.health import STARTING_BACKOFF, LagMonitor, LocalHealth, lag_period
from flip.cluster.membership.member import Change, voter_names
from flip.cluster.membership.own_address import OwnAddress
from flip.cluster.membership.own_record import OwnRecord
from flip.cluster.membership.port import LARGEST, NodeSockets
from flip.cluster.membership.quorum import QuorumTracker
from flip.cluster.membership.refusals import Refusals
from flip.cluster.membership.roster import Roster
from flip.cluster.membership.sync import Sync
from flip.cluster.membership.triggered_probes import PeerSearch
from flip.cluster.membership.witness import Echo, Witnesses
from flip.cluster.wire.claims import data_digest
from flip.cluster.wire.messages import (
    FEATURES,
    INCARNATIONS,
    Record,
    RestartState,
    Status,
)
from flip.cluster.wire.seal import PROTOCOL_VERSION, Seal
from flip.config import Config
from flip.config.quorum import OPERATOR
from flip.config.source import ConfigHolder

DEPARTURE_POLL = 0.02  # seconds

_log = Logger()


class Membership(Service):
    """The roster, this node's evidence about its peers, and its own record.

    :param reactor: provides time, UDP and TCP.
    :param seal: encrypts and decrypts packets for this run's boot ID.
    :param birth: the initial incarnation of this run.
    :param boot: the random boot ID of this run.
    :param raised: called with each new incarnation before it is published.
    :param echo: pings the witnesses, if any are configured.
    :param is_local: returns whether this host has an IP address; see `OwnAddress`.
    :ivar health: how slow this node itself is; it is unrelated to health checks.
    :ivar own: the writer of this node's record.
    """

    name = "membership"

    def __init__(
        self,
        config: Config,
        reactor: Any,
        rng: random.Random,
        seal: Seal,
        *,
        birth: int,
        boot: int,
        raised: Callable[[int], None],
        echo: Echo | None = None,
        is_local: Callable[[str], bool] | None = None,
    ) -> None:
        self.config = config
        self._active = ConfigHolder(config)  # shares `config` with detector and anti-entropy
        self._reactor = reactor
        self._rng = rng
        self._raised = raised
        self._quorum_observers: list[Callable[[], None]] = []
        self._duplicate_observers: list[Callable[[bool], None]] = []
        addresses = _addresses(config)
        self.own_address = OwnAddress(self._active, is_local, lambda: self.refusals.starting)
        barred = self.own_address.is_awaited
        self.health = LocalHealth(reactor.seconds)
        self.lag_monitor = LagMonitor(reactor, lag_period(config), self._late)
        self.roster = Roster(config.id, config.servers, config.quorum, _lists(config))
        self.witness = Witnesses.of(config, reactor, rng, echo, self.judge)
        reached = self._has_usable_witness if self.witness else None
        self.quorum_tracker = QuorumTracker(
            self.roster, config.ping_timeout, reactor.seconds, reached, barred
        )
        self.refusals = Refusals(
            config,
            reactor,
            seal,
            self.roster,
            self.quorum_tracker,
            changed=self.judge,
            reached=self._witness_replied,
            barred=barred,
        )
        self.confirmations = Confirmations(self.roster, self.quorum_tracker)
        self._seal = seal
        self._guests: tuple[str, ...] = ()
        self._dissemination = Dissemination(
            self.roster, self._room(config, config.max_packet), rng, self._room(config, LARGEST)
        )
        self.protocol = GossipProtocol(
            reactor, seal, self.roster, self._dissemination, addresses, barred
        )
        self._exchange = Exchange(
            reactor,
            rng,
            self.protocol,
            self.roster,
            self.quorum_tracker,
            config.ping_timeout,
            keeps_up=lambda: self.health.keeps_up,
            # The detector needs the exchange, so it does not exist yet.
            asked_about=lambda member: self.detector.asked_about(member),
            heard_from=lambda member: self.detector.heard_from(member),
            acked=self._acked,
            pinged=self._pinged,
        )
        self.detector = Detector(
            reactor,
            rng,
            self.roster,
            self.quorum_tracker,
            self.health,
            self._exchange,
            config=self._active,
            judged=self.judge,
            ask_witness=self.witness.ask if self.witness else None,
            shifted=self.lag_monitor.align,
        )
        self.sync = Sync(
            reactor,  # as the clock
            reactor,  # for TCP
            rng,
            seal,
            self.roster,
            addresses,
            reachable=self.detector.expects_answer,
            learnt=self._synced,
            dropped=self.protocol.drop,
            barred=barred,
        )
        self.sync.yields = self.refusals.yields_to
        self.sync.obstacle = self.protocol.second_path.tcp_obstacle
        self._sockets = NodeSockets(reactor, self.protocol, self.sync)
        self._anti_entropy = AntiEntropy(
            self._active,
            reactor,
            rng,
            self.roster,
            self.quorum_tracker,
            self.health,
            digests=self.protocol,
            exchanges=self.sync,
            begin=self._exchange_states,
            probe=self.detector.probe_soon,
        )
        self._pushed: dict[str, Record] = {}  # by peer: the last own record that needed TCP
        self.push = GossipBatcher(reactor, rng, self.roster, self._push_to, self.backoff)
        self._search = PeerSearch(reactor, self.detector.ping_unreachable)
        self.roster.subscribe(self._changed)
        # This comes last: it publishes the first record, to which the parts above react.
        self.own = OwnRecord(
            self.roster,
            _first_record(config, birth, boot),
            _data(config),
            published=self.push_soon,
            raised=self._own_raised,
            duplicate_found=self._duplicate_found,
            names=_names(config),
            fits=self._dissemination.fits,
        )

    @property
    def has_quorum(self) -> bool:
        """True if this node has quorum, counting itself (R1)."""
        return self.quorum_tracker.has_quorum

    @property
    def ready(self) -> bool:
        """True if this node is ready: it has quorum and has finished the initial sync."""
        return self.quorum_tracker.ready

    def backoff(self) -> float:
        """Return the seconds over which a node of a large cluster coalesces its work, or 0."""
        return STARTING_BACKOFF if self.quorum_tracker.starting else self.health.backoff

    def check_stall(self) -> None:
        """Check for a stall, so that the caller does not act on stale state."""
        self.lag_monitor.check()

    def on_quorum_change(self, observer: Callable[[], None]) -> None:
        """Call `observer` whenever `has_quorum` or `ready` changes."""
        self._quorum_observers.append(observer)

    def on_voted_down(self, observer: Callable[[], None]) -> None:
        """Call `observer` as soon as this node learns that it was voted down."""
        self.roster.on_voted_down(observer)

    def on_duplicate(self, observer: Callable[[bool], None]) -> None:
        """Call `observer` on a duplicate node ID, with whether this process started later."""
        self._duplicate_observers.append(observer)

    def listen(self) -> None:
        """Open the sockets; raise `CannotListen` if the address is not local or the port in use."""
        self._sockets.listen(self.config)

    async def move(self, config: Config) -> None:
        """Rebind the sockets for a new configuration; the caller must then call `switch`.

        :raises CannotListen: the new address cannot be bound; the previous one is restored.
        """
        await self._sockets.move(self.config, config)

    @property
    def knows_all_owners(self) -> bool:
        """Whether this node has quorum, or lacks only peers that have stopped gracefully."""
        missing = {*self.quorum_tracker.unreachable()}
        return self.has_quorum or (bool(missing) and missing <= self.roster.left)

    def admit(
        self,
        guests: Collection[str],
        addresses: Mapping[str, tuple[str, int]] = frozendict(),
        revoked: Sequence[bytes] = (),
    ) -> None:
        """Allow consensus requests to and from `guests`, which are nodes that are not members.

        :param addresses: the addresses of the guests that this node may contact.
        :param revoked: former cluster keys; a peer that uses one is notified that it was revoked.
        """
        self._guests = tuple(guests)
        self.sync.guests = addresses
        self._seal.admit(self.config.servers, self._guests)
        self._seal.revoked = revoked

    def switch(self, config: Config, keys: Sequence[bytes], echo: Echo | None) -> None:
        """Apply a new configuration; the caller must then call `switched`.

        Sockets are kept, as are the running probes of remaining members and the evidence on them.
        """
        before = self.config
        self.config = config
        self._seal.switch(keys, config.servers, self._guests)
        # The parts below read the new members from the roster, so it switches first. The
        # detector sends probes, so it follows the parts that have the addresses and the timeout.
        self.roster.switch(config.servers, config.quorum, _lists(config))
        if config.witness != before.witness:
            self._replace_witnesses(config, echo)
        witness = self.witness
        self.quorum_tracker.switch(
            config.ping_timeout, self._has_usable_witness if witness else None
        )
        self.refusals.switch(config)
        self.confirmations.switch()
        self._dissemination.switch(
            self._room(config, config.max_packet), self._room(config, LARGEST)
        )
        addresses = _addresses(config)
        self.protocol.switch(addresses)
        self.sync.switch(addresses)
        self._exchange.switch(config.ping_timeout)
        self._active.current = config
        self.detector.switch(ask_witness=witness.ask if witness else None)
        self.lag_monitor.switch(lag_period(config))

    def switched(self) -> None:
        """Notify observers and peers, once the whole node has applied the new configuration."""
        config = self.config
        self.roster.switched()
        self.own.switch(_data(config), config.digest, config.config_version, _names(config))
        self.judge()

    def _replace_witnesses(self, config: Config, echo: Echo | None) -> None:
        former = self.witness
        self.witness = Witnesses.of(config, self._reactor, self._rng, echo, self.judge)
        if former is not None:
            former.stop()
            if self.witness is not None:
                self.witness.inherit(former)
        if self.witness is not None and self.running:
            self.witness.start()

    def keys(self) -> Sequence[bytes]:
        """Return the accepted cluster keys; the first is in use."""
        return self._seal.keys

    def ask_witness(self, since: float) -> bool:
        """Return whether a witness has answered a ping sent since `since`; if not, ping again."""
        reached = self._witness_replied(since)
        if not reached and self.witness is not None and not self.witness.missing:
            self.witness.ask()
        return reached

    def _has_usable_witness(self, since: float) -> bool:
        usable = self.config.witness_counts and not self.refusals.blocks_witness
        return usable and self._witness_replied(since)

    def _witness_replied(self, since: float) -> bool:
        return self.witness is not None and self.witness.reached(since)

    def _room(self, config: Config, packet_size: int) -> int:
        return piggyback_room(packet_size, self._seal.overhead, config.servers)

    def startService(self) -> None:
        """Start failure detection."""
        super().startService()
        self.quorum_tracker.begin_epoch()
        self.lag_monitor.start()
        if self.witness is not None:
            self.witness.start()
        self.detector.start()
        self.refusals.start()
        self.judge()

    def stopService(self) -> Deferred[None]:
        """Stop all traffic and close the sockets."""
        return Deferred.fromCoroutine(self._stop())

    async def _deliver_departure(self) -> None:
        """Wait briefly for a last record that needs TCP, or peers would vote this node down."""
        record = self.own.record
        if record.status == Status.LEFT and record in self._pushed.values():
            deadline = self._reactor.seconds() + self.config.ping_timeout
            while self.sync.busy and self._reactor.seconds() < deadline:
                await deferLater(self._reactor, DEPARTURE_POLL)

    async def _stop(self) -> None:
        await self._deliver_departure()
        await maybeDeferred(super().stopService)
        self.push.stop()
        self.lag_monitor.stop()
        self.detector.stop()
        if self.witness is not None:
            self.witness.stop()
        self._search.stop()
        self.refusals.stop()
        self._exchange.stop()
        self.sync.stop()
        self.protocol.mute = True
        await self._sockets.close()

    def confirm_down(self, ids: Iterable[str]) -> None:
        """Mark members as down on an operator's confirmation, until they return.

        :raises CannotConfirm: a member cannot be confirmed down; nothing was changed.
        """
        self.confirmations.confirm(ids)
        self.judge()

    def push_soon(self, concerned: frozenset[str], *, relayed: bool = False) -> None:
        """Push queued updates to `concerned` and a few random peers, ahead of the next probe."""
        if self.running:
            self.push.soon(concerned, relayed=relayed)

    def consult(self, member: str) -> Deferred[object]:
        """Wait until `member` has this node's current record; see `Exchange.consult`."""
        return self._exchange.consult(member)

    def push_to_all(self) -> None:
        """Push queued updates to every peer immediately."""
        for peer in self.roster.others:
            self._push_to(peer)

    def _push_to(self, peer: str) -> None:
        """Send the queued updates, and an oversized own record over TCP too: fragments may drop."""
        self.protocol.gossip(peer)
        if self._dissemination.about(self.roster.me) is not None:
            return
        is_new = self._pushed.get(peer) != self.own.record
        if is_new and self._may_exchange and self.quorum_tracker.reachable.get(peer):
            self._pushed[peer] = self.own.record
            self.sync.push(peer)

    def _pinged(self, peer: str, response: int) -> int:
        self.lag_monitor.check()  # a ping that waited during a stall must not count as fresh
        return self.detector.pinged_by(peer, response)

    def _acked(self, peer: str) -> None:
        if not self.quorum_tracker.ready:
            self._anti_entropy.acked(peer)
            self.judge()

    def _synced(self, peer: str) -> None:
        self.quorum_tracker.synced(peer)
        self.protocol.reconciled(peer)
        self.judge()

    def judge(self) -> None:
        """Re-evaluate quorum and readiness, notify observers, and start any exchanges due."""
        had_quorum = self.quorum_tracker.has_quorum
        if self.quorum_tracker.judge():
            if self.quorum_tracker.has_quorum and not had_quorum:
                self.detector.probe_unacknowledged()
            call_each(self._quorum_observers)
        if self.quorum_tracker.ready:
            self.refusals.ready()
        if self.running:
            self._search.update(has_quorum=self.quorum_tracker.has_quorum)
        self._anti_entropy.start_due()

    def _exchange_states(self, peer: str) -> None:
        if self._may_exchange:
            self.sync.begin(peer)

    @property
    def _may_exchange(self) -> bool:
        # While the witness is blocked, a running peer answers no pings of this node. A peer that
        # cannot reach this node would vote it down again after each exchange.
        return bool(self.running) and not (self.protocol.mute or self.refusals.blocks_witness)

    def _late(self, stall: float) -> None:
        """Slow down after a lag, and discard all evidence after a stall longer than the timeout."""
        self.health.late(stall)
        self.detector.slow_down()
        if stall > self.config.ping_timeout:
            _log.warn(
                "this node stalled for {silence:.1f} s and its view of the cluster is stale;"
                " it will not acquire or release resources until a quorum has responded",
                silence=stall,
            )
            self.quorum_tracker.begin_epoch()
            call_each(self._quorum_observers)
            self.detector.probe_all_again()

    def _changed(self, change: Change) -> None:
        """Fetch a changed member's claims if necessary, and pass urgent changes on to peers."""
        member = self.roster[change.member]
        if member.has_malformed_claims:
            self.protocol.reject_claims(member.id, change.source)
        elif change.record is not None and change.claims is None:
            self._anti_entropy.fetch(member, change.source)
        state_changed = change.state is not change.state_before
        if change.member != self.roster.me and _is_urgent(change):
            # Only the suspect can refute a vote, but relaying hundreds to it would flood it.
            relayed = change.source != self.roster.me
            notify_suspect = bool(change.new_votes) and (state_changed or not relayed)
            concerned = frozenset((change.member,) if notify_suspect else ())
            self.push_soon(concerned, relayed=relayed)
        if state_changed:
            self.judge()

    def _own_raised(self, incarnation: int, voters: frozenset[str]) -> None:
        self._raised(incarnation)
        if voters - {OPERATOR}:
            self.health.worsen(f"suspected by {', '.join(voter_names(voters))}")

    def _duplicate_found(self, started_later: bool) -> None:
        if started_later:
            self.protocol.mute = True
            self.sync.stop()
        call_each(self._duplicate_observers, started_later)


def _first_record(config: Config, birth: int, boot: int) -> Record:
    """Return the record with which a run joins the cluster."""
    # A faulty peer may have driven the journal's incarnation up to the limit.
    incarnation = min(birth, INCARNATIONS - 1)
    return Record(
        member=config.id,
        incarnation=incarnation,
        version=0,
        status=Status.JOINING,
        birth=incarnation,
        boot=boot,
        config_digest=config.digest,
        config_version=config.config_version,
        protocol=PROTOCOL_VERSION,
        restart=RestartState.SUPPORTED.value,
        features=FEATURES,
    )


def _is_urgent(change: Change) -> bool:
    """Return whether a change is pushed to peers at once, instead of riding on the next probes."""
    if change.state is not change.state_before or change.new_votes:
        return True
    record = change.record
    before = change.record_before
    if record is None or record is before:
        return False
    return before is None or _urgent_fields(record) != _urgent_fields(before)


def _urgent_fields(record: Record) -> tuple[object, ...]:
    """Return the record fields whose changes are relayed at once; claims are not among them."""
    eligibility = record.ineligible, record.standings
    return record.incarnation, record.status, eligibility, record.config_digest


def _data(config: Config) -> dict[str, tuple[str, ...]]:
    return {name: system.data for name, system in config.systems.items()}


def _names(config: Config) -> dict[str, tuple[str, ...]]:
    """Return each system's data points, followed by the other members of its groups."""
    names = _data(config)
    for name, system in config.systems.items():
        if system.special:
            members = {member for point in system.special.values() for member in point.members}
            names[name] += tuple(sorted(members.difference(system.data)))
    return names


def _lists(config: Config) -> dict[bytes, tuple[str, ...]]:
    """Return the data lists with which this configuration can decode claims, by digest."""
    lists = dict.fromkeys((*_names(config).values(), *_data(config).values()))
    return {data_digest(points): points for points in lists}


def _addresses(config: Config) -> dict[str, tuple[str, int]]:
    return {id: (server.ip, server.port) for id, server in config.servers.items()}
