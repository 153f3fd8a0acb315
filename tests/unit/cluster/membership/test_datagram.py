"""Tests for `datagram`: packets from members and from unauthenticated senders."""

from __future__ import annotations

import errno
import random
from collections.abc import Callable, Iterator
from functools import partial
from itertools import count
from typing import Any

import msgspec
from hamcrest import (
    assert_that,
    contains_string,
    empty,
    equal_to,
    greater_than,
    has_entries,
    has_length,
    less_than,
    less_than_or_equal_to,
    only_contains,
    string_contains_in_order,
)
from hypothesis import given, settings
from hypothesis import strategies as st
from twisted.logger import LogLevel, capturedLogs
from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.membership.datagram import LOG_PAUSE, OFFER_PAUSE, piggyback_room
from flip.cluster.membership.dissemination import SMALL
from flip.cluster.wire.claims import Phase, claims_hash, data_digest, encode_claims
from flip.cluster.wire.messages import (
    FEATURES,
    INCARNATIONS,
    Ack,
    Datagram,
    Gossip,
    Nack,
    Ping,
    PingReq,
    Record,
    Status,
    Update,
    encode,
)
from flip.cluster.wire.seal import PROTOCOL_VERSION, Seal, Transport
from tests.support.configuration import DIGEST, config, system
from tests.support.matchers import all_of, has_item
from tests.support.samples import examples
from tests.unit.cluster.membership.stack import BIRTH, KEY, ME, PEER, Member, Node
from tests.unit.cluster.wire.samples import nonsense

SOURCE = ("192.0.2.1", 4711)

# Bytes; from this length of its ID, `largest_record` with the longest name of a system does not fit
# the smallest packet, unless its two versions have only 32 bits.
OVERSIZED_ID = 60
OVERSIZED_ID_32 = 64  # the same if they have

OWN_LIST = data_digest(system().data)

pack = msgspec.msgpack.encode


def record(member: str, incarnation: int = BIRTH, version: int = 0, **fields: Any) -> Record:
    """Return the record of an active member."""
    plain = Record(member, incarnation, version, Status.ACTIVE, BIRTH, 2, DIGEST)
    return msgspec.structs.replace(plain, **fields)


class NodeTestCase(SynchronousTestCase):
    """A node, one of its peers, and the captured log."""

    def setUp(self) -> None:
        self.node = Node(config(id="a", servers="abc"))
        self.addCleanup(self.node.stop)
        self.member = Member(self.node)
        self.traffic = self.node.protocol.traffic
        self.node.sent.clear()
        self.events = self.enterContext(capturedLogs())

    def warnings(self) -> list[str]:
        """Return the warnings logged so far."""
        return [
            event["log_format"].format(**event)
            for event in self.events
            if event["log_level"] is LogLevel.warn
        ]

    def deliver(self, packet: bytes) -> None:
        """Pass a raw datagram to the node."""
        self.node.protocol.datagramReceived(packet, SOURCE)


