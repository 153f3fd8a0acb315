"""The peer's side of peer probes: asks for a VIP as a client would, and reports the responder.

The owner's side is `flip.addresses.peers.peer_probes`. A request names some VIPs and a control
address (see `flip.addresses.peers.resolution`). The link watch sends the same request for its
neighbours.
"""

from __future__ import annotations

from collections.abc import Callable
from ipaddress import ip_address

from twisted.internet.defer import Deferred, DeferredList

from flip.addresses.peers.resolution import UNHEARD, is_on_link, source_for
from flip.addresses.vips.managed import assignment
from flip.addresses.vips.view import ViewHolder, is_probed
from flip.base.log import Logger
from flip.cluster.wire.messages import ProbeReport, ProbeRequest
from flip.errors import HookFailed
from flip.kernel.interface import Address, Kernel, Link, can_probe

RESERVE = 2  # frames of the budget that probes of VIPs leave to the link watch, which is urgent

_log = Logger()


class Verifier:
    """Handles a `ProbeRequest`, on the interface where this node would put the VIPs itself.

    :param configured: returns a data point's members, and its config with an interface.
    :param send: sends a message to a peer.
    :param assisted: called with the interface on which a peer's link watch has asked for help.
    """

    def __init__(
        self,
        kernel: Kernel,
        view: ViewHolder,
        configured: Callable[[str, str], tuple[tuple[str, ...], str]],
        send: Callable[[str, ProbeReport], None],
        assisted: Callable[[str], None] = lambda interface: None,
    ) -> None:
        self._kernel = kernel
        self._view = view
        self._configured = configured
        self._send = send
        self._assisted = assisted

    def requested(self, owner: str, request: ProbeRequest) -> None:
        """Probe, and send the report; send nothing if this node cannot probe."""
        Deferred.fromCoroutine(self._probe(owner, request)).addErrback(
            lambda failure: _log.failure("unexpected error while verifying a VIP", failure)
        )

    async def _probe(self, owner: str, request: ProbeRequest) -> None:
        interface = self._interface(request)
        link = self._kernel.links().get(interface)
        if link is None or not (link.up and can_probe(link)):
            return
        if (sources := self._sources(interface, request)) is None:
            return
        if not self._is_about_vips(request):
            self._assisted(interface)
        vips = self._affordable(interface, request)
        if vips < 1:
            return
        del sources[vips : len(request.vips)]
        # The control is last, so that a rate limit or a full queue drops it before any VIP.
        asked = (
            self._kernel.resolve(Address(interface, ip, 128 if ":" in ip else 32), source)
            for ip, source in sources
        )
        results = await DeferredList(list(asked), consumeErrors=True)
        if not all(sent for sent, _ in results):
            return  # the conflict probes log why nothing can be sent
        responders = [mac for _, mac in results]
        macs = tuple(
            bytes.fromhex(mac.replace(":", "")) if mac else self._no_reply(ip, link)
            for (ip, _source), mac in zip(sources, responders, strict=True)
        )
        macs = (*macs[:vips], *[UNHEARD] * (len(request.vips) - vips), *macs[vips:])
        report = ProbeReport(  # `send` fills in the incarnation and the digest
            incarnation=0, digest=0, nonce=request.nonce, asker=link.mac, macs=macs
        )
        self._send(owner, report)

    def _affordable(self, interface: str, request: ProbeRequest) -> int:
        """Return for how many of a request's VIPs the budget suffices, beside its control."""
        room = self._kernel.budget.room(interface)
        if self._is_about_vips(request):
            room -= RESERVE
        return min(len(request.vips), room - 1 if request.control else room)

    def _is_about_vips(self, request: ProbeRequest) -> bool:
        """Return whether a request is from the peer probes, and not from the link watch."""
        return str(ip_address(request.vips[0])) in self._view.current.cluster_vips

    def _no_reply(self, ip: str, link: Link) -> bytes:
        """Return what to report for an IP that has not replied: `UNHEARD` or, if certain, b"".

        A neighbour advertisement comes from the VIP and, unlike ARP, passes this host's firewall.
        A reverse path filter, which firewalld has by default, drops it if there is no route back.
        """
        hears = (
            ":" not in ip
            or is_on_link(ip, own_addresses(self._kernel, self._view, link.name))
            or self._kernel.outgoing(ip) == link.number
        )
        return b"" if hears else UNHEARD

    def _interface(self, request: ProbeRequest) -> str:
        """Return this node's interface for the requested data point, or "" if there is none."""
        system = self._view.current.systems.get(request.system)
        if system is None or not is_probed(system) or request.place >= len(system.data):
            return ""
        try:
            return assignment(*self._configured(system.name, system.data[request.place])).interface
        except HookFailed:
            return ""

    def _sources(
        self, interface: str, request: ProbeRequest
    ) -> list[tuple[str, str | None]] | None:
        """Return each IP to ask for, with the source to ask from; None if that is impossible."""
        packed = (*request.vips, request.control) if request.control else request.vips
        if any(len(packed_ip) not in (4, 16) for packed_ip in packed):  # bytes in IPv4 and IPv6
            return None
        ips = [str(ip_address(packed_ip)) for packed_ip in packed]
        own = own_addresses(self._kernel, self._view, interface)
        source = source_for(ips[: len(request.vips)], own)
        # A control of the same IP version is asked for in exactly the same way.
        vip_length = len(packed[0])
        pairs = [
            (ip, source if len(packed_ip) == vip_length else source_for([ip], own))
            for ip, packed_ip in zip(ips, packed, strict=True)
        ]
        # Like a client, a peer solicits only from an address that it has.
        return None if any(":" in ip and not source for ip, source in pairs) else pairs


def own_addresses(kernel: Kernel, view: ViewHolder, interface: str) -> list[Address]:
    """Return an interface's addresses that answer and are not VIPs, and so never move."""
    return [
        address
        for address, assigned in kernel.addresses().items()
        if not assigned.marked
        and assigned.serving
        and address.interface == interface
        and address.ip not in view.current.cluster_vips
        and not address.ip.startswith("127.")  # the anchor of a shared lease
    ]
