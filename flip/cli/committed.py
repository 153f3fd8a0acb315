"""The committed placement for `flip plan` and `flip simulate`, from a local state directory.

A *revision* is a configuration that the cluster has committed. It may record default owners that
differ from those that follow from a file alone. A node's *base* is its file as it last accepted it,
so the difference between file and base is what the operator has edited since.
"""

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
    for id, state, is_node_file in _local_nodes(path, file):
        revision = decode(state.document)
        servers = layout(revision.file).servers
        is_same_cluster = any(
            name in servers and servers[name].ip == server.ip
            for name, server in config.servers.items()
        )
        if not is_same_cluster:
            continue
        wanted, explanation = _wanted(shared(file), state, revision, is_node_file=is_node_file)
        with suppress(ConfigError):  # the edits are invalid for the committed configuration
            assemble(path, wanted, id=next(iter(wanted["servers"])), needs_socket=False)
            if wanted is not revision.file:
                revision = with_file(revision, encode(revision), wanted)
            return _cluster(
                path, file, revision, f"revision {state.number} from node {id}{explanation}"
            )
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
    file: Values, state: AcceptorState, revision: Revision, *, is_node_file: bool
) -> tuple[Values, str]:
    """Return the settings to use for `file`, and a phrase that explains the choice.

    :param is_node_file: whether `file` is the one that the running node uses.
    """
    base = base_of(state)
    if equivalent(file, revision.file):
        return revision.file, ""
    is_unedited = is_node_file if base is None else equivalent(file, base)
    if is_unedited:
        return revision.file, ", not the file, which differs"
    if is_node_file and base is not None and "cluster" in base:
        merged = merge(base, file, revision.file)
        if not merged.conflicts:
            return merged.file, ", with the file's edits as 'flip reload' would commit them"
    return file, ", changed as 'flip apply' of this file would change it"


def _cluster(path: str, file: Values, revision: Revision, source: str) -> PlacedCluster:
    """Build the cluster from a revision, with the witness of `file`."""
    settings = revision.cluster_settings()
    # A witness is node-local, but decides the quorum.
    settings |= {name: value for name, value in local(file).items() if name == "witness"}
    config = assemble(path, settings, id=next(iter(settings["servers"])), needs_socket=False)
    return PlacedCluster(with_revision(config, revision.number, revision.homes), settings, source)


def _local_nodes(path: str, file: Values) -> Iterator[tuple[str, AcceptorState, bool]]:
    """Yield the ID and state of each local node with a revision, and whether it uses `path`."""
    running = files_here()
    candidates = [(id, path, Document(dict(file), (), OWNERS_ONLY)) for id in file["servers"]]
    for id, node_file in running.items():
        with suppress(ConfigError):
            candidates.append((id, node_file, read_document(node_file)))
    # Running nodes come first, because they have the latest revision.
    candidates.sort(key=lambda candidate: candidate[0] not in running)
    for id, node_file, document in candidates:
        located = locate(node_file, document, id, needs_socket=False)
        if located is None:
            continue
        _, paths = located
        if not os.path.lexists(paths.state_dir / AGREEMENT):
            continue
        try:
            state = stored(node_file, paths.state_dir, str)
        except ConfigError as error:
            print(f"warning: {error.problems[0].message}", file=sys.stderr)
            continue
        if state.number:
            uses_path = id in running and Path(running[id]).resolve() == Path(path).resolve()
            yield id, state, uses_path
