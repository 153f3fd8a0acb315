"""Role checks in a cluster with nodes of the last release."""

import json
import math
import time
from signal import SIGTERM

from hamcrest import assert_that, contains_string, empty, equal_to, has_item, less_than, not_

from flip.cli.demo.scenario import IDS, SYSTEM
from flip.guard.fence import SERVING
from tests.labs.watchdog.stand_in import StandIn
from tests.real.end_to_end.exclusive import DATA, ExclusiveCluster, overlaps
from tests.real.end_to_end.release_case import ReleaseTestCase
from tests.support.marks import needs_prompt_restart
from tests.support.required import require

A, B, C = IDS
DATUM = DATA[0]
# Milliseconds for a probe and for a hook. A stall that exceeds either causes a further acquisition.
TIMEOUT = 10_000
LEASE = 33_000  # the shortest fenced lease that `TIMEOUT` allows
PERMIT = SERVING * LEASE / 1000  # seconds for which a grant lets the owner serve
ROLE_CHECK = """\
read -r answer < {directory}/answer-$FLIP_NODE
case $answer in
    primary) exit 0 ;;
    standby) exit 10 ;;
    silent) kill -KILL $$ ;;  # no answer, without the wait for a timeout
esac"""


class RoleTestCase(ReleaseTestCase):
    """Three nodes with a role check whose answers the test sets; at first, all are standbys."""

    def configure(self, **system):
        cluster = ExclusiveCluster(ping_timeout=TIMEOUT)
        self.addCleanup(cluster.close)
        self.addCleanup(self._look_for_tracebacks, cluster)
        program = cluster.hook("role", ROLE_CHECK.format(directory=cluster.root))
        check = {"role": True, "standby": 10, "run": program, "interval": 200, "timeout": 60_000}
        cluster.system.update(type="failover", data=[DATUM], check=check, hook_timeout=TIMEOUT)
        cluster.system.update(system)
        self.prepare(cluster)
        for id in IDS:
            self.answer(id, "standby")

    def answer(self, id, answer):
        written = self.nodes.root / "answer"
        written.write_text(f"{answer}\n")
        written.replace(self.nodes.root / f"answer-{id}")

    def stop(self, id):
        self.nodes.nodes[id].send(SIGTERM)
        self.nodes.nodes[id].wait(10)

    def assert_acquired_by(self, *ids):
        """Assert which nodes have acquired the data point, in order, and that no two overlapped."""
        spans = self.nodes.spans()
        logs = "\n".join(f"--- {id}\n{self.nodes.logged(id)}" for id in IDS)
        assert_that([span.node for span in spans], equal_to([*ids]), logs)
        assert_that(overlaps(spans), empty(), logs)

    def await_settled(self):
        self.nodes.await_settled(data=())  # without a primary, the data point has no owner

    def await_owners(self, *ids):
        self.nodes.wait(lambda: self.nodes.holders()[DATUM] == {*ids}, 20, f"the owners are {ids}")

    def await_role(self, id, *roles):
        def seen_by(observer):
            status = self.nodes.status(observer)
            return status and status["members"][id]["systems"][SYSTEM]["role"] in roles

        self.nodes.wait(lambda: all(map(seen_by, IDS)), 10, f"{id} is one of {roles}")

    def await_alarm(self, id, code):
        self.nodes.wait(lambda: code in (self.nodes.alarms(id) or ()), 10, f"{id} raises {code}")

    def await_passes(self, id):
        """Wait for ten more passes of a node's check, in which it would have acquired."""

        def passes():
            return self.nodes.status(id)["systems"][SYSTEM]["check"]["successes"]

        wanted = passes() + 10
        self.nodes.wait(lambda: passes() >= wanted, 10, f"the check passes on {id}")


class MixedClusterTests(RoleTestCase):
    def setUp(self):
        self.configure(exclusive=False)

    def test_silent_owner_yields_to_a_promoted_older_node_but_not_to_a_stale_one(self):
        self.answer(B, "primary")
        for id in IDS:
            self.start(id, old=id != A)
        self.await_settled()
        self.await_owners(B)
        self.stop(B)
        self.answer(A, "primary")
        self.await_owners(A)

        self.answer(A, "silent")
        self.await_alarm(A, "primary-silent")
        self.start(B, old=True)
        self.await_settled()
        self.await_role(B, "stale", "barred")
        self.await_passes(B)
        assert_that(self.nodes.holders()[DATUM], equal_to({A}))

        self.answer(C, "primary")
        self.await_owners(C)
        self.assert_acquired_by(B, A, C)


