"""Tests for `flip.cluster.wire.seal`."""

from __future__ import annotations

import base64

from hamcrest import (
    assert_that,
    calling,
    contains_string,
    equal_to,
    has_length,
    less_than_or_equal_to,
    not_,
    raises,
    same_instance,
)
from hypothesis import given
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.wire.seal import (
    KEPT_RUNS,
    PROTOCOL_VERSION,
    Cipher,
    Opened,
    Seal,
    Transport,
    stretch,
)
from flip.errors import (
    MalformedPacket,
    ReplayedPacket,
    UnauthenticPacket,
    UnknownProtocolVersion,
    UnknownSender,
    WireError,
)

OLD, NEW, OTHER = bytes(32), bytes([1]) * 32, bytes([2]) * 32
MEMBERS = ("a", "b", "ü")


def seal(sender: str = "a", boot: int = 1, *keys: bytes) -> Seal:
    """Return the `Seal` of one run of a member."""
    return Seal(keys or (OLD,), sender, boot, MEMBERS)


def xor(one: bytes, other: bytes) -> bytes:
    """Return the bitwise XOR of two byte strings."""
    return bytes(a ^ b for a, b in zip(one, other, strict=True))


class SealTests(SynchronousTestCase):
    """Packets between two members."""

    def setUp(self) -> None:
        self.a = seal("a", 1)
        self.b = seal("b", 2)

    def assert_refused(
        self, packet: bytes, error: type[WireError], *, by: Seal | None = None
    ) -> None:
        """Assert that `packet` is refused with exactly this error."""
        try:
            (by or self.b).unseal(packet, Transport.UDP)
        except WireError as refusal:
            assert_that(type(refusal), equal_to(error), str(refusal))
        else:
            self.fail(f"{packet!r} was opened")

    @given(
        st.binary(min_size=1, max_size=200),
        st.sampled_from(Transport),
        st.integers(0, 2**64 - 1),
    )
    def test_round_trip_yields_the_payload_sender_and_boot_id(
        self, payload: bytes, channel: Transport, boot: int
    ) -> None:
        sender = seal("ü", boot)
        packet = sender.seal(payload, channel)
        assert_that(packet[0], equal_to(PROTOCOL_VERSION))
        opened = seal("b", 2).unseal(packet, channel)
        assert_that(opened, equal_to(Opened("ü", boot, payload, OLD)))

    def test_overhead_is_the_size_added_to_a_payload(self) -> None:
        sealed = seal("ü", 3)
        assert_that(sealed.seal(b"four", Transport.UDP), has_length(4 + sealed.overhead))

    @given(st.data())
    def test_packet_with_any_changed_byte_is_refused(self, data: st.DataObject) -> None:
        packet = bytearray(self.a.seal(b"the payload", Transport.UDP))
        at = data.draw(st.integers(0, len(packet) - 1))
        packet[at] ^= data.draw(st.integers(1, 255))
        assert_that(
            calling(self.b.unseal).with_args(bytes(packet), Transport.UDP), raises(WireError)
        )

    def test_truncated_or_extended_packet_is_refused(self) -> None:
        packet = self.a.seal(b"the payload", Transport.UDP)
        for end in range(len(packet)):
            assert_that(
                calling(self.b.unseal).with_args(packet[:end], Transport.UDP), raises(WireError)
            )
        self.assert_refused(packet + b"\0", UnauthenticPacket)
        self.b.unseal(packet, Transport.UDP)

    @given(st.binary(max_size=80))
    def test_random_bytes_are_refused(self, packet: bytes) -> None:
        assert_that(calling(self.b.unseal).with_args(packet, Transport.UDP), raises(WireError))

    def test_wrong_transport_is_refused_without_using_up_the_counter(self) -> None:
        packet = self.a.seal(b"x", Transport.UDP)
        assert_that(
            calling(self.b.unseal).with_args(packet, Transport.TCP), raises(MalformedPacket)
        )
        self.b.unseal(packet, Transport.UDP)

    def test_transport_label_is_authenticated(self) -> None:
        packet = bytearray(self.a.seal(b"x", Transport.UDP))
        packet[1] = Transport.TCP
        assert_that(
            calling(self.b.unseal).with_args(bytes(packet), Transport.TCP),
            raises(UnauthenticPacket),
        )

    def test_replayed_packet_is_refused(self) -> None:
        packet = self.a.seal(b"x", Transport.UDP)
        self.b.unseal(packet, Transport.UDP)
        self.assert_refused(packet, ReplayedPacket)

    def test_forged_high_counter_does_not_block_genuine_packets(self) -> None:
        packet = self.a.seal(b"x", Transport.UDP)
        forged = bytearray(packet)
        forged[12:20] = b"\xff" * 8
        self.assert_refused(bytes(forged), UnauthenticPacket)
        self.b.unseal(packet, Transport.UDP)

    def test_packet_with_the_wrong_key_is_refused(self) -> None:
        self.assert_refused(seal("a", 1, OTHER).seal(b"x", Transport.UDP), UnauthenticPacket)

    def test_first_key_encrypts_and_all_keys_decrypt(self) -> None:
        """This allows rotating a key one node at a time."""
        before, between, after = seal("a", 1, OLD), seal("a", 2, OLD, NEW), seal("a", 3, NEW, OLD)
        for sender in (before, between, after):
            for keys in ((OLD, NEW), (NEW, OLD)):
                seal("b", 9, *keys).unseal(sender.seal(b"x", Transport.UDP), Transport.UDP)
        self.assert_refused(
            after.seal(b"x", Transport.UDP), UnauthenticPacket, by=seal("b", 9, OLD)
        )
        self.assert_refused(
            between.seal(b"x", Transport.UDP), UnauthenticPacket, by=seal("b", 9, NEW)
        )

    def test_counters_are_unique_across_transports(self) -> None:
        packets = [self.a.seal(b"x", channel) for channel in [*Transport] * 50]
        assert_that({packet[12:20] for packet in packets}, has_length(100))

    def test_each_member_and_run_has_its_own_key(self) -> None:
        sealed = {
            seal(sender, boot).seal(b"the payload", Transport.UDP)[20:]
            for sender in ("a", "b")
            for boot in (1, 2)
        }
        assert_that(sealed, has_length(4))

    def test_unknown_sender_is_refused_before_key_derivation(self) -> None:
        packet = Seal((OLD,), "unknown", 1, ["unknown"]).seal(b"x", Transport.UDP)
        derived: list[str] = []

        def ciphers(key: bytes, sender: str, boot: int) -> Cipher:
            derived.append(sender)
            return Cipher(key, sender, boot)

        receiver = Seal((OLD,), "b", 2, MEMBERS, ciphers=ciphers)
        self.assert_refused(packet, UnknownSender, by=receiver)
        assert_that(derived, equal_to(["b"]))

    def test_unknown_sender_error_is_bounded_and_printable(self) -> None:
        name = b"\x1b[2J\n\xff" * 42
        packet = bytes((PROTOCOL_VERSION, Transport.UDP, len(name))) + name + bytes(40)
        with self.assertRaises(UnknownSender) as caught:
            self.b.unseal(packet, Transport.UDP)
        assert_that(str(caught.exception).isprintable())
        assert_that(len(str(caught.exception)), less_than_or_equal_to(1200))

    def test_unsupported_version_error_names_both_versions(self) -> None:
        for version in (0, 1, PROTOCOL_VERSION + 1, 255):
            packet = bytes((version,)) + self.a.seal(b"x", Transport.UDP)[1:]
            self.assert_refused(packet, UnknownProtocolVersion)
            with self.assertRaises(UnknownProtocolVersion) as caught:
                self.b.unseal(packet, Transport.UDP)
            assert_that(str(caught.exception), contains_string(f"version {version};"))
            assert_that(str(caught.exception), contains_string(f"supports {PROTOCOL_VERSION}"))

    def test_own_packet_is_refused_but_another_run_with_the_same_id_is_not(self) -> None:
        self.assert_refused(self.a.seal(b"x", Transport.UDP), ReplayedPacket, by=self.a)
        duplicate = seal("a", 3).seal(b"twin", Transport.UDP)
        assert_that(self.a.unseal(duplicate, Transport.UDP), equal_to(Opened("a", 3, b"twin", OLD)))

    def test_reverted_run_is_accepted_again_after_renumbering_by_the_clock(self) -> None:
        wall = [1_700_000_000.0]
        reverted = Seal((OLD,), "a", 1, MEMBERS, wall=lambda: wall[0])
        for _ in range(9):
            self.b.unseal(self.a.seal(b"x", Transport.UDP), Transport.UDP)
        self.assert_refused(reverted.seal(b"x", Transport.UDP), ReplayedPacket)
        reverted.renumber()
        self.b.unseal(reverted.seal(b"x", Transport.UDP), Transport.UDP)
        wall[0] -= 3600
        reverted.renumber()
        self.b.unseal(reverted.seal(b"x", Transport.UDP), Transport.UDP)

    def test_reused_counter_does_not_leak_the_xor_of_the_payloads(self) -> None:
        """Reverting to a snapshot reuses counters. Under GCM the ciphertexts would differ in the
        same bits as the payloads, and the tags would reveal the authentication key.
        """
        payloads, sealed = (b"before the revert", b"after that, again"), []
        for payload in payloads:
            reverted = seal("a", 1)
            sealed.append(reverted.seal(payload, Transport.UDP))
        assert_that(sealed[0][:20], equal_to(sealed[1][:20]))
        assert_that(xor(*payloads) in xor(*sealed), equal_to(False))

    def test_forged_runs_are_not_stored(self) -> None:
        for boot in range(100):
            self.assert_refused(seal("a", boot, OTHER).seal(b"x", Transport.UDP), UnauthenticPacket)
        assert_that(self.b._runs.get("a", {}), has_length(0))

    def test_only_the_latest_runs_are_stored(self) -> None:
        for boot in range(100):
            self.b.unseal(seal("a", boot).seal(b"x", Transport.UDP), Transport.UDP)
            assert_that(len(self.b._runs["a"]), less_than_or_equal_to(KEPT_RUNS))
        assert_that(list(self.b._runs["a"]), equal_to(list(range(100 - KEPT_RUNS, 100))))

    def test_replaying_old_runs_does_not_evict_the_current_run(self) -> None:
        present = self.a.seal(b"x", Transport.UDP)
        self.b.unseal(present, Transport.UDP)
        self.b.keep("a", 1)
        for boot in range(10, 30):
            self.b.unseal(seal("a", boot).seal(b"x", Transport.UDP), Transport.UDP)
        self.assert_refused(present, ReplayedPacket)
        assert_that(self.b._runs["a"], has_length(KEPT_RUNS))


