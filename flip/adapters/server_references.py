"""The released form of `flip.config.changes.server_references`, which covered only `order`."""

from __future__ import annotations

from collections.abc import Container
from typing import Any


def restrict_order(system: dict[str, Any], servers: Container[str]) -> None:
    """Remove all but `servers` from a system's `order`, and the setting itself if none remains."""
    if order := [id for id in system.get("order", ()) if id in servers]:
        system["order"] = order
    else:
        system.pop("order", None)
