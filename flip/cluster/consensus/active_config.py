"""Builds a node's active configuration from the committed revision and its own file.

start               at startup: reads the file, and calls
  stored            to read the consensus state from the state directory
  starting          to choose between the file, its previous version and the revision
read                later: reads the file, and calls `build` or `resolve`

configure           settings -> `Config`; only validates
committed           revision and node-local settings -> `Config`
resolve             `Config` -> `ActiveConfig`, without a revision; all programs must exist
build               revision and file -> `ActiveConfig`; missing programs are only noted
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Any, NamedTuple

import msgspec

from flip.cluster.consensus import acceptor_store
from flip.cluster.consensus.acceptor_store import AGREEMENT, AcceptorState
from flip.cluster.consensus.host import HostAccess, LocalHost
from flip.cluster.consensus.revision import OWN, Revision, Values, decode, local, shared, verified
from flip.cluster.journal.relocation import must_move
from flip.cluster.wire.seal import stretch
from flip.config import Config, Problem
from flip.config.build import layout, with_revision
from flip.config.changes.canonical import equivalent
from flip.config.parsing.document import Document
from flip.config.sections import key_file
from flip.config.unvalidated import locate
from flip.config.validation.insecure_keys import is_weak
from flip.errors import ConfigError
from flip.process.preflight import access_remedy
from flip.process.programs.call import Hook

WHERE = ("ip", "port")  # the settings that make up a server's address
_NODE_WIDE = ""  # in place of a system's name, for the node-wide notify program


class ActiveConfig(NamedTuple):
    """A configuration, resolved for this host.

    :ivar file: the node's own file; only the node-local settings if the rest is invalid.
    :ivar shared: the cluster-wide settings of the revision, or else of the file that the node runs.
        `config` may have only a part of them, while servers join or leave or this one is removed.
    :ivar notified: the notify programs; see `find_notified`.
    :ivar invalid: the error that made the node ignore the file's cluster-wide settings at startup.
    :ivar missing: by system, the programs of a revision that this host cannot run.
    """

    config: Config
    hooks: Mapping[str, Mapping[str, Hook]]
    keys: tuple[bytes, ...]
    file: Mapping[str, Any]
    shared: Mapping[str, Any]
    notified: Mapping[str, Hook] = frozendict()
    invalid: ConfigError | None = None
    missing: Mapping[str, tuple[Problem, ...]] = frozendict()

    @property
    def programs(self) -> tuple[object, object]:
        """All executables, for comparison."""
        return self.hooks, self.notified


def configure(host: HostAccess, settings: Values, id: str | None = None) -> Config:
    """Validate settings for the node `id` or, if they do not name it, for any of their servers.

    :raises ConfigError: with every problem.
    """
    servers = settings.get("servers")
    if isinstance(servers, dict) and id not in servers:
        id = next(iter(servers), id)
    # The settings come from no file, so there are no syntax errors to complain of.
    document = Document(dict(settings), faults=())
    return host.configure(document, id)


def committed(host: HostAccess, id: str, file: Values, revision: Revision) -> Config:
    """Return a revision's configuration as `id` sees it, without looking for its programs.

    :raises ConfigError: with every problem.
    """
    settings: Values = revision.settings(id, file)
    if revision.includes(id):
        settings = renumbered(settings, id, file, host.has_address)
    is_joining = id in revision.wanted and id not in revision.members  # listed, but not yet added
    if is_joining:
        # The members ignore this node until it has joined. With a witness it would have a quorum of
        # its own, vote them down and take their resources.
        settings = {name: value for name, value in settings.items() if name != "witness"}
    config = replace(configure(host, settings, id), failbacks=revision.failbacks)
    if id in revision.wanted and not revision.lost.keys().isdisjoint(revision.wanted):
        config = _with_default_leases(config, configure(host, {**revision.file, **local(file)}, id))
    default_owners = revision.homes
    blocked_data_points = revision.fenced  # until the leases under their former names have ended
    return with_revision(config, revision.number, default_owners, blocked_data_points)


def _with_default_leases(config: Config, complete: Config) -> Config:
    """Return a configuration with the default kernel leases that it has with all of its servers.

    A server that a forced reconfiguration has left out can return, and take the VIPs over.
    """
    systems = dict(config.systems)
    for name, system in config.systems.items():
        final = complete.systems[name].addressing
        if system.addressing and final and final.has_default_lease:
            lease = final.kernel_lease
            addressing = replace(system.addressing, kernel_lease=lease, has_default_lease=True)
            systems[name] = replace(system, addressing=addressing)
    return replace(config, systems=systems)


def renumbered(
    settings: Values, me: str, file: Values, has_address: Callable[[str], bool]
) -> Values:
    """Return `settings`, with the own file's addresses if this host has only the file's address.

    Otherwise a renumbered node could not start, and renumbered nodes would never find each other.
    """
    committed_servers = settings["servers"]
    written = file.get("servers", {})
    file_ip = written.get(me, {}).get("ip")
    committed_ip = committed_servers[me]["ip"]
    if "bind" in file:  # the node listens there, so this host need not have its server's address
        return settings
    if file_ip in (None, committed_ip):
        return settings
    if has_address(committed_ip) or not has_address(file_ip):
        return settings
    servers = {
        id: {**server, **{name: written[id][name] for name in WHERE if name in written.get(id, {})}}
        for id, server in committed_servers.items()
    }
    return {**settings, "servers": servers}


def resolve(host: HostAccess, config: Config, file: Values, running: Values) -> ActiveConfig:
    """Find the programs and derive the keys of a configuration.

    :param file: the node's own file.
    :param running: the settings from which `config` was built; usually `file` too.
    :raises ConfigError: a program cannot be run.
    """
    hooks, notified = host.programs(config)
    return ActiveConfig(
        config, hooks, tuple(map(stretch, config.keys)), file, shared(running), notified
    )


def build(host: HostAccess, id: str, file: Values, revision: Revision) -> ActiveConfig:
    """Combine a revision with the node-local settings in `file`; may block.

    The programs of its systems need not exist; see `with_programs`.

    :raises ConfigError: with every problem.
    """
    if revision.includes(id):
        config = committed(host, id, file, revision)
    else:
        config = configure(host, _rejoining(host, id, file, revision), id)
    keys = tuple(map(stretch, config.keys))
    return with_programs(host, ActiveConfig(config, {}, keys, file, shared(revision.file)))


def with_programs(host: HostAccess, loaded: ActiveConfig) -> ActiveConfig:
    """Look for the programs of a revision, and note the systems that lack one; may block.

    Only the cluster can change a revision, so a node must be able to run it whatever it names.

    :raises ConfigError: the node-wide notify program, which is node-local, cannot be run.
    """
    (hooks, notified), missing = host.search(loaded.config)
    if _NODE_WIDE in missing:
        raise ConfigError(str(loaded.config.path), missing[_NODE_WIDE])
    return loaded._replace(hooks=hooks, notified=notified, missing=missing)


def with_former_programs(loaded: ActiveConfig, before: ActiveConfig) -> ActiveConfig:
    """Keep a running node's hooks in place of missing ones, so that it can still release."""
    hooks = {name: {**by_event} for name, by_event in loaded.hooks.items()}
    for name in loaded.missing.keys() & before.hooks.keys():
        for event, former in before.hooks[name].items():
            hook = hooks[name].get(event)
            if former.argv and hook is not None and not hook.runnable:
                hooks[name][event] = former
    return loaded._replace(hooks=hooks)


