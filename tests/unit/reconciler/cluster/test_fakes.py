"""The shared fakes have the members and signatures of the interfaces that they stand for."""

from typing import Protocol

from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.leases.transport import LeaseChannel
from flip.process.programs.runner import Runner
from flip.reconciler.cluster.membership import ClusterMembership, PeerMonitor
from tests.support.configuration import config
from tests.support.interfaces import verify
from tests.unit.reconciler.case import ReconcilerTestCase
from tests.unit.reconciler.fakes import FakeMembership, Hooks, Wire
from tests.unit.reconciler.system_case import FakePlacement, FakeQuarantine


class PlacementResult(Protocol):
    """The placement as `SystemReconciler` uses it, except in `update` and `switch`."""

    owners: dict[str, str]
    wanted: frozenset[str]
    provisional: frozenset[str]

    def stop(self): ...


class FailureRecord(Protocol):
    """The quarantine as `SystemReconciler` and its parts use it, except in `switch`."""

    attempts: int
    given_up: dict[str, str]

    def gave_up(self, datum, error): ...

    def lost(self, datum, failing_for=0.0): ...

    def repaired(self, datum): ...

    def reset(self): ...

    def stop(self): ...


class SharedFakeTests(SynchronousTestCase):
    def test_fake_membership_implements_cluster_membership(self):
        membership = FakeMembership(config())
        verify(membership, ClusterMembership)
        verify(membership.detector, PeerMonitor)

    def test_hooks_implements_runner(self):
        verify(Hooks(), Runner)

    def test_wire_implements_lease_channel(self):
        verify(Wire(), LeaseChannel)


class SystemFakeTests(ReconcilerTestCase):
    def test_fake_and_real_placement_have_the_same_interface(self):
        for placement in (FakePlacement(), self.reconciler.systems["ip"].placement):
            verify(placement, PlacementResult)

    def test_fake_and_real_quarantine_have_the_same_interface(self):
        for quarantine in (FakeQuarantine(), self.reconciler.systems["ip"].quarantine):
            verify(quarantine, FailureRecord)
