"""Splits shell scripts roughly into statements and commands, for the analysis of their effects.

Nothing is executed, and no text is an error. `statements` splits a script into pipelines, line by
line; `Statement.commands` splits a pipeline into its commands; and `compounds` finds the subshells,
loops and functions around the statements.

A reserved word belongs to the statement behind it. If nothing follows, that statement has no text::

    script                           keywords                 text         end
    up() { pidof web; }              up() {                   pidof web    ;
                                     }                                     ;
    if ! up; then                    if !                     up           ;
                                     then                                  ;
        (kill 1) || exit 1           (                        kill 1       ;
                                     )                                     ||
                                                              exit 1       ;
    fi                               fi                                    ;
    case $1 in stop) a | b;; esac    case $1 in stop)         a | b        ;;
                                     esac                                  ;

Quotes and substitutions that span lines are not understood: each of their lines is read as code.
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

# `*+`, `++` and `(?>...)` never backtrack, which keeps matching fast.

# The fragments of patterns in plain strings capture nothing, and each is safe to use as one unit.

# Balanced parentheses, up to three levels deep: (a (b (c)))
_PARENTHESES_1 = r"\([^()]*+\)"
_PARENTHESES_2 = rf"\((?>(?:[^()]++|{_PARENTHESES_1})*)\)"
_PARENTHESES = rf"\((?>(?:[^()]++|{_PARENTHESES_2})*)\)"
_SUBSTITUTION = rf"(?:\${_PARENTHESES}|`[^`]*+`)"  # $(date) or `date`
_ESCAPED = r"\\."  # \;
_SINGLE_QUOTED = r"'[^']*+'"  # 'a; b'
_DOUBLE_QUOTED = rf'"(?>(?:{_ESCAPED}|{_SUBSTITUTION}|[^"])*)"'  # "a; $(b "c")"
# Text in which operators and blanks separate nothing.
_QUOTED = rf"(?:{_ESCAPED}|{_SINGLE_QUOTED}|{_DOUBLE_QUOTED}|{_SUBSTITUTION})"
# One statement, as in the table above. Each part can be empty, so it also matches at a line's end.
# The first alternative that matches counts.
_STATEMENT = re.compile(
    rf"""
    \s*+
    (?P<keywords>(?>(?:
          (?:if|then|elif|else|fi|while|until|do|done|esac|[{{}}!]) (?![^\s;]) \s*+  # a whole word
        | case \s++ \S++ \s++ in\b \s*+              # case $1 in
        | [\w*|"'-]++ \) \s*+                        # a pattern of a case: start|stop)
        | \( (?!\() \s*+                             # the ( of a subshell, but not arithmetic's ((
        | (?:function\s++)? [\w-]++ \s*+ \(\) \s*+   # check() or function check()
        | function \s++ [\w-]++ \s*+                 # function check; must follow the form with ()
    )*))
    (?P<text>(?>(?:
          {_QUOTED}
        | [<>]& | &>    # the & of a redirection, as in 2>&1
        | \|(?!\|)      # a pipe, but not ||
        | (?<=\S)\#     # a hash sign inside a word, which begins no comment
        | [^;&|\#]      # any other character; must be last, or it would take an opening quote
    )*))
    (?P<end> ;; | && | \|\| | [;&] | \#.* | $ )      # an operator, a comment or the end of the line
    """,
    re.VERBOSE,
)
_OPERATORS = (";", ";;", "&", "&&", "||")
# Splits the `keywords` of a statement at blanks, so `case $1 in` is three. The ( of a subshell
# needs no blank behind it, while `check()` remains one keyword.
_KEYWORD = re.compile(r"\((?!\))|\S+")
# Splits a text at the first ) that closes nothing in it: `a $(b)) >log` is `a $(b)` and ` >log`.
_SUBSHELL_END = re.compile(rf"(?P<inside>(?>(?:{_QUOTED}|{_PARENTHESES}|[^)])*))\)(?P<after>.*)")
# A line that opens a here-document, such as `cat <<'EOF'`.
_HERE_DOCUMENT = re.compile(
    rf"""
    (?>(?: {_QUOTED} | <<< | [^<\#] | <(?!<) )*)  # all before the first << outside a comment
    <<-? \s*+ ["'\\]?                             # the operator, and the delimiter's opening quote
    (?P<delimiter>[A-Za-z_]\w*)
    """,
    re.VERBOSE,
)
# A | at the end of a line, but not ||.
_TRAILING_PIPE = re.compile(r"(?<!\|)\|$")
# A program whose here-document is code and not data, as in `bash <<EOF`.
_RUNS_INPUT = re.compile(rf"(?<![\w.-])(?:{'|'.join(SHELLS)}|su|sudo)\s")
# ${NAME} in the first group; $1 or $NAME in the second.
_VARIABLE = re.compile(r"\$(?:\{(\w+)\}|([0-9]|[A-Za-z_]\w*))")
# `function NAME` in the first group; `NAME()` in the second.
_FUNCTION = re.compile(r"function ([\w-]++)|(?<![\w-])([\w-]++) ?\(\)")
_REDIRECTION = re.compile(r"[0-9&]?>[>&]?")  # such as >, >>, &> or the 2>& of 2>&1
# A pipe, a redirection of output, or a word with its quotes. The text `a "b c" 2>x|d` consists of
# `a`, `"b c"`, `2>`, `x`, `|` and `d`.
_WORD = re.compile(rf"\||{_REDIRECTION.pattern}|(?>(?:{_QUOTED}|[^\s|>])+)")
# Only one of the three groups takes part in a match. It holds what remains without the quotes.
_QUOTES = re.compile(
    r"""
      \\(.)                       # a backslash and any character
    | '([^']*)'                   # 'text'
    | "((?>(?:\\.|[^"\\])*))"     # "text", in which a backslash protects a quote
    """,
    re.VERBOSE,
)
# The group is a substitution; it is empty for text in single quotes, which is thus skipped.
_SUBSTITUTIONS = re.compile(rf"{_SINGLE_QUOTED}|({_SUBSTITUTION})")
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

    :ivar line: its number; that of the last part if the line is continued.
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
    return _QUOTES.sub(lambda match: "".join(match.groups(default="")), word)


def expanded(word: str, variables: Mapping[str, str]) -> str:
    """Replace the known variables in a word. The others remain.

    A result longer than `LONGEST_LINE` becomes "$". Like an unknown variable, it thus leaves a "$"
    in the word, by which callers can tell that its value is unknown.
    """
    result = _VARIABLE.sub(lambda match: variables.get(match[1] or match[2], match[0]), word)
    return result if len(result) <= LONGEST_LINE else "$"


def _lines(script: str) -> Iterator[tuple[int, str]]:
    """Yield the numbered lines, with continuations joined, and without here-documents of data."""
    lines = script.split("\n")
    last_occurrence = {line.strip(): number for number, line in enumerate(lines, 1)}
    unread = enumerate(lines, 1)
    earlier_parts = ""  # of a continued line
    for number, part in unread:
        line = (earlier_parts + part)[:LONGEST_LINE]
        if _is_continued(line):
            earlier_parts = line.removesuffix("\\")
            continue
        earlier_parts = ""
        yield number, line
        delimiter = _data_delimiter(line)
        # If the delimiter never follows, the << is something else, such as a shift.
        if delimiter and last_occurrence.get(delimiter, 0) > number:
            _skip_through(unread, delimiter)


def _is_continued(line: str) -> bool:
    """Return whether a line ends in a backslash or a pipe, and is not a comment."""
    if line.lstrip().startswith("#"):
        return False
    return line.endswith("\\") or _TRAILING_PIPE.search(line.rstrip()) is not None


def _data_delimiter(line: str) -> str | None:
    """Return the delimiter of the here-document that a line opens, unless a shell runs it."""
    document = _HERE_DOCUMENT.match(line)
    if document is None or _RUNS_INPUT.search(line):
        return None
    return document["delimiter"]


def _skip_through(unread: Iterator[tuple[int, str]], delimiter: str) -> None:
    """Consume the lines of a here-document, including its delimiter."""
    for _, line in unread:
        if line.strip() == delimiter:
            return


def statements(script: str) -> list[Statement]:
    """Split a script into its statements, without comments."""
    code: list[Statement] = []
    for number, line in _lines(script):
        for match in _STATEMENT.finditer(line):
            code += _matched_statements(number, match)
    return code


def _matched_statements(number: int, match: re.Match[str]) -> Iterator[Statement]:
    """Yield the statement in a match of `_STATEMENT`, split at the end of each subshell."""
    keywords = tuple(_KEYWORD.findall(match["keywords"]))
    text = match["text"].strip()
    end = match["end"] if match["end"] in _OPERATORS else ";"
    # The ) of a subshell ends a statement, and becomes the keyword of the next one.
    while closed := _SUBSHELL_END.fullmatch(text):
        yield Statement(number, keywords, closed["inside"].strip(), ";")
        keywords = (")",)
        text = closed["after"].strip()
    # Blank lines, comments and the empty match at the end of each line give no statement. A lone ;;
    # does, because it ends a branch of a `case`.
    if keywords or text or end == ";;":
        yield Statement(number, keywords, text, end)


def compounds(code: Sequence[Statement]) -> tuple[list[Compound | None], dict[str, Compound]]:
    """Return the innermost compound command around each statement, and the functions by name."""
    nesting = _Nesting(code)
    around: list[Compound | None] = []
    for at, statement in enumerate(code):
        for position in range(len(statement.keywords)):
            nesting.read_keyword(at, position)
        around.append(nesting.innermost)
    return around, nesting.functions


class _Nesting:
    """Follows the keywords of a script, in order, into and out of its compound commands."""

    def __init__(self, code: Sequence[Statement]) -> None:
        self.innermost: Compound | None = None
        self.functions: dict[str, Compound] = {}
        self._code = code
        self._declared_function = ""  # the name of a function whose body has yet to open

    def read_keyword(self, at: int, position: int) -> None:
        """Read the keyword at `position` among those of the statement at `at`."""
        keywords = self._code[at].keywords
        if _opens_case_pattern(keywords, position):
            return
        keyword = keywords[position]
        if keyword in _CLOSERS:
            self._open(at, keyword, preceding=keywords[max(position - 2, 0) : position])
        elif self.innermost and keyword == self.innermost.closer:
            self._close(at, self.innermost)
        else:
            # The previous keyword counts too, because `function NAME` and `NAME ()` are two.
            last_two = " ".join(keywords[max(position - 1, 0) : position + 1])
            if definition := _FUNCTION.search(last_two):
                self._declared_function = definition[1] or definition[2]

    def _open(self, at: int, keyword: str, preceding: tuple[str, ...]) -> None:
        # As in `ps | while read line; do`. A pipe within the condition is taken for one too.
        loop_reads_pipe = keyword == "do" and at > 0 and self._code[at - 1].is_piped
        self.innermost = Compound(
            parent=self.innermost,
            closer=_CLOSERS[keyword],
            keywords=preceding,
            function=self._declared_function,
            start=at,
            forks=keyword == "(" or loop_reads_pipe,
        )
        if self._declared_function:
            self.functions[self._declared_function] = self.innermost
        self._declared_function = ""

    def _close(self, at: int, compound: Compound) -> None:
        compound.end = at
        closing = self._code[at]
        if closing.is_piped or closing.end == "&":  # as in `done | cat` and `} &`
            compound.forks = True
        self.innermost = compound.parent


def _opens_case_pattern(keywords: Sequence[str], position: int) -> bool:
    """Return whether a keyword is the ( of `(PATTERN)` in a `case`, and not of a subshell.

    `(stop)` is split into the keywords `(` and `stop)`.
    """
    has_next = position + 1 < len(keywords)
    return keywords[position] == "(" and has_next and keywords[position + 1].endswith(")")


def inline_script(argv: Sequence[str]) -> str | None:
    """Return the script of a command such as `sh -c SCRIPT`, or None."""
    is_shell = len(argv) > 2 and os.path.basename(argv[0]) in SHELLS
    return argv[2] if is_shell and re.fullmatch(r"-[a-z]*c", argv[1]) else None
