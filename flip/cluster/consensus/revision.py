"""A revision of the cluster's configuration: the desired settings and the progress to them.

`file` is the JSON value of a configuration file, and a *document* is an encoded revision. The names
`fences` and `fenced` refer to lease barriers, and are unrelated to a system's `fence` setting.

A server passes through these states, each in a revision of its own:

    state       in `wanted` (the file)   in `members`   also in
    joining     yes                      no
    newcomer    yes                      yes            `newcomers`
    member      yes                      yes
    leaving     no                       yes            `leaving`
    removed     no                       no             `left`

A forced reconfiguration takes a server out of `members` at once, and lists it in `lost`.

A key rotation has these phases:

    phase                      `old_key`   `sealing`   encrypts   also accepted
    the file gets a new key    the old     False       the old    the new
    all present nodes know it  the old     True        the new    the old
    the old key is dropped     none        True        the new

`flip.cluster.consensus.previous_key` decides when the last phase begins by itself.
"""

from __future__ import annotations

import hashlib
from collections.abc import Mapping
from functools import lru_cache
from typing import Any

import msgspec

from flip.config.changes.canonical import canonical
from flip.config.changes.server_references import restricted
from flip.config.validation.partial import PartialDocument, listed
from flip.config.values import ManualFailback
from flip.errors import CannotAgree

# The node-local settings, which each node takes from its own file. All others are cluster-wide.
OWN = (
    "id", "bind", "witness", "hook_dir", "state_dir", "control", "log_level", "log_format",
    "realtime", "http", "notify", "key_file", "watchdog_device", "$schema",
)  # fmt: skip
LARGEST = 15 * 1024 * 1024  # maximum bytes of a revision, which must fit into one TCP exchange
REMEMBERED = 100  # the number of ancestors, and of their files, that a revision lists
WITHDRAWN = 20_000  # the number of values that a revision lists as given up

Values = Mapping[str, Any]  # a file's JSON


class Barrier(msgspec.Struct, frozen=True, omit_defaults=True):
    """Leases that a change has ended, but that may be in use; see `successors`.

    :ivar since: the revision that ended them in `system`, which had this `lease` (seconds) and
        these `voters`.
    :ivar owners: the nodes that may still hold them.
    :ivar resources: what has left its data point, such as VIPs or units; may be empty.
    :ivar blocked: the pairs of system and data point that get no lease meanwhile: those that have
        lost one of the resources but remain exclusive, and those that have gained one.
    :ivar prolonged: whether the system had a watchdog device. Voters then renew the old leases
        until they are released (E13).
    """

    since: int
    system: str
    lease: float
    voters: tuple[str, ...]
    owners: tuple[str, ...]
    resources: tuple[str, ...]
    blocked: tuple[tuple[str, str], ...]
    prolonged: bool = False


class Revision(msgspec.Struct, frozen=True):
    """A value that Paxos commits. Its encoding is byte-identical on every node.

    :ivar number: increases by one per revision, and jumps on a forced reconfiguration.
    :ivar file: the cluster-wide settings, as the operator wrote them.
    :ivar members: the nodes that have joined, each with the storage identity that holds its vote.
    :ivar leaving: by ID, the addresses of members that the file no longer lists.
    :ivar left: the removed nodes, which must still be able to learn of their removal.
    :ivar newcomers: the members that have no share of the data points yet.
    :ivar old_key: the previous cluster key, still accepted because offline nodes may know no other.
    :ivar sealing: whether the file's key encrypts traffic. `old_key` does until all present nodes
        know both keys.
    :ivar homes: the default owner of each data point, for systems in which these differ from a
        fresh placement. A `prefer` overrides its data point's entry.
    :ivar earlier: the digests of the preceding revisions, oldest first.
    :ivar files: the digests of the files up to and including this revision's, oldest first.
    :ivar revoked: every key that the cluster has stopped accepting, oldest first.
    :ivar lost: the addresses of members that a forced reconfiguration has excluded. They may have
        continued on their own, so the cluster keeps looking for them.
    :ivar fences: the barriers that are not lifted yet. `fenced` has the data points they block.
    :ivar withdrawn: by digest, the values that the cluster has given up, each with the revision
        that last did so, so that a late reload cannot bring them back.
    :ivar reloads: those of the revisions in `withdrawn` that a node's file has made, not a command.
    :ivar moves: how many of the latest changes of the file in a row were made by `flip move`, or
        undid such a change.
    :ivar failbacks: the latest `flip move` to a returned node, for each system and node. Later
        revisions keep them, because a node may skip one.
    """

    number: int
    file: dict[str, Any]
    members: dict[str, str]
    leaving: dict[str, dict[str, Any]] = {}
    left: tuple[str, ...] = ()
    newcomers: tuple[str, ...] = ()
    old_key: str = ""
    sealing: bool = True
    homes: dict[str, dict[str, str]] = {}
    earlier: tuple[str, ...] = ()
    files: tuple[str, ...] = ()
    revoked: tuple[str, ...] = ()
    lost: dict[str, tuple[str, int]] = {}
    fences: tuple[Barrier, ...] = ()
    withdrawn: dict[str, int] = {}
    moves: int = 0
    failbacks: tuple[ManualFailback, ...] = ()
    reloads: tuple[int, ...] = ()

    @property
    def wanted(self) -> dict[str, Any]:
        """The servers that the file names."""
        servers: dict[str, Any] = self.file.get("servers", {})
        return servers

    @property
    def keys(self) -> list[str]:
        """The accepted cluster keys; the first one encrypts."""
        key = self.file["key"]
        keys = [key] if isinstance(key, str) else list(key)
        if not self.old_key:
            return keys
        others = [listed_key for listed_key in keys if listed_key != self.old_key]
        return [*others, self.old_key] if self.sealing else [self.old_key, *others]

    @property
    def fenced(self) -> dict[str, frozenset[str]]:
        """Per system, the data points that a barrier blocks."""
        points = [point for barrier in self.fences for point in barrier.blocked]
        names = {name for name, _ in points}
        return {name: frozenset(id for system, id in points if system == name) for name in names}

    def includes(self, id: str) -> bool:
        """Return whether a server is in the cluster, is joining it, or is still leaving it."""
        return id in self.wanted or id in self.leaving

    def settings(self, me: str, own: Values) -> dict[str, Any]:
        """Return the settings that the node `me` runs, with the node-local ones from `own`."""
        return self.cluster_settings(me) | local(own)

    def cluster_settings(self, joining: str | None = None) -> dict[str, Any]:
        """Return the cluster-wide settings for the current members.

        A server that has not joined yet is known only to itself (`joining`). One that is leaving
        has no systems.
        """
        wanted = self.wanted
        settings = {**self.file}
        if self.old_key:
            settings["key"] = self.keys
        servers = {
            id: server for id, server in wanted.items() if id in self.members or id == joining
        }
        servers |= self.leaving
        settings["servers"] = servers
        if servers.keys() != wanted.keys():  # servers are still joining or leaving
            settings = _restricted(settings)
            settings.pop("quorum", None)  # it is meant for the complete cluster
        return settings


