"""Splits keepalived's `script` and `notify*` lines into arguments, as keepalived 2 does."""

from __future__ import annotations

import re
from dataclasses import dataclass

from flip.migration.importer.source import ImportRefused, Location

# A pattern for the keywords whose value is a command.
SCRIPT_KEYWORD = (
    r"script|(?:startup|shutdown|(?:vrrp_|lvs_)?notify_fifo)_script|misc_path|quorum_(?:up|down)"
    r"|notify(?:_(?:master|backup|fault|stop|deleted|master_rx_lower_pri|up|down))?"
)
# An escape sequence, such as \x41, \101, \cA or \n, or else a single character.
_PIECE = re.compile(
    r"\\(?:x(?P<hex>[0-9a-fA-F]+)|(?P<octal>[0-7]{1,3})|c(?P<control>[!-~])|(?P<escaped>.))|.",
    re.DOTALL,
)
_ESCAPES = dict(zip("abEfnrtv", "\a\b\x1b\f\n\r\t\v", strict=True))
_BLANKS = " \t\f\n\r\v"
_QUOTED_OR_ESCAPED = re.compile(r"""\\.|'[^']*'|"(?:\\.|[^"\\])*["]""")
# An operator or a $ expansion anywhere; or an assignment, bracket or shell keyword at the start.
_SHELL_SYNTAX = re.compile(
    r"[|&;<>`]|\$[\w({?]"
    r"|^\s*(?:\w+=|[({]|(?:if|for|while|until|case|exit|exec|cd|source|\.|!|\[\[)(?:\s|$))"
)


@dataclass(frozen=True, slots=True)
class ScriptLine:
    """The value of `script`, `notify` or a similar keyword.

    :ivar command: the first value on the line, without its outer quotes.
    :ivar argv: `command`, split into the program and its arguments. It is never empty.
    :ivar rest: the values after `command`. They are not arguments: keepalived reads them as user
        and group after `notify*`, and ignores them after `script`.
    :ivar needs_shell: whether `command` is written for a shell: it has a pipe, a redirection, a
        variable or a shell keyword outside quotes. keepalived 1 gave it to /bin/sh. keepalived 2
        does so only if it begins with `<`, and otherwise runs `argv`, in which these are plain
        arguments.
    """

    command: str
    argv: tuple[str, ...]
    rest: tuple[str, ...]
    needs_shell: bool


def split_script(text: str, location: Location) -> ScriptLine:
    """Parse the text of a directive such as `notify "/bin/tell 'a b' c" user`.

    Quotes and escapes are resolved twice: in the line, and again in its first value.

    :raises ImportRefused: there is no command, or its quotes or escapes are invalid.
    """
    values = _split(text, location)[1:]
    argv = _split(values[0], location) if values else ()
    if not argv or not argv[0]:
        raise ImportRefused.at(location, "the command is empty; name a program or remove the line")
    unquoted = _QUOTED_OR_ESCAPED.sub("_", values[0])
    return ScriptLine(values[0], argv, values[1:], _SHELL_SYNTAX.search(unquoted) is not None)


def _split(text: str, location: Location) -> tuple[str, ...]:
    """Split a text into words at the blanks outside quotes, and resolve quotes and escapes."""
    words: list[bytearray] = []
    in_word = False
    quote = ""
    for piece in _PIECE.finditer(text):
        if not quote and piece[0] in _BLANKS:
            in_word = False
            continue
        if not in_word:
            words.append(bytearray())
            in_word = True
        if piece[0] == "\\":
            raise ImportRefused.at(location, "the command ends with a backslash; remove it")
        if piece[0] == quote:
            quote = ""
        elif not quote and piece[0] in ("'", '"'):
            quote = piece[0]
        else:
            words[-1] += _value(piece)
    if quote:
        raise ImportRefused.at(location, f"the command has an unclosed {quote}; close or escape it")
    return _decoded(words, location)


def _decoded(words: list[bytearray], location: Location) -> tuple[str, ...]:
    try:
        # A NUL byte ends a string in C.
        return tuple(word.partition(b"\0")[0].decode() for word in words)
    except UnicodeDecodeError:
        raise ImportRefused.at(
            location, "an escape in the command is not valid UTF-8; move the command into a script"
        ) from None


def _value(piece: re.Match[str]) -> bytes:
    """Return the bytes that a character or an escape stands for."""
    if piece["hex"]:
        return bytes([int(piece["hex"], 16) & 0xFF])
    if piece["octal"]:
        return bytes([int(piece["octal"], 8) & 0xFF])
    if piece["control"]:
        return bytes([ord(piece["control"]) & 0x1F])  # \cA is Ctrl-A, or 1
    return _ESCAPES.get(piece["escaped"], piece[0][-1]).encode(errors="surrogateescape")
