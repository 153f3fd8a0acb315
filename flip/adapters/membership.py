"""The released way to give the roster data lists, in one step."""

from __future__ import annotations

from collections.abc import Mapping

from flip.membership.roster import Roster


def learn_lists(self: Roster, lists: Mapping[bytes, tuple[str, ...]]) -> None:
    """Store the missing data lists, and decode the claims that were waiting for them."""
    self.read_claims(self.take_lists(lists))
