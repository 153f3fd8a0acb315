"""Tests for `flip.monitoring.reports.status`, on real nodes in virtual time."""

from __future__ import annotations

import time

from hamcrest import (
    assert_that,
    contains_exactly,
    contains_string,
    empty,
    equal_to,
    has_key,
    less_than,
    none,
)

from flip.cluster.journal.grant_store import STUCK
from flip.cluster.journal.writer import RETRY
from flip.cluster.wire.eligibility import ExclusionCause
from tests.simulated.scenarios.case import ONE, TWO, ClusterTestCase, larger, system
from tests.support.matchers import all_of, has_entries, has_item
from tests.unit.monitoring.statuses import alarm_codes, ask


class ContractTests(ClusterTestCase):
    """The fields that scripts rely on."""

    def test_every_node_reports_the_documented_fields(self) -> None:
        world = self.example_cluster()
        world.run(1)
        for id, held in (("flip", [ONE]), ("flip1", [TWO])):
            answer = ask(world, id)
            assert_that(answer, has_entries(id=id, in_touch=True, quorum=2, alarms=[]))
            node = world[id].node
            assert node is not None
            incarnation = node.parts.membership.own.record.incarnation
            assert_that(answer["incarnation"], equal_to(incarnation))
            assert_that(
                answer["systems"]["ip"], has_entries(wanted=held, held=held, failed={}, waiting={})
            )
        assert_that(ask(world, "flip2")["systems"], empty())
        for asked in ("flip1", "flip2"):
            answer = ask(world, asked)
            for id, held in (("flip", [ONE]), ("flip1", [TWO])):
                member = answer["members"][id]
                assert_that(member, has_entries(state="alive", votes=[], status="active"))
                assert_that(member["systems"]["ip"], has_entries(held=held, eligible=True))
            assert_that(answer["members"]["flip2"], has_entries(state="alive", systems={}))

    def test_group_is_listed_by_id_with_its_members(self) -> None:
        group = {"id": "web", "members": [TWO, "192.168.0.3"], "prefer": "flip1"}
        world = self.cluster(system(data=[group, ONE]))
        world.start()
        world.run_until(lambda: ask(world, "flip1")["systems"]["ip"]["held"] == ["web"], 12)
        answer = ask(world, "flip1")["systems"]["ip"]
        assert_that(answer, has_entries(groups={"web": [TWO, "192.168.0.3"]}, wanted=["web"]))

    def test_lone_starting_node_reports_joining_and_unknown_peers(self) -> None:
        world = self.cluster()
        world.start("flip")
        world.run(0.1)
        answer = ask(world, "flip")
        assert_that(answer, has_entries(in_touch=False, settled=False, status="joining"))
        assert_that(
            answer["members"]["flip1"],
            has_entries(state="alive", status=None, last_ack=None, config="unknown"),
        )
        waiting = contains_string("no quorum")
        assert_that(answer["systems"]["ip"]["waiting"], has_entries({ONE: waiting}))

    def test_down_peer_is_reported_with_its_voters(self) -> None:
        world = self.example_cluster()
        world["flip1"].kill()
        world.run(10)
        for id in ("flip", "flip2"):
            answer = ask(world, id)
            assert_that(answer["members"]["flip1"], has_entries(state="down"))
            assert_that(answer["members"]["flip1"]["votes"], equal_to(["flip", "flip2"]))
        assert_that(sorted(ask(world, "flip")["systems"]["ip"]["held"]), equal_to([ONE, TWO]))
        kinds = [event["kind"] for event in ask(world, "flip")["events"]]
        assert_that(kinds, all_of(has_item("probably-down"), has_item("down")))

    def test_last_ack_is_an_age_in_seconds(self) -> None:
        world = self.example_cluster()
        world.run(20)
        members = ask(world, "flip")["members"]
        assert_that(members["flip"]["last_ack"], equal_to(0))
        assert_that(members["flip1"]["last_ack"], less_than(3.0))


