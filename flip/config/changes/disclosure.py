"""Decides which parts of a configuration file a message may quote.

Messages reach logs, events and the HTTP API, so a value is hidden unless it is known to be public.
That takes two things: its setting is one for numbers or fixed words, or is listed in `_PUBLIC`; and
it has a form that fits the setting, because a typing mistake can join a secret to any value. Of a
program only the name is public, and of a URL the host.

`disclosed` formats a value for the description of a change, and `quoted` one for an error. The
`public_` functions return the public part of a string. Other code quotes only valid names,
addresses and numbers by itself.

A path selects a data point by its ID or index, and an item of any other list by its index.
"""

from __future__ import annotations

import json
import os
import re
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any

from flip.config.declarations import HOOK, REQUIRED, Setting, whole
from flip.config.locations import JsonPath, closest, printable, shown
from flip.config.sections.address_settings import ANNOUNCE, CONFIG
from flip.config.sections.alert import ALERT, address_problem
from flip.config.sections.check_settings import CHECK, DELAYED_FAILBACK, VERIFY
from flip.config.sections.cloud import CLOUD
from flip.config.sections.http import HTTP
from flip.config.sections.keepalived_notify import ENTRY
from flip.config.sections.route_syntax import unsupported
from flip.config.settings import SERVER, TOP, WITNESS
from flip.config.system_settings import POINT, SYSTEM
from flip.config.validator import conforms

HIDDEN = "(hidden)"
LONGEST = 200  # the most characters of a value or a name

_CUT = "..."  # in place of the hidden part of a string

# The forms of public strings. They also admit the usual typing mistakes.
_IPV6 = r"(?:[0-9A-Fa-f]{0,5}:){2,9}[0-9A-Fa-f.]{0,15}(?:%[\w.-]{0,15})?"
_HOST = rf"(?:[\w.*-]*+|[\d.,]++|\[?{_IPV6}\]?)"
_ADDRESS = re.compile(rf"\s*+{_HOST}(?:[:;,/ ] ?\d{{0,6}})?\s*|[\d., ]{{0,80}}")
_ORIGIN = re.compile(rf"{_HOST}(?::\d{{0,6}})?(?:/|(?=[?#]|\Z))")
_SCHEME = re.compile(r"\s*[A-Za-z]{1,10}://")
_PROGRAM = re.compile(r"[\w./~$%{}+-]*+(?!@)")
_KEY_PATH = re.compile(r"(?:~|\.\.?|/[a-z]+)/[\w./{}@-]*|[\w./{}@-]*\.(?:key|pem|cer|crt|txt)")
_IPV4 = re.compile(r"(?:\d{1,3}\.){3}\d{1,3}(?:[:/]\d{1,5})?")
# A name can have any character, but what follows one of these may be a comment or the next value.
_END_OF_NAME = re.compile(r"""["'`\u2018-\u201f=?#]|:[\s/]|/[/*]""")
_WORD_OR_NUMBER = re.compile(
    r"\s*+(?:[A-Za-z_-]{0,20}|[-+]?(?:0x)?[\d.,_]{1,20} ?[A-Za-z%]{0,7})\s*"
)
_SETTING_NAME = re.compile(r"\s*+[\w.$/#-]{0,32}:?\s*")
_SHORTEST_ECHO = 4  # characters of a word that count as an echo even without the rest of it

# The settings in each kind of object, by its path; "*" stands for a name that the user chooses.
_SECTIONS: dict[str, Iterable[Setting]] = {
    "": TOP,
    "alert": ALERT,
    "witness": WITNESS,
    "http": HTTP,
    "servers": (),
    "servers.*": SERVER,
    "servers.*.system_config": (),
    "cluster": (),
    "cluster.system": (),
    "cluster.system.*": SYSTEM,
    "cluster.system.*.check": CHECK,
    "cluster.system.*.cloud": CLOUD,
    "cluster.system.*.verify": CHECK,
    "cluster.system.*.failback": DELAYED_FAILBACK,
    "cluster.system.*.keepalived_notify": ENTRY,
    "cluster.system.*.keepalived_notify.priority": (),
    "cluster.system.*.data.*": POINT,
}
_CONFIGS = (
    "cluster.config",
    "cluster.system.*.config",
    "cluster.system.*.data.*.config",
    "servers.*.config",
    "servers.*.system_config.*",
)
_SECTIONS |= dict.fromkeys(_CONFIGS, CONFIG)
_SECTIONS |= {f"{config}.announce": ANNOUNCE for config in _CONFIGS}
SETTING_NAMES = frozenset(setting.name for section in _SECTIONS.values() for setting in section)


def public_address(text: str) -> str:
    """Return a host with its port, or a URL up to its path; hide whatever else the text has."""
    scheme = _SCHEME.match(text)
    if scheme is None:
        return text if _ADDRESS.fullmatch(text) else HIDDEN
    # Before an "@", what looks like a host and a port may be a user and a password.
    origin = None if "@" in text else _ORIGIN.match(text, scheme.end())
    return _cut(text, (origin or scheme).end())


