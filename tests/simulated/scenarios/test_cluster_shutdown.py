"""The shutdown of lease voters resets no owner of a fenced system (E17)."""

import copy

from hamcrest import (
    assert_that,
    close_to,
    contains_string,
    empty,
    equal_to,
    has_item,
    has_length,
    less_than,
    matches_regexp,
)
from twisted.logger import capturedLogs, formatEvent

from flip.monitoring.reports import impairments
from flip.monitoring.reports.status import status
from flip.reconciler.candidacy.lifecycle import Departure
from flip.reconciler.cluster.cluster_view import ClusterView
from flip.reconciler.cluster.exiting_voters import is_exiting
from flip.reconciler.exits import voter_exit
from flip.reconciler.exits.restart_conditions import RestartConditions
from flip.reconciler.exits.shutdown import RetryPolicy
from tests.simulated.laws.changes import apply
from tests.simulated.scenarios.case import larger
from tests.simulated.scenarios.fence_case import Resets
from tests.simulated.scenarios.service_case import DB, MOUNT, UNITS, VIP, ServiceCase, Steps
from tests.support.marks import first_tier, quick

MARKS = [first_tier]  # guarantees

STOP = 15  # seconds, which is more than the lease
AT_ONCE = 0.2  # seconds
FENCED = {"type": "failover", "data": [VIP], **UNITS, "exclusive": True, "fence": "watchdog"}
JOB = {"type": "replicate", "data": ["job"], "units": ["job.service"]}
STOPPED = ["n0 -VIP", f"n0 -{DB}", f"n0 -{MOUNT}"]


class ShutdownCase(ServiceCase):
    def serve(self, nodes=3, job=None, job_servers=(), **settings):
        """Start a cluster in which n0 serves a database that stops slowly."""
        self.logs = self.enterContext(capturedLogs())
        self.file = larger(nodes, 0)
        self.file["cluster"]["system"]["ip"] = FENCED | settings
        for id in job_servers:
            self.file["cluster"]["system"]["job"] = job
            self.file["servers"][id]["systems"].append("job")
        self.world = world = self.cluster(self.file)
        self.resets = Resets()
        world.observe(self.resets)
        world.agree(self.file)
        world.start()
        world.run_until(lambda: VIP in world["n0"].held(), 30)
        world.run(3)
        self.steps = Steps(world)
        self.fault(f"slow-stop {','.join(world.machines)}/{DB}:{STOP}s")

    def leave(self, *ids, then=0.0):
        self.fault(f"leave {','.join(ids)}")
        self.world.run(then)

    def await_exit(self, *ids):
        """Return the seconds until these nodes have exited."""
        return self.world.run_until(lambda: not any(self.world[id].node for id in ids), 60)

    def expect_no_reset(self, *steps):
        self.expect_steps(STOP, *steps)
        assert_that(self.resets.machines, empty())

    def expect_wait_for_stop(self, *ids):
        assert_that(self.await_exit(*ids), close_to(STOP, 3))
        self.expect_no_reset(*STOPPED)

    def expect_logged(self, text):
        assert_that([formatEvent(event) for event in self.logs], has_item(contains_string(text)))


@quick
class OrderTests(ShutdownCase):
    def test_all_at_once_and_the_service_returns(self):
        self.serve(failback="manual")
        self.leave("n0", "n1", "n2")
        self.expect_wait_for_stop("n0", "n1", "n2")
        self.fault("reboot n0,n1,n2")
        self.world.start()
        self.expect_no_reset(f"n0 +{MOUNT}", f"n0 +{DB}", "n0 +VIP")

    def test_owner_stops_for_the_last_standby(self):
        self.serve(on_isolation="hold")
        self.leave("n1", then=3)
        self.leave("n2", then=1)
        awaited = status(self.world["n2"].running_node.parts)["awaited"]
        assert_that(awaited, has_item(matches_regexp("n0, which needs this node .* ip, .* 599 s")))
        self.expect_logged("ip: stopping, because the shutdown of n2 leaves no majority")
        self.expect_wait_for_stop("n2")

    def test_standbys_do_not_rely_on_each_other(self):
        self.serve()
        self.fault("latency 40-60ms")
        self.leave("n1", "n2")
        self.expect_wait_for_stop("n1", "n2")

    def test_last_node_does_not_start_the_service(self):
        self.serve()
        self.leave("n0", "n2")
        self.expect_wait_for_stop("n0", "n2")

    def test_former_owner_stays_for_its_successor(self):
        self.serve()
        self.fault(f"slow-start n1/{DB}:3s")
        self.leave("n0", then=STOP + 0.5)
        self.leave("n2")
        assert_that(self.await_exit("n0"), close_to(STOP, 1))
        self.expect_no_reset(*STOPPED, f"n1 +{MOUNT}", f"n1 -{DB}", f"n1 -{MOUNT}")

    def test_voters_stay_without_a_quorum_of_the_cluster(self):
        self.serve(nodes=5, voters=["n0", "n1", "n2"])
        self.leave("n2", "n3", "n4", then=0.5)
        self.leave("n1")
        self.expect_wait_for_stop("n1")

    def test_voters_stay_for_a_stop_that_a_change_has_begun(self):
        self.serve()
        emptied = copy.deepcopy(self.file)
        emptied["cluster"]["system"]["ip"]["data"] = []
        apply(self.world, "n1", emptied, force=True)
        self.leave("n0", "n1", "n2")
        self.expect_wait_for_stop("n1", "n2")

    def test_voter_that_has_just_started_stays_without_a_grant(self):
        self.serve()
        self.leave("n1", then=1)
        self.patch(
            self.world["n2"].running_node.parts.lease_server.voter, "holder", lambda *_: None
        )
        self.patch(ClusterView, "needed_exiting_voters", lambda *_: [])
        self.leave("n2", then=1)
        assert_that(self.world["n2"].running_node.parts.shutdown.awaited, has_length(1))

    def test_voter_grants_nothing_once_it_has_decided_to_exit(self):
        self.serve()
        node = self.world["n1"].running_node
        self.leave("n1")
        self.world.run_until(lambda: node.parts.shutdown.left, 1)
        assert_that(node.parts.lease_server.voter.abstains(node.reactor.seconds()))


