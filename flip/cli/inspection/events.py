"""``flip events``: show a node's log of cluster events and their causes.

The node returns the events in pages, each with a cursor, `after`, for the next request. With
``--follow``, a request waits until there is a new event.
"""

from __future__ import annotations

import argparse
import json
import re
import sys
import time
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import Any

from flip.cli.arguments import add_node, control_socket, duration
from flip.cli.help_text import add_command
from flip.cli.page import Cell, Page, when
from flip.config.locations import closest, shown
from flip.control import client
from flip.errors import ControlUnavailable

SHOWN = 50  # events shown without --since
REPEATS_SHOWN = 10  # the most repeated events among those, except with --json
WAIT = 30.0  # seconds after which a long poll returns empty
TIMEOUT_MARGIN = 5.0  # additional seconds before the request times out
MILLISECONDS = 23  # length of a timestamp with milliseconds; strftime prints microseconds
RETRY = 1.0  # seconds between attempts to reach a node that does not answer

Event = Mapping[str, Any]


def add(subparsers: Any) -> None:
    parser = add_command(
        subparsers,
        "events",
        help="show recent cluster events and their causes",
        description="Show the cluster events that a running node has recorded: which resources"
        " moved between which nodes, and why.",
        examples=["flip events --since 1h", "flip events 192.0.2.10 --follow"],
    )
    add_node(parser)
    parser.add_argument(
        "what", nargs="?", metavar="NAME", help="show only this system, data point or node"
    )
    parser.add_argument(
        "--since",
        type=duration,
        metavar="AGE",
        help=f"maximum age, such as 90s, 30m, 1h or 2d (default: the last {SHOWN} events)",
    )
    parser.add_argument(
        "--follow", "-f", action="store_true", help="keep running and print new events"
    )
    parser.add_argument("--json", action="store_true", help="print one JSON object per line")
    parser.set_defaults(run=run)


def run(args: argparse.Namespace) -> int:
    page = Page()
    concerns = _concerning(args.what)
    pages = _read(control_socket(args), _selection(args), follow=args.follow)
    if args.what is not None:
        pages = _noting_no_match(pages, args.what)
    for events in pages:
        for event in filter(concerns, events):
            if args.json:
                print(json.dumps(event))
            else:
                timestamp = when(event["time"], "%Y-%m-%d %H:%M:%S.%f")[:MILLISECONDS]
                mark = " (repeated)" if event.get("repeated") else ""
                page.line(Cell(timestamp, "dim"), f"  {event['text']}{mark}")
        print(end="", flush=True)  # output to a pipe is block-buffered
    return 0


def _selection(args: argparse.Namespace) -> dict[str, Any]:
    """Return the fields of the first request."""
    if args.since is not None:
        return {"since": max(time.time() - args.since, 0)}
    if args.json:
        return {"last": SHOWN}
    return {"last": SHOWN, "repeats": REPEATS_SHOWN}


def _noting_no_match(pages: Iterator[list[Event]], name: str) -> Iterator[list[Event]]:
    """Yield the pages, and print a note if none of the past events concerns `name`."""
    concerns = _concerning(name)
    searched = 0
    names: set[str] = set()
    for events in pages:
        yield events
        if any(map(concerns, events)):
            break
        if not events:
            similar = closest(name, sorted(names))
            guess = f" Did you mean {shown(similar)}?" if similar else ""
            print(
                f"flip events: no event mentions {shown(name)} ({searched} searched).{guess}"
                " 'flip status' shows the names, and --since selects older events.",
                file=sys.stderr,
            )
            break
        searched += len(events)
        names.update(*map(_involved, events))
    yield from pages


def _involved(event: Event) -> list[str]:
    """Return the data points, the system and the nodes that an event's fields name."""
    named = (event.get(field) for field in ("system", "from", "to"))
    return [*event.get("data", ()), *filter(None, named)]


def _read(socket: Path, selection: Mapping[str, Any], *, follow: bool) -> Iterator[list[Event]]:
    """Yield events from the node, one page at a time; an empty page follows the past ones."""
    answer = client.request(socket, "events", **selection)
    yield answer["events"]
    while follow or answer["events"]:  # without --follow, an empty page is the end
        wait = 0.0 if answer["events"] else WAIT
        try:
            answer = client.request(
                socket, "events", timeout=wait + TIMEOUT_MARGIN, after=answer["after"], wait=wait
            )
        except ControlUnavailable:
            if not follow:
                raise
            _await_node(socket, answer["after"])
            continue
        yield answer["events"]


def _await_node(socket: Path, after: int) -> None:
    """Block until the node responds again, for example after a restart."""
    print("flip events: the node is not responding; retrying", file=sys.stderr)
    while True:
        time.sleep(RETRY)
        try:
            client.request(socket, "events", after=after)
        except ControlUnavailable:
            continue
        return


def _concerning(name: str | None) -> Callable[[Event], bool]:
    """Return a filter for events that involve or mention a system, data point or node."""
    if name is None:
        return lambda event: True
    # Match whole names only: 10.0.0.1 must not match 10.0.0.10.
    # A "." or ":" may follow only as punctuation, that is, not before a letter or digit.
    pattern = re.compile(rf"(?<![\w.:/-]){re.escape(name)}(?![\w/-]|[.:]\w)")

    def concerns(event: Event) -> bool:
        return name in _involved(event) or pattern.search(event["text"]) is not None

    return concerns
