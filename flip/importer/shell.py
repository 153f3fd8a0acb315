"""Splits shell scripts roughly into statements and commands, for the analysis of their effects.

Nothing is executed, and no text is an error. `statements` splits a script into pipelines, line by
line; `Statement.commands` splits a pipeline into its commands; and `compounds` finds the subshells,
loops and functions around the statements.
"""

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
# The reserved words in front of a pipeline, the pipeline, and the operator or comment behind it.
_STATEMENT = re.compile(
    r"\s*+(?P<keywords>(?>(?:(?:if|then|elif|else|fi|while|until|do|done|esac|[{}!])(?![^\s;])\s*+"
    r"|case\s++\S++\s++in\b\s*+|[\w*|\"'-]++\)\s*+|\((?!\()\s*+"
    r"|(?:function\s++)?[\w-]++\s*+\(\)\s*+|function\s++[\w-]++\s*+)*))"
    rf"(?P<text>(?>(?:{_QUOTED}|[<>]&|&>|\|(?!\|)|(?<=\S)#|[^;&|#])*))"
    r"(?P<end>;;|&&|\|\||[;&]|#.*|$)"
)
# The text before and after the first ) that closes nothing in the text itself.
_SUBSHELL_END = re.compile(rf"((?>(?:{_QUOTED}|{_PARENTHESES}|[^)])*))\)(.*)")
# A line that opens a here-document; the group is its delimiter.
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
_SILENT = re.compile(r"/dev/(?:null|stdout|stderr|tcp/.*)|[0-9-]")  # targets that are no files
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
        for substitution in filter(None, _SUBSTITUTIONS.findall(self.text)):
            if not substitution.startswith("$(("):
                for inner in statements(substitution.removeprefix("$")[1:-1]):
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
    return _QUOTES.sub(lambda match: match[match.lastindex or 0], word)


def expanded(word: str, variables: Mapping[str, str]) -> str:
    """Replace the known variables in a word. The others remain."""
    result = _VARIABLE.sub(lambda match: variables.get(match[1] or match[2], match[0]), word)
    return result if len(result) <= LONGEST_LINE else "$"  # "$" stands for an unknown value


def _lines(script: str) -> Iterator[tuple[int, str]]:
    """Yield the numbered lines, with continuations joined, and without the input of programs."""
    lines = script.split("\n")
    pending = ""
    last_occurrence = {line.strip(): number for number, line in enumerate(lines, 1)}
    delimiter = None  # of the here-document that is being skipped
    for number, line in enumerate(lines, 1):
        if delimiter is not None:
            if line.strip() == delimiter:
                delimiter = None
            continue
        line = (pending + line)[:LONGEST_LINE]
        pending = ""
        continues = line.endswith("\\") or re.search(r"(?<!\|)\|$", line.rstrip())
        if continues and not line.lstrip().startswith("#"):
            pending = line.removesuffix("\\")
            continue
        document = _HERE_DOCUMENT.match(line)
        if document and not _RUNS_INPUT.search(line):
            is_closed = last_occurrence.get(document[1], 0) > number
            if is_closed:
                delimiter = document[1]
        yield number, line


def statements(script: str) -> list[Statement]:
    """Split a script into its statements, without comments."""
    code = []
    for number, line in _lines(script):
        for match in _STATEMENT.finditer(line):
            is_operator = match["end"] in (";", ";;", "&", "&&", "||")  # not a comment or line end
            end = match["end"] if is_operator else ";"
            keywords = tuple(re.findall(r"\((?!\))|\S+", match["keywords"]))
            text = match["text"].strip()
            while closed := _SUBSHELL_END.fullmatch(text):
                code.append(Statement(number, keywords, closed[1].strip(), ";"))
                keywords = (")",)
                text = closed[2].strip()
            if keywords or text or end == ";;":
                code.append(Statement(number, keywords, text, end))
    return code


def compounds(code: Sequence[Statement]) -> tuple[list[Compound | None], dict[str, Compound]]:
    """Return the innermost compound command around each statement, and the functions by name."""
    around: list[Compound | None] = []
    functions: dict[str, Compound] = {}
    current: Compound | None = None
    function = ""  # the name of a function whose body has yet to open
    for at, statement in enumerate(code):
        for position, word in enumerate(statement.keywords):
            before = statement.keywords[max(position - 2, 0) : position]
            if _opens_case_pattern(statement.keywords, position):
                continue
            if word in _CLOSERS:
                current = Compound(current, _CLOSERS[word], before, function, at)
                reads_pipe = word == "do" and at > 0 and code[at - 1].is_piped
                current.forks = word == "(" or reads_pipe
                if function:
                    functions[function] = current
                function = ""
            elif current and word == current.closer:
                current.end = at
                current.forks |= statement.is_piped or statement.end == "&"
                current = current.parent
            elif definition := _FUNCTION.search(" ".join((*before[-1:], word))):
                function = definition[1] or definition[2]
        around.append(current)
    return around, functions


def _opens_case_pattern(keywords: Sequence[str], position: int) -> bool:
    """Return whether a keyword is the ( of `(PATTERN)` in a `case`, and not of a subshell."""
    has_next = position + 1 < len(keywords)
    return keywords[position] == "(" and has_next and keywords[position + 1].endswith(")")


def inline_script(argv: Sequence[str]) -> str | None:
    """Return the script of a command such as `sh -c SCRIPT`, or None."""
    is_shell = len(argv) > 2 and os.path.basename(argv[0]) in SHELLS
    return argv[2] if is_shell and re.fullmatch(r"-[a-z]*c", argv[1]) else None
