"""Checks that flip's service can do on this host what keepalived's scripts did."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator
from functools import cache
from pathlib import Path

from flip.config import Config
from flip.config.sections.keepalived_notify import programs_of
from flip.config.values import Check, Program, System
from flip.cutover.keepalived import Keepalived
from flip.errors import CutoverFailed, HookNotFound, NoExitStatus
from flip.importer.keepalived.installed import Installed, Script
from flip.importer.script_control import may_concern
from flip.importer.script_effects import effects
from flip.importer.script_review import guard_status, lost_failovers, mentions, unwanted_starts
from flip.log import few
from flip.programs.hooks import find_hook, script_users
from flip.programs.users import launcher
from flip.subprocesses import run_command
from flip.units.rehearsal import FailedCheck, Rehearsal

UNPRIVILEGED = "nobody"
SCRIPT_USERS = "Move flip.json away and import again with --script-users"


class ScriptComparison:
    """Compares the programs of this node with the scripts of the keepalived that it replaces.

    :param running: None if that is vippy.
    :param installed: its scripts; None if they are unknown.
    """

    def __init__(
        self, config: Config, running: Keepalived | None, installed: Installed | None
    ) -> None:
        self._config = config
        self._systems = [config.systems[name] for name in config.me.systems]
        self._environ = None if running is None else running.environ
        self._installed = installed
        self._scripts = () if installed is None else installed.scripts

    def check_failovers(self) -> None:
        """Check that no script is known to rely on keepalived. Call this before any is run.

        :raises CutoverFailed: one is.
        """
        for check in self._checks():
            for obstacle in lost_failovers(self._argv(check.program)):
                raise CutoverFailed(f"The {check.title} depends on keepalived: {obstacle.message}")
        for argv in self._notify_commands():
            for obstacle in unwanted_starts(argv):
                raise CutoverFailed(obstacle.message)

    def doubts(self) -> list[str]:
        """Describe the other places at which a script involves keepalived, also under flip."""
        scripts = [(self._argv(one.program), False) for one in self._checks()]
        scripts += [(argv, True) for argv in self._notify_commands()]
        return [*dict.fromkeys(it for one in scripts for it in _doubts(*one))]

    def _checks(self) -> list[Check]:
        return [one for system in self._systems for one in system.checks if one.kind == "run"]

    def _notify_commands(self) -> list[tuple[str, ...]]:
        programs = (self._programs(system).values() for system in self._systems)
        return [self._argv(program) for own in programs for _, program in own]

    def _programs(self, system: System) -> dict[str, tuple[str, Program]]:
        """Return the notify scripts and state hooks by hook key, with keepalived's keyword."""
        imported = programs_of(system, self._config.id)
        programs = {key: (str(path[-1]), program) for key, path, program in imported}
        for key, hook in (("on_acquire", system.on_acquire), ("on_release", system.on_release)):
            programs |= {key: ("", hook)} if hook else {}
        return programs

    def check_health(
        self, service: Rehearsal, as_root: Callable[[], Rehearsal], say: Callable[[str], None]
    ) -> None:
        """Check that the service can start, and that it fails no check which keepalived passes.

        :param as_root: stands in for the old daemon where that has no script to run.
        :raises CutoverFailed: it cannot, or it does.
        """
        if service.problems:
            problems = "; ".join(str(one).removesuffix(".") for one in service.problems)
            raise CutoverFailed(f"flip could not start as {service.user}: {problems}.")
        refusals = []
        as_root = cache(as_root)
        for failure in service.failures:
            checks = self._config.systems[failure.system].checks
            check = next(one for one in checks if one.name == failure.name)
            fails = f"The {check.title} of {failure.system} fails in flip's service"
            fails += f" ({failure.reason.removesuffix('.')})"
            work = f"it work for {check.user or service.user} in the service's sandbox"
            if scripts := self._counterparts(check):
                if all(self._passes(one, check.timeout) for one in scripts):
                    refusals.append(
                        f"{fails}, but passes for keepalived as {scripts[0].user}. {SCRIPT_USERS},"
                        f" or make {work}."
                    )
                else:
                    say(f"{fails}, as it does for keepalived.")
            elif not self._may_be_watched(check):
                refusals.append(
                    f"{fails}, and keepalived has no script with its name or command. Make it pass,"
                    " name it after its vrrp_script, or add it after the cutover."
                )
            elif not _is_among(failure, as_root()):
                refusals.append(f"{fails}, but passes as root. Make {work}.")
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
            for key, name, before in self._notified(system):
                now = users.get(key, user).partition(":")[0]
                if now != "root" and before not in (now, UNPRIVILEGED):
                    losses[f"{name} (as {now} instead of {before})"] = None
        if losses:
            raise CutoverFailed(
                f"Notify scripts would lose their privileges: {few(list(losses))}. {SCRIPT_USERS}"
                " to keep their users, or add --unprivileged-scripts if they need none."
            )

    def _notified(self, system: System) -> Iterator[tuple[str, str, str]]:
        """Yield the hook key, the name and the former user of the programs that keepalived runs."""
        scripts = [one for one in self._scripts if one.check is None]
        for key, (keyword, program) in self._programs(system).items():
            argv = self._argv(program)
            if keyword and self._installed is None and self._environ is not None:
                yield key, argv[0], "root"  # keepalived's default
            for one in (
                [one for one in scripts if self._argv(one.argv) == argv]
                or [one for one in scripts if self._argv(one.argv)[0] == argv[0]]
                or [one for one in scripts if one.keyword == keyword]  # it was wrapped or moved
            ):
                yield key, one.argv[0], one.user

    def _counterparts(self, check: Check) -> list[Script]:
        """Return keepalived's scripts with the command of a check, or else with its name."""
        scripts = [one for one in self._scripts if one.check is not None]
        argv = self._argv(check.program) if check.kind == "run" else None
        return (
            [one for one in scripts if self._argv(one.argv) == argv]
            or [one for one in scripts if one.check == check.name]
            or [one for one in scripts if one.check == _unnumbered(check.name)]
        )

    def _may_be_watched(self, check: Check) -> bool:
        """Return whether the old daemon may test the same as a check, without a script."""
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
        except (HookNotFound, NoExitStatus):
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
        directory, base = os.path.split(hook.argv[-1])  # the name of a link may matter to it
        return (os.path.join(os.path.realpath(directory), base), *arguments)


def _doubts(argv: tuple[str, ...], notifies: bool) -> Iterator[str]:
    """Yield the statements that name keepalived, unless `check_failovers` decides on them."""
    found = effects(argv)
    verbs = {(one.source, one.at): one.verb for one in mentions(found)}
    unjudged = (one for one in found.active if may_concern(one[0].commands[one[1]]))
    for (source, at), verb in (dict.fromkeys(unjudged, "may control") | verbs).items():
        undecided = verb in ("tests", "may control") or (notifies and verb == "stops")
        if undecided and guard_status(source.statements, at) is None:
            yield f"{source.location(source.statements[at]) or argv[0]} {verb} it"


def _unnumbered(name: str) -> str:
    """Return the name of a check without the number by which the import makes it unique."""
    stem, _, number = name.rpartition("-")
    return stem if number.isdigit() else name


def _is_among(failure: FailedCheck, rehearsal: Rehearsal) -> bool:
    return any(one[:2] == failure[:2] for one in rehearsal.failures)
