"""Released members of classes that are now attributes of their instances.

An instance's attribute takes precedence, so only access through the class arrives here.

A function that takes `self` runs as a method of a current class; see `flip.adapters`.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any


def _attribute(name: str) -> property:
    def get(self: object) -> object:
        try:
            return vars(self)[name]
        except KeyError:
            raise AttributeError(name) from None

    return property(get)


absent = _attribute("absent")
confirmed = _attribute("confirmed")
left = _attribute("left")
others = _attribute("others")


def adopt(self: object, number: int, document: bytes) -> None:
    """Adopt a committed revision."""
    vars(self)["adopt"](number, document)


def learn(self: object, answer: object) -> None:
    """Adopt the revision in a peer's response, if it is a later one."""
    vars(self)["learn"](answer)


async def decide(self: object, amend: Callable[[bytes], bytes | None]) -> Any:
    """Commit the result of `amend` as the next revision."""
    return await vars(self)["decide"](amend)
