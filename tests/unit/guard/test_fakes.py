"""The fakes that the guard's and the leases' tests share match the real interfaces."""

from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.leases.voter import Grants
from flip.guard.handle import GuardLink
from flip.guard.interface import Guard
from flip.guard.running import HookStarter
from flip.guard.takeover import TakeoverLock
from tests.support.interfaces import verify
from tests.unit.cluster.leases.voter_case import Disk
from tests.unit.guard.fakes import FakeGuard, FakeLink
from tests.unit.guard.harness import FakeHooks, FakeLock


class FakeTests(SynchronousTestCase):
    """Each fake has every member of its interface."""

    def test_fake_hooks_are_a_hook_starter(self) -> None:
        verify(FakeHooks(), HookStarter)

    def test_fake_lock_is_a_takeover_lock(self) -> None:
        verify(FakeLock(), TakeoverLock)

    def test_fake_link_is_a_guard_link(self) -> None:
        verify(FakeLink(lambda report: None, lambda: None), GuardLink)

    def test_fake_guard_is_a_guard(self) -> None:
        verify(FakeGuard(), Guard)

    def test_fake_disk_stores_grants(self) -> None:
        verify(Disk(), Grants)
