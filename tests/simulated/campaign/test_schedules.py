"""The invariants hold under random schedules and under saved regression schedules.

To run more random schedules, or to repeat one:

    python -m tests.simulated.campaign --count 100000 --state schedules.state
    python -m tests.simulated.campaign --seed 17
"""

from __future__ import annotations

import gc
import json
import os
import re
import sys
import unittest
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import Any

from hamcrest import assert_that, empty, equal_to, greater_than, has_length, is_not, less_than
from twisted.python.reflect import namedAny
from twisted.trial.reporter import TestResult
from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.membership.dissemination import SMALL
from flip.config.changes.rules import obstacles
from flip.errors import BadSchedule
from flip.reconciler.reconciler import Reconciler
from flip.simulation.faults.changes import Apply
from flip.simulation.scaling import configured
from flip.simulation.schedules import Schedule
from flip.simulation.world import Violation
from tests.simulated.campaign.changing import CHANGES
from tests.simulated.campaign.generator import (
    CHANGING,
    CONSENSUS,
    OUTDATED,
    PENALTIES,
    SERVICES,
    SILENCE,
    generate,
)
from tests.simulated.campaign.outdated import EDITS
from tests.simulated.campaign.runs import CHUNK, Progress, campaign, play_seeds
from tests.simulated.campaign.shrinking import broken, shrink
from tests.simulated.mutations.directed import DIRECTED
from tests.simulated.mutations.rules_off import RULES, switched_off
from tests.simulated.oracles.play import play
from tests.simulated.scenarios.case import larger
from tests.support.checkout import ROOT
from tests.support.marks import first_tier
from tests.support.matchers import has_items
from tests.unit.node.reconfiguration.case import with_data

SAMPLE = int(os.environ.get("FLIP_SCHEDULES", "200"))
FILES = sorted((Path(__file__).parent.parent / "schedules").glob("*.json"))


@first_tier  # safety rules
class RegressionTests(SynchronousTestCase):
    """One generated test per file of tests/simulated/schedules, and per rule in `DIRECTED`."""

    def setUp(self) -> None:
        gc.freeze()  # so that a collection scans only the objects of this test
        self.addCleanup(gc.unfreeze)

    def replay(self, path: Path) -> None:
        """Check that a schedule violates an invariant without its rule, or passes if it has none.

        `tests.simulated.scenarios.test_saved_schedules` plays it with its rule.
        """
        schedule = Schedule.load(path)
        if schedule.rule is None:
            assert_that(broken(schedule), equal_to(None))
        else:
            with switched_off(schedule.rule):
                assert_that(broken(schedule), is_not(equal_to(None)))
        # Nodes log a violation as a failed hook or a failed shutdown.
        gc.collect()
        self.flushLoggedErrors(Violation)

    def direct(self, rule: str) -> None:
        """Check that a rule's directed test fails without the rule.

        Its own suite runs it with the rule; `tests.tooling.repository.test_suites` checks that it
        has one.
        """
        with switched_off(rule):
            assert_that(_passes(DIRECTED[rule]), equal_to(False))
        gc.collect()
        self.flushLoggedErrors()

    def test_directed_test_passes_once_its_rule_is_back(self) -> None:
        for rule in ("M1", "K7"):  # a unit test and a cluster test
            self.direct(rule)
            assert_that(_passes(DIRECTED[rule]), equal_to(True))

    def test_every_rule_has_a_schedule_or_a_directed_test(self) -> None:
        rules = {Schedule.load(path).rule for path in FILES} - {None}
        assert_that(rules - RULES.keys(), empty())
        assert_that(RULES.keys() - rules - DIRECTED.keys(), empty())
        assert_that(len(FILES), greater_than(20))


@first_tier
class PageTests(SynchronousTestCase):
    """The table in tests/simulated/README.md that locates the design's schedules."""

    def test_table_names_existing_files_tests_and_rules(self) -> None:
        page = (
            (ROOT / "tests/simulated/README.md").read_text().partition("## Where the schedules")[2]
        )
        rows = re.findall(r"^\| ([EKMS]-?[a-l0-9]) \| (.*) \| (.*) \|$", page, re.MULTILINE)
        assert_that(len(rows), equal_to(12 + 9 + 8 + 3))
        for name, rules, places in rows:
            for rule in rules.split(", "):
                assert_that(
                    (name, rule in RULES or rule == "the model's E2"), equal_to((name, True))
                )
            for place in re.findall("`(.*?)`", places):
                there = callable(namedAny(place)) if "/" not in place else (ROOT / place).exists()
                assert_that((name, place, there), equal_to((name, place, True)))


