"""The options of ``flip init`` for what a cluster notices and tells, and the settings for them.

They are the health check, the alerts, the dashboard, the type, the cloud and connection draining.
This module only decides which setting a value belongs in; the rules of the file validate it.
"""

from __future__ import annotations

import argparse
import os
import pwd
import re
import shlex
import sys
from collections.abc import Sequence
from getpass import getpass
from ipaddress import ip_address
from pathlib import Path
from typing import Any

from flip.cli.arguments import duration
from flip.cli.installation.alert_secrets import PASSWORD_FILE
from flip.config.sections.checks import host_and_port
from flip.config.sections.cloud import APIS
from flip.config.sections.secret_files import PREFIX
from flip.config.sections.webhook_formats import service_of
from flip.config.settings import PORT
from flip.errors import UnusableOption
lazy from flip.monitoring.alerts.destinations.courier.services import is_native

OPTIONS = (
    "type", "check", "alert", "smtp", "smtp_tls", "smtp_user", "smtp_password_file", "mail_from",
    "alert_proxy", "connection_draining", "dashboard", "cloud",
)  # fmt: skip
DRAINING_TIME = "60s"  # for ``--connection-draining`` without a value
FIRST_UNPRIVILEGED_PORT = 1024
LONGEST_DRAINING = 3600  # seconds
# A failed `verify` restarts the units, so it gives a slow service about 30 s.
VERIFY_TIMING = {"interval": 5000, "timeout": 4000, "fall": 6}

_CHECK_FORMS = "a URL such as http://127.0.0.1/, HOST:PORT, or a program"
_HOST = r"(?:\[[^\]\s]+\]|[\w.-]+)"
_HOST_AND_PORT = re.compile(rf"{_HOST}:\d+")
_URL = re.compile(r"[A-Za-z][\w+.-]*://")
_URL_WITHOUT_SCHEME = re.compile(rf"(?:{_HOST}:\d+|localhost|\d+(?:\.\d+){{3}})/\S*")
_INCOMPLETE_ADDRESS = re.compile(r":?\d+|localhost|\d+(?:\.\d+){3}|[0-9A-Fa-f:]*::[0-9A-Fa-f:]*")
_MAIL = re.compile(r"[^\s/]*@.*|[^/]*<[^<>]*@[^<>]*>")  # with mistakes that validation explains
_QUOTED = re.compile(r"""'[^']*'|"(?:[^"\\]|\\.)*"|\\.""")


def add(parser: argparse.ArgumentParser) -> None:
    """Add the `OPTIONS`."""
    option = parser.add_argument
    option(
        "--type",
        choices=["failover", "shard"],
        help="keep all VIPs on one node, or spread them (default: shard, unless they are on"
        " several interfaces, in a cloud, or move with units)",
    )
    option(
        "--cloud",
        help=f"route the VIPs through the API of {', '.join(APIS)}, or with the program at a path;"
        " put the credentials in cloud.env first",
    )
    option(
        "--take-over",
        action="store_true",
        help="accept a VIP that a host outside the cluster has",
    )
    option(
        "--check",
        action="append",
        metavar="CHECK",
        help="fail over when this fails: an http(s) URL, HOST:PORT, or a program with its"
        " arguments in one pair of quotes; can be repeated",
    )
    option(
        "--alert",
        action="append",
        metavar="DESTINATION",
        help="report problems to a mail address, the URL of a chat, a pager or a webhook (or"
        " file:PATH, which has the URL), or the program at a path; can be repeated",
    )
    option("--alert-proxy", metavar="URL", help="HTTP proxy for the URLs of --alert")
    option("--smtp", metavar="HOST[:PORT]", help="mail server of --alert (default: localhost:25)")
    option(
        "--smtp-tls",
        choices=["starttls", "tls"],
        help="require TLS and a trusted certificate (default: with --smtp-user)",
    )
    option("--smtp-user", metavar="USER", help="log in to the mail server; asks for the password")
    option("--smtp-password-file", metavar="FILE", help="read that password from a file instead")
    option("--mail-from", metavar="ADDRESS", help="sender of the mail (default: flip@HOSTNAME)")
    option(
        "--connection-draining",
        nargs="?",
        const=DRAINING_TIME,
        type=_draining_time,
        metavar="DURATION",
        help=f"let TCP connections finish after a planned move, for {DRAINING_TIME} or this long",
    )
    option(
        "--dashboard",
        nargs="?",
        const="",
        metavar="IP:PORT",
        help="serve the dashboard and metrics on 127.0.0.1:2280, or here",
    )


