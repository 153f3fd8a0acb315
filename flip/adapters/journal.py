"""The released way to delete one record.

A function that takes `self` runs as a method of a current class; see `flip.adapters`.
"""

from __future__ import annotations

from flip.journal.store import Store


def forget(self: Store, system: str, datum: str) -> None:
    """Delete the record of a data point."""
    self.hold({(system, datum): None})
