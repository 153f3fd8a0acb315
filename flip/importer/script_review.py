"""Finds where a script relies on keepalived, and says what must change in it for flip.

flip sees only the exit status of a check. A check that stops keepalived must therefore also exit
with a status other than 0, and that status must reach flip through every subshell and calling
script. No script may start keepalived. The import and the cutover refuse scripts that break these
rules.

A *mention* is a statement that stops, starts or tests keepalived. It has a *guard* if `GUARD`
precedes it, which makes the script exit there under flip only. `at` is the position of a statement
in its script. The functions that take `argv` block while they read files.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import pairwise
from typing import NamedTuple

from flip.importer import script_control, shell
from flip.importer.model import ReportNote
from flip.importer.script_effects import Effects, Source, effects
from flip.importer.shell import Compound, SimpleCommand, Statement
from flip.importer.source import Obstacle

GUARD = '[ -z "${FLIP_NODE-}" ] || exit'  # flip sets the variable, and keepalived does not

_TESTS = ReportNote("scripts that test keepalived", "keepalived will not be running; adapt them.")
_STOPS = ReportNote(
    "notify scripts that stop keepalived",
    "Under flip, that moves no address. If it should, add a check that fails in that case.",
)
_MAY_CONTROL = ReportNote(
    "notify scripts that may control keepalived",
    "Under flip, they must not start it, and stopping it moves no address.",
)
_UNJUDGED = ReportNote(
    "commands that the import cannot judge",
    "flip sees only the exit status of a check. If one of these commands causes the failover in a"
    " different way, as by stopping the host or removing a VIP, remove the check's weight and put"
    f" this before the command: {GUARD} 1",
)

_NEAR = 20  # statements within which an exit belongs to a command
_LONGEST_FUNCTION = 100  # statements that are searched for the use of an argument
# A function's use of its arguments: $1, ${2}, $@ or $*.
_PARAMETER = re.compile(r"\$\{?[1-9@*]")
# Other ways to give a variable a value: `for NAME in`, `read NAME`, and `NAME =` outside a shell.
_BINDING = re.compile(r"^for (\w+) in |(?<![\w-])read (?:-\w+ )*(\w+)|^(\w+) =")
# `exit 1` or Python's `exit(1)`; the group is the status.
_EXIT = r"exit[ (]+(-?[0-9]{1,18})"
_EXITS = re.compile(rf"(?:sys\.)?{_EXIT}")
_KEEPS_STATUS = re.compile(r"exit(?: \$\?)?")
# `GUARD` with its status, or its equivalent in a different language.
_GUARDED = re.compile(rf"FLIP_NODE.*{_EXIT}")
# The start of a statement after which the next one does not run.
_JUMPS = re.compile(r"(?:sys\.)?exit|return|break|continue|exec")


@dataclass(frozen=True, slots=True)
class Mention:
    """A statement that concerns keepalived itself.

    :ivar verb: "stops", "starts", "restarts" (also for a reload) or "tests".
    :ivar at: the position of the statement in the source.
    :ivar guard: the status with which the script exits just before it under flip, or None.
    :ivar fails: whether the script exits with a status other than 0 after it.
    """

    source: Source
    at: int
    verb: str
    guard: int | None
    fails: bool

    @property
    def statement(self) -> Statement:
        """The statement itself."""
        return self.source.statements[self.at]

    @property
    def place(self) -> str:
        """Where it is, for a message."""
        return self.source.place(self.statement)

    @property
    def text(self) -> str:
        """The statement for a message, or a placeholder if it might contain a password."""
        is_quotable = script_control.is_quotable(self.source.commands[self.at])
        return self.statement.text if is_quotable else "COMMAND"

    def remedy(self, status: int) -> str:
        """Return the edit that makes the script exit here under flip, but not under keepalived."""
        source = self.source
        statement = self.statement
        place = self.place
        if source.path is None:
            weight = ", and remove its weight" if status else ""
            return f"Replace that with 'exit {status}' in a copy of the file{weight}"
        if not source.is_shell:
            return (
                f"On every node, make the script exit with status {status} just before {place} if"
                " the environment has FLIP_NODE"
            )
        new = f"{{ {GUARD} {status}; {self.text}; }}"
        statements = source.statements
        previous = statements[-2] if len(statements) > 1 else statement
        if statement is statements[-1] and previous.end == "&&":
            new += "; exit 0"  # or it would fail while the service is healthy
        return f"On every node, replace that command at {place} with: {new}"


def mentions(found: Effects) -> Iterator[Mention]:
    """Yield the statements that control or test keepalived, by name or through a variable."""
    variables: set[str] = set()  # those whose value names keepalived or its process
    functions = {
        name: _with_parameters(source, body)
        for source in found.sources
        for name, body in source.functions.items()
    }
    for source in found.sources:
        code = source.statements
        for at, (statement, commands) in enumerate(zip(code, source.commands, strict=True)):
            if variable := _bound_to_keepalived(statement, commands, variables):
                variables.add(variable)
            if verb := _verb(commands, variables, functions, is_shell=source.is_shell):
                guard = guard_status(code, at)
                yield Mention(source, at, verb, guard, fails=_fails(code[at : at + _NEAR]))


def _bound_to_keepalived(
    statement: Statement, commands: Sequence[SimpleCommand], variables: set[str]
) -> str | None:
    """Return the variable to which a statement gives a value that concerns keepalived, if any."""
    text = statement.text
    binding = shell.ASSIGNMENT.match(text) or _BINDING.search(text)
    if binding is None:
        return None
    sources_of_value = [*commands]
    has_substitution = "$(" in text or "`" in text
    if not has_substitution:  # `commands` omits the words of an assignment
        sources_of_value.append(SimpleCommand(tuple(text.split())))
    if not script_control.concerns(sources_of_value, variables):
        return None
    return next(name for name in binding.groups() if name)


def guard_status(code: Sequence[Statement], at: int) -> int | None:
    """Return the status with which a script exits under flip just before a statement, or None."""
    before = [statement.text for statement in code[max(at - _NEAR, 0) : at] if statement.text]
    # A guard is two statements: the test of FLIP_NODE, and the exit.
    return _status(_GUARDED.search(" ".join(before[-2:])))


def _status(exit: re.Match[str] | None) -> int | None:
    """Return the status that the parent sees after an `exit` with a number."""
    return int(exit[1]) % 256 if exit else None


def _verb(
    commands: Sequence[SimpleCommand],
    variables: set[str],
    functions: Mapping[str, Sequence[Sequence[SimpleCommand]]],
    *,
    is_shell: bool = True,
) -> str | None:
    """Return what a pipeline does to keepalived. A function is followed with its arguments.

    :param functions: the result of `_with_parameters` for each. Calls are followed one level deep.
    """
    programs = [command for command in commands if command.name not in functions]
    calls = [command for command in commands if command.name in functions]
    verbs = []
    if script_control.concerns(programs, variables):
        verbs.append(script_control.verb(programs, is_shell=is_shell))
    for call in calls:
        for pipeline in functions[call.name]:
            verb = _verb([_called(command, call) for command in pipeline], variables, functions={})
            # If the arguments make no difference, the pipeline is a mention itself.
            if verb and verb != _verb(pipeline, variables, functions={}):
                verbs.append(verb)
    # Any verb that controls keepalived outranks "tests".
    for verb in verbs:
        if verb and verb != "tests":
            return verb
    return "tests" if "tests" in verbs else None


def _with_parameters(source: Source, body: Compound) -> list[list[SimpleCommand]]:
    """Return the pipelines of a function that use its arguments."""
    end = min(body.end or 0, body.start + _LONGEST_FUNCTION)
    return [
        commands
        for commands in source.commands[body.start : end + 1]
        if any(_PARAMETER.search(word) for command in commands for word in command.words)
    ]


def _called(command: SimpleCommand, call: SimpleCommand) -> SimpleCommand:
    """Return a command of a function with the arguments of a call."""
    arguments = {str(number): word for number, word in enumerate(call.words)}
    words: list[str] = []
    for word in command.words:
        words += call.words[1:] if word in ("$@", "$*") else [shell.expanded(word, arguments)]
    return SimpleCommand(tuple(words))


def _fails(code: Sequence[Statement]) -> bool:
    """Return whether the first statement always leads to an `exit` with a status other than 0."""
    for last, following in pairwise(code):
        is_unconditional = last.end == ";" and {*following.keywords} <= {"fi"}
        if not is_unconditional:
            return False
        if _JUMPS.match(following.text):
            return bool(_status(_EXITS.match(following.text)))
    return False


def _passes_on(code: Sequence[Statement], at: int, keywords: tuple[str, ...]) -> bool:
    """Return whether the script, or the subshell, fails if the statement at a position does.

    :param keywords: those in front of the statement, or of the subshell that it ends.
    """
    statement = code[at]
    rest = code[at + 1 : at + _NEAR]
    if statement.text.startswith("exec ") or _fails([statement, *rest]):
        return True
    if statement.is_piped:
        return False
    if statement.end == "||" or keywords[-2:] == ("if", "!"):
        return _handler_fails(statement, rest)
    return _status_is_last(statement, rest)


def _handler_fails(statement: Statement, handler: Sequence[Statement]) -> bool:
    """Return whether the statements after `STATEMENT ||` or `if ! STATEMENT` exit with failure."""
    if not handler:
        return False
    first = handler[0].text
    if statement.end == "||" and _KEEPS_STATUS.fullmatch(first):
        return True
    return bool(_status(_EXITS.match(first))) or _fails(handler)


def _status_is_last(statement: Statement, rest: Sequence[Statement]) -> bool:
    """Return whether the script or subshell ends with the status of a statement."""
    code = [statement, *rest]
    for last, following in pairwise(code):
        only_closes_blocks = {*following.keywords} <= {"fi", "esac", "}"}
        if last.end not in (";", ";;") or not only_closes_blocks:
            return following.keywords == (")",)
        if following.text:
            return _KEEPS_STATUS.fullmatch(following.text) is not None
    return code[-1].end != "&"


def _ignoring_statements(
    source: Source, at: int, seen: set[Source | Compound]
) -> Iterator[tuple[Source, int]]:
    """Yield the subshells and calls around a statement at which the status of its exit is lost.

    :param seen: the scripts and compound commands whose surroundings have been examined.
    """
    pending = [(source, source.around[at] if source.is_shell else None)]
    while pending:
        source, compound = pending.pop()
        scope = compound or source
        if scope in seen:
            continue
        seen.add(scope)
        for way_out in _ways_out(source, compound):
            if way_out.passes_status:
                pending.append((way_out.source, way_out.around))
            else:
                yield way_out.source, way_out.at


class _WayOut(NamedTuple):
    """A statement that an `exit` reaches next: a call, or the end of a compound command.

    :ivar passes_status: whether the failure continues outwards from there.
    :ivar around: the compound command around that statement; None for the whole script.
    """

    source: Source
    at: int
    passes_status: bool
    around: Compound | None


def _ways_out(source: Source, compound: Compound | None) -> Iterator[_WayOut]:
    """Yield the ways in which an `exit` leaves a compound command, or the script if None."""
    code = source.statements
    if compound is None:
        for caller, call in source.callers:
            keywords = caller.statements[call].keywords
            passes = not caller.is_shell or _passes_on(caller.statements, call, keywords)
            yield _WayOut(caller, call, passes, caller.around[call])
    elif compound.function:
        for call, commands in enumerate(source.commands):
            if any(command.name == compound.function for command in commands):
                yield _WayOut(source, call, not _forks(code[call]), source.around[call])
    else:
        end = compound.end or compound.start
        passes = not compound.forks or _passes_on(code, end, compound.keywords)
        yield _WayOut(source, end, passes, compound.parent)


def _forks(statement: Statement) -> bool:
    return statement.is_piped or statement.end == "&"


def causes_failover(found: Effects) -> bool:
    """Return whether a check stops or restarts keepalived."""
    return any(mention.verb in ("stops", "restarts") for mention in mentions(found))


def lost_failovers(argv: Sequence[str]) -> list[Obstacle]:
    """Return the places at which a check controls keepalived, and must not under flip.

    flip sees only the exit status, so a check has to fail where it stopped keepalived. It must
    never start keepalived, which would claim the VIPs.
    """
    seen: set[Source | Compound] = set()
    obstacles: list[Obstacle] = []
    for mention in mentions(effects(argv)):
        obstacles += _obstacles(mention, seen)
    return [*dict.fromkeys(obstacles)]


def unwanted_starts(argv: Sequence[str]) -> list[Obstacle]:
    """Return the places at which a notify script would start keepalived beside flip."""
    return [
        _unwanted_start(mention)
        for mention in mentions(effects(argv))
        if mention.verb in ("starts", "restarts") and mention.guard is None
    ]


def remarks(found: Effects, *, notifies: bool) -> Iterator[ReportNote]:
    """Yield a note for each statement that the user must review.

    :param notifies: whether the script is a notify script, and not a check.
    """
    judged = set()
    for mention in mentions(found):
        judged.add((mention.source, mention.at))
        if mention.verb == "tests":
            yield _note(_TESTS, mention.source, mention.at)
        elif mention.verb == "stops" and notifies:
            yield _note(_STOPS, mention.source, mention.at)
    for source, at in found.active:
        if (source, at) in judged or guard_status(source.statements, at) is not None:
            continue
        if not notifies:
            yield _note(_UNJUDGED, source, at if source.is_shell else 0)
        elif script_control.may_concern(source.commands[at]):  # it is meant to change other things
            yield _note(_MAY_CONTROL, source, at)


def _note(note: ReportNote, source: Source, at: int) -> ReportNote:
    """Return a note with the line of a statement, or of the call that contains it."""
    if source.path is None and source.callers:
        source, at = source.callers[0]
    location = source.location(source.statements[at])
    return replace(note, locations=(location,) if location else ())


def _unwanted_start(mention: Mention) -> Obstacle:
    problem = f"{mention.place} {mention.verb} keepalived, which would claim the VIPs beside flip"
    return Obstacle(mention.source.location(mention.statement), f"{problem}. {mention.remedy(0)}")


def _obstacles(mention: Mention, seen: set[Source | Compound]) -> Iterator[Obstacle]:
    """Yield what must change so that a mention in a check has the right effect under flip."""
    subject = f"{mention.place} {mention.verb} keepalived ({mention.text})"
    rule = f"{subject}, but flip fails over only if the script exits with a status other than 0"
    if mention.verb == "starts" and mention.guard is None:
        yield _unwanted_start(mention)
    elif mention.verb not in ("stops", "restarts"):
        return
    elif mention.guard or (mention.fails and mention.verb == "stops"):
        # The script fails here (a guard of 0 does not count); that status must also reach flip.
        for source, at in _ignoring_statements(mention.source, mention.at, seen):
            statement = source.statements[at]
            first_step = "remove the pipe or & and " if _forks(statement) else ""
            yield Obstacle(
                source.location(statement),
                f"{rule}, and {source.place(statement)} ignores that status. On every node,"
                f" {first_step}follow the command or subshell there"
                " directly with: || exit 1",
            )
    else:
        problem = (
            f"{rule}, and it must exit with 0 while the service is healthy. {mention.remedy(1)}"
        )
        yield Obstacle(mention.source.location(mention.statement), problem)
