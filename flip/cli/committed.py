"""The committed placement for `flip plan` and `flip simulate`, from a local state directory."""

from __future__ import annotations

import os
import sys
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from flip.cli.local_nodes import STATUS_TIMEOUT, answering_sockets, files_here
from flip.config import Config
from flip.config.build import layout, with_revision
from flip.config.changes.canonical import equivalent
from flip.config.changes.merge import merge
from flip.config.loading import OWNERS_ONLY, assemble, read_document
from flip.config.parsing.document import Document
from flip.config.unvalidated import locate, servers_of
from flip.consensus.acceptor_store import AGREEMENT, AcceptorState
from flip.consensus.active_config import stored
from flip.consensus.base import base_of
from flip.consensus.revision import Revision, Values, decode, encode, local, shared
from flip.consensus.successors import with_file
from flip.control import client
from flip.errors import ConfigError, FlipError

FILE_ALONE = "computed from the file alone"


class PlacedCluster(NamedTuple):
    """A configuration with its placement.

    :ivar file: the settings that `config` was built from.
    :ivar source: a description of where the configuration and placement come from.
    """

    config: Config
    file: Values
    source: str


def as_committed(path: str, config: Config, file: Values) -> PlacedCluster:
    """Combine a file with the revision of a node on this host that is in the same cluster."""
    for id, state, own in _local_nodes(path, file):
        revision = decode(state.document)
        servers = layout(revision.file).servers
        if not any(
            name in servers and servers[name].ip == one.ip for name, one in config.servers.items()
        ):
            continue
        wanted, how = _wanted(shared(file), state, revision, own=own)
        with suppress(ConfigError):  # the edits are invalid for the committed configuration
            assemble(path, wanted, id=next(iter(wanted["servers"])), needs_socket=False)
            if wanted is not revision.file:
                revision = with_file(revision, encode(revision), wanted)
            return _cluster(path, file, revision, f"revision {state.number} from node {id}{how}")
    return PlacedCluster(config, file, f"{FILE_ALONE}; no local node has a revision")


def running_node(path: str, cluster: PlacedCluster) -> Path | None:
    """Return the control socket of a node on this host that has exactly this configuration."""
    for control in dict.fromkeys([*answering_sockets(), *_sockets_in_file(path)]):
        with suppress(FlipError, LookupError, TypeError):  # it hangs, or is too old
            answer = client.request(control, "config", timeout=STATUS_TIMEOUT)
            if _is_same(cluster, answer["revision"], answer["file"]):
                return control
    return None


def _is_same(cluster: PlacedCluster, revision: int, file: Values) -> bool:
    """Return whether a node's committed revision and settings are those of `cluster`."""
    if not cluster.config.revision:
        return equivalent(shared(cluster.file), file)
    theirs = {(server.ip, server.port) for server in layout(file).servers.values()}
    ours = {(server.ip, server.port) for server in cluster.config.servers.values()}
    return revision == cluster.config.revision and not ours.isdisjoint(theirs)


def _sockets_in_file(path: str) -> Iterator[Path]:
    """Yield the existing sockets that a file names; discovery misses those of other sessions."""
    if not os.path.isfile(path):  # a pipe can be read only once
        return
    with suppress(ConfigError):
        document = read_document(path)
        for id in servers_of(document.value):
            located = locate(path, document, id)
            if located is not None and os.path.exists(located[1].control):
                yield located[1].control


def local_configs(path: str, file: Values) -> Iterator[Config]:
    """Yield the committed configuration of each node on this host.

    :raises ConfigError: one is invalid.
    """
    for id, state, _ in _local_nodes(path, file):
        settings = decode(state.document).cluster_settings()
        if id in settings["servers"]:
            yield assemble(path, settings, id=id, needs_socket=False)


def _wanted(
    file: Values, state: AcceptorState, revision: Revision, *, own: bool
) -> tuple[Values, str]:
    """Return the settings to use for `file`, and a phrase that explains the choice."""
    base = base_of(state)
    if equivalent(file, revision.file):
        return revision.file, ""
    if (base is None and own) or (base is not None and equivalent(file, base)):
        return revision.file, ", not the file, which differs"
    if own and base is not None and "cluster" in base:
        merged = merge(base, file, revision.file)
        if not merged.conflicts:
            return merged.file, ", with the file's edits as 'flip reload' would commit them"
    return file, ", changed as 'flip apply' of this file would change it"


def _cluster(path: str, file: Values, revision: Revision, source: str) -> PlacedCluster:
    settings = revision.cluster_settings()
    # A witness is node-local, but decides the quorum.
    settings |= {name: value for name, value in local(file).items() if name == "witness"}
    config = assemble(path, settings, id=next(iter(settings["servers"])), needs_socket=False)
    return PlacedCluster(with_revision(config, revision.number, revision.homes), settings, source)


def _local_nodes(path: str, file: Values) -> Iterator[tuple[str, AcceptorState, bool]]:
    """Yield the ID and state of each local node with a revision, and whether it uses `path`."""
    running = files_here()
    candidates = [(id, path, Document(dict(file), (), OWNERS_ONLY)) for id in file["servers"]]
    for id, theirs in running.items():
        with suppress(ConfigError):
            candidates.append((id, theirs, read_document(theirs)))
    # A running node has the latest revision.
    for id, theirs, document in sorted(candidates, key=lambda one: one[0] not in running):
        located = locate(theirs, document, id, needs_socket=False)
        if located is None or not os.path.lexists(located[1].state_dir / AGREEMENT):
            continue
        try:
            state = stored(theirs, located[1].state_dir, str)
        except ConfigError as error:
            print(f"warning: {error.problems[0].message}", file=sys.stderr)
            continue
        if state.number:
            yield id, state, id in running and Path(running[id]).resolve() == Path(path).resolve()
