"""The settings of `"provider": "address"`."""

from __future__ import annotations

from pathlib import Path

from hamcrest import assert_that, empty, equal_to, none

import flip
from flip.config import load
from flip.config.values import Addressing
from tests.unit.config.case import ENVIRON
from tests.unit.config.provider_case import PLACE, ProviderCase

EXAMPLE = Path(flip.__file__).parent.parent / "etc" / "addresses.json"


class ValueTests(ProviderCase):
    """Valid settings."""

    def test_omitted_settings_get_their_defaults(self) -> None:
        """A kernel lease of 3 s, no wait on a conflict, and announcements at 0, 1 and 5 s."""
        expected = Addressing(3, False, "take", (0.0, 1.0, 5.0), 0.0, has_default_lease=True)
        assert_that(self.addressing(), equal_to(expected))

    def test_explicit_settings_override_the_defaults(self) -> None:
        self.config |= {
            "prefix": 24,
            "label": "vip",
            "kernel_lease": 3000,
            "wait_for_lease": True,
            "on_conflict": "wait",
            "announce": {"count": 4, "interval": 500, "repeat": 60000},
        }
        expected = Addressing(3, True, "wait", (0.0, 0.5, 2.5, 10.5), 60.0)
        assert_that(self.addressing(), equal_to(expected))

    def test_cluster_config_may_have_unrelated_keys(self) -> None:
        """The hooks of other systems may need them."""
        del self.config["interface"]
        self.description["cluster"]["config"] = {"interface": "lo", "path": "/srv"}
        assert_that(self.problems(), empty())

    def test_system_with_hooks_has_no_provider_settings(self) -> None:
        """The provider's schema does not apply to its `config`."""
        self.system |= {"alive": "ip_up", "down": "ip_down", "config": {"kernel_lease": "x"}}
        del self.system["provider"]
        assert_that(self.load().systems["ip"].addressing, none())

    def test_example_file_loads(self) -> None:
        config = load(EXAMPLE, environ=ENVIRON)
        assert_that([*config.systems], equal_to(["gateway", "ip"]))

    def test_exclusive_system_gets_the_usual_default_lease(self) -> None:
        self.system["exclusive"] = True
        assert_that(self.load().systems["ip"].lease, equal_to(5.0))