def public_program(name: str) -> str:
    """Return a program's name without any arguments that were mistakenly put into it."""
    program = _PROGRAM.match(name)
    return HIDDEN if program is None else _cut(name, program.end() + 1)


def public_key_path(written: str, path: Path | None = None) -> str:
    """Return the path of a file with a key, unless the setting may have the key itself.

    :param path: what the `written` value resolves to.
    """
    exists = path is not None and os.path.lexists(path)
    return str(path or written) if exists or _KEY_PATH.fullmatch(written) else HIDDEN


def public_response(response: str, request: str) -> str:
    """Return a service's response without the words of a check's `send`, which errors may echo."""
    for argument in request.split():
        if not argument.isalnum() and len(argument) >= _SHORTEST_ECHO:
            response = response.replace(argument, _CUT)  # with its punctuation
    request = request.lower()
    sent = set(re.findall(r"\w+", request))

    def without_echo(match: re.Match[str]) -> str:
        word = match[0].lower()
        is_echo = word in sent or (len(word) >= _SHORTEST_ECHO and word in request)
        return _CUT if is_echo else match[0]

    return re.sub(r"\w+", without_echo, response)


def _public_name(text: str) -> str:
    """Return a name or a path up to where a different setting may have run into it."""
    if _SCHEME.match(text):
        return public_address(text)
    end = _END_OF_NAME.search(text)
    return text if end is None else _cut(text, end.end())


def _public_user(text: str) -> str:
    """Return a user's name without what follows a colon, which may be a group or a password."""
    name, colon, _ = text.partition(":")
    return _public_name(_cut(text, len(name + colon)))


def _public_mail_address(text: str) -> str:
    return HIDDEN if address_problem(text) else text


def _public_word(text: str) -> str:
    return text if _WORD_OR_NUMBER.fullmatch(text) else HIDDEN


def _cut(text: str, length: int) -> str:
    return text if len(text) <= length else text[:length] + _CUT


# The settings that have public strings, with the function that returns the public part of one.
_PUBLIC: dict[str, Callable[[str], str]] = {
    **dict.fromkeys((
        "id", "hook_dir", "state_dir", "control", "watchdog_device", "systems", "system", "units",
        "data", "members", "prefer", "order", "voters", "failback", "name", "link",
        "servers", "interface", "label", "virtual_mac", "unwatched_links", "ca_file", "clients",
        "accept_unsafe",
    ), _public_name),
    **dict.fromkeys(
        ("ip", "bind", "ping", "listen", "names", "tcp", "http", "host", "server_name", "smtp"),
        public_address,
    ),
    **dict.fromkeys(("key_file", "certificate", "private_key"), public_key_path),
    **dict.fromkeys(("mail", "from"), _public_mail_address),
    **dict.fromkeys(("user", "smtp_user"), _public_user),
}  # fmt: skip


def is_section(path: JsonPath) -> bool:
    """Return whether flip declares an object at `path`; any other may have secrets as its keys."""
    return _pattern(path) in _SECTIONS


def is_program(path: JsonPath) -> bool:
    """Return whether a string or a list of strings at `path` is a program."""
    setting = declaration(path)
    return setting is not None and setting.schema in (HOOK, VERIFY)


def declaration(path: JsonPath) -> Setting | None:
    """Return the setting at a path, or None if flip declares none."""
    section = _pattern(path[:-1])
    if section == "cluster.system.*.keepalived_notify.priority":
        return Setting("priority", whole(0, 255), None, "")
    settings = _SECTIONS.get(section, ())
    return next((setting for setting in settings if setting.name == path[-1]), None)


def default_at(path: JsonPath) -> object:
    """Return the value that a setting has if it is omitted; None if that depends on others."""
    setting = declaration(path)
    is_inherited = setting in CONFIG or setting in ANNOUNCE  # from a less specific `config`
    if setting is None or is_inherited or setting.default is REQUIRED:
        return None
    return [] if setting.default == () else setting.default


def disclosed(path: JsonPath, value: Any) -> str:
    """Format a value like JSON, in one short line, with `HIDDEN` or "..." for possible secrets."""
    return shortened(_formatted(path, value))


def quoted(path: JsonPath, value: Any) -> str:
    """Format a rejected value for an error; if it may be secret, name only its type."""
    if isinstance(value, str) and value:
        text = _public_text(path, value)
        return "this string" if text == HIDDEN else shown(text)
    is_number = isinstance(value, int | float) and not isinstance(value, bool)
    return "this number" if is_number and not _has_public_numbers(path) else shown(value)


def is_quotable(path: JsonPath, text: str) -> bool:
    """Return whether all of a value is public, given as text whatever its type."""
    return _public_text(path, text) == text


