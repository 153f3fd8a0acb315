"""The JSON Schema for editors, which ``flip config --schema`` prints.

It is derived from the schema that flip validates with, and adds the text and the default of each
`Setting`. It omits the rules between settings, so it accepts more files than flip does.

`markdownDescription`, `errorMessage`, `allowComments` and `allowTrailingCommas` are keywords of VS
Code's language server, which many other editors use too. JSON Schema allows unknown keywords.
"""

from __future__ import annotations

import json
import posixpath
import re
from collections.abc import Iterable
from typing import Any

from flip.config.declarations import REQUIRED, Setting, Structure, structure
from flip.config.sections.address_settings import CONFIG, OWN, UNIFORM
from flip.config.settings import schema

Schema = dict[str, Any]

_LINK = re.compile(r"\[([^\]]+)\]\(([^)#]*)(#[^)]*)?\)")  # its text, page and fragment
_OCTET = "(25[0-5]|2[0-4][0-9]|1[0-9][0-9]|[1-9]?[0-9])"
# Patterns for flip's own formats. The standard "ipv6" would reject a zone, as in "fe80::1%eth0".
_FORMATS = {"ip": rf"^({_OCTET}(\.{_OCTET}){{3}}|[0-9A-Fa-f]*:[0-9A-Fa-f:.]+(%[^%]+)?)$"}


def schema_text() -> str:
    """Return `editor_schema` as JSON, in ASCII."""
    return json.dumps(editor_schema(), indent=2)


def editor_schema() -> Schema:
    """Return the schema of a configuration file, with descriptions and defaults."""
    file = _converted(schema())
    _add_address_settings(file)
    return {
        "$schema": file["$schema"],
        "title": "flip configuration",
        "allowComments": True,
        "allowTrailingCommas": True,
        **file,
    }


def _converted(declared: Schema) -> Schema:
    """Return a declared schema, and all that it contains, in the form for editors."""
    result = dict(declared)
    expected = result.pop("description", None)
    error = {"errorMessage": f"Expected {expected}."} if expected else {}
    if "format" in declared:
        result["pattern"] = _FORMATS[result.pop("format")]
    for keyword in ("items", "propertyNames", "additionalProperties"):
        if isinstance(declared.get(keyword), dict):
            result[keyword] = _converted(declared[keyword])
    if "prefixItems" in declared:  # unlike the standard, flip also applies "items" to these
        result["prefixItems"] = [
            _converted(declared["items"] | item) for item in declared["prefixItems"]
        ]
    if "anyOf" in declared:
        return result | _alternatives(declared, error)
    if isinstance(declared, Structure):
        result["properties"] = {
            setting.name: _documented(setting, declared["properties"][setting.name])
            for setting in declared.settings
        }
        return result  # `error` would replace the message about an unknown setting
    return result | error


def _alternatives(declared: Schema, error: Schema) -> Schema:
    """Convert an "anyOf", and move the keywords for objects and lists out of it.

    If no alternative fits, an editor guesses which one was meant, and may mark a whole check for
    one misspelt setting. The move is safe because those keywords ignore other types.
    """
    result: Schema = {"anyOf": []}
    # VS Code reports the first alternative. For an "enum", it would call only those values valid.
    for form in sorted(declared["anyOf"], key=lambda form: "enum" in form):
        converted = _converted(form)
        converted.pop("errorMessage", None)
        if form.get("type") in ("object", "array"):
            result["anyOf"].append({"type": converted.pop("type")} | error)
            result |= converted
        else:
            result["anyOf"].append(converted | error)
    return result


def _documented(setting: Setting, declared: Schema) -> Schema:
    """Return the schema of a setting, with its description and its default if that is fixed."""
    markdown = "\n\n".join(_paragraphs(setting, declared["description"]))
    result: Schema = {
        "description": markdown.replace("**", "").replace("`", ""),
        "markdownDescription": markdown,
    }
    if setting.default not in (None, REQUIRED):
        result["default"] = setting.default
    return result | _converted(declared)


def _paragraphs(setting: Setting, expected: str) -> Iterable[str]:
    """Yield a setting's description. An editor cannot follow its links, so name their targets."""
    yield _LINK.sub(r"\1", setting.text)
    yield f"Value: {expected}."
    default = _LINK.sub(r"\1", setting.stated_default)
    if default.startswith("**required**"):
        yield f"It is {default}."
    elif default != "-":
        yield f"Default: {default}."
    for _, page, fragment in _LINK.findall(setting.text):
        path = posixpath.normpath(f"docs/reference/{page or 'configuration.md'}")
        yield f"See `{path}{fragment}` in the manual."


def _add_address_settings(file: Schema) -> None:
    """Add the settings of VIPs to each `config` that can have them.

    They are enforced only within a system that has the provider. Any other `config` may have
    parameters for hooks, with any name and value.
    """
    cluster = file["properties"]["cluster"]["properties"]
    system = cluster["system"]["additionalProperties"]
    point = {"properties": {"config": _converted(structure("", OWN))}}
    system["if"] = {"required": ["provider"]}
    system["then"] = {
        "properties": {"config": _converted(structure("", CONFIG)), "data": {"items": point}}
    }
    cluster["config"]["properties"] = _suggested(CONFIG)
    server = file["properties"]["servers"]["additionalProperties"]["properties"]
    overrides = _suggested(setting for setting in CONFIG if setting.name not in UNIFORM)
    server["config"]["properties"] = overrides
    server["system_config"]["additionalProperties"]["properties"] = overrides


def _suggested(settings: Iterable[Setting]) -> Schema:
    """Return "properties" that an editor describes and completes, but that allow any value."""
    return {
        setting.name: {"anyOf": [_documented(setting, setting.schema), {}]} for setting in settings
    }
