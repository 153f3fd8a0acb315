"""Finds cluster keys that others can guess or read, which are unsafe set-ups.

The messages reach alerts and the HTTP API. They do not say why a key is weak, because "it is in the
manual" would disclose it.
"""

from __future__ import annotations

import grp
import os
import re
import shlex
import stat
from collections.abc import Iterator
from contextlib import suppress
from ipaddress import ip_address
from pathlib import Path

from flip.base.container import is_secret_mount
from flip.base.service_files import ACCOUNT
from flip.config.unsafe import UnsafeKind, UnsafeSetup
from flip.config.values import Config

# The keys that appear in flip's documentation and sample files, or ever did.
PUBLISHED = (
    "secret",
    "a line that flip keygen prints",
    "a line of flip keygen",
    "replace this by a line of flip keygen",
    "replace with the output of flip keygen",
)
SHORTEST = 16  # characters; 32 bytes in base64 have 44
FEW = 6  # distinct characters; 32 random bytes in base64 have at least twice as many

# Random base64 can begin with "/" too, but it has many capitals.
_PATH = re.compile(r"(file:|~/|\./|\.\./|/(?!(.*[A-Z]){4}))\S+")
# Placeholder phrases such as "change me" or "your secret here".
_PLACEHOLDER_PHRASE = re.compile(
    r"(please )?(change|replace|insert|enter|put|paste|set|add|your|my|the|some|super|very)?"
    r"( ?(this|it|me|a|an|the|your|my|own|here|with|by|top|very|super|long|new|real|random|strong"
    r"|shared|cluster|flip|default|example|sample|test|dummy|secret|key|keygen|password|passphrase"
    r"|passwd|pass|phrase|token|to|do|placeholder|demo|value|string|text|now|later|please"
    r"|output|of|from|line|sensitive|redacted|variable|is|not|defined))+"
)


def unsafe_keys(config: Config, chmod: str | None) -> Iterator[UnsafeSetup]:
    """Yield the set-ups of a node's keys, unless all servers are on loopback.

    :param chmod: the result of `chmod_for_key` on the node's host.
    """
    if all(ip_address(server.ip).is_loopback for server in config.servers.values()):
        return
    if any(map(is_weak, config.keys)):
        steps = "'flip key --save' on every host and, if this alarm stays, 'flip key --drop'"
        if is_weak(config.keys[0]):
            remedy = (
                "use the output of 'flip keygen'. If the nodes have been started, run"
                f" 'flip key --rotate', {steps}"
            )
        else:
            remedy = f"it is the previous key, which is still accepted. Run {steps}"
            remedy += ", or remove it from a list of keys"
        message = (
            f"a key is published, a placeholder, repetitive or shorter than {SHORTEST} characters,"
            f" and an attacker who guesses it can run programs on every node; {remedy}"
        )
        yield UnsafeSetup(UnsafeKind.WEAK_KEY, ("key",), message)
    if chmod is not None:
        message = (
            f"every user of {config.id}'s host can read the key, and with it run programs on every"
            f" node; run {chmod}"
        )
        path = ("key_file",) if config.key_file else ("key",)
        yield UnsafeSetup(UnsafeKind.READABLE_KEY, path, message)


def chmod_for_key(config: Config) -> str | None:
    """Return the command that hides the key's file, if every user of this host can read it."""
    return chmod_for(config.key_file or config.path)


def chmod_for(file: Path) -> str | None:
    """Return the command that hides a file, if every user of this host can read it."""
    real = Path(os.path.realpath(file))
    try:
        status = real.stat()
        is_reachable = all(directory.stat().st_mode & stat.S_IXOTH for directory in real.parents)
    except OSError:
        return None  # what this user cannot reach, not every user can read
    is_readable = stat.S_ISREG(status.st_mode) and status.st_mode & stat.S_IROTH
    if not (is_readable and is_reachable) or is_secret_mount(real):
        return None
    return _hiding_command(file, status)


def _hiding_command(file: Path, status: os.stat_result) -> str:
    """Return the command that hides a world-readable file from all but the service."""
    name = shlex.quote(str(file))
    with suppress(KeyError):  # there is no service
        # The service may be one of those users, and must keep its access.
        if status.st_uid == 0 and status.st_gid != grp.getgrnam(ACCOUNT).gr_gid:
            return f"chgrp {ACCOUNT} {name} && chmod 640 {name}"
    return f"chmod o-r {name}"


def is_weak(key: str) -> bool:
    """Return whether a key is short, repetitive, published, or stands in for the real one."""
    if len(key) < SHORTEST or len(set(key)) < FEW or key in PUBLISHED:
        return True
    words = re.sub(r"[\W\d_]+", " ", key).strip().lower()
    is_phrase = _PLACEHOLDER_PHRASE.fullmatch(words) is not None
    return is_phrase or placeholder(key) == key or _PATH.fullmatch(key) is not None


# $NAME, ${...}, $(...), {{...}}, {%...%}, <name> or %NAME%
_VARIABLE = r"\$\w+|\$\{[^}]*\}|\$\([^)]*\)|\{\{.*?\}\}|\{%.*?%\}|<[A-Za-z][\w .-]*>|%[A-Za-z]\w+%"
_WITHIN = re.compile(_VARIABLE)
# Such as "xxxx" or "xxx.xxx.xxx.xxx".
_LINE_OF_X = re.compile(r"x{3,}([.:-]x{2,})*", re.IGNORECASE)


def placeholder(text: str) -> str | None:
    """Return the first unexpanded variable or template marker in `text`, or None."""
    found = _WITHIN.search(text) or _LINE_OF_X.fullmatch(text)
    return found.group() if found else None
