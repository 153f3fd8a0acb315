"""Tests for `flip.cluster.membership.sync`."""

from __future__ import annotations

import random
from typing import Any

from hamcrest import (
    assert_that,
    contains_exactly,
    contains_string,
    empty,
    equal_to,
    has_length,
    has_properties,
    instance_of,
    less_than_or_equal_to,
)
from twisted.internet.address import IPv4Address
from twisted.internet.error import (
    ConnectError,
    ConnectionDone,
    ConnectionRefusedError,
    TimeoutError,
)
from twisted.internet.testing import MemoryReactorClock
from twisted.logger import LogLevel, capturedLogs
from twisted.python.failure import Failure
from twisted.trial.unittest import SynchronousTestCase

import flip.cluster.membership.sync
from flip.cluster.membership.sync import (
    CHUNK,
    CONNECTIONS,
    JOIN_GRACE,
    LARGEST,
    MORE,
    TIME_LIMIT,
    Sync,
    SyncProtocol,
)
from flip.cluster.wire.claims import Phase, data_digest
from flip.cluster.wire.messages import (
    Ballot,
    ConsensusRequest,
    RequestType,
    SyncRequest,
    SyncResponse,
    Update,
    decode_sync,
    encode,
)
from flip.cluster.wire.seal import Seal, Transport
from flip.errors import (
    MalformedPacket,
    SyncFailed,
    TooManyConnections,
    UnauthenticPacket,
    WireError,
)
from tests.support.matchers import not_
from tests.unit.cluster.membership.samples import record, roster, with_claims
from tests.unit.cluster.membership.streams import Wire, framed

IDS = ("a", "b", "c")
ADDRESSES = {id: (f"10.0.0.{at}", 2200) for at, id in enumerate(IDS, 1)}
KEY = bytes(32)


class Peer:
    """One end of a sync: a roster and its `Sync`, on a separate reactor."""

    def __init__(self, id: str, *, key: bytes = KEY, boot: int = 1) -> None:
        self.reactor = MemoryReactorClock()
        self.roster = roster(id, IDS)
        self.roster.merge((Update(id, record(id), b""),), id)
        self.seal = Seal((key,), id, boot, IDS)
        self.silent: set[str] = set()
        self.learnt: list[str] = []
        self.dropped: list[tuple[WireError, tuple[str, int]]] = []
        self.sync = Sync(
            self.reactor,
            self.reactor,
            random.Random(boot),
            self.seal,
            self.roster,
            ADDRESSES,
            reachable=lambda id: id not in self.silent,
            learnt=self.learnt.append,
            dropped=lambda error, address: self.dropped.append((error, address)),
        )

    def accept(self, host: str = "10.0.0.2") -> tuple[SyncProtocol | None, Wire]:
        """Simulate an incoming connection."""
        wire = Wire()
        protocol = self.sync.buildProtocol(IPv4Address("TCP", host, 4711))
        if protocol is not None:
            wire.protocol = protocol
            protocol.makeConnection(wire)
        return protocol, wire

    def connected(self) -> tuple[SyncProtocol, Wire]:
        """Complete this node's latest connection attempt."""
        factory = self.reactor.tcpClients[-1][2]
        protocol = factory.buildProtocol(IPv4Address("TCP", "10.0.0.9", 2200))
        wire = Wire()
        wire.protocol = protocol
        protocol.makeConnection(wire)
        self.reactor.advance(0)
        return protocol, wire

    def refused(self, error: Exception | None = None) -> None:
        """Refuse this node's latest connection attempt."""
        factory = self.reactor.tcpClients[-1][2]
        connector = self.reactor.connectors[-1]
        factory.clientConnectionFailed(connector, Failure(error or ConnectionRefusedError()))
        self.reactor.advance(0)


def exchange(asking: Peer, answering: Peer) -> None:
    """Run a sync that has been started to its end."""
    client, up = asking.connected()
    server, down = answering.accept()
    assert server is not None
    while up.value() or down.value():
        for wire, other in ((up, server), (down, client)):
            data = wire.value()
            wire.clear()
            if data:
                other.dataReceived(data)
    for wire in (up, down):
        assert_that(wire.disconnecting or wire.aborting)
        wire.lose()