def sharing_unchanged(loaded: ActiveConfig, before: ActiveConfig) -> ActiveConfig:
    """Return a configuration that has the very objects of `before` for all that is unchanged.

    A switch then compares them by identity, and their cached properties stay. This may take long.
    """
    config = loaded.config
    systems = _reusing(config.systems, before.config.systems)
    servers = _reusing(config.servers, before.config.servers)
    return loaded._replace(
        config=replace(config, systems=systems, servers=servers),
        hooks=_reusing(loaded.hooks, before.hooks),
    )


def _reusing[Value](new: Mapping[str, Value], old: Mapping[str, Value]) -> dict[str, Value]:
    return {name: old[name] if _same(old.get(name), new[name]) else new[name] for name in new}


def _same(old: object, new: object) -> bool:
    """Compare strictly: `==` ignores the order of keys, `Point.own_config`, and 1 against true."""
    return old == new and repr(old) == repr(new)


def _rejoining(host: HostAccess, id: str, file: Values, revision: Revision) -> Values:
    """Return minimal settings with which a removed node holds nothing and asks to rejoin."""
    if id not in file.get("servers", {}):
        message = (
            f"{id} was removed from the cluster. To add it again, run 'flip invite {id}' on a"
            " member and 'flip join' here"
        )
        raise ConfigError(host.path, (Problem("id", message),))
    config = configure(host, file, id)
    _refuse_renamed(host, config, revision)
    file_keys = config.keys
    keys = revision.keys  # the first one encrypts
    if file_keys[0] not in (*revision.keys, *revision.revoked):
        keys = [*file_keys, *keys]  # the cluster may have changed to this key since the removal
    servers = {**revision.wanted, **file["servers"]}
    # It gets no witness, for the same reason as a joining node in `committed`.
    node_local = {name: value for name, value in local(file).items() if name != "witness"}
    return node_local | {
        "key": [*dict.fromkeys(keys)],
        "servers": {server_id: _address(server) for server_id, server in servers.items()},
    }


