"""One round of peer probes: the questions to the peers, and what their reports show.

`flip.addresses.peers.peer_probes` decides what is asked when, and keeps the findings.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import NamedTuple

from flip.addresses.peers.resolution import RoundOutcome, outcome
from flip.base.points import Point
from flip.cluster.wire.messages import ProbeReport
from flip.kernel.interface import Address, Kernel
from flip.kernel.netlink.rtnetlink import pack


class Vip(NamedTuple):
    """One address of a held data point."""

    point: Point
    address: Address


class Question(NamedTuple):
    """What one peer is asked to probe.

    :ivar interface: the owner's link; the parent if the VIPs have a virtual MAC.
    :ivar control: one of the owner's own IPs on that link, if it has any.
    """

    peer: str
    interface: str
    vips: tuple[Vip, ...]
    control: str | None


class Round:
    """Collects the reports, and the requests that the owner's host receives meanwhile.

    A hypervisor or a router can answer for the control without the owner's host being involved. The
    control therefore counts only if the peer's request has arrived on the owner's link.

    :param questions: by nonce.
    """

    def __init__(self, kernel: Kernel, questions: Mapping[int, Question]) -> None:
        self.questions = questions
        self._kernel = kernel
        self._reports: dict[int, ProbeReport] = {}
        self._arrived: set[tuple[str, bytes, bytes]] = set()  # interface, asker's MAC, requested IP
        kernel.hear_requests(lambda interface, mac, ip: self._arrived.add((interface, mac, ip)))

    def stop(self) -> None:
        """Stop listening."""
        self._kernel.hear_requests(None)

    def report(self, peer: str, report: ProbeReport) -> bool:
        """Store a report if it answers a question, and return whether it was the last one."""
        asked = self.questions.get(report.nonce)
        if asked is None or asked.peer != peer:
            return False
        expected_macs = len(asked.vips) + (1 if asked.control else 0)
        if len(report.macs) != expected_macs:
            return False
        self._reports[report.nonce] = report
        return len(self._reports) == len(self.questions)

    def outcomes(self) -> Iterator[tuple[Question, Vip, RoundOutcome]]:
        """Yield what the round shows about each VIP."""
        for nonce, asked in self.questions.items():
            report = self._reports.get(nonce)
            for index, vip in enumerate(asked.vips):
                if report is None:
                    yield asked, vip, RoundOutcome.UNKNOWN
                    continue
                own_macs = self._macs((asked.interface, vip.address.interface))
                controlled = self._controlled(asked, vip.address, report)
                yield asked, vip, outcome(report.macs[index], own_macs, controlled=controlled)

    def _controlled(self, asked: Question, vip: Address, report: ProbeReport) -> bool:
        """Return whether this host has received and answered the request for the control."""
        if asked.control is None:
            return False
        control_responder = report.macs[-1]
        if control_responder not in self._macs(self._kernel.links()):
            return False
        # A control of the other IP version does not show that the link carries such a request.
        same_version = (":" in asked.control) == (vip.version == 6)
        ips = (asked.control,) if same_version else (asked.control, vip.ip)
        return all((asked.interface, report.asker, pack(ip)) in self._arrived for ip in ips)

    def _macs(self, interfaces: Iterable[str]) -> set[bytes]:
        links = self._kernel.links()
        return {links[name].mac for name in interfaces if name in links} - {b""}
