"""The programs that flip runs in keepalived's place, their users, and what will fail in them."""

from __future__ import annotations

import shutil
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import cache

from flip.importer import notify, script_effects, script_review
from flip.importer.keepalived import corrections, health, probes
from flip.importer.keepalived.election import AFTER_CHECK
from flip.importer.keepalived.ledger import Ledger
from flip.importer.keepalived.matching import SystemPlan
from flip.importer.keepalived.reading import Group, Instance
from flip.importer.keepalived.trackers import Command, Tracker
from flip.importer.keepalived.units import Service
from flip.importer.model import ImportedSystem, ImportOptions, Program
from flip.importer.script_effects import Effects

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
        programs = []
        for check in system.settings.get("check", ()):
            if self._options.script_users:
                health.keep_user(self._ledger, check, tracked[check["name"]])
            for node, tracker in tracked[check["name"]].items():
                self.review_check(tracker)
                if run := tracker.check.get("run"):
                    line = (tracker.command or tracker).directive
                    programs.append(Program(node, run[0], line.location, check.get("user")))
        replaced = service.commands if service and self._options.units else frozenset()
        for node in plan.everywhere:
            for command in (it for owner in plan.owners(node) for it in owner.commands.values()):
                if command not in replaced:
                    self.review_notify(command)
                    user = command.account if self._options.script_users else None
                    programs.append(
                        Program(node, command.argv[0], command.directive.location, user)
                    )
        if hooks := notify.settings(self._notify_scripts(plan, replaced), system.servers):
            system.settings |= hooks
            for topic, text in notify.DIFFERENCES:
                self._ledger.difference(topic, text)
        if service:
            self._service(service, (it for one in tracked.values() for it in one.values()))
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
                    keyword: it.argv for keyword, it in owner.commands.items() if it not in replaced
                }
                for node, owner in owners.items()
            }
            users = {
                node: {keyword: it.account for keyword, it in owner.commands.items()}
                for node, owner in owners.items()
                if self._options.script_users
            }
            priorities = {
                node: owner.election.priority
                for node, owner in owners.items()
                if isinstance(owner, Instance) and node in plan.instances
            }
            yield notify.Scripts(name, commands, priorities, position == len(plan.model), users)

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
        if tracker.check.get("run") not in (None, [*command.argv]):
            self._confirm_signal(command)
        if "run" not in tracker.check:
            return
        found = self._effects(tuple(tracker.check["run"]))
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
        if found.unread:
            ledger.action(
                "checks that cannot be read here",
                "A script that stops keepalived to cause a failover must exit with a status other"
                " than 0 instead. The printed 'flip init' line and 'flip cutover' read the scripts"
                " on each node, and refuse one that does not.",
                line,
            )
        self._review(command, found, notifies=False)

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

    def _review(self, command: Command, found: Effects, *, notifies: bool) -> None:
        ledger = self._ledger
        line = command.directive
        for note in script_review.remarks(found, notifies=notifies):
            ledger.actions.append(replace(note, locations=note.locations or (line.location,)))
        if self._options.script_users:
            self._confirm_user(command)
        elif reasons := [*found.closed, *found.privileged]:
            self._recommend_users(command, f"This will fail as flip's user: {_few(reasons)}.")
        elif programs := [*found.unread, *found.unknown]:
            test = "" if notifies else " 'flip cutover --check' tries every check as flip's user."
            self._recommend_users(
                command, f"The import cannot tell what {_few(programs)} needs.{test}", known=False
            )
        else:
            ledger.difference(
                "script user",
                f"These ran as {command.account}, and will run as flip's user. The import found"
                " nothing in them that needs privileges.",
                line,
            )

    def _recommend_users(self, command: Command, reason: str, *, known: bool = True) -> None:
        self._ledger.action(
            "scripts that need their user" if known else "scripts that may need their user",
            f"{reason} {'Change that, or' if known else 'If it needs privileges,'} import with"
            f" --script-users to keep it running as {command.account}.",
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

    def _service(self, service: Service, checks: Iterable[Tracker]) -> None:
        """Review the units of a system, or recommend them.

        :param checks: those that the system keeps.
        """
        names = ", ".join(service.units)
        lines = sorted((one.directive for one in service.commands), key=lambda it: it.location)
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
            f"On every node, keep {names} from starting at boot. Units start before the VIPs are"
            " added, so they must listen on all addresses. The cutover can restart them.",
            *lines,
        )
        if files := [one.directive for one in service.commands if self._effects(one.argv).files]:
            self._ledger.action(
                "confirm the scripts of the other nodes",
                "The import has read only this host's copies, and no node will run them. If a"
                f" node's copy does more than start and stop {names}, import without --units.",
                *files,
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


def _few(items: Sequence[str]) -> str:
    first, *rest = dict.fromkeys(items)
    return f"{first} (and {len(rest)} more)" if rest else first