def _refuse_renamed(host: HostAccess, config: Config, revision: Revision) -> None:
    """Raise `ConfigError` if a removed node's address belongs to a server that its file lacks."""
    for id, server in layout(revision.file).servers.items():
        has_own_address = (server.ip, server.port) == (config.me.ip, config.me.port)
        if has_own_address and id not in config.servers:
            message = (
                f"{config.id} was renamed or removed, and its address now belongs to {id}. Update"
                f" this file from 'flip config' on a member, and start this node as {id}"
            )
            raise ConfigError(host.path, (Problem("id", message),))


def _address(server: Values) -> dict[str, Any]:
    return {name: server[name] for name in WHERE}


def read(path: str, id: str | None, revision: Revision | None = None) -> ActiveConfig:
    """Read a file, and combine it with a revision if one is given; may block.

    :raises ConfigError: with every problem.
    """
    host = LocalHost(path)
    document = host.read()
    config = host.configure(document, id)
    if revision is not None:
        return build(host, config.id, document.value, revision)
    return resolve(host, config, document.value, document.value)


def start(
    path: str, id: str | None, fresh: Callable[[], str], former: Path | None = None
) -> tuple[ActiveConfig, AcceptorState]:
    """Return the configuration and the consensus state with which a node starts.

    :param fresh: returns the identity of new storage.
    :param former: a directory whose state, if it has any, moves to `state_dir` before the start.
    :raises ConfigError: with every problem.
    """
    host = LocalHost(path)
    document = host.read()
    # This finds the node's ID and paths even in an invalid file, which a revision may replace.
    located = locate(path, document, id)
    if located is None:
        config = host.configure(document, id)  # raises the detailed report
        id = config.id
        state_dir = config.state_dir
    else:
        id, paths = located
        state_dir = paths.state_dir
    if former and must_move(former, state_dir):
        state_dir = former
    state = stored(path, state_dir, fresh)
    return starting(host, document, id, state), state


def stored(path: str, state_dir: Path, fresh: Callable[[], str]) -> AcceptorState:
    """Read and verify the consensus state of the node that the file at `path` configures.

    :raises ConfigError: it is unreadable or damaged.
    """
    written = state_dir / AGREEMENT
    try:
        state = acceptor_store.read(_content(written), fresh)
        if state.number and verified(state.document).number != state.number:
            raise ValueError("its revision has a different number")
        if state.proposal:
            verified(state.proposal)
    except OSError as error:
        denied = isinstance(error, PermissionError)
        remedy = access_remedy(state_dir) if denied else "Keep the file, and correct that error"
        message = f"{written} cannot be read ({error.strerror}). {remedy}"
        raise ConfigError(path, (Problem("state_dir", message),)) from None
    except ValueError as error:
        message = (
            f"{written} is damaged ({error}). Move it away; this node then fetches the"
            " committed configuration from its peers"
        )
        raise ConfigError(path, (Problem("state_dir", message),)) from None
    return state


