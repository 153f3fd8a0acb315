"""The table of faults, for real nodes in any of the lab's clouds.

A *row* is a fault, with what a client may lose and what the nodes must report. It begins and ends
with a healthy cluster, so that several rows can share one. Each appends the client's result to
`REPORT` in trial's directory.
"""

import json
import os
import signal
import time
from contextlib import contextmanager

from hamcrest import (
    assert_that,
    contains_string,
    empty,
    equal_to,
    has_item,
    is_not,
    less_than_or_equal_to,
)
from twisted.trial.unittest import SynchronousTestCase

from flip.cli.demo.workspace import TRACEBACK
from flip.cloud.worker.credentials import FILE
from tests.real.cloud.lab.cluster import FIRST, SECOND, THIRD, CloudCluster
from tests.real.cloud.lab.gateway import EVERYONE, Fault
from tests.real.cloud.lab.network import Outage
from tests.real.network.namespaces import unavailable
from tests.support.marks import needs_prompt_restart
from tests.unit.units.fake import SYSTEMCTL

REPORT = "cloud-faults.txt"
API_FAILED = "cloud-api-failed"
UNDISTURBED = Outage(0, [FIRST])
HOURLY_CALLS = 400  # of idle nodes; a move should not cost more
NOT_MOVED = 5  # the exit status of a drain


