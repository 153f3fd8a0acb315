"""Real Redis servers for a `PrimaryLab`, under Sentinel."""

import re
import signal
from contextlib import contextmanager
from datetime import datetime

from tests.real.interop.database import MAX_CONNECTIONS, Database
from tests.real.interop.database_client import REDIS_PASSWORD
from tests.real.interop.primary_lab import ARBITER, A, guide_block

SETTINGS = f"""
maxclients {MAX_CONNECTIONS}
repl-diskless-sync-delay 0
enable-debug-command local
loading-process-events-interval-bytes 1024
"""
WITH_PASSWORD = ("env", f"REDISCLI_AUTH={REDIS_PASSWORD}")


class Redis(Database):
    """A server that the test starts and promotes."""

    example = "role:master"
    protocol = "redis"
    programs = ("redis-server", "redis-cli")

    def __init__(self, lab, id):
        super().__init__(lab, id)
        self._file = self.root / "redis.conf"
        self._file.write_text(guide_block("appendonly") + SETTINGS)

    def query(self, *args):
        return self.host.run(*WITH_PASSWORD, "redis-cli", *args, check=False).stdout.strip()

    def numbers(self):
        return set(map(int, self.query("lrange", "numbers", "0", "-1").split()))

    def pids(self):
        return [self.process.pid]

    def promoted_at(self):
        stamps = re.findall(r"\d+:M (.*) \* MASTER MODE enabled", self.log.read_text())
        return datetime.strptime(stamps[-1], "%d %b %Y %H:%M:%S.%f").timestamp()

    def await_ready(self):
        self.wait(lambda: self.query("ping") == "PONG", "the server answers")

    def await_following(self):
        self.wait(lambda: "master_link_status:up" in self.query("info"), "the standby streams")

    def create(self):
        self.start()
        self.await_ready()

    def follow(self, primary):
        self.start("--replicaof", primary.host.address, "6379")
        self.await_following()

    def start(self, *options):
        command = self.host.command("redis-server", str(self._file), *options)
        self.process = self.lab.spawn(command, self.log)

    def stop(self):
        self.process.send(signal.SIGTERM)
        self.process.wait(10)

    def restart(self):
        self.stop()
        self.start()

    @contextmanager
    def loading(self):
        """Restart the server, with data that would take 200 s to load."""
        self.query("debug", "populate", "100000")
        self.query("bgrewriteaof")
        saved = "aof_rewrite_in_progress:0\naof_rewrite_scheduled:0"
        self.wait(lambda: saved in self.query("info"), "the data is saved")
        self.stop()
        self.start("--key-load-delay", "2000")
        self.wait(lambda: "LOADING" in self.query("ping"), "the server loads")
        yield
        self.query("config", "set", "key-load-delay", "0")
        self.await_ready()

    @contextmanager
    def refusing_logins(self):
        self.query("acl", "setuser", "flip", "off")
        yield
        self.query("acl", "setuser", "flip", "on")


class Sentinel:
    """The Sentinel of one host, which at first takes A for the primary."""

    def __init__(self, lab, id):
        self._lab = lab
        self._host = lab.hosts[id]
        self._file = lab.root / f"sentinel-{id}.conf"
        settings = re.sub(r"192\.0\.2\.\d+", lab.hosts[A].address, guide_block("sentinel monitor"))
        if not lab.default_timers:
            settings += "sentinel down-after-milliseconds db 300000\n"
        self._file.write_text(settings)
        self.process = None

    def start(self):
        command = self._host.command("redis-sentinel", str(self._file))
        self.process = self._lab.spawn(command, self._file.with_suffix(".log"))

    def query(self, *args):
        command = (*WITH_PASSWORD, "redis-cli", "-p", "26379", *args)
        return self._host.run(*command, check=False).stdout.strip()

    def can_replace(self, primary):
        """Return whether it knows this primary, a working standby and the other Sentinels."""
        summary = f"status=ok,address={primary.host.address}:6379,slaves=1,sentinels=3"
        standby = self.query("sentinel", "replicas", "db")
        works = "flags\nslave\n" in standby and "master-link-status\nok" in standby
        return works and summary in self.query("info", "sentinel")


class SentinelRedis(Redis):
    """A server under three Sentinels, one on each host."""

    programs = (*Redis.programs, "redis-sentinel")

    def __init__(self, lab, id):
        super().__init__(lab, id)
        self.sentinel = Sentinel(lab, id)
        self._sentinels = ()

    def follow(self, primary):
        super().follow(primary)
        # Sentinels that started earlier would discover the standby only after 10 s.
        self._sentinels = (primary.sentinel, self.sentinel, Sentinel(self.lab, ARBITER))
        for sentinel in self._sentinels:
            sentinel.start()
        self.await_candidate(primary)

    def kill_sentinels(self):
        """Kill the Sentinels that `follow` has started."""
        for sentinel in self._sentinels:
            sentinel.process.close()

    def await_candidate(self, primary):
        self.wait(lambda: self.sentinel.can_replace(primary), "Sentinel can promote this server")

    def boot(self):
        self.start()
        self.sentinel.start()

    def restart_manager(self):
        self.sentinel.process.send(signal.SIGTERM)
        self.sentinel.process.wait(10)
        self.sentinel.start()
        self.lab.await_probes(self.id)

    def await_promotion_recorded(self):
        request = ("sentinel", "get-master-addr-by-name", "db")
        self.wait(lambda: self.host.address in self.sentinel.query(*request), "Sentinel knows it")

    def force_promotion(self):
        self.wait(lambda: self.sentinel.query("sentinel", "failover", "db") == "OK", "a failover")

    def switch_over(self, successor):
        script = guide_block("redis-cli")
        return self.host.run(*WITH_PASSWORD, "timeout", "25", "sh", "-ec", script).stdout

    @contextmanager
    def manager_killed(self):
        self.sentinel.process.close()
        yield
        self.sentinel.start()
