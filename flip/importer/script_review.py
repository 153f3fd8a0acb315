"""Whether a script relies on keepalived, and what must change in it for flip. It blocks."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import pairwise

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
_PARAMETER = re.compile(r"\$\{?[1-9@*]")
_BINDING = re.compile(r"^for (\w+) in |(?<![\w-])read (?:-\w+ )*(\w+)|^(\w+) =")
_EXIT = r"exit[ (]+(-?[0-9]{1,18})"
_EXITS = re.compile(rf"(?:sys\.)?{_EXIT}")
_KEEPS_STATUS = re.compile(r"exit(?: \$\?)?")
_GUARDED = re.compile(rf"FLIP_NODE.*{_EXIT}")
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
        if statement is source.statements[-1] and source.statements[-2:][0].end == "&&":
            new += "; exit 0"  # or it would fail while the service is healthy
        return f"On every node, replace that command at {place} with: {new}"


def mentions(found: Effects) -> Iterator[Mention]:
    """Yield the statements that control or test keepalived, by name or through a variable."""
    variables: set[str] = set()
    functions = {
        name: _with_parameters(source, body)
        for source in found.sources
        for name, body in source.functions.items()
    }
    for source in found.sources:
        code = source.statements
        for at, (statement, commands) in enumerate(zip(code, source.commands, strict=True)):
            text = statement.text
            if binding := shell.ASSIGNMENT.match(text) or _BINDING.search(text):
                value = [] if "$(" in text or "`" in text else [SimpleCommand(tuple(text.split()))]
                if script_control.concerns([*commands, *value], variables):
                    variables.add(next(filter(None, binding.groups())))
            if verb := _verb(commands, variables, functions, is_shell=source.is_shell):
                yield Mention(
                    source, at, verb, guard_status(code, at), _fails(code[at : at + _NEAR])
                )


def guard_status(code: Sequence[Statement], at: int) -> int | None:
    """Return the status with which a script exits under flip just before a statement, or None."""
    before = [one.text for one in code[max(at - _NEAR, 0) : at] if one.text]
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
    """Return what a pipeline does to keepalived. A function is followed with its arguments."""
    own = [one for one in commands if one.name not in functions]
    verbs = []
    if script_control.concerns(own, variables):
        verbs.append(script_control.verb(own, is_shell=is_shell))
    for call in (one for one in commands if one.name in functions):
        for inner in functions[call.name]:
            bound = _verb([_called(one, call) for one in inner], variables, {})
            if bound and bound != _verb(inner, variables, {}):  # or it is a mention itself
                verbs.append(bound)
    return min(filter(None, verbs), key="tests".__eq__, default=None)


def _with_parameters(source: Source, body: Compound) -> list[list[SimpleCommand]]:
    """Return the pipelines of a function that use its arguments."""
    end = min(body.end or 0, body.start + _LONGEST_FUNCTION)
    return [
        commands
        for commands in source.commands[body.start : end + 1]
        if any(_PARAMETER.search(word) for one in commands for word in one.words)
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
        if last.end != ";" or {*following.keywords} - {"fi"}:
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
        keeps = statement.end == "||" and rest and _KEEPS_STATUS.fullmatch(rest[0].text)
        return bool(keeps or (rest and _status(_EXITS.match(rest[0].text))) or _fails(rest))
    for last, following in pairwise([statement, *rest]):
        if last.end not in (";", ";;") or {*following.keywords} - {"fi", "esac", "}"}:
            return following.keywords == (")",)
        if following.text:
            return _KEEPS_STATUS.fullmatch(following.text) is not None
    return (rest or [statement])[-1].end != "&"


def _ignoring_statements(
    source: Source, at: int, seen: set[Source | Compound]
) -> Iterator[tuple[Source, int]]:
    """Yield the subshells and calls around a statement at which the status of its exit is lost.

    :param seen: the scripts and compound commands whose surroundings have been examined.
    """
    pending = [(source, source.around[at] if source.is_shell else None)]
    while pending:
        source, inner = pending.pop()
        if (inner or source) in seen:
            continue
        seen.add(inner or source)
        code = source.statements
        # Each way out: its script and position, whether it passes the status on, and what follows.
        exits: list[tuple[Source, int, bool, Compound | None]] = []
        if inner is None:
            for caller, call in source.callers:
                keywords = caller.statements[call].keywords
                passes = not caller.is_shell or _passes_on(caller.statements, call, keywords)
                exits.append((caller, call, passes, caller.around[call]))
        elif inner.function:
            for call, commands in enumerate(source.commands):
                if any(one.name == inner.function for one in commands):
                    forks = code[call].is_piped or code[call].end == "&"
                    exits.append((source, call, not forks, source.around[call]))
        else:
            end = inner.end or inner.start
            passes = not inner.forks or _passes_on(code, end, inner.keywords)
            exits.append((source, end, passes, inner.parent))
        for script, position, passes, outer in exits:
            if passes:
                pending.append((script, outer))
            else:
                yield script, position


def causes_failover(found: Effects) -> bool:
    """Return whether a check stops or restarts keepalived."""
    return any(mention.verb in ("stops", "restarts") for mention in mentions(found))


def lost_failovers(argv: Sequence[str]) -> list[Obstacle]:
    """Return the places at which a check controls keepalived, and must not under flip.

    flip sees only the exit status, so a check has to fail where it stopped keepalived. It must
    never start keepalived, which would claim the VIPs.
    """
    seen: set[Source | Compound] = set()
    return [*dict.fromkeys(it for one in mentions(effects(argv)) for it in _obstacles(one, seen))]


def unwanted_starts(argv: Sequence[str]) -> list[Obstacle]:
    """Return the places at which a notify script would start keepalived beside flip."""
    starts = (one for one in mentions(effects(argv)) if one.verb in ("starts", "restarts"))
    return [_unwanted_start(one) for one in starts if one.guard is None]


def remarks(found: Effects, *, notifies: bool) -> Iterator[ReportNote]:
    """Yield a note for each statement that the user must review."""
    judged = set()
    for one in mentions(found):
        judged.add((one.source, one.at))
        if one.verb == "tests":
            yield _note(_TESTS, one.source, one.at)
        elif one.verb == "stops" and notifies:
            yield _note(_STOPS, one.source, one.at)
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


def _unwanted_start(one: Mention) -> Obstacle:
    problem = f"{one.place} {one.verb} keepalived, which would claim the VIPs beside flip"
    return Obstacle(one.source.location(one.statement), f"{problem}. {one.remedy(0)}")


def _obstacles(one: Mention, seen: set[Source | Compound]) -> Iterator[Obstacle]:
    subject = f"{one.place} {one.verb} keepalived ({one.text})"
    rule = f"{subject}, but flip fails over only if the script exits with a status other than 0"
    if one.verb == "starts" and one.guard is None:
        yield _unwanted_start(one)
    elif one.verb not in ("stops", "restarts"):
        return
    elif one.guard or (one.fails and one.verb == "stops"):
        for source, at in _ignoring_statements(one.source, one.at, seen):
            statement = source.statements[at]
            forks = statement.is_piped or statement.end == "&"
            yield Obstacle(
                source.location(statement),
                f"{rule}, and {source.place(statement)} ignores that status. On every node,"
                f" {'remove the pipe or & and ' * forks}follow the command or subshell there"
                " directly with: || exit 1",
            )
    else:
        problem = f"{rule}, and it must exit with 0 while the service is healthy. {one.remedy(1)}"
        yield Obstacle(one.source.location(one.statement), problem)
