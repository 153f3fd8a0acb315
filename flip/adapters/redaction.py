"""The released `flip.config.redaction`. Messages use `flip.config.changes.disclosure`."""

from __future__ import annotations

import re
from typing import Any


def _url_pattern(character: str) -> re.Pattern[str]:
    """Return a pattern for a URL from "://" on, whose group `secret` must not be shown.

    The URL may be malformed, so a host is hidden if it could be the start of "user:password@"::

        https://host:81/path?token    https://host:81/...
        https://user:password@host    https://...
        https://user:1234/x@host      https://...          (the port may be a password)

    A user name that has an unescaped "/", "?" or "#" before any colon is still taken for a host.

    :param character: a pattern for one character of the URL, which thus decides where it ends.
    """
    return re.compile(
        rf"""
        :(?:\\?/){{2}}                          # JSON may escape the slashes
        (?>(?: (?:\[[\w:.%]+\] | [\w.-]+)       # the host
            (?: :(?!{character}*@) \d+ )?       # the port, unless an "@" follows
            (?:/ | (?=[?\#"\s]|$))              # the path, query or end must come next
        )?)                                     # not `?+`, which is faulty before Python 3.11.5
        (?P<secret>{character}+)
        """,
        re.VERBOSE,
    )


_URL_IN_TEXT = _url_pattern(r"\S")  # ends at white space
URL_IN_JSON = _url_pattern(r'(?:[^"\\\n]|\\.)')  # ends with the JSON string

# The names of the settings whose value is a program.
_PROGRAM_SETTING = re.compile(r"alive|down|verify|run|on_acquire|on_release|notify(?:_\w+)?")
_STRING = r'"(?:[^"\\\n]|\\.)*"?'  # a JSON string, even without its closing quote
# `secret` is the arguments in a program's list, as far as they can be found in invalid JSON. In
# `"run": ["curl", "-u", "me:password"]`, it is all between `"curl"` and `]`.
ARGUMENTS_IN_JSON = re.compile(
    rf"""
    \b(?:{_PROGRAM_SETTING.pattern})"?\s*:\s*   # the setting
    \[\s*{_STRING}                              # the start of the list, and the program
    (?P<secret>(?:{_STRING}|[^\]"{{}}:])*)      # up to "]" or, if that is missing, a brace or colon
    """,
    re.VERBOSE,
)


def redact_urls(text: str) -> str:
    """Replace the credentials, path, query and fragment of each URL in `text` with "..."."""
    return _URL_IN_TEXT.sub(_without_secret, text)


def _without_secret(url: re.Match[str]) -> str:
    return url[0].removesuffix(url["secret"]) + "..."


def redact_arguments(setting: object, value: Any) -> Any:
    """Return a setting's JSON value with "..." in place of the arguments of every program.

    :param setting: the key under which the value is stored; an index or None for an item of a list.
    """
    if isinstance(value, dict):
        return {name: redact_arguments(name, inner) for name, inner in value.items()}
    if not isinstance(value, list):
        return value
    if _PROGRAM_SETTING.fullmatch(str(setting)):
        return [value[0], "..."] if len(value) > 1 else value
    return [redact_arguments(None, item) for item in value]