class SyncTestCase(SynchronousTestCase):
    """Two nodes and the captured log."""

    def setUp(self) -> None:
        self.a, self.b = Peer("a", boot=1), Peer("b", boot=2)
        self.events = self.enterContext(capturedLogs())

    def warnings(self) -> list[str]:
        """Return the warnings logged so far."""
        return [
            event["log_format"].format(**event)
            for event in self.events
            if event["log_level"] is LogLevel.warn
        ]


class ExchangeTests(SyncTestCase):
    """Anti-entropy between two nodes."""

    def test_both_nodes_learn_each_others_state(self) -> None:
        self.a.roster.merge((with_claims("c", {"ip": {"one": Phase.HELD}}),), "c")
        self.a.reactor.advance(7)
        self.a.sync.begin("b")
        exchange(self.a, self.b)
        assert_that(self.a.roster.digest, equal_to(self.b.roster.digest))
        assert_that(self.b.roster["c"].claims, equal_to({"ip": {"one": Phase.HELD}}))
        assert_that([self.a.learnt, self.b.learnt], equal_to([["b"], ["a"]]))
        assert_that(self.a.sync.last, equal_to({"b": 7}))
        assert_that([self.a.sync.errors, self.a.dropped, self.b.dropped], equal_to([{}, [], []]))

    def test_many_updates_are_merged_over_several_turns(self) -> None:
        """Probes are answered in between."""
        self.patch(flip.cluster.membership.sync, "SHARE", 1)
        self.a.roster.merge((Update("c", record("c"), b""),), "c")
        self.a.sync.begin("b")
        _, up = self.a.connected()
        server, down = self.b.accept()
        assert server is not None
        server.dataReceived(up.value())
        known = []
        for _ in range(2):
            known.append((self.b.roster["c"].record is not None, bool(down.value())))
            self.b.reactor.advance(0)
        assert_that(known, equal_to([(False, False), (True, True)]))

    def test_sync_connects_to_the_configured_address(self) -> None:
        self.a.sync.begin("b")
        host, port, *_ = self.a.reactor.tcpClients[0]
        assert_that((host, port), equal_to(("10.0.0.2", 2200)))

    def test_only_one_sync_per_peer_runs_at_a_time(self) -> None:
        for _ in range(3):
            self.a.sync.begin("b")
        assert_that(self.a.reactor.tcpClients, has_length(1))
        exchange(self.a, self.b)
        self.a.sync.begin("b")
        assert_that(self.a.reactor.tcpClients, has_length(2))

    def test_claims_spanning_many_frames_are_transferred(self) -> None:
        names = {f"{n:064}": Phase.HELD for n in range(3000)}
        self.b.roster.merge((with_claims("b", {"former": names}, version=1),), "b")
        self.a.sync.begin("b")
        exchange(self.a, self.b)
        assert_that(self.a.roster["b"].claims, equal_to({"former": names}))

    def test_missing_data_list_is_fetched_by_the_next_sync(self) -> None:
        data = {"ip": ("other", "data")}
        self.b.roster.merge((with_claims("b", {"ip": {"data": Phase.HELD}}, data, version=1),), "b")
        self.b.roster.lists[self.digest(data["ip"])] = data["ip"]
        self.a.sync.begin("b")
        exchange(self.a, self.b)
        assert_that(self.a.roster["b"].claims, equal_to(None))
        self.a.sync.begin("b")
        exchange(self.a, self.b)
        assert_that(self.a.roster["b"].claims, equal_to({"ip": {"data": Phase.HELD}}))
        assert_that(self.a.roster.missing_lists, empty())

    def test_unrequested_lists_are_not_stored_nor_unknown_ones_served(self) -> None:
        before = dict(self.a.roster.lists)
        self.a.sync.begin("b")
        client, up = self.a.connected()
        asked = self.opened(up)
        points = [(str(n),) for n in range(100)]
        lists: dict[bytes, tuple[str, ...]] = {self.digest(point): point for point in points}
        answer = encode(SyncResponse(5, asked.nonce, (), lists))
        client.dataReceived(framed(self.b.seal.seal(b"\0" + answer, Transport.TCP)))
        assert_that(self.a.learnt, equal_to(["b"]))
        assert_that(self.a.roster.lists, equal_to(before))
        server, down = self.b.accept()
        assert server is not None
        request = encode(SyncRequest(5, 1, (), tuple(lists)))
        server.dataReceived(framed(self.a.seal.seal(b"\0" + request, Transport.TCP)))
        assert_that(self.opened(down), has_properties(nonce=1, lists={}))

    def opened(self, wire: Wire) -> Any:
        """Decrypt and return the only message on a transport."""
        seal = Seal((KEY,), "c", 3, IDS)
        return decode_sync(seal.unseal(wire.value()[4:], Transport.TCP).payload[1:])

    def digest(self, points: tuple[str, ...]) -> bytes:
        """Return the digest of a data list."""
        return data_digest(points)


