"""Tests for `flip.config.sections.addresses`."""

from __future__ import annotations

from hamcrest import assert_that, contains_inanyorder, empty, equal_to

from tests.unit.config.case import ConfigurationCase


class ServerAddressTests(ConfigurationCase):
    """A server's address must be unique and usable by its peers."""

    def test_servers_cannot_share_an_address_and_port(self) -> None:
        self.servers["flip2"]["port"] = 2200
        expected = (
            "servers.flip2.port: 127.0.0.1 port 2200 is already used by servers.flip; choose a"
            " different port"
        )
        assert_that(self.problems(), equal_to([expected]))

    def test_ipv6_addresses_are_normalized_before_comparison(self) -> None:
        for id, ip in (("flip", "fd00::1"), ("flip1", "fd00::2"), ("flip2", "FD00:0:0::0001")):
            self.servers[id] |= {"ip": ip, "port": 2200}
        expected = (
            "servers.flip2.port: fd00::1 port 2200 is already used by servers.flip; choose a"
            " different port"
        )
        assert_that(self.problems(), equal_to([expected]))
        self.servers["flip2"]["port"] = 2201
        assert_that(self.load().servers["flip2"].ip, equal_to("fd00::1"))

    def test_mixed_address_families_are_rejected(self) -> None:
        """A node binds a single address."""
        self.servers["flip1"]["ip"] = "::1"
        expected = (
            "servers.flip1.ip: ::1 is IPv6, but servers.flip uses IPv4; all servers must use the"
            " same address family"
        )
        assert_that(self.problems(), equal_to([expected]))

    def test_multicast_wildcard_link_local_and_mapped_addresses_are_rejected(self) -> None:
        several = "is a multicast or broadcast address; expected a unicast address"
        every = 'is the wildcard address; specify the address that peers send to (see "bind")'
        link = "is valid on one link only; use a global or unique local address (fd00::/8)"
        for ip, message in {
            "224.0.0.18": several,
            "255.255.255.255": several,
            "ff02::1": several,
            "0.0.0.0": every,
            "::": every,
            "fe80::1": link,
            "fe80::1%eth0": link,
            "2001:db8::1%eth0": link,
            "::ffff:10.0.0.1": 'is an IPv4-mapped IPv6 address; write "10.0.0.1"',
        }.items():
            for server in self.servers.values():
                server["ip"] = ip
            expected = [f'servers.{id}.ip: "{ip}" {message}' for id in self.servers]
            assert_that(self.problems(), contains_inanyorder(*expected))


class BindTests(ConfigurationCase):
    """`bind` is the address that this node listens on, if that differs from its `ip`."""

    def test_unicast_and_wildcard_addresses_are_accepted(self) -> None:
        for bind in ("10.0.0.1", "0.0.0.0"):
            self.description["bind"] = bind
            assert_that(self.load().bind, equal_to(bind))

    def test_bind_is_unset_by_default(self) -> None:
        assert_that(self.load().bind, equal_to(None))

    def test_bind_must_have_the_address_family_of_the_servers(self) -> None:
        self.description["bind"] = "::"
        expected = "bind: :: is IPv6, but servers.flip.ip is 127.0.0.1; use the same address family"
        assert_that(self.problems(), equal_to([expected]))

    def test_multicast_address_is_rejected(self) -> None:
        self.description["bind"] = "224.0.0.1"
        expected = (
            'bind: "224.0.0.1" is a multicast or broadcast address; expected a unicast address'
        )
        assert_that(self.problems(), equal_to([expected]))

    def test_ipv6_address_is_normalized(self) -> None:
        for id, server in self.servers.items():
            server["ip"] = f"fd00::{len(id)}"
        self.description["bind"] = "FD00::00:1"
        assert_that(self.problems(), empty())
        assert_that(self.load().bind, equal_to("fd00::1"))
