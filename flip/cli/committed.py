"""The committed placement for commands such as `flip plan`, from a local state directory.

A revision may record default owners that differ from those that follow from a file alone. The
difference between a node's file and its base (see `flip.cluster.consensus.base`) is what the
operator has edited since the node last accepted that file.

Throughout, `path` is the file that the command was given, and `file` is its JSON value. `shared`
and `local` select the cluster-wide and the node-local settings of such a value.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Iterable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from flip.base.container import Remedy
from flip.cli.local_nodes import STATUS_TIMEOUT, answering_sockets
from flip.cluster.consensus.acceptor_store import AGREEMENT, AcceptorState
from flip.cluster.consensus.active_config import stored
from flip.cluster.consensus.base import base_of
from flip.cluster.consensus.replaced_files import was_replaced
from flip.cluster.consensus.revision import Revision, Values, decode, encode, local, shared
from flip.cluster.consensus.successors import with_file
from flip.config import Config
from flip.config.build import layout, with_revision
from flip.config.changes.canonical import equivalent
from flip.config.changes.disabled import with_kept_flags
from flip.config.changes.merge import merge
from flip.config.loading import assemble, read_document, refuse_join_file
from flip.config.parsing.document import Document
from flip.config.unvalidated import locate, servers_of
from flip.config.values import Problem
from flip.control import client
from flip.control.socket_discovery import directories, discover
from flip.errors import ConfigError, FlipError
from flip.process.preflight import is_listening

FILE_ALONE = "computed from the file alone"


class PlacedCluster(NamedTuple):
    """A configuration with its placement.

    :ivar file: the settings that `config` was built from.
    :ivar source: a description of where the configuration and placement come from.
    :ivar committed: the settings of the revision, without the file's edits; None without one.
    """

    config: Config
    file: Values
    source: str
    committed: Values | None = None


class NodeSearch(NamedTuple):
    """The result of looking for a running node with a given configuration.

    :ivar control: the control socket of such a node, or None.
    :ivar differs: whether instead a node of the same cluster runs a different configuration.
    """

    control: Path | None
    differs: bool = False


class _LocalNode(NamedTuple):
    """A node on this host that has stored a revision.

    :ivar state: its consensus state, with the `number` and the encoded `document` of the revision.
    :ivar is_node_file: whether it is running, from the file that the command was given.
    """

    id: str
    state: AcceptorState
    is_node_file: bool


class _StateDirectory(NamedTuple):
    """A directory in which a node may keep its state; for `is_node_file`, see `_LocalNode`."""

    id: str
    path: Path
    is_node_file: bool


class _RunningNode(NamedTuple):
    """The paths that a running node reports; `state_dir` is None if it reports none."""

    file: str
    state_dir: Path | None


def as_committed(path: str, config: Config, file: Values) -> PlacedCluster:
    """Combine a file with the revision of a node on this host that is in the same cluster.

    Without such a node, return `config` as it is.

    :raises ConfigError: there is no such node, and the file is a join file.
    """
    places = _state_directories(path, file)
    for id, state, is_node_file in _local_nodes(path, places):
        revision = decode(state.document)
        if not _shares_server(config, revision):
            continue
        wanted, explanation = _wanted(shared(file), state, revision, is_node_file=is_node_file)
        with suppress(ConfigError):  # the edits are invalid for this node's revision; try the next
            edited = _with_edits(path, revision, wanted)
            source = f"revision {state.number} from node {id}{explanation}"
            return _cluster(path, file, edited, source)._replace(committed=revision.file)
    reason = "no local node has a revision"
    if closed := _closed_directory(place.path / AGREEMENT for place in places):
        reason = f"this user may not read {closed}, which may hold a revision"
        if config.joining:
            message = f"missing, and {reason}; run this command {Remedy.NODE_USER}"
            raise ConfigError(path, (Problem("cluster", message),))
    refuse_join_file(path, config)
    return PlacedCluster(config, file, f"{FILE_ALONE}; {reason}")


def _shares_server(config: Config, revision: Revision) -> bool:
    """Return whether both have a server with the same ID and address, and so are one cluster.

    One server is enough, because the file may have been edited.
    """
    servers = layout(revision.file).servers
    return any(
        name in servers and servers[name].ip == server.ip for name, server in config.servers.items()
    )


def _with_edits(path: str, revision: Revision, wanted: Values) -> Revision:
    """Return the revision that would commit `wanted`, a result of `_wanted`.

    :raises ConfigError: the settings are invalid.
    """
    _assembled(path, wanted)  # only to validate them
    if wanted is revision.file:  # there are no edits
        return revision
    return with_file(revision, encode(revision), wanted)


def find_node(path: str, cluster: PlacedCluster) -> NodeSearch:
    """Ask the nodes on this host for their configuration, and compare it with `cluster`."""
    differs = False
    for control in _sockets(path):
        with suppress(FlipError, LookupError, TypeError):  # it hangs, or is not a node
            answer = client.request(control, "config", timeout=STATUS_TIMEOUT)
            if _is_same(cluster, answer["revision"], answer["file"]):
                return NodeSearch(control)
            differs |= _shares_address(cluster.config, answer["file"])
    return NodeSearch(None, differs)


def forbidden_socket(path: str) -> Path | None:
    """Return a control socket, or a directory of them, that this user may not open."""
    user = os.geteuid()
    places = directories(os.environ, user)
    in_file = [*_sockets_in_file(path)]
    for control in filter(os.path.exists, [*in_file, *discover(places, user).silent]):
        try:
            is_listening(control)
        except OSError as error:
            if isinstance(error, PermissionError):
                return control
    # Looking up any name in a directory shows whether this user may search it.
    in_places = [place / "any.sock" for place in places]
    return _closed_directory([*in_file, *in_places])


def _closed_directory(paths: Iterable[Path]) -> Path | None:
    """Return the first directory that hides one of `paths`, because this user may not search it."""
    for path in paths:
        try:
            os.stat(path)
        except OSError as error:
            if isinstance(error, PermissionError):
                return next(filter(os.path.exists, path.parents), path)
    return None


def _is_same(cluster: PlacedCluster, revision: int, file: Values) -> bool:
    """Return whether a node's committed revision and settings are those of `cluster`."""
    if not cluster.config.revision:  # without a revision, only the settings can be compared
        return equivalent(shared(cluster.file), file)
    # A different cluster may have the same revision number.
    return revision == cluster.config.revision and _shares_address(cluster.config, file)


