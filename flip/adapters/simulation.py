"""The released members of simulated machines, faults and observers.

A function that takes `self` runs as a method of a current class; see `flip.adapters`.
"""

from __future__ import annotations

from collections.abc import Callable
from inspect import Parameter, isfunction, signature
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:  # parsing a fault must not load Twisted
    from flip.config import Config
    from flip.simulation.machine import Machine
    from flip.simulation.observer import WorldObserver
    from flip.simulation.world import World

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
    defined = vars(cls)
    if isfunction(step := defined.get("stepped")) and not _takes_world(step):
        cls.stepped = stepped(step)  # type: ignore[attr-defined]
    for released, current in OVERRIDES.items():
        if released in defined and current not in defined:
            setattr(cls, current, defined[released])
        elif current in defined and released not in defined:
            wrap = released == "standing_changed"
            setattr(cls, released, _with_standing(defined[current]) if wrap else defined[current])


def _with_standing(method: Callable[..., None]) -> Callable[..., None]:
    def standing_changed(self: object, machine: object, system: str, standing: object) -> None:
        method(self, machine, system, standing)

    return standing_changed


def _takes_world(method: Callable[..., None]) -> bool:
    """Return whether a `stepped` method expects the world, as in d5be8e7, instead of the time."""
    parameters = signature(method).parameters.values()
    return any(
        "world" in f"{parameter.name} {parameter.annotation}".lower() for parameter in parameters
    )


def stepped(current: Callable[..., None]) -> Callable[..., None]:
    """Let a `stepped` method accept the world in place of the time."""

    def stepped(*args: Any, **kwargs: Any) -> None:
        if "world" in kwargs:
            kwargs["now"] = kwargs.pop("world").now
        current(args[0], *(getattr(argument, "now", argument) for argument in args[1:]), **kwargs)

    stepped.__doc__ = current.__doc__
    vars(stepped)["current"] = current
    return stepped


def step_callback(method: Any, world: World | None) -> Any:
    """Return what the world calls after each step, bypassing the wrapper of `stepped`."""
    if current := getattr(method, "current", None):
        return current.__get__(method.__self__)
    return (lambda now: method(world)) if _takes_world(method) else method


def observe(current: Callable[[World, WorldObserver], None]) -> Callable[..., None]:
    """Let `World.observe` accept observers whose `stepped` expects the world."""

    def observe(self: World, observer: WorldObserver) -> None:
        callbacks = self.observers.stepped
        former_count = len(callbacks)
        current(self, observer)
        callbacks[former_count:] = [
            step_callback(callback, self) for callback in callbacks[former_count:]
        ]

    observe.__doc__ = current.__doc__
    return observe


def init_world(current: Callable[..., None]) -> Callable[..., None]:
    """Let `World` accept `checked`: it then has `invariants`, which observe it only if true."""

    def init(self: World, *args: Any, checked: bool | None = None, **kwargs: Any) -> None:
        current(self, *args, **kwargs)
        if checked is not None:
            from flip.simulation.invariants import Invariants

            former_observers = {
                event: list(callbacks) for event, callbacks in vars(self.observers).items()
            }
            vars(self)["invariants"] = Invariants(self)
            if not checked:
                vars(self.observers).update(former_observers)

    current_signature = signature(current)
    option = Parameter("checked", Parameter.KEYWORD_ONLY, default=None)
    vars(init)["__signature__"] = current_signature.replace(
        parameters=[*current_signature.parameters.values(), option]
    )
    return init


def init_neighbours(current: Callable[..., None]) -> Callable[..., None]:
    """Let `Neighbours` accept the world, from which it learned what each hook call now tells."""

    def init(self: object, world: World | None = None) -> None:
        current(self)

    return init


def init_placement(current: Callable[..., None]) -> Callable[..., None]:
    """Let `Placement` accept a machine and a configuration, and become that machine's index."""

    def released(self: Any, machine: Machine, config: Config) -> None:
        current(self, config, machine.stack)
        machine.placement = self

    def init(*args: Any, **kwargs: Any) -> None:
        has_machine = "machine" in kwargs or any(
            hasattr(argument, "stack") for argument in args[1:2]
        )
        initialize = released if has_machine else current
        initialize(*args, **kwargs)

    return init


alias_overrides: classmethod[object, [], None] = classmethod(_alias_overrides)
