"""The kernels that stand in for Linux implement the same interfaces."""

from types import SimpleNamespace

from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from flip.kernel.fib.routing import Routing
from flip.kernel.interface import Kernel
from flip.simulation.kernel import SimulatedKernel
from tests.support.interfaces import verify
from tests.unit.kernel.fake import FakeKernel


class InterfaceTests(SynchronousTestCase):
    def test_fake_and_simulated_kernel_implement_kernel_and_routing(self):
        fake = FakeKernel(Clock())
        for kernel in (fake, SimulatedKernel(SimpleNamespace(stack=fake.stack), Clock())):
            verify(kernel, Kernel)
            verify(kernel.routing(lambda: None), Routing)
