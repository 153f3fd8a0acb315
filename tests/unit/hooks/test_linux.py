"""`ip_up` and `ip_down` on Linux, over a scripted kernel; tests/real/network uses a real one."""

from __future__ import annotations

import errno
import io
import json
import socket
from contextlib import redirect_stderr

from hamcrest import assert_that, contains_string, empty, equal_to, has_length, matches_regexp
from twisted.trial.unittest import SynchronousTestCase

from flip.hooks import linux
from flip.hooks.command import main
from flip.kernel import blocking
from flip.kernel.interface import Address
from tests.support.matchers import all_of
from tests.unit.kernel.scripted import (
    FOREVER,
    RUNNING,
    UP,
    Entry,
    Interface,
    ScriptedKernel,
    attribute,
)

CONFIG = json.dumps({"interface": "eth0"})
OWN, OWN6 = socket.inet_aton("192.0.2.1"), socket.inet_pton(socket.AF_INET6, "2001:db8::1")
ONE_LINE = matches_regexp(r"\A[^\n]+\n\Z")  # an error is one log line


class LinuxTests(SynchronousTestCase):
    """Includes replies that a test cannot provoke from a real kernel."""

    def setUp(self) -> None:
        self.host = ScriptedKernel()
        self.again: list[Address] = []
        self.patch(linux, "HostSockets", lambda: self.host)
        self.patch(blocking, "answers_for_host", lambda interface: True)
        self.patch(linux, "announce_again", lambda address, announce: self.again.append(address))

    def run_hook(self, event: str, datum: str, config: str = CONFIG) -> tuple[int, str]:
        errors = io.StringIO()
        with redirect_stderr(errors):
            status = main(event, [datum, config], "linux")
        unclosed = [s for sockets in self.host.opened.values() for s in sockets if not s.closed]
        assert_that(unclosed, empty())
        return status, errors.getvalue()

    def test_ipv6_address_is_refused_on_a_bridge_port(self) -> None:
        """The address would not answer there."""
        describe, port = self.host.describe_link, attribute(18, attribute(4, b"bridge\0"))
        self.patch(self.host, "describe_link", lambda number: describe(number) + port)
        status, errors = self.run_hook("up", "2001:db8::1")
        assert_that(errors, contains_string("eth0 is a bridge port"))
        assert_that([status, self.host.addresses], equal_to([1, {}]))

    def test_up_adds_and_announces_the_address_and_down_removes_it(self) -> None:
        """IPv6 addresses skip duplicate detection; a /32 or /128 is never a source; no mark."""
        for datum, place, entry in (
            ("192.0.2.1", (2, OWN, 32), Entry(label=b"eth0:flip", scope=254)),
            ("192.0.2.1/24", (2, OWN, 24), Entry()),
            ("2001:db8::1", (2, OWN6, 128), Entry(FOREVER, 0, 0x202)),
            ("2001:db8::1/64", (2, OWN6, 64), Entry(flags=0x202)),
        ):
            self.host.addresses.clear()
            for _ in range(2):
                assert_that(self.run_hook("up", datum), equal_to((0, "")))
                assert_that(self.host.addresses, equal_to({place: entry}))
                assert_that(self.again.pop(), equal_to(self.host.address(place)))
                assert_that(self.host.sock("packets").sent[0][1], equal_to(("eth0", 0)))
            assert_that(self.run_hook("down", datum), equal_to((0, "")))
            assert_that(self.host.addresses, empty())

    def test_alternative_interface_name_resolves_to_the_primary_one(self) -> None:
        self.host.alternative_names = {"uplink": 2, "uplink-to-the-provider": 2}
        for name in self.host.alternative_names:
            config = json.dumps({"interface": name})
            assert_that(self.run_hook("up", "192.0.2.1", config), equal_to((0, "")))
            assert_that(self.again.pop().interface, equal_to("eth0"))
            assert_that(self.run_hook("down", "192.0.2.1", config), equal_to((0, "")))
            assert_that(self.host.addresses, empty())

    def test_up_refuses_an_interface_that_is_down_or_without_carrier(self) -> None:
        """The address would be a black hole."""
        for flags, why in ((RUNNING, "is down (ip link set dev eth0 up)"), (UP, "has no carrier")):
            self.host.links[2] = Interface("eth0", flags)
            status, errors = self.run_hook("up", "192.0.2.1")
            assert_that(status, equal_to(1))
            assert_that(errors, all_of(contains_string(f"eth0 {why}"), ONE_LINE))
            assert_that(self.run_hook("down", "192.0.2.1"), equal_to((0, "")))

    def test_up_succeeds_with_a_warning_if_it_cannot_announce(self) -> None:
        self.host.unopenable["packets"] = PermissionError(errno.EPERM, "Operation not permitted")
        status, errors = self.run_hook("up", "192.0.2.1")
        assert_that((status, self.again), equal_to((0, [])))
        assert_that(
            errors,
            all_of(contains_string("NOT ANNOUNCED"), contains_string("CAP_NET_RAW"), ONE_LINE),
        )
        assert_that(self.host.addresses, has_length(1))

    def test_announcement_is_repeated_only_while_the_address_is_present(self) -> None:
        address = Address("eth0", "192.0.2.1", 32)
        assert_that(linux.announce_if_here(address), equal_to(False))
        self.run_hook("up", "192.0.2.1")
        assert_that(linux.announce_if_here(address), equal_to(True))
        self.host.remove_link(2)
        assert_that(linux.announce_if_here(address), equal_to(False))

    def test_announcements_are_handed_to_a_daemon_without_quorum(self) -> None:
        address, handed = Address("eth0", "192.0.2.1", 32), []
        self.patch(linux, "handed_over", lambda one: handed.append(one) or True)
        assert_that(self.run_hook("up", "192.0.2.1"), equal_to((0, "")))
        assert_that(linux.announce_if_here(address), equal_to(True))
        assert_that((handed, self.again), equal_to(([address] * 2, [address])))
        assert_that(self.host.opened.get("packets", []), empty())

    def test_refused_removal_fails_only_if_the_address_remains(self) -> None:
        self.host.refuse[OWN] = errno.EPERM, ""
        assert_that(self.run_hook("down", "192.0.2.1"), equal_to((0, "")))
        self.host.addresses[2, OWN, 32] = Entry()
        status, errors = self.run_hook("down", "192.0.2.1")
        assert_that(status, equal_to(1))
        assert_that(errors, all_of(contains_string("CAP_NET_ADMIN"), ONE_LINE))

    def test_kernel_error_text_is_passed_on(self) -> None:
        self.host.refuse[OWN] = errno.EINVAL, "Whatever"
        status, errors = self.run_hook("up", "192.0.2.1")
        assert_that((status, errors), equal_to((1, "ip_up: 192.0.2.1/32 on eth0: Whatever.\n")))

    def test_hooks_fail_if_netlink_is_unavailable(self) -> None:
        """A sandbox may forbid the socket."""
        self.host.unopenable["requests"] = OSError(errno.EAFNOSUPPORT, "not supported")
        for event in ("up", "down"):
            status, errors = self.run_hook(event, "192.0.2.1")
            assert_that(status, equal_to(1))
            assert_that(errors, all_of(contains_string("not supported"), ONE_LINE))

    def test_interrupted_dump_is_repeated(self) -> None:
        """Such a dump may be incomplete."""
        self.host.interruptions = 2
        self.run_hook("up", "192.0.2.1")
        asked = [kind for kind, _, _ in self.host.requests]
        assert_that(asked.count(22), equal_to(2 + 2))  # before and after the change
