"""Recognizes a program that has failed because the service's sandbox denies ``sudo``.

The guard also imports this module, so it uses only the standard library.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from contextlib import suppress

STATUS = "/proc/self/status"
LONGEST_SCRIPT = 65536  # bytes that are searched for the word
SUDO_DENIED = (
    "the sandbox that flip runs in denies sudo (NoNewPrivileges); do without it, or see"
    " 'flip explain operations/security/sandbox'"
)
_CALL = re.compile(rb"^[^#\n]*(?<![\w.-])sudo(?![\w./-])", re.M)


def is_denied(last_line: str) -> bool:
    """Return whether a program's last output is a complaint of sudo, which cannot work here.

    What sudo says varies with its version and the language, and blames a container or a mount.
    """
    return last_line.startswith("sudo: ") and _is_confined()


def would_be_denied(argv: Sequence[str]) -> bool:
    """Return whether a command or its script calls sudo, which cannot work here. Blocks."""
    if not argv or not _is_confined():
        return False
    text = "\n".join(argv).encode(errors="replace")
    with suppress(OSError), open(argv[0], "rb") as file:
        if file.read(2) == b"#!":
            text += b"\n#" + file.read(LONGEST_SCRIPT)
    return _CALL.search(text) is not None


def _is_confined() -> bool:
    """Return whether no child of this process can gain privileges."""
    try:
        with open(STATUS, "rb") as file:
            return b"\nNoNewPrivs:\t1" in file.read()
    except OSError:
        return False