def extended(settings: dict[str, Any], args: argparse.Namespace) -> dict[str, Any]:
    """Return the settings of a new cluster with those that the `OPTIONS` ask for.

    :raises UnusableOption: an option is malformed, or contradicts a different one.
    """
    top = dict(settings)
    systems = top.pop("cluster")["system"]
    cluster = {"system": {name: _system(system, args) for name, system in systems.items()}}
    return {**top, **_top_settings(args), "cluster": cluster}


def _top_settings(args: argparse.Namespace) -> dict[str, Any]:
    settings: dict[str, Any] = {}
    alert = _alert(args.alert or ())
    mail_options = (
        ("--smtp", "smtp", args.smtp),
        ("--smtp-tls", "smtp_tls", args.smtp_tls),
        ("--smtp-user", "smtp_user", args.smtp_user),
        ("--mail-from", "from", args.mail_from),
    )
    for flag, name, value in mail_options:
        if value is None:
            continue
        if "mail" not in alert:
            raise UnusableOption(f"{flag} needs a recipient; add --alert ops@example.org")
        alert[name] = value
    if args.smtp_user is not None:
        alert["smtp_password_file"] = PASSWORD_FILE
    elif args.smtp_password_file is not None:
        raise UnusableOption("--smtp-password-file needs a user; add --smtp-user USER")
    if args.alert_proxy is not None:
        alert["proxy"] = _unwrapped(args.alert_proxy, "--alert-proxy")
    if alert:
        settings["alert"] = alert
    if args.dashboard is not None:
        settings["http"] = _http(args.dashboard, PORT if args.port is None else args.port)
    return settings


def password(args: argparse.Namespace) -> str:
    """Return the password of ``--smtp-user``; no argument has it, because all users see those.

    :raises UnusableOption: there is none.
    """
    if args.smtp_password_file is not None:
        return _only_line(args.smtp_password_file, "--smtp-password-file")
    is_interactive = sys.stdin is not None and sys.stdin.isatty()
    if is_interactive and (typed := getpass(f"Password of {args.smtp_user}: ")):
        return typed
    raise UnusableOption("--smtp-user needs a password; add --smtp-password-file FILE")


def _unwrapped(option: str, flag: str) -> str:
    """Return an option's value, or the URL in the file that it names."""
    if not option.startswith(PREFIX):
        return option
    url = _only_line(option.removeprefix(PREFIX), flag).strip()
    if not _URL.match(url) or url.startswith(PREFIX):
        raise UnusableOption(f"{flag}: the file must have a URL")
    return url


def _only_line(path: str, flag: str) -> str:
    """Return the secret in a file or a pipe. No error quotes the path, which may be the secret."""
    try:
        (line,) = Path(path).read_text(encoding="utf-8").rstrip("\r\n").splitlines()
    except OSError as error:
        raise UnusableOption(f"{flag}: cannot read the file ({error.strerror})") from None
    except ValueError:
        raise UnusableOption(f"{flag}: the file must have one line of text") from None
    return line


def _system(system: dict[str, Any], args: argparse.Namespace) -> dict[str, Any]:
    checks = [_check(option) for option in args.check or ()]
    if args.cloud is not None:
        system = system | {"type": "failover", "cloud": _cloud(args)}
    if args.unit:
        _refuse_for_units(args)
        # The units run only on the owner, so a `check` would fail on every standby.
        return system | {"verify": checks[0] | VERIFY_TIMING} if checks else system
    added: dict[str, Any] = {}
    if args.type is not None:
        added["type"] = args.type
    if args.connection_draining is not None:
        added["config"] = system.get("config", {}) | {
            "connection_draining": args.connection_draining
        }
    if len(checks) == 1:
        added["check"] = checks[0]
    elif checks:
        added["check"] = [_named(check, number) for number, check in enumerate(checks, 1)]
    return system | added


def _cloud(args: argparse.Namespace) -> str | dict[str, Any]:
    """Return the setting for ``--cloud``. No error quotes it: an argument may be secret."""
    text: str = args.cloud.strip()
    if not args.vip:
        raise UnusableOption("--cloud routes VIPs, but there is no --vip; add one")
    if text.lower() in APIS:
        return text.lower()
    if text.startswith(("/", "./", "../")):
        return {"run": _program(text, "--cloud")}
    raise UnusableOption(
        f"--cloud: expected {', '.join(APIS)}, or the path of a program such as /etc/flip/route"
    )


def _named(check: dict[str, Any], number: int) -> dict[str, Any]:
    kind, *_ = check
    return {"name": f"{kind}{number}", **check}


def _refuse_for_units(args: argparse.Namespace) -> None:
    if args.type == "shard":
        raise UnusableOption("units and their VIPs stay together on one node; omit --type shard")
    if args.connection_draining is not None:
        raise UnusableOption(
            "connections cannot finish on a node that stops its units; omit --connection-draining,"
            " or run the service on every host and omit --unit"
        )
    if len(args.check or ()) > 1:
        raise UnusableOption("with --unit, give --check only once; a program can test more")


