"""Tests for `flip.addresses.vips.managed`."""

from __future__ import annotations

from hamcrest import (
    assert_that,
    equal_to,
)
from twisted.trial.unittest import SynchronousTestCase

from flip.addresses.vips.managed import assignment, default_label
from flip.errors import HookFailed
from flip.kernel.interface import Address


class AssignmentTests(SynchronousTestCase):
    """From members and a configuration to addresses."""

    def test_address_spelling_is_normalized(self) -> None:
        found = assignment(("2001:DB8:0::1",), '{"interface": "eth0"}').addresses
        assert_that(found, equal_to((Address("eth0", "2001:db8::1", 128),)))

    def test_default_label_is_shortened_for_a_long_interface_name(self) -> None:
        for name, label in (("eth0", "flip"), ("enp129s0f1np1", "f"), ("enp129s0f1np1x", None)):
            assert_that(default_label(name), equal_to(label))

    def test_invalid_stored_record_raises_hook_failed(self) -> None:
        for text in ("", "[]", "null", "{}", '{"interface": 3}'):
            self.assertRaises(HookFailed, assignment, ("192.0.2.1",), text)
        self.assertRaises(HookFailed, assignment, ("a",), '{"interface": "eth0"}')
