"""Fakes for testing the reconciler's parts: peers, membership, hooks and the lease transport."""

from __future__ import annotations

import random
from collections.abc import Callable
from pathlib import Path
from types import SimpleNamespace
from typing import Any

from twisted.internet.defer import Deferred, succeed
from twisted.internet.task import Clock

from flip.cluster.journal.disk import StateDirectory
from flip.cluster.journal.journal import Journal
from flip.cluster.leases.claim_numbers import ClaimNumberSource
from flip.cluster.leases.lease_client import LeaseClient
from flip.cluster.leases.transport import LeaseTransport
from flip.cluster.membership.health import LocalHealth
from flip.cluster.membership.member import Claims
from flip.cluster.membership.own_record import OwnRecord
from flip.cluster.membership.quorum import QuorumTracker
from flip.cluster.membership.roster import Roster
from flip.cluster.wire.claims import claims_hash, data_digest, encode_claims
from flip.cluster.wire.eligibility import EligibilityState
from flip.cluster.wire.messages import FEATURES, Datagram, GrantMessage, Record, Status, Update
from flip.config import Config
from flip.errors import HookFailed
from flip.guard.interface import Guard
from flip.process.programs.call import Hook, HookCall, HookResult
from tests.support.configuration import DIGEST

NOON = 1_700_049_600.0  # 2023-11-15, 12:00:00 UTC
HOOKS = {event: Hook(event, (f"/hooks/{event}",)) for event in ("alive", "down")}


def roster_of(config: Config) -> Roster:
    """Return a roster for a configuration, without any records."""
    lists = {data_digest(system.data): system.data for system in config.systems.values()}
    return Roster(config.id, config.servers, config.quorum, lists)


class FakePeers:
    """Writes the other members' records into a roster, as gossip would."""

    def __init__(self, config: Config, roster: Roster) -> None:
        self._data = {name: system.data for name, system in config.systems.items()}
        self._roster = roster
        self._versions: dict[str, int] = {}

    def publish(
        self,
        member: str,
        claims: Claims | None = None,
        *,
        status: Status = Status.ACTIVE,
        incarnation: int = 1,
        ineligible: tuple[str, ...] = (),
        state: EligibilityState = EligibilityState.FAILING,
        standings: bytes = b"",
        digest: bytes = DIGEST,
        config_version: int = 0,
        boot: int = 1,
        hidden: bool = False,
        unheard: int = 0,
        **fields: object,
    ) -> None:
        """Publish a new record for a member.

        :param state: the reason why it is not eligible.
        :param standings: the same in encoded form, with causes and penalties.
        :param hidden: whether the claims themselves have not arrived.
        :param unheard: the number of preceding records that were missed.
        :param fields: further fields of the record.
        """
        version = self._versions[member] = self._versions.get(member, 0) + unheard + 1
        body = encode_claims(claims or {}, self._data)
        record = Record(
            member,
            incarnation,
            version,
            status,
            birth=1,
            features=FEATURES,
            boot=boot,
            config_digest=digest,
            config_version=config_version,
            claims_hash=claims_hash(body),
            ineligible=ineligible,
            standings=standings or bytes([state] * len(ineligible)),
            **fields,
        )
        self._roster.merge((Update(member, record, None if hidden else body),), member)

    def accuse(self, member: str, *voters: str, incarnation: int = 1) -> None:
        """Cast failure votes against a member."""
        self._roster.accuse(member, incarnation, voters)


class Hooks:
    """A runner whose hooks end when the test says so.

    :ivar started: every hook that was started, as "event datum".
    :ivar calls: the calls behind them.
    """

    def __init__(self) -> None:
        self.started: list[str] = []
        self.calls: list[HookCall] = []
        self.running: dict[tuple[str, str], Deferred[HookResult]] = {}

    def run(self, call: HookCall) -> Deferred[HookResult]:
        point = call.system, call.datum
        assert point not in self.running, f"two hooks of {point} at once"
        self.calls.append(call)
        self.started.append(f"{call.event} {call.datum}")

        def killed(_: object) -> None:
            del self.running[point]

        self.running[point] = Deferred(killed)
        return self.running[point]

    def take_started(self) -> list[str]:
        """Return the hooks started since the last call."""
        started, self.started = self.started, []
        return started

    def succeed(self, datum: str, system: str = "ip") -> None:
        self.running.pop((system, datum)).callback(HookResult(0.01))

    def fail(self, datum: str, system: str = "ip", status: int = 1) -> None:
        failure = HookFailed(f"(exit status {status})", exit_status=status)
        self.running.pop((system, datum)).errback(failure)