class StretchTests(SynchronousTestCase):
    """Derivation of the cluster key from the configured string."""

    def test_32_bytes_in_base64_are_used_directly(self) -> None:
        key = bytes(range(32))
        assert_that(stretch(base64.b64encode(key).decode()), equal_to(key))

    def test_passphrase_is_stretched_deterministically_to_32_bytes(self) -> None:
        for passphrase in ("secret", "", "schlüssel", base64.b64encode(bytes(31)).decode()):
            assert_that(stretch(passphrase), has_length(32))
            assert_that(stretch(passphrase), equal_to(stretch(passphrase)))
        assert_that(stretch("secret"), not_(equal_to(stretch("Secret"))))

    def test_stretched_passphrase_is_cached(self) -> None:
        """Stretching takes as long as all the rest of a reload."""
        assert_that(stretch("secret"), same_instance(stretch("secret")))

    def test_key_derivation_matches_the_test_vectors(self) -> None:
        """A change would partition the cluster during a rolling upgrade."""
        assert_that(
            stretch("secret").hex(),
            equal_to("4f8eae86a6efba4491b2235108ebfff71552809a3229933b1bce63822a4ea140"),
        )
        packet = Seal((stretch("secret"),), "a", 7, MEMBERS).seal(b"payload", Transport.UDP)
        assert_that(
            packet.hex(),
            equal_to(
                "0200016100000000000000070000000000000001b2407c74e58e9745a9c829a43383db44713579c22c7219"
            ),
        )
