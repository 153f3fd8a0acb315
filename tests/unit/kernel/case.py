"""The base class of tests of `LinuxKernel` over a scripted kernel."""

from collections.abc import Sequence

from hamcrest import assert_that, empty, instance_of
from twisted.trial.unittest import SynchronousTestCase

from flip.errors import AddressError
from flip.kernel.addressing import plans
from flip.kernel.interface import AddAddress, Address, RemoveAddress
from tests.unit.kernel.scripted import GET_ROUTE, Harness, Place

ADDRESS = Address("eth0", "10.0.0.1", 32)
ADDRESS6 = Address("eth0", "fd00::1", 128)
OTHER = Address("eth0", "10.0.0.2", 32)
PLACE: Place = (2, b"\x0a\0\0\x01", 32)
PLACE6: Place = (2, bytes.fromhex("fd000000000000000000000000000001"), 128)


class ChangesTestCase(SynchronousTestCase):
    """A started `LinuxKernel` over a scripted kernel."""

    def setUp(self) -> None:
        self.harness = Harness()
        self.host = self.harness.host
        self.kernel = self.harness.kernel
        self.patch(plans, "promotes", lambda interface: True)
        self.successResultOf(self.kernel.start())
        self.host.requests.clear()
        self.addCleanup(self.finish)

    def finish(self) -> None:
        """Stop the kernel layer, and check that no reader, timer or socket is left."""
        self.kernel.stop()
        self.harness.advance()
        assert_that(self.harness.reactor.readers, empty())
        assert_that(self.harness.reactor.getDelayedCalls(), empty())
        unclosed = [s for socks in self.host.opened.values() for s in socks if not s.closed]
        assert_that(unclosed, empty())

    def apply(self, *changes: AddAddress | RemoveAddress) -> Sequence[AddressError | None]:
        """Apply changes that need no waiting."""
        return self.successResultOf(self.kernel.apply(changes))

    def kinds(self) -> list[int]:
        """Return the kinds of the requests, in order, except dumps of routes."""
        return [kind for kind, _, _ in self.host.requests if kind != GET_ROUTE]

    def one_error(self, change: AddAddress | RemoveAddress) -> AddressError:
        """Apply a change that must fail, and return its error."""
        (error,) = self.apply(change)
        assert_that(error, instance_of(AddressError))
        assert error is not None
        return error
