"""Tests for `flip.config.sections.witness` and the setting `realtime`."""

from __future__ import annotations

from typing import Any

from hamcrest import assert_that, contains_exactly, equal_to, none

from flip.config.values import Witness
from tests.support.matchers import has_item
from tests.unit.config.case import ConfigurationCase

GATEWAY = "10.0.0.254"


class WitnessTests(ConfigurationCase):
    """Settings of the witness."""

    def setUp(self) -> None:
        super().setUp()
        del self.servers["flip2"]
        self.witness: dict[str, Any] = {"ping": [GATEWAY]}
        self.description["witness"] = self.witness

    def test_no_witness_by_default(self) -> None:
        del self.description["witness"]
        assert_that(self.load().witness, none())

    def test_default_timing_derives_from_ping_timeout(self) -> None:
        """Three pings per `ping_timeout`; one reply in six is enough."""
        assert_that(self.load().witness, equal_to(Witness((GATEWAY,), 0.5, 3.0)))

    def test_default_interval_is_at_least_50_ms(self) -> None:
        self.description["ping_timeout"] = 100
        assert_that(self.load().witness, equal_to(Witness((GATEWAY,), 0.05, 0.2)))
        self.description["ping_timeout"] = 20
        assert_that(self.load().witness, equal_to(Witness((GATEWAY,), 0.05, 0.1)))

    def test_explicit_timing_is_kept_and_addresses_are_normalized(self) -> None:
        self.witness |= {"ping": ["FD00:0::1", GATEWAY], "interval": 1000, "timeout": 2000}
        expected = Witness(("fd00::1", GATEWAY), 1.0, 2.0)
        assert_that(self.load().witness, equal_to(expected))

    def test_timeout_must_cover_two_intervals(self) -> None:
        """One lost packet must not make the witness unreachable."""
        self.witness |= {"interval": 1000, "timeout": 1999}
        expected = "witness.timeout: expected at least 2 times the interval (1000), not 1999"
        assert_that(self.problems(), equal_to([expected]))

    def test_witness_is_rejected_with_exclusive_systems(self) -> None:
        self.systems["ip"]["exclusive"] = True
        (problem,) = self.problems()
        expected = (
            "witness: not allowed with exclusive systems (ip), because both sides of a partition"
            " can reach it"
        )
        assert_that(problem.partition(";")[0], equal_to(expected))

    def test_server_cannot_be_the_witness(self) -> None:
        self.servers["flip"]["ip"] = self.servers["flip1"]["ip"] = "10.0.0.1"
        self.witness["ping"] = ["10.0.0.1"]
        expected = "is also servers.flip.ip; a witness must be outside the cluster"
        assert_that(self.problems(), has_item(f"witness.ping[0]: 10.0.0.1 {expected}"))

    def test_witness_must_be_the_unicast_address_of_another_host(self) -> None:
        for address, message in (
            ("224.0.0.1", "is not a unicast address"),
            ("0.0.0.0", "is not a unicast address"),
            ("255.255.255.255", "is not a unicast address"),
            ("::1", "is a loopback address, which always answers"),
            ("::ffff:10.0.0.1", 'is an IPv4-mapped IPv6 address; write "10.0.0.1"'),
            ("fe80::1", 'is link-local and needs an interface; write "fe80::1%eth0"'),
        ):
            self.witness["ping"] = [GATEWAY, address]
            expected = f'witness.ping[1]: "{address}" {message}'
            assert_that(self.problems(), contains_exactly(expected))
        self.witness["ping"] = ["fe80::1%eth0"]
        loaded = self.load().witness
        assert_that(loaded and loaded.addresses, equal_to(("fe80::1%eth0",)))

    def test_ping_must_list_1_to_8_unique_addresses(self) -> None:
        for ping in ([], [GATEWAY, GATEWAY], ["gateway"], [f"10.1.0.{n}" for n in range(9)], 7):
            self.witness["ping"] = ping
            assert_that(len(self.problems()), equal_to(1))
        self.description["witness"] = {}
        (problem,) = self.problems()
        assert_that(problem, equal_to(
            'witness.ping: missing; expected a list of 1 to 8 unique IP addresses'
        ))  # fmt: skip

    def test_witness_does_not_affect_the_digest(self) -> None:
        """Nodes may use different witnesses."""
        digest = self.load().digest
        self.witness["ping"] = ["10.0.0.253"]
        assert_that(self.load().digest, equal_to(digest))


class RealtimeTests(ConfigurationCase):
    """The requested real-time priority."""

    def test_priority_is_off_by_default_10_for_true_or_as_given(self) -> None:
        assert_that(self.load().realtime, equal_to(0))
        for given, priority in ((True, 10), (False, 0), (1, 1), (99, 99)):
            self.description["realtime"] = given
            assert_that(self.load().realtime, equal_to(priority))

    def test_other_values_are_rejected(self) -> None:
        for given in (0, 100, -1, 1.5, "yes", None):
            self.description["realtime"] = given
            (problem,) = self.problems()
            expected = "realtime: expected true, false, or a priority from 1 to 99"
            assert_that(problem.partition(", not")[0], equal_to(expected))