def _draining_time(text: str) -> int:
    """Parse a duration into milliseconds."""
    seconds = duration(text)
    has_unit = text[-1].isalpha()  # the file has milliseconds, and other options have seconds
    if not has_unit or not 1 <= seconds <= LONGEST_DRAINING:
        raise argparse.ArgumentTypeError(
            f"expected 1s to 1h with a unit, such as 90s, not {text!r}"
        )
    return round(seconds * 1000)


def _check(option: str) -> dict[str, Any]:
    """Return the check for a value of ``--check``. No error quotes it: it may have a password."""
    text = option.strip()
    if text.lower().startswith(("http://", "https://")):
        return {"http": text}
    if _HOST_AND_PORT.fullmatch(text):
        return {"tcp": text, "expect": ""}  # without an answer, a service that hangs would pass
    if _URL_WITHOUT_SCHEME.fullmatch(text):
        raise UnusableOption("--check: a URL must begin with http:// or https://")
    if not text or _URL.match(text) or _INCOMPLETE_ADDRESS.fullmatch(text):
        raise UnusableOption(f"--check: expected {_CHECK_FORMS}; put an IPv6 address in brackets")
    return {"run": _program(text, "--check")}


def _alert(options: Sequence[str]) -> dict[str, Any]:
    """Return the destinations in the values of ``--alert``. No error quotes one."""
    recipients: list[str] = []
    others: dict[str, Any] = {}
    for option in options:
        setting, value = _destination(_unwrapped(option.strip(), "--alert"))
        if setting == "mail":
            recipients += value
        elif setting == "send":
            others.setdefault(setting, []).append(value)
        elif setting in others:
            kind = "webhook" if setting == "webhook" else "program"
            raise UnusableOption(f"--alert takes only one {kind}, beside mail, chats and pagers")
        else:
            others[setting] = value
    if not recipients:
        return others
    return {"mail": recipients[0] if len(recipients) == 1 else recipients, **others}


def _destination(text: str) -> tuple[str, Any]:
    """Return the setting of `alert` that a destination belongs in, and its value."""
    if _URL.match(text):
        is_http = text.lower().startswith(("http://", "https://"))
        is_webhook = is_http and not service_of(text) and not is_native(text)
        return "webhook" if is_webhook else "send", text
    if _MAIL.fullmatch(text) or _is_user(text):
        return "mail", [address.strip() for address in text.split(",")]
    has_arguments = len(text.split()) > 1
    if text.endswith(".url") and not has_arguments:
        raise UnusableOption(f"--alert: if the URL is in a file, write {PREFIX}PATH")
    if has_arguments or text.startswith(("/", "./", "../")):
        return "run", _program(text, "--alert")
    raise UnusableOption(
        "--alert: expected a mail address such as ops@example.org, a URL that begins with https://"
        " or http://, or the path of a program such as /etc/flip/page"
    )


def _is_user(name: str) -> bool:
    try:
        pwd.getpwnam(name)
    except KeyError, ValueError:
        return False
    return True


def _program(text: str, flag: str) -> list[str]:
    """Split a command line. As a list, even of one item, a program gets no further arguments."""
    try:
        words = [text] if os.path.isfile(text) else shlex.split(text)
    except ValueError as error:
        raise UnusableOption(f"{flag}: the command line is incomplete ({error})") from None
    if len(words) > 1 and re.search(r"[|&;<>$`]", _QUOTED.sub("", text)):
        raise UnusableOption(
            f"{flag}: flip runs a program without a shell; for pipes, variables or redirections,"
            f" write {flag} \"sh -c '...'\", or use a script"
        )
    program, *arguments = words
    # In the file, a relative path would start at the file's directory.
    return [os.path.abspath(program) if "/" in program else program, *arguments]


def _http(listen: str, node_port: int) -> dict[str, Any]:
    """Return the `http` settings for a value of ``--dashboard``."""
    if not listen:
        return {}
    try:
        host, port = host_and_port(listen)
        ip = ip_address(host)
    except ValueError:
        raise UnusableOption("--dashboard: expected IP:PORT, such as 0.0.0.0:2280") from None
    if not (ip.is_loopback or ip.is_unspecified):
        raise UnusableOption(
            f"--dashboard: all hosts get the same file, but only one can have {ip}; use 127.0.0.1,"
            " or 0.0.0.0 to let everyone who reaches the hosts read the dashboard"
        )
    if port < FIRST_UNPRIVILEGED_PORT or port == node_port:
        raise UnusableOption(
            f"--dashboard: flip's service can use neither a port below {FIRST_UNPRIVILEGED_PORT}"
            f" nor the nodes' own port {node_port}; choose a different one, such as 2280"
        )
    return {"listen": listen}
