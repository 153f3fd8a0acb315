"""The longest step of the event loop for each route and command, on three real nodes.

Also measures how the CPU time of a drain and of a diff grows with the number of VIPs. Requires root
and curl.
"""

from __future__ import annotations

import argparse
import compileall
import os
import sys
from collections import Counter
from collections.abc import Iterable
from contextlib import ExitStack
from statistics import fmean
from tempfile import TemporaryDirectory

from benchmarks.bench_sizes import ROOT, Cost, Settings
from benchmarks.failover.intervals import export
from benchmarks.steps import cases
from benchmarks.steps.lab import Lab, Step, checked_systems, many_systems, one_system, running

LONGEST_STEP = 0.1  # seconds
MAX_GROWTH = 12.0  # from a tenth of the VIPs to all
VIPS = 10_000
SHAPES: dict[str, Settings] = {
    "systems": many_systems(1_000),
    "vips": one_system(VIPS),
    "checks": checked_systems(1_000),
}
SHOWN = 8  # milliseconds; cheaper calls are not explained


def explain(steps: Iterable[Step]) -> None:
    """Print a tree of calls, with the most milliseconds that each has taken in one step."""
    most: Counter[tuple[str, ...]] = Counter()
    for step in steps:
        totals: Counter[tuple[str, ...]] = Counter()
        for stack, seconds in step.stacks.items():
            names = tuple(stack.split())
            for depth in range(1, len(names) + 1):
                totals[names[:depth]] += round(1e3 * seconds)
        most |= totals
    for names, milliseconds in sorted(most.items()):
        if milliseconds >= SHOWN:
            print(f"{milliseconds:6} {' ' * len(names)}{names[-1]}")


def measure(lab: Lab, case: cases.Case) -> tuple[list[Step], Cost]:
    """Return the steps of all nodes, and the first node's CPU time, until all are at rest."""
    lab.steps()
    before = lab.cost()
    case(lab)
    lab.settle()
    after = lab.cost()
    return lab.steps(), Cost(after.seconds - before.seconds, after.user - before.user)


def unmeasured(lab: Lab) -> list[str]:
    """Return the node's commands and routes that no case has reached."""
    routes = {path.partition("?")[0] for path in cases.PAGES}
    return sorted((lab.all_commands() - lab.commands) | (lab.all_routes() - routes))


def longest_steps(lab: Lab, groups: Iterable[str]) -> bool:
    """Print a row for each case; return whether all meet the target and no VIP has expired."""
    print("| request | longest step, ms | garbage collection in it | first node, CPU s |")
    print("|---" * 4 + "|")
    worst = 0.0
    for group in groups:
        for name, case in cases.GROUPS[group].items():
            steps, cost = measure(lab, case)
            step = max(steps, key=lambda step: step.seconds, default=Step())
            worst = max(worst, step.seconds)
            cells = f"{1e3 * step.seconds:.0f} | {1e3 * step.collecting:.0f} | {cost.seconds:.2f}"
            print(f"| {name} | {cells} |", flush=True)
            explain(step for step in steps if step.seconds > LONGEST_STEP)
    print(f"\nExpiries of VIPs: {lab.expiries()}")
    return worst <= LONGEST_STEP and not lab.expiries()


def mean_costs(tree: str, counts: Iterable[int], runs: int) -> list[dict[str, Cost]]:
    """Return the first node's CPU time for a diff and for a drain, for each number of VIPs.

    The clusters take turns, because the speed of a shared machine varies. For the same reason,
    the lowest of several times would favour the short runs.

    All nodes run on one CPU. Network namespaces share the kernel's lock for addresses, and a node
    would otherwise spin on it while its peer adds the VIPs, which separate hosts never do.
    """
    os.sched_setaffinity(0, {min(os.sched_getaffinity(0))})
    with ExitStack() as stack:
        labs = [stack.enter_context(running(tree, one_system(count))) for count in counts]
        costs: list[dict[str, list[Cost]]] = [{"diff": [], "drain": []} for _ in labs]
        for _ in range(runs):
            for lab, by_name in zip(labs, costs, strict=True):
                by_name["diff"].append(measure(lab, cases.diff)[1])
                by_name["drain"].append(measure(lab, cases.drain)[1])
                measure(lab, cases.undrain)
    return [{name: mean(measured) for name, measured in by_name.items()} for by_name in costs]


def mean(costs: list[Cost]) -> Cost:
    """Return the mean of some costs."""
    return Cost(fmean(cost.seconds for cost in costs), fmean(cost.user for cost in costs))


def growth(tree: str, runs: int) -> bool:
    """Print how the costs grow with the VIPs; return whether they meet the target."""
    tenth, full = mean_costs(tree, (VIPS // 10, VIPS), runs)
    print(f"| CPU s | {VIPS // 10:,} VIPs | {VIPS:,} VIPs | growth | outside the kernel |")
    print("|---" * 5 + "|")
    for name, large in full.items():
        small = tenth[name]
        ratios = f"{large.seconds / small.seconds:.1f} | {large.user / small.user:.1f}"
        print(f"| {name} | {small.seconds:.2f} | {large.seconds:.2f} | {ratios} |")
    return all(full[name].seconds <= MAX_GROWTH * tenth[name].seconds for name in full)


def main() -> int:
    """Print Markdown tables; return 1 if a target is missed, or a request has no case."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("commit", nargs="?", help="measure it instead of the working tree")
    parser.add_argument("--shapes", nargs="*", choices=SHAPES, default=[*SHAPES])
    parser.add_argument("--groups", nargs="+", choices=cases.GROUPS, default=[*cases.GROUPS])
    parser.add_argument("--runs", type=int, default=5, help="for the growth; 0 skips it")
    parser.add_argument("--explain", action="store_true", help="show the calls in long steps")
    args = parser.parse_args()
    results = []
    with ExitStack() as stack:
        tree = str(ROOT)
        if args.commit:
            tree = stack.enter_context(TemporaryDirectory())
            export(args.commit, tree)
        compileall.compile_dir(f"{tree}/flip", quiet=1)
        for shape in args.shapes:
            print(f"\n## {shape}\n")
            with running(tree, SHAPES[shape], args.explain) as lab:
                results.append(longest_steps(lab, args.groups))
                if args.groups == [*cases.GROUPS] and (missing := unmeasured(lab)):
                    print(f"No case has reached: {', '.join(missing)}")
                    results.append(False)
        if args.runs:
            print("\n## growth\n")
            results.append(growth(tree, args.runs))
    return int(not all(results))


if __name__ == "__main__":
    sys.exit(main())