class PairTests(RoleTestCase):
    """A is the primary of a pair with a quorum of 1, and its peer never runs."""

    def setUp(self):
        self.configure(exclusive=False)
        del self.nodes.servers[C]
        self.path = self.nodes.write(quorum=1, ping_timeout=3000)
        self.answer(A, "primary")

    def assert_serves_without_a_wait(self):
        self.nodes.await_ready(A)
        self.await_passes(A)
        self.await_owners(A)
        assert_that(self.nodes.alarms(A), not_(has_item("primary-barred")))

    def test_primary_waits_for_an_operator_but_not_again_after_a_crash(self):
        self.start(A, old=False)
        self.await_alarm(A, "primary-barred")
        self.assert_acquired_by()
        self.flip(A, "confirm-down", B, "--force")
        self.await_owners(A)
        self.nodes.kill(A)
        self.start(A, old=False)
        self.assert_serves_without_a_wait()

    @needs_prompt_restart
    def test_upgrade_of_the_last_node_keeps_its_resource(self):
        self.nodes.start(A, path=self.path, environ={"PYTHONPATH": str(self.install(A, old=True))})
        self.await_alarm(A, "primary-barred")
        self.flip(A, "confirm-down", B, "--force", old=True)
        self.await_owners(A)
        self.install(A, old=False)
        self.flip(A, "restart")
        self.assert_serves_without_a_wait()
        self.assert_acquired_by(A)


class UnsafeSetupTests(RoleTestCase):
    """The last release has founded a cluster whose role check lacks `standby`."""

    def setUp(self):
        self.configure(exclusive=False)
        del self.nodes.system["check"]["standby"]
        self.path = self.nodes.write()

    def test_cluster_is_upgraded_without_a_second_forced_start(self):
        self.answer(A, "primary")
        for id in IDS:
            self.start(id, old=True)
        self.await_alarm(A, "start-refused")
        self.flip(A, "force-start", old=True)
        self.await_owners(A)
        self.await_settled()
        for id in IDS:
            self.stop(id)
            self.start(id, old=False)
            self.await_settled()
            self.await_owners(A)
        for id in IDS:
            self.await_alarm(id, "unsafe-setup")
            assert_that(json.loads(self.flip(id, "status", "--json"))["troubles"], empty())
            _, _, since_upgrade = self.nodes.logged(id).rpartition("starting flip ")
            assert_that(since_upgrade, not_(contains_string("start-refused")))


class RollingUpgradeTests(RoleTestCase):
    """A owns a fenced data point, and B is barred. All three nodes are lease voters."""

    order = (A, C)  # in which they are upgraded, before B

    def setUp(self):
        require("cc")
        self.configure(fence="watchdog", lease=LEASE)
        self.devices = {id: StandIn(self.nodes.root / f"dog-{id}") for id in IDS}
        for device in self.devices.values():
            self.addCleanup(device.close)

    def start(self, id, *, old):
        code = {"PYTHONPATH": str(self.old)} if old else {}
        self.nodes.start(id, path=self.path, environ=code | self.devices[id].environment)

    def upgrade(self, id):
        self.stop(id)
        self.start(id, old=False)
        self.await_settled()
        self.await_role(B, "barred")

    def await_fenced_owner(self, owner):
        def armed():
            return [id for id in IDS if self.devices[id].armed]

        self.nodes.await_settled({owner: {DATUM}})
        self.nodes.wait(lambda: armed() == [owner], 10, f"only the device of {owner} is armed")

    def grant_ages(self, owner):
        """Return, by voter, the seconds since the owner sent the last request that was granted."""
        leases = self.nodes.status(owner)["systems"][SYSTEM]["grants"]["points"]
        assert_that(leases, has_item(DATUM), self.nodes.logged(owner))
        return dict.fromkeys(IDS, math.inf) | leases[DATUM]["granted"]

    def assert_every_voter_renews(self, owner):
        """Watch the owner's grants until the present ones would have run out.

        That the owner keeps serving is not enough: two nodes of one version are a majority.
        """
        cluster = self.nodes
        cluster.wait(lambda: max(self.grant_ages(owner).values()) < PERMIT, 10, "all voters grant")
        end = time.monotonic() + PERMIT

        def outlasted():
            is_over = time.monotonic() > end
            for voter, age in self.grant_ages(owner).items():
                assert_that(age, less_than(PERMIT), f"{voter} renews the lease of {owner}")
            return is_over

        cluster.wait(outlasted, PERMIT, "the lease is renewed", interval=0.1)

    def test_role_check_bar_and_fence_are_kept(self):
        self.answer(A, "primary")
        for id in IDS:
            self.start(id, old=True)
        self.await_fenced_owner(A)
        self.answer(B, "primary")
        self.await_role(B, "barred")

        for id in self.order:
            self.upgrade(id)
            self.await_fenced_owner(A)
            self.assert_every_voter_renews(A)

        self.answer(A, "standby")  # beside a primary, B would only be barred again
        self.await_owners()
        self.upgrade(B)
        self.await_alarm(B, "primary-barred")
        self.answer(C, "primary")
        self.await_fenced_owner(C)
        self.assert_acquired_by(A, A, C)
        assert_that([id for id in IDS if self.devices[id].resets], empty())


class OlderOwnerTests(RollingUpgradeTests):
    """A voter is upgraded first, so an older owner also renews with a newer voter."""

    order = (C, A)
