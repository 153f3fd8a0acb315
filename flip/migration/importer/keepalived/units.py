"""Recognizes notify scripts that only start and stop systemd units, so that `units` replaces them.

`conversion` calls `service` for each system. The scripts are interpreted, never run, for each of
keepalived's states. A script that may do anything else stays a notify script.

This `notify` script has the step ("start", "web.service") for MASTER and ("stop", "web.service")
for every other state, and so becomes the unit web.service::

    case $3 in
        MASTER) systemctl start web ;;
        *) logger "now $3"; systemctl stop web ;;
    esac

Where a function returns steps, an empty list means that the code is harmless and controls no unit.
None means that it may do something else.
"""

from __future__ import annotations

import os
import re
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from fnmatch import fnmatchcase

from flip.config.sections.units import KINDS, NAME
from flip.migration.importer import shell
from flip.migration.importer.keepalived.instances import Group, Instance
from flip.migration.importer.keepalived.matching import SystemPlan
from flip.migration.importer.keepalived.trackers import Command, Tracker
from flip.migration.importer.source import ImportRefused, read_text

STATES = ("MASTER", "BACKUP", "FAULT", "STOP")

# The step that each of systemctl's verbs stands for, and the options that do not change it.
_VERBS = {"start": "start", "restart": "start", "stop": "stop"}
_FLAGS = ("-q", "--quiet", "--no-block")
# The line that `flip cutover` asks for in notify scripts (`GUARD` in `cutover.preflight`).
_CUTOVER_GUARD = re.compile(r"^\[ -e /sys/class/net/flip-cutover \] && exit 0$", re.MULTILINE)

Step = tuple[str, str]  # "start" or "stop", and a unit


@dataclass(frozen=True, slots=True)
class Service:
    """The units that the notify scripts of a system run on its master.

    :ivar commands: the scripts that do so.
    """

    units: tuple[str, ...]
    commands: frozenset[Command]

    def is_tested_by(self, tracker: Tracker) -> bool:
        """Return whether a check evidently tests only that one of the units runs."""
        program, *arguments = tracker.check.get("run", [""])
        names = {*self.units, *(unit.rpartition(".")[0] for unit in self.units)}
        operands = [word for word in arguments if not word.startswith("-")]
        if os.path.basename(program) not in ("pgrep", "pidof", "systemctl", "service"):
            return False
        subjects = {*operands} - {"is-active", "status"}
        return bool(subjects) and subjects <= names and not tracker.reverse


def service(plan: SystemPlan) -> Service | None:
    """Return the units that every node starts as master and stops as backup, if there are any."""
    by_node = [_on_node(plan, node) for node in plan.everywhere]
    services = [candidate for candidate in by_node if candidate is not None]
    if len(services) < len(by_node) or len({candidate.units for candidate in services}) > 1:
        return None
    commands = frozenset().union(*(candidate.commands for candidate in services))
    return Service(services[0].units, commands)


def _on_node(plan: SystemPlan, node: str) -> Service | None:
    """Return the units that one node starts as master and stops as backup, if there are any."""
    if len({(vip.interface, vip.label, vip.virtual_mac) for vip in plan.vips(node)}) > 1:
        return None  # the VIPs become one group, which has one `config`
    steps: dict[str, list[Step]] = {state: [] for state in STATES}
    commands = set()
    for owner in plan.owners(node):
        for keyword, command in owner.commands.items():
            calls = _calls(owner, keyword, command)
            by_state = {state: _steps(argv) for state, argv in calls.items()}
            only_controls_units = None not in by_state.values() and any(by_state.values())
            if only_controls_units:
                commands.add(command)
                for state, state_steps in by_state.items():
                    steps[state] += state_steps or ()
    units = _master_units(steps)
    return Service(units, frozenset(commands)) if units else None


def _calls(owner: Instance | Group, keyword: str, command: Command) -> dict[str, tuple[str, ...]]:
    """Return the command line with which keepalived calls a notify script, by state."""
    if keyword != "notify":
        return {keyword.removeprefix("notify_").upper(): command.argv}
    kind = "INSTANCE" if isinstance(owner, Instance) else "GROUP"
    priority = "0"  # a stand-in for the last argument
    return {state: (*command.argv, kind, owner.name, state, priority) for state in STATES}


def _master_units(steps: Mapping[str, Sequence[Step]]) -> tuple[str, ...]:
    """Return the units that MASTER starts and BACKUP stops; none if any other step occurs."""
    units = tuple(dict.fromkeys(unit for _, unit in steps["MASTER"]))
    starts = {("start", unit) for unit in units}
    stops = {("stop", unit) for unit in units}
    follow_master = (
        {*steps["MASTER"]} == starts
        and {*steps["BACKUP"]} == stops
        and {*steps["FAULT"], *steps["STOP"]} <= stops
    )
    return units if follow_master else ()


