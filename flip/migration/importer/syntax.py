"""Parses keepalived.conf into a tree of directives, whose meaning is left to the caller.

`syntax_lines` first resolves comments, variables and includes. This module splits the resulting
lines at their braces and into words.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import dataclass, field, replace

from flip.migration.importer.source import MAX_NESTING, ImportRefused, Location
from flip.migration.importer.syntax_lines import BLANKS, ConsumedLine, Preprocessor
from flip.migration.importer.syntax_scripts import ScriptLine, split_script

MAX_DIRECTIVES = 10_000

# A brace, or the text up to the next one outside double quotes.
_STATEMENT_OR_BRACE = re.compile(r'[{}]|(?:[^{}"]+|"[^"]*"?)+')
# A quoted word in the first group, or a bare one in the second.
_WORD = re.compile(rf'"([^"]*)"?|([^{BLANKS}"]+)')
_ESCAPE = re.compile(r"\\.")


@dataclass(frozen=True, slots=True)
class Directive:
    """A keyword with its values, or an entry of a list such as `virtual_ipaddress`.

    A directive ends at a brace or at the end of its line. `a { b 1 c 2 }` thus contains one
    directive, and keepalived ignores the surplus words `c 2`.

    :ivar words: the keyword and the values, without double quotes. It is never empty.
    :ivar block: the directives between the braces that follow, or None if none follow.
    :ivar text: the directive as written, with variables replaced and without comment or block.
    :ivar password_hash: stands for the `auth_pass` on its line, which the words and text lack.
    """

    location: Location
    words: tuple[str, ...]
    block: tuple[Directive, ...] | None = None
    text: str = ""
    password_hash: int | None = field(default=None, repr=False)

    @property
    def keyword(self) -> str:
        """The first word."""
        return self.words[0]

    def script(self) -> ScriptLine:
        """Return the command of a directive such as `script` or `notify_master`.

        :raises ImportRefused: there is no command, or its quotes or escapes are invalid.
        """
        return split_script(self.text, self.location)


@dataclass(frozen=True, slots=True)
class KeepalivedFile:
    """A file with all that it includes, as keepalived reads it on one host.

    :ivar consumed: its includes, variables, loops and lines for other hosts.
    :ivar files: the real paths of the file and its includes.
    """

    directives: tuple[Directive, ...]
    consumed: tuple[ConsumedLine, ...]
    files: tuple[str, ...] = ()


def host_ids(path: str) -> tuple[str, ...]:
    """Return the IDs that the `@ID` and `@^ID` lines of a file name, in order of appearance.

    Unlike `parse` without a host, this accepts a file that is complete only for those hosts.

    :raises ImportRefused: a file is unreadable or has merge markers, or a limit is exceeded.
    """
    preprocessor = Preprocessor(path, None)
    for _ in preprocessor.lines():
        pass
    return tuple(preprocessor.hosts)


def parse(path: str, host: str | None = None) -> KeepalivedFile:
    """Read a file as `keepalived --config-id HOST` does. Nothing is executed.

    :param host: the ID for `@ID` lines and `${_INSTANCE}`; None matches no `@ID` line.
    :raises ImportRefused: the file is unreadable, malformed or unfinished, or exceeds a limit.
    """
    preprocessor = Preprocessor(path, host)
    try:
        directives = _tree(preprocessor)
    except ImportRefused:
        # Lines with mistakes were left out, which may be what unbalanced the braces. If there are
        # any, they are raised below in place of this error.
        if not preprocessor.obstacles:
            raise
    if preprocessor.obstacles:
        raise ImportRefused(preprocessor.obstacles)
    return KeepalivedFile(
        directives,
        tuple(preprocessor.consumed),
        tuple(preprocessor.files),
    )


def _statements(lines: Iterator[tuple[Location, str]]) -> Iterator[tuple[Location, str]]:
    """Split lines into braces and the text between them."""
    for location, line in lines:
        if _ESCAPE.sub("", line).count('"') % 2:
            raise ImportRefused.at(location, 'a " is not closed on this line; close it')
        for statement in _STATEMENT_OR_BRACE.findall(line):
            if text := statement.strip(BLANKS):
                yield location, text


def _tree(preprocessor: Preprocessor) -> tuple[Directive, ...]:
    """Build the top-level directives, with their blocks, from the preprocessed lines."""
    # The directives of each open block. The last one of each outer level owns the next level.
    levels: list[list[Directive]] = [[]]
    count = 0
    for location, text in _statements(preprocessor.lines()):
        level = levels[-1]
        if text == "{":
            if not level or level[-1].block is not None:
                raise ImportRefused.at(location, "this { follows no keyword; remove it")
            if len(levels) > MAX_NESTING:
                raise ImportRefused.at(
                    location,
                    f"blocks are nested more than {MAX_NESTING} levels deep; add the missing }}",
                )
            levels.append([])
        elif text == "}":
            if len(levels) == 1:
                raise ImportRefused.at(
                    location, "this } closes no block; remove it, or add the missing { above"
                )
            levels.pop()
            levels[-1][-1] = replace(levels[-1][-1], block=tuple(level))
        else:
            count += 1
            if count > MAX_DIRECTIVES:
                raise ImportRefused.at(
                    location, f"exceeds the limit of {MAX_DIRECTIVES:,} directives; import less"
                )
            words = tuple(quoted or bare for quoted, bare in _WORD.findall(text))
            # This is the hash of the line that the preprocessor yielded last. That is the current
            # line only because the lines are read one at a time, so never collect them first.
            password_hash = preprocessor.password_hash
            level.append(Directive(location, words, text=text, password_hash=password_hash))
    if len(levels) > 1:
        owner = levels[-2][-1]
        raise ImportRefused.at(
            owner.location,
            f"the block of {owner.keyword} is never closed; add the }} that it, or a block in it, "
            "lacks",
        )
    return tuple(levels[0])
