"""Tests for `flip.monitoring.problems`."""

from __future__ import annotations

import copy
from typing import Any

from hamcrest import assert_that, contains_string, empty, equal_to, has_entries, starts_with
from twisted.trial.unittest import SynchronousTestCase

from flip.alarms import Alarm, AlarmCode
from flip.monitoring.problems import Severity, headline, severity, troubles
from tests.cli.test_status import MEMBER, STATUS
from tests.cluster.case import ONE, TWO, ClusterTestCase
from tests.matchers import all_of, contains_exactly, is_not
from tests.monitoring.test_status import ask


class ClusterTroubleTests(ClusterTestCase):
    """What real nodes answer, in virtual time."""

    def test_all_well(self) -> None:
        """Nothing to tell, on whichever node."""
        world = self.story()
        world.run(10)
        for id in ("flip", "flip2"):
            status = ask(world, id)
            assert_that(troubles(status), empty())
            line = "healthy: 3 of 3 nodes online, all 2 data points served"
            assert_that(headline(status, []), equal_to(line))

    def test_quorum_lost(self) -> None:
        """The last of three says that it takes nothing over, who is away, and what to type."""
        world = self.story()
        world["flip1"].kill()
        world["flip2"].kill()
        world.run(31)
        status = ask(world, "flip")
        found = troubles(status)
        assert_that([one.kind for one in found], equal_to(["no-quorum", "unserved"]))
        assert_that(severity(found), equal_to(Severity.CRITICAL))
        assert_that(
            headline(status, found),
            all_of(
                contains_string("1 of 3 nodes reachable including this one, 2 required"),
                contains_string("flip confirm-down flip1 flip2"),
            ),
        )
        assert_that(status["data"]["ip"], has_entries(points=2, unserved=[TWO], twice=[]))
        assert_that(found[1].text, equal_to(f"ip: no reachable node serves {TWO}"))
        assert_that(28 < status["members"]["flip1"]["unreached"] < 32)

    def test_confirmed_down(self) -> None:
        """When an operator has said who is off, nothing but that is left to tell."""
        world = self.story()
        world["flip1"].kill()
        world["flip2"].kill()
        world.run(10)
        node = world["flip"].node
        assert node is not None
        node.parts.membership.confirm_down(["flip1", "flip2"])
        world.run(10)
        found = troubles(ask(world, "flip"))
        assert_that({one.kind for one in found}, equal_to({"alarm"}))
        assert_that(severity(found), equal_to(Severity.WARNING))

    def test_one_down(self) -> None:
        """All data is served, and one more must not fail."""
        world = self.story()
        world["flip1"].kill()
        world.run(10)
        found, *risks = troubles(ask(world, "flip"))
        assert_that([one.code for one in risks], equal_to(["no-standby", "quorum-at-risk"]))
        text = "flip1 is down. If one more node fails, its resources cannot fail over"
        cure = "Start flip on flip1"
        assert_that(found, equal_to(("down", Severity.WARNING, text, cure, "node-down", "flip1")))
        plain = {"kind": "down", "severity": "warning", "text": text, "cure": cure}
        assert_that(
            ask(world, "flip")["troubles"][0],
            equal_to(plain | {"code": "node-down", "subject": "flip1"}),
        )

    def test_served_by_nobody(self) -> None:
        """A hook that fails everywhere leaves a data point without a server."""
        world = self.story()
        for id in ("flip", "flip1"):
            world[id].failing.add(("alive", ONE))
        world["flip"].kill()
        world.run(10)
        status = ask(world, "flip1")
        found = troubles(status)
        assert_that(found[0].text, equal_to(f"ip: no node serves {ONE}"))
        assert_that(found[0].severity, equal_to(Severity.CRITICAL))

    def test_taken_by_one_that_fails(self) -> None:
        """Who has said that it fails serves nothing by trying again: also an arbiter knows."""
        world = self.cluster()
        world["flip1"].failing.add(("alive", TWO))
        world.start()
        world.run(15)
        assert_that([one.code for one in troubles(ask(world, "flip2"))], equal_to(["no-standby"]))
        world["flip1"].failing.add(("alive", ONE))
        world["flip"].kill()
        world.run(10)
        text = f"ip: no node serves {TWO}, {ONE}"
        assert_that(troubles(ask(world, "flip2"))[0].text, equal_to(text))

    def test_start(self) -> None:
        """A node that has just started is no alarm, and one that stays alone is."""
        world = self.cluster()
        world.start("flip")
        world.run(1)
        assert_that([one.kind for one in troubles(ask(world, "flip"))], equal_to(["starting"]))
        world.run(20)
        assert_that(troubles(ask(world, "flip"))[0].kind, equal_to("no-quorum"))


