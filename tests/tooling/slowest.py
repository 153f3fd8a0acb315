"""Runs tests in one process, and lists those that use the most CPU time: `make slowest`.

CPU time includes the child processes that a test has waited for. Unlike wall time, it depends
little on what else the machine does.
"""

import argparse
import os
import resource
import sys
import time
from collections import defaultdict
from typing import NamedTuple

from twisted.trial.reporter import Reporter
from twisted.trial.runner import TestLoader, TrialRunner

from tests.suites import flatten

# How many parts to cut from the end of a test's dotted name.
LEVELS = {"module": 2, "class": 1, "test": 0}


class Cost(NamedTuple):
    """The seconds that a test, or a group of tests, has taken."""

    name: str
    cpu: float
    wall: float
    tests: int = 1


def cpu_time():
    """Return the CPU seconds of this process and of its children that have ended."""
    children = resource.getrusage(resource.RUSAGE_CHILDREN)
    return time.process_time() + children.ru_utime + children.ru_stime


class CostReporter(Reporter):
    """Reports failures as usual, and collects the `Cost` of each test in `costs`."""

    def __init__(self, *args, **kwargs):
        super().__init__(*args, **kwargs)
        self.costs = []

    def startTest(self, test):
        super().startTest(test)
        self._cpu_before = cpu_time()
        self._wall_before = time.monotonic()

    def stopTest(self, test):
        cpu = cpu_time() - self._cpu_before
        wall = time.monotonic() - self._wall_before
        self.costs.append(Cost(test.id(), cpu, wall))
        super().stopTest(test)


def total(name, costs):
    """Return the sum of the costs of single tests."""
    cpu = sum(cost.cpu for cost in costs)
    wall = sum(cost.wall for cost in costs)
    return Cost(name, cpu, wall, len(costs))


def ranked(costs, level):
    """Return the cost of each module, class or test, with the most CPU time first."""
    groups = defaultdict(list)
    for cost in costs:
        groups[cost.name.rsplit(".", LEVELS[level])[0]].append(cost)
    totals = [total(name, group) for name, group in groups.items()]
    return sorted(totals, key=lambda cost: cost.cpu, reverse=True)


def print_table(title, costs):
    """Print a row for each cost."""
    print(f"\n{'CPU, s':>8} {'wall, s':>8} {'tests':>6}  {title}")
    for cost in costs:
        print(f"{cost.cpu:8.2f} {cost.wall:8.2f} {cost.tests:6}  {cost.name}")


def main():
    """Run the tests and print the tables; return 1 if a test failed."""
    parser = argparse.ArgumentParser(prog="python -m tests.tooling.slowest", description=__doc__)
    parser.add_argument("names", nargs="+", help="suites, packages, modules, classes or tests")
    parser.add_argument("--top", type=int, default=20, help="rows per table (default: 20)")
    args = parser.parse_args()
    if args.top < 1:
        parser.error("--top must be at least 1")

    suite = TestLoader().loadByNames(args.names, recurse=True)
    if not list(flatten(suite)):  # unlike the count, this includes failed imports
        parser.error(f"found no tests in {', '.join(args.names)}")
    print(f"Measuring {suite.countTestCases()} tests, one at a time ...", flush=True)
    result = TrialRunner(CostReporter, logfile=os.devnull).run(suite)
    for level in LEVELS:
        print_table(level, ranked(result.costs, level)[: args.top])
    print_table("total", [total("without the imports", result.costs)])
    return 0 if result.wasSuccessful() else 1


if __name__ == "__main__":
    sys.exit(main())