class PingTests(NodeTestCase):
    """A node merges the contents of a packet before it responds."""

    def test_ping_is_acked_once_at_the_configured_address(self) -> None:
        self.member.send_message(Ping(BIRTH, 0, 77))
        assert_that({address for _, address in self.node.sent}, equal_to({("10.0.0.2", 2200)}))
        acks = [message for message in self.member.receive() if isinstance(message, Ack)]
        assert_that(acks, has_length(1))
        assert_that(
            (acks[0].nonce, acks[0].target, acks[0].target_incarnation), equal_to((77, ME, BIRTH))
        )

    def test_ack_includes_the_updates_from_the_ping(self) -> None:
        self.member.send_message(Ping(BIRTH, 0, 1, (Update("c", record("c"), b"", BIRTH),)))
        ack = next(message for message in self.member.receive() if isinstance(message, Ack))
        assert_that([update.member for update in ack.updates], has_item("c"))

    def test_sender_incarnation_is_merged_from_any_packet(self) -> None:
        self.member.send_message(Gossip(BIRTH + 9, 0))
        assert_that(self.node.roster[PEER].incarnation, equal_to(BIRTH + 9))

    def test_sender_with_a_lower_incarnation_gets_its_record_once_a_second(self) -> None:
        self.member.send_message(
            Gossip(BIRTH + 9, 0, (Update(PEER, record(PEER, BIRTH + 9), b""),))
        )
        self.member.receive()
        for _ in range(5):
            self.member.send_message(Gossip(BIRTH, 0))
        replies = self.member.receive()
        assert_that(replies, has_length(1))
        assert_that(replies[0].updates[0].record, equal_to(record(PEER, BIRTH + 9)))
        self.node.reactor.advance(1.1)
        self.member.receive()
        self.member.send_message(Gossip(BIRTH, 0))
        assert_that(self.member.receive(), has_length(1))

    def test_returned_record_omits_oversized_claims(self) -> None:
        body = random.Random(0).randbytes(5000)
        own = record(PEER, BIRTH + 9, claims_hash=claims_hash(body))
        self.node.roster.merge((Update(PEER, own, body),), PEER)
        self.member.send_message(Gossip(BIRTH, 0))
        assert_that([len(packet) for packet, _ in self.node.sent], only_contains(less_than(1233)))
        assert_that(
            self.member.receive()[-1].updates[0], equal_to(Update(PEER, own, None, BIRTH + 9))
        )

    def test_packets_of_old_runs_do_not_evict_the_current_replay_window(self) -> None:
        present = self.member.seal.seal(encode(Gossip(BIRTH + 100, 0)), Transport.UDP)
        self.deliver(present)
        for boot in range(10, 20):
            Member(self.node, boot=boot).send_message(Gossip(BIRTH, 0))
        self.deliver(present)
        assert_that(self.traffic["dropped_ReplayedPacket"], equal_to(1))

    def test_peer_agrees_while_its_last_digest_matches(self) -> None:
        protocol = self.node.protocol
        self.member.send_message(Gossip(BIRTH, 1))
        began = self.node.reactor.seconds()
        assert_that([protocol.agrees(PEER), protocol.differing.get(PEER)], equal_to([False, began]))
        self.member.send_message(Gossip(BIRTH, self.node.roster.digest))
        assert_that([protocol.agrees(PEER), protocol.differing.get(PEER)], equal_to([True, None]))

    def test_large_cluster_sends_old_updates_only_to_differing_peers(self) -> None:
        ids = tuple("abcdefghijkl")
        assert_that(len(ids) - 1, greater_than(SMALL))
        self.node = Node(config(id=ids[0], servers=ids))
        self.addCleanup(self.node.stop)
        b, c = Member(self.node), Member(self.node, "c", boot=3)

        def gets_updates(digest: int) -> bool:
            b.send_message(Ping(BIRTH, digest, 7))
            return bool(b.receive()[-1].updates)

        gets_updates(1)  # makes b known to the node
        self.drain_updates(c)
        assert_that(
            [gets_updates(1), gets_updates(self.node.roster.digest)], equal_to([True, False])
        )
        self.node.roster.merge((Update("d", record("d"), b""),), "d")
        self.drain_updates(c)
        self.node.protocol.gossip(PEER)
        assert_that([gets_updates.updates for gets_updates in b.receive()], equal_to([()]))

    def drain_updates(self, member: Member) -> None:
        """Ping the node until it has no updates left to send."""
        self.node.sent.clear()
        for _ in range(100):
            member.send_message(Ping(BIRTH, self.node.roster.digest, 7))
        assert_that(member.receive()[-1].updates, empty())

    def test_process_with_the_same_id_is_received_but_not_answered(self) -> None:
        duplicate = Member(self.node, ME, boot=9)
        duplicate.send_message(Ping(BIRTH, 0, 1))
        duplicate.send_message(Ping(BIRTH - 1, 0, 2))
        assert_that(self.traffic["received"], equal_to(2))
        assert_that(self.node.sent, empty())

    def test_muted_node_only_counts_incoming_packets(self) -> None:
        self.node.protocol.mute = True
        self.member.send_message(Ping(BIRTH + 9, 0, 1))
        assert_that(self.node.sent, empty())
        assert_that(self.node.roster[PEER].incarnation, equal_to(0))
        assert_that(self.traffic, has_entries(unheard=1))


