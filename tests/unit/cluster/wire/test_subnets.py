"""Tests for `flip.cluster.wire.subnets`."""

from ipaddress import ip_network

from hamcrest import assert_that, empty, equal_to, has_length
from msgspec.msgpack import encode
from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.wire.subnets import MAX_SUBNETS, decode_subnets, encode_subnets


class SubnetsTests(SynchronousTestCase):
    def test_both_ip_versions_survive_encoding(self):
        subnets = {ip_network("10.1.0.0/24"), ip_network("fd00::/64")}
        assert_that(decode_subnets(encode_subnets(subnets)), equal_to(subnets))

    def test_field_is_bounded(self):
        subnets = ip_network("10.1.0.0/16").subnets(8)
        assert_that(decode_subnets(encode_subnets(subnets)), has_length(MAX_SUBNETS))

    def test_unreadable_field_lists_no_subnets(self):
        for encoded in (b"", b"\xc1", encode([[b"abc", 8]]), encode([[bytes(4), 33]])):
            assert_that(decode_subnets(encoded), empty())
