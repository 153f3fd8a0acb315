"""Converts keepalived's mail settings to `alert`, if keepalived sends mail about its instances.

The readers have entered all of these directives as not needed, and this module corrects that for
those that count. It never refuses an import, because the VIPs work without mail. The lines
`smtp_alert` and `smtp_alert_vrrp` are the switches that turn mail on or off.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence
from typing import Any, NamedTuple

from flip.config.sections.alert import MOST_RECIPIENTS, address_problem, server_problem
from flip.migration.importer.keepalived.ledger import Ledger, quoted
from flip.migration.importer.model import Conversion, Disposition
from flip.migration.importer.syntax import Directive

# The values in the sample files of keepalived, from which many configurations were copied.
_SAMPLE_ADDRESS = re.compile(r"acassen|.*@firewall\.loc", re.IGNORECASE)
_SAMPLE_SERVER = "192.168.200.1"
_SWITCH_VALUES = {"on": True, "true": True, "yes": True, "off": False, "false": False, "no": False}
_SET_ALERT = 'To receive reports of problems, set "alert"; see docs/operations/alerts.md.'


class _HostMail(NamedTuple):
    """The mail directives that count on one host.

    :ivar switches: those that turn mail on for an instance or a sync group.
    :ivar lists: the `notification_email` blocks that have more than samples.
    """

    switches: list[Directive]
    lists: list[Directive]
    server: Directive | None
    sender: Directive | None


def add_alert(ledger: Ledger, conversion: Conversion, files: Iterable[Sequence[Directive]]) -> None:
    """Set `alert` from the top-level directives of each host's file."""
    hosts = [*map(_read, files)]
    sending = [host for host in hosts if host.switches and host.lists and host.server]
    if not sending:
        for host in hosts:
            _explain_silence(ledger, host)
        return
    switches = [switch for host in sending for switch in host.switches]
    server = _server(ledger, [host.server for host in sending if host.server])
    lists = [listing for host in sending for listing in host.lists]
    recipients = _recipients(ledger, lists) if server else []
    if not recipients:
        for switch in switches:
            _unsupported(ledger, switch, f"flip cannot use these mail settings. {_SET_ALERT}")
        return
    alert: dict[str, Any] = {"mail": recipients, "smtp": server}
    if sender := _sender(ledger, [host.sender for host in sending if host.sender]):
        alert["from"] = sender
    conversion.settings["alert"] = alert
    conversion.comments["alert"] = "Where problems are reported; test it with 'flip test-notify'."
    for host in sending:
        if host.server and _endpoint(host.server) == server:
            _converted(ledger, host.server, '"smtp" in "alert"')
    for switch in switches:
        _converted(ledger, switch, '"alert"')
    ledger.difference(
        "mail",
        "flip reports the problems of the whole cluster and their end to all recipients, instead of"
        f" each transition of an instance. Any node may send, so {server} must accept mail from"
        " each of them. After the cutover, run 'flip test-notify' on every host.",
        *switches,
    )


def _read(top: Sequence[Directive]) -> _HostMail:
    defaults = [line for section in _named(top, "global_defs") for line in section.block or ()]
    default = _switch(defaults, "smtp_alert_vrrp") or _switch(defaults, "smtp_alert")
    blocks = _named(top, "vrrp_instance", "vrrp_sync_group")
    switches = [_switch(block.block or (), "smtp_alert") or default for block in blocks]
    lists = _named(defaults, "notification_email")
    return _HostMail(
        switches=[*dict.fromkeys(switch for switch in switches if switch and _state(switch))],
        lists=[listing for listing in lists if any(_listed(listing))],
        server=_setting(defaults, "smtp_server"),
        sender=_setting(defaults, "notification_email_from"),
    )


def _explain_silence(ledger: Ledger, host: _HostMail) -> None:
    """Report mail settings that someone has filled in, but that have no effect."""
    if not host.switches:
        reason = "smtp_alert is not on for any of them"
    elif not host.lists:
        reason = "notification_email has no address, or only those of keepalived's samples"
    else:
        reason = "there is no smtp_server"
    if causes := host.switches or host.lists:
        text = f"keepalived delivers no mail about its instances, because {reason}."
        ledger.action("no mail", f"{text} flip sends none either. {_SET_ALERT}", *causes)