class ProtocolOneTests(NodeTestCase):
    """Datagrams in protocol 1, of which a node reads only the header."""

    PING = Ping(BIRTH, 2**63, 2**63)

    def deliver_in_version_1(self, message: Ping, sender: str = PEER) -> None:
        packet = Seal((KEY,), sender, 2, [sender]).seal(encode(message), Transport.UDP)
        self.deliver(b"\1" + packet[1:])

    def test_silent_peer_gets_only_version_2(self) -> None:
        for nonce in range(1, 4):
            self.node.protocol.ping(PEER, nonce)
        assert_that([packet[0] for packet, _ in self.node.sent], equal_to([2, 2, 2]))

    def test_fallback_ping_is_neither_answered_nor_counted_nor_logged(self) -> None:
        before = self.traffic.copy()
        self.deliver_in_version_1(Ping(1_800_000_000_000, 0, 0))
        assert_that([self.node.sent, self.warnings(), self.traffic], equal_to([[], [], before]))

    def test_any_other_packet_is_reported_and_changes_no_belief(self) -> None:
        digest = self.node.roster.digest
        self.deliver_in_version_1(self.PING)
        assert_that(self.traffic, has_entries(dropped_UnknownProtocolVersion=1))
        assert_that(self.warnings(), has_item(contains_string("version 1")))
        assert_that(self.node.roster.digest, equal_to(digest))

    def test_peer_gets_the_record_twice_at_its_configured_address(self) -> None:
        self.deliver_in_version_1(self.PING)
        assert_that({address for _, address in self.node.sent}, equal_to({("10.0.0.2", 2200)}))
        offered = [message.updates[0].record for message in self.member.receive()]
        assert_that(offered, equal_to([self.node.roster[ME].record] * 2))

    def test_flood_causes_one_offer_per_pause(self) -> None:
        for _ in range(2):
            self.node.reactor.advance(1.1 * OFFER_PAUSE)
            self.node.sent.clear()
            for _ in range(50):
                self.deliver_in_version_1(self.PING)
            assert_that(self.node.sent, has_length(2))

    def test_only_a_peer_gets_an_offer(self) -> None:
        for sender in (ME, "stranger"):
            self.deliver_in_version_1(self.PING, sender)
        assert_that(self.node.sent, empty())
        assert_that(self.traffic, has_entries(dropped_UnknownProtocolVersion=2))

    def test_muted_node_makes_no_offer(self) -> None:
        self.node.protocol.mute = True
        self.deliver_in_version_1(self.PING)
        assert_that(self.node.sent, empty())


class SendTests(NodeTestCase):
    """Socket errors."""

    def test_send_errors_are_counted_and_logged_once(self) -> None:

        tried: list[bytes] = []

        def write(packet: bytes, address: Any) -> None:
            tried.append(packet)
            raise OSError(errno.ENETUNREACH, "Network is unreachable")

        self.patch(self.node.transport, "write", write)
        for _ in range(5):
            self.member.send_message(Ping(BIRTH, 0, 1))
        assert_that(self.traffic["unsent"], equal_to(len(tried)))
        assert_that(self.warnings(), has_length(1))
        assert_that(
            self.warnings()[0],
            all_of(contains_string("b at 10.0.0.2 port 2200"), contains_string("ENETUNREACH")),
        )

    def test_receive_errors_are_counted_and_logged_once(self) -> None:
        for _ in range(3):
            self.node.protocol.receive_failed(OSError(errno.ENOMEM, "Cannot allocate memory"))
        assert_that(self.traffic["unreceived"], equal_to(3))
        assert_that(self.warnings(), has_length(1))


