"""Lists the scripts of the keepalived on this host, and what else it does besides VRRP.

`flip cutover` compares this with flip's configuration before it stops keepalived.
"""

from __future__ import annotations

from dataclasses import dataclass

from flip.migration.importer import syntax
from flip.migration.importer.keepalived import reading
from flip.migration.importer.keepalived.ledger import Ledger
from flip.migration.importer.keepalived.trackers import Command
from flip.migration.importer.model import unique_name
from flip.migration.importer.source import Location

STATIC = ("static_ipaddress", "static_routes", "static_rules")


@dataclass(frozen=True, slots=True)
class Script:
    """A tracked `vrrp_script`, or a notify script.

    :ivar keyword: "script", or one such as "notify_master".
    :ivar group: None for the user's own.
    :ivar check: the name that an import gives to its check, without the "-2" that tells equal
        names in one system apart. None for a notify script.
    """

    keyword: str
    argv: tuple[str, ...]
    user: str
    group: str | None
    check: str | None
    location: Location


@dataclass(frozen=True, slots=True)
class Installed:
    """What a keepalived.conf on this host does, besides VRRP.

    :ivar watched: the names of the checks that an import makes of tracked processes and interfaces.
    :ivar static: the blocks of addresses, routes and rules that exist only while keepalived runs.
    :ivar files: the real paths of the file and its includes.
    """

    scripts: tuple[Script, ...]
    manages_lvs: bool
    watched: frozenset[str] = frozenset()
    static: tuple[str, ...] = ()
    files: tuple[str, ...] = ()


def read_installed(path: str, host: str | None = None) -> Installed:
    """Read a file, even one that the import refuses. Scripts that keepalived disables are omitted.

    :param host: keepalived's ``--config-id``.
    :raises ImportRefused: the file is unreadable or malformed, or has `MAX_OBSTACLES` mistakes.
    """
    parsed = syntax.parse(path, host)
    scripts: list[Script] = []
    watched: set[str] = set()
    ignored_findings = Ledger()  # collects the reasons to refuse an import, irrelevant here
    for instance in reading.read(ignored_findings, path, host, parsed, on_node=True).instances:
        blocks = (instance, instance.group) if instance.group else (instance,)
        for block in blocks:
            for tracker in block.trackers:
                check = unique_name(tracker.name, taken=())  # only replaces invalid characters
                if tracker.command:
                    scripts.append(_script(tracker.command, check))
                else:  # a process or an interface
                    watched.add(check)
            scripts += (_script(command, None) for command in block.commands.values())
    lvs = any(directive.keyword == "virtual_server" for directive in parsed.directives)
    static = (
        directive.keyword
        for directive in parsed.directives
        if directive.keyword in STATIC and directive.block
    )
    return Installed(
        tuple(dict.fromkeys(scripts)),
        lvs,
        frozenset(watched),
        tuple(dict.fromkeys(static)),
        parsed.files,
    )


def _script(command: Command, check: str | None) -> Script:
    user, _, group = command.account.partition(":")
    line = command.directive
    return Script(line.keyword, command.argv, user, group or None, check, line.location)
