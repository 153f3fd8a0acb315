"""Declarations of the health check and failback settings.

A check is written as an object with the settings in `CHECK`. A system's `check` has one or a list
of them, and decides whether a node may serve. Its `verify` tests a data point on its owner, and is
either a program or one check.
"""

from __future__ import annotations

from typing import get_args

from flip.config.declarations import (
    FLAG,
    HOOK,
    NAME,
    PATH,
    REQUIRED,
    SCRIPT_USER,
    Setting,
    milliseconds,
    structure,
    whole,
)
from flip.config.sections.address_settings import INTERFACE
from flip.config.values import CheckKind

# The check types. Each check has exactly one.
KINDS: tuple[CheckKind, ...] = get_args(CheckKind)

MAX_CHECKS = 32  # per system
MAX_PENALTY = 255

WELL = 200  # the default expected HTTP status
LONGEST_TEXT = 1000  # maximum characters in `send` and `expect`
VERIFY_INTERVAL = 30_000  # milliseconds

STATUS = whole(100, 599)
TEXT = {
    "type": "string",
    "maxLength": LONGEST_TEXT,
    "description": f"a string of at most {LONGEST_TEXT} characters",
}
_HOST = r"([0-9A-Za-z_-]{1,63}\.)*[0-9A-Za-z_-]{1,63}\.?|\[[0-9A-Fa-f:.]+\]"

