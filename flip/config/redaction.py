"""Redaction of secrets in messages: a program's arguments, and a URL after its host and port.

`redact_urls` and `redact_arguments` take parsed values. The two `_IN_JSON` patterns are for
`flip.config.parsing.syntax`, which quotes lines of a file that cannot be parsed, and masks their
group 1.
"""

from __future__ import annotations

import re
from typing import Any

# The part of a URL that may be shown, from "://" on. The URL may be malformed, so a host matches
# only if it cannot be the start of "user:password@". Otherwise, all after "://" is hidden.
_PUBLIC = r"""
    :(?:\\?/){2}                                # JSON may escape the slashes
    (?>(?: (?:\[[\w:.%]+\] | [\w.-]+) (?::\d+)? # host and port
        (?:/ | (?=[?\#"\s]|$))                  # which the path, query or end must follow
    )?)                                         # not `?+`, which is faulty before Python 3.11.5
"""
_URL_IN_TEXT = re.compile(rf"({_PUBLIC})\S+", re.VERBOSE)
# Group 1 is the confidential rest, up to the end of the JSON string.
URL_IN_JSON = re.compile(rf'{_PUBLIC}((?:[^"\\\n]|\\.)+)', re.VERBOSE)

# The names of the settings whose value is a program.
_PROGRAM_SETTING = re.compile(r"alive|down|verify|run|on_acquire|on_release|notify(?:_\w+)?")
_STRING = r'"(?:[^"\\\n]|\\.)*"?'  # a JSON string, even without its closing quote
# Group 1 is the arguments in a program's list, as far as they can be found in invalid JSON.
ARGUMENTS_IN_JSON = re.compile(
    rf"""
    \b(?:{_PROGRAM_SETTING.pattern})"?\s*:\s*   # the setting
    \[\s*{_STRING}                      # the start of the list, and the program
    ((?:{_STRING}|[^\]"{{}}:])*)        # up to "]" or, if that is missing, a brace or colon
    """,
    re.VERBOSE,
)


def redact_urls(text: str) -> str:
    """Replace the credentials, path, query and fragment of each URL in `text` with "..."."""
    return _URL_IN_TEXT.sub(r"\1...", text)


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
