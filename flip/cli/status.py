"""``flip status``: what a running node knows and does."""

from __future__ import annotations

import argparse
import json
import sys
import time
from collections.abc import Container, Mapping
from pathlib import Path
from typing import Any

from flip.cli import addresses, exclusive, ownership
from flip.cli.arguments import add_node, control_socket
from flip.cli.page import Cell, Page, Row, lasted, listing, when
from flip.errors import ControlUnavailable

STYLES = {"alive": "green", "probably_down": "yellow", "down": "red", "left": "dim"}
MOST_LINES = 10  # about one system's failed, and waiting, data points
MOST_EVENTS = 5
INTERVAL = 2.0  # seconds between two looks
OUTSIDERS = {"/witness": "the witness", "/operator": "an operator"}  # voters, no members
Status = Mapping[str, Any]


def add(subparsers: Any) -> None:
    parser = subparsers.add_parser(
        "status",
        help="ask a running node for its members, systems and troubles",
        description="Ask a running node what it knows and does.",
    )
    add_node(parser)
    parser.add_argument(
        "what",
        nargs="?",
        metavar="WHAT",
        help="only who has this data point, since when and why; or all of a system, or a server",
    )
    parser.add_argument("--json", action="store_true", help="print everything as JSON")
    parser.add_argument(
        "--watch", action="store_true", help=f"repeat it every {INTERVAL:g} s, until Ctrl-C"
    )
    parser.set_defaults(run=run)


def run(args: argparse.Namespace) -> int:
    path, page = control_socket(args), Page()
    if not args.watch:
        return _tell(_ask(path, args.what), args, page)
    while True:
        try:
            answer = _ask(path, args.what)
        except ControlUnavailable as error:  # it may be restarted
            print(f"flip status: {error}", file=sys.stderr)
        else:
            if not args.json:
                page.begin()
                page.line(Cell(when(time.time()), "dim"))
            _tell(answer, args, page)
            page.end()
        time.sleep(INTERVAL)


def _ask(path: Path, what: str | None) -> Any:
    from flip.control.client import request

    return request(path, "status") if what is None else request(path, "where", what=what)


def _tell(answer: Any, args: argparse.Namespace, page: Page) -> int:
    from flip.monitoring.status_types import read

    if args.json:
        print(json.dumps(answer, indent=None if args.watch else 2))  # watched: an answer a line
    elif args.what is None:
        show(read(answer), page)
    else:
        ownership.show(answer, page)
    return ownership.found(answer, args.what) if args.what is not None else 0


def show(status: Status, page: Page) -> None:
    """Print a status for people: what is wrong first, then members, systems and events."""
    from flip.monitoring.problems import unreached

    _show_verdict(status, page)
    _show_node(status, page)
    _show_members(status, unreached(status), page)
    _show_systems(status, page)
    addresses.show(status, page)
    page.line()
    exclusive.show(status, page)
    for event in sorted(status["events"], key=lambda event: event["time"])[-MOST_EVENTS:]:
        page.paragraph(Cell(when(event["time"]), "dim"), event["text"])


def _show_verdict(status: Status, page: Page) -> None:
    """One line that all is well; or one for each trouble, the worst first, with its cure."""
    from flip.alarms import Severity
    from flip.monitoring.problems import headline, troubles

    found = troubles(status)
    if not found:
        page.line(Cell(headline(status, found), "green"))
    for trouble in found:
        critical = trouble.severity is Severity.CRITICAL
        word = "ALARM" if critical or trouble.cure is not None else "WAIT"
        page.paragraph(Cell(word, "bold red" if critical else "bold yellow"), trouble.line)
    page.line()


def _show_node(status: Status, page: Page) -> None:
    quorum = f"quorum {status['quorum']} of {len(status['members'])}"
    contact = Cell(f"in touch ({quorum})", "green")
    if not status["in_touch"]:
        contact = Cell(f"NOT IN TOUCH with a {quorum}: it takes nothing over", "bold red")
    elif not status["settled"]:
        contact = Cell(f"in touch ({quorum}), NOT SETTLED: waits for the others", "yellow")
    page.line(Cell(status["id"], "bold"), f" is {status['status']}, ", contact)
    witness = status["witness"]
    if witness is not None and witness["reached"]:
        answers = [one for one, ago in witness["answered"].items() if ago is not None]
        page.line(f"a witness answers: {', '.join(answers)}")
    config = status["config"]
    version = f", config_version {config['version']}" if config["version"] else ""
    if config.get("revision"):  # an older node knows of none
        version = f", revision {config['revision']} of what all agree on"
    page.paragraph(
        Cell(f"up for {lasted(status['uptime'])},"),
        f"flip {status['version']}, incarnation {status['incarnation']}, boot {status['boot']}, "
        f"{config['path']} (digest {config['digest']}{version})",
    )
    for note in config.get("notes", ()):
        page.paragraph(Cell("note:", "yellow"), note)
    page.line()


