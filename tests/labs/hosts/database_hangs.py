"""The `verify` of the PostgreSQL recipe restarts a frozen database, and no other."""

import time
from contextlib import contextmanager

from hamcrest import assert_that, contains_string, equal_to, is_not

from tests.labs.hosts.database import POSTGRESQL, RECOVERY, VIP, DatabaseCase
from tests.support.waiting import wait_until

PATIENCE = 40  # seconds; longer than `verify` needs to fail
DEFAULT_START = 60  # seconds after which pg_ctl by default stops waiting for a recovery
RESTART_LIMIT = 150  # seconds to notice a hang, to reach the stop timeout, and to start
CRITICAL = 2  # exit status
CHILD = "pgrep --parent $(head -1 /srv/db/main/postmaster.pid) --full"
FILL_WAL = "CHECKPOINT; CREATE TABLE filler AS SELECT generate_series(1, 2000000)"
PSQL = "runuser -u postgres -- /usr/lib/postgresql/15/bin/psql"


class HangTests(DatabaseCase):
    def setUp(self):
        self.set_up_database()

    def test_frozen_database_is_restarted(self):
        self.freeze("the postmaster", "main")
        self.freeze("all processes", "all")

    def test_recovering_or_full_database_is_left_alone(self):
        self.exhaust_connections()
        self.crash_backend()
        self.crash_server()

    def freeze(self, name, whom):
        with self.disturbance(f"SIGSTOP of {name}") as owner:
            frozen = self.postmaster(owner)
            owner.run(f"systemctl kill --kill-whom={whom} --signal=STOP {POSTGRESQL}")
            wait_until(lambda: self.health(owner) == CRITICAL, "an alarm", interval=2)
            wait_until(
                lambda: self.postmaster(owner) not in (frozen, "0"), "a restart", RESTART_LIMIT, 1
            )
        assert_that(self.owner(), equal_to(owner))

    def exhaust_connections(self):
        with self.disturbance("no free connection") as owner:
            postmaster = self.postmaster(owner)
            clients = f"for _ in `seq 110`; do sleep infinity | {PSQL} & done; wait"
            owner.run(f"systemd-run --unit=clients sh -c '{clients}'")
            wait_until(lambda: "too many clients" in self.connect(owner), "a refusal", interval=1)
            time.sleep(PATIENCE)  # nothing may happen
            assert_that(self.connect(owner), contains_string("too many clients"))
            owner.run("systemctl stop clients")
        assert_that(self.postmaster(owner), equal_to(postmaster))

    def crash_backend(self):
        with self.long_recovery("a backend", f"kill -KILL $({CHILD} 'postgres postgres')") as owner:
            time.sleep(PATIENCE)  # nothing may happen
            assert_that((self.health(owner), self.holders(VIP)), equal_to((0, [owner])))

    def crash_server(self):
        crash = f"systemctl kill --signal=KILL {POSTGRESQL}"
        with self.long_recovery("the server", crash) as owner:
            time.sleep(DEFAULT_START + PATIENCE)  # nothing may happen
            assert_that(self.health(owner), equal_to(CRITICAL))

    @contextmanager
    def long_recovery(self, name, crash):
        """Cause a recovery that lasts until the block ends, by suspending its process."""
        recoveries = self.count_logged(RECOVERY)
        self.rows.query(FILL_WAL)
        with self.disturbance(f"long recovery after a crash of {name}") as owner:
            find = f"until pid=$({CHILD} 'startup recovering' 2> /dev/null); do sleep 0.02; done"
            startup = owner.run(f"{crash}; {find}; kill -STOP $pid; echo $pid").split()[-1]
            yield owner
            assert_that(self.connect(owner), contains_string("the database system is"))
            assert_that(self.connect(owner), is_not(contains_string("shutting down")))
            owner.run(f"kill -CONT {startup}")
        assert_that((self.owner(), self.count_logged(RECOVERY)), equal_to((owner, recoveries + 1)))
        self.rows.query("DROP TABLE filler")

    def connect(self, host):
        """Return what a new client prints."""
        return host.attempt(f"{PSQL} -c ''").stdout

    def health(self, host):
        return host.attempt("flip health").returncode
