"""A rough reading of shell scripts, line by line. Nothing is executed, and no text is an error."""

from __future__ import annotations

import os
import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass

LONGEST_LINE = 4096  # characters that are read of a line
SHELLS = ("sh", "bash", "dash", "ksh", "zsh")

_PARENTHESES = r"\((?:[^()]++|\((?:[^()]++|\([^()]*+\))*+\))*+\)"
_SUBSTITUTION = rf"\${_PARENTHESES}|`[^`]*+`"
_QUOTED = rf"""\\.|'[^']*+'|"(?:\\.|{_SUBSTITUTION}|[^"])*+"|{_SUBSTITUTION}"""
_STATEMENT = re.compile(
    r"\s*+(?P<keywords>(?:(?:if|then|elif|else|fi|while|until|do|done|esac|[{}!])(?![^\s;])\s*+"
    r"|case\s++\S++\s++in\b\s*+|[\w*|\"'-]++\)\s*+|(?:function\s++)?[\w-]++\s*+\(\)\s*+)*+)"
    rf"(?P<text>(?:{_QUOTED}|[<>]&|&>|\|(?!\|)|(?<=\S)#|[^;&|#])*+)"
    r"(?P<end>;;|&&|\|\||[;&]|#.*|$)"
)
_WORD = re.compile(rf"\||[0-9&]?>[>&]?|(?:{_QUOTED}|[^\s|>])++")
_QUOTES = re.compile(r"""\\(.)|'([^']*)'|"((?:\\.|[^"\\])*+)["]""")
_SUBSTITUTIONS = re.compile(rf"'[^']*+'|({_SUBSTITUTION})")
_REDIRECTION = re.compile(r"[0-9&]?>[>&]?")
_SILENT = re.compile(r"/dev/(?:null|stdout|stderr|tcp/.*)|[0-9-]")
ASSIGNMENT = re.compile(r"(?:(?:export|local|readonly)\s+)?(\w+)=(.*)", re.DOTALL)


@dataclass(frozen=True, slots=True)
class SimpleCommand:
    """A program with its arguments, without quotes and assignments. Variables are not expanded.

    :ivar outputs: the files to which its output is redirected.
    """

    words: tuple[str, ...]
    outputs: tuple[str, ...] = ()

    @property
    def name(self) -> str:
        """The program without its directory; empty if the command only assigns or redirects."""
        return os.path.basename(self.words[0]) if self.words else ""


@dataclass(frozen=True, slots=True)
class Statement:
    """A pipeline.

    :ivar keywords: the reserved words in front of it, with the subject and patterns of a `case`.
    :ivar text: as written; empty after a lone `fi`.
    :ivar end: the operator behind it; ";" at the end of a line.
    """

    line: int
    keywords: tuple[str, ...]
    text: str
    end: str

    def commands(self) -> Iterator[SimpleCommand]:
        """Yield its commands, followed by those in its command substitutions."""
        words: list[str] = []
        outputs: list[str] = []
        tokens = iter([*_WORD.findall(self.text), "|"])
        for token in tokens:
            if token == "|":
                yield SimpleCommand(tuple(words), tuple(outputs))
                words, outputs = [], []
            elif _REDIRECTION.fullmatch(token):
                if not _SILENT.fullmatch(target := unquoted(next(tokens, ""))):
                    outputs.append(target)
            elif words or not ASSIGNMENT.match(token):
                words.append(unquoted(token))
        for found in filter(None, _SUBSTITUTIONS.findall(self.text)):
            if not found.startswith("$(("):
                for inner in statements(found.removeprefix("$")[1:-1]):
                    yield from inner.commands()


def unquoted(word: str) -> str:
    """Return a word without its quotes."""
    return _QUOTES.sub(lambda found: found[found.lastindex or 0], word)


def statements(script: str) -> list[Statement]:
    """Split a script into its statements, without comments."""
    result, pending = [], ""
    for number, line in enumerate(script.split("\n"), 1):
        line, pending = (pending + line)[:LONGEST_LINE], ""
        if line.endswith(("\\", " |")) and not line.lstrip().startswith("#"):
            pending = line.removesuffix("\\")
            continue
        for found in _STATEMENT.finditer(line):
            end = found["end"] if found["end"].strip(";&|") == "" and found["end"] else ";"
            keywords, text = tuple(found["keywords"].split()), found["text"].strip()
            if keywords or text or end == ";;":
                result.append(Statement(number, keywords, text, end))
    return result


def inline_script(argv: Sequence[str]) -> str | None:
    """Return the script of a command such as `sh -c SCRIPT`, or None."""
    is_shell = len(argv) > 2 and os.path.basename(argv[0]) in SHELLS
    return argv[2] if is_shell and re.fullmatch(r"-[a-z]*c", argv[1]) else None