def _content(file: Path) -> bytes | None:
    try:
        return file.read_bytes()
    except FileNotFoundError, NotADirectoryError:
        return None


def starting(host: HostAccess, document: Document, id: str, state: AcceptorState) -> ActiveConfig:
    """Choose the startup configuration; a start alone never applies a cluster-wide edit.

    :raises ConfigError: with every problem.
    """
    file = document.value
    if not state.number:
        loaded = _first_start(host, host.configure(document, id), file, state)
        return with_precedence(_holding_back(host, loaded, state), state.precedence)
    revision = decode(state.document)
    try:
        host.configure(document, id)
    except ConfigError as error:
        # The revision replaces the cluster-wide settings, so only node-local ones are fatal.
        # The key file is exempt, because the revision has the keys. `faults` has only the errors
        # found in reading the file; `build` validates the node-local values, and raises for those.
        faulty_settings = {fault.path[0] for fault in document.faults} - {"key_file"}
        if not revision.includes(id) or not faulty_settings.isdisjoint(OWN):
            raise
        return build(host, id, local(file), revision)._replace(invalid=error)
    return build(host, id, file, revision)


def _first_start(
    host: HostAccess, config: Config, file: Values, state: AcceptorState
) -> ActiveConfig:
    """Resolve the file of a node without a revision, which cannot tell a typo from an old path."""
    try:
        return resolve(host, config, file, file)
    except ConfigError as error:
        *others, last = error.problems
        # Without a base, the node is new or has lost its state, and may have missed revisions. The
        # advice is given once, at the end of the report.
        may_be_behind_peers = not state.base and len(config.servers) != 1
        if not (may_be_behind_peers and last.place.startswith("cluster.")):
            raise
        advice = "If the cluster has changed this, update the file from 'flip config' on a peer."
        advised = Problem(last.place, f"{last.message} {advice}")
        raise ConfigError(error.path, (*others, advised), error.omitted) from None


def with_precedence(loaded: ActiveConfig, precedence: int) -> ActiveConfig:
    """Raise the `config_version` to `precedence`, with which a local reload outranks the peers."""
    if precedence <= loaded.config.config_version:
        return loaded
    return loaded._replace(config=replace(loaded.config, config_version=precedence))


def _holding_back(host: HostAccess, loaded: ActiveConfig, state: AcceptorState) -> ActiveConfig:
    """Before the first revision, start with the previous file if the current one was edited.

    `flip.node.reconfiguration.file_watch` applies the edit unless peers still run the previous
    file. An edit that changes a server's address, or adds this node, is not held back. Nor is the
    replacement of a weak key, over which the node has refused to start.
    """
    previous = msgspec.json.decode(state.base) if state.base else {}
    # The minimal file with which a node joins has no "cluster" setting, and nothing to hold back.
    both_are_complete = "cluster" in previous and not loaded.config.joining
    if not both_are_complete or equivalent(previous, loaded.shared):
        return loaded
    removed_keys = set(key_file.listed(previous["key"])).difference(loaded.config.keys)
    if state.unadmitted and any(map(is_weak, removed_keys)):
        return loaded  # a rotation would go on accepting that key
    old = layout(previous).servers
    new = loaded.config.servers
    moved = any((old[id].ip, old[id].port) != (new[id].ip, new[id].port) for id in {*old} & {*new})
    if loaded.config.id in old and not moved:
        with suppress(ConfigError):  # for example, a hook of the previous file is gone
            config = configure(host, previous | local(loaded.file), loaded.config.id)
            return resolve(host, config, loaded.file, previous)
    return loaded
