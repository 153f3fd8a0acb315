"""JSON schema validation, with readable errors for missing, unknown and invalid settings.

jsonschema finds the errors, which are reworded here. The alternatives of an "anyOf" are the forms
that a value may have.
"""

from __future__ import annotations

from collections.abc import Iterator
from functools import cache, partial
from typing import Any

lazy from jsonschema import ValidationError

from flip.config.changes.disclosure import quoted
from flip.config.locations import JsonPath, ValidationIssue, closest, place, suggestion
from flip.config.sections.alert import ADVICE, ALERT
from flip.config.sections.check_settings import CHECK
from flip.config.settings import SERVER, TOP, schema
from flip.config.system_settings import POINT, SYSTEM
from flip.config.validator import validator_for

_SECTIONS = (
    ("the top level", TOP),
    ("servers.ID", SERVER),
    ("cluster.system.NAME", SYSTEM),
    ("a data point", POINT),
    # A misplaced "name" or "host" more likely describes a server.
    (
        "cluster.system.NAME.check",
        [setting for setting in CHECK if setting.name not in ("name", "host")],
    ),
    ("alert", ALERT),
)


def faults(value: Any) -> Iterator[ValidationIssue]:
    """Yield every schema violation in a JSON value."""
    for error in _validator().iter_errors(value):
        yield from _faults(error)


@cache
def _validator() -> Any:
    """Return the jsonschema validator for configuration files."""
    return validator_for(schema())


def _faults(error: ValidationError) -> Iterator[ValidationIssue]:
    """Reword one error of jsonschema."""
    path: JsonPath = tuple(error.absolute_path)
    value: Any = error.instance
    schema: Any = error.schema
    needed: Any = error.validator_value
    if "propertyNames" in error.absolute_schema_path:
        yield ValidationIssue((*path, value), f"invalid name; expected {schema['description']}")
    elif error.validator == "additionalProperties":
        yield from _unknown(path, value, schema["properties"])
    elif error.validator == "required":
        yield from _missing(path, value, needed, schema["properties"])
    elif error.validator == "anyOf" and (form := _form(value, schema)) is not None:
        for inner in error.context or ():
            if inner.schema_path[0] == form:  # the errors of the other forms would only confuse
                yield from _faults(inner)
    elif error.validator == "uniqueItems":
        yield from _repeated(path, value)
    elif error.validator == "maxItems":
        message = f"expected {schema['description']}, but this list has {len(value)}"
        yield ValidationIssue(path, message)
    else:
        found = quoted(path, value)
        yield ValidationIssue(path, f"expected {schema['description']}, not {found}")


def _unknown(path: JsonPath, section: Any, properties: Any) -> Iterator[ValidationIssue]:
    for name in section:
        if name in properties:
            continue
        hint = partial(_hint, path, name, properties)
        yield ValidationIssue((*path, name), "unknown setting", hint=hint)


def _missing(
    path: JsonPath, section: Any, required: list[str], properties: Any
) -> Iterator[ValidationIssue]:
    # jsonschema provides the missing name only as part of its message text.
    for name in required:
        if name not in section:
            expected = properties[name]["description"]
            yield ValidationIssue((*path, name), f"missing; expected {expected}")


def _form(value: Any, schema: Any) -> int | None:
    """Return the index of the "anyOf" alternative of the value's type, or None if unclear."""
    forms = schema["anyOf"]
    if all("description" in form for form in forms):
        for at, form in enumerate(forms):
            if _validator().is_type(value, form["type"]):
                return at
    return None


def _hint(path: JsonPath, name: str, known: Any) -> str:
    """Return a hint for an unknown setting: a close match here, or the section it belongs in."""
    if path == ("alert",) and (advice := ADVICE.get(name.removeprefix("smtp_"))):
        return f"; {advice}"
    # Only a very close match is likelier than a setting in the wrong section.
    if closest(name, known, similarity=0.85) is None:
        for section, settings in _SECTIONS:
            if any(setting.name == name for setting in settings):
                return f"; it belongs in {section}"
    return suggestion(name, known)


def _repeated(path: JsonPath, value: list[Any]) -> Iterator[ValidationIssue]:
    """Yield an error for each duplicate string in a list; other types are checked elsewhere."""
    first: dict[str, int] = {}
    for at, item in enumerate(value):
        if isinstance(item, str) and first.setdefault(item, at) != at:
            before = place((*path, first[item]))
            message = f"{quoted(path, item)} is already listed at {before}"
            yield ValidationIssue((*path, at), message)
