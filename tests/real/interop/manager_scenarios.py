"""Failures under real Patroni and Sentinel, with their default timers and flip's.

``make test-managers`` runs them, and prints the outages for docs/internals/benchmarks.md.
"""

import time
from contextlib import contextmanager

from hamcrest import assert_that, contains_string, empty, not_
from twisted.trial.unittest import SynchronousTestCase

from flip.cli.demo.scenario import IDS
from tests.real.interop.postgres_servers import Patroni
from tests.real.interop.primary_lab import ARBITER, VIP, A, B, open_lab
from tests.real.interop.redis_servers import SentinelRedis
from tests.real.interop.writer import Writer

FAULT_DURATION = 8  # seconds; longer than flip's checks need, and too short for a promotion


class Scenarios:
    """At the start of each test, `first` is the primary, on A, and `second` its standby, on B."""

    def setUp(self):
        self.lab = open_lab(self, self.kind, default_timers=True)
        self.first, self.second = self.lab.databases.values()
        self.writer = Writer(self.lab)
        self.second.await_candidate(self.first)
        print()

    @contextmanager
    def measured(self, name, owner, *, lossless=True):
        """Print what the client sees. The VIP must stay on `owner`, or move there once."""
        lab = self.lab
        moves = lab.owners() != [owner.id]
        began = time.time()
        with lab.acquired_by(owner.id) if moves else lab.kept_by(owner.id):
            yield
            lab.await_on(owner.id, {VIP})
            self.writer.await_write()
        lost = self.writer.lost(owner, began)
        result = f"outage {self.writer.outage(began):5.2f} s, {len(lost)} writes lost"
        if moves:
            result += f", promotion to VIP {lab.spans(VIP)[-1].begin - owner.promoted_at():.2f} s"
        print(f"      {name:24} {result}", flush=True)
        if lossless:
            assert_that(lost, empty())

    def test_overload_restarts_and_switchover(self):
        first = self.first
        for name, fault in (
            ("database stalled", first.slow),
            ("connections full", first.full),
            ("manager killed", first.manager_killed),
        ):
            with self.measured(name, first):
                with fault():
                    time.sleep(FAULT_DURATION)
                self.lab.await_healthy(A)
        with self.measured("database restarted", first):
            first.restart()
            self.lab.await_probes(A)
        with self.measured("manager restarted", first):
            first.restart_manager()
            self.lab.await_healthy(A)
        self.second.await_candidate(first)
        with self.measured("switchover", self.second):
            first.switch_over(self.second)
            first.await_candidate(self.second)
            self.lab.await_healthy(B)

    def test_silent_owner_yields_to_the_promoted_standby(self):
        """When the server resumes, Patroni 3.0.2 may take back the leader lock, and demote B."""
        lab = self.lab
        with lab.acquired_by(B):
            with self.first.slow(), self.measured("database hung", self.second, lossless=False):
                lab.await_problem("primary-silent", *IDS)
            lab.await_probes(A)
            lab.wait(lambda: lab.role(A) in ("standby", "barred"), 10, "A is demoted or barred")

    def test_crashed_primary_returns_as_a_standby(self):
        with self.measured("host crashed", self.second, lossless=False):
            self.lab.crash(A)
        with self.measured("former primary returns", self.second):
            self.lab.power_on(A)
            self.first.boot()
            self.first.await_following()
            self.lab.await_healthy(B)

    def test_replaced_primary_boots_slowly_while_its_successor_is_down(self):
        lab = self.lab
        with self.measured("host crashed", self.second, lossless=False):
            lab.crash(A)
        replaced_at = time.time()
        self.writer.await_write()
        self.second.await_promotion_recorded()
        lab.await_known_owner(B, observer=ARBITER)
        with lab.acquired_by():
            lab.crash(B)
            lab.power_on(A)
            lab.await_probes(A)
            self.first.boot()
            self.await_refusal()
            lab.await_probes(A)
        assert_that(self.writer.lost(self.first, replaced_at), not_(empty()))


class PatroniTests(Scenarios, SynchronousTestCase):
    kind = Patroni

    def await_refusal(self):
        """Patroni starts the server as a standby, and without `check_timeline` promotes it."""
        self.first.await_log("is behind last known cluster timeline")


class SentinelTests(Scenarios, SynchronousTestCase):
    kind = SentinelRedis

    def await_refusal(self):
        """Sentinel may make the server a replica of the dead successor, and then promotes it."""
        self.first.await_log("CONFIG REWRITE executed")  # on Sentinel's first command
        self.first.await_promotion_recorded()
        self.lab.await_problem("primary-barred", A)

    def test_switchover_to_a_stalled_replica_ends_and_keeps_the_primary(self):
        with self.measured("switchover timed out", self.first), self.second.slow():
            self.writer.await_write()
            printed = self.first.switch_over(self.second)
        assert_that(printed, contains_string("role:master"))

    def test_forced_failover_leaves_the_vip_until_sentinel_demotes_the_owner(self):
        with self.measured("SENTINEL FAILOVER alone", self.second, lossless=False):
            self.second.force_promotion()
            self.lab.await_problem("several-primaries", *IDS)
