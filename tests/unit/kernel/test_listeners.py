"""The lookup of listeners and of their control groups, on the real kernel."""

import socket
from pathlib import Path

from hamcrest import assert_that, equal_to, none, not_none
from twisted.trial.unittest import SkipTest, SynchronousTestCase

from flip.kernel import listeners
from flip.kernel.listeners import group_path, listener_group


class ListenerTests(SynchronousTestCase):
    def listen(self, host, **options):
        server = socket.create_server((host, 0), **options)
        self.addCleanup(server.close)
        self.server = server
        return server.getsockname()[1]

    def test_listener_has_the_group_of_this_process_until_it_is_closed(self):
        port = self.listen("127.0.0.1")
        group = listener_group("127.0.0.1", port)
        assert_that(group, not_none())
        own = Path("/proc/self/cgroup").read_text().rpartition("0::")[2].strip()
        assert_that(group_path(group) or "/", equal_to(own))
        assert_that(listener_group("127.0.0.2", port), none())
        self.server.close()
        assert_that(listener_group("127.0.0.1", port), none())

    def test_wildcard_listener_counts_only_for_addresses_of_this_host(self):
        port = self.listen("")
        assert_that(listener_group("127.0.0.2", port), not_none())
        assert_that(listener_group("198.51.100.7", port), none())  # no packet is sent

    def test_dual_stack_listener_counts_for_both_families(self):
        if not socket.has_dualstack_ipv6():
            raise SkipTest("IPv6 is disabled")
        port = self.listen("", family=socket.AF_INET6, dualstack_ipv6=True)
        assert_that(listener_group("127.0.0.1", port), not_none())
        assert_that(listener_group("::1", port), not_none())

    def test_host_name_is_not_resolved(self):
        assert_that(listener_group("localhost", self.listen("127.0.0.1")), none())


class GroupPathTests(SynchronousTestCase):
    def test_only_the_second_version_of_cgroups_is_searched(self):
        first = Path(self.mktemp())
        second = first / "unified"
        groups = [root / "system.slice/web.service" for root in (first, second)]
        for group in groups:
            group.mkdir(parents=True)
        (second / "cgroup.controllers").touch()
        self.patch(listeners, "HIERARCHIES", (first, second))
        paths = [group_path(group.stat().st_ino) for group in groups]
        assert_that(paths, equal_to([None, "/system.slice/web.service"]))
