"""Declarations, validation and parsing of `alert`: the destinations of reports about problems.

No error quotes a value, because each URL is a secret, and may be in the wrong place.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from itertools import permutations
from pathlib import Path
from urllib.parse import urlsplit

from flip.config.declarations import HOOK, Setting, program
from flip.config.hosts import is_address
from flip.config.locations import JsonPath, ValidationIssue
from flip.config.sections.addresses import normal
from flip.config.sections.checks import PORTS
from flip.config.sections.secret_files import (
    PREFIX,
    path_problem,
    secret_url,
    urls_of,
    written_problem,
)
from flip.config.validation.partial import PartialDocument, Section
from flip.config.values import Alert, SecretFile

MOST_RECIPIENTS = 10
MOST_SERVICES = 4
SMTP_PORT = 25
SUBMISSION_PORT = 587
TLS_PORT = 465
SERVICE_NAMES = "Slack, Teams, Discord, Google Chat, Telegram, ntfy or PagerDuty"
# Apprise's schemes for them. It also recognises some of their own URLs, which begin with https.
SERVICE_SCHEMES = (
    "slack", "workflow", "workflows", "discord", "gchat", "tgram", "telegram", "ntfy", "ntfys",
    "pagerduty",
)  # fmt: skip
# What an operator may try in `alert`, also after "smtp_", and what to do instead.
ADVICE = {
    **dict.fromkeys(("host", "server", "port"), 'write "smtp": "HOST:PORT"'),
    **dict.fromkeys(("user", "username", "login"), 'the mail server\'s login is "smtp_user"'),
    **dict.fromkeys(
        ("password", "pass", "passwd", "password_file"),
        'put the password into a file on each host, and name that in "smtp_password_file"',
    ),
    **dict.fromkeys(("starttls", "tls", "ssl"), 'write "smtp_tls": "starttls", or "tls"'),
    **dict.fromkeys(
        ("slack", "teams", "discord", "telegram", "ntfy", "pagerduty"), 'put its URL into "send"'
    ),
}

# A subset of RFC 5321 that needs no quoting in a command or a header, and that no mail server takes
# for an option, a file, a program or a route.
_ATOM = r"[A-Za-z0-9_+'&=#~-]+"
_DOMAIN = r"[A-Za-z0-9_-]{1,63}(?:\.[A-Za-z0-9_-]{1,63})*"
_MAIL_ADDRESS = re.compile(rf"(?!-|[^@]{{65}}|.{{255}}){_ATOM}(?:\.{_ATOM})*(?:@{_DOMAIN})?")
_HOST_NAME = re.compile(rf"(?![0-9.]*$|.{{255}}){_DOMAIN}\.?")
_IPV6 = r"[0-9A-Fa-f]*:[0-9A-Fa-f]*:[0-9A-Fa-f:.]*"
_SERVER = re.compile(rf"(?P<host>{_IPV6}|\[{_IPV6}\]|[\w.-]+)(?::(?P<port>[0-9]{{1,9}}))?")

_ADDRESS_SCHEMA = {"type": "string", "description": "a mail address"}
_SERVICE_SCHEMA = {"type": "string", "description": f'a URL, or "{PREFIX}PATH"'}
_SERVER_FORMS = '"HOST" or "HOST:PORT" (an IPv6 address in brackets)'
_URL_FORM = "a URL that begins with `http://` or `https://`"
_PROXY_FORM = '"http://HOST:PORT"'
_NOT_PRINTABLE = (
    "the URL has whitespace or a character that is not printable ASCII; remove or percent-encode"
    ' it, and use the "xn--" form of a host name'
)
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
        f'The mail server. Without a port, flip uses {TLS_PORT} if `smtp_tls` is `"tls"`, otherwise'
        f" {SUBMISSION_PORT} with `smtp_user`, and {SMTP_PORT} without.",
    ),
    Setting(
        "smtp_tls",
        {"enum": ["starttls", "tls"], "description": '"starttls" or "tls"'},
        None,
        "Requires STARTTLS, or TLS from the first byte. The server's certificate must be trusted,"
        " and have the name in `smtp`.",
        f'plain text; with `smtp_user`, `"starttls"`, or `"tls"` on port {TLS_PORT}',
    ),
    Setting(
        "smtp_user",
        {"type": "string", "description": "a user name"},
        None,
        "The login at the mail server. It needs `smtp_password_file`.",
        "none",
    ),
    Setting(
        "smtp_password_file",
        {"type": "string", "description": "a path"},
        None,
        "The file on each host that has the password, relative to the configuration file.",
        "none",
    ),
    Setting(
        "from",
        _ADDRESS_SCHEMA,
        None,
        "The sender of the mail.",
        "`smtp_user` if that is a mail address, or else derived from each host's name",
    ),
    Setting(
        "send",
        {
            "anyOf": [
                _SERVICE_SCHEMA,
                {
                    "type": "array",
                    "items": _SERVICE_SCHEMA,
                    "minItems": 1,
                    "maxItems": MOST_SERVICES,
                    "uniqueItems": True,
                    "description": f"a list of 1 to {MOST_SERVICES} URLs",
                },
            ],
            "description": f'a URL or "{PREFIX}PATH", or a list of up to {MOST_SERVICES}',
        },
        None,
        f"[Chats and pagers](../operations/alerts.md#chats-and-pagers): {SERVICE_NAMES}. flip"
        " treats each URL as a secret.",
        "none",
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
        "The HTTP proxy through which `send` and `webhook` are reached. It can have"
        " `user:password@` before the host.",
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
    recipients = (_normal_address(address) for _, address in _listed(given, "mail"))
    host, port = _split_server(given.get("smtp", "localhost"), _default_port(given))
    login_tls = "tls" if port == TLS_PORT else "starttls"
    password = given.get("smtp_password_file")
    named = given.keys() & {"webhook", "proxy"}
    urls = {name: secret_url(given[name], directory) for name in named}
    return Alert(
        mail=tuple(dict.fromkeys(recipients)),
        smtp=(normal(host) if is_address(host) else host.lower(), port),
        sender=given.get("from"),
        webhook=urls.get("webhook"),
        run=program(given, "run"),
        proxy=urls.get("proxy"),
        smtp_tls=given.get("smtp_tls", login_tls if "smtp_user" in given else None),
        smtp_user=given.get("smtp_user"),
        smtp_password_file=password and SecretFile(password, directory / password),
        send=tuple(secret_url(url, directory) for _, url in _listed(given, "send")),
    )


def _default_port(given: Section) -> int:
    if given.get("smtp_tls") == "tls":
        return TLS_PORT
    return SUBMISSION_PORT if "smtp_user" in given else SMTP_PORT


def faults(parts: PartialDocument) -> Iterator[ValidationIssue]:
    """Yield an error for each invalid or missing destination."""
    given = parts.top.get("alert")
    if given is None:
        return
    if not any(path[:1] == ("alert",) for path in parts.lost):
        yield from _omissions(given)
    for path, problem in _problems(given):
        if problem:
            yield ValidationIssue(path, problem)


def _problems(given: Section) -> Iterator[tuple[JsonPath, str]]:
    """Yield the path of each string, with why it is invalid, or with ""."""
    for path, address in _listed(given, "mail"):
        yield path, _recipient_problem(address)
    for name, rule in _MAIL_RULES.items():
        for path, text in _listed(given, name):
            yield path, rule(text)
    for name, rule in URL_RULES.items():
        for path, url in _listed(given, name):
            yield path, written_problem(url, rule)


def inline_secrets(alert: Alert) -> list[JsonPath]:
    """Return the settings whose values are secrets. A proxy is one only with a login."""
    inline = {path: url for path, url in urls_of(alert).items() if isinstance(url, str)}
    return [path for path, url in inline.items() if path != ("alert", "proxy") or "@" in url]


def relay_mailboxes(alert: Alert) -> list[str]:
    """Return the recipients that look local, but are mailboxes on a remote mail server."""
    server = alert.smtp[0]
    if re.fullmatch(r"localhost(\.localdomain)?\.?|127(\.\d+){3}|::1", server):
        return []
    return [name for name in alert.mail if name.partition("@")[2] in ("", "localhost")]


def lacks_tls(alert: Alert) -> bool:
    """Return whether flip would wait for a greeting on the port that expects TLS first."""
    return alert.smtp[1] == TLS_PORT and alert.smtp_tls != "tls"


def address_problem(address: str) -> str:
    """Return why a text is not a usable mail address, or "" if it is one."""
    if _MAIL_ADDRESS.fullmatch(address):
        return ""
    expected = 'expected one mail address, such as "ops@example.org"'
    if "://" in address:
        return f'{expected}; a URL belongs in "send" or "webhook"'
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
        return f'expected {_SERVER_FORMS}; a login is "smtp_user" and "smtp_password_file"'
    if "://" in server:
        return (
            f'expected {_SERVER_FORMS}, not a URL; write it like "mail.example.org:25", and choose'
            ' TLS with "smtp_tls"'
        )
    host, port = _split_server(server, SMTP_PORT)
    if not _is_host(host):
        return f'expected {_SERVER_FORMS}, such as "mail.example.org:25"'
    return "" if 1 <= port <= PORTS else f"expected a port from 1 to {PORTS}"


def service_problem(url: str) -> str:
    """Return why a text cannot be a URL of `send`, or "". Only Apprise can validate the rest."""
    scheme, separator, _ = url.lower().partition("://")
    if not separator or scheme not in (*SERVICE_SCHEMES, "https"):
        return (
            f'expected a URL of {SERVICE_NAMES}; a different service needs "webhook" or "run". See'
            " 'flip explain operations/alerts'"
        )
    return "" if re.fullmatch("[!-~]+", url) else _NOT_PRINTABLE


def _user_problem(user: str) -> str:
    is_valid = user.isprintable() and re.fullmatch(r"[^\s:]{1,255}", user)
    return "" if is_valid else "expected a user name, without a password or whitespace"


def _omissions(given: Section) -> Iterator[ValidationIssue]:
    if not given:
        message = 'has no destination; add "mail", "send", "webhook" or "run", or remove "alert"'
        yield ValidationIssue(("alert",), message)
    for name in (*_MAIL_RULES, "smtp_tls"):
        if name in given and "mail" not in given:
            message = 'applies only to mail; add the recipients as "mail", or remove this setting'
            yield ValidationIssue(("alert", name), message)
    for name, other in permutations(("smtp_user", "smtp_password_file")):
        if name in given and other not in given:
            yield ValidationIssue(("alert", name), f'a login also needs "{other}"')
    if "proxy" in given and given.keys().isdisjoint(("send", "webhook")):
        message = 'applies only to "send" and "webhook"; remove this setting'
        yield ValidationIssue(("alert", "proxy"), message)


def _listed(given: Section, name: str) -> list[tuple[JsonPath, str]]:
    """Return each item of a setting that is a string or a list, with its path."""
    written = given.get(name, [])
    if isinstance(written, str):
        return [(("alert", name), written)]
    return [(("alert", name, at), item) for at, item in enumerate(written)]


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
        is_service = url.lower().partition("://")[0] in SERVICE_SCHEMES
        return f"expected {_URL_FORM}" + ('; this one belongs in "send"' if is_service else "")
    if not re.fullmatch("[!-~]+", url):
        return _NOT_PRINTABLE
    if "#" in url:
        return 'what follows "#" in a URL is never sent; remove it, or write "#" as "%23"'
    if _has_valid_origin(url):
        return ""
    hint = "; percent-encode the punctuation in a user or password" if "@" in url else ""
    return f"expected a valid host (an IPv6 address in brackets) and a port from 1 to {PORTS}{hint}"


_MAIL_RULES = {
    "smtp": server_problem,
    "smtp_user": _user_problem,
    "smtp_password_file": path_problem,
    "from": address_problem,
}
URL_RULES = {"send": service_problem, "webhook": url_problem, "proxy": proxy_problem}


def _has_valid_origin(url: str) -> bool:
    try:
        parts = urlsplit(url)
        return parts.port != 0 and _is_host(parts.hostname or "")
    except ValueError:
        return False


def _is_host(host: str) -> bool:
    return is_address(host) or _HOST_NAME.fullmatch(host) is not None


def _split_server(server: str, default_port: int) -> tuple[str, int]:
    """Return the host and the port in a value of `smtp`; the host is empty if it is malformed."""
    match = _SERVER.fullmatch(server)
    if match is None:
        return "", default_port
    return match["host"].strip("[]"), int(match["port"] or default_port)


def _normal_address(address: str) -> str:
    """Return a mail address with its domain in lower case; the case of the rest can matter."""
    mailbox, at_sign, domain = address.partition("@")
    return mailbox + at_sign + domain.lower()
