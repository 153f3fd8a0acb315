"""A rough reading of shell scripts, line by line. Nothing is executed, and no text is an error."""

from __future__ import annotations

import os
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass

LONGEST_LINE = 4096  # characters that are read of a line
SHELLS = ("sh", "bash", "dash", "ksh", "zsh")
DECLARATIONS = ("", "export", "local", "readonly", "declare", "typeset")  # names of commands

# A repeated group is atomic: before Python 3.11.5, a possessive one matches incorrectly.
_PARENTHESES = r"\((?>(?:[^()]++|\((?>(?:[^()]++|\([^()]*+\))*)\))*)\)"
_SUBSTITUTION = rf"\${_PARENTHESES}|`[^`]*+`"
_QUOTED = rf"""\\.|'[^']*+'|"(?>(?:\\.|{_SUBSTITUTION}|[^"])*)"|{_SUBSTITUTION}"""
_STATEMENT = re.compile(
    r"\s*+(?P<keywords>(?>(?:(?:if|then|elif|else|fi|while|until|do|done|esac|[{}!])(?![^\s;])\s*+"
    r"|case\s++\S++\s++in\b\s*+|[\w*|\"'-]++\)\s*+|\((?!\()\s*+"
    r"|(?:function\s++)?[\w-]++\s*+\(\)\s*+|function\s++[\w-]++\s*+)*))"
    rf"(?P<text>(?>(?:{_QUOTED}|[<>]&|&>|\|(?!\|)|(?<=\S)#|[^;&|#])*))"
    r"(?P<end>;;|&&|\|\||[;&]|#.*|$)"
)
_SUBSHELL_END = re.compile(rf"((?>(?:{_QUOTED}|{_PARENTHESES}|[^)])*))\)(.*)")
_HERE_DOCUMENT = re.compile(
    rf"""(?>(?:{_QUOTED}|<<<|[^<#]|<(?!<))*)<<-?\s*+["'\\]?([A-Za-z_]\w*)"""
)
_RUNS_INPUT = re.compile(rf"(?<![\w.-])(?:{'|'.join(SHELLS)}|su|sudo)\s")
_VARIABLE = re.compile(r"\$(?:\{(\w+)\}|([0-9]|[A-Za-z_]\w*))")
_FUNCTION = re.compile(r"function ([\w-]++)|(?<![\w-])([\w-]++) ?\(\)")
_WORD = re.compile(rf"\||[0-9&]?>[>&]?|(?>(?:{_QUOTED}|[^\s|>])+)")
_QUOTES = re.compile(r"""\\(.)|'([^']*)'|"((?>(?:\\.|[^"\\])*))["]""")
_SUBSTITUTIONS = re.compile(rf"'[^']*+'|({_SUBSTITUTION})")
_REDIRECTION = re.compile(r"[0-9&]?>[>&]?")
_SILENT = re.compile(r"/dev/(?:null|stdout|stderr|tcp/.*)|[0-9-]")
_CLOSERS = {"(": ")", "{": "}", "if": "fi", "do": "done", "case": "esac"}
ASSIGNMENT = re.compile(
    rf"(?:(?:{'|'.join(DECLARATIONS[1:])})\s+(?:-\w+\s+)?)?(\w+)=(.*)", re.DOTALL
)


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

    :ivar keywords: the reserved words in front of it, with the subject and patterns of a `case`,
        the parentheses of a subshell, and the name of a function that begins here.
    :ivar text: as written; empty after a lone `fi`.
    :ivar end: the operator behind it; ";" at the end of a line.
    """

    line: int
    keywords: tuple[str, ...]
    text: str
    end: str

    @property
    def is_piped(self) -> bool:
        """Whether it has several commands, so that only the last gives it an exit status."""
        return "|" in _WORD.findall(self.text)

    def commands(self) -> Iterator[SimpleCommand]:
        """Yield its commands, followed by those in its command substitutions."""
        words: list[str] = []
        outputs: list[str] = []
        tokens = iter(_WORD.findall(self.text))
        for token in tokens:
            if token == "|":
                yield SimpleCommand(tuple(words), tuple(outputs))
                words = []
                outputs = []
            elif _REDIRECTION.fullmatch(token):
                if not _SILENT.fullmatch(target := unquoted(next(tokens, ""))):
                    outputs.append(target)
            elif words or not ASSIGNMENT.match(token):
                words.append(unquoted(token))
        yield SimpleCommand(tuple(words), tuple(outputs))
        for found in filter(None, _SUBSTITUTIONS.findall(self.text)):
            if not found.startswith("$(("):
                for inner in statements(found.removeprefix("$")[1:-1]):
                    yield from inner.commands()


@dataclass(slots=True, eq=False)
class Compound:
    """A subshell, group, loop, `if` or `case`. Positions are those of statements.

    :ivar keywords: those in front of it.
    :ivar function: the name of the function whose body it is, or "".
    :ivar end: None if it is never closed.
    :ivar forks: whether it runs in a process of its own, so that `exit` ends only that.
    """

    parent: Compound | None
    closer: str
    keywords: tuple[str, ...]
    function: str
    start: int
    end: int | None = None
    forks: bool = False


def unquoted(word: str) -> str:
    """Return a word without its quotes."""
    return _QUOTES.sub(lambda found: found[found.lastindex or 0], word)


def expanded(word: str, variables: Mapping[str, str]) -> str:
    """Replace the known variables in a word. The others remain."""
    result = _VARIABLE.sub(lambda found: variables.get(found[1] or found[2], found[0]), word)
    return result if len(result) <= LONGEST_LINE else "$"


def _lines(script: str) -> Iterator[tuple[int, str]]:
    """Yield the numbered lines, with continuations joined, and without the input of programs."""
    lines = script.split("\n")
    pending = ""
    last = {line.strip(): number for number, line in enumerate(lines, 1)}
    delimiter = None
    for number, line in enumerate(lines, 1):
        if delimiter is not None:
            delimiter = None if line.strip() == delimiter else delimiter
            continue
        line = (pending + line)[:LONGEST_LINE]
        pending = ""
        continues = line.endswith("\\") or re.search(r"(?<!\|)\|$", line.rstrip())
        if continues and not line.lstrip().startswith("#"):
            pending = line.removesuffix("\\")
            continue
        document = _HERE_DOCUMENT.match(line)
        if document and last.get(document[1], 0) > number and not _RUNS_INPUT.search(line):
            delimiter = document[1]
        yield number, line


def statements(script: str) -> list[Statement]:
    """Split a script into its statements, without comments."""
    result = []
    for number, line in _lines(script):
        for found in _STATEMENT.finditer(line):
            end = found["end"] if found["end"].strip(";&|") == "" and found["end"] else ";"
            keywords = tuple(re.findall(r"\((?!\))|\S+", found["keywords"]))
            text = found["text"].strip()
            while closed := _SUBSHELL_END.fullmatch(text):
                result.append(Statement(number, keywords, closed[1].strip(), ";"))
                keywords = (")",)
                text = closed[2].strip()
            if keywords or text or end == ";;":
                result.append(Statement(number, keywords, text, end))
    return result


def compounds(code: Sequence[Statement]) -> tuple[list[Compound | None], dict[str, Compound]]:
    """Return the innermost compound command around each statement, and the functions by name."""
    around: list[Compound | None] = []
    functions: dict[str, Compound] = {}
    current: Compound | None = None
    function = ""
    for at, statement in enumerate(code):
        for count, word in enumerate(statement.keywords):
            before = statement.keywords[max(count - 2, 0) : count]
            if word == "(" and "".join(statement.keywords[count + 1 : count + 2]).endswith(")"):
                continue  # the pattern of a `case`
            if word in _CLOSERS:
                current = Compound(current, _CLOSERS[word], before, function, at)
                reads_pipe = word == "do" and at > 0 and code[at - 1].is_piped
                current.forks = word == "(" or reads_pipe
                functions |= {function: current} if function else {}
                function = ""
            elif current and word == current.closer:
                current.end = at
                current.forks |= statement.is_piped or statement.end == "&"
                current = current.parent
            elif found := _FUNCTION.search(" ".join((*before[-1:], word))):
                function = found[1] or found[2]
        around.append(current)
    return around, functions


def inline_script(argv: Sequence[str]) -> str | None:
    """Return the script of a command such as `sh -c SCRIPT`, or None."""
    is_shell = len(argv) > 2 and os.path.basename(argv[0]) in SHELLS
    return argv[2] if is_shell and re.fullmatch(r"-[a-z]*c", argv[1]) else None
