"""`flip plan` against simulated nodes: it must name the owners that a real failure produces."""

from __future__ import annotations

import json
from pathlib import Path

from hamcrest import assert_that, contains_string, equal_to, not_

from flip.cli import committed
from flip.cluster.wire.eligibility import ExclusionCause
from flip.control import client
from flip.errors import ControlUnavailable, RequestRefused
from tests.simulated.oracles.eligibility import NoNeedlessMove
from tests.simulated.oracles.served import Served
from tests.simulated.scenarios.case import holdings, larger
from tests.simulated.scenarios.command_line_case import CommandLineCase
from tests.simulated.scenarios.witness_pair import OWNER, STANDBY, described
from tests.simulated.steps import cut_all
from tests.support.marks import first_tier

MARKS = [first_tier]

ASSUMED = "every other node is healthy"
LAST_RESORT = "only as a last resort"


class PlanCase(CommandLineCase):
    """The command runs on the host of n2."""

    def launch(self, description):
        super().launch(description)
        self.description = description
        self.patch(committed, "answering_sockets", lambda: [Path("n2")])

    def plan(self, line):
        self.out.seek(0)
        self.out.truncate()
        assert_that(self.flip("plan", "-c", self.write(), *line.split()), equal_to(0))
        return self.out.getvalue()

    def text(self, line):
        return " ".join(self.plan(line).split())


