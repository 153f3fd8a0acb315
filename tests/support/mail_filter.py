"""Tells which events a `notify` program mails, if it filters as the script of 0.4.0 does."""

from collections.abc import Mapping
from typing import Any

KINDS = (
    *("alarm", "alarm-ended", "repeating", "persists", "repeating-ended"),
    *("taken", "unserved", "disabled", "down", "alive", "out-of-touch", "in-touch"),
    *("failed", "drift", "unfit", "demoted", "fit", "check-passed"),
)


def is_mailed(event: Mapping[str, Any]) -> bool:
    """Return whether the program sends an event, given as `flip events --json` prints it."""
    return event["kind"] in KINDS and not event.get("routine") and not event.get("repeated")
