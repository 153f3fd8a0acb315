"""The work and the output of an operator's commands, with few and with many systems."""

from __future__ import annotations

import io
import sys
from collections import Counter
from collections.abc import Callable
from dataclasses import replace

from hamcrest import assert_that, contains_string, empty, equal_to, less_than
from msgspec import structs

from flip.cli.inspection.overview import MOST_LINES, MOST_SYSTEMS, show
from flip.cli.page import Page
from flip.cluster.wire.eligibility import ExclusionCause
from flip.monitoring.assessment.problems import find_problems
from flip.monitoring.reports.status import health, status
from flip.reconciler.local.hook_state import Failures
from flip.simulation.faults import read
from flip.simulation.world import World
from tests.simulated.oracles.true_health import true_health
from tests.simulated.scenarios.case import ADDRESSES, SETTLING, ClusterTestCase, larger
from tests.support.marks import first_tier
from tests.unit.monitoring.statuses import ADDRESS, ask


def lines_run(action: Callable[[], object]) -> int:
    """Count the lines of Python that an action executes, including each turn of a loop."""
    return lines_by_function(action).total()


def lines_by_function(action: Callable[[], object]) -> Counter[str]:
    lines = Counter()

    def trace(frame, event, argument):
        lines[frame.f_code.co_qualname] += 1
        return trace

    previous = sys.gettrace()
    sys.settrace(trace)
    try:
        action()
    finally:
        sys.settrace(previous)
    return lines


class ManySystemsCase(ClusterTestCase):
    """n0 serves a VIP per system, n1 is its standby, and n2 an arbiter."""

    def serving(self, systems: int, **settings: object) -> World:
        description = larger(3, 0)
        common = {**ADDRESSES, "type": "failover", **settings}
        declared = {f"s{n}": {**common, "data": [f"10.1.0.{n + 1}"]} for n in range(systems)}
        description["cluster"]["system"] = declared
        for id, server in description["servers"].items():
            server["systems"] = [] if id == "n2" else list(declared)
        world = World(description, seed=1)
        self.addCleanup(world.close)
        world.start()
        world.run_until(lambda: all(map(world["n0"].held, declared)), SETTLING)
        return world


class WorkTests(ManySystemsCase):
    """Ten times the systems take at most twelve times the work."""

    def work(self, systems: int) -> dict[str, int]:
        world = self.serving(systems)
        parts = world["n0"].running_node.parts
        reconciler = parts.reconciler
        work = {"status": lines_run(lambda: status(parts))}
        links = parts.addresses._links
        link = links._links["eth0"]
        work["link loss"] = lines_run(lambda: links.link_changed("eth0", link._replace(up=False)))
        links.link_changed("eth0", link)
        world.run(1)
        work["drain"] = lines_run(reconciler.failback.drain)
        world.run(1)
        work["drained status"] = lines_run(lambda: status(parts))
        work["exclusion"] = lines_run(lambda: reconciler.eligibility.add(ExclusionCause.LINK))
        work["undrain"] = lines_run(reconciler.failback.undrain)
        world["n1"].leave()
        world.run(2)
        document = ask(world, "n0")
        risks = health(world["n0"].node.parts).risks
        alarms = risks[:1] * systems
        for system in document["data"].values():
            system["unserved"] = []
        work["alarms"] = lines_run(lambda: find_problems(document, alarms, risks))
        return work

    def test_work_is_linear(self) -> None:
        few, many = self.work(8), self.work(80)
        for step in few:
            assert_that(many[step] / few[step], less_than(12), step)