def _steps(argv: Sequence[str]) -> list[Step] | None:
    """Return what a command does to units, or None if it may do anything else."""
    if (direct := _control(argv)) is not None:
        return direct
    if (script := shell.inline_script(argv)) is not None:
        return _interpret(script, argv[3:])  # sh -c SCRIPT $0 $1 ...
    if os.path.basename(argv[0]) in shell.SHELLS and len(argv) > 1:
        return _file_steps(argv[1:], needs_shebang=False)  # sh FILE $1 ...
    return _file_steps(argv, needs_shebang=True)


def _file_steps(argv: Sequence[str], *, needs_shebang: bool) -> list[Step] | None:
    """Return the steps of the shell script in the file `argv[0]`; None for any other file."""
    if not os.path.isabs(argv[0]):
        return None
    try:
        script = read_text(argv[0])
    except ImportRefused:
        return None
    if not script or (needs_shebang and not re.match(r"#!.*sh\b", script)):
        return None
    return _interpret(_CUTOVER_GUARD.sub("", script), argv)


def _control(argv: Sequence[str]) -> list[Step] | None:
    """Return the steps of a call of systemctl, service or an init script."""
    words = [word for word in argv if word not in _FLAGS]
    if words and os.path.basename(words[0]) == "sudo":
        words = words[1:]
    if not words:
        return None
    match [os.path.basename(words[0]), *words[1:]]:
        case ["systemctl", verb, *names] if names:
            pass
        case ["service", name, verb]:
            names = [name]
        case [name, verb] if words[0].startswith("/etc/init.d/"):
            names = [name]
        case _:
            return None
    units = [_unit_name(name) for name in names]
    valid = all(re.fullmatch(NAME, unit) and unit != "keepalived.service" for unit in units)
    return [(_VERBS[verb], unit) for unit in units] if valid and verb in _VERBS else None


def _unit_name(name: str) -> str:
    """Complete a name without a suffix, as systemctl does."""
    return name if re.search(rf"\.({KINDS})$", name) else f"{name}.service"


def _interpret(script: str, argv: Sequence[str]) -> list[Step] | None:
    """Follow a script of assignments, messages, unit commands and a `case` that is not nested.

    Return None if it contains anything else. `argv` has the values of $0, $1 and so on.
    """
    variables = {str(number): word for number, word in enumerate(argv)}
    steps: list[Step] = []
    branch = _CaseBranch()
    for statement in shell.statements(script):
        if not branch.follow(statement.keywords, variables) or statement.end not in (";", ";;"):
            return None
        if not branch.is_taken:
            continue
        if statement.text.split()[:1] == ["exit"]:
            break
        statement_steps = _execute(statement, variables)
        if statement_steps is None:
            return None
        steps += statement_steps
    return steps


class _CaseBranch:
    """The position of the interpreter in a `case`.

    :ivar is_taken: whether the shell would run the current statement.
    """

    def __init__(self) -> None:
        self.is_taken = True
        self._subject: str | None = None  # of the open `case`
        self._has_matched = False

    def follow(self, keywords: Iterable[str], variables: Mapping[str, str]) -> bool:
        """Apply the keywords in front of a statement; return False if one is not understood.

        `case $3 in MASTER|FAULT)` arrives as `case`, `$3`, `in` and `MASTER|FAULT)`. A subject that
        still contains a $ after expansion is unknown, so its patterns are not understood.
        """
        words = iter(keywords)
        for word in words:
            subject = self._subject
            is_pattern = len(word) > 1 and word.endswith(")")
            if word == "case" and subject is None:
                self._subject = shell.expanded(shell.unquoted(next(words)), variables)
                self._has_matched = False
                next(words)  # "in"
            elif word == "esac":
                self._subject = None
                self.is_taken = True
            elif is_pattern and subject is not None and "$" not in subject:
                patterns = shell.unquoted(word[:-1]).split("|")
                self.is_taken = not self._has_matched and any(
                    fnmatchcase(subject, pattern) for pattern in patterns
                )
                self._has_matched |= self.is_taken
            else:
                return False
        return True


def _execute(statement: shell.Statement, variables: dict[str, str]) -> list[Step] | None:
    """Return the steps of a statement, or None if it may do more. Record its assignment."""
    command, *others = statement.commands()  # the others are piped commands and substitutions
    # The only further command that is allowed is date, as in `echo "$(date) MASTER"`.
    if command.outputs or any(inner.name != "date" for inner in others):
        return None
    if not command.words:
        if assignment := shell.ASSIGNMENT.fullmatch(statement.text):
            name, value = assignment.groups()
            variables[name] = shell.expanded(shell.unquoted(value), variables)
        return []
    if command.name in ("echo", "logger", "set", "true", ":"):
        return []
    words = [shell.expanded(word, variables) for word in command.words]
    return _control(words[1:] if command.name == "exec" else words)


def exclusive(services: Iterable[Service | None]) -> list[Service | None]:
    """Replace the services that share a unit with None, because a unit has one system.

    This has nothing to do with a system's `exclusive` setting.
    """
    services = list(services)
    uses = Counter(unit for candidate in services if candidate for unit in candidate.units)
    return [
        candidate if candidate and all(uses[unit] == 1 for unit in candidate.units) else None
        for candidate in services
    ]
