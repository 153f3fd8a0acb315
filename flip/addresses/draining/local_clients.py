"""The new owner's side for the clients on its own host, whose connections cannot drain.

They need the old owner's segments to learn that, up to its last reset. That reset precedes the end
of its offer, but may follow the end of forwarding.
"""

from __future__ import annotations

from collections.abc import Sequence

from flip.addresses.draining.offers import PeerOffers
from flip.addresses.vips.jobs import AddressJob
from flip.base.log import Logger
from flip.errors import AddressError
from flip.kernel.draining.interface import DrainingKernel

_log = Logger()


class LocalClients:
    """Has the old owners' segments delivered for as long as they offer a VIP that came here."""

    def __init__(self, draining: DrainingKernel) -> None:
        self._draining = draining
        self._senders: set[tuple[str, bytes]] = set()  # each a VIP and an old owner's MAC address

    @property
    def busy(self) -> bool:
        """True while `review` has work to do."""
        return bool(self._senders)

    def start(self, jobs: Sequence[AddressJob], offers: PeerOffers) -> None:
        """Start for the VIPs that peers drain, before the provider adds them."""
        new = {
            (address.ip, owner.offer.mac)
            for job in jobs
            for address in job.assignment.addresses
            for owner in offers.old_owners(address.ip)
        }
        self._deliver(self._senders | new)

    def review(self, offers: PeerOffers) -> None:
        """Stop for the old owners that have finished or failed."""
        offered = {
            (ip, owner.offer.mac) for ip, _ in self._senders for owner in offers.old_owners(ip)
        }
        self._deliver(self._senders & offered)

    def _deliver(self, senders: set[tuple[str, bytes]]) -> None:
        if senders == self._senders:
            return
        has_new = not senders <= self._senders
        self._senders = senders
        try:
            self._draining.deliver_replies(senders)
        except AddressError as error:
            if has_new:
                _log.warn(
                    "clients on this host may hang if they connected before a VIP came here:"
                    " {error}",
                    error=error.details,
                )