class ProblemTests(ClusterTestCase):
    """Conditions that need an operator."""

    def test_failed_alive_hook_is_reported_with_its_reason(self) -> None:
        world = self.example_cluster()
        world["flip"].faults.failing_hooks.add(("alive", TWO))
        world["flip1"].kill()
        world.run(4)
        assert_that(
            ask(world, "flip")["systems"]["ip"]["failed"],
            has_entries({TWO: "alive: (exit status 1)"}),
        )

    def test_unreachable_witness_is_reported_and_raises_an_alarm(self) -> None:
        gateway = "10.0.0.254"
        world = self.cluster({**system(), "witness": {"ping": [gateway]}})
        world.start()
        world.run(5)
        found = ask(world, "flip")
        assert_that(found["witness"], has_entries(reached=True, trouble=None))
        assert_that(found["witness"]["answered"][gateway], less_than(1.0))
        assert_that(found["alarms"], empty())
        world.network.cut([gateway], world.addresses("flip"))
        world.run(5)
        found = ask(world, "flip")
        assert_that(found["witness"]["reached"], equal_to(False))
        assert_that(found["active_alarms"], has_item(has_entries(code="witness-unreachable")))
        assert_that(found["in_touch"], equal_to(True))

    def test_witness_is_null_if_none_is_configured(self) -> None:
        assert_that(ask(self.example_cluster(), "flip")["witness"], equal_to(None))

    def test_quarantined_node_reports_the_data_point_and_the_reason(self) -> None:
        world = self.cluster()
        world["flip1"].faults.failing_hooks.add(("alive", TWO))
        world.start()
        world.run(15)
        system = ask(world, "flip1")["systems"]["ip"]
        assert_that(system, has_entries(wanted=[], held=[]))
        assert_that(system["failed"], has_key(TWO))
        assert_that(system["ineligible"], equal_to(ExclusionCause.ALIVE_FAILED.message))
        assert_that(
            ask(world, "flip")["members"]["flip1"]["systems"]["ip"], has_entries(eligible=False)
        )

    def test_failing_down_hook_raises_an_alarm_and_blocks_the_next_owner(self) -> None:
        world = self.example_cluster()
        world["flip1"].kill()
        world.run(10)
        world["flip"].faults.failing_hooks.add(("down", TWO))
        world["flip1"].start()
        world.run(10)
        answer = ask(world, "flip")
        (alarm,) = answer["alarms"]
        assert_that(alarm, contains_string(f"flip release ip {TWO} --force"))
        assert_that(
            ask(world, "flip1")["systems"]["ip"]["waiting"],
            equal_to({TWO: "claimed by flip (releasing)"}),
        )

    def test_outdated_node_reports_that_it_waits_for_the_configuration(self) -> None:
        """Rule R7."""
        world = self.example_cluster()
        newer = world.configure(system(data=[ONE, "192.168.0.3"]) | {"config_version": 1})
        world["flip2"].kill()
        world["flip2"].start(world.configuration_of("flip2", newer))
        world.run(5)
        world["flip1"].kill()
        world.run(10)
        waiting = contains_exactly(contains_exactly(TWO, contains_string("same configuration")))
        assert_that(ask(world, "flip")["systems"]["ip"]["waiting"].items(), waiting)

    def test_unwritable_database_alarm_clears_without_a_further_write(self) -> None:
        world = self.example_cluster()
        node = world["flip"].node
        assert node is not None
        world["flip"].disk.writable = False
        node.journal.note_event("any", "thing")
        assert_that(alarm_codes(world, "flip"), has_item("state-unwritable"))
        world["flip"].disk.writable = True
        world.run(2 * RETRY)
        assert_that(ask(world, "flip")["alarms"], empty())

    def test_unwritable_grant_store_is_not_a_database_error(self) -> None:
        world = self.example_cluster()
        node = world["flip"].running_node
        self.patch(world["flip"].disk, "save", _refuse)
        node.journal.durable()
        answer = ask(world, "flip")
        assert_that(alarm_codes(world, "flip"), has_item("grants-unwritable"))
        assert_that(answer["journal"]["error"], none())

    def test_blocked_disk_raises_an_alarm_until_it_responds(self) -> None:
        world = self.example_cluster()
        world["flip"].disk.latency = 30.0
        world["flip"].running_node.journal.durable()
        world.run(STUCK + 1)
        assert_that(ask(world, "flip")["alarms"], has_item(contains_string("blocked")))
        world.run(30)
        assert_that(ask(world, "flip")["alarms"], empty())


def _refuse(content: bytes, name: str) -> None:
    raise OSError("Input/output error")


class SizeTests(ClusterTestCase):
    """A large system."""

    def test_status_of_ten_thousand_data_points_takes_under_a_second(self) -> None:
        """A quadratic step would take much longer."""
        world = self.cluster(larger(3, 10_000))
        world.start("n0")
        world.run(0.2)
        began = time.process_time()
        answer = ask(world, "n0")
        assert_that(time.process_time() - began, less_than(1.0))
        assert_that(len(answer["systems"]["ip"]["waiting"]), equal_to(10_000))
