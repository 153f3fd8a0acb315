"""Entry points that load and validate a configuration file, finding all errors at once.

A file is parsed, checked against the JSON schema, and stripped of its invalid values. The rules of
each section then run on what remains. Only a file without errors is built into a `Config` and
examined for warnings.
"""

from __future__ import annotations

import dataclasses
import json
import os
import socket
import sys
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from heapq import nsmallest
from pathlib import Path
from typing import Any

from flip.base.abbreviation import LISTED
from flip.base.container import Remedy
from flip.config import build
from flip.config.changes.disclosure import public_path, quoted
from flip.config.identity import NoMatchingServer, UnidentifiedHost, identify
from flip.config.locations import JsonPath, ValidationIssue, shown, suggestion
from flip.config.lost_address import lost_address_advice
from flip.config.parsing.document import Document, UnparsableDocument, read
from flip.config.paths import Paths
from flip.config.schema import faults
from flip.config.sections import (
    address_provider,
    addresses,
    alert,
    check_rules,
    cloud,
    exclusive,
    http,
    keepalived_notify,
    key_file,
    per_server,
    points,
    units,
    witness,
)
from flip.config.settings import PORT, SCHEMA_LINK
from flip.config.unvalidated import servers_of
from flip.config.validation import rules
from flip.config.validation.partial import PartialDocument, usable
from flip.config.validation.unsafe_rules import unsafe_setups
from flip.config.validation.warnings import Host, warnings
from flip.config.values import Config, Problem
from flip.errors import ConfigError, InvalidDocument

INTERFACES = "/proc/sys/net/ipv4/conf"
MOUNTS = "/proc/self/mounts"
MIB = 1024 * 1024


def load(
    path: Path | str, *, id: str | None = None, environ: Mapping[str, str] = os.environ
) -> Config:
    """Read and validate a configuration file.

    :param id: this node's server ID; defaults to FLIP_ID, then to the file's `id`, then to the
        server that matches this host.
    :raises ConfigError: with the first errors, and the number of the others.
    """
    return from_document(path, read_document(path), id, environ)


def load_cluster(
    path: Path | str,
    *,
    id: str | None = None,
    environ: Mapping[str, str] = os.environ,
    most: int | None = None,
    allow_join_file: bool = False,
    descriptor: int | None = None,
) -> tuple[Config, Mapping[str, Any]]:
    """Load a configuration file for a caller that needs only the cluster-wide settings.

    :param id: the server ID to load the file as; defaults to the first server.
    :param most: the size limit in bytes, measured as compact JSON.
    :param allow_join_file: accept a file without a `cluster` section.
    :param descriptor: see `read_document`.
    :returns: the configuration and its JSON value, because `path` may be a pipe that can be read
        only once.
    :raises ConfigError: as with `load`, or if the file has no `cluster` section.
    """
    document = read_document(path, descriptor)
    if most is not None:
        _check_size(path, document.value, most)
    first = next(iter(servers_of(document.value)), None)
    config = from_document(path, document, id or first, environ, needs_socket=False)
    if not allow_join_file:
        refuse_join_file(path, config)
    return config, document.value


def refuse_join_file(path: Path | str, config: Config) -> None:
    """Raise `ConfigError` if `config` comes from a file without a `cluster` section."""
    if config.joining:
        message = (
            "missing, so this file can only be used to join a cluster; once its node has joined,"
            " 'flip config --save' completes it"
        )
        raise ConfigError(str(path), (Problem("cluster", message),))


def _check_size(path: Path | str, value: Any, most: int) -> None:
    text = json.dumps(value, ensure_ascii=False, separators=(",", ":"))
    size = len(text.encode(errors="replace"))
    if size > most:
        message = (
            f"too large: {size / MIB:.1f} MiB as compact JSON; the limit is {most / MIB:.0f} MiB"
        )
        raise ConfigError(str(path), (Problem("", message),))


def assemble(
    path: Path | str,
    value: Mapping[str, Any],
    *,
    id: str | None,
    environ: Mapping[str, str] = os.environ,
    needs_socket: bool = True,
) -> Config:
    """Validate `value` as if it were the content of the file at `path`, and return the result.

    :param needs_socket: see `Paths`.
    :raises ConfigError: as with `load`.
    """
    document = Document(dict(value), ())
    return from_document(path, document, id, environ, needs_socket=needs_socket)


def read_document(path: Path | str, descriptor: int | None = None) -> Document:
    """Read a configuration file like `read_settings`, and also its key file."""
    return key_file.with_key(read_settings(path, descriptor), Path(os.path.abspath(path)).parent)


def read_settings(path: Path | str, descriptor: int | None = None) -> Document:
    """Read a configuration file, without validating the settings.

    The default `port` is made explicit, so that it is part of any revision made from the file.
    A valid `$schema` is dropped, so that it cannot reach a revision, or a file that flip writes.

    :param descriptor: an open file to read instead, as if it were at `path`.
    :raises ConfigError: the file cannot be read, or is not a JSON object.
    """
    try:
        document = read(os.fspath(path) if descriptor is None else descriptor)
        if not isinstance(document.value, dict):
            description = quoted((), document.value)
            if isinstance(document.value, str) and "{" in document.value:
                description = (
                    'a string that contains one; remove the outer quotes and unescape each \\"'
                )
            raise UnparsableDocument(Problem("", f"expected an object, {{...}}, not {description}"))
    except UnparsableDocument as error:
        raise InvalidDocument(str(path), (error.problem,)) from None
    if isinstance(document.value.get(SCHEMA_LINK.name), str):
        del document.value[SCHEMA_LINK.name]
    for server in servers_of(document.value).values():
        if isinstance(server, dict):
            server.setdefault("port", PORT)
    return document