class UndisturbedTests(ShutdownCase):
    def test_one_standby_is_not_delayed(self):
        self.serve()
        self.leave("n1")
        assert_that(self.await_exit("n1"), less_than(AT_ONCE))
        self.expect_no_reset()

    def test_voter_in_a_stuck_stop_counts_as_remaining(self):
        self.serve(job=JOB | {"type": "failover", "exclusive": True}, job_servers=["n1"])
        self.world.run_until(lambda: self.world["n1"].held("job"), 30)
        self.fault("fail-stop n1/job.service")
        self.leave("n1", then=2)
        self.leave("n2")
        assert_that(self.await_exit("n2"), less_than(AT_ONCE))
        self.world.run(STOP + 1)
        assert_that(self.world["n0"].held(), equal_to({VIP}))

    def test_restart_of_the_last_standby_stops_nothing(self):
        self.serve()
        self.leave("n2", then=3)
        self.fault("upgrade n1")
        self.expect_no_reset()

    def test_restart_with_a_handover_stops_nothing(self):
        self.serve(on_isolation="hold")
        self.leave("n2", then=3)
        self.patch(RestartConditions, "obstacle", lambda _: "the disk is full")
        self.fault("upgrade n1")
        self.expect_no_reset()

    def test_voter_awaits_the_hold_down_of_a_peer(self):
        self.serve()
        self.fault("restart-empty n2")
        self.world.run(2)
        self.leave("n1")
        self.await_exit("n1")
        self.expect_no_reset()

    def test_failed_disk_of_a_peer_delays_a_voter_for_one_lease(self):
        self.serve()
        self.patch(impairments, "impairments", lambda _: impairments.Impairments(no_grants=True))
        self.world.run(4)
        self.leave("n1")
        assert_that(self.await_exit("n1"), less_than(STOP))
        self.expect_no_reset()

    def test_exclusive_system_with_hooks_keeps_running(self):
        job = {"type": "failover", "data": ["job"], "alive": "start", "down": "stop"}
        job |= {"exclusive": True, "voters": ["n0", "n1"]}
        self.serve(job=job, job_servers=["n0"])
        self.world.run_until(lambda: self.world["n0"].held("job"), 30)
        self.steps.seen.clear()
        self.leave("n1")
        assert_that(self.await_exit("n1"), less_than(AT_ONCE))
        self.expect_steps(AT_ONCE)


class FaultTests(ShutdownCase):
    def test_voter_does_not_rely_on_a_peer_that_has_just_died(self):
        self.serve()
        self.fault("reboot n2")
        self.leave("n1")
        self.expect_wait_for_stop("n1")

    def test_owner_stops_in_a_minority_that_can_vote_nobody_down(self):
        self.serve(nodes=5, voters=["n0", "n1", "n2"], on_isolation="hold")
        self.fault("cut n0,n1")
        self.world.run(10)
        self.leave("n1")
        self.expect_wait_for_stop("n1")

    def test_voters_stay_after_giving_up_their_own_releases(self):
        self.serve(job=JOB | {"hook_timeout": 1000}, job_servers=["n1", "n2"])
        self.fault("fail-stop n1,n2/job.service")
        self.leave("n1", "n2")
        standbys = [self.world[id].running_node.parts.membership.own for id in ("n1", "n2")]
        self.world.run_until(lambda: all(is_exiting(own.record) for own in standbys), 60)
        self.expect_steps(0.02, "n0 -VIP")
        self.await_exit("n1", "n2")
        self.expect_no_reset(f"n0 -{DB}", f"n0 -{MOUNT}")

    def test_dead_owner_is_awaited_only_until_its_grant_expires(self):
        self.serve()
        self.leave("n2", then=1)
        self.fault("reboot n0")
        self.leave("n1")
        assert_that(self.await_exit("n1"), less_than(STOP))

    def test_owner_that_gives_up_its_stop_is_not_awaited(self):
        self.serve(hook_timeout=1000)
        self.fault(f"fail-stop n0/{DB}")
        self.world["n0"].running_node.parts.shutdown.policy = RetryPolicy.HOST_STOPPING
        self.leave("n0", "n1", "n2")
        self.await_exit("n0")
        assert_that(self.await_exit("n1", "n2"), less_than(AT_ONCE))

    def test_wait_is_limited(self):
        self.patch(voter_exit, "LIMIT", 10.0)
        self.serve()
        self.leave("n1", "n2")
        assert_that(self.await_exit("n1", "n2"), close_to(10, AT_ONCE))
        self.expect_logged("ip: exiting after 10 s, although n0 still needs this node")

    def test_process_with_a_duplicate_id_does_not_wait(self):
        self.serve()
        self.leave("n2", then=1)
        self.world["n1"].running_node.parts.reconciler.readiness.leave(Departure.DUPLICATE)
        self.leave("n1")
        assert_that(self.await_exit("n1"), less_than(AT_ONCE))