def _shares_address(config: Config, file: Values) -> bool:
    """Return whether both have a server with the same address and port, and so are one cluster."""
    theirs = {(server.ip, server.port) for server in layout(file).servers.values()}
    ours = {(server.ip, server.port) for server in config.servers.values()}
    return not ours.isdisjoint(theirs)


def _sockets(path: str) -> list[Path]:
    """Return the control sockets on this host that may answer this user."""
    in_file = filter(os.path.exists, _sockets_in_file(path))
    return [*dict.fromkeys([*answering_sockets(), *in_file])]


def _sockets_in_file(path: str) -> Iterator[Path]:
    """Yield the socket paths that a file names; discovery misses those of other sessions."""
    if not os.path.isfile(path):  # a pipe can be read only once
        return
    with suppress(ConfigError):
        document = read_document(path)
        for id in servers_of(document.value):
            located = locate(path, document, id)
            if located is None:
                continue
            _, paths = located
            yield paths.control


def local_configs(path: str, file: Values) -> Iterator[Config]:
    """Yield the committed configuration of each node on this host.

    :raises ConfigError: one is invalid.
    """
    for id, state, _ in _local_nodes(path, _state_directories(path, file)):
        settings = decode(state.document).cluster_settings()
        if id in settings["servers"]:  # otherwise, the node has been removed
            yield assemble(path, settings, id=id, needs_socket=False)


