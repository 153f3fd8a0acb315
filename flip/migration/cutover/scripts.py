"""Checks that flip's service can do on this host what keepalived's scripts did.

`checklist` uses this before a cutover to flip. No script may rely on keepalived, no check may fail
under flip if it passes under keepalived, and no notify script may lose its privileges. The operator
may have edited the imported configuration, so programs are paired with keepalived's scripts by
their command, and failing that by their name.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator
from functools import cache
from pathlib import Path

from flip.base.abbreviation import few
from flip.base.subprocesses import run_command
from flip.config import Config
from flip.config.sections.keepalived_notify import programs_of
from flip.config.values import Check, Program, System
from flip.errors import CutoverFailed, HookNotFound, NoExitStatus
from flip.migration.cutover.keepalived import Keepalived
from flip.migration.importer.keepalived.installed import Installed, Script
from flip.migration.importer.script_control import may_concern
from flip.migration.importer.script_effects import effects
from flip.migration.importer.script_review import (
    guard_status,
    lost_failovers,
    mentions,
    unwanted_starts,
)
from flip.process.programs.hooks import find_hook, script_users
from flip.process.programs.users import launcher
from flip.units.service_trial import FailedCheck, ServiceTrial

UNPRIVILEGED = "nobody"  # a script that ran as this user has no privileges to lose
SCRIPT_USERS = "Move flip.json away and import again with --script-users"


class ScriptComparison:
    """Compares the programs of this node with the scripts of the keepalived that it replaces.

    :param running: None if the old daemon is not keepalived, or its process cannot be read.
    :param installed: its scripts; None if they are unknown.
    """

    def __init__(
        self, config: Config, running: Keepalived | None, installed: Installed | None
    ) -> None:
        self._config = config
        self._systems = [config.systems[name] for name in config.me.systems]
        self._replaces_keepalived = running is not None
        self._environ = None if running is None else running.environ
        self._installed = installed
        # A script whose `check` is None is a notify script.
        self._scripts = () if installed is None else installed.scripts

    def check_failovers(self) -> None:
        """Check that no script is known to rely on keepalived. Call this before any is run.

        A health check relies on it if it starts it, or stops it in order to fail over instead of
        failing. A notify script must not start it. `doubts` has the cases that are not certain.

        :raises CutoverFailed: one is.
        """
        for check in self._checks():
            if obstacles := lost_failovers(self._argv(check.program)):
                message = obstacles[0].message
                raise CutoverFailed(f"The {check.title} depends on keepalived: {message}")
        for argv in self._notify_commands():
            if obstacles := unwanted_starts(argv):
                raise CutoverFailed(obstacles[0].message)

    def doubts(self) -> list[str]:
        """Describe the other places at which a script involves keepalived, also under flip."""
        doubts: list[str] = []
        for check in self._checks():
            doubts += _doubts(self._argv(check.program), notifies=False)
        for argv in self._notify_commands():
            doubts += _doubts(argv, notifies=True)
        return [*dict.fromkeys(doubts)]

    def _checks(self) -> list[Check]:
        return [check for system in self._systems for check in system.checks if check.kind == "run"]

    def _notify_commands(self) -> list[tuple[str, ...]]:
        return [
            self._argv(program)
            for system in self._systems
            for _, program in self._programs(system).values()
        ]

    def _programs(self, system: System) -> dict[str, tuple[str, Program]]:
        """Return the notify scripts and state hooks by hook key, with keepalived's keyword.

        The keyword is "" for a state hook, which keepalived does not have.
        """
        imported = programs_of(system, self._config.id)
        # The path of a setting ends with keepalived's keyword, such as "notify_master".
        programs = {key: (str(path[-1]), program) for key, path, program in imported}
        for key, hook in (("on_acquire", system.on_acquire), ("on_release", system.on_release)):
            if hook:
                programs[key] = ("", hook)
        return programs

    def check_health(
        self, service: ServiceTrial, as_root: Callable[[], ServiceTrial], say: Callable[[str], None]
    ) -> None:
        """Check that the service can start, and that it fails no check which keepalived passes.

        A check that fails in the service is accepted only if it fails for the old daemon too:

            the old daemon has                    the check is accepted if
            scripts with its command or name      one of those fails now
            no script, but may test the same      it also fails as root
            neither                               never

        :param as_root: stands in for the old daemon where that has no script to run.
        :raises CutoverFailed: it cannot, or it does.
        """
        if service.obstacles:
            problems = "; ".join(str(problem).removesuffix(".") for problem in service.obstacles)
            raise CutoverFailed(f"flip could not start as {service.user}: {problems}.")
        refusals = []
        as_root = cache(as_root)
        for failure in service.failures:
            checks = self._config.systems[failure.system].checks
            check = next(check for check in checks if check.name == failure.name)
            fails = f"The {check.title} of {failure.system} fails in flip's service"
            fails += f" ({failure.reason.removesuffix('.')})"
            user = check.user or service.user
            if scripts := self._counterparts(check):
                if all(self._passes(script, check.timeout) for script in scripts):
                    refusals.append(
                        f"{fails}, but passes for keepalived as {scripts[0].user}. {SCRIPT_USERS},"
                        f" or make it work for {user} in the service's sandbox."
                    )
                else:
                    say(f"{fails}, as it does for keepalived.")
            elif not self._may_be_watched(check):
                refusals.append(
                    f"{fails}, and keepalived has no script with its name or command. Make it pass,"
                    " name it after its vrrp_script, or add it after the cutover."
                )
            elif not _is_among(failure, as_root()):
                refusals.append(
                    f"{fails}, but passes as root. Make it work for {user} in the service's"
                    " sandbox."
                )
            else:
                say(f"{fails}, as it does for root.")
        if refusals:
            raise CutoverFailed(" ".join(refusals))

    def check_privileges(self, user: str) -> None:
        """Check that no notify script loses privileges if the service runs as this user.

        :raises CutoverFailed: one does.
        """
        losses: dict[str, None] = {}
        for system in self._systems:
            users = script_users(system, self._config.id)
            for key, name, old_user in self._notified(system):
                new_user = users.get(key, user).partition(":")[0]
                if new_user != "root" and old_user not in (new_user, UNPRIVILEGED):
                    losses[f"{name} (as {new_user} instead of {old_user})"] = None
        if losses:
            raise CutoverFailed(
                f"Notify scripts would lose their privileges: {few(list(losses))}. {SCRIPT_USERS}"
                " to keep their users, or add --unprivileged-scripts if they need none."
            )

    def _notified(self, system: System) -> Iterator[tuple[str, str, str]]:
        """Yield the hook key, the name and the former user of the programs that keepalived runs."""
        keepalived_is_unreadable = self._replaces_keepalived and self._installed is None
        for key, (keyword, program) in self._programs(system).items():
            argv = self._argv(program)
            if keyword and keepalived_is_unreadable:
                yield key, argv[0], "root"  # keepalived's default
            for script in self._notify_counterparts(argv, keyword):
                yield key, script.argv[0], script.user

    def _notify_counterparts(self, argv: tuple[str, ...], keyword: str) -> list[Script]:
        """Return keepalived's notify scripts with the same command, program or keyword."""
        scripts = [script for script in self._scripts if script.check is None]
        return (
            [script for script in scripts if self._argv(script.argv) == argv]
            or [script for script in scripts if self._argv(script.argv)[0] == argv[0]]
            or [script for script in scripts if script.keyword == keyword]  # wrapped or moved
        )

    def _counterparts(self, check: Check) -> list[Script]:
        """Return keepalived's scripts with the command of a check, or else with its name."""
        scripts = [script for script in self._scripts if script.check is not None]
        argv = self._argv(check.program) if check.kind == "run" else None
        return (
            [script for script in scripts if self._argv(script.argv) == argv]
            or [script for script in scripts if script.check == check.name]
            or [script for script in scripts if script.check == _unnumbered(check.name)]
        )

    def _may_be_watched(self, check: Check) -> bool:
        """Return whether the old daemon may test the same as a check, without a script.

        keepalived does so for the processes and interfaces that it tracks, which are `watched`.
        """
        if self._installed is None or check.kind == "link":
            return True
        return not self._installed.watched.isdisjoint((check.name, _unnumbered(check.name)))

    def _passes(self, script: Script, timeout: float) -> bool:
        """Run a script as keepalived does."""
        program, *arguments = self._argv(script.argv)
        user = f"{script.user}:{script.group}" if script.group else script.user
        try:
            words = (*launcher(user, Path(program)), program, *arguments)
            # A shell also runs a script without a #! line.
            command = ("/bin/sh", "-c", 'cd / && exec "$@"', "sh", *words)
            done = run_command(command, timeout=timeout, env=self._environ, own_session=True)
        except HookNotFound, NoExitStatus:
            return False
        return not done.returncode

    def _argv(self, program: Program) -> tuple[str, ...]:
        """Return a program with its real path if it has one."""
        name, *arguments = (program,) if isinstance(program, str) else program
        config = self._config
        path = os.environ.get("PATH", os.defpath)
        try:
            hook = find_hook(name, base=config.path.parent, hook_dir=config.hook_dir, path=path)
        except HookNotFound:
            return (name, *arguments)
        # `argv` ends with the program, after any interpreter. Resolve only its directory, because a
        # program may behave differently under the name of a symbolic link.
        directory, base = os.path.split(hook.argv[-1])
        return (os.path.join(os.path.realpath(directory), base), *arguments)