def public_path(path: JsonPath) -> JsonPath:
    """Return a path up to its first name that may be secret, which becomes `HIDDEN`."""
    for depth, step in enumerate(path):
        if isinstance(step, str) and not _is_public_name(path[:depth], step):
            return (*path[:depth], HIDDEN)
    return path


def shortened(text: str) -> str:
    """Escape the unprintable characters of a text, and truncate it after `LONGEST` characters."""
    text = printable(text[: LONGEST + 1])
    return text if len(text) <= LONGEST else f"{text[:LONGEST]}..."


def _pattern(path: JsonPath) -> str:
    """Return a path in the notation of `_SECTIONS`."""
    pattern = ""
    for step in path:
        if isinstance(step, str) or pattern == "cluster.system.*.data":
            name = "*" if f"{pattern}.*" in _SECTIONS else str(step)
            pattern = f"{pattern}.{name}" if pattern else name
    return pattern


def _is_public_name(section: JsonPath, name: str) -> bool:
    pattern = _pattern(section)
    if pattern not in _SECTIONS:
        return False
    if not _SECTIONS[pattern]:  # the name of a server or a system
        return True
    return bool(_SETTING_NAME.fullmatch(name) or closest(name, SETTING_NAMES, similarity=0.9))


def _setting_of(path: JsonPath) -> Setting | None:
    """Return the setting that has the value at a path, either directly or in a list."""
    while path and isinstance(path[-1], int):
        path = path[:-1]
    return declaration(path) if path else None


def _types(setting: Setting) -> set[str]:
    """Return the JSON types that a setting accepts, with "enum" for fixed words."""
    forms = setting.schema.get("anyOf", [setting.schema])
    # `servers` and `cluster` are declared with an empty schema.
    return {"enum" if "enum" in form else form.get("type", "object") for form in forms}


def _has_public_numbers(path: JsonPath) -> bool:
    setting = _setting_of(path)
    if setting is None:
        return False
    return setting.name in _PUBLIC or bool(_types(setting) - {"string", "array", "object"})


def _public_text(path: JsonPath, text: str) -> str:
    """Return the public part of the string at a path, which need not be valid; or `HIDDEN`."""
    if is_section(path) and _IPV4.fullmatch(text):  # such as a server that is only its address
        return text
    setting = _setting_of(path)
    if setting is None:
        return HIDDEN
    if setting.schema in (HOOK, VERIFY):
        is_name = setting.name == path[-1] or path[-2:] == (setting.name, 0)
        return public_program(text) if is_name else HIDDEN
    if setting.name in _PUBLIC:
        return _PUBLIC[setting.name](text)
    types = _types(setting)
    has_fixed_values = types.isdisjoint(("string", "array")) and types != {"object"}
    return _public_word(text) if has_fixed_values else HIDDEN


def _formatted(path: JsonPath, value: Any) -> str:
    pattern = _pattern(path)
    if isinstance(value, dict):
        return _formatted_object(path, value) if pattern in _SECTIONS else HIDDEN
    if pattern == "cluster.system.*.data.*":  # a name, or the members of a group
        return _json(_public_part(path[:-1], value))
    if isinstance(value, list) and pattern == "cluster.system.*.data":
        return f"[{', '.join(_formatted((*path, '*'), point) for point in value[:LONGEST])}]"
    if isinstance(value, list) and value and all(isinstance(item, dict) for item in value):
        return f"[{', '.join(_formatted(path, item) for item in value[:LONGEST])}]"
    setting = declaration(path)
    if setting is None or not conforms(value, setting.schema):
        return HIDDEN
    public = value if _is_routing(setting, value) else _public_part(path, value)
    return HIDDEN if public == HIDDEN else _json(public)


def _formatted_object(path: JsonPath, section: dict[str, Any]) -> str:
    names = [*section][:LONGEST]
    members = (f"{_json(name)}: {_formatted((*path, name), section[name])}" for name in names)
    return f"{{{', '.join(members)}}}"


def _is_routing(setting: Setting, value: Any) -> bool:
    """Return whether a value has routes or rules; a hook's parameter may have the same name."""
    if setting.name not in ("routes", "rules"):
        return False
    return not any(unsupported(setting.name, entry) for entry in value[:LONGEST])


def _public_part(path: JsonPath, value: Any) -> Any:
    """Return the public part of a valid value that is not an object, or `HIDDEN`."""
    if isinstance(value, str):
        return _public_text(path, value)
    if not isinstance(value, list):
        return value
    items = [_public_part((*path, index), item) for index, item in enumerate(value[:LONGEST])]
    if items and all(item == HIDDEN for item in items):
        return HIDDEN
    return [*items[: items.index(HIDDEN)], _CUT] if HIDDEN in items else items


def _json(value: Any) -> str:
    return json.dumps(value, ensure_ascii=False)
