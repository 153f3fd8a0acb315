"""Health checks: their settings, the rules between them, and what they become."""

from __future__ import annotations

import math
from collections.abc import Iterator
from contextlib import suppress
from functools import partial
from urllib.parse import quote, urlsplit

from flip.config.declarations import HOOK, Setting, milliseconds, value_of, whole
from flip.config.locations import ValidationIssue, shown
from flip.config.partial import PartialDocument, Section
from flip.config.values import Check

# Where to look, of which a check has one.
KINDS = ("run", "tcp", "http")
PORTS = 65535
WELL = 200  # the status that is expected if nothing is said
LONGEST_TEXT = 1000  # characters that are said, and that are expected

STATUS = whole(100, 599)
TEXT = {
    "type": "string",
    "maxLength": LONGEST_TEXT,
    "description": f"a text of at most {LONGEST_TEXT} characters",
}

CHECK = (
    Setting("run", HOOK, None, "A hook that ends with exit status 0 when this server is fit.", "-"),
    Setting(
        "tcp",
        {
            "type": "string",
            "pattern": r"^(\[[0-9A-Fa-f:.]+(%\w+)?\]|[^\s:/\[\]]+):[0-9]{1,5}$",
            "maxLength": 300,
            "description": '"host:port", an IPv6 address in brackets',
        },
        None,
        "Where a connection has to be accepted and, with `expect` or `send`, answered. Without them"
        " a service that hangs passes: the kernel accepts for it. An address is better than a name,"
        " which has to be looked up each time.",
        "-",
    ),
    Setting(
        "http",
        {
            "type": "string",
            "pattern": r"^[Hh][Tt][Tt][Pp][Ss]?://",
            "maxLength": 2000,
            "description": 'a URL that begins with "http://" or "https://"',
        },
        None,
        "What has to answer a GET with the status `expect`; redirections are not followed. https"
        " needs pyOpenSSL: `pip install pyOpenSSL`.",
        "-",
    ),
    Setting(
        "expect",
        {
            "anyOf": [STATUS, TEXT],
            "description": f"{STATUS['description']}, or {TEXT['description']}",
        },
        None,
        "With `http`: the status of the answer. With `tcp`: a text in what the service says, as a"
        ' greeting or in answer to `send`; `""` is content with any sign of life.',
        '`200` with `http`, `""` with `send`',
    ),
    Setting(
        "send",
        TEXT,
        None,
        'What is said first over `tcp`, with the end of the line: `"PING\\r\\n"`.',
        "nothing",
    ),
    Setting("interval", milliseconds(100), 1000, "The time from one check to the next."),
    Setting(
        "timeout",
        milliseconds(10),
        1000,
        "How long one may take; then it has failed. Checks never overlap.",
    ),
    Setting("rise", whole(1, 1000), 2, "Successes in a row after which an unfit server is fit."),
    Setting("fall", whole(1, 1000), 3, "Failures in a row after which a fit server is unfit."),
)
_FAILBACK = '"auto", "manual" or {"after": milliseconds}'
FAILBACK = {
    "anyOf": [
        {"type": "string", "enum": ["auto", "manual"], "description": _FAILBACK},
        {
            "type": "object",
            "additionalProperties": False,
            "required": ["after"],
            "properties": {"after": milliseconds(0)},
            "description": _FAILBACK,
        },
    ],
    "description": _FAILBACK,
}


def check(system: Section) -> Check | None:
    """The health check of a system that passed every rule."""
    given = system.get("check")
    if given is None:
        return None
    value = partial(value_of, CHECK, given)
    kind = next(kind for kind in KINDS if kind in given)
    expect, send = given.get("expect", ""), given.get("send", "")
    return Check(
        kind=kind,
        target=given[kind],
        expect=WELL if isinstance(expect, str) else int(expect),
        interval=value("interval") / 1000,
        timeout=value("timeout") / 1000,
        rise=int(value("rise")),
        fall=int(value("fall")),
        send=send.encode(),
        answer=expect.encode() if kind == "tcp" and given.keys() & {"expect", "send"} else None,
    )