class CloudCase(SynchronousTestCase):
    """Starts one cluster, and fails if its nodes have shown a secret or a traceback.

    :cvar api_class: makes the cloud from its hosts and `vip`.
    :cvar interval: the milliseconds between two reads.
    :cvar slowness: the seconds that a slow API takes; more than an error needs to count.
    :cvar duration: the least seconds for which a lasting fault is watched.
    """

    skip = unavailable()
    api_class = None
    vip = "198.51.100.7"
    interval = 500
    slowness = 10
    duration = 15

    def build(self, further=(), **options):
        vips = [self.vip, *further]
        cluster = CloudCluster(self.api_class, vips, cloud={"interval": self.interval}, **options)
        self.addCleanup(cluster.close)
        cluster.system["on_acquire"] = cluster.hook("dump", f"env >> {cluster.root}/environment")
        self.cluster = cluster

    def boot(self, **options):
        if not hasattr(self, "cluster"):
            self.build(**options)
        self.cluster.__enter__()
        self.addCleanup(self.check_output)
        self.gateway = self.cluster.network.gateway

    def check_output(self):
        cluster = self.cluster
        texts = {id: json.dumps(cluster.status(id)).encode() for id in cluster.hosts}
        for path in cluster.root.rglob("*"):
            if path.is_file() and path.name != FILE:
                texts[str(path)] = path.read_bytes()
        self.assertIn(b"FLIP_NODE=", texts[str(cluster.root / "environment")])
        for forbidden in (TRACEBACK, *cluster.network.api.secrets):
            found = [name for name, text in texts.items() if forbidden.encode() in text]
            assert_that(found, empty(), forbidden)

    def play(self, *rows, **options):
        self.boot(**options)
        for index, row in enumerate(rows):
            if index:
                self.cluster.recover()
            row()

    @contextmanager
    def row(self, name):
        """Measure a row; afterwards, `outage` and `moves` have what it caused."""
        moves = self.gateway.router.moves
        earlier = len(moves)
        self.began = time.monotonic()
        with self.cluster.network.measuring(self.vip) as result:
            yield
        (self.outage,) = result
        ids = {host.address: id for id, host in self.cluster.hosts.items()}
        self.moves = [ids.get(target) for _, target in moves[earlier:]]
        with open(REPORT, "a") as report:
            print(
                f"{self.api_class.__name__}: {name}: {self.outage.seconds:.2f} s lost of"
                f" {time.monotonic() - self.began:.0f}; moves: {' '.join(self.moves) or 'none'}",
                file=report,
            )

    def fail_calls(self, id, *arguments, **fields):
        """Give a `Fault` to one node, or to `EVERYONE`."""
        sender = id if id == EVERYONE else self.cluster.hosts[id].address
        self.gateway.faults[sender] = Fault(*arguments, **fields)

    def watch(self, *ids):
        """Let a fault last for its `duration`, and until these nodes could have reacted again."""
        for id in ids:
            self.cluster.await_calls(id, "read", 2)
        self.cluster.wait(lambda: time.monotonic() > self.began + self.duration, 10, "time passes")

    def drain(self, status=0):
        done = self.cluster.command(FIRST, "drain", "--wait")
        assert_that(done.returncode, equal_to(status), done.stdout + done.stderr)

    def assert_undisturbed(self):
        assert_that((self.outage, self.moves), equal_to((UNDISTURBED, [])))

    def assert_moved(self, *ids):
        assert_that((self.moves, self.outage.servers[-1]), equal_to((list(ids), ids[-1])))

    # The API fails, and no host does.

    def api_down(self):
        cluster = self.cluster
        with self.row("API down, first for the owner"):
            self.fail_calls(FIRST, "down")
            cluster.await_alarm(FIRST, API_FAILED)
            self.fail_calls(EVERYONE, "down")
            for id in cluster.hosts:
                cluster.await_alarm(id, API_FAILED)
            self.watch()
            for id in cluster.hosts:
                cluster.await_health(id, "WARNING", API_FAILED)
        self.assert_undisturbed()
        with self.row("API down, then a drain"):
            self.drain(NOT_MOVED)
        self.assert_undisturbed()
        assert_that(cluster.addresses(FIRST), equal_to({self.vip}))

    def unnoticed_outage(self):
        with self.row("a drain before any node has noticed that the API is down"):
            self.fail_calls(EVERYONE, "down")
            self.drain(NOT_MOVED)
            self.cluster.await_owner(FIRST)
            self.cluster.await_health(FIRST, "WARNING", API_FAILED)
        self.assert_undisturbed()

    def killed_worker(self):
        cluster = self.cluster
        with self.row("workers killed"):
            for id in cluster.hosts:
                os.kill(cluster.worker_of(id), signal.SIGKILL)
            for id in cluster.hosts:
                cluster.await_calls(id, "read", 2)
            cluster.await_healthy()
        self.assert_undisturbed()

    def restart_while_down(self):
        cluster = self.cluster
        self.fail_calls(EVERYONE, "down")
        cluster.await_alarm(FIRST, API_FAILED)
        with self.row("flip restart while the API is down"):
            done = cluster.command(FIRST, "restart")
            assert_that(done.returncode, equal_to(0), done.stdout + done.stderr)
            cluster.await_calls(FIRST, "read", 1)
            cluster.await_health(FIRST, "WARNING", API_FAILED)
        self.assert_undisturbed()
        assert_that(cluster.health(FIRST)[1], is_not(has_item("cloud-route-unknown")))

    # The owner fails, and the API has a fault too.

    def crash(self):
        with self.row("crash"):
            self.cluster.crash(FIRST)
            self.cluster.await_owner(SECOND)
        self.assert_moved(SECOND)

    def slow_api(self):
        cluster = self.cluster
        with self.row(f"API takes {self.slowness} s"):
            self.fail_calls(EVERYONE, delay=self.slowness)
            cluster.await_calls(FIRST, "read", 2)
            self.watch()
            assert_that({cluster.health(id)[0] for id in cluster.hosts}, equal_to({"OK"}))
        self.assert_undisturbed()
        with self.row("the same, then a crash"):
            cluster.crash(FIRST)
            cluster.wait(lambda: cluster.network.server_of(self.vip) == SECOND, 20, "a failover")
        self.assert_moved(SECOND)

    def throttling(self):
        cluster = self.cluster
        with self.row("429 and a crash"):
            self.fail_calls(EVERYONE, "throttled")
            cluster.crash(FIRST)
            for id in (SECOND, THIRD):
                cluster.await_health(id, "CRITICAL", "unserved", API_FAILED)
            self.watch()
        assert_that(self.moves, empty())
        with self.row("after the 429 has ended"):
            self.gateway.faults.clear()
            cluster.await_owner(SECOND, THIRD)
        assert_that(len(self.moves), less_than_or_equal_to(2))

    def wrong_credentials(self):
        self._skip_standby("unauthorized", "standby has wrong credentials, then a crash")

    def read_only(self):
        self._skip_standby("read-only", "standby may only read, then a crash")

    def _skip_standby(self, refusal, name):
        cluster = self.cluster
        self.fail_calls(SECOND, refusal)
        for id in cluster.hosts:
            cluster.await_health(id, "WARNING", API_FAILED)
        attempts = cluster.count_calls(SECOND, "assign")
        with self.row(name):
            cluster.crash(FIRST)
            cluster.await_owner(THIRD)
        self.assert_moved(THIRD)
        assert_that(cluster.count_calls(SECOND, "assign"), equal_to(attempts))

    # The address goes to the wrong host.

    def drifts(self):
        cluster = self.cluster
        with self.row("three drifts"):
            for _ in range(3):
                self.gateway.move(self.vip, cluster.hosts[THIRD].address)
                self._await_target(FIRST)
                cluster.await_owner(FIRST)
            cluster.await_healthy()
        self.assert_moved(*[THIRD, FIRST] * 3)

    def late_request(self):
        cluster = self.cluster
        moves = self.gateway.router.moves
        earlier = len(moves)
        self.fail_calls(SECOND, late=600)
        attempts = cluster.count_calls(SECOND, "assign")
        with self.row("a dead owner's request lands late"):
            cluster.command(FIRST, "drain")
            cluster.wait(lambda: cluster.count_calls(SECOND, "assign") > attempts, 10, "a request")
            cluster.crash(SECOND)
            cluster.await_owner(THIRD)
            self.gateway.deliver()
            cluster.wait(lambda: len(moves) >= earlier + 3, 10, "the request is undone")
            cluster.await_owner(THIRD)
        self.assert_moved(THIRD, SECOND, THIRD)

    def _await_target(self, id):
        wanted = self.vip, self.cluster.hosts[id].address
        self.cluster.wait(lambda: self.gateway.router.moves[-1] == wanted, 10, f"a move to {id}")

    # The nodes lose contact, but all reach the API.

    def partition(self):
        cluster = self.cluster
        with self.row(f"partition of {len(cluster.hosts)}"):
            cluster.network.cut(cluster.hosts[FIRST])
            cluster.await_owner(SECOND)
            cluster.await_health(FIRST, "CRITICAL")
            self.watch(FIRST, SECOND)
        assert_that((self.outage, self.moves), equal_to((Outage(0, [FIRST, SECOND]), [SECOND])))
        with self.row(f"end of the partition of {len(cluster.hosts)}"):
            cluster.recover()
        self.assert_moved(FIRST)

    def start_while_cut_off(self):
        cluster = self.cluster
        cluster.crash(FIRST)
        cluster.await_owner(SECOND)
        with self.row("one node of a pair starts while it is cut off"):
            cluster.network.cut(cluster.hosts[FIRST])
            cluster.revive(FIRST)
            cluster.await_ready(FIRST)
            self.watch(FIRST, SECOND)
            self.watch(FIRST, SECOND)
        assert_that(len(self.moves), less_than_or_equal_to(1))
        assert_that(cluster.network.server_of(self.vip), is_not(""))

    def frozen_owner(self):
        cluster = self.cluster
        with self.row("owner frozen"):
            cluster.nodes[FIRST].send(signal.SIGSTOP)
            cluster.await_owner(SECOND)
        self.assert_moved(SECOND)
        with self.row("then thawed and cut off"):
            cluster.network.cut(cluster.hosts[FIRST])
            cluster.nodes[FIRST].send(signal.SIGCONT)
            cluster.await_health(FIRST, "CRITICAL")
            self.watch(FIRST)
        assert_that((self.outage, self.moves), equal_to((Outage(0, [SECOND]), [])))

    # Planned moves.

    def slow_propagation(self):
        self.gateway.router.propagation = 5  # longer than the command waits
        with self.row("drain, with 5 s of propagation"):
            self.drain()
            self.cluster.await_owner(SECOND)
        self.gateway.router.propagation = 0
        assert_that(self.outage, equal_to(Outage(0, [FIRST, SECOND])))

    def release_first(self, name):
        """Drain a system that must not linger; then stop its new owner while the API hangs."""
        cluster = self.cluster
        self.gateway.router.propagation = 2
        with self.row(f"{name}: drain, with 2 s of propagation"):
            self.drain()
            cluster.await_owner(SECOND)
        self.gateway.router.propagation = 0
        self.assert_moved(SECOND)
        self.fail_calls(EVERYONE, delay=600)
        cluster.nodes[SECOND].send(signal.SIGTERM)
        cluster.nodes[SECOND].wait(1)  # sooner than the API's timeout
        assert_that(cluster.addresses(SECOND), empty())
        cluster.sync_monitors()
        assert_that(cluster.overlaps(), equal_to({}))


