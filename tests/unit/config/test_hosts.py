"""Tests for `flip.config.hosts`, with Python's ipaddress as the oracle."""

from __future__ import annotations

from ipaddress import ip_address, ip_interface

from hamcrest import assert_that, equal_to, none
from hypothesis import given
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from flip.config.hosts import HostAddress, host


class HostTests(SynchronousTestCase):
    """`host` parses addresses."""

    @given(st.ip_addresses(), st.integers(0, 32))
    def test_addresses_parse_with_and_without_a_prefix_length(self, address, prefix) -> None:
        packed = getattr(address, "ipv4_mapped", None) or address
        for text in {str(address), address.exploded.upper()}:
            assert_that(host(text), equal_to(HostAddress(packed.packed, None)))
            assert_that(host(f"{text}/{prefix}"), equal_to(HostAddress(packed.packed, prefix)))

    @given(st.text("0123456789af:./%", max_size=24))
    def test_validity_matches_ipaddress_except_for_zone_indexes(self, text: str) -> None:
        try:
            expected = "%" not in text and ip_interface(text) is not None
        except ValueError:
            expected = False
        assert_that(host(text) is not None, equal_to(expected))

    def test_netmask_is_accepted_and_invalid_prefixes_are_not(self) -> None:
        packed = ip_address("192.0.2.1").packed
        assert_that(host("192.0.2.1/255.255.255.0"), equal_to(HostAddress(packed, 24)))
        for text in ("", "192.0.2.1/", "192.0.2.1/33", "192.0.2.1/\u0662", "192.0.2.1/9999999999"):
            assert_that(host(text), none())

    def test_leading_zeros_do_not_hide_a_prefix_that_is_too_long(self) -> None:
        for length in ("0000000099", "0" * 5000 + "99"):
            assert_that(host(f"192.0.2.1/{length}"), none())
