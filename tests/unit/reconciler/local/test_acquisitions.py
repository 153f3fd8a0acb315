"""Tests for `flip.reconciler.local.acquisitions`."""

from dataclasses import replace

from hamcrest import assert_that, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.config.values import Point
from flip.reconciler.local.acquisitions import Acquisition, as_json, carries_over, outdated
from tests.support.configuration import system

V4, V6, MAC = "192.0.2.1", "2001:db8::1", "02:00:00:00:00:aa"


class AddressTests(SynchronousTestCase):
    def test_only_a_changed_kernel_address_requires_a_release(self):
        for address, before, after, stays in (
            (V4, {"interface": "eth0"}, {"interface": "eth1"}, False),
            (V4, {"prefix": 24}, {"prefix": 25}, False),
            (f"{V4}/24", {"prefix": 24}, {"prefix": 25}, True),
            (V4, {}, {"prefix": 64}, True),
            (V4, {}, {"label": "web"}, False),
            (V6, {}, {"label": "web"}, True),
            (V4, {}, {"virtual_mac": MAC}, False),
            (V4, {"virtual_mac": MAC.upper()}, {"virtual_mac": MAC}, True),
        ):
            old, new = (Acquisition((address,), as_json(one), True) for one in (before, after))
            assert_that(carries_over(old, new), equal_to(stays), f"{address}: {after}")


class OutdatedTests(SynchronousTestCase):
    def test_change_outdates_only_the_affected_data_points(self):
        hooked = system(data="ab")
        provided = replace(hooked, provider="address", alive="", down="")
        beside = replace(hooked, provider="address")
        units = replace(hooked, units=("a@.service",))
        grouped = replace(hooked, special={"a": Point("a", ("a", "x"), None, hooked.config)})

        def exclusive(one):
            return replace(one, exclusive=True)

        for number, (before, after, released) in enumerate(
            (
                (hooked, None, "ab"),
                (hooked, system(data="bc"), "a"),
                (hooked, grouped, "a"),
                (grouped, hooked, "a"),
                (hooked, provided, ""),
                (provided, hooked, "ab"),
                (provided, beside, "ab"),
                (beside, provided, "ab"),
                (hooked, units, "ab"),
                (units, replace(units, units=("b@.service",)), "ab"),
                (units, replace(units, config={"unused": 1}), ""),
                (exclusive(units), replace(exclusive(units), fence="watchdog"), "ab"),
                (hooked, exclusive(hooked), "ab"),
                (exclusive(hooked), hooked, "ab"),
                (exclusive(hooked), exclusive(provided), "ab"),
            )
        ):
            assert_that(outdated(before, after), equal_to({*released}), f"case {number}")