class FaultTable:
    """The rows, as tests of a `CloudCase`."""

    def test_api_that_fails_takes_nothing_away(self):
        self.play(self.killed_worker, self.api_down)

    def test_failover_survives_faults_of_the_api(self):
        self.play(self.wrong_credentials, self.read_only, self.throttling, self.slow_api)

    def test_misdirected_address_is_repaired(self):
        self.play(self.drifts, self.slow_propagation, self.late_request)

    def test_nodes_without_contact_do_not_fight(self):
        self.play(self.partition, self.frozen_owner)

    def test_pair_does_not_fight(self):
        self.play(self.partition, self.start_while_cut_off, ids=(FIRST, SECOND))

    @needs_prompt_restart
    def test_restart_keeps_the_last_answer(self):
        self.play(self.restart_while_down)


class FurtherRows:
    """The rows that are played only for Hetzner."""

    def test_twenty_addresses_move_although_the_cloud_takes_one_at_a_time(self):
        self.boot(further=[f"198.51.100.{number}" for number in range(101, 120)])
        cluster = self.cluster
        cluster.network.api.action_time = 0.3
        self.vip = "198.51.100.119"
        earlier = len(self.gateway.calls)
        with self.row("drain of 20 addresses, each of which locks the server for 0.3 s"):
            self.drain()
        assert_that(self.outage, equal_to(Outage(0, [FIRST, SECOND])))
        assert_that(self.moves, equal_to([SECOND] * 20))
        assert_that(len(self.gateway.calls) - earlier, less_than_or_equal_to(HOURLY_CALLS))

    def test_moves_without_and_with_an_unnoticed_outage(self):
        self.play(self.crash, self.unnoticed_outage)

    def test_exclusive_system_releases_first(self):
        self.boot(system={"exclusive": True})
        self.release_first("exclusive")

    def test_units_stop_before_the_vip_moves(self):
        """A stand-in for systemctl records the jobs."""
        self.build(system={"units": ["web.service"]})
        root = self.cluster.root
        for id, environ in self.cluster.environments.items():
            units = root / f"systemd-{id}" / "units"
            units.mkdir(parents=True)
            (units / "web.service").write_text(
                "Id=web.service\nLoadState=loaded\nActiveState=inactive\n"
            )
            (units / "web.service.start").write_text("ActiveState=active\n")
            (units / "web.service.stop").write_text("ActiveState=inactive\n")
            (units.parent / "systemctl").write_text(SYSTEMCTL)
            (units.parent / "systemctl").chmod(0o700)
            environ["PATH"] = f"{units.parent}:{os.environ['PATH']}"
        self.boot()
        self.release_first("units")
        for id in (FIRST, SECOND):
            unit = (root / f"systemd-{id}" / "units" / "web.service").read_text()
            assert_that(unit, contains_string("ActiveState=active\nActiveState=inactive\n"))