class RandomTests(SynchronousTestCase):
    """Schedules drawn at random."""

    def sample(self, seeds: range) -> None:
        """Check that these schedules violate no invariant and converge afterwards."""
        assert_that([failure.report for failure in play_seeds(seeds).failures], empty())

    def test_seed_determines_the_schedule_and_its_run(self) -> None:
        assert_that(generate(7), equal_to(generate(7)))
        assert_that(play(generate(7)), equal_to(play(generate(7))))

    def test_schedule_with_more_servers_than_a_small_cluster_passes(self) -> None:
        """Nodes of such a cluster no longer push every update to every peer."""
        schedule = generate(4, servers=SMALL + 2)
        assert_that(schedule.config["servers"], has_length(SMALL + 2))
        assert_that(broken(schedule), equal_to(None))

    def test_generator_covers_fault_kinds_cluster_sizes_and_settings(self) -> None:
        schedules = [generate(seed) for seed in range(300)]
        kinds = {fault.split(" ")[0] for schedule in schedules for fault in schedule.faults}
        assert_that(
            kinds,
            has_items("kill", "restart", "restart-empty", "reboot", "leave", "freeze"),
        )
        assert_that(
            kinds,
            has_items("cut", "cut-one-way", "loss", "duplicate", "latency", "drift", "mistrust"),
        )
        sizes = {len(schedule.config["servers"]) for schedule in schedules}
        assert_that(sizes, equal_to({2, 3, 4, 5}))
        systems = [schedule.config["cluster"]["system"]["s"] for schedule in schedules]
        exclusive = sum("exclusive" in system for system in systems)
        assert_that(exclusive, equal_to(150))
        isolation = {system.get("on_isolation") for system in systems if "exclusive" in system}
        assert_that(isolation, equal_to({None, "hold"}))
        assert_that(kinds, has_items("link", "unplug", "vanish", "overrun", "conflict", "drain"))
        assert_that(kinds, has_items("fail-check", "hang-check", "flap-check", "no-witness"))
        for setting, least in (("provider", 60), ("check", 25), ("failback", 25)):
            found = sum(setting in system for system in systems)
            assert_that((setting, found > least), equal_to((setting, True)))

    def test_generator_covers_the_defaults_for_a_node_without_quorum(self):
        reached = set()
        for seed in (*range(SERVICES, SERVICES + 100, 2), *range(SILENCE, SILENCE + 100, 2)):
            schedule = generate(seed)
            written = schedule.config["cluster"]["system"]["s"]
            system = configured(schedule.config).systems["s"]
            last = schedule.parsed[-1]
            if "on_isolation" not in written and last.span.end == schedule.duration:
                reached.add((last.kind, "role" if system.role_check else system.units and "units"))
        assert_that(reached, has_items(("cut", "units"), ("cut", "role"), ("reboot", "role")))


