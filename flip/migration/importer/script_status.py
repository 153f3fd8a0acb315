"""Works out whether a script fails at a statement, and whether that failure reaches flip.

An `exit` ends only its own process. If that is a subshell or a called script, the statement that
started it must pass the status on. With CALL for that statement::

    CALL                         passes: it is the last statement, except for `fi`, `esac` and `}`
    CALL; exit                   passes: `exit` and `exit $?` keep the status
    CALL; echo down; exit 2      passes: the caller fails in any case
    exec CALL                    passes: it replaces the caller
    CALL || exit 1               passes: the handler fails
    if ! CALL; then exit 1; fi   passes: the handler fails
    x=$(CALL)                    passes wherever CALL would: an assignment keeps the status
    echo $(CALL)                 loses the status
    x=$(CALL | cat)              loses the status, as any second command there may
    CALL; echo done              loses the status
    CALL || true                 loses the status
    CALL | cat                   loses the status
    CALL &                       loses the status

In a `Statement`, reserved words are `keywords` of the text behind them, so a lone `fi` has no text.
Its `end` is the operator behind it, and ";" at the end of a line. `at` is its position in a script.

Two limits apply. Only `NEAR` statements are examined, as if the script ended there. A `!` before a
call is recognized only in `if !`.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from itertools import pairwise
from typing import NamedTuple

from flip.migration.importer.script_effects import Source
from flip.migration.importer.shell import Compound, Statement

NEAR = 20  # statements within which an exit belongs to a command
# `exit 1` or Python's `exit(1)`; the group is the status.
EXIT = r"exit[ (]+(-?[0-9]{1,18})"

_EXITS = re.compile(rf"(?:sys\.)?{EXIT}")
_KEEPS_STATUS = re.compile(r"exit(?: \$\?)?")  # `exit` or `exit $?`
# The start of a statement after which the next one does not run.
_JUMPS = re.compile(r"(?:(?:sys\.)?exit|return|break|continue|exec)(?![\w=-])")


def status(exit: re.Match[str] | None) -> int | None:
    """Return the status that the parent sees after a match of `EXIT`: 0 for `exit 256`."""
    return int(exit[1]) % 256 if exit else None


def forks(statement: Statement) -> bool:
    """Return whether a statement runs in other processes: in a pipeline or in the background."""
    return statement.is_piped or statement.end == "&"


def hides_substituted_status(source: Source, at: int) -> bool:
    """Return whether a statement is like `echo $(CALL)` or `x=$(CALL | cat)`, not `x=$(CALL)`."""
    substituted = source.substituted(at)
    if len(substituted) > 1:
        return True
    return bool(substituted and source.commands[at][0].words)


def fails_after(code: Sequence[Statement], at: int) -> bool:
    """Return whether a statement always leads to an `exit` with a status other than 0."""
    return _leads_to_failure(code[at : at + NEAR])


def _leads_to_failure(code: Sequence[Statement]) -> bool:
    """Return whether the statements after the first one run straight into a failing `exit`."""
    for previous, following in pairwise(code):
        # The path continues through the end of an `if`. Any other keyword may leave it.
        is_unconditional = previous.end == ";" and {*following.keywords} <= {"fi"}
        if not is_unconditional:
            return False
        if _JUMPS.match(following.text):
            return _is_failing_exit(following)
    return False


def _is_failing_exit(statement: Statement) -> bool:
    return status(_EXITS.match(statement.text)) not in (None, 0)


def _passes_on(code: Sequence[Statement], at: int, leading_keywords: tuple[str, ...]) -> bool:
    """Return whether the script, or the subshell, fails if the call at a position does.

    :param leading_keywords: those in front of the call. If the call is a subshell, `at` is the
        position of its `)`, while these stand in front of its `(`.
    """
    call = code[at]
    rest = code[at + 1 : at + NEAR]
    if call.text.startswith("exec ") or fails_after(code, at):
        return True
    if call.is_piped:
        return False
    if call.end == "||":
        # `CALL || exit` keeps the status. After `if ! CALL`, the ! has already turned it into 0.
        keeps_status = bool(rest and _KEEPS_STATUS.fullmatch(rest[0].text))
        return keeps_status or _handler_fails(rest)
    if leading_keywords[-2:] == ("if", "!"):
        return _handler_fails(rest)
    return _status_is_last(call, rest)


def _substitution_passes_on(source: Source, at: int) -> bool:
    """Return whether the script, or the subshell, fails if a statement's substitution does."""
    code = source.statements
    if hides_substituted_status(source, at):
        return fails_after(code, at)
    return _passes_on(code, at, code[at].keywords)