class ErrorTests(ProviderCase):
    """Each error is reported with its location."""

    def test_hook_settings_are_rejected(self) -> None:
        self.system |= {"alive": "ip_up", "down": "ip_down", "hook_concurrency": 3}
        reason = 'not allowed with "provider", which replaces the hooks; remove it'
        self.expect(
            f"{PLACE}.alive: {reason}",
            f"{PLACE}.down: {reason}",
            f"{PLACE}.hook_concurrency: {reason}",
        )

    def test_unknown_provider_is_the_only_error(self) -> None:
        self.system["provider"] = "adress"
        self.expect(f'{PLACE}.provider: expected one of address, not "adress"')

    def test_misspelled_setting_gets_a_suggestion(self) -> None:
        self.config["kernel-lease"] = 3000
        self.expect(f'{PLACE}.config.kernel-lease: unknown setting; did you mean "kernel_lease"?')

    def test_setting_of_the_system_gets_the_advice_to_move_it(self) -> None:
        advice = 'unknown setting inside "config"; move it into the system, beside "type"'
        self.config |= {"exclusive": True, "fence": "watchdog"}
        self.expect(f"{PLACE}.config.exclusive: {advice}", f"{PLACE}.config.fence: {advice}")

    def test_invalid_values_are_reported_where_they_are_written(self) -> None:
        self.description["cluster"]["config"] = {"on_conflict": "fight"}
        self.config |= {"prefix": 0, "kernel_lease": True, "announce": {"count": 11, "evry": 1}}
        self.expect(
            'cluster.config.on_conflict: expected one of take, wait, not "fight"',
            f"{PLACE}.config.prefix: expected an integer from 1 to 128, not 0",
            f"{PLACE}.config.kernel_lease: expected false, or a number of milliseconds from 2000 to"
            " 86400000, not true",
            f"{PLACE}.config.announce.count: expected an integer from 1 to 10, not 11",
            f"{PLACE}.config.announce.evry: unknown setting; available: count, interval, repeat",
        )

    def test_interface_is_optional(self) -> None:
        """Each host detects it."""
        del self.config["interface"]
        self.expect()

    def test_kernel_lease_must_be_whole_seconds(self) -> None:
        self.config["kernel_lease"] = 2500
        self.expect(
            f"{PLACE}.config.kernel_lease: expected a multiple of 1000, not 2500; the kernel"
            " counts whole seconds"
        )

    def test_shared_lease_needs_a_kernel_lease_and_no_prefix_length(self) -> None:
        self.config["shared_lease"] = True
        self.system["data"] = ["10.0.0.1/24"]
        self.expect(
            f"{PLACE}.config.shared_lease: requires a lease to share; set kernel_lease as well",
            f'{PLACE}.data[0]: "10.0.0.1/24" has a prefix length, which requires'
            " promote_secondaries on, but shared_lease requires it off; remove the prefix length"
            " or shared_lease",
        )

    def test_wait_for_lease_needs_a_kernel_lease(self) -> None:
        self.config["wait_for_lease"] = True
        self.expect(
            f"{PLACE}.config.wait_for_lease: requires a lease to wait for; set kernel_lease as well"
        )

    def test_exclusive_system_rejects_kernel_lease_settings(self) -> None:
        self.system["exclusive"] = True
        self.config |= {"kernel_lease": 3000, "wait_for_lease": True}
        self.expect(
            f"{PLACE}.config.kernel_lease: not allowed in an exclusive system, whose addresses"
            " expire with its `lease`; remove it",
            f"{PLACE}.config.wait_for_lease: not allowed in an exclusive system, which already"
            " waits for lease grants; remove it",
        )

    def test_lease_must_cover_the_kernel_rounding_and_delay(self) -> None:
        self.system |= {"exclusive": True, "lease": 3999}
        self.expect(
            f"{PLACE}.lease: expected at least 4000 (the larger of 4000 and ping_timeout 1500 +"
            " kernel rounding 1000 + kernel delay 1100), not 3999"
        )

    def test_label_with_its_interface_must_fit_15_bytes(self) -> None:
        """The default label never causes this error."""
        self.config |= {"interface": "enp129s0f1np1"}
        assert_that(self.problems(), empty())
        self.config["label"] = "flip"
        self.expect(
            f'{PLACE}.config.label: "enp129s0f1np1:flip" is 18 bytes long; Linux allows at most 15',
        )

    def test_unassignable_and_duplicate_addresses_are_rejected(self) -> None:
        self.system["data"] = [
            "billing",
            "224.0.0.1",
            "::ffff:192.0.2.1",
            "fe80::1%eth0",
            "2001:db8::1",
            ["192.0.2.1", "2001:DB8:0::1"],
        ]
        place = f"{PLACE}.data"
        self.expect(
            f'{place}[0]: expected an IPv4 or IPv6 address for this provider, not "billing"',
            f'{place}[1]: "224.0.0.1" is a multicast address, which cannot be assigned to a host',
            f'{place}[2]: "::ffff:192.0.2.1" is an IPv4-mapped IPv6 address; write "192.0.2.1"',
            f'{place}[3]: "fe80::1%eth0" has a zone index; remove the "%" suffix and set'
            " config.interface instead",
            f'{place}[5][1]: "2001:DB8:0::1" is already listed at {place}[4]',
        )

    def test_interface_of_one_data_point_does_not_apply_to_others(self) -> None:
        del self.config["interface"]
        own = {"id": "192.0.2.1", "config": {"interface": "lo"}}
        self.system["data"] = [own, "192.0.2.2"]
        points = self.load().systems["ip"].points
        assert_that(
            [one.config.get("interface") for one in points.values()], equal_to(["lo", None])
        )

    def test_ipv6_prefix_length_is_rejected_for_an_ipv4_address(self) -> None:
        self.config["prefix"] = 64
        self.system["data"] = ["2001:db8::1", "192.0.2.1"]
        self.expect(
            f"{PLACE}.data[1]: prefix length 64 is too long for an IPv4 address; write"
            ' "192.0.2.1/32"'
        )

    def test_invalid_data_point_overrides_are_rejected(self) -> None:
        self.system["data"] = [
            {"id": "192.0.2.1", "config": {"interface": "", "kernel_lease": 3000, "vlan": 3}}
        ]
        place = f"{PLACE}.data[0].config"
        self.expect(
            f"{place}.interface: expected an interface name of 1 to 15 characters, without"
            ' whitespace or slashes, not ""',
            f"{place}.kernel_lease: a data point can override only interface, prefix, label and"
            " virtual_mac; set this in the system's config",
            f"{place}.vlan: unknown setting; available: interface, prefix, label, virtual_mac,"
            " kernel_lease, wait_for_lease, shared_lease, announce, on_conflict,"
            " peer_probes, reset_connections, connection_draining,"
            " unwatched_links, routes,"
            " rules",
        )
