"""The examples of docs/guides/primary.md, against real PostgreSQL and Redis replication."""

import json
import re
import shutil
import signal
import tempfile
from pathlib import Path

from hamcrest import assert_that, equal_to
from twisted.trial.unittest import SkipTest, SynchronousTestCase

from flip.demo.scenario import IDS, SYSTEM
from tests.network.cluster import NamespaceCluster
from tests.network.namespaces import unavailable
from tests.required import require

GUIDE = Path(__file__).parents[2] / "docs" / "guides" / "primary.md"
A, B, ARBITER = IDS
AS_POSTGRES = ("setpriv", "--reuid=postgres", "--regid=postgres", "--clear-groups")


def example(word):
    """Return the checks of the guide's example that has this word, with shorter intervals."""
    blocks = re.findall(r"```json\n(.*?)```", GUIDE.read_text(), re.DOTALL)
    (found,) = (json.loads(f"{{{one}}}") for one in blocks if word in one)
    return [one | {"interval": 400, "timeout": 10_000} for one in found.get("db", found)["check"]]


class PrimaryCluster(NamespaceCluster):
    """Two database hosts, of which the first has priority, and an arbiter."""

    def __init__(self, checks):
        super().__init__()
        self.vip = self.client.address.rpartition(".")[0] + ".200"
        self.servers[B].pop("priority", None)
        self.configuration["cluster"]["system"][SYSTEM] = {
            "type": "failover",
            "provider": "address",
            "data": [self.vip],
            "order": [A, B],
            "check": checks,
        }

    def boot(self):
        """Leave the start to the test, which needs the services first."""

    def owners(self):
        addresses = {id: self.hosts[id].addresses() for id in (A, B)}
        return [id for id in addresses if any(f"{self.vip}/" in one for one in addresses[id])]

    def problems(self, id):
        status = self.status(id)
        return None if status is None else [one["code"] for one in status["troubles"]]

    def await_healthy(self, owner):
        def reached():
            return self.owners() == [owner] and all(self.problems(id) == [] for id in IDS)

        self.wait(reached, 10, lambda: f"{self.owners()}, {[*map(self.problems, IDS)]}")

    def await_problem(self, code, *ids):
        self.wait(lambda: all(code in (self.problems(id) or ()) for id in ids), 10, code)


class Postgres:
    """A database cluster in a temporary directory, which runs on one host."""

    def __init__(self, case, cluster, id):
        self.cluster, self.host = cluster, cluster.hosts[id]
        self.bin = max(Path("/usr/lib/postgresql").glob("*/bin"))
        self.root = Path(tempfile.mkdtemp(prefix="flip-pg-"))
        shutil.chown(self.root, "postgres")
        self.data, self.process = self.root / "data", None
        self.environ = {"PGHOST": str(self.root), "PGUSER": "postgres"}
        case.addCleanup(shutil.rmtree, self.root)
        case.addCleanup(self.stop, signal.SIGQUIT)

    def run(self, program, *args):
        self.host.run(*AS_POSTGRES, str(self.bin / program), "-D", str(self.data), *args, cwd="/")

    def create(self):
        self.run("initdb", "--no-sync", "--auth=trust")
        with (self.data / "pg_hba.conf").open("a") as file:
            file.write("host all,replication all samenet trust\n")
        self.start()

    def follow(self, primary):
        """Replace the data with a copy of the primary's, and stream from it."""
        shutil.rmtree(self.data, ignore_errors=True)
        self.run("pg_basebackup", "-h", primary.host.address, "-R", "--no-sync", "-c", "fast")
        self.start()

    def start(self):
        options = ("-D", str(self.data), "-k", str(self.root), "-h", "*", "-F")
        tied = (*AS_POSTGRES, "--pdeathsig=QUIT", str(self.bin / "postgres"))
        command = self.host.command(*tied, *options, "-c", "shared_buffers=1MB")
        self.process = self.cluster.spawn(command, self.root / "log")
        self.await_answer("select 1", "1")

    def stop(self, number):
        if self.process is not None:
            self.process.send(number)
            self.process.wait(10)

    def await_answer(self, sql, answer):
        self.cluster.wait(lambda: query(self.cluster, self.host.address, sql) == answer, 10, sql)


