"""Checks a fake against its interface, because mypy does not check the tests."""

import inspect
from inspect import Parameter
from typing import Generic, Protocol

POSITIONAL = (Parameter.POSITIONAL_ONLY, Parameter.POSITIONAL_OR_KEYWORD)
VARIADIC = (Parameter.VAR_POSITIONAL, Parameter.VAR_KEYWORD)


def verify(fake, interface):
    """Assert that an instance has every public member of a `Protocol` or another class.

    Its methods must accept every call that the interface allows. Properties are not evaluated.

    :raises AssertionError: with one line for each missing member or differing signature.
    """
    problems = []
    for name, declared in sorted(_members(interface).items()):
        if not hasattr(type(fake), name) and not hasattr(fake, name):
            problems.append(f"{name} is missing")
        elif inspect.isfunction(declared):
            method = getattr(fake, name)
            expected = inspect.signature(declared.__get__(fake))
            if not callable(method):
                problems.append(f"{name} is not callable")
            elif not _accepts(actual := inspect.signature(method), expected):
                problems.append(f"{name}{actual} does not accept the calls of {name}{expected}")
    if problems:
        heading = f"{type(fake).__name__} does not implement {interface.__name__}:"
        raise AssertionError("\n  ".join([heading, *problems]))


def _members(interface):
    """Return the public members by name, with None for those that are only annotated."""
    members = {}
    for base in reversed(interface.__mro__):
        if base not in (object, Generic, Protocol):
            members |= dict.fromkeys(inspect.get_annotations(base)) | dict(vars(base))
    return {
        name: member
        for name, member in members.items()
        if not name.startswith("_") or (name == "__call__" and inspect.isfunction(member))
        if not _is_alias(name, member)
    }


def _is_alias(name, member):
    """Return whether `flip.moved` added a member, which depends on what other tests imported."""
    member = getattr(member, "fget", member)
    renamed = inspect.isfunction(member) and member.__name__ != name
    return renamed or type(member).__module__ == "flip.moved"


def _accepts(actual, expected):
    """Return whether `actual` takes the fewest and the most arguments, by position and by name."""
    parameters = expected.parameters.values()
    variadic = {one.kind for one in parameters if one.kind in VARIADIC}
    if not variadic <= {one.kind for one in actual.parameters.values()}:
        return False
    named = [one for one in parameters if one.kind not in VARIADIC]
    required = [one for one in named if one.default is Parameter.empty]
    for given in (required, named):
        for by_position in (POSITIONAL, (Parameter.POSITIONAL_ONLY,)):
            args = [one for one in given if one.kind in by_position]
            kwargs = {one.name: one for one in given if one.kind not in by_position}
            try:
                bound = actual.bind(*args, **kwargs)
            except TypeError:
                return False
            for name, one in bound.arguments.items():
                if one in named and one.kind != Parameter.POSITIONAL_ONLY and one.name != name:
                    return False  # the parameters are in a different order
    return True