@first_tier
class StatusWorkTests(ManySystemsCase):
    """Each function counts by itself, because the total hides a small quadratic term."""

    def expect_linear(self, prepare, **settings):
        def work(systems):
            world = self.serving(systems, **settings)
            prepare(world)
            nodes = [machine.node for machine in world.machines.values() if machine.running]
            return lines_by_function(lambda: [status(node.parts) for node in nodes])

        few, many = work(5), work(25)
        assert_that([name for name in many if many[name] > 10 * few[name] + 500], empty())

    def after(self, fault):
        def prepare(world):
            read(f"{fault}@0").impose(world)
            world.run(4)

        return prepare

    def test_all_checks_fail(self):
        check = {"tcp": "127.0.0.1:80", "fall": 1, "shared": True}
        self.expect_linear(self.after("fail-check n0,n1"), check=check)

    def test_all_systems_are_unserved(self):
        self.expect_linear(self.after("reboot n0,n2"))

    def test_all_resources_are_missing_and_their_hooks_fail(self):
        def prepare(world):
            for system in world["n0"].node.parts.reconciler.systems.values():
                for holding in system.holdings.values():
                    holding.verification.missing = True
                    holding.hook.restore(Failures(0, "exit status 1", took=0.0, since=0.0))

        self.expect_linear(prepare)

    def test_all_systems_are_disabled(self):
        def prepare(world):
            parts = world["n0"].node.parts
            systems = parts.config.systems.items()
            disabled = {name: replace(system, disabled=True) for name, system in systems}
            parts._applied.current = replace(parts.config, systems=disabled)

        self.expect_linear(prepare)

    def test_quorum_has_no_spare_vote(self):
        def prepare(world):
            parts = world["n0"].node.parts
            parts._applied.current = replace(parts.config, quorum=3)

        self.expect_linear(prepare)

    def test_names_in_a_record_are_not_searched(self):
        class Name(str):
            """Makes the comparisons within `in` and `index` count as lines."""

            __hash__ = str.__hash__

            def __eq__(self, other):
                return str.__eq__(self, other)

        def prepare(world):
            self.after("drain n1")(world)
            member = world["n0"].node.parts.membership.roster["n1"]
            names = tuple(map(Name, member.record.ineligible))
            member.record = structs.replace(member.record, ineligible=names)

        self.expect_linear(prepare)


class OutputTests(ManySystemsCase):
    """Lines that repeat for every system must not bury the others."""

    def shown(self, world: World, id: str = "n0", *, verbose: bool = False) -> str:
        output = io.StringIO()
        show(ask(world, id), Page(output), verbose=verbose)
        return " ".join(output.getvalue().split())

    def test_alarms_of_one_kind_are_abbreviated(self) -> None:
        world = self.serving(MOST_LINES + 2)
        world["n1"].leave()
        world.run(2)
        text = self.shown(world)
        assert_that(text.count("no healthy node remains"), equal_to(MOST_LINES))
        assert_that(text, contains_string("2 more of [no-standby]; --verbose shows all"))
        assert_that(text, contains_string("[node-stopped]"))
        text = self.shown(world, verbose=True)
        assert_that(text.count("no healthy node remains"), equal_to(MOST_LINES + 2))

    def test_addresses_and_leases_of_many_systems_need_verbose(self) -> None:
        systems = MOST_SYSTEMS + 1
        world = self.serving(systems, exclusive=True)
        world.run(2)
        for id, phrase in (("n0", "are on eth0"), ("n0", "LEASE LEFT"), ("n2", "GRANTED HERE")):
            assert_that(self.shown(world, id).count(phrase), equal_to(0))
            assert_that(self.shown(world, id), contains_string("--verbose"))
            assert_that(self.shown(world, id, verbose=True).count(phrase), equal_to(systems))

    def test_address_problem_is_shown_among_many_systems(self) -> None:
        document = ask(self.serving(MOST_SYSTEMS + 1), "n0")
        document["systems"]["s0"]["addresses"] = {"10.1.0.1": ADDRESS}
        output = io.StringIO()
        show(document, Page(output))
        assert_that(output.getvalue(), contains_string("address conflict"))


class SimulatedSharedCheckTests(ManySystemsCase):
    def test_fault_of_a_shared_check_in_one_system_applies_to_all(self) -> None:
        for part in ("s0", "s1", "s1/web"):
            check = {"name": "web", "tcp": "127.0.0.1:80", "shared": True}
            world = self.serving(2, check=[check])
            world["n0"].faults.checks.fails.add(part)
            world.run(10)
            assert world["n1"].held("s0")
            assert world["n1"].held("s1")
            assert_that(true_health(world["n0"], "s0"), equal_to(true_health(world["n0"], "s1")))
