"""Real PostgreSQL servers for a `PrimaryLab`, alone or under Patroni."""

import json
import re
import shutil
import signal
from contextlib import contextmanager
from pathlib import Path

from tests.real.interop.database import MAX_CONNECTIONS, Database
from tests.real.interop.primary_lab import ARBITER, guide_block

# trial gives its workers a PYTHONPATH, which does not suit Debian's Python.
PATRONICTL = ("env", "--unset=PYTHONPATH", "patronictl")
AS_POSTGRES = ("setpriv", "--reuid=postgres", "--regid=postgres", "--clear-groups")
AS_POSTGRES += ("--pdeathsig=QUIT",)
SCHEMA = "create user flip; create table numbers (number int)"
ACCESS = ("local all,replication all trust", "host all,replication all samenet trust")
PARAMETERS = {
    "dynamic_shared_memory_type": "mmap",  # a crash leaves nothing in /dev/shm
    "fsync": "off",
    "log_line_prefix": "%n ",
    "max_connections": MAX_CONNECTIONS,
    "shared_buffers": "1MB",
}


class Postgres(Database):
    """A server that the test starts and promotes."""

    example = "psql"
    protocol = "postgres"
    programs = ("pg_createcluster", "pgrep", "psql", "setpriv")

    def __init__(self, lab, id):
        super().__init__(lab, id)
        shutil.chown(self.root, "postgres")
        self.bin = max(Path("/usr/lib/postgresql").glob("*/bin"))
        self.data = self.root / "data"
        self.environ = {"PGHOST": str(self.root), "PGUSER": "flip"}
        self._gate = self.root / "gate"  # recovery does not proceed while this file exists
        self._restore_command = f"while test -e {self._gate}; do sleep 0.1; done; false"

    def run(self, program, *args, check=True):
        command = (*AS_POSTGRES, str(self.bin / program), "-D", str(self.data), *args)
        self.host.run(*command, cwd="/", check=check)

    def query(self, sql):
        """Return the result of a statement, or None if it fails."""
        target = f"host={self.host.address} user=postgres connect_timeout=10"
        done = self.lab.client.run(str(self.bin / "psql"), "-XAtqc", sql, target, check=False)
        return None if done.returncode else done.stdout.strip()

    def numbers(self):
        return set(map(int, self.query("select number from numbers").split()))

    def pids(self):
        postmaster = (self.data / "postmaster.pid").read_text().split()[0]
        children = self.host.run("pgrep", "-P", postmaster).stdout.split()
        return [int(pid) for pid in (postmaster, *children)]

    def promoted_at(self):
        pattern = r"([\d.]+) LOG:  database system is ready to accept connections"
        return float(re.findall(pattern, self.log.read_text())[-1])

    def await_ready(self):
        self.wait(lambda: self.query("select 1"), "the server answers")

    def await_following(self):
        sql = "select status from pg_stat_wal_receiver"
        self.wait(lambda: self.query(sql) == "streaming", "the standby streams")

    def create(self):
        self.run("initdb", "--no-sync")
        (self.data / "pg_hba.conf").write_text("\n".join(ACCESS))
        self.start()
        self.await_ready()
        self.query(SCHEMA)

    def follow(self, primary):
        """Replace the data with a copy of the primary's, and stream from it."""
        shutil.rmtree(self.data, ignore_errors=True)
        self.run("pg_basebackup", "-h", primary.host.address, "-R", "--no-sync", "-c", "fast")
        self.start()
        self.await_following()

    def start(self, **parameters):
        options = ["-D", str(self.data), "-k", str(self.root), "-h", "*"]
        options += [f"--{name}={value}" for name, value in (PARAMETERS | parameters).items()]
        command = self.host.command(*AS_POSTGRES, str(self.bin / "postgres"), *options)
        self.process = self.lab.spawn(command, self.log)

    def stop(self):
        self.process.send(signal.SIGINT)
        self.process.wait(10)

    def close(self):
        self.run("pg_ctl", "stop", "--mode=immediate", check=False)  # frees its shared memory
        super().close()

    def _await_starting(self):
        command = (str(self.bin / "pg_isready"), "-h", str(self.root))
        self.wait(lambda: self.host.run(*command, check=False).returncode == 1, "it is starting")

    @contextmanager
    def loading(self):
        """Restart the server, which refuses sessions as it does during crash recovery."""
        self.stop()
        self._gate.touch()
        (self.data / "recovery.signal").touch()
        shutil.chown(self.data / "recovery.signal", "postgres")
        self.start(restore_command=self._restore_command, hot_standby="off")
        self._await_starting()
        yield
        self._gate.unlink()
        self.await_ready()

    @contextmanager
    def refusing_logins(self):
        """End and refuse the sessions on the local socket, which flip and Patroni use."""
        rules = self.data / "pg_hba.conf"
        original = rules.read_text()
        rules.write_text(f"local all all reject\n{original}")
        self.run("pg_ctl", "reload")
        self.query("select pg_terminate_backend(pid) from pg_stat_activity where client_port = -1")
        yield
        rules.write_text(original)
        self.run("pg_ctl", "reload")


