"""Tests for `flip.monitoring.assessment.problems`."""

from __future__ import annotations

import copy
from typing import Any

from hamcrest import (
    assert_that,
    contains_string,
    empty,
    ends_with,
    equal_to,
    has_entries,
    string_contains_in_order,
)
from twisted.logger import capturedLogs, formatEvent
from twisted.trial.unittest import SynchronousTestCase

from flip.base.alarms import AlarmCode, Severity
from flip.base.raised_alarm import Alarm
from flip.monitoring.assessment.headline import headline
from flip.monitoring.assessment.problems import find_problems
from flip.monitoring.reports.status import health
from flip.simulation.world import World
from tests.simulated.scenarios.case import ONE, TWO, ClusterTestCase
from tests.support.matchers import all_of, contains_exactly, is_not
from tests.unit.cli.statuses import MEMBER, STATUS, failing_check, served, worst_severity
from tests.unit.monitoring.statuses import ask


def problems_of(world: World, id: str) -> list[Alarm]:
    return health(world[id].running_node.parts).problems


def kinds(problems: list[Alarm]) -> list[str]:
    return [problem.code.traits.trouble_kind for problem in problems]


class ClusterProblemTests(ClusterTestCase):
    """The problems that real nodes report, in virtual time."""

    def test_healthy_cluster_reports_no_problems(self) -> None:
        world = self.example_cluster()
        world.run(10)
        for id in ("flip", "flip2"):
            status = ask(world, id)
            assert_that(problems_of(world, id), empty())
            line = "healthy: 3 of 3 nodes online, all 2 data points served"
            assert_that(status["headline"], equal_to(line))

    def test_quorum_loss_is_critical_and_suggests_confirm_down(self) -> None:
        world = self.example_cluster()
        world["flip1"].kill()
        world["flip2"].kill()
        world.run(31)
        status = ask(world, "flip")
        found = problems_of(world, "flip")
        assert_that(kinds(found), equal_to(["no-quorum", "unserved"]))
        assert_that(worst_severity(status), equal_to(Severity.CRITICAL))
        assert_that(
            status["headline"],
            all_of(
                string_contains_in_order("1 of 3", "2 required"),
                contains_string("flip confirm-down flip1 flip2"),
            ),
        )
        assert_that(status["data"]["ip"], has_entries(points=2, unserved=[TWO], twice=[]))
        assert_that(found[1].message, equal_to(f"ip: no reachable node serves {TWO}"))
        assert_that(28 < status["members"]["flip1"]["unreached"] < 32)

    def test_firewall_is_suspected_only_for_a_peer_that_this_run_has_not_seen(self) -> None:
        world = self.cluster()
        world["flip"].start()
        with capturedLogs() as logs:
            world.run(30)
        ports = {id: server.port for id, server in world["flip"].node.config.servers.items()}
        problem = problems_of(world, "flip")[0]
        assert_that(problem.code, equal_to("no-quorum"))
        hint = (
            "since it started; if flip runs there",
            "firewall",
            str(ports["flip2"]),
            "confirm-down",
        )
        assert_that(problem.remedy, string_contains_in_order(*hint))
        lines = [line for line in map(formatEvent, logs) if "firewall" in line]
        expected = [
            string_contains_in_order(id, hint[0], str(ports[id])) for id in ("flip1", "flip2")
        ]
        assert_that(sorted(lines), contains_exactly(*expected))

        world["flip1"].start()
        world.run(30)
        problem = problems_of(world, "flip")[0]
        assert_that(problem.code, equal_to("node-down"))
        assert_that(problem.remedy, string_contains_in_order("flip2", *hint[:3]))

        world["flip2"].start()
        world.run(10)
        world["flip1"].kill()
        world["flip2"].kill()
        world.run(30)
        assert_that(problems_of(world, "flip")[0].remedy, is_not(contains_string("firewall")))

    def test_revoked_key_replaces_the_advice_to_confirm_peers_down(self) -> None:
        world = self.example_cluster()
        world["flip1"].kill()
        world["flip2"].kill()
        world.run(15)
        status = ask(world, "flip")
        alarms = [Alarm(AlarmCode.KEY_REVOKED, "revoked")]
        codes = [problem.code for problem in find_problems(status, alarms, risks=())]
        assert_that(codes, equal_to(["key-revoked"]))

    def test_only_warnings_remain_after_confirm_down(self) -> None:
        world = self.example_cluster()
        world["flip1"].kill()
        world["flip2"].kill()
        world.run(10)
        node = world["flip"].node
        assert node is not None
        node.parts.membership.confirm_down(["flip1", "flip2"])
        world.run(10)
        found = problems_of(world, "flip")
        assert_that(set(kinds(found)), equal_to({"alarm"}))
        assert_that(worst_severity(ask(world, "flip")), equal_to(Severity.WARNING))

    def test_one_node_down_is_a_warning_with_its_risks(self) -> None:
        world = self.example_cluster()
        world["flip1"].kill()
        world.run(10)
        found, *risks = problems_of(world, "flip")
        assert_that([one.code for one in risks], equal_to(["no-standby", "quorum-at-risk"]))
        text = "flip1 is down. If one more node fails, its resources cannot fail over"
        remedy = "Start flip on flip1"
        assert_that(
            found, equal_to(Alarm(AlarmCode.NODE_DOWN, text, action=remedy, nodes=("flip1",)))
        )
        plain = {"kind": "down", "severity": "warning", "text": text, "cure": remedy}
        assert_that(
            ask(world, "flip")["troubles"][0],
            equal_to(plain | {"code": "node-down", "subject": "flip1"}),
        )

    def test_hook_that_fails_everywhere_is_critical(self) -> None:
        world = self.example_cluster()
        for id in ("flip", "flip1"):
            world[id].faults.failing_hooks.add(("alive", ONE))
        world["flip"].kill()
        world.run(10)
        status = ask(world, "flip1")
        found = problems_of(world, "flip1")
        assert_that((found[0].code, found[0].subject), equal_to(("unserved", "ip")))
        assert_that(status["data"]["ip"]["unserved"], equal_to([ONE]))
        assert_that(
            found[0].message, ends_with(f"{ONE}; a start or stop has failed on flip1; flip is down")
        )
        assert_that(found[0].severity, equal_to(Severity.CRITICAL))

    def test_retries_of_a_failing_node_do_not_count_as_serving(self) -> None:
        """The arbiter reports this too."""
        world = self.cluster()
        world["flip1"].faults.failing_hooks.add(("alive", TWO))
        world.start()
        world.run(15)
        assert_that([one.code for one in problems_of(world, "flip2")], equal_to(["no-standby"]))
        world["flip1"].faults.failing_hooks.add(("alive", ONE))
        world["flip"].kill()
        world.run(10)
        status = ask(world, "flip2")
        first = problems_of(world, "flip2")[0]
        assert_that((first.code, first.subject), equal_to(("unserved", "ip")))
        assert_that(status["data"]["ip"]["unserved"], equal_to([TWO, ONE]))
        assert_that(first.message, contains_string(f"no node serves {TWO}, {ONE};"))

    def test_lone_node_reports_starting_and_later_no_quorum(self) -> None:
        world = self.cluster()
        world.start("flip")
        world.run(1)
        assert_that(kinds(problems_of(world, "flip")), equal_to(["starting"]))
        world.run(20)
        assert_that(kinds(problems_of(world, "flip"))[0], equal_to("no-quorum"))


