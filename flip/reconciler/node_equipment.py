"""How the parts around the reconciler read what a node has made for its configuration."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Protocol

from flip.config import Config
from flip.guard.interface import Guard
from flip.process.programs.call import Hook


class NodeEquipment(Protocol):
    """A node replaces all of this before its parts switch, so read it at each use."""

    @property
    def config(self) -> Config:
        """The active configuration."""

    @property
    def hooks(self) -> Mapping[str, Mapping[str, Hook]]:
        """The programs of this node's systems, by system and setting."""

    @property
    def guard(self) -> Guard | None:
        """The lease watchdog, once a configuration has needed one."""
