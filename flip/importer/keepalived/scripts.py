"""What the user must know about the programs that flip will run in keepalived's place."""

from __future__ import annotations

import os
import re
import shlex
from collections.abc import Iterable, Iterator
from contextlib import suppress

from flip.importer.keepalived.ledger import Ledger
from flip.importer.keepalived.trackers import Command, Tracker
from flip.importer.source import ImportRefused, read_text

_SYSTEM_DIRECTORIES = ("/bin", "/sbin", "/usr/bin", "/usr/sbin")
_COMMENT = re.compile(r"(?<!\S)#.*")
_READS_PROCESSES = re.compile(r"(?<![\w.-])(?:pgrep|pidof|ps|killall|pkill)(?![\w.-])")
_SIGNALS = re.compile(r"(?<![\w.-])(?:killall|pkill|kill)(?![\w.-])")
_CONTROLS_KEEPALIVED = re.compile(
    r"\b(?:systemctl|service|killall|pkill|pgrep|pidof|init\.d)\b.{0,80}?\bkeepalived(?![\w/-])"
)


def advise(ledger: Ledger, trackers: Iterable[Tracker], commands: Iterable[Command]) -> None:
    """Add the actions and differences for the checks and notify scripts of a system."""
    programs = [*commands]
    for tracker in trackers:
        command, run = tracker.command, tracker.check.get("run")
        if command and run == [*command.argv]:
            programs.append(command)
        elif run:
            _advise_on_processes(ledger, command or Command(tracker.directive, ()))
            ledger.difference(
                "process checks",
                "flip polls with pgrep, because killall -0, pkill -0 and the kernel's process"
                " events need root.",
                (command or tracker).directive,
            )
        elif command:
            ledger.difference(
                "TCP checks",
                "flip connects by itself. In keepalived, </dev/tcp works only where /bin/sh is"
                " bash, and elsewhere always fails.",
                command.directive,
            )
    for command in programs:
        _advise_on_content(ledger, command)
        _advise_on_user(ledger, command)


def _advise_on_processes(ledger: Ledger, command: Command) -> None:
    ledger.action(
        "process list",
        "flip.service hides the processes of other users, so these would find none. On each node,"
        " run 'systemctl edit flip' and add ProtectProc=default below [Service].",
        command.directive,
    )


def _advise_on_content(ledger: Ledger, command: Command) -> None:
    text = "\n".join(_texts(command))
    if _CONTROLS_KEEPALIVED.search(text):
        ledger.action(
            "scripts that control keepalived",
            "This appears to stop or test keepalived, which will not be running. Remove that part:"
            " a check without a penalty moves the addresses by exiting with a status other than 0.",
            command.directive,
        )
    if _READS_PROCESSES.search(text):
        _advise_on_processes(ledger, command)
    if _SIGNALS.search(text):
        ledger.action(
            "signals",
            "flip's user cannot signal the processes of other users, so even kill -0 and killall -0"
            " fail. Test with 'pgrep -x NAME' or 'systemctl is-active NAME' instead, or add"
            " CAP_KILL to CapabilityBoundingSet= and AmbientCapabilities= in the unit.",
            command.directive,
        )


def _texts(command: Command) -> Iterator[str]:
    """Yield a command line, and the code of the user's script if this host has it."""
    yield shlex.join(command.argv)
    for word in command.argv[:2]:  # the first may be an interpreter
        if os.path.isabs(word) and os.path.dirname(word) not in _SYSTEM_DIRECTORIES:
            with suppress(ImportRefused):
                yield _COMMENT.sub("", read_text(word))
                return


def _advise_on_user(ledger: Ledger, command: Command) -> None:
    user = command.user or "root (or as keepalived_script, if that account exists)"
    ledger.action(
        "script user",
        f"These ran as {user}, and will run as the user flip. In flip.service they also cannot use"
        " sudo, read home directories, or write outside /var/lib/flip, /run/flip and a private"
        " /tmp. Try each with 'runuser -u flip -- COMMAND'. If one needs more, extend the sandbox"
        " as docs/operations/security.md shows, or use flip@ID.service, in which sudo works.",
        command.directive,
    )
