"""The released table of functions that each check one keyword of a schema."""

from __future__ import annotations

from collections.abc import Mapping
from functools import partial
from typing import Any

from flip.adapters.config import Check, Schema
from flip.config.validation.conformance import conforms

_KEYWORDS = """$schema description type enum minimum maximum minLength maxLength pattern format not
anyOf items minItems maxItems uniqueItems required minProperties propertyNames properties
additionalProperties"""


def _check(keyword: str, value: Any, asked: Any, schema: Schema) -> bool:
    alone = {keyword: asked}
    if keyword == "additionalProperties":
        alone["properties"] = {name: {} for name in schema.get("properties", ())}
    return conforms(value, alone)


CHECKS: Mapping[str, Check] = {keyword: partial(_check, keyword) for keyword in _KEYWORDS.split()}
