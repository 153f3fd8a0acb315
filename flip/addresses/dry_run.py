"""Tests whether the kernel accepts new addresses, without touching any real VIP."""

from __future__ import annotations

from collections.abc import Callable

from twisted.internet.defer import Deferred

from flip.addresses.managed import assignment
from flip.errors import HookFailed
from flip.kernel.interface import AddAddress, Address, Kernel, RemoveAddress

# Test addresses that no neighbour resolves: ARP ignores the loopback network, and 100::/64 is the
# discard prefix (RFC 6666).
TEST_ADDRESSES = {4: Address("", "127.241.102.108", 32), 6: Address("", "100::f11b", 128)}
TEST_MAC = b"\x02flip\x00"  # a locally administered address
VALID = 1  # seconds of valid lifetime, in case this process dies before removing them


class AddressDryRun:
    """Adds and removes a test address for each interface and IP version of a data point.

    This detects errors that affect all addresses (IPv6 is disabled, a capability is missing), but
    not errors specific to one address.

    :param configured: returns a data point's members and its config as JSON, given the system and
        the data point.
    """

    def __init__(
        self, kernel: Kernel, configured: Callable[[str, str], tuple[tuple[str, ...], str]]
    ) -> None:
        self._kernel = kernel
        self._configured = configured

    def run(self, system: str, datum: str) -> Deferred[None]:
        """Run the test; fail with `HookFailed` if the kernel rejects a test address."""
        return Deferred.fromCoroutine(self._run(system, datum))

    async def _run(self, system: str, datum: str) -> None:
        parsed = assignment(*self._configured(system, datum))
        macvlan = parsed.macvlan and parsed.macvlan._replace(mac=TEST_MAC)
        interface = parsed.interface if macvlan is None else macvlan.name
        places = {
            TEST_ADDRESSES[one.version]._replace(interface=interface) for one in parsed.addresses
        }
        additions = [AddAddress(place, VALID, macvlan=macvlan) for place in sorted(places)]
        errors = await self._kernel.apply(
            [*additions, *(RemoveAddress(addition.address) for addition in additions)]
        )
        for error in errors[: len(additions)]:
            if error is not None:
                raise HookFailed(f"address: {error}")
