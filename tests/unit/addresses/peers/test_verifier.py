"""Tests for `flip.addresses.peers.verifier`."""

from hamcrest import assert_that, empty, equal_to
from twisted.internet.defer import succeed
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from flip.addresses.peers.resolution import UNHEARD, RoundOutcome, outcome
from flip.addresses.peers.verifier import RESERVE, Verifier, own_addresses
from flip.addresses.vips.view import ViewHolder
from flip.cluster.wire.messages import ProbeRequest
from flip.kernel.arp_ndp.budget import LIMIT
from flip.kernel.interface import Assigned
from flip.kernel.netlink.rtnetlink import pack
from tests.support.configuration import config
from tests.unit.addresses.case import addresses
from tests.unit.kernel.fake import FakeKernel, on

VIP, SIX = "10.0.0.101", "fd00::101"


class VerifierTests(SynchronousTestCase):
    def setUp(self):
        self.kernel, self.present = FakeKernel(Clock()), {}
        self.kernel.addresses = lambda: self.present
        self.system = addresses((VIP, SIX))

    def verifier(self, send):
        return Verifier(
            self.kernel,
            ViewHolder(config(self.system), {"ip": self.system}),
            lambda name, datum: ((datum,), '{"interface": "eth0"}'),
            send,
        )

    def test_vips_anchors_and_tentative_addresses_are_not_host_addresses(self):
        self.present |= {
            on(VIP, 24): Assigned(),
            on("10.0.0.200", 24): Assigned(marked=True),
            on("127.141.7.92"): Assigned(),
            on("fe80::2", 64): Assigned(serving=False),
            on("10.0.0.3", 24, "eth1"): Assigned(),
            on("10.0.0.2", 24): Assigned(),
        }
        view = ViewHolder(config(self.system), {"ip": self.system})
        assert_that(own_addresses(self.kernel, view, "eth0"), equal_to([on("10.0.0.2", 24)]))

    def test_no_solicitation_is_sent_without_a_source_address(self):
        verifier = self.verifier(lambda peer, report: None)
        request = ProbeRequest(0, 0, 1, "ip", 1, (pack(SIX),))
        verifier.requested("flip1", request)
        assert_that(self.kernel.resolved, empty())
        self.present[on("fe80::2", 64)] = Assigned()
        verifier.requested("flip1", request)
        assert_that(self.kernel.resolved, equal_to([(on(SIX), "fe80::2")]))

    def report_with_room(self, room, *ips):
        """Return what is reported for some IPs and a control, none of which answers."""
        reports = []
        self.kernel.budget.count("eth0", LIMIT - room)
        self.kernel.resolve = lambda address, source: succeed(None)
        request = ProbeRequest(0, 0, 1, "ip", 0, tuple(map(pack, ips)), pack("10.0.0.2"))
        self.verifier(lambda peer, report: reports.append(report.macs)).requested("flip1", request)
        return reports

    def test_vips_beyond_the_budget_are_not_reported_as_silent(self):
        reports = self.report_with_room(RESERVE + 2, VIP, "10.0.0.102", "10.0.0.103")
        assert_that(reports, equal_to([(b"", UNHEARD, UNHEARD, b"")]))

    def test_reserve_is_not_for_vips(self):
        assert_that(self.report_with_room(RESERVE + 1, VIP), empty())

    def test_reserve_is_for_the_neighbours_of_the_link_watch(self):
        assert_that(self.report_with_room(RESERVE, "10.0.0.254"), equal_to([(b"", b"")]))

    def test_silence_counts_only_with_a_route_back(self):
        """The peer's reverse path filter may have dropped the reply for any other IPv6 VIP."""
        reports, link = [], self.kernel.links()["eth0"]
        self.kernel.resolve = lambda address, source: succeed(None)
        self.kernel.outgoing = {"fd01::1": link.number, "fd02::1": link.number + 1}.get
        self.present |= {on("fe80::2", 64): Assigned(), on("fd00::2", 64): Assigned()}
        verifier = self.verifier(lambda peer, report: reports.append(report))
        for ip, expected in (
            (SIX, RoundOutcome.SILENT),
            ("fe80::1", RoundOutcome.SILENT),
            ("fd01::1", RoundOutcome.SILENT),
            ("10.9.0.1", RoundOutcome.SILENT),
            ("fd02::1", RoundOutcome.UNKNOWN),
            ("fd03::1", RoundOutcome.UNKNOWN),
        ):
            verifier.requested("flip1", ProbeRequest(0, 0, 1, "ip", 1, (pack(ip),)))
            (mac,) = reports.pop().macs
            assert_that(outcome(mac, {link.mac}, controlled=True), equal_to(expected), ip)