class DocumentProblemTests(SynchronousTestCase):
    """Problems derived from a handwritten status."""

    def setUp(self) -> None:
        self.status: dict[str, Any] = copy.deepcopy(STATUS)
        self.status["members"]["flip2"] = dict(MEMBER)
        self.alarms: list[Alarm] = []

    def problems(self) -> list[Alarm]:
        return find_problems(self.status, self.alarms, risks=())

    def test_rejected_node_is_critical_only_if_data_is_unserved(self):
        self.alarms = [Alarm(AlarmCode.NODE_REJECTED, "refused")]
        for unserved, expected in (([], Severity.WARNING), ([ONE], Severity.CRITICAL)):
            self.status["data"] = {"ip": served(1) | {"unserved": unserved}}
            first = self.problems()[0]
            assert_that((first.code, first.severity), equal_to(("node-rejected", expected)))

    def lines(self) -> list[str]:
        return [str(one) for one in self.problems()]

    def test_healthy_headline_omits_data_points(self) -> None:
        assert_that(self.lines(), empty())
        line = "healthy: 3 of 3 nodes online"
        assert_that(headline(self.status), equal_to(line))

    def test_quorum_loss_suppresses_the_problems_that_follow_from_it(self) -> None:
        self.status["in_touch"] = self.status["settled"] = False
        self.status["health"] = 8
        for id in ("flip", "flip2"):
            self.status["members"][id] |= {"reachable": False, "last_ack": 31.0}
        (problem,) = self.problems()
        assert_that(problem.code, equal_to("no-quorum"))
        assert_that(problem.message, contains_string("1 of 3"))

    def test_unreachable_peer_is_reported_with_the_time_since_the_last_contact(self) -> None:
        self.status["members"]["flip2"] |= {"reachable": False, "unreached": 2.2}
        (problem,) = self.problems()
        assert_that((problem.code, problem.subject), equal_to(("node-unreachable", "flip2")))
        assert_that(str(problem), string_contains_in_order("flip2", " 2 s"))

    def test_stopped_peer_is_reported_only_if_no_spare_remains(self) -> None:
        self.status["members"]["flip2"] |= {"state": "left", "reachable": None}
        (problem,) = self.problems()
        assert_that((problem.code, problem.subject), equal_to(("node-stopped", "flip2")))
        assert_that(problem.message, contains_string("one more"))
        self.status["members"] |= {"a": dict(MEMBER), "b": dict(MEMBER)}
        assert_that(self.lines(), empty())

    def test_hook_failure_is_reported_unless_an_alarm_covers_it(self) -> None:
        ip = self.status["systems"]["ip"]
        ip["failed"] = {"192.168.0.3": "alive: exit status 1", "192.168.0.4": "the same"}
        (problem,) = self.problems()
        assert_that(
            (problem.code, problem.remedy), equal_to(("hook-failed", AlarmCode.HOOK_FAILED.remedy))
        )
        assert_that(
            problem.message,
            string_contains_in_order("ip", "192.168.0.3", "(2 ", "alive: exit status 1"),
        )
        self.alarms = [Alarm(AlarmCode.QUARANTINED, "ip: alive kept failing", "ip")]
        assert_that(self.lines(), equal_to([*map(str, self.alarms)]))
        ip["checks"] = [failing_check()]
        problem = self.problems()[0]
        assert_that(problem.code, equal_to("check-failed"))
        assert_that(problem.message, contains_string("refused"))

    def test_severity_and_suppression_follow_the_code_not_the_message(self) -> None:
        self.alarms = [
            Alarm(AlarmCode.RELEASE_FAILED, "the hook said: may be served TWICE"),
            Alarm(AlarmCode.LEASE_EXPIRED, "x"),
            Alarm(AlarmCode.NODE_REMOVED, "y"),
        ]
        self.status["in_touch"] = False
        found = [(one.code, one.severity) for one in self.problems()]
        assert_that(
            found, equal_to([("lease-expired", 2), ("node-removed", 1), ("release-failed", 1)])
        )

    def test_removed_node_does_not_report_quorum_loss(self) -> None:
        """The remedy for quorum loss would be to confirm all peers down."""
        alarm = "this server was taken out of the cluster: stop it"
        self.status |= {"in_touch": False, "settled": False}
        self.alarms = [Alarm(AlarmCode.NODE_REMOVED, alarm)]
        assert_that([one.message for one in self.problems()], equal_to([alarm]))

    def test_possible_split_brain_is_listed_first(self) -> None:
        twice = "job: a may be served TWICE: its lease is over"
        self.alarms = [
            Alarm(AlarmCode.HOOK_FAILED, "a hook has failed"),
            Alarm(AlarmCode.LEASE_EXPIRED, twice),
        ]
        self.status["health"] = 2
        assert_that(
            self.lines(),
            contains_exactly(
                contains_string(twice),
                contains_string("a hook has failed"),
                contains_string("slow (local health score 2; 0 is healthy)"),
            ),
        )