CHECK = (
    Setting(
        "name",
        NAME,
        None,
        "The check's name in messages. Each check in a list needs one, unique in its system.",
        "none",
    ),
    Setting(
        "run",
        HOOK,
        None,
        "Passes if this program exits with status 0.",
        "-",
    ),
    SCRIPT_USER,
    Setting(
        "tcp",
        {
            "type": "string",
            "pattern": r"^(\[[0-9A-Fa-f:.]+(%\w+)?\]|[^\s:/\[\]]+):[0-9]{1,5}$",
            "maxLength": 300,
            "description": '"host:port" (an IPv6 address in brackets)',
        },
        None,
        "Passes if this port accepts a connection. Without `expect` and `send`, a health check"
        " also [notices a service that stops"
        " reacting](../guides/health-checks.md#plain-tcp-checks). A host name is"
        " resolved again for every check.",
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
        "Passes if a GET of this URL returns the status in `expect`. Redirects are not"
        " followed. HTTPS requires pyOpenSSL.",
        "-",
    ),
    Setting(
        "link",
        INTERFACE,
        None,
        "Passes while this interface is up and has a carrier. It follows kernel events, so it"
        " takes `rise_after` and `fall_after` instead of `interval`, `timeout`, `rise` and"
        " `fall`.",
        "-",
    ),
    Setting(
        "penalty",
        whole(1, MAX_PENALTY),
        None,
        "While the check fails, the node gets this penalty instead of becoming unhealthy, as"
        " with a negative `weight` in keepalived. Only the healthy nodes with the lowest sum of"
        " penalties serve, whatever their `priority`.",
        "none",
    ),
    Setting(
        "timeout_penalty",
        whole(0, MAX_PENALTY),
        None,
        "Like `penalty`, but only while the check times out; with 0, timeouts only cause a"
        " warning. Other failures still make the node unhealthy.",
        "none",
    ),
    Setting(
        "role",
        FLAG,
        False,
        "Makes this a role check, which passes only on the primary of a replicated service. The"
        " system then [follows the primary](../guides/primary.md). Requires the type `failover`.",
    ),
    Setting(
        "standby",
        {
            "anyOf": [{"type": "integer"}, TEXT],
            "description": f"a status, or {TEXT['description']}",
        },
        None,
        "For a role check, the answer that identifies a standby: the exit status of `run`, the"
        " status of `http`, or a string in the `tcp` response or `http` body. Any other failure"
        " then counts as [no answer](../guides/primary.md#three-results).",
        "any failure except a timeout",
    ),
    Setting(
        "expect",
        {
            "anyOf": [STATUS, TEXT],
            "description": f"{STATUS['description']}, or {TEXT['description']}",
        },
        None,
        "With `http`, the status that passes. With `tcp`, a string that the response must"
        ' contain; `""` accepts any response.',
        '`200` with `http`, `""` with `send`',
    ),
    Setting(
        "send",
        TEXT,
        None,
        "What a `tcp` check sends after it has connected. Include the line ending.",
        "none",
    ),
    Setting(
        "host",
        {
            "type": "string",
            "pattern": rf"^({_HOST})(:[0-9]{{1,5}})?$",
            "not": {"pattern": r"\n"},
            "maxLength": 260,
            "description": 'an ASCII host name with an optional port, such as "www.example.com"',
        },
        None,
        "The `Host` header of an `http` check.",
        "the host in the URL",
    ),
    Setting(
        "server_name",
        {
            "type": "string",
            "pattern": rf"^({_HOST})$",
            "not": {"pattern": r"\n"},
            "maxLength": 253,
            "description": 'an ASCII host name without a port, such as "www.example.com"',
        },
        None,
        "The name for SNI and certificate verification.",
        "`host`",
    ),
    Setting(
        "ca_file",
        PATH,
        None,
        "A PEM file with the certificate authorities that an HTTPS check trusts.",
        "the operating system's authorities",
    ),
    Setting(
        "verify",
        FLAG,
        True,
        "Whether an HTTPS check verifies the server's certificate.",
    ),
    Setting("interval", milliseconds(100), 1000, "The interval between checks."),
    Setting(
        "timeout",
        milliseconds(10),
        1000,
        "A check's time limit. The next run never starts before the previous one has ended.",
    ),
    Setting(
        "rise",
        whole(1, 1000),
        2,
        "How many consecutive successes make a failed check pass again. One is enough directly"
        " after the `standby` answer of a role check.",
    ),
    Setting(
        "fall",
        whole(1, 1000),
        3,
        "How many consecutive failures make a passing check fail. The"
        " [crash of a local service](../guides/health-checks.md#crashed-services) can end the"
        " wait.",
    ),
    Setting(
        "rise_after",
        milliseconds(0),
        0,
        "How long a `link` must stay up before the check passes again.",
    ),
    Setting(
        "fall_after",
        milliseconds(0),
        0,
        "How long a `link` must stay down before the check fails. The system's VIPs on that"
        " interface also stay for this long.",
    ),
    Setting(
        "rise_on_start",
        FLAG,
        False,
        "If true, the check counts as failed when the node starts, until `rise` or `rise_after`"
        " is met. If false, the first result decides.",
    ),
    Setting(
        "shared",
        FLAG,
        False,
        "If true, a node runs the check once for all systems that have it with this setting and"
        " the same `user`, `interval` and `timeout`. A program then gets no system name or config."
        " Not for role or link checks.",
    ),
)
_SINGLE_CHECK = structure("an object with one of run, tcp, http and link", CHECK)
CHECKS = {
    "anyOf": [
        _SINGLE_CHECK,
        {
            "type": "array",
            "items": _SINGLE_CHECK,
            "minItems": 1,
            "maxItems": MAX_CHECKS,
            "description": f"a list of 1 to {MAX_CHECKS} checks",
        },
    ],
    "description": f"{_SINGLE_CHECK['description']}, or a list of such objects",
}
VERIFY = {
    "anyOf": [*HOOK["anyOf"], _SINGLE_CHECK],
    "description": f"{HOOK['description']}, or an object with one of run, tcp and http",
}
DELAYED_FAILBACK = (
    Setting(
        "after",
        milliseconds(0),
        REQUIRED,
        "How long a recovered node waits before it gets its resources back.",
    ),
)
_FAILBACK = '"auto", "manual" or {"after": milliseconds}'
FAILBACK = {
    "anyOf": [
        {"type": "string", "enum": ["auto", "manual"], "description": _FAILBACK},
        structure(_FAILBACK, DELAYED_FAILBACK),
    ],
    "description": _FAILBACK,
}