class ChangingTests(SynchronousTestCase):
    """Schedules in which the configuration changes."""

    def test_generator_covers_every_change_and_each_step_is_allowed(self) -> None:
        schedules = [generate(seed) for seed in range(CHANGING, CHANGING + 60)]
        files = {file.partition("-")[2] for schedule in schedules for file in schedule.files}
        assert_that(files, equal_to(CHANGES.keys()))
        for schedule in schedules:
            applied = [fault.file for fault in schedule.parsed if isinstance(fault, Apply)]
            assert_that(applied, equal_to([*schedule.files]))
            configs = [configured(schedule.config)]
            for file in applied:
                configs.append(configured(schedule.files[file]))
                assert_that([*obstacles(*configs[-2:])], empty())

    def test_generator_covers_consensus_commands_and_forced_changes(self):
        schedules = [generate(seed) for seed in range(CONSENSUS, CONSENSUS + 150)]
        kinds = {fault.kind for schedule in schedules for fault in schedule.parsed}
        wanted = {"apply", "reload", "deploy", "rotate", "confirm-down", "restart-empty"}
        assert_that(wanted - kinds, empty())
        pair = next(
            one
            for one in schedules
            if "witness" in one.config and str(one.faults).count("confirm-down") == 2
        )
        worlds = []
        play(pair, worlds.append)
        assert_that(worlds[0].base.era, equal_to(1))

    def test_lower_seeds_have_no_configuration_changes(self) -> None:
        assert_that([generate(seed).files for seed in (0, 1, CHANGING - 1)], equal_to([{}] * 3))

    def test_shrinking_keeps_a_change_that_a_later_one_depends_on(self) -> None:
        grown = {f"n{number}": {"ip": f"10.0.0.{number + 1}", "port": 2200} for number in range(5)}
        schedule = generate(0)
        servers = {id: one | {"systems": ["s"]} for id, one in grown.items()}
        files = {
            str(count): {**schedule.config, "servers": dict([*servers.items()][:count])}
            for count in (3, 4, 5)
        }
        schedule = replace(
            schedule,
            config=files["3"],
            files=files,
            faults=("rollout 4@1", "rollout 5@3"),
            duration=6,
        )
        assert_that(broken(schedule), equal_to(None))
        short = shrink(
            schedule, lambda tried: broken(tried) is None and "rollout 5@3" in tried.faults
        )
        assert_that(short.faults, equal_to(schedule.faults))


class OutdatedTests(SynchronousTestCase):
    """Schedules in which nodes stay on an older configuration."""

    def test_generator_covers_every_reason_and_kind_of_change(self):
        schedules = [generate(seed) for seed in range(OUTDATED, OUTDATED + 150)]
        kinds = {fault.kind for schedule in schedules for fault in schedule.parsed}
        reasons = {"no-tcp", "stall-tcp", "unusable", "reinstall", "rollout"}
        assert_that(reasons - kinds, empty())
        changes = {file.partition("-")[2] for schedule in schedules for file in schedule.files}
        assert_that(EDITS.keys() - changes, empty())

    def test_each_reason_keeps_a_node_behind_until_it_ends(self):
        config = larger(3, 2) | {"gossip_interval": 3000}
        files = {
            "first": config,
            "second": with_data(config, "d0"),
            "third": with_data(config, "d1"),
        }
        reasons = (
            ("force second@2", "no-tcp n2@4-30", "force third@5"),
            ("force second@2", "stall-tcp n2@4-30", "force third@5"),
            ("unusable n2@4-30", "force third@5"),
            ("unusable n2@4-30", "rollout third@5"),
            ("reinstall n2/third@4-30",),
            ("force third@2", "no-tcp n2@4-30", "reinstall n2/first@5-30"),
        )
        for faults in reasons:
            digests = []

            def watch(world, digests=digests):
                def record():
                    digests.extend(machine.config.digest for machine in world.machines.values())

                world.schedule(29, record)

            play(Schedule(config, 1, 30, faults, files=files), watch)
            assert_that([digests.count(digest) for digest in digests], equal_to([2, 2, 1]), faults)


class ShrinkingTests(SynchronousTestCase):
    """Shrinking a failing schedule."""

    def test_shrinking_keeps_only_the_needed_faults_and_rounds_times(self) -> None:
        schedule = replace(
            generate(0),
            faults=("kill n0@1.234-5.678", "loss 10%@2.5-3.5", "freeze n1,n2@2.345-3.9"),
            duration=14.0,
        )
        short = shrink(schedule, lambda tried: any("freeze" in fault for fault in tried.faults))
        assert_that(short.faults, equal_to(("freeze n2@2-4",)))
        assert_that(short.duration, less_than(5.0))

    def test_shrinking_a_passing_schedule_is_rejected(self) -> None:
        with self.assertRaises(ValueError):
            shrink(replace(generate(0), faults=()))


