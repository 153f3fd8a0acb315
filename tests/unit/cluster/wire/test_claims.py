"""Tests for `flip.cluster.wire.claims`."""

from __future__ import annotations

import random
import zlib
from typing import Any

import msgspec
from hamcrest import (
    assert_that,
    calling,
    empty,
    equal_to,
    has_length,
    less_than,
    raises,
)
from hypothesis import given
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.wire.claims import (
    LARGEST,
    DataList,
    Phase,
    Phases,
    UnreadableClaims,
    claims_hash,
    data_digest,
    decode_claims,
    deflated,
    differing,
    encode_claims,
    inflated,
    list_digests,
    unlisted,
)
from flip.errors import MalformedPacket
from tests.support.samples import examples
from tests.unit.cluster.wire.samples import nonsense

pack = msgspec.msgpack.encode

DATA = {"ip": tuple(f"10.0.0.{n}" for n in range(20)), "none": ()}
LISTS = {data_digest(points): points for points in DATA.values()}

Claims = dict[str, dict[str, Phase]]

phases = st.sampled_from(Phase)
claimed = st.dictionaries(
    st.sampled_from(["ip", "none", "former"]),
    st.dictionaries(st.sampled_from(DATA["ip"]) | st.text(max_size=5), phases, max_size=30),
)


def body(*, digest: bytes = data_digest(DATA["ip"]), bits: Any = None, names: Any = None) -> bytes:
    """Return a handcrafted claims body for the system ip."""
    return pack({"ip": [digest, bits or {}, names or {}]})


class IncrementalTests(SynchronousTestCase):
    """Incremental encoding and decoding give the same result as starting from scratch."""

    @examples(100)
    @given(claimed, claimed)
    def test_incremental_decoding_is_exact_and_finds_each_difference_once(
        self, first: Claims, second: Claims
    ) -> None:
        before = decode_claims(encode_claims(first, DATA), LISTS)
        after = decode_claims(encode_claims(second, DATA), LISTS, before)
        assert_that(after, equal_to({system: of for system, of in second.items() if of}))
        old, new = before.get("ip", {}), after.get("ip", {})
        assert_that(old, equal_to(first.get("ip", {})))
        expected = sorted(one for one in {*old, *new} if old.get(one) != new.get(one))
        assert_that(sorted(differing(old, new)), equal_to(expected))

    @examples(100)
    @given(st.lists(st.dictionaries(st.sampled_from([*DATA["ip"], "x"]), phases | st.none())))
    def test_amended_claims_encode_and_decode_like_plain_ones(
        self, steps: list[dict[str, Phase | None]]
    ) -> None:
        amended, plain, read = Phases(DATA["ip"]), {}, {}
        for step in steps:
            amended = amended.amended(step)
            plain = {datum: phase for datum, phase in (plain | step).items() if phase}
            sent = encode_claims({"ip": amended}, DATA)
            assert_that(sent, equal_to(encode_claims({"ip": plain}, DATA)))
            read = decode_claims(sent, LISTS, read)
            assert_that([amended, read.get("ip", {})], equal_to([plain, plain]))

    def test_every_third_of_30000_points_compresses_below_100_bytes(self) -> None:
        data = tuple(map(str, range(30_000)))
        sent = encode_claims({"ip": dict.fromkeys(data[::3], Phase.HELD)}, {"ip": data})
        assert_that(len(deflated(sent)), less_than(100))
        assert_that([inflated(deflated(sent)), inflated(sent)], equal_to([sent, sent]))

    def test_inflating_rejects_junk_and_limits_the_size(self) -> None:
        assert_that(inflated(b"xjunk"), equal_to(None))
        assert_that(inflated(zlib.compress(bytes(5 * LARGEST))), has_length(LARGEST))