def _show_members(status: Status, silent: Container[str], page: Page) -> None:
    rows: list[Row] = [["MEMBER", "STATE", "VOTES", "LAST ACK", "HOLDS"]]
    troubles: list[tuple[str, str]] = []
    systems = {name for member in status["members"].values() for name in member["systems"]}
    for id, member in status["members"].items():
        me = id == status["id"]
        state, votes = member["state"], member["votes"]
        # Where it is not there, it is its last word, which counts for nothing.
        before = "before: " if id in silent or state in ("down", "left") else ""
        style = STYLES.get(state, "")
        if id in silent and state == "alive":
            # To call it down may take a quorum that there is not.
            state, style = "NOT REACHED", "bold red"
        # Nothing, before its first packet.
        life = member["status"] or ("" if id in silent else "not heard of")
        if life not in ("", "active", state):
            state = f"{state}, {life}"
        rows.append(
            [
                f"{id} (me)" if me else id,
                Cell(state, style),
                f"{len(votes)} of {status['quorum']}: {_spoken(votes)}" if votes else "-",
                "-" if me else _ago(member["last_ack"]),
                listing(_claims(member["systems"], named=len(systems) > 1), before),
            ]
        )
        if not me:
            troubles += [(id, trouble) for trouble in _troubles(member)]
    page.table(rows)
    for id, trouble in troubles:
        page.paragraph(Cell(f"{id}:", "yellow"), trouble)
    page.line()


def _spoken(votes: list[str]) -> str:
    return ", ".join(OUTSIDERS.get(voter, voter) for voter in votes)


def _claims(systems: Mapping[str, Any], *, named: bool) -> list[str]:
    claims = []
    for name, system in systems.items():
        phases = dict.fromkeys(system["held"], "held") | system["claims"]
        for datum, phase in phases.items():
            claim = f"{name} {datum}" if named else datum
            claims.append(claim if phase == "held" else f"{claim} ({phase})")
    return claims


def _ago(seconds: float | None) -> str:
    return "never" if seconds is None else f"{lasted(seconds)} ago"


def _troubles(member: Mapping[str, Any]) -> list[str]:
    troubles = []
    if member["config"] == "differs":
        troubles.append("runs another configuration")
    out = [
        f"{name} ({system['standing']})"
        for name, system in member["systems"].items()
        if not system["eligible"]
    ]
    if out:
        troubles.append(f"not eligible for {', '.join(out)}")
    return troubles


def _show_systems(status: Status, page: Page) -> None:
    if not status["systems"]:
        page.line("This node has no systems: it only votes.")
    else:
        rows: list[Row] = [["SYSTEM", "TYPE", "WANTED", "HELD", "FAILED", "WAITING"]]
        for name, system in status["systems"].items():
            failed = len(system["failed"])
            differs = set(system["wanted"]) != set(system["held"]) or not system["held"]
            rows.append(
                [
                    name,
                    system["type"],
                    listing(system["wanted"]) if differs else "as held",
                    listing(system["held"]),
                    Cell(str(failed), "bold red" if failed else ""),
                    str(len(system["waiting"])),
                ]
            )
        page.table(rows)
    for name, system in status["systems"].items():
        if system["ineligible"]:
            word = system["standing"].upper()
            page.paragraph(Cell(f"{name}: {word}, NOT ELIGIBLE", "bold red"), system["ineligible"])
        check = system["check"]
        if check is not None and check["reason"]:
            fit = f"failing for {lasted(check['for'])}" if not check["fit"] else "fit so far"
            page.paragraph(Cell(f"{name} health check ({fit}):", "red"), check["reason"])
        for word, style in (("failed", "red"), ("waiting", "yellow")):
            reasons = list(system[word].items())
            for datum, reason in reasons[:MOST_LINES]:
                page.paragraph(Cell(f"{name} {datum} {word}:", style), reason)
            if len(reasons) > MOST_LINES:
                page.line(f"{name}: {len(reasons) - MOST_LINES} more {word}; --json shows all")
