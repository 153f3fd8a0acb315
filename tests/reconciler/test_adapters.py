"""Tests for `flip.adapters.reconciler`."""

from hamcrest import assert_that, equal_to, same_instance

from flip.reconciler.local.resource_table import ResourceTable
from flip.reconciler.per_system.system import SystemReconciler
from tests.reconciler.fakes import HOOKS, Hooks
from tests.reconciler.system_case import SystemTestCase


class ReleasedSignatureTests(SystemTestCase):
    def test_system_reconciler_takes_positional_arguments_and_released_keywords(self):
        table = ResourceTable("me", self.config.systems["ip"], HOOKS, self.journal)
        first = table, self.clock, self.scheduler, self.cluster_view, self.journal
        parts = self.placement, self.quarantine, self.conflict_check, self.permit, self.hooks
        self.reconciler = SystemReconciler(*first, *parts, looker=Hooks())
        assert_that(self.reconciler.division, same_instance(self.placement))
        self.placement.wanted = frozenset("a")
        self.passes = 0
        self.reconciler.mark_all()
        self.clock.advance(0)
        assert_that(self.hooks.take_started(), equal_to(["alive a"]))