class Patroni(Postgres):
    """A server under Patroni, which `start` and `stop` refer to. etcd runs on the arbiter."""

    example = ":8008"
    programs = (*Postgres.programs, "patroni", "patronictl", "etcd")

    def __init__(self, lab, id):
        super().__init__(lab, id)
        self._etcd = f"{lab.hosts[ARBITER].address}:2379"
        self._file = self.root / "patroni.yml"
        self._file.write_text(json.dumps(self._configuration()))

    def _configuration(self):
        shared = {"postgresql": {"use_pg_rewind": True, "parameters": PARAMETERS}}
        if not self.lab.default_timers:
            shared |= {"loop_wait": 1, "ttl": 300}
        return {
            "scope": "db",
            "name": self.id,
            "etcd3": {"host": self._etcd},
            "restapi": {"listen": "0.0.0.0:8008", "connect_address": f"{self.host.address}:8008"},
            "watchdog": {"mode": "off"},  # by default, Patroni opens this machine's device
            "bootstrap": {"dcs": shared, "initdb": ["no-sync"], "pg_hba": ACCESS},
            "postgresql": {
                "listen": "*:5432",
                "connect_address": f"{self.host.address}:5432",
                "bin_dir": str(self.bin),
                "data_dir": str(self.data),
                "pgpass": str(self.root / "pgpass"),
                "use_unix_socket": True,
                "parameters": {"unix_socket_directories": str(self.root)},
                "recovery_conf": {"restore_command": self._restore_command},
                "basebackup": ["no-sync", {"checkpoint": "fast"}],
                "authentication": {
                    "superuser": {"username": "postgres"},
                    "replication": {"username": "replicator"},
                },
            },
        }

    def control(self, *args):
        return self.host.run(*PATRONICTL, "-c", str(self._file), *args).stdout

    def create(self):
        log = self.lab.root / "etcd.log"
        options = [f"--{kind}-client-urls=http://{self._etcd}" for kind in ("listen", "advertise")]
        self.lab.spawn(self.lab.hosts[ARBITER].command("etcd", *options), log)
        self.wait(lambda: "ready to serve client requests" in log.read_text(), "etcd starts")
        self.start()
        self.await_log("initialized a new cluster")
        _, _, options = guide_block("edit-config").partition("edit-config")
        self.control("edit-config", *options.split(), "--force")
        self.query(SCHEMA)

    def follow(self, primary):
        self.start()
        self.await_following()

    def start(self):
        command = self.host.command(*AS_POSTGRES, "patroni", str(self._file))
        self.process = self.lab.spawn(command, self.log, environ={"HOME": str(self.root)})

    boot = start

    def close(self):
        self.reap()  # or it would restart the server
        super().close()

    def restart(self):
        self.control("restart", "db", self.id, "--force")

    def restart_manager(self):
        """Restart Patroni during a pause, without which it stops the server and fails over."""
        self.control("pause", "--wait")
        self.stop()
        self.start()
        self.lab.await_probes(self.id)
        self.control("resume", "--wait")

    def await_candidate(self, primary):
        """Wait until Patroni could promote this server."""

        def in_step():
            members = json.loads(self.control("list", "--format=json"))
            return len(members) == 2 and members[0].get("TL") == members[1].get("TL")

        self.await_following()
        self.wait(in_step, "etcd lists both servers on the same timeline")

    def await_promotion_recorded(self):
        self.wait(lambda: self.id in self.control("history"), "etcd has the new timeline")

    def switch_over(self, successor):
        self.control("switchover", "--candidate", successor.id, "--force")

    @contextmanager
    def manager_killed(self):
        self.reap()
        yield
        self.start()

    @contextmanager
    def loading(self):
        """Crash the server. Patroni restarts it in recovery, and then promotes it again."""
        self._gate.touch()
        self.run("pg_ctl", "stop", "--mode=immediate")
        self._await_starting()
        yield
        self._gate.unlink()
        self.await_ready()
