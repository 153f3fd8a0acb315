"""Converts and reviews the check and notify scripts that flip runs in keepalived's place.

`conversion` calls `ScriptConversion.add` for each system. keepalived usually runs scripts as root,
whereas flip runs them as its own user in a sandbox, unless the import has ``--script-users``. The
review reports what will fail there, and refuses a script that relies on keepalived itself.
"""

from __future__ import annotations

import shutil
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import cache

from flip.migration.importer import notify, script_effects, script_review
from flip.migration.importer.keepalived import corrections, health, probes
from flip.migration.importer.keepalived.election import AFTER_CHECK
from flip.migration.importer.keepalived.instances import Group, Instance
from flip.migration.importer.keepalived.ledger import Ledger
from flip.migration.importer.keepalived.matching import SystemPlan
from flip.migration.importer.keepalived.trackers import Command, Tracker
from flip.migration.importer.keepalived.units import Service
from flip.migration.importer.model import ImportedSystem, ImportOptions, Program
from flip.migration.importer.script_effects import Effects

COST = (
    "flip then runs without its sandbox and can become any user, so anyone who has the cluster key"
    " can run commands as root on each node."
)


class ScriptConversion:
    """Adds scripts and their users to systems, and accounts for them in the ledger."""

    def __init__(self, ledger: Ledger, options: ImportOptions) -> None:
        self._ledger = ledger
        self._options = options
        self._effects = cache(script_effects.effects)

    def add(
        self,
        plan: SystemPlan,
        system: ImportedSystem,
        tracked: Mapping[str, health.Tracked],
        service: Service | None,
    ) -> list[Program]:
        """Complete a system, and return the programs that its nodes need.

        :param tracked: the trackers of each of its checks.
        :param service: the units that it has, or could have with ``--units``.
        """
        programs = self._review_checks(system, tracked)
        # Scripts that become "units" are no longer run.
        replaced = service.commands if service and self._options.units else frozenset()
        programs += self._review_notify_commands(plan, replaced)
        if hooks := notify.settings(self._notify_scripts(plan, replaced), system.servers):
            system.settings |= hooks
            for topic, text in notify.DIFFERENCES:
                self._ledger.difference(topic, text)
        if service:
            trackers = (tracker for by_node in tracked.values() for tracker in by_node.values())
            self._review_units(service, trackers)
        return programs

    def _review_checks(
        self, system: ImportedSystem, tracked: Mapping[str, health.Tracked]
    ) -> list[Program]:
        """Review a system's checks, give them their users if asked, and return their programs."""
        programs = []
        for check in system.settings.get("check", ()):
            if self._options.script_users:
                health.keep_user(self._ledger, check, tracked[check["name"]])
            for node, tracker in tracked[check["name"]].items():
                self.review_check(tracker)
                if run := tracker.check.get("run"):
                    line = (tracker.command or tracker).directive
                    programs.append(Program(node, run[0], line.location, check.get("user")))
        return programs

    def _review_notify_commands(
        self, plan: SystemPlan, replaced: Collection[Command]
    ) -> list[Program]:
        """Review the notify scripts that units do not replace, and return their programs."""
        programs = []
        for node in plan.everywhere:
            for owner in plan.owners(node):
                for command in owner.commands.values():
                    if command in replaced:
                        continue
                    self.review_notify(command)
                    user = command.account if self._options.script_users else None
                    location = command.directive.location
                    programs.append(Program(node, command.argv[0], location, user))
        return programs

    def _notify_scripts(
        self, plan: SystemPlan, replaced: Collection[Command]
    ) -> Iterator[notify.Scripts]:
        """Yield the scripts of each instance and group, under the name that each node gave it."""
        parts: dict[tuple[int, str], dict[str, Instance | Group]] = {}
        for node in plan.everywhere:
            for position, owner in enumerate(plan.owners(node)):
                parts.setdefault((position, owner.name), {})[node] = owner
        for (position, name), owners in parts.items():
            commands = {
                node: {
                    keyword: command.argv
                    for keyword, command in owner.commands.items()
                    if command not in replaced
                }
                for node, owner in owners.items()
            }
            users = {
                node: {keyword: command.account for keyword, command in owner.commands.items()}
                for node, owner in owners.items()
                if self._options.script_users
            }
            priorities = {
                node: owner.election.priority
                for node, owner in owners.items()
                if isinstance(owner, Instance) and node in plan.instances
            }
            is_group = position == len(plan.model)  # the group follows the instances
            yield notify.Scripts(name, commands, priorities, group=is_group, users=users)

    def review_check(self, tracker: Tracker) -> None:
        """Review a check. Refuse it if it relies on keepalived for the failover."""
        ledger = self._ledger
        command = tracker.command
        if command is None:
            if "run" in tracker.check:
                text = (
                    "flip polls with pgrep, because the kernel's process events need root. It can"
                    " miss a process that is absent, or runs, only between two polls."
                )
                ledger.difference("process checks", text, tracker.directive)
            return
        line = command.directive
        if caveat := probes.probe(command.argv).caveat:
            ledger.difference("converted checks", caveat, line)
        was_rewritten = tracker.check.get("run") not in (None, [*command.argv])
        if was_rewritten:
            self._confirm_signal(command)
        if "run" not in tracker.check:
            return
        effects = self._effects(tuple(tracker.check["run"]))
        for obstacle in script_review.lost_failovers(command.argv):
            ledger.refuse(line.location, obstacle.message)
        if tracker.stops:
            ledger.difference(
                AFTER_CHECK,
                "This script stops keepalived, so any exit status other than 0 releases the"
                " addresses of all instances, whatever its weight, and even if no other node can"
                " serve. In flip the node serves again when the check passes; keepalived stayed"
                " down until it was started.",
                line,
            )
        if effects.unread:
            ledger.action(
                "checks that cannot be read here",
                "A script that stops keepalived to cause a failover must exit with a status other"
                " than 0 instead. The printed 'flip init' line and 'flip cutover' read the scripts"
                " on each node, and refuse one that does not.",
                line,
            )
        self._review(command, effects, notifies=False)

    def _confirm_signal(self, command: Command) -> None:
        """Report a test with signal 0 that may never have worked, whereas its replacement will."""
        program = command.argv[0]
        account = command.account.partition(":")[0]
        if self._options.here is not None and shutil.which(program) is None:
            cause = f"This host lacks {program}, so keepalived ignores this check here."
        elif account != "root":
            cause = f"In keepalived, this fails unless the process belongs to {account}."
        else:
            return
        self._ledger.action(
            "checks that may not have worked",
            f"{cause} flip runs pgrep, which finds the processes of all users, so the addresses"
            " can move where they did not before.",
            command.directive,
        )

    def review_notify(self, command: Command) -> None:
        """Review a notify script. Refuse it if it would start keepalived beside flip."""
        self._ledger.converted(command.directive, '"keepalived_notify"')
        for obstacle in script_review.unwanted_starts(command.argv):
            self._ledger.refuse(command.directive.location, obstacle.message)
        self._review(command, self._effects(command.argv), notifies=True)

    def _review(self, command: Command, effects: Effects, *, notifies: bool) -> None:
        """Report what must change in a script, and whether it needs the user that it had."""
        ledger = self._ledger
        line = command.directive
        for note in script_review.remarks(effects, notifies=notifies):
            ledger.actions.append(replace(note, locations=note.locations or (line.location,)))
        if self._options.script_users:
            self._confirm_user(command)
        elif reasons := [*effects.closed, *effects.privileged]:
            self._recommend_users(
                command, f"This will fail as flip's user: {_first_and_count(reasons)}."
            )
        elif programs := [*effects.unread, *effects.unknown]:
            test = "" if notifies else " 'flip cutover --check' tries every check as flip's user."
            self._recommend_users(
                command,
                f"The import cannot tell what {_first_and_count(programs)} needs.{test}",
                known=False,
            )
        else:
            ledger.difference(
                "script user",
                f"These ran as {command.account}, and will run as flip's user. The import found"
                " nothing in them that needs privileges.",
                line,
            )

    def _recommend_users(self, command: Command, reason: str, *, known: bool = True) -> None:
        """Recommend ``--script-users``; `known` is whether the script certainly needs it."""
        topic = "scripts that need their user" if known else "scripts that may need their user"
        advice = "Change that, or" if known else "If it needs privileges,"
        self._ledger.action(
            topic,
            f"{reason} {advice} import with --script-users to keep it running as"
            f" {command.account}.",
            command.directive,
        )
        self._ledger.action("the cost of --script-users", COST)

    def _confirm_user(self, command: Command) -> None:
        self._ledger.action("the cost of --script-users", COST)
        if command.user is None and self._options.here is None:
            self._ledger.action(
                "confirm the script user",
                f"These get the user {command.account}, going by this host. keepalived uses"
                f" {corrections.DEFAULT_ACCOUNT} if a node has that account, and otherwise root.",
                command.directive,
            )

    def _review_units(self, service: Service, checks: Iterable[Tracker]) -> None:
        """Review the units of a system, or recommend them.

        :param checks: those that the system keeps.
        """
        names = ", ".join(service.units)
        lines = sorted(
            (command.directive for command in service.commands), key=lambda line: line.location
        )
        if not self._options.units:
            self._ledger.action(
                "scripts that only start and stop units",
                f"Import with --units, and flip runs {names} on the owner, in its sandbox."
                " Otherwise these scripts need --script-users.",
                *lines,
            )
            return
        for line in lines:
            self._ledger.converted(line, '"units"')
        self._ledger.action(
            "units",
            f"On every node, keep {names} from starting at boot. The cutover can restart units.",
            *lines,
        )
        self._ledger.difference(
            "order of units and VIPs",
            "In a planned move, flip stops the units before it removes the VIPs. keepalived removed"
            " the VIPs first.",
            *lines,
        )
        script_files = [
            command.directive for command in service.commands if self._effects(command.argv).files
        ]
        if script_files:
            self._ledger.action(
                "confirm the scripts of the other nodes",
                "The import has read only this host's copies, and no node will run them. If a"
                f" node's copy does more than start and stop {names}, import without --units.",
                *script_files,
            )
        self._ledger.difference(
            "units",
            "flip stops the units whenever it releases the VIPs, restarts one that fails, and fails"
            " over at the third failure.",
            *lines,
        )
        for tracker in checks:
            if "link" not in tracker.check:
                self._ledger.action(
                    "checks beside units",
                    f"A check also runs on the standbys. If it tests {names}, move it to"
                    ' "verify"; see docs/guides/services.md.',
                    (tracker.command or tracker).directive,
                )


def _first_and_count(items: Sequence[str]) -> str:
    first, *rest = dict.fromkeys(items)
    return f"{first} (and {len(rest)} more)" if rest else first