class InvalidPacketTests(NodeTestCase):
    """Invalid packets are dropped, counted and logged at a limited rate, and leave no state."""

    def assert_dropped(self, cause: str, *packets: bytes) -> None:
        """Assert that each packet is dropped for this cause, and nothing is sent or accepted."""
        before = self.traffic[f"dropped_{cause}"]
        self.node.sent.clear()
        for packet in packets:
            self.deliver(packet)
        assert_that(self.traffic[f"dropped_{cause}"] - before, equal_to(len(packets)))
        assert_that(self.node.sent, empty())
        assert_that(self.traffic["received"], equal_to(0))

    def test_empty_datagram_is_dropped(self) -> None:
        self.assert_dropped("MalformedPacket", b"")

    def test_truncated_packet_is_dropped(self) -> None:
        packet = self.member.seal.seal(encode(Ping(BIRTH, 0, 1)), Transport.UDP)
        self.node.sent.clear()
        for end in range(len(packet)):
            self.deliver(packet[:end])
        assert_that(self.traffic["received"], equal_to(0))
        causes = ("MalformedPacket", "UnauthenticPacket", "UnknownSender")
        assert_dropped = sum(self.traffic[f"dropped_{cause}"] for cause in causes)
        assert_that(assert_dropped, equal_to(len(packet)))

    def test_replayed_packet_is_dropped(self) -> None:
        packet = self.member.seal.seal(encode(Gossip(BIRTH, 0)), Transport.UDP)
        self.deliver(packet)
        self.deliver(packet)
        assert_that(self.traffic, has_entries(received=1, dropped_ReplayedPacket=1))

    def test_packet_with_the_wrong_key_is_dropped(self) -> None:
        forged = Member(self.node, key=bytes([1]) * 32).seal.seal(b"", Transport.UDP)
        self.assert_dropped("UnauthenticPacket", forged)

    def test_maximum_size_padded_packet_is_dropped(self) -> None:
        packet = self.member.seal.seal(b"", Transport.UDP)
        self.assert_dropped("UnauthenticPacket", packet + bytes(65_507 - len(packet)))

    def test_unknown_sender_is_dropped_and_named_in_the_log(self) -> None:
        packet = Seal((KEY,), "unknown", 5, ["unknown"]).seal(b"", Transport.UDP)
        self.assert_dropped("UnknownSender", packet)
        assert_that(self.warnings(), has_item(contains_string("'unknown'")))

    def test_reflected_own_packet_is_dropped(self) -> None:
        self.node.protocol.gossip(PEER)
        packet, _ = self.node.sent[-1]
        self.assert_dropped("ReplayedPacket", packet)

    def test_unsupported_version_is_dropped_and_logged_with_both_versions(self) -> None:
        packet = self.member.seal.seal(b"", Transport.UDP)
        self.assert_dropped("UnknownProtocolVersion", bytes([PROTOCOL_VERSION + 1]) + packet[1:])
        assert_that(
            self.warnings(),
            has_item(
                string_contains_in_order(
                    f"version {PROTOCOL_VERSION + 1}", f"supports {PROTOCOL_VERSION}"
                )
            ),
        )

    def test_own_record_announces_the_protocol_version(self) -> None:
        own = self.node.roster[ME].record
        assert own is not None
        assert_that(own.protocol, equal_to(PROTOCOL_VERSION))

    def test_flood_is_logged_once_per_pause_with_a_count(self) -> None:
        for _ in range(1000):
            self.deliver(b"rubbish")
        assert_that(self.warnings(), has_length(1))
        self.node.membership.stopService()
        self.node.reactor.advance(LOG_PAUSE)
        self.deliver(b"rubbish")
        assert_that(self.warnings(), has_length(2))
        assert_that(self.warnings()[1], contains_string("1001"))

    @settings(max_examples=50)
    @given(st.lists(st.binary(max_size=300), max_size=20))
    def test_random_bytes_do_not_grow_memory(self, packets: list[bytes]) -> None:
        for packet in packets:
            self.deliver(packet)
        before = self.node.footprint()
        for packet in packets:
            self.deliver(packet)
        assert_that(self.node.footprint() - before, less_than_or_equal_to(64))


