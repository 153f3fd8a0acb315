"""Conversion of notify scripts that only start and stop systemd units to `units`."""

from __future__ import annotations

import os
import re
from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from fnmatch import fnmatchcase

from flip.config.sections.units import KINDS, NAME
from flip.importer import shell
from flip.importer.keepalived.matching import SystemPlan
from flip.importer.keepalived.reading import Instance
from flip.importer.keepalived.trackers import Command, Tracker
from flip.importer.source import ImportRefused, read_text

STATES = ("MASTER", "BACKUP", "FAULT", "STOP")

_VERBS = {"start": "start", "restart": "start", "stop": "stop"}
_FLAGS = ("-q", "--quiet", "--no-block")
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
        named = [word for word in arguments if word[:1] != "-"]
        if os.path.basename(program) not in ("pgrep", "pidof", "systemctl", "service"):
            return False
        subjects = {*named} - {"is-active", "status"}
        return bool(subjects) and subjects <= names and not tracker.reverse


def service(plan: SystemPlan) -> Service | None:
    """Return the units that every node starts as master and stops as backup, if there are any."""
    found = [_on_node(plan, node) for node in plan.everywhere]
    services = [one for one in found if one is not None]
    if len(services) < len(found) or len({one.units for one in services}) > 1:
        return None
    return Service(services[0].units, frozenset().union(*(one.commands for one in services)))


def _on_node(plan: SystemPlan, node: str) -> Service | None:
    addresses = (it for one in plan.everywhere[node] for it in one.addresses.values())
    if len({(it.interface, it.label, it.virtual_mac) for it in addresses}) > 1:
        return None  # the VIPs become one group, which has one `config`
    steps: dict[str, list[Step]] = {state: [] for state in STATES}
    commands = set()
    for owner in plan.owners(node):
        kind = "INSTANCE" if isinstance(owner, Instance) else "GROUP"
        for keyword, command in owner.commands.items():
            calls = {keyword.removeprefix("notify_").upper(): command.argv}
            if keyword == "notify":
                calls = {state: (*command.argv, kind, owner.name, state, "0") for state in STATES}
            own = {state: _steps(argv) for state, argv in calls.items()}
            if None not in own.values() and any(own.values()):
                commands.add(command)
                for state, more in own.items():
                    steps[state] += more or ()
    units = tuple(dict.fromkeys(unit for _, unit in steps["MASTER"]))
    starts, stops = ({(verb, unit) for unit in units} for verb in ("start", "stop"))
    exact = {*steps["MASTER"]} == starts and {*steps["BACKUP"]} == stops
    if units and exact and {*steps["FAULT"], *steps["STOP"]} <= stops:
        return Service(units, frozenset(commands))
    return None


def _steps(argv: Sequence[str]) -> list[Step] | None:
    """Return what a command does to units, or None if it may do anything else."""
    if (direct := _control(argv)) is not None:
        return direct
    if (script := shell.inline_script(argv)) is not None:
        return _interpret(script, argv[3:])
    by_shell = os.path.basename(argv[0]) in shell.SHELLS and len(argv) > 1
    argv = argv[by_shell:]
    try:
        script = read_text(argv[0]) if os.path.isabs(argv[0]) else ""
    except ImportRefused:
        return None
    is_shell = script and (by_shell or re.match(r"#!.*sh\b", script))
    return _interpret(_CUTOVER_GUARD.sub("", script), argv) if is_shell else None


def _control(argv: Sequence[str]) -> list[Step] | None:
    """Return the steps of a call of systemctl, service or an init script."""
    words = [word for word in argv if word not in _FLAGS]
    if words and os.path.basename(words[0]) == "sudo":
        words = words[1:]
    match [*map(os.path.basename, words[:1]), *words[1:]]:
        case ["systemctl", verb, *names] if names:
            pass
        case ["service", name, verb]:
            names = [name]
        case [name, verb] if words[0].startswith("/etc/init.d/"):
            names = [name]
        case _:
            return None
    units = [name if re.search(rf"\.({KINDS})$", name) else f"{name}.service" for name in names]
    valid = all(re.fullmatch(NAME, unit) and unit != "keepalived.service" for unit in units)
    return [(_VERBS[verb], unit) for unit in units] if valid and verb in _VERBS else None


def _interpret(script: str, argv: Sequence[str]) -> list[Step] | None:
    """Follow a script of assignments, messages, unit commands and a `case` that is not nested."""
    variables = {str(number): word for number, word in enumerate(argv)}
    steps: list[Step] = []
    subject: str | None = None  # of the open `case`
    active = True
    matched = False
    for statement in shell.statements(script):
        keywords = iter(statement.keywords)
        for keyword in keywords:
            if keyword == "case" and subject is None:
                subject = shell.expanded(shell.unquoted(next(keywords)), variables)
                matched = False
                next(keywords)
            elif keyword == "esac":
                subject = None
                active = True
            elif keyword[1:].endswith(")") and subject is not None and "$" not in subject:
                patterns = shell.unquoted(keyword[:-1]).split("|")
                active = not matched and any(fnmatchcase(subject, one) for one in patterns)
                matched |= active
            else:
                return None
        if statement.end not in (";", ";;"):
            return None
        if active and statement.text.split()[:1] == ["exit"]:
            break
        if active:
            if (more := _execute(statement, variables)) is None:
                return None
            steps += more
    return steps


def _execute(statement: shell.Statement, variables: dict[str, str]) -> list[Step] | None:
    command, *others = statement.commands()
    if command.outputs or any(one.name != "date" for one in others):
        return None
    if not command.words:
        if assignment := shell.ASSIGNMENT.fullmatch(statement.text):
            variables[assignment[1]] = shell.expanded(shell.unquoted(assignment[2]), variables)
        return []
    if command.name in ("echo", "logger", "set", "true", ":"):
        return []
    words = [shell.expanded(word, variables) for word in command.words]
    return _control(words[1:] if command.name == "exec" else words)


def exclusive(services: Iterable[Service | None]) -> list[Service | None]:
    """Replace the services that share a unit with None, because a unit has one system."""
    services = list(services)
    uses = Counter(unit for one in services if one for unit in one.units)
    return [one if one and all(uses[it] == 1 for it in one.units) else None for one in services]
