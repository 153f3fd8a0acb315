"""The released members of simulated machines, faults and observers."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

if TYPE_CHECKING:  # parsing a fault must not load Twisted
    from flip.simulation.machine import Machine

# Methods that subclasses override. Released name: current name.
OVERRIDES = {
    "afflicted": "affected",
    "befall": "inject",
    "relieve": "clear",
    "standing_changed": "eligibility_changed",
}


def recorded(self: Machine) -> set[tuple[str, str]] | None:
    """Return the data points that the journal on the machine's disk records."""
    return self.disk.recorded()


def _alias_overrides(cls: type) -> None:
    """Give each method that a new subclass defines both of its names.

    An alias in the base class would not do: the simulator would never call an override with the
    released name, and a call by that name would skip the overrides with the current one.
    """
    own = vars(cls)
    for released, current in OVERRIDES.items():
        if released in own and current not in own:
            setattr(cls, current, own[released])
        elif current in own and released not in own:
            wrap = released == "standing_changed"
            setattr(cls, released, _with_standing(own[current]) if wrap else own[current])


def _with_standing(method: Callable[..., None]) -> Callable[..., None]:
    def standing_changed(self: object, machine: object, system: str, standing: object) -> None:
        method(self, machine, system, standing)

    return standing_changed


alias_overrides: classmethod[object, [], None] = classmethod(_alias_overrides)