class FileTests(SynchronousTestCase):
    """Schedules as files."""

    def test_saved_schedule_loads_unchanged(self) -> None:
        path = Path(self.mktemp())
        schedule = replace(generate(3), description="an example", rule="R2")
        schedule.save(path)
        assert_that(Schedule.load(path), equal_to(schedule))

    def test_malformed_schedule_file_is_rejected(self) -> None:
        for text in ("", "[]", "{}", '{"faults": 3}', '{"faults": [], "colour": "red"}'):
            path = Path(self.mktemp())
            path.write_text(text)
            with self.assertRaises(BadSchedule):
                Schedule.load(path)


class CampaignTests(SynchronousTestCase):
    """Campaigns of many schedules."""

    def test_resumed_campaign_equals_an_uninterrupted_one(self) -> None:
        self.patch(sys.modules[campaign.__module__], "CHUNK", 3)
        whole = Progress(0, 0)
        campaign(whole, 6, 1, lambda progress: None)
        path = Path(self.mktemp())
        part = Progress(0, 0)
        with self.assertRaises(KeyboardInterrupt):
            campaign(part, 6, 1, self._saved_once(path))
        part = Progress.load(path)
        assert_that(part.next, equal_to(3))
        campaign(part, 6, 1, lambda progress: progress.save(path))
        assert_that(
            replace(Progress.load(path), seconds=0.0), equal_to(replace(whole, seconds=0.0))
        )

    def test_violation_is_tallied_and_the_campaign_continues(self) -> None:
        with switched_off("R2"):
            tally = play_seeds(range(4))
        self.flushLoggedErrors(Violation)
        assert_that(tally.count, equal_to(4))
        assert_that({failure.invariant for failure in tally.failures}, has_items("BreakBeforeMake"))

    def test_exception_in_a_node_fails_only_its_seed(self):
        self.patch(Reconciler, "claims", lambda self: {}["missing"])
        tally = play_seeds(range(2))
        failures = [(failure.seed, failure.invariant) for failure in tally.failures]
        assert_that(failures, equal_to([(0, "Error"), (1, "Error")]))

    def test_malformed_state_file_is_rejected(self) -> None:
        path = Path(self.mktemp())
        path.write_text(json.dumps({"first": 0}))
        with self.assertRaises(BadSchedule):
            Progress.load(path)

    def _saved_once(self, path: Path) -> Callable[[Progress], None]:
        def save_and_interrupt(progress: Progress) -> None:
            progress.save(path)
            raise KeyboardInterrupt

        return save_and_interrupt


class ReportTests(SynchronousTestCase):
    """The report of a violation."""

    def test_report_names_seed_faults_invariant_and_recent_events(self) -> None:
        schedule = Schedule.load(FILES[0].with_name("R3-first.json"))
        with switched_off("R3-first"), self.assertRaises(Violation) as caught:
            play(schedule)
        self.flushLoggedErrors(Violation)
        text = str(caught.exception)
        for part in (f"seed {schedule.seed}", *schedule.faults, "n0 starts", "claims"):
            assert_that((part, part in text), equal_to((part, True)))
        assert_that(caught.exception.invariant, equal_to("BreakBeforeMake"))


def _passes(name: str) -> bool:
    """Run one test, and return whether it passed."""
    case, _, method = name.rpartition(".")
    result = TestResult()
    test: unittest.TestCase = namedAny(case)(method)
    test.run(result)
    return result.wasSuccessful() and result.testsRun == 1


def _add(case: type[SynchronousTestCase], method: str, argument: Any, name: str) -> None:
    """Add a separate test for one argument, so that parallel workers can share the load."""

    def test(self: SynchronousTestCase) -> None:
        getattr(self, method)(argument)

    test.__doc__ = getattr(case, method).__doc__
    name = "test_" + re.sub(r"\W", "_", name)
    assert not hasattr(case, name), name
    setattr(case, name, test)


for _path in FILES:
    _add(RegressionTests, "replay", _path, _path.stem)
for _rule in DIRECTED:
    _add(RegressionTests, "direct", _rule, f"without_{_rule}")
for _begin, _count in ((0, SAMPLE), (CHANGING, SAMPLE // 4), (PENALTIES, SAMPLE // 25)):
    for _first in range(_begin, _begin + _count, CHUNK):
        _seeds = range(_first, min(_first + CHUNK, _begin + _count))
        _add(RandomTests, "sample", _seeds, f"sample_from_{_first}")
