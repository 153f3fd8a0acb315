"""jsonschema's validator, with the format of flip's settings and keywords for long lists.

jsonschema is imported on first use, because most commands validate nothing. A daemon validates its
file before it starts.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from functools import cache, partial
from typing import Any

lazy from jsonschema import Draft202012Validator, FormatChecker, ValidationError, validators

from flip.config.hosts import is_address


def validator_for(schema: Mapping[str, Any]) -> Any:
    """Return the jsonschema validator for one of flip's schemas."""
    return _factory()(schema)


def conforms(value: Any, schema: Mapping[str, Any]) -> bool:
    """Return whether a JSON value is valid."""
    return bool(validator_for(schema).is_valid(value))


@cache
def _factory() -> Callable[[Mapping[str, Any]], Any]:
    checker = FormatChecker(formats=())
    checker.checks("ip")(lambda value: not isinstance(value, str) or is_address(value))
    keywords = {"items": _items, "uniqueItems": _unique}
    return partial(validators.extend(Draft202012Validator, keywords), format_checker=checker)


def _items(validator: Any, item_schema: Any, value: Any, _schema: Any) -> Iterator[ValidationError]:
    """Implement the "items" keyword efficiently for lists of up to a million items.

    The jsonschema implementation prepares the schema again for each item. This one assumes that an
    item schema with "anyOf" has no other constraints, and also applies to the "prefixItems".
    """
    if isinstance(value, list):
        forms = [validator.evolve(schema=form) for form in item_schema.get("anyOf", [item_schema])]
        for at, item in enumerate(value):
            if not any(form.is_valid(item) for form in forms):
                yield from validator.descend(item, item_schema, path=at)


def _unique(_validator: Any, _unique: bool, value: Any, _schema: Any) -> Iterator[ValidationError]:
    """Implement "uniqueItems" for strings; jsonschema takes quadratic time on mixed types."""
    if isinstance(value, list):
        texts = [item for item in value if isinstance(item, str)]
        if len(set(texts)) < len(texts):
            yield ValidationError("repeated items")
