"""Tests for docs/internals/protocol.md: its test vectors, fields and limits match the code."""

from __future__ import annotations

import re
from pathlib import Path

import msgspec
from hamcrest import assert_that, contains_string, equal_to
from twisted.trial.unittest import SynchronousTestCase

import flip
from flip.cluster.membership import datagram, dissemination, exchange, member, sync
from flip.cluster.membership import dissemination as push
from flip.cluster.membership import sync as frames
from flip.cluster.wire import claims, messages, seal
from flip.cluster.wire import seal as replay

PAGE = Path(flip.__file__).parent.parent / "docs" / "internals" / "protocol.md"


class ProtocolPageTests(SynchronousTestCase):
    """The protocol page, compared with the implementation."""

    def setUp(self) -> None:
        if not PAGE.exists():
            self.skipTest("flip is installed without its docs/")
        self.page = PAGE.read_text()

    def example(self, name: str) -> bytes:
        """Return the named test vector, which may span several lines."""
        found = re.search(rf"^    {name} +((?:[0-9a-f]+\s+)+)", self.page, re.MULTILINE)
        assert found is not None, f"the page shows no {name}"
        return bytes.fromhex("".join(found[1].split()))

    def test_key_and_encrypted_datagrams_match_the_test_vectors(self) -> None:
        key = seal.stretch("secret")
        assert_that(self.example("key"), equal_to(key))
        payload = messages.encode((1, 1_700_000_000_000, 5, 9, ()))
        message = messages.decode_datagram(payload)
        assert_that(message, equal_to(messages.Ping(1_700_000_000_000, 5, 9)))
        assert_that(self.page, contains_string(f"`{payload.hex()}`"))
        sealed = seal.Seal((key,), "flip", 7, ("flip",)).seal(payload, seal.Transport.UDP)
        assert_that(self.example("version2"), equal_to(sealed))

    def test_every_pseudo_voter_is_documented(self) -> None:
        for voter in member.OUTSIDERS:
            assert_that(self.page, contains_string(f"`{voter}`"))

    def test_encoded_claims_and_hashes_match_the_test_vectors(self) -> None:
        data = {"ip": ("192.168.0.2", "192.168.0.1")}
        body = claims.encode_claims({"ip": {"192.168.0.1": claims.Phase.HELD}}, data)
        assert_that(self.example("list"), equal_to(claims.data_digest(data["ip"])))
        assert_that(self.example("claims"), equal_to(body))
        assert_that(self.example("hash"), equal_to(claims.claims_hash(body)))

    def test_every_message_is_listed_with_its_tag_and_fields(self) -> None:
        for kind in (
            messages.Ping,
            messages.Ack,
            messages.PingReq,
            messages.Nack,
            messages.Gossip,
            messages.SyncRequest,
            messages.SyncResponse,
            messages.ConsensusRequest,
            messages.ConsensusResponse,
            messages.KeyRevoked,
            messages.GrantRequest,
            messages.GrantAnswer,
            messages.GrantRelease,
            messages.GrantQuery,
            messages.GrantRenewal,
            messages.AllGranted,
        ):
            row = re.search(rf"^\| (\d+) \| {kind.__name__}\b[^|]*\| (.*) \|$", self.page, re.M)
            assert row is not None, f"the page does not list {kind.__name__}"
            assert_that(int(row[1]), equal_to(kind.__struct_config__.tag))
            fields = [field.split(" ")[0] for field in row[2].split(", ")]
            assert_that(fields, equal_to(list(kind.__struct_fields__)))
        for part in (messages.Update, messages.Record):
            table = self.page.split(f"\n### {part.__name__}:")[1].split("\n#")[0]
            fields = re.findall(r"^\| (\w+) \| (?!type)", table, re.MULTILINE)
            assert_that(fields, equal_to([field.name for field in msgspec.structs.fields(part)]))

    def test_documented_limits_match_the_code(self) -> None:
        for words in (
            f"sliding window of {replay.WIDTH} per",
            f"{dissemination.RETRANSMISSIONS} x ceil(log2(members + 1)) packets",
            f"at most {exchange.MAX_INDIRECT_PROBES} indirect probes",
            f"at most {frames.CHUNK:,} bytes",
            f"at most {frames.LARGEST >> 20} MiB",
            f"accepts {sync.CONNECTIONS} connections",
            f"up to {push.SMALL} peers, otherwise to {push.FANOUT} random",
            f"protocol version {seal.PROTOCOL_VERSION}.",
        ):
            assert_that(" ".join(self.page.split()), contains_string(words))
        assert_that(
            [seal.KEPT_RUNS, datagram.LOG_PAUSE, datagram.SHOW_PAUSE, frames.TIME_LIMIT],
            equal_to([4, 10, 1, 10]),  # spelled out on the page
        )
