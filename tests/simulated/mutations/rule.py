"""A design rule, and the patches that disable it."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

Settings = Mapping[str, Any]


def any_system(settings: Settings) -> bool:
    """Match every system."""
    return True


@dataclass(frozen=True)
class Rule:
    """A design rule that tests can disable.

    :ivar says: the behaviour that the rule requires.
    :ivar patches: the object, attribute and replacement of each patch that disables it.
    :ivar concerns: returns whether the rule applies to a system with the given settings.
    """

    says: str
    patches: Sequence[tuple[object, str, object]]
    concerns: Callable[[Settings], bool] = any_system


def nothing(*args: object, **kw: object) -> None:
    """Do nothing, in place of a disabled function."""


def false(*args: object, **kw: object) -> bool:
    """Return False, in place of a disabled predicate."""
    return False
