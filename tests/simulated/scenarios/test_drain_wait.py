"""`flip drain --wait` against simulated nodes."""

from __future__ import annotations

from collections import defaultdict

from flip.base.alarms import AlarmCode
from flip.cluster.wire.eligibility import ExclusionCause
from flip.cluster.wire.impairments import Defects
from flip.control import client
from flip.errors import HookFailed, RequestRefused
from flip.monitoring.reports import impairments
from flip.simulation.distributions import Uniform
from tests.simulated.scenarios.case import holdings, larger
from tests.simulated.scenarios.command_line_case import NOT_SERVED, UNKNOWN, CommandLineCase
from tests.unit.node.reconfiguration.case import renamed

DATA = {f"d{number}" for number in range(6)}


class DrainWaitTests(CommandLineCase):
    def drain(self, status, text="", line="drain --wait", during=None):
        """Run the command on n0; call `during` once, when it has waited for a second."""
        actions = [during] if during else []

        def request(path, command, **fields):
            if actions and fields.get("waited", 0) > 1:
                actions.pop()()
            return self.request(path, command, **fields)

        self.patch(client, "request", request)
        self.assertEqual(self.on("n0", line), status, self.out.getvalue() + self.err.getvalue())
        self.assertIn(text, self.err.getvalue())
        self.assertEqual(actions, [])
        if status == 0:
            held = holdings(self.world)
            self.assertEqual((held["n0"], held["n1"] | held["n2"]), (set(), DATA))

    def test_success_awaits_the_release_and_the_acquisition(self):
        for settings in ({}, {"type": "failover"}, {"type": "replicate"}, {"exclusive": True}):
            self.start(**settings)
            self.fault("slow-hook n0/down", 0)
            self.fault("slow-hook n1,n2/alive", 0)
            self.drain(0)
            self.drain(0, line="drain ip --wait")

    def test_long_drain_that_advances_is_awaited(self):
        self.start(type="failover", hook_concurrency=1)
        self.fault("slow-hook n0/down", 0)
        self.drain(0)

    def test_drain_outlasts_a_rename_of_the_system(self):
        file = larger(3, len(DATA))
        self.launch(file)
        self.world["n0"].hooks.duration = Uniform(3, 3)
        self.request("n0", "drain")
        self.request("n1", "apply", file=renamed(file), force=True, timeout=120)
        self.world.run(1)
        for system in (None, "ip"):
            progress = self.request("n0", "drain-progress", system=system, waited=1)
            self.assertIn("this node to release", progress["text"])
        self.assertEqual(self.on("n0", "drain --wait"), 0, self.err.getvalue())

    def test_arbiter_has_nothing_to_wait_for(self):
        description = larger(3, 6)
        del description["servers"]["n0"]["systems"]
        self.launch(description)
        self.drain(0)

    def test_last_resort_fails(self):
        for type in ("shard", "replicate"):
            self.start(type=type)
            self.fault("drain n1,n2")
            self.drain(NOT_SERVED, "no other node is eligible")

    def test_handover_to_a_drained_node_fails_and_names_it(self):
        for type in ("failover", "shard", "replicate"):
            self.start(type=type)
            self.fault("drain n0")
            self.fault("kill n2", 15)
            self.assertEqual(self.on("n1", "drain --wait"), NOT_SERVED, type)
            last_error = self.err.getvalue().splitlines()[-2]
            self.assertIn("n0 is drained", last_error)
            self.assertIn("'flip undrain'", last_error)

    def test_drained_node_that_would_not_take_over_is_named_too(self):
        self.start(type="failover")
        self.fault("drain n1,n2")
        self.drain(NOT_SERVED, "n1, n2 are drained")

    def test_drained_peer_is_no_obstacle_beside_one_that_waits_for_failback(self):
        self.start(type="failover", failback="manual")
        self.fault("drain n1")
        self.fault("restart n2", 30)
        peer = self.request("n0", "status")["members"]["n2"]
        self.assertEqual(peer["systems"]["ip"]["standing"], "returned")
        self.drain(0)
        self.assertEqual(holdings(self.world)["n2"], DATA)

    def test_peer_with_a_host_setting_counts_as_drained_only_if_it_is(self):
        self.start(type="failover")
        for id in ("n1", "n2"):
            reconciler = self.world[id].node.parts.reconciler
            reconciler.eligibility.add(ExclusionCause.SETTING, ["ip"])
        self.fault("drain n2")
        self.drain(NOT_SERVED, "because n2 is drained")

    def test_slow_release_by_a_drained_peer_is_awaited(self):
        self.start()
        self.world["n1"].hooks.duration = Uniform(9, 9)
        self.on("n1", "drain")
        self.drain(0)
        self.assertEqual(holdings(self.world)["n2"], DATA)

    def test_every_blocked_or_unfinished_system_is_named(self):
        description = larger(3, 6)
        systems = description["cluster"]["system"]
        systems["wk"] = systems["ip"] | {"data": ["w0"]}
        for server in description["servers"].values():
            server["systems"] = ["ip", "wk"]
        self.launch(description)
        self.fault("drain n1,n2")
        self.drain(NOT_SERVED, "eligible for ip")
        self.assertIn("eligible for wk", self.err.getvalue())
        self.launch(description)
        for id in ("n1", "n2"):
            self.on(id, "drain wk")
            self.world[id].hooks.duration = Uniform(9, 9)
        self.drain(NOT_SERVED, "); the handover of ip has not finished")

    def test_only_a_paused_owner_is_reported_as_unverified(self):
        self.start(type="failover")
        for id in ("n0", "n2", "n1"):
            self.assertNotIn("not verified", self.out.getvalue())
            self.on(id, "pause")
            self.world.run(3)
            self.drain(0)
        self.assertIn("not verified, because of a pause on n1 (", self.out.getvalue())

    def test_message_names_the_system_if_only_one_is_affected(self):
        self.start()
        for command in ("drain", "undrain"):
            for system, text in (("ip", "drained for ip;"), ("", "drained;")):
                self.on("n0", f"{command} {system}")
                self.assertIn(text, self.out.getvalue().splitlines()[-1])

    def test_obstacle_may_clear_at_once(self):
        self.start()
        for id in ("n1", "n2"):
            self.on(id, "drain")
        self.world.run(5)
        self.drain(0, during=lambda: self.on("n1", "undrain"))

    def test_failing_release_fails(self):
        self.start()
        self.fault("fail-hook n0/down", 0)
        self.drain(NOT_SERVED, "is failing")

    def test_error_of_a_failing_release_ends_with_one_full_stop(self):
        self.start()
        self.fault("fail-hook n0/down", 0)
        self.patch(HookFailed, "__str__", lambda error: "Refused.")
        self.patch(HookFailed, "details", "Refused.")
        self.drain(NOT_SERVED, "Refused.\n")

    def test_failing_acquisitions_fail(self):
        self.start()
        self.fault("fail-hook n1,n2/alive", 0)
        self.drain(NOT_SERVED)

    def test_resources_that_no_node_serves_end_the_wait(self):
        self.start(check={"run": "a"}, all_unfit="release")
        self.fault("fail-check n0,n1,n2", 15)
        self.drain(NOT_SERVED, "without progress")

    def test_replicas_that_are_held_but_missing_do_not_count(self):
        self.start(type="replicate")
        self.fault("drain n0")
        for id in ("n1", "n2"):
            self.world[id].node.parts.reconciler.systems["ip"].holdings[
                "d0"
            ].verification.missing = True
        self.world.run(5)
        self.drain(NOT_SERVED, "to serve d0")

    def test_address_that_is_left_here_or_unanswered_there_is_no_success(self):
        for id, defect in (("n0", "stray"), ("n1", "unanswered")):
            self.start()
            found = Defects(**{defect: frozenset({("ip", "d1")})})
            defects = defaultdict(Defects, {id: found})
            self.patch(impairments, "_defects", lambda node, by=defects: by[node.config.id])
            self.world.run(5)
            self.drain(NOT_SERVED, "d1")

    def test_primary_cannot_be_drained_but_a_standby_can(self):
        for primary, status in (("n0", NOT_SERVED), ("n1", 0)):
            description = larger(3, 6)
            role = {"type": "failover", "check": {"run": "a", "role": True}}
            description["cluster"]["system"]["ip"] |= role
            self.launch(description)
            self.fault("demote n0,n1,n2", 15)
            self.fault(f"promote {primary}", 15)
            self.drain(status, "switch the service over" if status else "")

    def test_on_release_is_awaited(self):
        self.start(on_release="release")
        self.world.run(10)
        self.world["n0"].hooks.duration = Uniform(3, 3)
        self.drain(0)
        self.assertTrue(self.world["n0"].node.parts.state_hooks.idle)

    def test_failed_notify_script_is_no_success(self):
        self.start()
        self.world["n0"].node.parts.alarms.set(AlarmCode.NOTIFY_SCRIPT_FAILED, "exit 1", "ip")
        self.drain(NOT_SERVED, "exit 1")

    def test_partition_makes_the_result_unknown_even_before_it_is_detected(self):
        for type in ("shard", "replicate"):
            self.start(type=type)
            self.fault("cut n0", 0.01)
            self.drain(UNKNOWN, "no quorum")

    def test_partition_also_ends_the_wait_for_a_move(self):
        self.start()
        self.fault("slow-hook n1/alive", 0)
        self.drain(UNKNOWN, "no quorum", "move d0 n1", lambda: self.fault("cut n0", 0))

    def test_wait_outlasts_a_restart(self):
        for kind in ("restart", "upgrade"):
            self.start()
            self.fault("slow-hook n1,n2/alive", 0)
            self.drain(0, during=lambda kind=kind: self.fault(f"{kind} n0", 0))

    def test_death_makes_the_result_unknown(self):
        self.start()
        self.fault("slow-hook n0/down", 0)
        self.drain(UNKNOWN, "not running", during=self.world["n0"].reboot)

    def test_undrain_fails_the_wait(self):
        self.start()
        self.fault("slow-hook n0/down", 0)
        self.drain(NOT_SERVED, "undrained", during=lambda: self.on("n0", "undrain"))

    def test_older_daemon_makes_the_result_unknown(self):
        def request(path, command, **fields):
            if command != "drain":
                raise RequestRefused(f"Unknown command {command!r}")
            return True

        self.patch(client, "request", request)
        self.assertEqual(self.on("n0", "drain --wait"), UNKNOWN)

    def test_invalid_time_is_refused(self):
        self.start()
        for waited in ("1", None, -1, float("nan"), 10**400):
            self.assertRaises(RequestRefused, self.request, "n0", "drain-progress", waited=waited)
