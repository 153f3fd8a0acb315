"""Parsing the arguments of `ip_up` and `ip_down`."""

from __future__ import annotations

import json

from hamcrest import assert_that, contains_string, equal_to
from hypothesis import given
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from flip.hooks.failure import REFUSED, HookError
from flip.hooks.request import read_address, read_interface, read_request
from tests.support.samples import examples


class RequestTests(SynchronousTestCase):
    """A datum and a config become an address and an interface."""

    def refusal(self, *arguments: str) -> str:
        failure = self.assertRaises(HookError, read_request, list(arguments))
        assert_that(failure.status, equal_to(REFUSED))
        return str(failure)

    def test_address_defaults_to_a_host_prefix_and_accepts_netmasks(self) -> None:
        for datum, expected in (
            ("192.0.2.1", "192.0.2.1/32"),
            ("192.0.2.1/24", "192.0.2.1/24"),
            ("192.0.2.1/255.255.255.0", "192.0.2.1/24"),
            ("2001:DB8:0:0::1", "2001:db8::1/128"),
            ("2001:db8::1/64", "2001:db8::1/64"),
        ):
            assert_that(str(read_address(datum)), equal_to(expected))

    def test_invalid_address_is_named_and_refused(self) -> None:
        for datum in (
            *("", "x", "192.0.2", "192.0.2.1/33", "192.0.2.01", " 192.0.2.1", "192.0.2.1\n"),
            *("-x", "--help", "192.0.2.1;reboot", "224.0.0.1", "0.0.0.0", "::", "ff02::1"),
            *("fe80::1%eth0", "2001:db8::1/129", "1", "192.0.2.1/24/24"),
        ):
            assert_that(self.refusal(datum, "{}"), contains_string(repr(datum)))

    def test_interface_is_read_among_other_keys(self) -> None:
        config = json.dumps({"interface": "eth0.100", "other": 1})
        assert_that(read_interface(config), equal_to("eth0.100"))

    def test_error_for_a_missing_interface_names_the_setting(self) -> None:
        for config in ("{}", '{"interface": null}', "[]", "1", "null", '"eth0"'):
            assert_that(self.refusal("192.0.2.1", config), contains_string("cluster.config"))

    def test_invalid_interface_name_is_refused(self) -> None:
        """The name becomes an argument of a command."""
        names: tuple[object, ...] = ("", "-x", "a b", "a/b", "../x", "a\n", 1, ["eth0"], True, {})
        for name in names:
            message = self.refusal("192.0.2.1", json.dumps({"interface": name}))
            assert_that(message, contains_string(repr(name)))

    def test_error_for_invalid_json_gives_the_position(self) -> None:
        assert_that(self.refusal("192.0.2.1", "{"), contains_string("line 1 column 2"))

    def test_exactly_two_arguments_are_required(self) -> None:
        for arguments in ((), ("192.0.2.1",), ("192.0.2.1", "{}", "x")):
            assert_that(self.refusal(*arguments), contains_string("expected an address and a"))

    @examples(100)
    @given(st.text(), st.text() | st.recursive(st.none() | st.text(), st.lists).map(json.dumps))
    def test_any_arguments_yield_a_request_or_a_hook_error(self, datum: str, config: str) -> None:
        try:
            read_request([datum, config])
        except HookError as failure:
            assert_that(failure.status, equal_to(REFUSED))
