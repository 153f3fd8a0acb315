"""``flip demo``: run a narrated failover scenario with real processes."""

from __future__ import annotations

import argparse
import json
import os
import sys
from typing import Any, TextIO

from flip.cli.help_text import add_command
from flip.cli.page import CLEAR_LINE, Cell, Page, unescaped
lazy from flip.cli.demo.scenario import ARBITERS, Observation, Row
lazy from flip.cli.demo.session import DemoOutcome, perform
lazy from flip.cli.demo.steps import DemoEvent


def add(subparsers: Any) -> None:
    parser = add_command(
        subparsers,
        "demo",
        help="demonstrate failover with three local nodes",
        description="Start three real nodes on this host, kill one, restart it, then partition all"
        " of them, verifying resource ownership at every step. Needs no privileges, does not change"
        " the host, and takes less than a minute.",
        notes=["exit status: 0 all steps passed, 1 a step failed, 130 interrupted by Ctrl-C"],
        examples=["flip demo", "flip demo --keep"],
    )
    parser.add_argument(
        "--keep", action="store_true", help="keep the directory with configurations, logs and hooks"
    )
    parser.add_argument("--json", action="store_true", help="print only the result, as JSON")
    parser.set_defaults(run=run)


def run(args: argparse.Namespace) -> int:
    with open(os.devnull, "w") as devnull:
        is_silent = args.json or not sys.stdout  # it is None if the shell has closed it
        screen = Screen(devnull if is_silent else sys.stdout)
        outcome = perform(screen, keep=args.keep)
        screen.end(outcome)
    if args.json:
        print(json.dumps(outcome.as_json(), indent=2))
    if outcome.error:
        _print_failure(outcome)
    return outcome.status


class Screen:
    """The demo's output, on a terminal or as plain text.

    It implements `flip.cli.demo.session.DemoDisplay`, which documents the methods.
    """

    def __init__(self, file: TextIO) -> None:
        self._file = unescaped(file)
        self._page = Page(file)
        self._can_redraw = file.isatty() and os.environ.get("TERM", "dumb") != "dumb"
        self._is_waiting = False  # whether the cursor is still on the line of `waiting`
        self._steps = 0

    def opening(self, root: str) -> None:
        """Introduce the nodes and name the working directory."""
        self._line(
            Cell("flip demo", "bold"), ": three real nodes, with real sockets and real hooks."
        )
        self._paragraph(
            "flip and flip1 share one system with two virtual IPs. flip2 is an arbiter: it votes"
            " but holds no resources. Each node probes its peers every second (gossip_interval)."
        )
        self._paragraph(
            "The hooks only create and remove files, so this host is not changed. All files are"
            f" in {root}, which is removed at the end unless you use --keep."
        )

    def step(self, title: str, text: str) -> None:
        self._steps += 1
        self._line()
        self._line(Cell(f"{self._steps}. {title}", "bold cyan"))
        self._paragraph(text)

    def waiting(self, text: str, seconds: float) -> None:
        if self._can_redraw:
            self._is_waiting = True
            line = f"   {text} ... {seconds:.1f} s"[: self._page.width - 1]
            print(f"\r{line}{CLEAR_LINE}", end="", file=self._file, flush=True)

    def moments(self, moments: list[DemoEvent]) -> None:
        for moment in moments:
            self._paragraph(moment.text, Cell(f"   {moment.after:6.2f} s  {moment.node:<6}", "dim"))

    def row(self, row: Row, seen: Observation) -> None:
        """Print what each node was seen to hold; `row.holds` supplies only the node IDs."""
        self._clear()
        self._page.table(
            [
                ["  ", "", *row.holds],
                ["  ", Cell(row.label, "bold"), *(_cell(seen, id) for id in row.holds)],
            ]
        )
        self._file.flush()

    def remark(self, text: str) -> None:
        self._paragraph(text, Cell("  ok", "green"))

    def end(self, outcome: DemoOutcome) -> None:
        """Print the closing summary."""
        self._line()
        if outcome.status == 0:
            self._line(Cell(f"All steps passed in {outcome.seconds:.0f} s", "bold green"))
            self._paragraph(
                "Every step was verified against both the nodes' status and their hooks' files."
                " No address ever had two owners."
            )
        elif not outcome.error:
            self._line("Interrupted: all demo processes were stopped.")
        if outcome.kept and not outcome.error:
            self._line(f"Kept: {outcome.kept}")

    def _paragraph(self, text: str, lead: Cell | None = None) -> None:
        self._clear()
        self._page.paragraph(lead or Cell("  "), text)
        self._file.flush()

    def _line(self, *cells: Cell | str) -> None:
        self._clear()
        self._page.line(*cells)
        self._file.flush()

    def _clear(self) -> None:
        """Erase the progress line that `waiting` has left on the terminal."""
        if self._is_waiting:
            self._is_waiting = False
            print(f"\r{CLEAR_LINE}", end="", file=self._file)


def _cell(seen: Observation, id: str) -> Cell:
    """Return the table cell with what a node holds, or "x" if it is down."""
    held = seen.held(id)
    if held is None:
        return Cell("x", "red")
    if id in ARBITERS and not held:
        return Cell("(arbiter)", "dim")
    return Cell(", ".join(sorted(held)), "green")


def _print_failure(outcome: DemoOutcome) -> None:
    page = Page(sys.stderr)
    for line in outcome.error.splitlines():
        page.paragraph(Cell("flip demo:", "bold red"), line)
    for id, lines in outcome.logs.items():
        page.line(Cell(f"The last lines of {id}'s log:", "bold"))
        for line in lines:
            page.line("  ", line)
    if outcome.kept:
        page.line(f"Logs, hooks and configurations are kept in {outcome.kept}")