class Wire:
    """A `LeaseChannel` that records sent messages and dispatches received ones."""

    def __init__(self) -> None:
        self.answers: dict[type[Datagram], Callable[[str, Any], None]] = {}
        self.sent: list[tuple[str, GrantMessage]] = []

    def grant(self, peer: str, message: GrantMessage) -> None:
        self.sent.append((peer, message))

    def take_sent(self) -> list[tuple[str, GrantMessage]]:
        """Return the messages sent since the last call."""
        sent, self.sent = self.sent, []
        return sent

    def deliver(self, sender: str, message: GrantMessage) -> None:
        """Deliver a message."""
        self.answers[type(message)](sender, message)

    def post(self, me: str = "me", room: int = 1100) -> LeaseTransport:
        """Return a lease transport that uses this fake."""
        return LeaseTransport(me, self, room)


def make_lease_client(
    config: Config, clock: Clock, wire: Wire, guard: Guard | None = None
) -> LeaseClient:
    """Return this node's lease client, with a wall clock that follows `clock`."""
    rng = random.Random(1)
    return LeaseClient(
        config,
        clock,
        rng,
        wire.post(),
        ClaimNumberSource(5, rng, lambda generation: None),
        {} if guard is None else dict.fromkeys(config.me.systems, guard),
        wall=lambda: NOON + clock.seconds(),
        note=lambda kind, text, about: None,
    )


def open_journal(directory: Path, clock: Clock) -> Journal:
    """Open a state database on the test's clock."""
    journal = Journal(StateDirectory(directory), now=lambda: NOON + clock.seconds())
    journal.open()
    return journal


def phases(journal: Journal) -> dict[str, str]:
    """Return the recorded phase of each data point."""
    return {held.datum: held.phase.name for held in journal.held()}


class FakeMembership:
    """A `ClusterMembership` with a real roster and own record, without a network.

    :ivar pushes: the number of pushes to all peers.
    """

    def __init__(self, config: Config) -> None:
        self.has_quorum = self.ready = False
        self.roster = roster_of(config)
        self.quorum_tracker = QuorumTracker(self.roster, config.ping_timeout, lambda: 0.0)
        self.quorum_tracker.reachable.update(dict.fromkeys(self.roster.others, True))
        self.health = LocalHealth(lambda: 0.0)
        self.detector = SimpleNamespace(monitors=lambda id: False)
        self.lag_monitor = SimpleNamespace(is_late=False)
        self.concerned: list[str] = []
        self.pushes = 0
        self._quorum_observers: list[Callable[[], None]] = []
        record = Record("me", 5, 0, Status.JOINING, 5, 9, config.digest, config.config_version)
        self.own = OwnRecord(
            self.roster,
            record,
            {name: system.data for name, system in config.systems.items()},
            published=self.concerned.extend,
            raised=lambda incarnation, voters: None,
            duplicate_found=lambda younger: None,
        )

    def backoff(self) -> float:
        return self.health.backoff

    def check_stall(self) -> None:
        """Do nothing, because this fake never stalls."""

    def push_to_all(self) -> None:
        self.pushes += 1

    def push_soon(self, concerned: frozenset[str]) -> None:
        self.concerned.extend(sorted(concerned))

    def consult(self, member: str) -> Deferred[object]:
        """Succeed at once."""
        return succeed(None)

    @property
    def knows_all_owners(self):
        return self.has_quorum

    def on_quorum_change(self, observer: Callable[[], None]) -> None:
        self._quorum_observers.append(observer)

    def on_voted_down(self, observer: Callable[[], None]) -> None:
        self.roster.on_voted_down(observer)

    def become(self, *, has_quorum: bool, ready: bool) -> None:
        """Set the quorum state and notify the observers."""
        self.has_quorum, self.ready = has_quorum, ready
        for observer in self._quorum_observers:
            observer()

    def find_down(self) -> None:
        """Learn that all peers voted this node down."""
        self.roster.accuse("me", self.own.record.incarnation, self.roster.others)
