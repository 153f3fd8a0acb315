"""From a file to a `Config`, or to a report of everything that is wrong with it."""

from __future__ import annotations

import dataclasses
import json
import os
import socket
import sys
from collections.abc import Iterable, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

from flip.config import (
    address_provider,
    addresses,
    build,
    checks,
    exclusive,
    http,
    key_file,
    points,
    rules,
    schema,
    witness,
)
from flip.config.document import Document, UnparsableDocument, read
from flip.config.locations import JsonPath, ValidationIssue, is_text, meant, shown
from flip.config.partial import PartialDocument, usable
from flip.config.paths import Paths
from flip.config.values import Config, Problem
from flip.config.warnings import Host, warnings
from flip.errors import ConfigError

INTERFACES = "/proc/sys/net/ipv4/conf"
MOUNTS = "/proc/self/mounts"
OWNERS_ONLY = 0o600  # the mode of what is no file of its own
MIB = 1024 * 1024


def load(
    path: Path | str, *, id: str | None = None, environ: Mapping[str, str] = os.environ
) -> Config:
    """Read and check a configuration file.

    :param id: which of its servers this node is; else FLIP_ID, else the file says.
    :raises ConfigError: with every problem that was found.
    """
    return load_file(path, id=id, environ=environ)[0]


def load_file(
    path: Path | str, *, id: str | None = None, environ: Mapping[str, str] = os.environ
) -> tuple[Config, Mapping[str, Any]]:
    """The same, and the file's JSON.

    :raises ConfigError: as with `load`.
    """
    document = read_document(path)
    return from_document(path, document, id, environ), document.value


def load_cluster(
    path: Path | str,
    *,
    id: str | None = None,
    environ: Mapping[str, str] = os.environ,
    most: int | None = None,
) -> tuple[Config, Mapping[str, Any]]:
    """The same for whom it does not matter which of the servers this is.

    :param id: which one it is all the same; else any.
    :param most: bytes that it may have, written as short as possible.
    :returns: the configuration, and the file's JSON: what is read may be a pipe, which tells
        it only once.
    :raises ConfigError: as with `load`; or it does not say what the cluster holds.
    """
    document = read_document(path)
    if most is not None:
        _check_size(path, document.value, most)
    servers = document.value.get("servers")
    first = next(iter(servers), None) if isinstance(servers, dict) else None
    config = from_document(path, document, id or first, environ)
    if config.joining:
        message = (
            "missing, for this file only lets a server join; 'flip config' on one that runs prints"
            " what is in force"
        )
        raise ConfigError(str(path), (Problem("cluster", message),))
    return config, document.value


def _check_size(path: Path | str, value: Any, most: int) -> None:
    text = json.dumps(value, ensure_ascii=False, separators=(",", ":"))
    size = len(text.encode(errors="replace"))
    if size > most:
        message = f"it has {size / MIB:.1f} MiB without blanks, and {most / MIB:.0f} are the limit"
        raise ConfigError(str(path), (Problem("", message),))


def assemble(
    path: Path | str,
    value: Mapping[str, Any],
    *,
    id: str,
    environ: Mapping[str, str] = os.environ,
) -> Config:
    """What the file would be if it said this.

    :raises ConfigError: as with `load`.
    """
    return from_document(path, Document(dict(value), (), OWNERS_ONLY), id, environ)


def read_document(path: Path | str) -> Document:
    """Read a configuration file and its key file, without validating the settings.

    :raises ConfigError: the file cannot be read, or is not a JSON object.
    """
    try:
        document = read(os.fspath(path))
        if not isinstance(document.value, dict):
            found = shown(document.value)
            if isinstance(document.value, str) and "{" in document.value:  # with the key in it
                found = 'an object in a text; take away its quotes, and each \\ before a "'
            raise UnparsableDocument(Problem("", f"expected an object, {{...}}, not {found}"))
    except UnparsableDocument as error:
        raise ConfigError(str(path), (error.problem,)) from None
    return key_file.with_key(document, Path(os.path.abspath(path)).parent)


