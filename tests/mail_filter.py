"""Tells which events the shipped mail script sends, by running the script's own filter."""

import re
import subprocess
from collections.abc import Mapping
from functools import cache
from pathlib import Path
from typing import Any

SCRIPT = Path(__file__).resolve().parents[1] / "etc" / "notify" / "mail"


def is_mailed(event: Mapping[str, Any]) -> bool:
    """Return whether the script sends an event, given as `flip events --json` prints it."""
    return _passes(event["kind"], bool(event.get("routine")), bool(event.get("repeated")))


@cache
def _passes(kind: str, routine: bool, repeated: bool) -> bool:
    environment = {
        "FLIP_EVENT": kind,
        "FLIP_ROUTINE": "1" if routine else "",
        "FLIP_REPEATED": "1" if repeated else "",
    }
    head, _ = SCRIPT.read_text().split("\nsubject=")
    missing = set(re.findall(r"\$\{?(FLIP_\w+)", head)) - set(environment)
    assert not missing, f"the filter also reads {missing}"
    command = ["/bin/sh", "-c", f"{head}\necho passed"]
    return subprocess.check_output(command, env=environment) == b"passed\n"
