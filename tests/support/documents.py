"""The Markdown documents, their JSON samples, and the output of commands."""

from __future__ import annotations

import contextlib
import io
import json
import os
import re
from collections.abc import Iterator
from pathlib import Path
from unittest import mock

import flip.cli
from flip.cli.manual.pages import with_tables
from flip.config.parsing.document import parse
from flip.config.settings import TOP
from flip.config.system_settings import SYSTEM
from tests.support.checkout import ROOT

EXAMPLE = ROOT / "etc" / "flip.json"
JSON_BLOCK = re.compile(r"^```json\n(.*?)^```$", re.M | re.S)


def documents() -> Iterator[Path]:
    """Yield every Markdown document."""
    yield from sorted(ROOT.glob("*.md"))
    for folder in ("docs", "benchmarks", "flip", "packaging", "tests"):
        yield from sorted((ROOT / folder).rglob("*.md"))


def built(document: Path) -> str:
    """Return the text of a document with its generated tables."""
    return with_tables(document.read_text())


def printed(*argv: str) -> str:
    """Return the output of a command on a wide terminal without colors."""
    output = io.StringIO()
    with mock.patch.dict(os.environ, {"COLUMNS": "120"}), contextlib.redirect_stdout(output):
        flip.cli.main(argv)
    return output.getvalue()


def completed(text: str) -> dict:
    """Return etc/flip.json with a sample merged into it."""
    sample, _ = parse(text.encode() if text.startswith("{") else f"{{{text}}}".encode())
    whole = json.loads(EXAMPLE.read_text())
    systems = whole["cluster"]["system"]
    if "config" in sample:  # such fragments have the settings of VIPs
        systems["ip"] = {"provider": "address", "type": "failover", "data": ["192.0.2.10"]}
    if sample.get("quorum") == 1:  # such a fragment is for a pair
        del whole["servers"]["flip2"]
    for name, value in sample.items():
        if name in {setting.name for setting in TOP}:
            whole[name] = value
        elif name in {setting.name for setting in SYSTEM}:
            systems["ip"][name] = value
        else:
            systems[name] = value
    if "cluster" not in sample:
        for server in [*whole["servers"].values()][:2]:
            server["systems"] = [*systems]
    return whole
