"""`flip move` to a node that waits for failback."""

from __future__ import annotations

import json

from twisted.internet.task import deferLater

from tests.simulated.scenarios.case import CHECK, larger
from tests.simulated.scenarios.command_line_case import NOT_SERVED, CommandLineCase
from tests.support.marks import first_tier

MARKS = [first_tier]  # guarantees


class ManualFailbackTests(CommandLineCase):
    def start_returned(self, data=1, type="failover", **settings):
        """Start the systems "ip" and "wk", in both of which n0 waits for failback."""
        description = larger(3, data)
        systems = description["cluster"]["system"]
        systems["ip"] |= {"type": type, "failback": "manual", **settings}
        systems["wk"] = systems["ip"] | {"data": ["w0"]}
        for server in description["servers"].values():
            server["systems"] = ["ip", "wk"]
        self.launch(description)
        self.reboot()

    def reboot(self):
        self.world["n0"].reboot()
        self.world.run(6)
        self.world["n0"].start()
        self.world.run(8)
        self.assertEqual(self.standing("ip"), "returned")

    def standing(self, system):
        return self.request("n0", "status")["systems"][system]["standing"]

    def delay_activation(self, id):
        host = self.consensus(self.world, id)._applier._host
        clock = self.world[id].node.parts.clock
        follow = host.follow

        async def follow_late(revision):
            await deferLater(clock, 1)
            await follow(revision)

        self.patch(host, "follow", follow_late)

    def expect_failback(self, datum):
        """Assert that the preview and the hooks show one handover to n0, and nothing else."""
        began = self.world.now
        printed = len(self.out.getvalue())
        self.assertEqual(self.on("n2", f"move {datum} n0 --dry-run --json"), 0, self.err.getvalue())
        preview = json.loads(self.out.getvalue()[printed:])
        self.assertEqual(
            [(move["datum"], move["target"]) for move in preview["moves"]], [(datum, "n0")]
        )
        (release,) = preview["releases"]
        self.assertEqual(self.standing("ip"), "returned")
        self.assertEqual(self.on("n2", f"move {datum} n0"), 0, self.err.getvalue())
        self.world.run(3)
        handover = {(release["node"], "down", datum), ("n0", "alive", datum)}
        self.assertEqual({hook[:3] for hook in self.hooks_since(began)}, handover)
        self.assertEqual(self.standing("wk"), "returned")

    def test_failover_system_fails_back_even_if_the_file_already_prefers_the_target(self):
        self.start_returned(exclusive=True)
        self.world.run(30)
        self.expect_failback("d0")
        self.reboot()
        self.world.run(30)
        self.delay_activation("n0")
        self.expect_failback("d0")
        self.assertEqual(self.on("n2", "revert --yes"), 0, self.err.getvalue())

    def test_move_ends_flap_damping_and_its_alarm(self):
        description = larger(3, 1)
        description["cluster"]["system"]["ip"] |= {"type": "failover", "check": CHECK}
        self.launch(description)
        for failing in ({"ip"}, set()) * 5:
            self.world["n0"].faults.checks.fails = failing
            self.world.fault("a check changes")
            self.world.run(3)
        self.assertEqual(self.standing("ip"), "returned")
        self.assertEqual(self.on("n2", "move d0 n0"), 0, self.err.getvalue())
        self.world.run(3)
        self.assertEqual(self.request("n0", "status")["troubles"], [])

    def test_only_the_named_shard_moves_whichever_node_is_late(self):
        for datum, late in (("d0", "n1"), ("d3", "n0"), ("d1", "n0")):
            self.start_returned(data=9, type="shard")
            self.delay_activation(late)
            self.expect_failback(datum)

    def test_shard_makes_no_detour_over_an_idle_node_while_the_target_is_late(self):
        self.start_returned(data=3, type="shard")
        for datum in ("d0", "d1", "d2"):
            self.assertEqual(self.on("n2", f"move {datum} n1"), 0)
        self.world.run(3)
        self.delay_activation("n0")
        self.expect_failback("d2")

    def test_target_never_publishes_the_new_placement_with_the_old_wait(self):
        self.start_returned()
        membership = self.world["n0"].node.parts.membership
        former = membership.own.record.config_digest
        records = []
        membership.roster.subscribe(lambda change: records.append(membership.own.record))
        self.expect_failback("d0")
        waits = {record.ineligible for record in records if record.config_digest != former}
        self.assertEqual(waits, {("wk",)})

    def test_owner_keeps_serving_if_the_target_misses_the_move_and_returns_later(self):
        self.start_returned(order=["n0"])
        self.assertEqual(self.on("n2", "move wk n1"), 0)
        self.outdate("n0")
        began = self.world.now
        self.world.schedule(3, self.world["n0"].reboot)
        self.assertEqual(self.on("n2", "move ip n0"), NOT_SERVED)
        self.world["n0"].start()
        self.world.run(8)
        self.assertEqual(self.standing("ip"), "returned")
        self.assertEqual({hook for hook in self.hooks_since(began) if hook[0] != "n0"}, set())

    def test_move_ends_only_the_wait_that_it_was_committed_for(self):
        self.start_returned(check={"run": "a"})
        self.expect_failback("d0")
        self.world.run(10)
        self.fault("fail-check n0/ip", 10)
        self.world["n0"].faults.checks.fails.clear()
        self.world.run(10)
        self.assertEqual(self.on("n2", "move wk n2"), 0)
        self.assertEqual(self.standing("ip"), "returned")
        config = self.world["n0"].node.parts.config
        (failback,) = config.failbacks
        self.assertFalse(config.fails_back("ip", "n0", failback.incarnation + 1, active=0))

    def test_returned_target_that_is_drained_or_demoted_is_refused(self):
        self.start_returned(check=[{"name": "a", "run": "a", "penalty": 5}])
        self.on("n0", "drain wk")
        self.fault("fail-check n0/ip", 10)
        for system, reason in (("wk", "is drained"), ("ip", "penalty of 5")):
            self.assertEqual(self.on("n2", f"move {system} n0"), 1)
            self.assertIn(reason, self.err.getvalue())
