"""The quoting of words on a command line that is still being typed. Nothing is evaluated."""

from __future__ import annotations

import re

# One quoted string, which may be unclosed, or one character, which may be escaped.
_PIECE = r"""'[^']*'?|"(?:[^"\\]|\\.?)*"?|\\.?|[^\s<>]"""
_WORD = re.compile(rf"[\d&]?[<>]+&?\s*(?:{_PIECE})*|(?P<word>(?:{_PIECE})+)", re.S)
_CLOSED = re.compile(r"""'[^']*'|"(?:[^"\\]|\\.)*\"""", re.S)


def split(line: str) -> list[str]:
    """Return the unquoted words of a line, without its redirections."""
    return [unquoted(match[0]) for match in _WORD.finditer(line) if match["word"]]


def last_word(line: str) -> str | None:
    """Return the word at the end of a line, as it is typed; None if that is a redirection."""
    return next((match["word"] for match in _WORD.finditer(line) if match.end() == len(line)), "")


def unquoted(word: str) -> str:
    """Return a word without its quotes and escapes."""
    text = ""
    for piece in re.findall(_PIECE, word, re.S):
        if piece[0] not in "'\"":
            text += piece.removeprefix("\\")
            continue
        inside = piece[1:] if _is_open(piece) else piece[1:-1]
        text += inside if piece[0] == "'" else re.sub(r'\\([$`"\\]|$)', r"\1", inside)
    return text


def for_readline(typed: str, completed: str, breaks: str) -> str:
    """Return the text with which bash turns the word `typed` into `completed`.

    Readline inserts it as it is. It replaces only what follows an open quote, or else the last of
    the characters in `breaks`.
    """
    pieces = re.findall(_PIECE, typed, re.S)
    if pieces and _is_open(pieces[-1]):
        kept = unquoted("".join(pieces[:-1]))
        return _inside_quotes(completed[len(kept) :], pieces[-1][0])
    while pieces and pieces[-1] not in set(breaks):
        pieces.pop()
    if pieces[-1:] == ["@"]:  # bash replaces this character too
        pieces.pop()
    kept = unquoted("".join(pieces))
    return re.sub(r"[^\w.,:/=@+-]", r"\\\g<0>", completed[len(kept) :])


def _is_open(piece: str) -> bool:
    return piece[0] in "'\"" and not _CLOSED.fullmatch(piece)


def _inside_quotes(text: str, quote: str) -> str:
    if quote == "'":
        text = text.replace("'", r"'\''")
    else:
        text = re.sub(r'[$`"\\]', r"\\\g<0>", text).replace("!", r'"\!"')
    # Readline takes a quote at either end of the text for the opening or the closing one.
    opening = quote if text.startswith(quote) else ""
    closing = quote if text.endswith(quote) else ""
    return opening + text + closing