class FailureTests(SyncTestCase):
    """A failed sync is logged once per peer and reason, and shown in the status."""

    def test_refused_connection_is_logged_once_with_a_firewall_hint(self) -> None:
        for _ in range(3):
            self.a.sync.begin("b")
            self.a.refused()
        assert_that(self.a.sync.errors["b"], contains_string("refused"))
        assert_that(self.warnings(), has_length(1))
        assert_that(self.warnings()[0], contains_string("firewall"))
        self.a.sync.begin("b")
        exchange(self.a, self.b)
        assert_that(self.a.sync.errors, equal_to({}))

    def test_connection_that_firewalld_rejects_is_described_plainly(self) -> None:
        self.a.sync.begin("b")
        self.a.refused(ConnectError(string=Failure(ConnectionDone())))
        assert_that(self.a.sync.errors["b"], equal_to("The connection attempt was rejected"))

    def test_connection_that_a_firewall_drops_is_described_plainly(self) -> None:
        self.a.sync.begin("b")
        self.a.refused(TimeoutError())
        assert_that(self.a.sync.errors["b"], equal_to("The connection attempt timed out"))

    def test_request_to_an_unknown_node_fails(self) -> None:
        """A node that has just joined may contact this one before this one knows its address."""
        request = ConsensusRequest(0, 0, RequestType.TELL, 1, Ballot(0, 0, ""))
        self.failureResultOf(Peer("a").sync.ask("d", request), SyncFailed)

    def test_failure_with_an_unreachable_peer_is_not_reported(self) -> None:
        self.a.silent.add("b")
        self.a.sync.begin("b")
        self.a.refused()
        assert_that([self.a.sync.errors, self.warnings()], equal_to([{}, []]))

    def test_peer_that_accepts_but_never_responds_times_out(self) -> None:
        self.a.sync.begin("b")
        self.a.connected()
        self.a.reactor.advance(TIME_LIMIT)
        assert_that(self.a.sync.errors["b"], contains_string("10 s"))
        assert_that(self.a.learnt, empty())

    def test_disconnect_before_the_response_is_an_error(self) -> None:
        self.a.sync.begin("b")
        _, wire = self.a.connected()
        wire.lose()
        assert_that(self.a.sync.errors["b"], contains_string("closed cleanly"))

    def test_wrong_key_is_counted_on_both_sides_without_a_firewall_hint(self) -> None:
        other = Peer("b", key=bytes([1]) * 32)
        self.a.sync.begin("b")
        client, up = self.a.connected()
        server, _ = other.accept()
        assert server is not None
        server.dataReceived(up.value())
        assert_that(other.dropped, has_length(1))
        assert_that(
            other.dropped[0],
            contains_exactly(instance_of(UnauthenticPacket), equal_to(("10.0.0.2", 4711))),
        )
        server.send(SyncResponse(1, 1))
        client.dataReceived(framed(other.seal.seal(b"\0", Transport.TCP)))
        assert_that(
            self.a.dropped[0],
            contains_exactly(instance_of(UnauthenticPacket), equal_to(ADDRESSES["b"])),
        )
        assert_that(self.warnings()[0], not_(contains_string("firewall")))

    def test_response_from_the_wrong_peer_or_to_another_request_is_refused(self) -> None:
        for boot, answering, message in (
            (7, "c", None),
            (8, "b", SyncResponse(5, 0)),
            (9, "b", SyncRequest(5, 1)),
        ):
            peer = Peer(answering, boot=boot)
            self.a.sync.begin("b")
            client, up = self.a.connected()
            server, down = peer.accept()
            assert server is not None
            if message is None:
                server.dataReceived(up.value())
            else:
                server.send(message)
            client.dataReceived(down.value())
            assert_that(self.a.sync.errors["b"], contains_string("not match"))
            assert_that(up.disconnecting, equal_to(True))
            assert_that(self.a.learnt, empty())

    def test_unsolicited_response_aborts_the_connection(self) -> None:
        server, wire = self.b.accept()
        assert server is not None
        server.dataReceived(
            framed(self.a.seal.seal(b"\0" + encode(SyncResponse(1, 1)), Transport.TCP))
        )
        assert_that(self.b.dropped[0][0], instance_of(MalformedPacket))
        assert_that(wire.aborting, equal_to(True))
        assert_that(self.b.learnt, empty())

    def test_endless_message_is_aborted_at_the_size_limit(self) -> None:
        server, wire = self.b.accept()
        assert server is not None
        for _ in range(LARGEST // CHUNK + 1):
            assert_that(wire.aborting, equal_to(False))
            server.dataReceived(framed(self.a.seal.seal(MORE + bytes(CHUNK), Transport.TCP)))
        assert_that(str(self.b.dropped[0][0]), contains_string(str(LARGEST)))
        assert_that(wire.aborting, equal_to(True))

    def test_process_with_the_same_id_is_answered_but_not_counted_as_a_peer(self) -> None:
        duplicate = Peer("b", boot=9)
        server, wire = self.b.accept()
        assert server is not None
        request = SyncRequest(5, 1, (duplicate.roster["b"].update,))
        server.dataReceived(framed(duplicate.seal.seal(b"\0" + encode(request), Transport.TCP)))
        assert_that(wire.value(), not_(empty()))
        assert_that(self.b.learnt, empty())

    def test_exception_while_merging_is_logged_and_ends_the_sync(self) -> None:

        def merge(updates: Any, source: str) -> None:
            raise ZeroDivisionError

        self.patch(self.a.roster, "merge", merge)
        self.a.sync.begin("b")
        exchange(self.a, self.b)
        assert_that(self.flushLoggedErrors(ZeroDivisionError), has_length(1))
        self.a.sync.begin("b")
        assert_that(self.a.reactor.tcpClients, has_length(2))

    def test_observer_exception_is_logged_and_ends_the_sync(self) -> None:
        self.patch(self.a.sync, "_learnt", lambda peer: 1 // 0)
        self.a.sync.begin("b")
        exchange(self.a, self.b)
        assert_that(self.flushLoggedErrors(ZeroDivisionError), has_length(1))
        self.a.sync.begin("b")
        assert_that(self.a.reactor.tcpClients, has_length(2))


class ConnectionsTests(SyncTestCase):
    """The limit on incoming connections."""

    def test_unauthenticated_connections_do_not_starve_members(self) -> None:
        unauthenticated = [self.b.accept("192.0.2.1") for _ in range(3 * CONNECTIONS)]
        self.a.sync.begin("b")
        exchange(self.a, self.b)
        assert_that(self.b.learnt, equal_to(["a"]))
        assert_that(
            [wire.aborting for _, wire in unauthenticated].count(False), equal_to(CONNECTIONS - 1)
        )
        assert_that(unauthenticated[0][1].aborting, equal_to(True))
        assert_that(unauthenticated[-1][1].aborting, equal_to(False))
        assert_that(
            self.b.dropped[0],
            contains_exactly(instance_of(TooManyConnections), equal_to(("192.0.2.1", 4711))),
        )

    def test_authenticated_connection_is_not_evicted(self) -> None:
        member, wire = self.b.accept()
        assert member is not None
        member.dataReceived(framed(self.a.seal.seal(MORE + b"x", Transport.TCP)))
        for _ in range(3 * CONNECTIONS):
            self.b.accept("192.0.2.1")
        assert_that(wire.aborting, equal_to(False))

    def test_connection_is_refused_when_members_hold_all_slots(self) -> None:
        for boot in range(CONNECTIONS):
            member, _ = self.b.accept()
            assert member is not None
            run = Seal((KEY,), "a", 100 + boot, IDS)
            member.dataReceived(framed(run.seal(MORE + b"x", Transport.TCP)))
        refused, _ = self.b.accept()
        assert_that(refused, equal_to(None))
        assert_that(len(self.b.sync._accepted), less_than_or_equal_to(CONNECTIONS))

    def test_closed_and_timed_out_connections_free_their_slots(self) -> None:
        for _ in range(CONNECTIONS):
            _, wire = self.b.accept()
            wire.lose()
        for _ in range(CONNECTIONS):
            self.b.accept()
        self.b.reactor.advance(TIME_LIMIT)
        assert_that(self.b.sync._accepted, empty())
        assert_that(self.b.dropped, empty())

    def test_stop_aborts_all_syncs_quietly_and_allows_no_new_ones(self) -> None:
        self.a.sync.begin("b")
        _, asking = self.a.connected()
        self.a.sync.begin("c")
        _, asked = self.a.accept()
        self.a.sync.stop()
        assert_that([asking.aborting, asked.aborting], equal_to([True, True]))
        self.a.sync.begin("b")
        assert_that(self.a.reactor.tcpClients, has_length(2))
        assert_that(self.a.accept()[0], equal_to(None))
        assert_that([self.a.sync.errors, self.warnings()], equal_to([{}, []]))
        assert_that(self.a.reactor.getDelayedCalls(), empty())


class CancellationTests(SynchronousTestCase):
    def test_cancellation_just_after_connecting_leaves_no_unhandled_error(self) -> None:
        """Twisted delivers the protocol one iteration after it has connected."""
        peer = Peer("a")
        peer.sync.begin("b")
        factory = peer.reactor.tcpClients[-1][2]
        protocol = factory.buildProtocol(IPv4Address("TCP", "10.0.0.2", 2200))
        protocol.makeConnection(Wire())
        peer.sync.switch({"a": ADDRESSES["a"]})
        protocol.connectionLost()
        self.successResultOf(protocol.message)


class JoinGraceTests(SynchronousTestCase):
    """The peer b has closed one connection."""

    def setUp(self) -> None:
        self.a = Peer("a")
        self.error_if_closed_after(0)

    def error_if_closed_after(self, seconds: float) -> str | None:
        self.a.reactor.advance(seconds)
        self.a.sync.begin("b")
        protocol, _ = self.a.connected()
        protocol.connectionLost(Failure(ConnectionDone()))
        return self.a.sync.reported_error("b")

    def test_error_is_reported_from_the_end_of_the_grace_period(self) -> None:
        assert_that(self.error_if_closed_after(JOIN_GRACE - 1), equal_to(None))
        assert_that(self.error_if_closed_after(1), contains_string("closed"))
        self.a.sync.switch(ADDRESSES)
        assert_that(self.error_if_closed_after(1), contains_string("closed"))

    def test_refused_connection_is_reported_at_once(self) -> None:
        self.a.sync.begin("b")
        self.a.refused()
        assert_that(self.a.sync.reported_error("b"), contains_string("refused"))

    def test_late_admission_begins_the_grace_period_again(self) -> None:
        self.a.reactor.advance(JOIN_GRACE)
        self.a.sync.switch(ADDRESSES)
        assert_that(self.error_if_closed_after(1), equal_to(None))