def _restricted(settings: Values) -> dict[str, Any]:
    """Make settings valid again after servers were taken out of them.

    This drops each system that no remaining server lists, and every reference to a missing server.
    """
    parts = PartialDocument(settings)
    used = {name for server in parts.servers.values() for name in listed(server)}  # system names
    systems = {name: system for name, system in parts.systems.items() if name in used}
    return restricted({**settings, "cluster": {**parts.cluster, "system": systems}}, parts.servers)


def shared(file: Values) -> dict[str, Any]:
    """Return the cluster-wide settings of a file."""
    return {name: value for name, value in file.items() if name not in OWN}


def local(file: Values) -> dict[str, Any]:
    """Return the node-local settings of a file."""
    return {name: value for name, value in file.items() if name in OWN}


def digest(content: bytes) -> str:
    """Return the short hash that identifies a revision or a file."""
    return hashlib.sha256(content).hexdigest()[:16]


def file_digest(file: Values) -> str:
    """Return a digest of a file's JSON value, independent of key order and whitespace."""
    return digest(msgspec.json.encode(file, order="sorted"))


def keyless_digest(file: Values) -> str:
    """Return a digest of a file that does not depend on whether its key file could be read."""
    return file_digest({name: value for name, value in file.items() if name != "key"})


def fingerprint(file: Values) -> str:
    """Return a digest of a valid file that is the same for equivalent spellings."""
    return file_digest(canonical(file))


encode = msgspec.json.Encoder(order="deterministic").encode
_decoder = msgspec.json.Decoder(Revision)


@lru_cache(maxsize=3)  # the committed, the previous and the proposed revision
def decode(document: bytes) -> Revision:
    """Decode a revision. The result is cached and shared, so never change its dictionaries.

    :raises ValueError: the bytes are not a revision.
    """
    return _decoder.decode(document)


def verified(document: bytes) -> Revision:
    """Decode a stored revision, and check its file against the digest that it carries.

    :raises ValueError: it is damaged.
    """
    revision = _decoder.decode(document)
    if revision.files and revision.files[-1] != file_digest(revision.file):
        raise ValueError("its configuration does not match its digest")
    return revision


def check_whole(file: Values) -> None:
    """Reject the minimal file with which a new node joins.

    :raises CannotAgree: the file has no `cluster` setting.
    """
    if "cluster" not in file:
        raise CannotAgree(
            'This file has no "cluster" setting; it can only be used to join an existing cluster.'
        )


def check_size(document: bytes) -> None:
    """Reject a revision that is too large to send to peers.

    :raises CannotAgree: it exceeds `LARGEST`.
    """
    if len(document) > LARGEST:
        size = len(document) / 1024 / 1024
        limit = LARGEST / 1024 / 1024
        raise CannotAgree(f"The configuration is {size:.1f} MiB; the limit is {limit:.0f} MiB.")


def first(file: Values, members: Mapping[str, str]) -> Revision:
    """Return revision 1 for the file that all nodes already run.

    :raises CannotAgree: the file is incomplete.
    """
    check_whole(file)
    return Revision(1, dict(file), dict(members), files=(file_digest(file),))
