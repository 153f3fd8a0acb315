"""Finds where a script relies on keepalived, and says what must change in it for flip.

flip sees only the exit status of a check. A check that stops keepalived must therefore also exit
with a status other than 0, and that status must reach flip through every subshell and calling
script. No script may start keepalived. The import and the cutover refuse scripts that break these
rules. `script_status` follows the status.

A *mention* is a statement that stops, starts or tests keepalived. It may be preceded by a guard
clause (`GUARD`), which makes the script exit there under flip only. `at` is the position of a
statement in its script. The functions that take `argv` block while they read files.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

from flip.migration.importer import script_control, script_status, shell
from flip.migration.importer.model import ReportNote
from flip.migration.importer.script_effects import Effects, Source, effects
from flip.migration.importer.shell import Compound, SimpleCommand, Statement
from flip.migration.importer.source import ImportObstacle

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

_LONGEST_FUNCTION = 100  # statements that are searched for the use of an argument
# A function's use of its arguments: $1, ${2}, $@ or $*.
_PARAMETER = re.compile(r"\$\{?[1-9@*]")
# Other ways to give a variable a value: `for NAME in`, `read NAME`, and `NAME =` outside a shell.
_BINDING = re.compile(r"^for (\w+) in |(?<![\w-])read (?:-\w+ )*(\w+)|^(\w+) =")
# `GUARD` with its status, or its equivalent in a different language. The sense of the test is not
# examined.
_GUARDED = re.compile(rf"FLIP_NODE.*{script_status.EXIT}")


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
        if source.path is None:  # the command is in keepalived.conf, which keepalived still needs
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
        # A script that ends in `[ -z "$pid" ] && pkill keepalived` has the status of the test while
        # the service is healthy, which is a failure.
        if statement is statements[-1] and previous.end == "&&":
            new += "; exit 0"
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
                yield Mention(source, at, verb, guard, fails=script_status.fails_after(code, at))


def _bound_to_keepalived(
    statement: Statement, commands: Sequence[SimpleCommand], variables: set[str]
) -> str | None:
    """Return the variable to which a statement gives a value that concerns keepalived, if any.

    That is PID in `PID=$(pidof keepalived)`, and UNIT in `UNIT=keepalived`.
    """
    text = statement.text
    binding = shell.ASSIGNMENT.match(text) or _BINDING.search(text)
    if binding is None:
        return None
    sources_of_value = [*commands]
    has_substitution = "$(" in text or "`" in text
    if not has_substitution:  # `commands` omits assignments, so examine their words as a command
        sources_of_value.append(SimpleCommand(tuple(text.split())))
    if not script_control.concerns(sources_of_value, variables):
        return None
    # In both patterns, the first group that took part in the match is the variable.
    return next(name for name in binding.groups() if name)


def guard_status(code: Sequence[Statement], at: int) -> int | None:
    """Return the status with which a script exits under flip just before a statement, or None."""
    nearby = code[max(at - script_status.NEAR, 0) : at]
    texts = [statement.text for statement in nearby if statement.text]  # not a lone `then` or `fi`
    # A guard clause is two statements: the test of FLIP_NODE, and the exit.
    return script_status.status(_GUARDED.search(" ".join(texts[-2:])))


def _verb(
    commands: Sequence[SimpleCommand],
    variables: set[str],
    functions: Mapping[str, Sequence[Sequence[SimpleCommand]]],
    *,
    is_shell: bool,
) -> str | None:
    """Return what a pipeline does to keepalived, by itself or through the functions that it calls.

    :param functions: for each function, the pipelines of its body that use its arguments.
    """
    programs = [command for command in commands if command.name not in functions]
    verbs = [_direct_verb(programs, variables, is_shell=is_shell)]
    for command in commands:
        if command.name in functions:
            verbs += _verbs_of_call(command, functions[command.name], variables)
    # Any verb that controls keepalived outranks "tests".
    for verb in verbs:
        if verb and verb != "tests":
            return verb
    return "tests" if "tests" in verbs else None


def _direct_verb(
    commands: Sequence[SimpleCommand], variables: set[str], *, is_shell: bool = True
) -> str | None:
    """Return what a pipeline does to keepalived, without following calls of functions."""
    if not script_control.concerns(commands, variables):
        return None
    return script_control.verb(commands, is_shell=is_shell)


def _verbs_of_call(
    call: SimpleCommand, body: Sequence[Sequence[SimpleCommand]], variables: set[str]
) -> Iterator[str]:
    """Yield what a function does to keepalived because of the arguments of a call.

    After `unit() { systemctl $1 keepalived; }`, the call `unit stop` "stops".
    """
    for pipeline in body:
        with_arguments = [_called(command, call) for command in pipeline]
        verb = _direct_verb(with_arguments, variables)
        # If the arguments make no difference, the mention is the pipeline, not the call.
        if verb and verb != _direct_verb(pipeline, variables):
            yield verb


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


def causes_failover(found: Effects) -> bool:
    """Return whether a check stops or restarts keepalived."""
    return any(mention.verb in ("stops", "restarts") for mention in mentions(found))


def lost_failovers(argv: Sequence[str]) -> list[ImportObstacle]:
    """Return the places at which a check controls keepalived, and must not under flip.

    flip sees only the exit status, so a check has to fail where it stopped keepalived. It must
    never start keepalived, which would claim the VIPs.
    """
    seen: set[Source | Compound] = set()
    obstacles: list[ImportObstacle] = []
    for mention in mentions(effects(argv)):
        obstacles += _obstacles(mention, seen)
    return [*dict.fromkeys(obstacles)]


def unwanted_starts(argv: Sequence[str]) -> list[ImportObstacle]:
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
    for source, at in found.active:  # the statements that may change something
        if (source, at) in judged or guard_status(source.statements, at) is not None:
            continue
        if not notifies:
            # A script in a different language is reported as a whole, at its first statement.
            yield _note(_UNJUDGED, source, at if source.is_shell else 0)
        elif script_control.may_concern(source.commands[at]):
            # Notify scripts are meant to change things, so only those about keepalived are noted.
            yield _note(_MAY_CONTROL, source, at)


def _note(note: ReportNote, source: Source, at: int) -> ReportNote:
    """Return a note with the line of a statement, or of the call that contains it."""
    if source.path is None and source.callers:
        source, at = source.callers[0]
    location = source.location(source.statements[at])
    return replace(note, locations=(location,) if location else ())


def _unwanted_start(mention: Mention) -> ImportObstacle:
    problem = f"{mention.place} {mention.verb} keepalived, which would claim the VIPs beside flip"
    return ImportObstacle(
        mention.source.location(mention.statement), f"{problem}. {mention.remedy(0)}"
    )


def _obstacles(mention: Mention, seen: set[Source | Compound]) -> Iterator[ImportObstacle]:
    """Yield what must change so that a mention in a check has the right effect under flip.

    A guard clause keeps the statement from running under flip. Only a stop may run there without
    one, because a restart would also start keepalived::

        verb       acceptable if
        tests      always
        starts     it has a guard, with any status
        restarts   it has a guard that fails, and that status reaches flip
        stops      it has a guard that fails or the script fails after it, and that reaches flip
    """
    has_guard = mention.guard is not None
    guard_fails = has_guard and mention.guard != 0
    match mention.verb:
        case "starts" if not has_guard:
            yield _unwanted_start(mention)
        case "restarts" if guard_fails:
            yield from _lost_statuses(mention, seen)
        case "stops" if guard_fails or mention.fails:
            yield from _lost_statuses(mention, seen)
        case "stops" | "restarts":
            yield _missing_failure(mention)


def _failover_rule(mention: Mention) -> str:
    subject = f"{mention.place} {mention.verb} keepalived ({mention.text})"
    return f"{subject}, but flip fails over only if the script exits with a status other than 0"


def _missing_failure(mention: Mention) -> ImportObstacle:
    rule = _failover_rule(mention)
    problem = f"{rule}, and it must exit with 0 while the service is healthy. {mention.remedy(1)}"
    return ImportObstacle(mention.source.location(mention.statement), problem)


def _lost_statuses(mention: Mention, seen: set[Source | Compound]) -> Iterator[ImportObstacle]:
    """Yield an obstacle for each subshell or call that hides the failure at a mention from flip."""
    for source, at in script_status.ignoring_statements(mention.source, mention.at, seen):
        statement = source.statements[at]
        first_step = "remove the pipe or & and " if script_status.forks(statement) else ""
        hint = ""
        if script_status.hides_substituted_status(source, at):
            hint = " If the call is in $(...), first assign its output to a variable: x=$(CALL)."
        yield ImportObstacle(
            source.location(statement),
            f"{_failover_rule(mention)}, and {source.place(statement)} ignores that status."
            f"{hint} On every node, {first_step}follow the command or subshell there directly"
            " with: || exit 1",
        )
