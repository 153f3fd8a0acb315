"""`python -m tests.simulated.mutations`: mutation testing of the design rules.

Each rule of `tests.simulated.mutations.rules_off` is disabled in turn, and random schedules run
until one violates an invariant. A low count means that the schedules and invariants cover the rule
well. With --save, the failing schedule is shrunk and saved as the rule's regression file.
"""

from __future__ import annotations

import argparse
import os
import sys
import time
from collections.abc import Iterator
from dataclasses import replace
from functools import partial
from itertools import count, islice
from pathlib import Path

from rich.console import Console
from rich.table import Table

from flip.simulation.schedules import Schedule
from flip.simulation.workers import worker_processes
from flip.simulation.world import Violation
from tests.simulated.campaign.generator import generate
from tests.simulated.campaign.shrinking import broken, shrink
from tests.simulated.mutations.rules_off import RULES, switched_off
from tests.simulated.oracles.play import play


def survived(rule: str, most: int, first: int) -> tuple[int, Schedule | None, str]:
    """Return how many schedules pass without a rule, the first that fails, and its violation.

    :param most: the number of schedules to try.
    """
    for number, schedule in enumerate(islice(_concerned(rule, first), most)):
        try:
            with switched_off(rule):
                play(schedule)
        except Violation as violation:
            return number, schedule, str(violation).splitlines()[0]
    return most, None, ""


def _concerned(rule: str, first: int) -> Iterator[Schedule]:
    """Generate schedules whose system the rule applies to."""
    # Schedules of exclusive systems have odd seeds.
    seeds = count(first + 1, 2) if rule.startswith(("E", "AE")) else count(first, 2)
    for schedule in map(generate, seeds):
        if RULES[rule].concerns(schedule.config["cluster"]["system"]["s"]):
            yield schedule


def main(arguments: list[str] | None = None) -> int:
    """Run the command. Return 1 if some disabled rule caused no violation."""
    parser = argparse.ArgumentParser(description=(__doc__ or "").split("\n\n", 1)[1])
    parser.add_argument("rules", nargs="*", metavar="RULE", help="test only these rules")
    parser.add_argument("--most", type=int, default=1000, help="schedules per rule (%(default)s)")
    parser.add_argument("--first", type=int, default=0, help="the first seed (%(default)s)")
    parser.add_argument("--save", type=Path, metavar="DIR", help="shrink and save failures in DIR")
    parser.add_argument("--workers", type=int, default=len(os.sched_getaffinity(0)))
    options = parser.parse_args(arguments)
    table = Table("rule", "behaviour", "survived", "seconds", "violation")
    all_detected = True
    attempt = partial(_attempt, most=options.most, first=options.first, save=options.save)
    with worker_processes(options.workers) as pool:
        for rule, number, seconds, report in pool.imap(attempt, options.rules or RULES):
            all_detected = all_detected and bool(report)
            survivors = f"{number}" if report else f"all {number}"
            print(f"{rule}: {survivors}, {seconds:.0f} s: {report}", file=sys.stderr, flush=True)
            table.add_row(rule, RULES[rule].says, survivors, f"{seconds:.0f}", report)
    Console(width=160).print(table)
    return 0 if all_detected else 1


def _attempt(rule: str, most: int, first: int, save: Path | None) -> tuple[str, int, float, str]:
    began = time.monotonic()
    number, schedule, report = survived(rule, most, first)
    seconds = time.monotonic() - began
    if schedule is not None and save is not None:
        with switched_off(rule):
            invariant = broken(schedule)
        short = shrink(schedule, partial(_needs_rule, rule, invariant), plays=120)
        text = f"{RULES[rule].says} Without that: {report.partition(': ')[2]}"
        replace(short, description=text, rule=rule).save(save / f"{rule}.json")
    return rule, number, seconds, report


def _needs_rule(rule: str, invariant: str | None, schedule: Schedule) -> bool:
    """Return whether a schedule violates the invariant without the rule, and none with it."""
    with switched_off(rule):
        without = broken(schedule)
    return without == invariant and broken(schedule) is None


if __name__ == "__main__":
    sys.exit(main())
