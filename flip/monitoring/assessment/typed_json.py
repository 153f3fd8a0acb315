"""A check of decoded JSON against its type, which saves commands the import of msgspec.

It accepts only what msgspec accepts, with the same result, and leaves all other values to msgspec.
"""

from __future__ import annotations

import math
from functools import cache
from types import NoneType, UnionType
from typing import (
    Any,
    Literal,
    NotRequired,
    Union,
    get_args,
    get_origin,
    get_type_hints,
    is_typeddict,
)

from flip.config.locations import is_text

LARGEST = 2**63 - 1  # integer that every version of msgspec decodes


class Nonconforming(Exception):
    """A value does not have its declared type, or is too unusual for this check."""


def converted(value: Any, declared: Any) -> Any:
    """Return a value as the declared type, which may turn integers into floats.

    :raises Nonconforming: msgspec must decide.
    """
    kind = type(value)
    if kind is declared and _is_ordinary_scalar(value):
        return value
    if kind is int and declared in (int, float) and abs(value) <= LARGEST:
        return declared(value)
    origin, inner = _parts(declared)  # such as `list` and `(str,)` for `list[str]`
    is_optional = origin in (Union, UnionType) and inner[1:] == (NoneType,)
    if is_optional:
        return None if value is None else converted(value, inner[0])
    if origin is NotRequired:
        return converted(value, inner[0])
    if origin is Literal and kind is str and value in inner:
        return value
    return _converted_container(value, declared)


def _is_ordinary_scalar(value: Any) -> bool:
    """Return whether a value is valid text, a finite float or a boolean."""
    kind = type(value)
    if kind is str:
        return is_text(value)
    if kind is float:
        return math.isfinite(value)
    return kind is bool


def _converted_container(value: Any, declared: Any) -> Any:
    """Convert a list, a dictionary or a `TypedDict`; any other value is `Nonconforming`."""
    kind = type(value)
    origin, inner = _parts(declared)
    if kind is list and origin is list:
        return [converted(element, inner[0]) for element in value]
    if kind is dict and origin is dict:
        key_type, entry_type = inner
        return {
            converted(key, key_type): converted(entry, entry_type) for key, entry in value.items()
        }
    if kind is dict and is_typeddict(declared):
        fields = _fields(declared)
        # It has every required key, and no unknown one.
        if declared.__required_keys__ <= value.keys() <= fields.keys():
            return {key: converted(entry, fields[key]) for key, entry in value.items()}
    raise Nonconforming


@cache
def _parts(declared: Any) -> tuple[Any, tuple[Any, ...]]:
    return get_origin(declared), get_args(declared)


@cache
def _fields(declared: Any) -> dict[str, Any]:
    return get_type_hints(declared, include_extras=True)
