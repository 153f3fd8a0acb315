"""Finds the health checks that `virtual_server` blocks contain.

flip does not manage LVS. But a common recipe lists the host itself as the only `real_server`, with
a script that stops keepalived when the service fails. Such a block balances nothing: it moves the
VIPs, so the operator must replace it with a check.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator

from flip.migration.importer import script_effects, script_review
from flip.migration.importer.keepalived.ledger import Ledger
from flip.migration.importer.source import ImportRefused
from flip.migration.importer.syntax import Directive

_SERVERS = ("virtual_server", "real_server")
_SCRIPTS = ("notify_down", "quorum_down", "misc_path")  # those that run while a service is failing
_PORT = re.compile(r"[1-9][0-9]{0,4}")


def review(ledger: Ledger, directives: Iterable[Directive]) -> None:
    """Ask for a check in place of each script that stops keepalived, or may. It reads files."""
    for directive in directives:
        if directive.keyword == "virtual_server":
            for line, port in _scripts(directive, "PORT"):
                _review_script(ledger, line, port)


def _scripts(directive: Directive, port: str) -> Iterator[tuple[Directive, str]]:
    """Yield the script lines at all levels of a block, each with the port of its server."""
    match directive.words:
        case (keyword, *_) if keyword in _SCRIPTS:
            yield directive, port
        case (keyword, address, word) if keyword in _SERVERS and _PORT.fullmatch(word):
            if address not in ("fwmark", "group"):
                port = word
    port = _checked_port(directive) or port
    for inner in directive.block or ():
        yield from _scripts(inner, port)


def _checked_port(server: Directive) -> str | None:
    """Return the `connect_port` of a server's checker, if it has one."""
    for checker in server.block or ():
        for line in checker.block or ():
            match line.words:
                case ("connect_port", port) if _PORT.fullmatch(port):
                    return port
    return None


def _review_script(ledger: Ledger, line: Directive, port: str) -> None:
    try:
        effects = script_effects.effects(line.script().argv)
    except ImportRefused:
        return  # keepalived cannot run a malformed command either
    if script_review.causes_failover(effects):
        topic = "health checks in virtual servers"
        finding = "This script stops keepalived, so its virtual_server is a health check."
    elif effects.unread:
        topic = "possible health checks in virtual servers"
        finding = (
            "This script cannot be read here. If it stops keepalived, its virtual_server is a"
            " health check, and the following applies."
        )
    else:
        return
    ledger.action(
        topic,
        f"{finding} Under flip, the VIPs stay with a failed service, even if you keep keepalived"
        f' for LVS. Give every system a check, such as "check": {{"tcp": "127.0.0.1:{port}"}}.'
        " If the only real_server is the host itself, delete the block just before the cutover.",
        line,
    )
