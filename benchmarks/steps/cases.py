"""The requests that are measured, in their order. Each group leaves the VIPs where they were."""

from __future__ import annotations

import time
from collections.abc import Callable
from copy import deepcopy

from benchmarks.steps.lab import Lab

Case = Callable[[Lab], object]

EXTRA_VIP = "10.78.254.1"
FIRST_VIP = "10.78.0.1"
IDLE = 6.0  # seconds, in which each periodic task runs
ANY_HEALTH = (0, 1, 2)
REFUSED = (1,)
STREAM = ("--header", "Accept: text/event-stream", "--max-time", "2")
PAGES = (
    "/",
    "/metrics",
    "/v1/status",
    "/v1/health",
    "/v1/ready",
    "/v1/where?what=n1",
    f"/v1/where?what={FIRST_VIP}",
    "/v1/events?last=1000",
    "/v1/openapi.json",
)


def page(*paths: str) -> Case:
    """Return a case that reads pages."""
    return lambda lab: lab.get(*paths, check=True)


def command(*words: str, statuses: tuple[int, ...] = (0,)) -> Case:
    """Return a case that runs `flip`."""
    return lambda lab: lab.flip(*words, statuses=statuses)


def drain(lab: Lab) -> None:
    """Move all VIPs to the second node."""
    lab.flip("drain", "--wait")
    lab.settle(0)


def undrain(lab: Lab) -> None:
    """Take all VIPs back."""
    lab.flip("undrain")
    lab.settle(lab.vips)


def hand_over(lab: Lab) -> None:
    """Give the VIPs up as before a reboot, and take them back as when it is cancelled."""
    began = time.monotonic()
    while lab.request("hand-over", host=True, waited=time.monotonic() - began)["state"] != "done":
        time.sleep(0.2)
    undrain(lab)


def with_extra_vip(lab: Lab) -> str:
    """Write a file that adds a VIP, and return its name."""
    settings = deepcopy(lab.settings)
    settings["cluster"]["system"]["s0"]["data"].append(EXTRA_VIP)
    return lab.write("new.json", settings).name


def diff(lab: Lab) -> None:
    """Preview the addition of a VIP."""
    lab.flip("diff", with_extra_vip(lab), statuses=(0, 1))


def apply(lab: Lab) -> None:
    """Add a VIP, which also commits the first revision."""
    lab.flip("apply", with_extra_vip(lab), "--yes")
    lab.settle(lab.vips + 1)


def reload(lab: Lab) -> None:
    """Change a setting of the first node."""
    lab.write("flip.json", lab.settings | {"log_format": "json"})
    lab.flip("reload")


def move(lab: Lab) -> None:
    """Move a system away and back."""
    lab.flip("move", "s0", "n2")
    lab.flip("move", "s0", "n1")
    lab.settle(lab.vips)


def enable(lab: Lab) -> None:
    """Start the disabled system again."""
    lab.flip("enable", "s0", "--yes")
    lab.settle(lab.vips)


def rotate_key(lab: Lab) -> None:
    """Replace the key, and ask whether the previous one can be revoked."""
    lab.flip("key", "--rotate", "--yes")
    lab.flip("key", "--drop", "--dry-run", statuses=(0, 1))


def restart(lab: Lab) -> None:
    """Restart the first node; its start, before the event loop runs, is no step."""
    lab.flip("restart")
    lab.settle(lab.vips)


def refusals(lab: Lab) -> None:
    """Run the commands that a healthy cluster without alerts refuses, or has no work for."""
    lab.flip("release", "s0", FIRST_VIP, "--force", statuses=REFUSED)
    lab.flip("confirm-down", "n3", "--force", statuses=REFUSED)
    lab.flip("test-notify", statuses=REFUSED)
    lab.flip("force-start", statuses=(0, 1))


GROUPS: dict[str, dict[str, Case]] = {
    "moves": {
        "drain": drain,
        "diff on a drained node": diff,
        "undrain": undrain,
        "hand-over": hand_over,
    },
    "pages": {
        "no request": lambda lab: time.sleep(IDLE),
        **{path: page(path) for path in PAGES},
        "event stream": lambda lab: lab.get("/v1/events?after=0", options=STREAM),
        "all pages four times, in parallel": page(*PAGES * 4),
    },
    "queries": {
        "status": command("status", statuses=ANY_HEALTH),
        "status NAME": command("status", "n1", statuses=ANY_HEALTH),
        "health": command("health", statuses=ANY_HEALTH),
        "events": command("events", "--since", "1h"),
        "config": command("config"),
        "plan": command("plan", "--down", "n1", "--then-down", "n2", statuses=ANY_HEALTH),
        "diff": diff,
    },
    "maintenance": {
        "pause": command("pause"),
        "resume": command("resume"),
        "retry": command("retry"),
        "drain-time": lambda lab: lab.request("drain-time"),
        "release, confirm-down, test-notify, force-start": refusals,
    },
    "changes": {
        "apply": apply,
        "data remove": command("data", "remove", "s0", EXTRA_VIP, "--yes"),
        "first-revision": lambda lab: lab.request("first-revision"),
        "config --history": command("config", "--history"),
        "reload": reload,
    },
    "edits": {
        "move": move,
        "disable": command("disable", "s0", "--yes"),
        "enable": enable,
        "key": rotate_key,
        "config --save": command("config", "--save", "--force"),
    },
    "restart": {"restart": restart},
}