class HostileMemberTests(NodeTestCase):
    """A member with the key may lie, but not crash a node or make it grow without bound."""

    @examples(200)
    @given(st.integers(0, 8), st.lists(nonsense, max_size=6))
    def test_arbitrary_values_are_accepted_or_counted_as_malformed(
        self, tag: int, fields: list[Any]
    ) -> None:
        known = self.traffic["received"] + self.traffic["dropped_MalformedPacket"]
        self.member.send(pack([tag, *fields]))
        counted = self.traffic["received"] + self.traffic["dropped_MalformedPacket"]
        assert_that(counted, equal_to(known + 1))
        self.assert_responsive()

    def assert_responsive(self) -> None:
        """Assert that the node still answers a ping."""
        self.member.receive()
        self.member.send_message(Ping(BIRTH, 0, 5))
        acks = [message for message in self.member.receive() if isinstance(message, Ack)]
        assert_that([ack.nonce for ack in acks], equal_to([5]))

    def test_authentic_random_payloads_are_counted_as_malformed(self) -> None:
        rng = random.Random(3)
        for length in range(200):
            self.member.send(rng.randbytes(length))
        self.assert_responsive()
        assert_that(self.traffic["dropped_MalformedPacket"], greater_than(150))

    def test_records_and_votes_of_unknown_members_are_ignored(self) -> None:
        digest = self.node.roster.digest
        self.member.send_message(
            Gossip(0, 0, (Update("x", record("x"), b""), Update("c", None, None, 5, ("x", "y"))))
        )
        assert_that(self.node.roster["c"].voters, empty())
        assert_that(self.node.roster.digest, equal_to(digest))
        self.assert_responsive()

    def test_record_in_another_members_update_is_ignored(self) -> None:
        self.member.send_message(Gossip(0, 0, (Update("c", record(PEER), b""),)))
        assert_that(self.node.roster["c"].record, equal_to(None))
        assert_that(self.node.roster[PEER].record, equal_to(None))

    def test_maximum_incarnations_do_not_overflow(self) -> None:
        top = INCARNATIONS - 1
        for id in (ME, PEER, "c"):
            voters = tuple({ME, PEER, "c"} - {id})
            self.member.send_message(
                Gossip(0, 0, (Update(id, record(id, top, top), b"", top, voters),))
            )
        self.member.send_message(Ping(top, 0, 1))
        own = [m for m in self.member.receive() if isinstance(m, Ack)][-1]
        assert_that(own.incarnation, less_than(INCARNATIONS))

    def test_ping_req_for_an_unknown_member_or_this_node_is_ignored(self) -> None:
        for target in ("x", ME):
            self.member.send_message(PingReq(BIRTH, 0, 1, target))
        assert_that([m for m in self.member.receive() if isinstance(m, Ping | Nack)], empty())

    def test_unsolicited_acks_and_nacks_are_ignored(self) -> None:
        self.member.send_message(Ack(BIRTH, 0, 1, "c", BIRTH))
        self.member.send_message(Ack(BIRTH, 0, 1, "x", BIRTH))
        self.member.send_message(Nack(BIRTH, 0, 1))
        quorum_tracker = self.node.membership.quorum_tracker
        assert_that(
            [
                quorum_tracker.last_direct_ack,
                quorum_tracker.last_direct_reply,
                quorum_tracker.last_any_ack,
            ],
            equal_to([{}, {}, {}]),
        )

    def assert_memory_bounded(self, packets: Iterator[Callable[[], None]]) -> None:
        """Assert that 600 further packets add less than 10 % to the memory used after 300."""
        for _ in range(300):
            next(packets)()
        before = self.node.footprint()
        for _ in range(600):
            next(packets)()
        assert_that(self.node.footprint(), less_than(before * 1.1))

    def test_claims_over_changing_data_lists_use_bounded_memory(self) -> None:

        def send_message(n: int) -> None:
            body = pack({"ip": [n.to_bytes(8, "big"), {2: b"\x01"}, {}]})
            own = record(PEER, version=n, claims_hash=claims_hash(body))
            self.member.send_message(Gossip(BIRTH, 0, (Update(PEER, own, body),)))

        self.assert_memory_bounded(partial(send_message, n) for n in count(1))
        assert_that(self.node.roster.missing_lists, has_length(1))

    def test_malformed_claims_are_counted_logged_and_left_unknown(self) -> None:
        """Unknown claims block other nodes from acquiring resources."""
        for version, body in enumerate(
            (
                b"\xc1",
                pack({"ip": [OWN_LIST, {2: bytes(500) + b"\1"}, {}]}),
                pack({"ip": [OWN_LIST, {1: b"\1", 2: b"\1"}, {}]}),
                pack({"ip": [OWN_LIST, {}, {2: ["x", "x"]}]}),
                pack({"ip": [OWN_LIST, {9: b"\1"}, {}]}),
            )
        ):
            own = record(PEER, version=version, claims_hash=claims_hash(body))
            self.member.send_message(Gossip(BIRTH, 0, (Update(PEER, own, body),)))
            assert_that(self.node.roster[PEER].claims, equal_to(None))
            assert_that(self.traffic["dropped_MalformedPacket"], equal_to(version + 1))
        assert_that(self.warnings(), has_item(contains_string("claims of b")))
        self.assert_responsive()

    def test_only_data_lists_of_current_claims_are_kept(self) -> None:

        def send_message(n: int) -> None:
            data = {"ip": (f"point {n}",)}
            body = encode_claims({"ip": {f"point {n}": Phase.HELD}}, data)
            own = record(PEER, version=n, claims_hash=claims_hash(body))
            self.member.send_message(Gossip(BIRTH, 0, (Update(PEER, own, body),)))
            self.node.roster.read_claims(
                self.node.roster.take_lists({data_digest(data["ip"]): data["ip"]})
            )
            assert_that(self.node.roster[PEER].claims, equal_to({"ip": {f"point {n}": Phase.HELD}}))

        self.assert_memory_bounded(partial(send_message, n) for n in count(1))

    def test_data_list_with_the_wrong_digest_is_ignored(self) -> None:
        body = pack({"ip": [b"8 bytes.", {2: b"\x01"}, {}]})
        own = record(PEER, claims_hash=claims_hash(body))
        self.member.send_message(Gossip(BIRTH, 0, (Update(PEER, own, body),)))
        self.node.roster.read_claims(self.node.roster.take_lists({b"8 bytes.": ("false",)}))
        assert_that(self.node.roster[PEER].claims, equal_to(None))

    def test_endless_ping_reqs_use_bounded_memory(self) -> None:

        def send_message(n: int) -> None:
            self.member.send_message(PingReq(BIRTH, 0, n, "c"))

        self.assert_memory_bounded(partial(send_message, n) for n in count())

    def test_endless_new_names_use_bounded_memory(self) -> None:
        """The names appear as members, voters, targets and systems."""

        def send_message(n: int) -> None:
            voters = tuple(f"{n}.{m}" for m in range(50))
            own = record(PEER, version=n, ineligible=(f"system {n}",))
            self.member.send_message(
                Gossip(
                    BIRTH,
                    n,
                    (Update(f"x{n}", record(f"x{n}")), Update("c", None, None, n, voters)),
                )
            )
            self.member.send_message(Ack(BIRTH, n, n, f"x{n}", n, (Update(PEER, own, b""),)))

        self.assert_memory_bounded(partial(send_message, n) for n in count())

    def test_endless_restarts_use_bounded_memory(self) -> None:

        def send_message(n: int) -> None:
            Member(self.node, boot=10 + n).send_message(Ping(BIRTH + n, n, n))

        self.assert_memory_bounded(partial(send_message, n) for n in count())

    def test_malformed_packets_neither_flood_the_log_nor_inject_into_it(self) -> None:
        for n in range(500):
            self.member.send(pack([5, 0, 0, [["\x1b[2J\n" * 60 + str(n), 7]]]))
        assert_that(len(self.warnings()), less_than(4))
        assert_that("".join(self.warnings()).isprintable())


