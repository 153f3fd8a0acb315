"""Finds out whether this host's kernel takes addresses, without touching anybody's."""

from __future__ import annotations

from collections.abc import Callable

from twisted.internet.defer import Deferred

from flip.addresses.managed import assignment
from flip.errors import HookFailed
from flip.kernel.interface import AddAddress, Address, Kernel, RemoveAddress

# Nobody asks the neighbours for these: ARP ignores the loopback's network, and the other is of
# the prefix that stands for nothing (RFC 6666).
STAND_INS = {4: Address("", "127.241.102.108", 32), 6: Address("", "100::f11b", 128)}
VALID = 1  # seconds, should this process die before it takes them back


class AddressDryRun:
    """Puts a stand-in beside each place where a data point's addresses belong, and removes it.

    What the kernel refuses for all addresses (IPv6 is off, a capability is missing) shows; what
    is wrong with one address does not.

    :param configured: a data point's members and its configuration as JSON, by system and datum.
    """

    def __init__(
        self, kernel: Kernel, configured: Callable[[str, str], tuple[tuple[str, ...], str]]
    ) -> None:
        self._kernel = kernel
        self._configured = configured

    def run(self, system: str, datum: str) -> Deferred[None]:
        """Try it; fails with `HookFailed` where the kernel refuses."""
        return Deferred.fromCoroutine(self._run(system, datum))

    async def _run(self, system: str, datum: str) -> None:
        places = {
            STAND_INS[address.version]._replace(interface=address.interface)
            for address in assignment(*self._configured(system, datum)).addresses
        }
        puts = [AddAddress(place, VALID) for place in sorted(places)]
        errors = await self._kernel.apply([*puts, *(RemoveAddress(put.address) for put in puts)])
        for error in errors[: len(puts)]:
            if error is not None:
                raise HookFailed(f"address: {error}")
