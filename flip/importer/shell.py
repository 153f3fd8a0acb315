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
# The names of commands that only set variables; "" is that of a plain `NAME=VALUE`.
DECLARATIONS = ("", "export", "local", "readonly", "declare", "typeset")

# `*+`, `++` and `(?>...)` never backtrack, which keeps matching fast. A repeated group is written
# `(?>(?:...)*)`, because before Python 3.11.5, `(?:...)*+` matches incorrectly.

# Balanced parentheses, up to three levels deep: (a (b (c)))
_PARENTHESES = r"\((?>(?:[^()]++|\((?>(?:[^()]++|\([^()]*+\))*)\))*)\)"
# $(date) or `date`
_SUBSTITUTION = rf"\${_PARENTHESES}|`[^`]*+`"
# Text in which operators and blanks separate nothing: \; or 'a; b' or "a; b" or $(a; b)
_QUOTED = rf"""\\.|'[^']*+'|"(?>(?:\\.|{_SUBSTITUTION}|[^"])*)"|{_SUBSTITUTION}"""
# One statement. In `if ! ping a | cat && b`, the first has the keywords `if !`, the text
# `ping a | cat` and the end `&&`.
_STATEMENT = re.compile(
    r"\s*+(?P<keywords>(?>(?:"
    r"(?:if|then|elif|else|fi|while|until|do|done|esac|[{}!])(?![^\s;])\s*+"
    r"|case\s++\S++\s++in\b\s*+"  # case $1 in
    r"|[\w*|\"'-]++\)\s*+"  # a pattern of a case: start|stop)
    r"|\((?!\()\s*+"  # the ( of a subshell, but not the (( of arithmetic
    r"|(?:function\s++)?[\w-]++\s*+\(\)\s*+"  # check() or function check()
    r"|function\s++[\w-]++\s*+"  # function check
    r")*))"
    # The & of 2>&1 and &>, a single |, and a # inside a word do not end the text.
    rf"(?P<text>(?>(?:{_QUOTED}|[<>]&|&>|\|(?!\|)|(?<=\S)#|[^;&|#])*))"
    r"(?P<end>;;|&&|\|\||[;&]|#.*|$)"
)
# One of those keywords. The ( of a subshell is one of its own, unlike the () of a function.
_KEYWORD = re.compile(r"\((?!\))|\S+")
# The text before and after the first ) that closes nothing in the text itself.
_SUBSHELL_END = re.compile(rf"((?>(?:{_QUOTED}|{_PARENTHESES}|[^)])*))\)(.*)")
# A line that opens a here-document, such as `cat <<'EOF'`; the group is its delimiter.
_HERE_DOCUMENT = re.compile(
    rf"""(?>(?:{_QUOTED}|<<<|[^<#]|<(?!<))*)<<-?\s*+["'\\]?([A-Za-z_]\w*)"""
)
# A program whose here-document is code and not data, as in `bash <<EOF`.
_RUNS_INPUT = re.compile(rf"(?<![\w.-])(?:{'|'.join(SHELLS)}|su|sudo)\s")
# ${NAME} in the first group; $1 or $NAME in the second.
_VARIABLE = re.compile(r"\$(?:\{(\w+)\}|([0-9]|[A-Za-z_]\w*))")
# `function NAME` in the first group; `NAME()` in the second.
_FUNCTION = re.compile(r"function ([\w-]++)|(?<![\w-])([\w-]++) ?\(\)")
# A |, a redirection of output, or a word with its quotes.
_WORD = re.compile(rf"\||[0-9&]?>[>&]?|(?>(?:{_QUOTED}|[^\s|>])+)")
# \x, 'text' or "text", each with a group for the content.
_QUOTES = re.compile(r"""\\(.)|'([^']*)'|"((?>(?:\\.|[^"\\])*))["]""")
# The group is a substitution; it is empty for text in single quotes, which is thus skipped.
_SUBSTITUTIONS = re.compile(rf"'[^']*+'|({_SUBSTITUTION})")
_REDIRECTION = re.compile(r"[0-9&]?>[>&]?")  # such as >, >>, &> or the 2>& of 2>&1
# Targets of a redirection that are not files, such as /dev/null, or the 1 of 2>&1.
_NOT_A_FILE = re.compile(r"/dev/(?:null|stdout|stderr|tcp/.*)|[0-9-]")
# The keyword that ends a compound command, by the one that opens it.
_CLOSERS = {"(": ")", "{": "}", "if": "fi", "do": "done", "case": "esac"}
# `NAME=VALUE` or `declare -r NAME=VALUE`; the groups are the name and the value.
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
                if not _NOT_A_FILE.fullmatch(target := unquoted(next(tokens, ""))):
                    outputs.append(target)
            elif words or not ASSIGNMENT.match(token):  # omit assignments before the program
                words.append(unquoted(token))
        yield SimpleCommand(tuple(words), tuple(outputs))
        for substitution in filter(None, _SUBSTITUTIONS.findall(self.text)):
            if not substitution.startswith("$(("):  # that is arithmetic
                script = substitution.removeprefix("$")[1:-1]  # without ( ) or backquotes
                for inner in statements(script):
                    yield from inner.commands()


@dataclass(slots=True, eq=False)
class Compound:
    """A subshell, group, loop, `if` or `case`. Positions are those of statements.

    :ivar closer: the keyword that ends it, such as `fi`.
    :ivar keywords: the last two in front of it, such as `if !`.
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
    """Yield the numbered lines, with continuations joined, and without here-documents of data."""
    lines = script.split("\n")
    pending = ""  # the earlier parts of a continued line
    last_occurrence = {line.strip(): number for number, line in enumerate(lines, 1)}
    delimiter = None  # of the here-document that is being skipped
    for number, line in enumerate(lines, 1):
        if delimiter is not None:
            if line.strip() == delimiter:
                delimiter = None
            continue
        line = (pending + line)[:LONGEST_LINE]
        pending = ""
        # A line continues after a backslash or a single |.
        continues = line.endswith("\\") or re.search(r"(?<!\|)\|$", line.rstrip())
        if continues and not line.lstrip().startswith("#"):
            pending = line.removesuffix("\\")
            continue
        document = _HERE_DOCUMENT.match(line)
        if document and not _RUNS_INPUT.search(line):
            # If the delimiter never follows, the << is something else, such as a shift.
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
            keywords = tuple(_KEYWORD.findall(match["keywords"]))
            text = match["text"].strip()
            # The ) of a subshell ends a statement, and becomes the keyword of the next one.
            while closed := _SUBSHELL_END.fullmatch(text):
                inside, after = closed.groups()
                code.append(Statement(number, keywords, inside.strip(), ";"))
                keywords = (")",)
                text = after.strip()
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
                # As in `ps | while read line; do`, where the loop is part of a pipeline.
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
                # The previous keyword counts too, because `function NAME` and `NAME ()` are two.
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