def largest_record(member: str, claims: bytes, systems: tuple[str, ...]) -> Record:
    """Return a record in which every number has its longest encoding."""
    top = INCARNATIONS - 2
    digest = claims_hash(claims)
    return Record(member, top, top, Status.LEFT, top, 2**64 - 1, bytes(8), 2**53, digest, systems)


def with_32_bit_versions(own: Record) -> Record:
    return msgspec.structs.replace(own, version=2**32 - 1, config_version=2**32 - 1)


class PacketSizeTests(SynchronousTestCase):
    """Packets stay within `max_packet`."""

    @examples(60)
    @given(st.data())
    def test_packets_fit_and_every_record_is_sendable_for_any_roster(
        self, data: st.DataObject
    ) -> None:
        ids = tuple(
            data.draw(
                st.lists(
                    st.text("xü", min_size=1, max_size=32) | st.text("x", max_size=64, min_size=60),
                    min_size=2,
                    max_size=12,
                    unique=True,
                )
            )
        )
        max_packet = data.draw(st.sampled_from([512, 600, 1232, 8192]))
        node = Node(config(id=ids[0], servers=ids, max_packet=max_packet))
        self.addCleanup(node.stop)
        for id in ids[1:]:
            body = bytes(data.draw(st.integers(0, 2 * max_packet)))
            systems = tuple(data.draw(st.lists(st.text("s", min_size=64, max_size=64), max_size=1)))
            own = largest_record(id, body, systems)
            if max_packet == 512 and len(id.encode()) >= OVERSIZED_ID and systems:
                own = with_32_bit_versions(own)
                if len(id.encode()) >= OVERSIZED_ID_32:
                    own = msgspec.structs.replace(own, config_version=2**16 - 1)
            voters = tuple(data.draw(st.sets(st.sampled_from(ids))))
            node.roster.merge((Update(id, own, body, own.incarnation, voters),), id)
        for _ in range(20):
            for peer in ids[1:]:
                node.protocol.ping(peer, 2**64 - 1)
                node.protocol.ack(peer, 2**64 - 1, max(ids, key=len), INCARNATIONS - 1)
                node.protocol.ping_req(peer, 2**63, max(ids, key=len))
                node.protocol.nack(peer, 2**63)
                node.protocol.gossip(peer)
        for packet, _ in node.sent:
            assert_that(len(packet), less_than_or_equal_to(max_packet))
        for id in ids:
            gets_updates = node.protocol._dissemination.about(id)
            assert gets_updates is not None
            assert_that(gets_updates.record, equal_to(node.roster[id].record))

    def oversized_messages(self, own: Record, claims: bytes) -> list[Datagram]:
        """Spread a record in the smallest packets, and return the messages that exceed them."""
        me, third = "x" * 64, "z" * 64
        node = Node(config(id=me, servers=(me, own.member, third), max_packet=512))
        self.addCleanup(node.stop)
        node.roster.merge((Update(own.member, own, claims, own.incarnation, (me,)),), own.member)
        node.protocol.ack(third, 2**64 - 1, me, INCARNATIONS - 1, 2**64 - 1)
        sizes = [len(packet) for packet, _ in node.sent]
        sent = Member(node, third).receive()
        records = [update.record for message in sent for update in message.updates]
        assert_that(records, has_item(own))
        return [message for message, size in zip(sent, sizes, strict=True) if size > 512]

    def test_only_the_gossip_of_an_oversized_record_exceeds_the_packet(self) -> None:
        """This tries every length of an ID, because a sample can miss those near the limit."""
        claims = bytes(500)
        for length in range(1, 65):
            largest = largest_record("y" * length, claims, ("s" * 64,))
            limits = {largest: OVERSIZED_ID, with_32_bit_versions(largest): OVERSIZED_ID_32}
            for own, limit in limits.items():
                oversized = [
                    (type(message), [update.record for update in message.updates])
                    for message in self.oversized_messages(own, claims)
                ]
                expected = [(Gossip, [own])] if length >= limit else []
                assert_that(oversized, equal_to(expected), f"an ID of {length} bytes")

    def test_largest_record_is_sent_despite_the_smallest_packet(self) -> None:
        me, peer, third = (letter * 64 for letter in "xyz")
        node = Node(config(id=me, servers=(me, peer, third), max_packet=512))
        self.addCleanup(node.stop)
        top = INCARNATIONS - 2
        own = Record(peer, top, top, Status.LEFT, top, 2**64 - 1, bytes(8), 2**53, b"", ("s" * 64,))
        own = msgspec.structs.replace(own, standings=b"\4\1", features=FEATURES, fault_ages=(top,))
        node.roster.merge((Update(peer, own, b""),), peer)
        node.protocol.gossip(third)
        sent = Member(node, third).receive()
        records = [update.record for message in sent for update in message.updates]
        assert_that(records, has_item(own))

    def test_room_for_updates_shrinks_by_the_longest_id_in_bytes(self) -> None:
        assert_that(
            piggyback_room(1232, 40, ["a"]) - piggyback_room(1232, 40, ["a", "ü" * 10]),
            equal_to(19),
        )
