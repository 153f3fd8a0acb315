"""Decides whether a value conforms to a JSON schema of flip's settings, without explaining why not.

jsonschema takes 4 MB and a tenth of a second to load, so it is loaded only to report errors. A test
checks that both agree.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from ipaddress import ip_address
from typing import Any

Schema = Mapping[str, Any]


def conforms(value: Any, schema: Schema | bool) -> bool:
    """Return whether a JSON value is valid.

    :raises KeyError: the schema has a keyword that is not implemented here.
    """
    if isinstance(schema, bool):
        return schema
    for keyword, argument in schema.items():
        applies, holds = _KEYWORDS[keyword]
        if applies(value) and not holds(value, argument, schema):
            return False
    return True


def is_address(value: Any) -> bool:
    """Check the "ip" format, which applies only to strings."""
    try:
        return not isinstance(value, str) or bool(ip_address(value))
    except ValueError:
        return False


def _is_number(value: Any) -> bool:
    return isinstance(value, int | float) and not isinstance(value, bool)


_TYPES: dict[str, Callable[[Any], bool]] = {
    "string": lambda value: isinstance(value, str),
    "array": lambda value: isinstance(value, list),
    "object": lambda value: isinstance(value, dict),
    "boolean": lambda value: isinstance(value, bool),
    "number": _is_number,
    "integer": lambda value: _is_number(value) and value % 1 == 0,
}
_STRING = _TYPES["string"]
_ARRAY = _TYPES["array"]
_OBJECT = _TYPES["object"]


def _always(value: Any) -> bool:
    return True


def _is_listed(value: Any, choices: list[Any], _: Schema) -> bool:
    # In JSON, false is not 0.
    is_bool = isinstance(value, bool)
    return any(value == choice and is_bool == isinstance(choice, bool) for choice in choices)


def _has_unique_strings(value: list[Any], _unique: bool, _: Schema) -> bool:
    """Check "uniqueItems" for strings only, as `flip.config.schema` does."""
    strings = [item for item in value if isinstance(item, str)]
    return len(set(strings)) == len(strings)


def _properties_conform(value: dict[str, Any], schemas: Schema, _: Schema) -> bool:
    return all(conforms(item, schemas.get(name, True)) for name, item in value.items())


def _others_conform(value: dict[str, Any], other: Schema | bool, schema: Schema) -> bool:
    return all(conforms(value[name], other) for name in value.keys() - schema.get("properties", ()))


# By keyword: whether it applies to a value, and whether the value satisfies it. The second function
# receives the value, the keyword's argument and the enclosing schema.
_KEYWORDS: dict[str, tuple[Callable[[Any], bool], Callable[[Any, Any, Schema], bool]]] = {
    "$schema": (_always, lambda *_: True),
    "description": (_always, lambda *_: True),
    "type": (_always, lambda value, name, _: _TYPES[name](value)),
    "enum": (_always, _is_listed),
    "anyOf": (_always, lambda value, forms, _: any(conforms(value, form) for form in forms)),
    "not": (_always, lambda value, form, _: not conforms(value, form)),
    # Negated, so that NaN passes as it does in jsonschema.
    "minimum": (_is_number, lambda value, least, _: not value < least),
    "maximum": (_is_number, lambda value, most, _: not value > most),
    "minLength": (_STRING, lambda value, least, _: len(value) >= least),
    "maxLength": (_STRING, lambda value, most, _: len(value) <= most),
    "pattern": (_STRING, lambda value, pattern, _: re.search(pattern, value) is not None),
    "format": (_STRING, lambda value, name, _: {"ip": is_address}[name](value)),
    "minItems": (_ARRAY, lambda value, least, _: len(value) >= least),
    "maxItems": (_ARRAY, lambda value, most, _: len(value) <= most),
    "uniqueItems": (_ARRAY, _has_unique_strings),
    "items": (_ARRAY, lambda value, form, _: all(conforms(item, form) for item in value)),
    "prefixItems": (_ARRAY, lambda value, forms, _: all(map(conforms, value, forms))),
    "minProperties": (_OBJECT, lambda value, least, _: len(value) >= least),
    "required": (_OBJECT, lambda value, names, _: all(name in value for name in names)),
    "properties": (_OBJECT, _properties_conform),
    "additionalProperties": (_OBJECT, _others_conform),
    "propertyNames": (_OBJECT, lambda value, form, _: all(conforms(name, form) for name in value)),
}