class ClaimsTests(SynchronousTestCase):
    """Encoding and decoding."""

    @examples(100)
    @given(claimed)
    def test_claims_round_trip_for_configured_and_unknown_data_points(self, claims: Claims) -> None:
        read = decode_claims(encode_claims(claims, DATA), LISTS)
        assert_that(read, equal_to({system: of for system, of in claims.items() if of}))

    @examples(100)
    @given(claimed, st.integers(0))
    def test_encoding_is_independent_of_insertion_order(self, claims: Claims, seed: int) -> None:
        rng = random.Random(seed)

        def shuffled(mapping: dict[str, Any]) -> dict[str, Any]:
            items = list(mapping.items())
            rng.shuffle(items)
            return dict(items)

        same = shuffled({system: shuffled(of) for system, of in claims.items()})
        assert_that(encode_claims(same, DATA), equal_to(encode_claims(claims, DATA)))

    @examples(100)
    @given(claimed, claimed)
    def test_encodings_are_equal_exactly_when_claims_are(self, one: Claims, other: Claims) -> None:
        known = [{system: of for system, of in claims.items() if of} for claims in (one, other)]
        same = encode_claims(one, DATA) == encode_claims(other, DATA)
        assert_that(same, equal_to(known[0] == known[1]))

    @examples(100)
    @given(claimed)
    def test_claims_round_trip_over_former_lists(self, claims: Claims) -> None:
        former = {
            system: DataList.of((*DATA["ip"], *sorted(names.keys() - DATA["ip"])))
            for system, names in unlisted(claims, DATA).items()
        }
        lists = LISTS | {listed.digest: listed.points for listed in former.values()}
        read = decode_claims(encode_claims(claims, DATA, former), lists)
        assert_that(read, equal_to({system: of for system, of in claims.items() if of}))

    def test_former_list_follows_the_configured_one(self) -> None:
        claims = {"ip": {"10.0.0.0": Phase.HELD, "b": Phase.RELEASING}}
        encoded = encode_claims(claims, DATA, {"ip": DataList.of(("a", "b"))})
        expected = [data_digest(DATA["ip"]), {2: b"\x01"}, {}, data_digest("ab"), {3: b"\x02"}]
        assert_that(msgspec.msgpack.decode(encoded, strict=False), equal_to({"ip": expected}))
        assert_that(calling(decode_claims).with_args(encoded, LISTS), raises(UnreadableClaims))

    def test_sparse_and_dense_claims_round_trip(self) -> None:
        data = tuple(f"d{n}" for n in range(1000))
        for step in (1, 10, 100, 999):
            claims = {"ip": dict.fromkeys(data[::step], Phase.HELD)}
            body = encode_claims(claims, {"ip": data})
            assert_that(decode_claims(body, {data_digest(data): data}), equal_to(claims))

    def test_no_claims_encode_to_an_empty_body_and_hash(self) -> None:
        none: tuple[Claims, ...] = ({}, {"ip": {}})
        for claims in none:
            assert_that(encode_claims(claims, DATA), equal_to(b""))
        assert_that(decode_claims(b"", {}), equal_to({}))
        assert_that([claims_hash(b""), list_digests(b"")], equal_to([b"", frozenset()]))

    def test_encoding_matches_the_documented_format(self) -> None:
        """The bytes are those of docs/internals/protocol.md."""
        claims = {
            "ip": {"10.0.0.0": Phase.HELD, "10.0.0.9": Phase.HELD, "10.0.0.1": Phase.TAKING},
            "former": {"b": Phase.UNSURE, "a": Phase.UNSURE},
        }
        expected = {
            "former": [data_digest(()), {}, {4: ["a", "b"]}],
            "ip": [data_digest(DATA["ip"]), {1: b"\x02", 2: b"\x01\x02"}, {}],
        }
        encoded = encode_claims(claims, DATA)
        assert_that(msgspec.msgpack.decode(encoded, strict=False), equal_to(expected))
        assert_that(data_digest(["a", "b"]).hex(), equal_to("4241de65c695735d"))
        assert_that(claims_hash(b"body").hex(), equal_to("230d8358dc8e8890"))

    def test_hundred_of_ten_thousand_points_fit_a_datagram(self) -> None:
        points = tuple(f"192.168.{n >> 8}.{n & 255}" for n in range(10_000))
        claims = {"ip": {points[n * 64]: Phase.HELD for n in range(100)}}
        assert_that(encode_claims(claims, {"ip": points}), has_length(less_than(1000)))

    def test_unknown_data_list_raises_with_its_digest(self) -> None:
        encoded = encode_claims({"ip": {"10.0.0.1": Phase.HELD}}, DATA)
        with self.assertRaises(UnreadableClaims) as caught:
            decode_claims(encoded, {})
        digest = data_digest(DATA["ip"])
        assert_that(caught.exception.missing, equal_to((digest,)))
        assert_that(list_digests(encoded), equal_to({digest}))

    def test_unconfigured_data_points_decode_without_a_list(self) -> None:
        encoded = encode_claims({"former": {"x": Phase.RELEASING}}, DATA)
        assert_that(list_digests(encoded), empty())
        assert_that(decode_claims(encoded, {}), equal_to({"former": {"x": Phase.RELEASING}}))


class MalformedClaimsTests(SynchronousTestCase):
    """An invalid body raises `MalformedPacket` and no other exception."""

    def assert_refused(self, encoded: bytes) -> None:
        """Assert that decoding the body raises `MalformedPacket`."""
        assert_that(calling(decode_claims).with_args(encoded, LISTS), raises(MalformedPacket))

    @examples(200)
    @given(st.binary(max_size=40) | nonsense.map(pack))
    def test_random_input_raises_only_expected_printable_errors(self, encoded: bytes) -> None:
        for decode in (lambda: decode_claims(encoded, LISTS), lambda: list_digests(encoded)):
            try:
                decode()
            except (MalformedPacket, UnreadableClaims) as error:
                assert_that(str(error).isprintable())

    def test_bit_beyond_the_data_list_is_refused(self) -> None:
        self.assert_refused(body(bits={2: b"\0\0\x10"}))
        self.assert_refused(body(bits={2: bytes(1_000_000) + b"\x01"}))
        self.assert_refused(body(bits={2: b"\xff" * 1_000_000}))

    def test_bit_beyond_the_former_list_is_refused(self) -> None:
        digest = data_digest(DATA["ip"])
        for bitmaps in ({}, {2: b"\x01"}):
            self.assert_refused(pack({"ip": [digest, bitmaps, {}, digest, {2: b"\0\0\x10"}]}))

    def test_data_point_claimed_twice_is_refused(self) -> None:
        self.assert_refused(body(bits={1: b"\x01", 2: b"\x01"}))
        self.assert_refused(body(bits={2: b"\x01"}, names={2: ["10.0.0.0"]}))
        self.assert_refused(body(names={2: ["x", "x"]}))

    def test_unknown_phase_is_refused(self) -> None:
        self.assert_refused(body(bits={5: b"\x01"}))

    def test_name_with_invalid_utf8_is_refused(self) -> None:
        self.assert_refused(body(names={2: ["@"]}).replace(b"@", b"\xff"))

    def test_error_messages_are_short_and_printable(self) -> None:
        for encoded in (
            body(names={2: ["\x1b\n" * 5000] * 2}),
            pack({"\x1b\n" * 5000: [data_digest(DATA["ip"]), {2: b"\xff" * 9}, {}]}),
        ):
            with self.assertRaises(MalformedPacket) as caught:
                decode_claims(encoded, LISTS)
            assert_that(str(caught.exception).isprintable())
            assert_that(len(str(caught.exception)), less_than(500))
