"""Declarations, validation and parsing of `alert`: the destinations of reports about problems.

No error quotes a value, because the URL of the webhook is a secret, and may be in the wrong place.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path
from urllib.parse import urlsplit

from flip.config.declarations import HOOK, Setting, program, value_of
from flip.config.hosts import is_address
from flip.config.locations import JsonPath, ValidationIssue
from flip.config.sections.addresses import normal
from flip.config.sections.checks import PORTS
from flip.config.sections.secret_files import PREFIX, secret_url, written_problem
from flip.config.validation.partial import PartialDocument, Section
from flip.config.values import Alert

MOST_RECIPIENTS = 10
SMTP_PORT = 25

# A subset of RFC 5321 that needs no quoting in a command or a header, and that no mail server takes
# for an option, a file, a program or a route.
_ATOM = r"[A-Za-z0-9_+'&=#~-]+"
_DOMAIN = r"[A-Za-z0-9_-]{1,63}(?:\.[A-Za-z0-9_-]{1,63})*"
_MAIL_ADDRESS = re.compile(rf"(?!-|[^@]{{65}}|.{{255}}){_ATOM}(?:\.{_ATOM})*(?:@{_DOMAIN})?")
_HOST_NAME = re.compile(rf"(?![0-9.]*$|.{{255}}){_DOMAIN}\.?")
_IPV6 = r"[0-9A-Fa-f]*:[0-9A-Fa-f]*:[0-9A-Fa-f:.]*"
_SERVER = re.compile(rf"(?P<host>{_IPV6}|\[{_IPV6}\]|[\w.-]+)(?::(?P<port>[0-9]{{1,9}}))?")

_ADDRESS_SCHEMA = {"type": "string", "description": "a mail address"}
_SERVER_FORMS = '"HOST" or "HOST:PORT" (an IPv6 address in brackets)'
_URL_FORM = "a URL that begins with `http://` or `https://`"
_PROXY_FORM = '"http://HOST:PORT"'
_OR_FILE = f'or "{PREFIX}PATH"'

ALERT = (
    Setting(
        "mail",
        {
            "anyOf": [
                _ADDRESS_SCHEMA,
                {
                    "type": "array",
                    "items": _ADDRESS_SCHEMA,
                    "minItems": 1,
                    "maxItems": MOST_RECIPIENTS,
                    "description": f"a list of 1 to {MOST_RECIPIENTS} mail addresses",
                },
            ],
            "description": f"a mail address, or a list of up to {MOST_RECIPIENTS}",
        },
        None,
        "The recipients, as plain ASCII addresses such as `ops@example.org` or `root`.",
        "none",
    ),
    Setting(
        "smtp",
        {"type": "string", "description": _SERVER_FORMS},
        f"localhost:{SMTP_PORT}",
        "The mail server. It must accept mail from every node without a login.",
    ),
    Setting(
        "from",
        _ADDRESS_SCHEMA,
        None,
        "The sender of the mail.",
        "derived from each host's name",
    ),
    Setting(
        "webhook",
        {"type": "string", "description": f"{_URL_FORM}, {_OR_FILE}"},
        None,
        "Receives each report as a JSON POST. It can have `user:password@` before the host. flip"
        " treats it as a secret.",
        "none",
    ),
    Setting(
        "proxy",
        {"type": "string", "description": f"{_PROXY_FORM}, {_OR_FILE}"},
        None,
        "The HTTP proxy through which `webhook` is reached. It can have `user:password@` before"
        " the host.",
        "none",
    ),
    Setting(
        "run",
        HOOK,
        None,
        "Runs for each report, which it receives on standard input. If it is missing on a host,"
        " flip only warns.",
        "none",
    ),
)


def alert(top: Section, directory: Path) -> Alert | None:
    """Return the destinations in a validated file in `directory`, or None if it has none."""
    given = top.get("alert")
    if given is None:
        return None
    recipients = (_normal_address(address) for _, address in _recipients(given))
    host, port = _split_server(value_of(ALERT, given, "smtp"))
    urls = {name: secret_url(given[name], directory) for name in _URL_RULES if name in given}
    return Alert(
        mail=tuple(dict.fromkeys(recipients)),
        smtp=(normal(host) if is_address(host) else host.lower(), port),
        sender=given.get("from"),
        webhook=urls.get("webhook"),
        run=program(given, "run"),
        proxy=urls.get("proxy"),
    )


def faults(parts: PartialDocument) -> Iterator[ValidationIssue]:
    """Yield an error for each invalid or missing destination."""
    given = parts.top.get("alert")
    if given is None:
        return
    if not any(path[:1] == ("alert",) for path in parts.lost):
        yield from _omissions(given)
    for path, address in _recipients(given):
        if problem := _recipient_problem(address):
            yield ValidationIssue(path, problem)
    for name, rule in {"smtp": server_problem, "from": address_problem}.items():
        if name in given and (problem := rule(given[name])):
            yield ValidationIssue(("alert", name), problem)
    for name, rule in _URL_RULES.items():
        if name in given and (problem := written_problem(given[name], rule)):
            yield ValidationIssue(("alert", name), problem)


def inline_secrets(alert: Alert) -> list[JsonPath]:
    """Return the settings whose values are secrets. A proxy is one only with a login."""
    inline = {path: url for path, url in alert.urls.items() if isinstance(url, str)}
    return [path for path, url in inline.items() if path != ("alert", "proxy") or "@" in url]


def address_problem(address: str) -> str:
    """Return why a text is not a usable mail address, or "" if it is one."""
    if _MAIL_ADDRESS.fullmatch(address):
        return ""
    expected = 'expected one mail address, such as "ops@example.org"'
    if "://" in address:
        return f'{expected}; a URL belongs in "webhook"'
    if address.lower().startswith("mailto:"):
        return f'{expected}; remove "mailto:"'
    if "<" in address:
        return f"{expected}; write it without a name and angle brackets"
    if address != address.strip():
        return f"{expected}; remove the whitespace around it"
    if not address.isascii():
        return f'{expected}; use only ASCII characters, and the "xn--" form of a domain'
    return expected


def server_problem(server: str) -> str:
    """Return why a text is not a usable value of `smtp`, or "" if it is one."""
    if "@" in server:
        return (
            f"expected {_SERVER_FORMS}, without a user; flip does not log in, so name a relay that"
            ' needs no login, or send the mail with a program in "run"'
        )
    if "://" in server:
        return f'expected {_SERVER_FORMS}, not a URL; write it like "mail.example.org:25"'
    host, port = _split_server(server)
    if not _is_host(host):
        return f'expected {_SERVER_FORMS}, such as "mail.example.org:25"'
    return "" if 1 <= port <= PORTS else f"expected a port from 1 to {PORTS}"


def _omissions(given: Section) -> Iterator[ValidationIssue]:
    if not given:
        message = 'has no destination; add "mail", "webhook" or "run", or remove "alert"'
        yield ValidationIssue(("alert",), message)
    for name in ("smtp", "from"):
        if name in given and "mail" not in given:
            message = 'applies only to mail; add the recipients as "mail", or remove this setting'
            yield ValidationIssue(("alert", name), message)
    if "proxy" in given and "webhook" not in given:
        yield ValidationIssue(("alert", "proxy"), 'applies only to "webhook"; remove this setting')


def _recipients(given: Section) -> list[tuple[JsonPath, str]]:
    """Return each address in `mail` with its path."""
    written = given.get("mail", [])
    if isinstance(written, str):
        return [(("alert", "mail"), written)]
    return [(("alert", "mail", at), address) for at, address in enumerate(written)]


def _recipient_problem(address: str) -> str:
    words = re.findall(r"[^\s,;]+", address)
    if len(words) > 1 and all(map(_MAIL_ADDRESS.fullmatch, words)):
        return 'expected one address per string; write several as a list: ["a@example.org", "root"]'
    return address_problem(address)


def proxy_problem(url: str) -> str:
    """Return why a text is not the URL of a proxy, or "" if it is one."""
    if not re.fullmatch("(?i:http)://[^/?]+:[0-9]+/?", url):
        hint = "; percent-encode the punctuation in a user or password" if "@" in url else ""
        return f'expected {_PROXY_FORM}, such as "http://proxy.example.org:3128"{hint}'
    return url_problem(url)


def url_problem(url: str) -> str:
    """Return why a text is not the URL of a webhook, or "" if it is one."""
    if not url.lower().startswith(("http://", "https://")):
        return f"expected {_URL_FORM}"
    if not re.fullmatch("[!-~]+", url):
        return (
            "the URL has whitespace or a character that is not printable ASCII; remove or"
            ' percent-encode it, and use the "xn--" form of a host name'
        )
    if "#" in url:
        return 'what follows "#" in a URL is never sent; remove it, or write "#" as "%23"'
    if _has_valid_origin(url):
        return ""
    hint = "; percent-encode the punctuation in a user or password" if "@" in url else ""
    return f"expected a valid host (an IPv6 address in brackets) and a port from 1 to {PORTS}{hint}"


_URL_RULES = {"webhook": url_problem, "proxy": proxy_problem}


def _has_valid_origin(url: str) -> bool:
    try:
        parts = urlsplit(url)
        return parts.port != 0 and _is_host(parts.hostname or "")
    except ValueError:
        return False


def _is_host(host: str) -> bool:
    return is_address(host) or _HOST_NAME.fullmatch(host) is not None


def _split_server(server: str) -> tuple[str, int]:
    """Return the host and the port in a value of `smtp`; the host is empty if it is malformed."""
    match = _SERVER.fullmatch(server)
    if match is None:
        return "", SMTP_PORT
    return match["host"].strip("[]"), int(match["port"] or SMTP_PORT)


def _normal_address(address: str) -> str:
    """Return a mail address with its domain in lower case; the case of the rest can matter."""
    mailbox, at_sign, domain = address.partition("@")
    return mailbox + at_sign + domain.lower()
