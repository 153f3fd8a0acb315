"""Declarations, validation and parsing of the `http` settings (the read-only HTTP API)."""

from __future__ import annotations

import os
from collections.abc import Iterator
from functools import partial
from ipaddress import ip_address
from pathlib import Path

from flip.config.declarations import PATH, Setting, value_of
from flip.config.locations import ValidationIssue, shown
from flip.config.sections.addresses import normal
from flip.config.sections.checks import PORTS, host_and_port
from flip.config.validation.partial import PartialDocument, Section
from flip.config.values import Http, Tls

HTTP = (
    Setting(
        "listen",
        {
            "type": "string",
            "pattern": r"^(\[[0-9A-Fa-f:.]+\]|[0-9.]+):[0-9]{1,5}$",
            "maxLength": 60,
            "description": '"address:port" (an IPv6 address in brackets)',
        },
        "127.0.0.1:2280",
        "Where the API listens.",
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
            "description": "a list of unique host names",
        },
        (),
        "Additional host names under which clients may reach the API. flip compares them with"
        " the `Host` header.",
        "`[]`",
    ),
    Setting(
        "certificate",
        PATH,
        None,
        "The PEM certificate chain. `{id}` expands to the node's ID.",
        "none (plain HTTP)",
    ),
    Setting(
        "private_key",
        PATH,
        None,
        "The PEM private key.",
        "the `certificate` file",
    ),
    Setting(
        "clients",
        PATH,
        None,
        "A PEM file with certificate authorities. Every client must then present a certificate"
        " from one of them.",
        "none (no client authentication)",
    ),
)


def http(top: Section, id: str, base: Path) -> Http | None:
    """Return the HTTP settings of a validated file, or None if the HTTP API is disabled.

    :param id: the node's ID, which replaces ``{id}`` in paths.
    :param base: the directory of the configuration file.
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
    """Yield an error for an invalid listen address or incomplete TLS settings."""
    given = parts.top.get("http", {})
    for name in ("private_key", "clients"):
        if name in given and "certificate" not in given:
            yield ValidationIssue(("http", name), "requires `certificate` to be set as well")
    listen = given.get("listen")
    if listen is None:
        return
    path = ("http", "listen")
    host, port = host_and_port(listen)
    if not 1 <= port <= PORTS:
        yield ValidationIssue(path, f"expected a port from 1 to {PORTS}, not {shown(listen)}")
    try:
        ip_address(host)
    except ValueError:
        yield ValidationIssue(path, f"{shown(host)} is not a valid IP address")