def query(cluster, address, sql):
    """Return the result of a statement that the client sends, or None if it fails."""
    target = f"host={address} user=postgres connect_timeout=5"
    done = cluster.client.run("psql", "-XAtq", "-c", sql, target, check=False)
    return None if done.returncode else done.stdout.strip()


class PrimaryTests(SynchronousTestCase):
    def cluster(self, word):
        if reason := unavailable():
            raise SkipTest(reason)
        cluster = PrimaryCluster(example(word)).__enter__()
        self.addCleanup(cluster.close)
        return cluster

    def test_postgresql_promotion_stale_return_and_switchover(self):
        require("pg_createcluster", "psql", "setpriv")
        cluster = self.cluster("psql")
        a, b = Postgres(self, cluster, A), Postgres(self, cluster, B)
        rows = "select string_agg(n::text, ' ' order by n) from t"

        def write(number):
            sql = f"create table if not exists t (n int); insert into t values ({number})"
            cluster.wait(lambda: query(cluster, cluster.vip, sql) is not None, 10, sql)

        a.create()
        b.follow(a)
        cluster.start(A, ARBITER, environ=a.environ)
        cluster.start(B, environ=b.environ)
        cluster.await_healthy(A)
        write(1)
        b.await_answer(rows, "1")

        cluster.kill(A)
        a.stop(signal.SIGQUIT)
        cluster.hosts[A].run("ip", "addr", "del", f"{cluster.vip}/32", "dev", "eth0", check=False)
        b.run("pg_ctl", "promote")
        write(2)

        a.start()  # still a primary, and without the second row
        cluster.start(A, environ=a.environ)
        cluster.await_problem("several-primaries", *IDS)
        cluster.wait(lambda: cluster.status(A)["status"] == "active", 10, "the return")
        assert_that(cluster.owners(), equal_to([B]))
        assert_that(query(cluster, a.host.address, rows), equal_to("1"))
        assert_that(query(cluster, cluster.vip, rows), equal_to("1 2"))

        a.stop(signal.SIGINT)
        cluster.await_problem("no-standby", B)
        a.follow(b)
        cluster.await_healthy(B)

        b.stop(signal.SIGINT)
        a.run("pg_ctl", "promote")
        b.follow(a)
        cluster.await_healthy(A)
        write(3)
        b.await_answer(rows, "1 2 3")

    def test_redis_switchover_with_an_overlap(self):
        require("redis-server", "redis-cli")
        cluster = self.cluster("PING")
        a, b = cluster.hosts[A], cluster.hosts[B]

        def redis(host, *args):
            return host.run("redis-cli", *args, check=False).stdout.strip()

        for id, more in ((A, ()), (B, ("--replicaof", a.address, "6379"))):
            options = ("--save", "", "--protected-mode", "no", "--dbfilename", f"{id}.rdb")
            options += ("--repl-diskless-sync-delay", "0")
            command = cluster.hosts[id].command("redis-server", *options, *more)
            cluster.spawn(command, cluster.root / f"redis-{id}.log")
        cluster.start()
        cluster.await_healthy(A)
        assert_that(redis(cluster.client, "-h", cluster.vip, "set", "k", "1"), equal_to("OK"))
        cluster.wait(lambda: redis(b, "get", "k") == "1", 10, "the replication")

        redis(b, "replicaof", "no", "one")
        cluster.await_problem("several-primaries", A, B)
        assert_that(cluster.owners(), equal_to([A]))
        redis(a, "replicaof", b.address, "6379")
        cluster.await_healthy(B)
        assert_that(redis(cluster.client, "-h", cluster.vip, "incr", "k"), equal_to("2"))

        redis(a, "shutdown", "nosave")
        cluster.await_problem("no-standby", B)
