"""``flip simulate``: test a configuration against faults in virtual time."""

from __future__ import annotations

import argparse
import json
import os
import sys
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

from flip.cli.arguments import add_placement, invalid, or_exit
from flip.cli.help_text import add_command
from flip.cli.page import Cell, Page
from flip.errors import BadFault, BadSchedule, UnusableOption
lazy from flip.cli.evaluation.simulation_input import SimulationInput, read_input
lazy from flip.cli.evaluation.simulation_page import show, show_spreads
lazy from flip.cli.evaluation.simulation_progress import counting, following
lazy from flip.simulation.faults import KINDS
lazy from flip.simulation.picture import draw, page
lazy from flip.simulation.playback import RecordedRun
lazy from flip.simulation.repetition import repeated, spreads
lazy from flip.simulation.report.answers import Answers
lazy from flip.simulation.report.timeline import timeline
lazy from flip.simulation.workers import ignore_logs

# Exit statuses; see `NOTES`.
VIOLATED = 1
OWNERLESS = 3
INTERRUPTED = 130

DESCRIPTION = (
    "Run all nodes of a configuration in virtual time, inject faults, and report the results:"
    " failure detection times, failover times, periods with two owners or none, unnecessary moves,"
    " and network traffic. The simulation opens no sockets, runs no hooks and writes no node"
    " state. If a node on this host has a revision of this cluster, the run starts from its"
    " committed placement. The same seed gives the same run."
)
NOTES = (
    "NODE is a node ID from the configuration. TIME is in seconds from the start. A fault lasts"
    " until the second TIME, or to the end of the run. Faults can be repeated and given in any"
    " order.",
    "exit status: 0 success, 1 a safety rule was violated, 2 invalid input, 3 a data point ends"
    " without a live owner, 130 interrupted by Ctrl-C",
)
EXAMPLES = (
    "flip simulate -c etc/flip.json --kill flip1@20 --restart flip1@40",
    "flip simulate -c etc/flip.json --cut flip,flip2/flip1@30-45 --picture cut.svg",
    "flip simulate -c etc/flip.json --kill flip1@20 --repeat 1000",
)


def add(subparsers: Any) -> None:
    parser = add_command(
        subparsers,
        "simulate",
        help="test a configuration against faults in virtual time",
        description=DESCRIPTION,
        notes=NOTES,
        examples=EXAMPLES,
        usage="flip simulate -c FILE [--FAULT ...]... [options]",
    )
    option = parser.add_argument
    option("-c", "--config", metavar="FILE", help="configuration file")
    option(
        "--schedule",
        type=Path,
        metavar="FILE",
        help="replay a schedule file, which sets cluster, seed and faults"
        " (see tests/simulated/schedules)",
    )
    add_placement(parser)
    option("--seed", type=int, metavar="N", help="random seed (default: 1)")
    option(
        "--duration",
        type=float,
        metavar="SECONDS",
        help="simulated time (default: until 30 s after the last fault, at least 60 s)",
    )
    option("--repeat", type=int, metavar="N", help="run with N seeds; report median, p95 and max")
    option(
        "--workers",
        type=int,
        default=len(os.sched_getaffinity(0)),
        metavar="N",
        help="worker processes for --repeat (default: one per CPU)",
    )
    option("--nodes", type=int, metavar="N", help="grow the cluster to N nodes, adding n4, n5 ...")
    option(
        "--hook-time",
        metavar="LEAST-MOSTms",
        help="hook duration, such as 100-800ms (default: 5-40ms, like the bundled hooks)",
    )
    option(
        "--gossip-interface",
        metavar="NAME",
        help="interface that carries gossip, so that --link and --unplug on it also isolate the"
        " node; 'none' for a separate network (default: the interface whose addresses best match"
        " the server addresses)",
    )
    option(
        "--picture",
        type=Path,
        metavar="FILE",
        help="write a timeline chart (.svg or .html); with --repeat, of the longest outage",
    )
    option("--json", action="store_true", help="print the full result as JSON")
    faults = parser.add_argument_group("faults")
    for kind, fault_class in KINDS.items():
        if not fault_class.offered:  # some kinds have no option, and occur only in schedules
            continue
        faults.add_argument(
            f"--{kind}",
            dest="faults",
            action="append",
            type=f"{kind} {{}}".format,  # all kinds share one list, of "KIND ARGUMENT"
            metavar=fault_class.form,
            # argparse treats "%" in a help text as a format character.
            help=f"{fault_class.meaning} Example: {fault_class.example}".replace("%", "%%"),
        )
    parser.set_defaults(run=run)


def run(args: argparse.Namespace) -> int:
    ignore_logs()
    try:
        simulation = or_exit(lambda: read_input(args))
    except (BadFault, BadSchedule, UnusableOption) as error:
        return invalid("simulate", error)
    if simulation.source and not args.json:
        Page().paragraph(Cell("Placement:"), f"{simulation.source}.")
    return _run_once(args, simulation) if args.repeat is None else _run_often(args, simulation)


def _run_once(args: argparse.Namespace, simulation: SimulationInput) -> int:
    with following(simulation.schedule.duration, silent=args.json) as watch:
        recorded = simulation.play(simulation.schedule, watch=watch)
    if args.json:
        lines = [line.as_json() for line in timeline(recorded.recording)]
        extra = {"timeline": lines, "placement": simulation.source}
        print(json.dumps(recorded.answers.as_json() | extra, indent=2))
    else:
        show(Page(), recorded)
    if args.picture is not None:
        _draw(args.picture, recorded)
    return _status([recorded.answers])


def _run_often(args: argparse.Namespace, simulation: SimulationInput) -> int:
    """Run the simulation with ``--repeat`` seeds; after Ctrl-C, report the completed runs."""
    answers: list[Answers] = []
    interrupted = False
    try:
        with (
            repeated(simulation.play, simulation.schedule, args.repeat, args.workers) as runs,
            counting(args.repeat, silent=args.json) as advance,
        ):
            for result in runs:
                answers.append(result)
                advance()
    except KeyboardInterrupt:
        interrupted = True
    if not answers:
        return INTERRUPTED
    spread = spreads(answers)
    if args.json:
        extra = {"each": [result.as_json() for result in answers], "placement": simulation.source}
        print(json.dumps({"runs": len(answers)} | spread.as_json() | extra, indent=2))
    else:
        show_spreads(Page(), spread, answers)
    if args.picture is not None and not interrupted:
        # Only results were kept, so repeat that seed.
        worst = max(answers, key=_severity)
        _draw(args.picture, simulation.play(replace(simulation.schedule, seed=worst.seed)))
    return INTERRUPTED if interrupted else _status(answers)


def _severity(result: Answers) -> tuple[bool, float]:
    """Return a sort key that is greater for a worse run; a violation is worse than any outage."""
    return result.violation is not None, max(result.longest_gap, result.longest_unanswered)


def _draw(path: Path, recorded: RecordedRun) -> None:
    """Write the timeline chart as SVG or HTML.

    :raises OSError: the file cannot be written.
    """
    picture = draw(recorded.recording, recorded.answers)
    if path.suffix == ".html":
        picture = page(picture, timeline(recorded.recording))
    path.write_text(picture, encoding="utf-8")
    print(f"Wrote {path}", file=sys.stderr)


def _status(answers: Sequence[Answers]) -> int:
    """Return the exit status for the results of one or more runs."""
    if any(result.violation is not None for result in answers):
        return VIOLATED
    return OWNERLESS if any(result.ownerless for result in answers) else 0