def failback(system: Section) -> float:
    """Seconds for which a server that comes back is drained; infinite: until it is told."""
    given = system.get("failback", "auto")
    if isinstance(given, dict):
        return float(given["after"]) / 1000
    return math.inf if given == "manual" else 0.0


def host_and_port(text: str) -> tuple[str, int]:
    """The two halves of "host:port"."""
    host, _, port = text.rpartition(":")
    return host.strip("[]"), int(port)


def faults(parts: PartialDocument) -> Iterator[ValidationIssue]:
    """Everything in which health checks are not as they must be."""
    for name, system in parts.systems.items():
        path = ("cluster", "system", name)
        given = system.get("check")
        if given is not None and (*path, "check") not in parts.lost:
            yield from _faults(parts, (*path, "check"), given)
        if "verify" in system and "provider" in system:
            message = "the provider looks by itself: remove it, or use hooks"
            yield ValidationIssue((*path, "verify"), message)
        looks = "verify" in system or "provider" in system
        if "check_interval" in system and not looks and (*path, "verify") not in parts.lost:
            yield ValidationIssue(
                (*path, "check_interval"), "there is no `verify` to run that often"
            )


def _faults(
    parts: PartialDocument, path: tuple[str, ...], given: Section
) -> Iterator[ValidationIssue]:
    kinds = [kind for kind in KINDS if kind in given]
    lost = any((*path, kind) in parts.lost for kind in KINDS)
    if len(kinds) != 1 and not lost:
        found = " and ".join(kinds) or "none"
        yield ValidationIssue(path, f"expected one of {', '.join(KINDS)}, not {found}")
    if len(kinds) == 1:
        yield from _answer(path, given, kinds[0])
    if "tcp" in given and not 1 <= host_and_port(given["tcp"])[1] <= PORTS:
        message = f"expected a port from 1 to {PORTS}, not {shown(given['tcp'])}"
        yield ValidationIssue((*path, "tcp"), message)
    if "http" in given:
        reason = _unusable(given["http"])
        if reason:
            yield ValidationIssue((*path, "http"), reason)


def _answer(path: tuple[str, ...], given: Section, kind: str) -> Iterator[ValidationIssue]:
    """What of `send` and `expect` does not fit the way to look."""
    expect = given.get("expect")
    if "send" in given and kind != "tcp":
        yield ValidationIssue((*path, "send"), "only a check by tcp says something")
    if expect is None:
        return
    if kind == "run":
        yield ValidationIssue((*path, "expect"), "a hook is to end with exit status 0, always")
    elif kind == "http" and isinstance(expect, str):
        yield ValidationIssue(
            (*path, "expect"), f"expected a status, such as {WELL}, not {shown(expect)}"
        )
    elif kind == "tcp" and not isinstance(expect, str):
        message = f'expected a text that the service says, such as "{expect}", not {expect}'
        yield ValidationIssue((*path, "expect"), message)


def _unusable(url: str) -> str:
    """Return the problem with a URL, if any, without quoting parts that may be secret."""
    try:
        parts = urlsplit(url)
        port = parts.port
    except ValueError:
        return f"expected a valid host (an IPv6 address in brackets) and a port from 1 to {PORTS}"
    strange = next((sign for sign in url if not "!" <= sign <= "~"), None)
    if strange is not None:
        what = "blank" if strange == " " else shown(strange)
        return f"a URL has no {what} in it; {_replacement(strange, parts.hostname or '')}"
    if not parts.hostname:
        return "this URL names no host"
    if port == 0:
        return f"expected a port from 1 to {PORTS}"
    if parts.username is not None:
        return "a URL with a password in it is not supported; check with a hook instead"
    return ""


def _replacement(character: str, host: str) -> str:
    """Say how to write a character that is not allowed in a URL."""
    if character.lower() in host and not character.isascii():
        with suppress(UnicodeError):  # not a valid international name either
            return f"write the host as {shown(host.encode('idna').decode('ascii'))}"
    if character in host or not character.isprintable():
        return "remove it"
    return f"write {shown(quote(character))} instead"