class PlanTests(PlanCase):
    def expect_truth(self, lost, **expected):
        planned = json.loads(self.plan(f"--json --down {lost}"))["ip"]
        for id in lost.split(","):
            self.world[id].reboot()
        self.world.run(30)
        assert_that({id: {*data} for id, data in planned.items()}, equal_to(holdings(self.world)))
        assert_that({id: data for id, data in planned.items() if data}, equal_to(expected))

    def test_drained_node_is_passed_over(self):
        self.start(1, type="failover")
        self.fault("drain n1", 1)
        assert_that(self.text("--down n0"), not_(contains_string(ASSUMED)))
        self.expect_truth("n0", n2=["d0"])

    def test_unhealthy_node_is_passed_over(self):
        self.start(1, type="failover", check={"run": "a"})
        self.world["n1"].faults.checks.fails.add("ip")
        self.world.run(10)
        self.expect_truth("n0", n2=["d0"])

    def test_demoted_node_is_passed_over(self):
        self.start(1, type="failover", check={"run": "a", "penalty": 5})
        self.world["n1"].faults.checks.fails.add("ip")
        self.world.run(10)
        self.expect_truth("n0", n2=["d0"])

    def test_paused_node_is_not_passed_over(self):
        self.start(1, type="failover", check={"run": "a"})
        self.request("n1", "pause")
        self.world["n1"].faults.checks.fails.add("ip")
        self.world.run(10)
        self.expect_truth("n0", n1=["d0"])

    def test_quarantined_node_is_passed_over(self):
        self.start(1, type="failover")
        self.fault("fail-hook n0/alive", 0)
        self.restart_node("n0")
        self.expect_truth("n1", n2=["d0"])

    def restart_node(self, id):
        self.world[id].reboot()
        self.world.run(10)
        self.world[id].start()
        self.world.run(20)

    def test_wait_for_failback_ends_with_the_present_owner(self):
        self.start(1, type="failover", failback="manual")
        self.restart_node("n0")
        assert_that(json.loads(self.plan("--json"))["ip"]["n1"], equal_to(["d0"]))
        self.expect_truth("n1", n0=["d0"])

    def test_node_that_is_already_down_gets_nothing(self):
        description = larger(5, 1)
        description["cluster"]["system"]["ip"]["type"] = "failover"
        self.launch(description)
        self.world["n1"].reboot()
        self.world.run(10)
        self.expect_truth("n0", n2=["d0"])

    def test_nothing_moves_without_quorum(self):
        self.start(3)
        assert_that(self.text("--down n0,n1"), contains_string("there would be no quorum"))
        self.expect_truth("n0,n1", n2=["d2"])

    def test_second_failure_starts_from_the_first(self):
        self.launch(larger(5, 5))
        self.fault("drain n4", 3)
        answer = json.loads(self.plan("--json --down n0 --then-down n1"))
        for id, stage in (("n0", "before"), ("n1", "after")):
            self.world[id].reboot()
            self.world.run(10)
            planned = {id: {*data} for id, data in answer[stage]["ip"].items()}
            assert_that(planned, equal_to(holdings(self.world)))

    def test_frozen_peer_delays_the_answer_but_gets_nothing(self):
        description = larger(5, 1)
        description["cluster"]["system"]["ip"]["type"] = "failover"
        self.launch(description)
        self.world["n1"].freeze()
        assert_that(json.loads(self.plan("--json --down n0"))["ip"]["n2"], equal_to(["d0"]))

    def test_assumption_is_stated_for_a_different_file(self):
        self.start(1)
        self.description = larger(3, 2)
        assert_that(self.text("--down n0"), contains_string(ASSUMED))
        self.plan("--json")
        assert_that(self.err.getvalue(), contains_string(ASSUMED))

    def test_file_only_asks_no_node(self):
        self.start(1)
        self.patch(client, "request", None)
        assert_that(self.text("--file-only"), contains_string(ASSUMED))

    def test_assumption_is_stated_if_the_node_is_too_old_or_hangs(self):
        self.start(1)
        for error in (RequestRefused("Unknown command 'plan'"), ControlUnavailable("No response")):

            def request(path, command, error=error, **fields):
                if command == "plan":
                    raise error
                return self.request(path, command, **fields)

            self.patch(client, "request", request)
            assert_that(self.text(""), contains_string(ASSUMED))
            assert_that(self.text(""), contains_string(str(error)))

    def test_assumption_is_stated_if_the_node_has_no_quorum(self):
        self.start(1)
        self.world["n0"].reboot()
        self.world["n1"].reboot()
        self.world.run(10)
        text = self.text("")
        assert_that(text, contains_string(ASSUMED))
        assert_that(text, contains_string("Note: n2 has no quorum, so nothing would move now"))
        assert_that(text, not_(contains_string("committed")))
        self.plan("--json")
        assert_that(self.err.getvalue(), contains_string("Note: n2 has no quorum"))

    def test_starting_node_does_not_predict(self):
        self.start(1)
        self.patch(type(self.world["n2"].node.parts.membership), "ready", False)
        assert_that(self.text(""), contains_string("Note: n2 is still starting"))

    def test_unreadable_revision_is_not_called_a_different_one(self):
        self.start(1)
        self.description = larger(3, 2)
        assert_that(self.flip("apply", self.write(), "--yes", "--socket", "n2"), equal_to(0))
        assert_that(self.text(""), contains_string("this command could not read"))

    def test_drained_next_owner_is_a_last_resort(self):
        self.start(1, type="failover")
        assert_that(self.text("--down n0"), not_(contains_string(LAST_RESORT)))
        self.fault("drain n1", 1)
        assert_that(self.text("--down n0"), not_(contains_string(LAST_RESORT)))
        self.fault("drain n2", 1)
        note = f"n0 down: ip: n1 would hold d0 {LAST_RESORT}: drained"
        assert_that(self.text("--down n0"), contains_string(note))
        self.expect_truth("n0", n1=["d0"])

    def fail_next_owners(self, **check):
        self.start(1, type="failover", check={"run": "a", **check})
        for id in ("n1", "n2"):
            self.world[id].faults.checks.fails.add("ip")
        self.world.run(10)

    def test_unhealthy_next_owner_is_a_last_resort(self):
        self.fail_next_owners()
        note = f"n1 would hold d0 {LAST_RESORT}: the health check is failing"
        assert_that(self.text("--down n0"), contains_string(note))
        self.plan("--json --down n0")
        assert_that(self.err.getvalue(), contains_string(note))
        self.expect_truth("n0", n1=["d0"])

    def test_demoted_next_owner_is_a_last_resort(self):
        self.fail_next_owners(penalty=5)
        assert_that(self.text("--down n0"), contains_string(f"{LAST_RESORT}: a failing check"))

    def test_node_that_waits_for_failback_is_no_last_resort(self):
        self.start(1, type="failover", failback="manual")
        self.fault("drain n2", 1)
        self.restart_node("n0")
        assert_that(self.text("--down n1"), not_(contains_string(LAST_RESORT)))

    def test_replica_beside_a_healthy_one_is_no_last_resort(self):
        self.start(2, type="replicate")
        self.world["n1"].node.parts.reconciler.eligibility.add(ExclusionCause.VANISHING, ["ip"])
        self.world.run(1)
        assert_that(json.loads(self.plan("--json"))["ip"]["n1"], equal_to(["d0", "d1"]))
        assert_that(self.text(""), not_(contains_string(LAST_RESORT)))

    def test_invalid_request_is_refused(self):
        self.start(1)
        for scenarios in (None, "n0", ["n0"], [[1]], [[]] * 4):
            self.assertRaises(RequestRefused, self.request, "n2", "plan", scenarios=scenarios)

    def test_witness_gives_the_survivor_of_a_pair_its_quorum(self):
        self.launch(larger(2, 2, witness={"ping": ["10.0.9.9"]}))
        self.patch(committed, "answering_sockets", lambda: [Path("n1")])
        assert_that(self.text("--down n0 --file-only"), not_(contains_string("quorum")))
        self.expect_truth("n0", n1=["d1", "d0"])

    def test_standby_database_gets_nothing(self):
        self.start(1, type="failover", check={"run": "a", "role": True})
        assert_that(self.text("--down n0"), contains_string("no node would serve d0"))
        self.expect_truth("n0")

    def test_exclusive_system_needs_its_voters(self):
        description = larger(5, 1)
        settings = {"type": "failover", "exclusive": True, "voters": ["n0", "n1", "n2"]}
        description["cluster"]["system"]["ip"] |= settings
        self.launch(description)
        assert_that(self.text("--down n0,n1"), contains_string("a majority of its voters"))
        self.expect_truth("n0,n1")


class LostGossipTests(PlanCase):
    """Both nodes of a pair are running, but each counts the other as down."""

    def setUp(self):
        super().setUp()
        # As in `PairCase`: these two assume that a partition also separates the clients.
        self.patch(Served, "stepped", lambda *_: None)
        self.patch(NoNeedlessMove, "hook_started", lambda *_: None)
        self.launch(described())
        self.world.network.arp_passes = True

    def text_on(self, id):
        self.patch(committed, "answering_sockets", lambda: [Path(id)])
        return self.text("")

    def test_both_nodes_say_that_the_peer_is_running(self):
        cut_all(self.world)
        self.world.run(10)
        for id, peer in ((OWNER, STANDBY), (STANDBY, OWNER)):
            assert_that(self.text_on(id), contains_string(f"counts {peer} as down, but it is"))
        assert_that(self.text_on(STANDBY), contains_string(f"ip: {OWNER} serves 192.0.2.10"))
        assert_that(self.text_on(OWNER), not_(contains_string("serves")))

    def test_failed_peer_needs_no_note(self):
        self.world[OWNER].reboot()
        self.world.run(10)
        assert_that(self.text_on(STANDBY), not_(contains_string("Note:")))
