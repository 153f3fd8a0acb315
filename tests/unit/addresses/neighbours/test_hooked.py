"""`ip_up` leaves its announcements to a daemon that has no quorum."""

from __future__ import annotations

import os
import socket
import sys
from random import Random
from types import SimpleNamespace
from unittest.mock import Mock, patch

from hamcrest import assert_that, empty, equal_to
from twisted.internet.testing import MemoryReactorClock, StringTransport
from twisted.trial.unittest import SynchronousTestCase

from flip.addresses.neighbours.hooked import HookedAddresses
from flip.hooks import handover
from flip.process.programs.call import Hook
from flip.process.programs.hooks import OWN
from flip.reconciler.restart_ticket import MutedVips
from tests.support.configuration import config, system
from tests.support.lazy_imports import replaced_module
from tests.unit.kernel.fake import FakeKernel, on

VIP, GATEWAY, MAC = "192.0.2.10", "192.0.2.254", "02:00:00:00:00:99"
NOT_LINUX = None if sys.platform == "linux" else "needs abstract sockets"


class HookedTests(SynchronousTestCase):
    """The daemon's side."""

    skip = NOT_LINUX

    def start(self, program=OWN / "ip_up", lacks=None, data=(VIP,)):
        self.reactor = MemoryReactorClock()
        self.kernel = FakeKernel(self.reactor)
        self.kernel.add(on(VIP))
        self.kernel.start_error = lacks
        self.kernel.cached, self.kernel.neighbours = {MAC: [GATEWAY]}, {GATEWAY: MAC}
        observers, ip = [], system(data=[*data])
        self.observers = observers
        self.readiness = SimpleNamespace(has_quorum=True, on_quorum=observers.append)
        systems = {"ip": SimpleNamespace(system=ip, hooks={"alive": Hook("up", (str(program),))})}
        hooked = HookedAddresses(self.reactor, Random(0), config(ip), lambda: self.kernel)
        self.config = config(ip)
        self.reconciler = SimpleNamespace(readiness=self.readiness, systems=systems)
        hooked.start(self.reconciler)
        self.addCleanup(hooked.stop)
        self.wait()
        assert_that((self.reactor.unixServers, self.kernel.started), equal_to(([], False)))
        self.set_quorum(False)

    def set_quorum(self, quorum):
        self.readiness.has_quorum = quorum
        for observer in self.observers:
            observer()

    def wait(self):
        self.reactor.pump([0.1] * 50)

    def request(self, line=b"eth0 192.0.2.10/32"):
        protocol = self.reactor.unixServers[-1][1].buildProtocol(None)
        protocol.makeConnection(StringTransport())
        protocol.dataReceived(line + b"\n")
        self.wait()

    def test_contested_vip_is_muted_until_quorum_returns(self):
        self.start()
        self.kernel.neighbours[VIP] = MAC
        self.wait()
        assert_that(self.kernel.muted, equal_to({on(VIP)}))
        self.request()
        assert_that(self.kernel.announced, empty())
        self.set_quorum(True)
        assert_that(self.kernel.stopped)

    def test_data_points_that_are_not_addresses_are_not_watched(self):
        with patch.object(FakeKernel, "overhear") as overhear:
            self.start(data=["a/1", "b", "c:d", "10.1", "fd00:0::1/64", f"{VIP}/24"])
        assert_that(overhear.call_args.args[0], equal_to({VIP, "fd00::1"}))

    def test_system_with_units_does_not_start_the_gate(self):
        self.start(OWN / "_units")
        assert_that(self.kernel.started, equal_to(False))

    def restart(self, has_quorum):
        self.start()
        self.kernel.prolonged[7] = {on(VIP)}, set()
        self.readiness.has_quorum = has_quorum
        left = MutedVips(7, frozenset({VIP}))
        hooked = HookedAddresses(self.reactor, Random(0), self.config, lambda: self.kernel, left)
        hooked.start(self.reconciler)
        self.addCleanup(hooked.stop)
        self.reactor.advance(0.01)
        assert_that(self.kernel.prolonged, empty())

    def test_restart_takes_over_the_muting_at_once(self):
        self.restart(has_quorum=False)
        assert_that(self.kernel.muted, equal_to({on(VIP)}))

    def test_restart_with_quorum_ends_the_muting(self):
        self.restart(has_quorum=True)
        assert_that(self.kernel.muted, empty())

    def test_first_request_of_a_wrapped_ip_up_starts_the_gate(self):
        self.start("/usr/local/bin/up")
        assert_that(self.kernel.started, equal_to(False))
        self.request()
        assert_that([sent for _, sent in self.kernel.announced], equal_to([(on(VIP),)]))

    def test_malformed_requests_and_absent_addresses_are_ignored(self):
        self.start()
        for line in (b"", b"\xff \xff/1", b"eth0 x/32", b"eth0 192.0.2.11/32", b"eth0 1/-1"):
            self.request(line)
        assert_that(self.kernel.announced, empty())

    def test_failed_import_closes_the_gate_and_is_logged_once(self):
        """Otherwise `ip_up` would hand its announcements to a daemon that never sends them."""
        with replaced_module("flip.addresses.neighbours.gate"):
            self.start()
            self.wait()
            assert_that(self.kernel.stopped)
        del self.kernel  # connecting to it fails too
        for quorum in (True, False) * 2:
            self.set_quorum(quorum)
            self.wait()
        assert_that(len(self.flushLoggedErrors()), equal_to(2))

    def test_daemon_that_cannot_probe_does_not_listen_again_at_once(self):
        self.start(lacks="CAP_NET_RAW")
        self.wait()
        assert_that(len(self.reactor.unixServers), equal_to(1))


class HandoverTests(SynchronousTestCase):
    """The hook's side."""

    skip = NOT_LINUX

    def test_announcement_is_handed_only_to_a_daemon_of_the_same_user(self):
        name = f"flip-test-{os.getpid()}"
        self.patch(os, "environ", {"FLIP_GATE": name})
        assert_that(handover.handed_over(on(VIP)), equal_to(False))
        with socket.socket(socket.AF_UNIX) as daemon:
            daemon.bind(f"\0{name}")
            daemon.listen()
            assert_that(handover.handed_over(on(VIP)))
            with daemon.accept()[0] as connection:
                assert_that(connection.recv(100), equal_to(b"eth0 192.0.2.10/32\n"))
            other_user = 1, os.getuid() + 1, 1
            self.patch(handover, "CREDENTIALS", Mock(size=12, unpack=lambda _: other_user))
            assert_that(handover.handed_over(on(VIP)), equal_to(False))