def _doubts(argv: tuple[str, ...], notifies: bool) -> Iterator[str]:
    """Yield the statements that name keepalived, unless `check_failovers` decides on them.

    Each result is a place and what happens to keepalived there, such as "FILE:LINE tests it".
    """
    analysis = effects(argv)  # of the command, and of the scripts that it calls
    # What each statement does to keepalived, by its script and its index there. Any statement that
    # may have an effect and names keepalived "may control" it, unless more is known.
    verbs = {
        (script, index): "may control"
        for script, index in analysis.active
        if may_concern(script.commands[index])
    }
    verbs |= {(mention.source, mention.at): mention.verb for mention in mentions(analysis)}
    for (script, index), verb in verbs.items():
        undecided = verb in ("tests", "may control") or (notifies and verb == "stops")
        # A statement is guarded if the script exits just before it when FLIP_NODE is set.
        if undecided and guard_status(script.statements, index) is None:
            yield f"{script.location(script.statements[index]) or argv[0]} {verb} it"


def _unnumbered(name: str) -> str:
    """Return the name of a check without the number by which the import makes it unique."""
    stem, _, number = name.rpartition("-")
    return stem if number.isdigit() else name


def _is_among(failure: FailedCheck, trial: ServiceTrial) -> bool:
    return any(
        failed.system == failure.system and failed.name == failure.name for failed in trial.failures
    )