class AnswerTroubleTests(SynchronousTestCase):
    """What the first version answers, without anything that came later."""

    def setUp(self) -> None:
        self.status: dict[str, Any] = copy.deepcopy(STATUS)
        self.status["members"]["flip2"] = dict(MEMBER)

    def test_rejected_and_unserved(self):
        """A rejected node that sees no owner is critical, and names the rejection."""
        self.status["active_alarms"] = [Alarm(AlarmCode.NODE_REJECTED, "refused").plain()]
        for unserved, expected in (([], Severity.WARNING), ([ONE], Severity.CRITICAL)):
            self.status["data"] = {"ip": {"points": 1, "unserved": unserved, "twice": []}}
            first = troubles(self.status)[0]
            assert_that((first.code, first.severity), equal_to(("node-rejected", expected)))

    def told(self) -> list[str]:
        return [str(one) for one in troubles(self.status)]

    def test_well(self) -> None:
        """It does not say what is served."""
        assert_that(self.told(), empty())
        line = "healthy: 3 of 3 nodes online"
        assert_that(headline(self.status, []), equal_to(line))

    def test_quorum_lost(self) -> None:
        """The last ack is the last that is known."""
        self.status["in_touch"] = self.status["settled"] = False
        self.status["health"] = 8
        for id in ("flip", "flip2"):
            self.status["members"][id] |= {"reachable": False, "last_ack": 31.0}
        assert_that(self.told(), contains_exactly(starts_with("no quorum: 1 of 3 nodes")))

    def test_unreached(self) -> None:
        """A member that is silent for a moment passes, unless it goes down."""
        self.status["members"]["flip2"] |= {"reachable": False, "last_ack": 2.2}
        assert_that(self.told(), equal_to(["flip2 has not responded to this node for 2 s"]))

    def test_stopped(self) -> None:
        """Whoever stopped a server knows it; that it was the last to spare is worth a word."""
        self.status["members"]["flip2"] |= {"state": "left", "reachable": None}
        assert_that(self.told(), contains_exactly(starts_with("flip2 was stopped. If one more")))
        self.status["members"] |= {"a": dict(MEMBER), "b": dict(MEMBER)}
        assert_that(self.told(), empty())

    def test_own(self) -> None:
        """What fails here, once: an alarm says it better."""
        ip = self.status["systems"]["ip"]
        ip["failed"] = {"192.168.0.3": "alive: exit status 1", "192.168.0.4": "the same"}
        text = "ip: a hook failed on this node for 192.168.0.3 (2 failing): alive: exit status 1"
        assert_that(self.told(), equal_to([f"{text}. Fix the hook, then run 'flip retry'"]))
        self.status["alarms"] = ["ip: alive kept failing here, so others serve its data"]
        assert_that(self.told(), equal_to(self.status["alarms"]))
        ip["check"] = {"fit": False, "for": 3.0, "reason": "refused"}
        assert_that(self.told()[0], contains_string("check is failing on this node: refused"))

    def test_codes_decide(self) -> None:
        """Severity and suppression follow from the code, whatever the message says."""
        alarms = [
            Alarm(AlarmCode.RELEASE_FAILED, "the hook said: may be served TWICE"),
            Alarm(AlarmCode.LEASE_EXPIRED, "x"),
            Alarm(AlarmCode.NODE_REMOVED, "y"),
        ]
        self.status |= {"in_touch": False, "active_alarms": [one.plain() for one in alarms]}
        found = [(one.code, one.severity) for one in troubles(self.status)]
        assert_that(
            found, equal_to([("lease-expired", 2), ("release-failed", 1), ("node-removed", 1)])
        )

    def test_outcast(self) -> None:
        """Who was taken out is not told to take all others for dead."""
        alarm = "this server was taken out of the cluster: stop it"
        self.status |= {"in_touch": False, "settled": False, "alarms": [alarm]}
        assert_that([one.text for one in troubles(self.status)], equal_to([alarm]))

    def test_worst_first(self) -> None:
        """What may destroy data goes before everything."""
        twice = "job: a may be served TWICE: its lease is over"
        self.status["alarms"] = ["no witness answers", twice]
        self.status["health"] = 2
        self.status["journal"]["error"] = "disk full"
        told = self.told()
        assert_that(told[0], equal_to(twice))
        assert_that(
            told[1:],
            contains_exactly(
                "no witness answers",
                is_not(contains_string("TWICE")),
                contains_string("slow (local health score 2; 0 is healthy)"),
            ),
        )