def _wanted(
    file: Values, state: AcceptorState, revision: Revision, *, is_node_file: bool
) -> tuple[Values, str]:
    """Return the settings to use for `file`, and a phrase that explains the choice.

    If `file` has no edits to commit, the result is the very object `revision.file`.

    :param is_node_file: whether `file` is the one that the running node uses.
    """
    is_replaced = was_replaced(state.replaced, file)  # a reload refuses such a file
    base = base_of(state)
    if base is not None:
        base = with_kept_flags(base, revision.file)
    file = with_kept_flags(file, revision.file)
    is_join_file = "cluster" not in file
    if is_join_file or equivalent(file, revision.file):
        return revision.file, ""
    # If the base is unknown, the node's own file is assumed to be merely outdated.
    is_unedited = is_node_file if base is None else equivalent(file, base)
    if is_unedited:
        return revision.file, ", not the file, which differs"
    # A base without "cluster" is the minimal file of `flip join`, which is no basis for a merge.
    if is_node_file and base is not None and "cluster" in base:
        merged = merge(base, file, revision.file)
        if not merged.conflicts and not is_replaced:
            return merged.file, ", with the file's edits as 'flip reload' would commit them"
    return file, ", changed as 'flip apply' of this file would change it"


def _cluster(path: str, file: Values, revision: Revision, source: str) -> PlacedCluster:
    """Build the cluster from a revision, with the witness of `file`."""
    settings = revision.cluster_settings()
    # A witness is node-local, but decides the quorum.
    settings |= {name: value for name, value in local(file).items() if name == "witness"}
    config = _assembled(path, settings)
    default_owners = revision.homes
    return PlacedCluster(with_revision(config, revision.number, default_owners), settings, source)


def _assembled(path: str, settings: Values) -> Config:
    """Build the configuration of the first server; the placement is the same for all of them.

    :raises ConfigError: the settings are invalid.
    """
    return assemble(path, settings, id=next(iter(settings["servers"])), needs_socket=False)


def _running_nodes(path: str) -> dict[str, _RunningNode]:
    """Return the nodes that answer on this host, by ID."""
    nodes = {}
    for control in _sockets(path):
        with suppress(FlipError, LookupError, TypeError):  # it hangs, or is not a node
            status = client.request(control, "status", timeout=STATUS_TIMEOUT)
            # The state database is in `state_dir`, unless the node keeps it in memory.
            database = Path(status["journal"]["path"])
            state_dir = database.parent if database.is_absolute() else None
            nodes[status["id"]] = _RunningNode(status["config"]["path"], state_dir)
    return nodes


def _state_directories(path: str, file: Values) -> list[_StateDirectory]:
    """Return where the file's servers, and the running nodes, may keep their state on this host.

    The default `state_dir` depends on the user and the environment, and those of a node need not
    be those of this command.
    """
    running = _running_nodes(path)
    found = [(id, node.state_dir) for id, node in running.items() if node.state_dir]
    for id, node_file, document in _node_files(path, file, running):
        as_user = locate(node_file, document, id, needs_socket=False)
        # The system service has the default paths of root.
        as_service = locate(node_file, document, id, environ={}, user=0, needs_socket=False)
        for _, paths in filter(None, (as_user, as_service)):
            found.append((id, paths.state_dir))
    resolved = Path(path).resolve()
    using_path = {id for id, node in running.items() if Path(node.file).resolve() == resolved}
    return [
        _StateDirectory(id, state_dir, is_node_file=id in using_path)
        for id, state_dir in dict.fromkeys(found)
    ]


def _node_files(
    path: str, file: Values, running: dict[str, _RunningNode]
) -> list[tuple[str, str, Document]]:
    """Return each node's ID with the path and content of each file that may configure it.

    Running nodes come first, because they have the latest revision.
    """
    given = Document(dict(file), faults=())
    files = [(id, path, given) for id in file["servers"]]
    for id, node in running.items():
        with suppress(ConfigError):
            files.append((id, node.file, read_document(node.file)))
    return sorted(files, key=lambda entry: entry[0] not in running)


def _local_nodes(path: str, places: Iterable[_StateDirectory]) -> Iterator[_LocalNode]:
    """Yield the node of each directory that has a revision."""
    for id, state_dir, is_node_file in places:
        if not os.path.lexists(state_dir / AGREEMENT):
            continue
        try:
            # `fresh` makes the ID of a new state, and is not called for an existing one.
            state = stored(path, state_dir, fresh=str)
        except ConfigError as error:
            print(f"warning: {error.problems[0].message}", file=sys.stderr)
            continue
        if state.number:  # 0 until the first revision
            yield _LocalNode(id, state, is_node_file)
