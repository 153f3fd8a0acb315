"""Tests for the addresses in ``flip status``, and for the address warnings of ``flip check``."""

from __future__ import annotations

import io
from typing import Any

from hamcrest import assert_that, contains_string, empty, equal_to, has_length
from twisted.trial.unittest import SynchronousTestCase

from flip.cli.inspection.overview import MOST_LINES, show_addresses
from flip.cli.page import Page
from flip.kernel import capabilities
from tests.unit.cli.case import CommandCase


def held(**settings: Any) -> dict[str, Any]:
    """Return the status of a healthy held data point, with overrides."""
    return {
        "interface": "eth0",
        "left": None,
        "missing": [],
        "conflict": None,
        "verified": {},
        "unanswered": [],
    } | settings


class ShowTests(SynchronousTestCase):
    """The address lines of ``flip status``."""

    def shown(self, **addresses: dict[str, Any] | None) -> list[str]:
        file = io.StringIO()
        systems = {name: {"addresses": found, "units": []} for name, found in addresses.items()}
        show_addresses({"systems": systems, "muted": []}, Page(file))
        return file.getvalue().splitlines()

    def test_systems_without_local_addresses_print_nothing(self) -> None:
        assert_that(self.shown(www=None, ip={}), empty())

    def test_muted_vips_are_listed_even_without_the_provider(self) -> None:
        file = io.StringIO()
        show_addresses({"systems": {}, "muted": ["192.0.2.10"]}, Page(file))
        assert_that(file.getvalue(), contains_string("muted: 192.0.2.10; another host"))

    def test_summary_has_the_count_interfaces_and_earliest_expiry(self) -> None:
        points = {"a": held(left=2.4), "b": held(left=1.6), "c": held(interface="eth1", left=3.0)}
        expected = [
            "ip: addresses of 3 data points are on eth0, eth1; if flip dies, the kernel",
            "    removes them in 1.6 s",
        ]
        assert_that(self.shown(ip=points), equal_to(expected))

    def test_data_points_that_would_stay_are_named(self) -> None:
        shown = " ".join(self.shown(ip={"a": held(left=2.4), "b": held()}))
        assert_that(" ".join(shown.split()), contains_string("in 2.4 s, except b, for lack of"))

    def test_expiry_is_omitted_without_a_lease(self) -> None:
        expected = "ip: addresses of 1 data point are on eth0"
        assert_that(self.shown(ip={"a": held()}), equal_to([expected]))

    def test_verified_and_unanswered_vips_are_listed(self) -> None:
        """The age is that of the oldest answer."""
        points = {
            "a": held(verified={"10.0.0.1": 3.2, "10.0.0.2": 11.5}, unanswered=[]),
            "b": held(verified={}, unanswered=["10.0.0.3"]),
        }
        expected = [
            "ip: a peer has verified 10.0.0.1, 10.0.0.2 in the last 12 s",
            "ip b: peers get no answer for 10.0.0.3",
        ]
        assert_that(self.shown(ip=points)[1:], equal_to(expected))

    def test_conflicts_and_missing_addresses_are_listed(self) -> None:
        points = {
            "10.0.0.1": held(interface=None, conflict="02:00:00:00:00:99"),
            "web": held(missing=["10.0.0.2", "10.0.0.3"]),
        }
        lines = self.shown(ip=points)
        assert_that(lines[1], equal_to("ip 10.0.0.1: address conflict with 02:00:00:00:00:99"))
        assert_that(lines[2], equal_to("ip web: missing: 10.0.0.2, 10.0.0.3"))

    def test_long_problem_list_is_truncated(self) -> None:
        points = {f"10.0.0.{n}": held(conflict="02:00:00:00:00:99") for n in range(MOST_LINES + 5)}
        lines = self.shown(ip=points)
        assert_that(lines, has_length(1 + MOST_LINES + 1))
        assert_that(lines[-1], contains_string("5 more"))


class CheckTests(CommandCase):
    """``flip check`` on a host where addresses cannot be added."""

    def test_missing_capability_warns_only_if_a_system_needs_it(self) -> None:
        self.patch(capabilities, "missing", lambda: ("CAP_NET_RAW",))
        self.flip("check", "-c", self.write())
        assert_that("CAP_NET_RAW" in self.out.getvalue(), equal_to(False))
        system = self.description["cluster"]["system"]["ip"]
        del system["alive"], system["down"]
        system |= {"provider": "address", "config": {"interface": "lo"}}
        assert_that(self.flip("check", "-c", self.write()), equal_to(0))
        text = " ".join(self.out.getvalue().split())
        assert_that(
            text, contains_string("cluster.system.ip.provider: not permitted here: CAP_NET")
        )

    def test_missing_interface_warning_states_the_consequence(self) -> None:
        system = self.description["cluster"]["system"]["ip"]
        del system["alive"], system["down"]
        system |= {"provider": "address", "config": {"interface": "nosuch0"}}
        assert_that(self.flip("check", "-c", self.write()), equal_to(0))
        text = " ".join(self.out.getvalue().split())
        assert_that(text, contains_string('this host has no interface "nosuch0"'))
        assert_that(text, contains_string("ineligible for the system until the interface exists"))