def _handler_fails(handler: Sequence[Statement]) -> bool:
    """Return whether the statements after `CALL ||` or `if ! CALL` exit with a failure."""
    if not handler:
        return False
    # `exit 1` at once, or later, as in `{ echo down; exit 1; }`.
    return _is_failing_exit(handler[0]) or _leads_to_failure(handler)


def _status_is_last(call: Statement, rest: Sequence[Statement]) -> bool:
    """Return whether the script or subshell ends while it still has the status of a call."""
    code = [call, *rest]
    for previous, following in pairwise(code):
        if following.keywords == (")",):  # `( CALL )`: the subshell ends
            return True
        is_sequential = previous.end in (";", ";;")
        only_closes_blocks = {*following.keywords} <= {"fi", "esac", "}"}  # they keep the status
        if not (is_sequential and only_closes_blocks):
            return False
        if following.text:  # the next command replaces the status, unless it exits with it
            return _KEEPS_STATUS.fullmatch(following.text) is not None
    # The script ends. `CALL &` has the status 0, whatever the call does.
    return code[-1].end != "&"


class _WayOut(NamedTuple):
    """A statement that an `exit` reaches next: a call, or the end of a compound command.

    :ivar passes_status: whether the failure continues outwards from there.
    :ivar around: the compound command around that statement; None for the whole script.
    """

    source: Source
    at: int
    passes_status: bool
    around: Compound | None


def ignoring_statements(
    source: Source, at: int, seen: set[Source | Compound]
) -> Iterator[tuple[Source, int]]:
    """Yield the subshells and calls around a statement at which the status of its exit is lost.

    The search moves outwards, through these scopes: the compound commands around the statement, its
    script, and then the same for each call of that script, or of a function on the way.

    :param seen: the scopes that have been left already; this adds to them. Recursive calls thus
        end, and searches that share the set examine each scope only once.
    """
    innermost = source.around[at] if source.is_shell else None
    pending = [(source, innermost)]
    while pending:
        script, compound = pending.pop()
        scope = compound or script
        if scope in seen:
            continue
        seen.add(scope)
        for way_out in _ways_out(script, compound):
            if way_out.passes_status:
                pending.append((way_out.source, way_out.around))
            else:
                yield way_out.source, way_out.at


def _ways_out(script: Source, compound: Compound | None) -> Iterator[_WayOut]:
    """Yield the ways in which an `exit` leaves a compound command, or the script if None."""
    if compound is None:
        yield from _calls_of_script(script)
    elif compound.function:
        yield from _calls_of_function(script, compound.function)
    else:
        yield _end_of_compound(script, compound)


def _calls_of_script(script: Source) -> Iterator[_WayOut]:
    """Yield the statements that run a script as a process. Each must pass the status on."""
    for caller, at in script.callers:
        if not caller.is_shell:
            passes = True  # other languages are not analysed
        elif (caller, at) in script.substituting_callers:
            passes = _substitution_passes_on(caller, at)
        else:
            passes = _passes_on(caller.statements, at, caller.statements[at].keywords)
        yield _WayOut(caller, at, passes, caller.around[at])


def _calls_of_function(script: Source, function: str) -> Iterator[_WayOut]:
    """Yield the calls of a function. Its `exit` ends the caller too, unless the call forks."""
    for at, commands in enumerate(script.commands):
        if any(command.name == function for command in script.substituted(at)):
            yield _WayOut(script, at, _substitution_passes_on(script, at), script.around[at])
        elif any(command.name == function for command in commands):
            yield _WayOut(script, at, not forks(script.statements[at]), script.around[at])


def _end_of_compound(script: Source, compound: Compound) -> _WayOut:
    """Return the end of a compound command. If it forks, it is a call that must pass the status."""
    end = compound.end or compound.start  # the start stands in if it is never closed
    passes = not compound.forks or _passes_on(script.statements, end, compound.keywords)
    return _WayOut(script, end, passes, compound.parent)
