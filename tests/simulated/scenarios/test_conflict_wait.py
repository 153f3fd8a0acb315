"""Planned handovers with ``"on_conflict": "wait"``, in the simulator."""

from itertools import product

from hamcrest import (
    all_of,
    assert_that,
    contains_exactly,
    contains_string,
    empty,
    equal_to,
    has_item,
    less_than,
    not_,
)

from flip.addresses.neighbours.conflicts import WAIT_INTERVAL
from flip.kernel.interface import Address
from flip.monitoring.reports.impairments import PERIOD, impairments
from flip.monitoring.reports.status import health
from flip.simulation.faults import read, schedule_faults
from flip.simulation.faults.links import FOREIGN_MAC
from tests.simulated.scenarios.command_line_case import NOT_SERVED, CommandLineCase
from tests.simulated.scenarios.peer_probe_case import VIP, PeerProbeCase, described


class HandoverTests(PeerProbeCase):
    def check_handover(self, source, target):
        world = self.world
        world.run_until(lambda: not world[source].held(), 30)
        assert_that(world.run_until(world[target].held, 5), less_than(WAIT_INTERVAL / 2))
        world.run(1)
        events = world[target].running_node.journal.events_after(0, 1000)
        assert_that([one.message for one in events if one.kind == "address-conflict"], empty())

    def test_previous_owner_is_no_conflict(self):
        for fault in ("drain", "leave"):
            world = self.begin(described([VIP], on_conflict="wait"))
            world.run(10)
            schedule_faults(world, [read(f"{fault} n0@{world.now + 1:.3f}-{world.now + 15:.3f}")])
            self.check_handover("n0", "n1")
            self.check_handover("n1", "n0")

    def has_released(self):
        """Return whether n1 has released; until then, its answers must not count as a conflict."""
        parts = self.world["n0"].node.parts
        assert_that(impairments(parts).defects.blocked, empty())
        return not self.world["n1"].held()

    def problems(self, id):
        return [one.code for one in health(self.world[id].node.parts).problems]

    def test_owner_keeps_reporting_a_conflict_when_a_peer_cleans_up(self):
        world = self.begin(described([VIP], on_conflict="wait"))
        world.run(1)
        world.foreign_hosts[VIP] = FOREIGN_MAC
        world.run(10)
        world["n1"].kill()
        world["n1"].lose_disk()
        world.start("n1")
        for _ in range(40):
            world.run(0.1)
            assert_that(
                self.problems("n0"),
                all_of(has_item("address-conflict"), not_(has_item("unserved"))),
            )

    def test_answer_from_before_the_release_delays_nothing(self):
        """A node that was cut off holds a duplicate, and finds the new owner when it returns."""
        for fault, exclusive in product(("freeze", "cut"), (False, True)):
            description = described([VIP], on_conflict="wait")
            description["cluster"]["system"]["ip"]["exclusive"] = exclusive
            world = self.begin(description)
            world.run(30)
            schedule_faults(world, [read(f"{fault} n0@{world.now + 1:.3f}-{world.now + 21:.3f}")])
            world.run(21)
            world.run_until(self.has_released, 30)
            gap = world.run_until(world["n0"].held, 5)
            assert_that(gap, less_than(WAIT_INTERVAL / 2), f"{fault} {exclusive}")

    def test_each_handover_needs_a_new_probe(self):
        for pause in (1, 4):  # before and after the probe that follows an acquisition
            world = self.begin(described([VIP], on_conflict="wait"))
            world.run(10)
            back = world.now + 1 + pause
            schedule_faults(world, [read(f"drain n0@{world.now + 1:.3f}-{back:.3f}")])
            world.run_until(world["n1"].held, 5)
            world.run_until(world["n0"].held, 5)
            world["n2"].stack.configure(Address("eth0", VIP, 32))
            schedule_faults(world, [read(f"drain n0@{world.now + 0.1:.3f}")])
            world.run(3)
            assert_that([*world["n0"].held(), *world["n1"].held()], empty(), pause)

    def test_no_kind_of_handover_skips_the_probe(self):
        for fault, delay in product(("drain", "leave", "reboot"), (0, 50, 2000)):
            description = described([VIP], on_conflict="wait")
            description["cluster"]["system"]["ip"]["delay"] = delay
            world = self.begin(description)
            world.run(10)
            world["n2"].stack.configure(Address("eth0", VIP, 32))
            schedule_faults(world, [read(f"{fault} n0@{world.now + 1:.3f}")])
            world.run(8)
            assert_that(world["n1"].held(), empty(), f"{fault} {delay}")

    def test_probe_is_repeated_after_the_wait_for_a_lease(self):
        """The next owner probes at the first failure vote, long before it may acquire."""
        for conflict in (False, True):
            description = described([VIP], on_conflict="wait")
            description["cluster"]["system"]["ip"]["exclusive"] = True
            world = self.begin(description)
            world.run(30)
            schedule_faults(world, [read(f"cut n0@{world.now + 1:.3f}")])
            world.run_until(lambda world=world: not world["n1"].beliefs.state("n0").present, 10)
            world.run(0.5)
            assert_that(world["n1"].held(), empty())
            if conflict:
                world.foreign_hosts[VIP] = FOREIGN_MAC
            world.run(15)
            assert_that(bool(world["n1"].held()), equal_to(not conflict))

    def test_every_node_reports_a_blocked_handover_as_an_outage(self):
        for fault, offset in product(("drain", "leave"), range(int(PERIOD))):
            world = self.begin(described([VIP], on_conflict="wait"))
            world.run(10 + offset)
            world["n2"].stack.configure(Address("eth0", VIP, 32))
            schedule_faults(world, [read(f"{fault} n0@{world.now + 1:.3f}")])
            world.run_until(lambda world=world: not world["n0"].held(), 5)
            world.run(PERIOD / 2)
            for id in (id for id, machine in world.machines.items() if machine.node):
                found = health(world[id].node.parts).problems
                texts = [one.message for one in found if one.code == "unserved"]
                cause = f"n1 waits because a different host answers for {VIP}"
                assert_that(texts, contains_exactly(contains_string(cause)), f"{fault} {id}")


class CommandTests(CommandLineCase):
    def setUp(self):
        super().setUp()
        self.launch(described([VIP], on_conflict="wait"))
        self.world.run(10)

    def check_blocked(self, id, line, cause):
        assert_that(self.on(id, line), equal_to(NOT_SERVED))
        assert_that(self.err.getvalue().splitlines()[-2], contains_string(f"{cause} for {VIP}"))

    def test_drain_names_the_conflict(self):
        self.world.foreign_hosts[VIP] = FOREIGN_MAC
        self.check_blocked("n0", "drain --wait", "; a different host answers")

    def test_move_fails_while_a_conflict_lasts_and_succeeds_as_soon_as_it_ends(self):
        """The target may or may not claim the VIP before it learns of the conflict."""
        for id, target in product(("n0", "n1", "n2"), ("n1", "n0")):
            self.world.foreign_hosts[VIP] = FOREIGN_MAC
            self.check_blocked(id, f"move {VIP} {target}", f"{target}. A different host answers")
            del self.world.foreign_hosts[VIP]
            assert_that(self.on(id, f"move {VIP} {target}"), equal_to(0))
