"""The encoding of the VIPs whose connections drain."""

import zlib
from ipaddress import ip_address
from random import Random

import msgspec
from hamcrest import assert_that, empty, equal_to, less_than
from hypothesis import given
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.wire.draining import MOST_IPS, DrainingOffer, decode_draining, encode_draining
from flip.config.packet_size import DRAINING_SIZE

MAC = bytes.fromhex("020000000001")
OFFER = DrainingOffer(1, MAC)
OFFERS = st.builds(DrainingOffer, st.integers(1, 3), st.sampled_from([MAC, bytes(6)]))


def field(entries):
    return zlib.compress(msgspec.msgpack.encode(entries))


class DrainingFieldTests(SynchronousTestCase):
    @given(st.dictionaries(st.ip_addresses().map(str), OFFERS))
    def test_decoding_reverses_encoding(self, offers):
        assert_that(decode_draining(encode_draining(offers)), equal_to(offers))

    def test_format(self):
        encoded = field([[[1, MAC], [bytes([192, 0, 2, 10]), bytes([0, 0, 0, 2])]]])
        assert_that(decode_draining(encoded), equal_to({"192.0.2.10": OFFER, "192.0.2.12": OFFER}))

    def test_unreadable_field_offers_nothing(self):
        for encoded in (
            b"text",
            field("text"),
            field([[[1, b"short"], [bytes(4)]]]),
            field([[OFFER, [bytes(5)]]]),
            field([[OFFER, [b"\xff" * 4] * 2]]),
            field([[OFFER, [bytes(4)] * 100_000]]),
        ):
            assert_that(decode_draining(encoded), empty())

    def test_documented_numbers_of_vips_fit(self):
        rng = Random(1)
        ipv4, ipv6 = ip_address("10.0.0.0"), ip_address("2001:db8::")
        for first, offsets in (
            (ipv4, range(MOST_IPS)),
            (ipv6, range(MOST_IPS)),
            (ipv4, rng.sample(range(1000), 500)),
            (ipv6, rng.sample(range(1000), 500)),
            (ipv4, [rng.getrandbits(31) for _ in range(60)]),
            (ipv6, [rng.getrandbits(96) for _ in range(20)]),
        ):
            encoded = encode_draining({str(first + offset): OFFER for offset in offsets})
            assert_that(len(encoded), less_than(DRAINING_SIZE), f"{len(offsets)} from {first}")
