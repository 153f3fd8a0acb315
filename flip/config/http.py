"""`http`: where programs and people can read a node, its settings and the rules for them."""

from __future__ import annotations

import os
from collections.abc import Iterator
from functools import partial
from ipaddress import ip_address
from pathlib import Path

from flip.config.addresses import normal
from flip.config.checks import PORTS, host_and_port
from flip.config.declarations import PATH, Setting, value_of
from flip.config.locations import ValidationIssue, shown
from flip.config.partial import PartialDocument, Section
from flip.config.values import Http, Tls

HTTP = (
    Setting(
        "listen",
        {
            "type": "string",
            "pattern": r"^(\[[0-9A-Fa-f:.]+\]|[0-9.]+):[0-9]{1,5}$",
            "maxLength": 60,
            "description": '"address:port", an IPv6 address in brackets',
        },
        "127.0.0.1:2280",
        "Where to listen. Whoever reaches it can read what `flip status` tells: beyond this host"
        " let only those reach it who may.",
    ),
    Setting(
        "names",
        {
            "type": "array",
            "items": {
                "type": "string",
                "pattern": r"^[0-9A-Za-z._-]{1,253}$",
                "description": "a host name",
            },
            "uniqueItems": True,
            "description": "a list of host names, each once",
        },
        (),
        "By which it can be asked, beside addresses, `localhost` and the id of this server. Another"
        " name is refused: a web page could have made a browser take it for this host.",
        "`[]`",
    ),
    Setting(
        "certificate",
        PATH,
        None,
        "A PEM file with the certificate of this server, and those between it and its authority:"
        " then it is read over https. That needs pyOpenSSL: `pip install pyOpenSSL`. `{id}` stands"
        " for the node's id, and relative paths start at the directory of the configuration file.",
        "none: http",
    ),
    Setting("private_key", PATH, None, "A PEM file with its key.", "that of `certificate`"),
    Setting(
        "clients",
        PATH,
        None,
        "A PEM file with the authorities of those who may read: nobody else can without a"
        " certificate of theirs.",
        "everybody may",
    ),
)


def http(top: Section, id: str, base: Path) -> Http | None:
    """Where the node of a file that passed every rule is read; None: nowhere.

    :param id: the node's.
    :param base: the directory of the file.
    """
    given = top.get("http")
    if given is None:
        return None
    value = partial(value_of, HTTP, given)
    host, port = host_and_port(value("listen"))
    names = tuple(name.lower() for name in value("names"))
    certificate, key, clients = (
        Path(os.path.normpath(base / given[name].replace("{id}", id))) if name in given else None
        for name in ("certificate", "private_key", "clients")
    )
    if certificate is None:
        return Http(normal(host), port, names)
    return Http(normal(host), port, names, Tls(certificate, key or certificate, clients))


def faults(parts: PartialDocument) -> Iterator[ValidationIssue]:
    """Everything in which the place to listen is none, or not as safe as it is meant to be."""
    given = parts.top.get("http", {})
    for name in ("private_key", "clients"):
        if name in given and "certificate" not in given:
            yield ValidationIssue(("http", name), "it needs a `certificate` of this server, too")
    listen = given.get("listen")
    if listen is None:
        return
    path, (host, port) = ("http", "listen"), host_and_port(listen)
    if not 1 <= port <= PORTS:
        yield ValidationIssue(path, f"expected a port from 1 to {PORTS}, not {shown(listen)}")
    try:
        ip_address(host)
    except ValueError:
        yield ValidationIssue(path, f"{shown(host)} is no address")
