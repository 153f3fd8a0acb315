"""The tokens of R12."""

from hamcrest import assert_that, equal_to, has_length, none
from hypothesis import given
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.wire.proofs import OwnerRank, ProofToken, TokenKind, sign, verified
from flip.kernel.arp_ndp.tokens import TOKEN_SIZE

KEY = bytes(32)
OTHER_KEY = b"\1" * 32
IPS = ["192.0.2.10", "2001:db8::10"]
TOKEN = ProofToken(TokenKind.PROOF, OwnerRank(2, 300, 70_000), 12345)
SIGNED = sign(TOKEN, KEY, "a", IPS)


class TokenTests(SynchronousTestCase):
    """Signing and verification."""

    def test_token_fits_its_frame_and_any_accepted_key_verifies_it(self):
        assert_that(SIGNED, has_length(TOKEN_SIZE))
        assert_that(verified(SIGNED, [OTHER_KEY, KEY], "a", IPS), equal_to(TOKEN))

    def test_token_of_a_different_cluster_node_or_group_is_ignored(self):
        assert_that(verified(SIGNED, [OTHER_KEY], "a", IPS), none())
        assert_that(verified(SIGNED, [KEY], "b", IPS), none())
        assert_that(verified(SIGNED, [KEY], "a", IPS[:1]), none())

    @given(st.integers(0, TOKEN_SIZE - 1))
    def test_damaged_token_is_ignored(self, offset):
        damaged = bytearray(SIGNED)
        damaged[offset] ^= 1
        assert_that(verified(bytes(damaged), [KEY], "a", IPS), none())
        assert_that(verified(SIGNED[:offset], [KEY], "a", IPS), none())