def locate(
    path: Path | str, document: Document, id: str | None, environ: Mapping[str, str] = os.environ
) -> tuple[str, Paths] | None:
    """Return a node's ID and paths, whatever is wrong with the other settings.

    Returns None if the ID is not given, or one of the paths is invalid.
    """
    value = document.value
    me = id or environ.get("FLIP_ID") or value.get("id")
    settings = {name: value[name] for name in ("state_dir", "control") if name in value}
    if not all(_is_path(one) for one in (me, *settings.values())):
        return None
    paths = Paths(settings, str(me), Path(os.path.abspath(path)).parent, environ, os.geteuid())
    return None if paths.faults else (str(me), paths)


def _is_path(value: object) -> bool:
    return isinstance(value, str) and value != "" and "\0" not in value and is_text(value)


def from_document(
    path: Path | str, document: Document, id: str | None, environ: Mapping[str, str] = os.environ
) -> Config:
    """Validate a document and return its configuration.

    :raises ConfigError: as with `load`.
    """
    value = document.value
    faults = [*document.faults, *schema.faults(value)]
    parts = usable(value, faults)
    me = _own_id(parts, id, environ, faults)
    for module in (rules, points, exclusive, checks, address_provider, witness, http):
        faults += module.faults(parts)
    faults += addresses.faults(parts, me)
    file = Path(os.path.abspath(path))
    paths = Paths(parts.top, me, file.parent, environ, os.geteuid())
    faults += paths.faults
    if me is None or faults:
        raise ConfigError(str(path), _problems(value, faults))
    config = build.config(parts, me, file, paths)
    interfaces = [name for _, name in socket.if_nameindex()]
    host = Host(
        interfaces, document.mode, sys.getfilesystemencoding(), _mounts(), _promoting(interfaces)
    )
    return dataclasses.replace(config, warnings=warnings(config, host))


def _promoting(interfaces: Iterable[str]) -> list[str]:
    found = []
    for name in ("all", *interfaces):
        with suppress(OSError):
            if Path(INTERFACES, name, "promote_secondaries").read_bytes().strip() != b"0":
                found.append(name)
    return found


def _mounts() -> dict[str, str]:
    """What is mounted where; nothing on systems that do not say so in Linux's way."""
    try:
        lines = Path(MOUNTS).read_text(errors="replace").splitlines()
    except OSError:
        return {}
    return {place: kind for _, place, kind, *_ in map(str.split, lines)}


def _problems(value: dict[str, Any], faults: Iterable[ValidationIssue]) -> tuple[Problem, ...]:
    """All in the order of the file, but of a value that cannot be used only the first reason."""
    problems: dict[Problem, tuple[int, ...]] = {}
    refused: set[JsonPath] = set()
    order = _Order(value)
    for fault in faults:
        if fault.path not in refused:
            problems.setdefault(fault.problem, order.position(fault.path))
        if not fault.usable:
            refused.add(fault.path)
    return tuple(sorted(problems, key=lambda problem: problems[problem]))


class _Order:
    """Where things are in a file."""

    def __init__(self, root: Any) -> None:
        self._root = root
        self._names: dict[int, dict[str, int]] = {}  # by the `id` of an object

    def position(self, path: JsonPath) -> tuple[int, ...]:
        """What is missing comes after all that is there."""
        value, position = self._root, []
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
    """This node's id, from where it is said first; None when it is no server's."""
    known = parts.servers
    for candidate, source in (
        (id, "--id says"),
        (environ.get("FLIP_ID") or None, "the variable FLIP_ID says"),
        (parts.top.get("id"), "the file says"),
    ):
        if candidate is None:
            continue
        if candidate in known:
            return candidate
        if known:
            hint = meant(candidate, known)
            message = f"{source} {shown(candidate)}, and there is no such server{hint}"
            faults.append(ValidationIssue(("id",), message))
        return None
    message = "missing; expected one of the servers, here, with --id or in FLIP_ID"
    faults.append(ValidationIssue(("id",), message))
    return None
