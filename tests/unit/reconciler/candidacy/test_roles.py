"""Tests for `flip.reconciler.candidacy.roles`.

tests/simulated/scenarios/test_roles.py has whole clusters.
"""

from dataclasses import replace

from hamcrest import assert_that, equal_to

from flip.cluster.wire.roles import ServiceRole
from flip.config import Check
from tests.support.configuration import config, system
from tests.unit.reconciler.case import ReconcilerTestCase

ROLE = Check("tcp", "127.0.0.1:5432", 200, interval=2.0, timeout=0.4, rise=1, fall=1, role=True)


def following(check):
    return config(system(type="failover", check=check, remove_on_start=False))


class ChangedCheckTests(ReconcilerTestCase):
    """The role check passes on this node, and then its settings change."""

    def role_after(self, check):
        self.build(following(ROLE))
        roles = self.reconciler.roles
        roles.checked("ip", True)
        self.act()
        assert_that(roles.role("ip", "me"), equal_to(ServiceRole.PRIMARY))
        roles.switch(following(check))
        return roles.role("ip", "me")

    def test_result_does_not_count_for_a_different_probe(self):
        role = self.role_after(replace(ROLE, target="127.0.0.1:5433"))
        assert_that(role, equal_to(ServiceRole.UNKNOWN))

    def test_result_still_counts_if_only_the_timing_changes(self):
        role = self.role_after(replace(ROLE, interval=5.0, timeout=1.0))
        assert_that(role, equal_to(ServiceRole.PRIMARY))
