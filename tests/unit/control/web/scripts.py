"""Runs the dashboard's scripts that need no browser in Node.js, on simulated nodes' answers."""

import json
import subprocess

from flip.monitoring.history.events import plain
from flip.monitoring.reports.status import status
from tests.support.required import require
from tests.unit.control.web.sites import FOLDER

SCRIPTS = ("elements", "status", "summary", "history", "outages")
HANG = 1800  # seconds; in CI, the slow suite can wait for a CPU during all other stages


def view_of(machine, skipped=0):
    """Return what the page of a machine's node loads, without its `skipped` oldest events."""
    parts = machine.running_node.parts
    events = [plain(event) for event in parts.events.after(0, 10_000)][skipped:]
    return {"status": status(parts), "events": events, "truncated": skipped > 0}


def evaluate(body, views):
    """Return the result of an arrow function's body for each `view`, which the page has loaded."""
    require("node")
    scripts = "".join((FOLDER / f"page.{name}.js").read_text() for name in SCRIPTS)
    program = f"""{scripts}
        console.log(JSON.stringify({json.dumps(views)}.map((view) => {{
          status = view.status;
          known.splice(0, Infinity, ...(view.events ?? []));
          truncated = view.truncated;
          return (() => {body})();
        }})));"""
    return json.loads(subprocess.check_output(["node"], input=program, text=True, timeout=HANG))
