"""The base class of tests of one system, and its fakes."""

from collections.abc import Iterable
from pathlib import Path
from typing import Any, ClassVar

from hamcrest import assert_that
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.leases.permit import Permit, UnrestrictedPermit
from flip.cluster.wire.claims import Phase
from flip.config import Config, System
from flip.reconciler.cluster.cluster_view import ClusterView
from flip.reconciler.local.hook_queue import PassScheduler
from flip.reconciler.local.resource_table import ResourceTable
from flip.reconciler.per_system.claim_conflicts import ClaimConflictCheck
from flip.reconciler.per_system.system import SystemReconciler
from tests.support.configuration import config, system
from tests.support.matchers import has_entries
from tests.unit.reconciler.fakes import HOOKS, FakePeers, Hooks, open_journal, roster_of


class FakePlacement:
    """A placement that the test controls."""

    def __init__(self) -> None:
        self.owners: dict[str, str] = {}
        self.wanted: frozenset[str] = frozenset()
        self.provisional: frozenset[str] = frozenset()

    def stop(self) -> None:
        """Do nothing, because there are no timers."""

    def next_owner(self, datum: str) -> str | None:
        return self.owners.get(datum)


class FakeQuarantine:
    """A quarantine in which the test decides whether peers take over.

    :ivar reported: a data point for each time that `alive` failed too often.
    """

    def __init__(self) -> None:
        self.given_up: dict[str, str] = {}
        self.attempts = 3
        self.yields = True
        self.reported: list[str] = []

    def gave_up(self, datum: str, error: str) -> None:
        self.reported.append(datum)
        if self.yields:
            self.given_up[datum] = error

    def lost(self, datum: str, failing_for: float = 0.0) -> None:
        """Ignore the loss of a resource."""

    def repaired(self, datum: str) -> None:
        """Ignore the repair of a resource."""

    def reset(self) -> None:
        self.given_up.clear()

    def stop(self) -> None:
        """Do nothing, because there are no timers."""


class SystemTestCase(SynchronousTestCase):
    """One system of the node "me", whose placement and hooks the test controls.

    Peers are alive and claim nothing, unless a test says otherwise.
    """

    found: ClassVar = HOOKS

    def setUp(self) -> None:
        self.clock = Clock()
        self.hooks = Hooks()
        self.acting = True
        self.permit: Permit = UnrestrictedPermit()
        self.build()

    def build(self, one: Config | System | None = None, **settings: Any) -> None:
        """Build a reconciler for a system with these settings."""
        self.config = one if isinstance(one, Config) else config(one or system(**settings))
        self.roster = roster_of(self.config)
        reachable = dict.fromkeys(self.roster.others, True)
        self.cluster_view = ClusterView(self.config, self.roster, reachable)
        self.roster.subscribe(self.learn)
        self.peers = FakePeers(self.config, self.roster)
        self.journal = open_journal(Path(self.mktemp()), self.clock)
        self.addCleanup(self.journal.close)
        self.conflict_check = ClaimConflictCheck(self.cluster_view, self.clock, 2.0)
        self.scheduler = PassScheduler(self.clock, self.run_pass)
        self.placement, self.quarantine = FakePlacement(), FakeQuarantine()
        self.reconciler = SystemReconciler(
            ResourceTable("me", self.config.systems["ip"], self.found, self.journal),
            self.clock,
            self.scheduler,
            self.cluster_view,
            self.journal,
            placement=self.placement,
            quarantine=self.quarantine,
            conflict_check=self.conflict_check,
            permit=self.permit,
            runner=self.hooks,
            verify_runner=self.hooks,
        )
        for other in ("flip1", "flip2"):
            self.peers.publish(other)

    def learn(self, change: Any) -> None:
        self.reconciler.claims_changed([datum for _, datum in self.cluster_view.learn(change)])

    def run_pass(self) -> None:
        """Run a pass as `Reconciler` does, and check that claims precede `alive`."""
        self.passes += 1
        assert self.passes < 50, "the reconciler never converges"
        self.reconciler.gates.acting = self.reconciler.gates.has_quorum = self.acting
        self.reconciler.consider()
        before, claims = len(self.hooks.started), self.reconciler.claims()
        self.conflict_check.questions()
        self.reconciler.run_hooks()
        for started in self.hooks.started[before:]:
            event, datum = started.split()
            if event == "alive":
                assert claims.get(datum) in (Phase.TAKING, Phase.HELD), started

    def settle(self) -> list[str]:
        """Run all pending passes and return the hooks that were started."""
        return self.wait(0)

    def want(self, *data: str, owner: str = "flip1") -> list[str]:
        """Assign these data points to this node, and the rest to `owner`."""
        owners = dict.fromkeys(self.config.systems["ip"].data, owner)
        return self.place(owners | dict.fromkeys(data, "me"), data)

    def place(self, owners: dict[str, str], data: Iterable[str]) -> list[str]:
        """Apply a placement that assigns `data` to this node."""
        self.placement.owners, self.placement.wanted = owners, frozenset(data)
        self.reconciler.mark(self.config.systems["ip"].data)
        return self.settle()

    def hold(self, *data: str) -> None:
        """Acquire these data points."""
        self.want(*data)
        for datum in data:
            self.hooks.succeed(datum)
        self.settle()
        assert_that(self.claims(), has_entries(dict.fromkeys(data, "HELD")))

    def claims(self) -> dict[str, str]:
        return {datum: phase.name for datum, phase in self.reconciler.claims().items()}

    def wait(self, seconds: float) -> list[str]:
        self.passes = 0
        self.clock.advance(seconds)
        return self.hooks.take_started()

    def stop(self) -> None:
        self.scheduler.stop()
        self.reconciler.stop()