def _server(ledger: Ledger, lines: Sequence[Directive]) -> str | None:
    """Return the first usable mail server, preferably not the sample, and report the others."""
    chosen = None
    for line in sorted(lines, key=lambda line: line.words[1] == _SAMPLE_SERVER):
        server = _endpoint(line)
        if server_problem(server):
            _unsupported(ledger, line, "This is not a valid host and port, so flip ignores it.")
        elif chosen not in (None, server):
            advice = f'All nodes use one mail server, now {chosen}. If that is wrong, edit "alert".'
            _unsupported(ledger, line, advice)
        else:
            chosen = server
            if line.words[1] == _SAMPLE_SERVER:
                text = f"{_SAMPLE_SERVER} is from keepalived's samples. Unless it is yours, correct"
                ledger.action("confirm the mail server", f'{text} "smtp" in "alert".', line)
    return chosen


def _recipients(ledger: Ledger, lists: Sequence[Directive]) -> list[str]:
    """Return the usable addresses of all hosts, and report the others."""
    recipients: dict[str, None] = {}
    for listing in lists:
        for entry, address in _listed(listing):
            if problem := address_problem(address):
                _unsupported(ledger, entry, f"flip omits {quoted(address)}: {problem}.")
            elif len(recipients) == MOST_RECIPIENTS and address not in recipients:
                advice = f"flip mails only the first {MOST_RECIPIENTS} addresses. Use a mail alias."
                _unsupported(ledger, entry, advice)
            else:
                recipients[address] = None
                _converted(ledger, listing, "see its entries")
                _converted(ledger, entry, '"mail" in "alert"')
    return [*recipients]


def _sender(ledger: Ledger, lines: Sequence[Directive]) -> str | None:
    """Return the first usable sender, and report the others."""
    chosen = None
    for line in lines:
        address = _addresses(line.words[1:])[0]
        if _SAMPLE_ADDRESS.fullmatch(address):
            continue
        if problem := address_problem(address):
            _unsupported(ledger, line, f"flip omits {quoted(address)}: {problem}.")
            continue
        # The mail server is known to accept this sender, unlike one that flip would derive.
        chosen = chosen or address
        _converted(ledger, line, f'"from" in "alert": {chosen}')
        if address != chosen:
            ledger.difference("sender of mail", f"All nodes send as {chosen}.", line)
    return chosen


def _listed(listing: Directive) -> Iterator[tuple[Directive, str]]:
    """Yield each address of a `notification_email` that is not a sample, after its line."""
    for entry in listing.block or ():
        for address in _addresses(entry.words):
            if not _SAMPLE_ADDRESS.fullmatch(address):
                yield entry, address


def _addresses(words: Sequence[str]) -> list[str]:
    """Return at least one address for a line, without separators and display names."""
    text = " ".join(words)
    parts = re.findall(r"<[^<>]*>|[^\s,;<>]+", text)
    if "<" in text:  # the other words are names
        parts = [part for part in parts if part.startswith("<") or "@" in part]
    return [part.strip("<>") for part in parts] or [text]


def _endpoint(server: Directive) -> str:
    """Return the value of `smtp` for an `smtp_server` line."""
    _, host, *ports = server.words
    if not ports or ports[0] == "25":
        return host
    return f"[{host}]:{ports[0]}" if ":" in host else f"{host}:{ports[0]}"


def _named(lines: Iterable[Directive], *keywords: str) -> list[Directive]:
    return [line for line in lines if line.keyword in keywords]


def _setting(lines: Iterable[Directive], keyword: str) -> Directive | None:
    """Return the last line that gives a keyword a value."""
    return next((line for line in reversed(_named(lines, keyword)) if line.words[1:]), None)


def _switch(lines: Iterable[Directive], keyword: str) -> Directive | None:
    """Return the last switch with this keyword that keepalived understands."""
    valid = [line for line in _named(lines, keyword) if _state(line) is not None]
    return valid[-1] if valid else None


def _state(switch: Directive) -> bool | None:
    """Return whether a switch is on, or None if keepalived ignores its value."""
    return _SWITCH_VALUES.get(switch.words[1]) if switch.words[1:] else True


# These two use the keyword as the text, to replace the entry that `Ledger.skip` has made.


def _converted(ledger: Ledger, line: Directive, detail: str) -> None:
    ledger.enter(line.location, line.keyword, Disposition.CONVERTED, detail)


def _unsupported(ledger: Ledger, line: Directive, advice: str) -> None:
    ledger.enter(line.location, line.keyword, Disposition.UNSUPPORTED, advice)
