"""One round of peer probes, as the owner of the VIPs runs it."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import NamedTuple

from twisted.internet.interfaces import IReactorTime

from flip.addresses.resolution import RoundOutcome, outcome
from flip.guard.interface import Point
from flip.kernel.interface import Address, Kernel
from flip.kernel.netlink.rtnetlink import pack
from flip.wire.messages import ProbeReport

LIMIT = 0.5  # seconds for the request, the peer's probes of 0.2 s, and its report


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
    :param reported: called when every peer has reported.
    :param ended: called after `LIMIT`, unless the round is stopped.
    """

    def __init__(
        self,
        clock: IReactorTime,
        kernel: Kernel,
        questions: Mapping[int, Question],
        reported: Callable[[], None],
        ended: Callable[[], None],
    ) -> None:
        self.questions = questions
        self._kernel = kernel
        self._reported = reported
        self._reports: dict[int, ProbeReport] = {}
        self._arrived: set[tuple[str, bytes, bytes]] = set()
        self._timer = clock.callLater(LIMIT, ended)
        kernel.hear_requests(lambda interface, mac, ip: self._arrived.add((interface, mac, ip)))

    def stop(self) -> None:
        """Cancel the timer, and stop listening."""
        if self._timer.active():
            self._timer.cancel()
        self._kernel.hear_requests(None)

    def report(self, peer: str, report: ProbeReport) -> None:
        """Store a report, if it answers one of the questions."""
        asked = self.questions.get(report.nonce)
        if (
            asked
            and asked.peer == peer
            and len(report.macs) == len(asked.vips) + bool(asked.control)
        ):
            self._reports[report.nonce] = report
            if len(self._reports) == len(self.questions):
                self._reported()

    def outcomes(self) -> Iterator[tuple[Question, Vip, RoundOutcome]]:
        """Yield what the round shows about each VIP."""
        for nonce, asked in self.questions.items():
            report = self._reports.get(nonce)
            for at, vip in enumerate(asked.vips):
                if report is None:
                    yield asked, vip, RoundOutcome.UNKNOWN
                    continue
                own = self._macs((asked.interface, vip.address.interface))
                controlled = self._controlled(asked, vip.address, report)
                yield asked, vip, outcome(report.macs[at], own, controlled=controlled)

    def _controlled(self, asked: Question, vip: Address, report: ProbeReport) -> bool:
        if asked.control is None or report.macs[-1] not in self._macs(self._kernel.links()):
            return False
        # A control of the other IP version does not show that the link carries such a request.
        alike = (":" in asked.control) == (vip.version == 6)
        ips = (asked.control,) if alike else (asked.control, vip.ip)
        return all((asked.interface, report.asker, pack(ip)) in self._arrived for ip in ips)

    def _macs(self, interfaces: Iterable[str]) -> set[bytes]:
        links = self._kernel.links()
        return {links[name].mac for name in interfaces if name in links} - {b""}
