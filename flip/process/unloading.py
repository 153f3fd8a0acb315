"""Released names that no longer have an effect: flip leaves the standard library loaded."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

UNUSED: tuple[str, ...] = ()
ALIASES: dict[str, str] = {}
ANCHOR = "_flip_anchor"


def unload(packages: Iterable[str] = UNUSED, aliases: Mapping[str, str] = ALIASES) -> None:
    """Do nothing. Programs that were written for an earlier release may still call this."""