def from_document(
    path: Path | str,
    document: Document,
    id: str | None,
    environ: Mapping[str, str] = os.environ,
    *,
    needs_socket: bool = True,
) -> Config:
    """Validate a document and return its configuration.

    :param needs_socket: see `Paths`.
    :raises ConfigError: as with `load`.
    """
    (config,) = for_servers(path, document, [id], environ, needs_socket=needs_socket)
    return config


def for_servers(
    path: Path | str,
    document: Document,
    ids: Iterable[str | None],
    environ: Mapping[str, str] = os.environ,
    *,
    needs_socket: bool = True,
    host: Host | None = None,
) -> Iterator[Config]:
    """Like `from_document` for each of `ids`, but apply the rules that ignore the ID only once.

    :param host: the host for which to warn; by default, this one.
    """
    value = document.value
    common = [*document.faults, *faults(value)]  # the parser's and the schema's
    parts = usable(value, common)
    # The order matters only for two errors in one value; `_report` has the first.
    for module in (
        rules,
        per_server,
        points,
        exclusive,
        check_rules,
        address_provider,
        cloud,
        units,
        witness,
        http,
        alert,
        keepalived_notify,
    ):
        common += module.faults(parts)
    file = Path(os.path.abspath(path))
    for id in ids:
        errors = [*common]
        me = _own_id(parts, id, environ, errors)
        errors += addresses.faults(parts, me)
        paths = Paths(parts.top, me, file.parent, environ, os.geteuid(), needs_socket=needs_socket)
        errors += paths.faults
        if me is None or errors:
            raise _report(path, value, errors)
        yield with_warnings(build.config(parts, me, file, paths), document, host)


def with_warnings(config: Config, document: Document, host: Host | None = None) -> Config:
    """Return a valid document's configuration with a host's warnings and its unsafe set-ups."""
    parts = PartialDocument(document.value)
    found = warnings(config, host or _this_host(), parts)
    return dataclasses.replace(config, warnings=found, unsafe=unsafe_setups(config, parts))


def _this_host() -> Host:
    interfaces = [name for _, name in socket.if_nameindex()]
    return Host(
        interfaces=interfaces,
        encoding=sys.getfilesystemencoding(),
        mounts=host_mounts(),
        promoting=_promoting(interfaces),
    )


def _promoting(interfaces: Iterable[str]) -> list[str]:
    """Return the interfaces, including "all", on which `promote_secondaries` is on."""
    names = []
    for name in ("all", *interfaces):
        with suppress(OSError):
            if Path(INTERFACES, name, "promote_secondaries").read_bytes().strip() != b"0":
                names.append(name)
    return names


def host_mounts() -> dict[str, str]:
    """Return the file system type by mount point; empty if there is no Linux-style /proc."""
    try:
        lines = Path(MOUNTS).read_text(errors="replace").splitlines()
    except OSError:
        return {}
    return {place: kind for _, place, kind, *_ in map(str.split, lines)}


def _report(
    path: Path | str, value: dict[str, Any], faults: Iterable[ValidationIssue]
) -> InvalidDocument:
    """Return the errors in file order, keeping only the first for each unusable value."""
    distinct: dict[tuple[JsonPath, str], ValidationIssue] = {}
    refused: set[JsonPath] = set()
    for fault in faults:
        if fault.path not in refused:
            distinct.setdefault((fault.path, fault.message), fault)
        if not fault.usable:
            refused.add(fault.path)
    order = _Order(value)
    first = nsmallest(LISTED, distinct.values(), key=lambda fault: order.position(fault.path))
    problems = (fault._replace(path=public_path(fault.path)).problem for fault in first)
    return InvalidDocument(str(path), tuple(dict.fromkeys(problems)), len(distinct) - len(first))


class _Order:
    """Sort keys that put JSON paths in file order."""

    def __init__(self, root: Any) -> None:
        self._root = root
        self._names: dict[int, dict[str, int]] = {}  # indexed by the object's `id()`

    def position(self, path: JsonPath) -> tuple[int, ...]:
        """Return the sort key of a path; a missing key sorts after its existing siblings."""
        value = self._root
        position = []
        for step in path:
            if isinstance(value, dict) and step in value:
                if id(value) not in self._names:
                    self._names[id(value)] = {name: at for at, name in enumerate(value)}
                position.append(self._names[id(value)][str(step)])
            elif isinstance(value, list) and isinstance(step, int):
                position.append(step)
            else:
                position.append(sys.maxsize)
                break
            value = value[step]
        return tuple(position)


def _own_id(
    parts: PartialDocument,
    id: str | None,
    environ: Mapping[str, str],
    faults: list[ValidationIssue],
) -> str | None:
    """Return this node's ID from --id, FLIP_ID, the file or the host; None if there is none.

    :param faults: receives the error if the ID is unknown or cannot be determined.
    """
    servers = parts.servers
    for candidate, source in (
        (id, "--id"),
        (environ.get("FLIP_ID") or None, "FLIP_ID"),
        (parts.top.get("id"), "the file"),
    ):
        if candidate is None:
            continue
        if candidate in servers:
            return candidate
        if servers:  # otherwise the schema has reported that they are missing
            hint = suggestion(candidate, servers)
            message = f"unknown server {shown(candidate)} (from {source}){hint}"
            faults.append(ValidationIssue(("id",), message))
        return None
    try:
        return identify(servers)
    except UnidentifiedHost as error:
        message = f"missing, and {error}; specify the server ID here, with --id or in FLIP_ID"
        message += str(Remedy.HOST_NETWORK)
        if isinstance(error, NoMatchingServer):
            advice = lost_address_advice(len(servers))
            message += f". This host may also have lost its address. {advice}"
        faults.append(ValidationIssue(("id",), message.removesuffix(".")))
        return None
