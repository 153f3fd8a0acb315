"""The recipes of docs/guides/primary.md, with real PostgreSQL, Patroni, Redis and Sentinel.

`manager_scenarios` has the longer scenarios, with default timers.
"""

from hamcrest import assert_that, contains_string, empty, not_
from twisted.trial.unittest import SynchronousTestCase

from flip.cli.demo.scenario import IDS
from tests.real.interop.postgres_servers import Patroni, Postgres
from tests.real.interop.primary_lab import VIP, A, B, open_lab
from tests.real.interop.redis_servers import SentinelRedis
from tests.real.interop.writer import Writer


class PrimaryTests(SynchronousTestCase):
    def begin(self, kind):
        self.lab = open_lab(self, kind)
        self.writer = Writer(self.lab)
        return self.lab.databases.values()

    def assert_survives(self, fault, role, alarm=None):
        """Assert that A keeps the VIP through a fault, during which it reports a role and alarm."""
        lab = self.lab
        with lab.kept_by(A):
            with fault():
                if role == "unknown":
                    lab.await_problem("primary-silent", *IDS)
                else:
                    lab.await_probes(A)
                if alarm:
                    lab.await_problem(alarm, *IDS)
                lab.await_role(A, role)
            lab.await_healthy(A)
            self.writer.await_write()

    def test_postgresql(self):
        first, second = self.begin(Postgres)
        lab = self.lab
        for fault in (first.slow, first.full, first.refusing_logins, first.stopped, first.loading):
            self.assert_survives(fault, "unknown")

        with lab.acquired_by(B):
            lab.crash(A)
            second.run("pg_ctl", "promote")
            self.writer.await_write()

        with lab.kept_by(B):
            lab.power_on(A)
            first.start()  # still a primary
            lab.await_problem("several-primaries", *IDS)
            assert_that(self.writer.lost(first), not_(empty()))
            first.stop()
            lab.await_problem("no-standby", B)
            first.follow(second)
            lab.await_healthy(B)

        with lab.acquired_by(A):
            second.stop()
            first.run("pg_ctl", "promote")
            self.writer.await_write()

    def test_postgresql_under_patroni(self):
        """Patroni answers "primary" while it holds the leader lock, in any state of the server."""
        first, second = self.begin(Patroni)
        for fault in (first.slow, first.manager_killed):
            self.assert_survives(fault, "unknown")
        for fault in (first.full, first.refusing_logins):
            self.assert_survives(fault, "primary")
        self.assert_survives(first.loading, "primary", "service-down")
        with self.lab.kept_by(A):
            first.restart()
            self.writer.await_write()

        with self.lab.acquired_by(B):
            second.await_candidate(first)
            first.switch_over(second)
            self.lab.await_healthy(B)
            self.writer.await_write()
        assert_that(self.writer.lost(second), empty())

    def test_redis_under_sentinel(self):
        first, second = self.begin(SentinelRedis)
        lab = self.lab
        for port in ("6379", "26379"):
            without_password = second.host.run("redis-cli", "-h", VIP, "-p", port, "ping")
            assert_that(without_password.stdout, contains_string("NOAUTH"))
        for fault in (first.slow, first.full, first.refusing_logins, first.stopped):
            self.assert_survives(fault, "unknown")
        self.assert_survives(first.loading, "primary")

        with lab.acquired_by(B):
            second.await_candidate(first)
            first.stop()
            second.force_promotion()
            lab.await_known_owner(B, observer=A)
            self.writer.await_write()

        with lab.acquired_by():
            lab.crash(B)
            second.kill_sentinels()
            first.start()  # still a primary
            lab.await_problem("primary-barred", A)
            # Sentinel would take a minute to send these two commands.
            first.query("replicaof", second.host.address, "6379")
            lab.await_role(A, "standby")
            first.query("replicaof", "no", "one")
            lab.await_problem("primary-barred", A)
            lab.await_probes(A)
