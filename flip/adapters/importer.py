"""The released review of scripts, which took no options."""

from __future__ import annotations

from collections.abc import Iterable

from flip.importer.keepalived.ledger import Ledger
from flip.importer.keepalived.scripts import ScriptConversion
from flip.importer.keepalived.trackers import Command, Tracker
from flip.importer.keepalived.vocabulary import Vocabulary
from flip.importer.model import ImportOptions

SCRIPT: Vocabulary = {}  # every keyword of a vrrp_script is converted


def advise(ledger: Ledger, trackers: Iterable[Tracker], commands: Iterable[Command]) -> None:
    """Add the actions and differences for the checks and notify scripts of a system."""
    scripts = ScriptConversion(ledger, ImportOptions())
    for tracker in trackers:
        scripts.review_check(tracker)
    for command in commands:
        scripts.review_notify(command)
