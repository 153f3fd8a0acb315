"""The copy of flip that the nodes run, and the defects that can be planted in it.

With a copy, flip needs no switch for a defect, and the checkout can change during a campaign.
"""

from __future__ import annotations

import compileall
import shutil
from pathlib import Path
from typing import NamedTuple

from flip.base.version import version
from tests.support.checkout import ROOT


class Defect(NamedTuple):
    """A method or function that does nothing but return a constant."""

    module: str
    method: str
    result: object


DEFECTS = {
    "ignored-grants": Defect("flip.cluster.leases.voter", "_Ledger.is_free", True),
    "no-failover": Defect("flip.cluster.membership.roster", "Roster.accuse", None),
    "no-deadline": Defect("flip.addresses.draining.copies", "LoopbackCopies._seconds_left", 1.0),
    "hasty-voters": Defect("flip.reconciler.exits.voter_exit", "VoterExit._find_dependents", ()),
    "hasty-commands": Defect("flip.cli.progress", "follow", {"state": "served", "text": ""}),
    "service-first": Defect("flip.reconciler.per_system.vip_first", "VipFirst.applies", False),
    "always-planned": Defect(
        "flip.reconciler.per_system.planned_stops", "PlannedStops.is_planned", True
    ),
}


class Versions(NamedTuple):
    """The directories from which nodes import flip."""

    new: Path
    old: Path | None


def install(directory: Path, defect: Defect | None) -> Path:
    """Copy this checkout's flip into a directory, and return that directory."""
    for package in ("flip", "twisted"):
        shutil.copytree(ROOT / package, directory / package)
    (directory / "PKG-INFO").write_text(f"Name: flip\nVersion: {version()}\n")
    if defect is not None:
        source = directory.joinpath(*defect.module.split(".")).with_suffix(".py")
        with source.open("a") as file:
            file.write(f"\n{defect.method} = lambda *args, **keywords: {defect.result!r}\n")
    compileall.compile_dir(directory, quiet=1)
    return directory
