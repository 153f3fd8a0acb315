"""Decides which unsafe set-ups (`flip.config.unsafe`) a command on this host refuses."""

from __future__ import annotations

import socket
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace

from flip.cluster.consensus.active_config import configure, stored
from flip.cluster.consensus.base import base_of
from flip.cluster.consensus.host import LocalHost
from flip.cluster.consensus.revision import Values, decode
from flip.cluster.consensus.unsafe_setups import evident_setups, exposed_secrets, introduced
from flip.config import Config, Problem
from flip.config.unsafe import UnsafeKind, UnsafeSetup, without_repeats
from flip.config.validation.unsafe_rules import issue_of
from flip.control import client
from flip.errors import ConfigError, FlipError, SystemdUnavailable

CONNECT_TIMEOUT = 1.0  # seconds
ASKED_PEERS = 5
RESTORE = Problem(
    "",
    "To restore a cluster that has had this set-up, start its nodes with this file anyway, and run"
    " 'flip force-start' on one of them",
    is_advice=True,
)
UNDECIDED = Problem(
    "", "This new node serves nothing unless a peer already runs the same kind of unsafe set-up"
)


def unsafe_problems(config: Config, by_hand: str) -> tuple[Problem, ...]:
    """Return the unsafe set-ups of a file that a command is about to write, as errors.

    :param by_hand: the advice for a remedy that needs a setting.
    """
    # The command writes a private file, whatever is at that path now.
    setups = [setup for setup in _setups(config) if setup.kind is not UnsafeKind.READABLE_KEY]
    if any(setup.kind.legitimate_use for setup in setups):
        return (*_problems(setups), Problem("", by_hand, is_advice=True))
    return _problems(setups)


def reviewed(config: Config) -> Config:
    """Return a configuration with a warning for each unsafe set-up that its node already has.

    :raises ConfigError: it has others.
    """
    setups = _setups(config)
    if not setups:
        return config
    remarks = _review(config, setups)
    return replace(config, warnings=(*config.warnings, *_problems(setups), *remarks))


def _problems(setups: Sequence[UnsafeSetup]) -> tuple[Problem, ...]:
    return tuple(issue_of(setup).problem for setup in without_repeats(setups))


def _setups(config: Config) -> Sequence[UnsafeSetup]:
    return evident_setups(LocalHost(str(config.path)), config)


def _review(config: Config, setups: Sequence[UnsafeSetup]) -> tuple[Problem, ...]:
    """Return further warnings about set-ups that the node may already have.

    :raises ConfigError: it has some neither stored nor running.
    """
    try:
        # `fresh` makes the ID of a new state. That is never written here, so "" will do.
        state = stored(str(config.path), config.state_dir, fresh=str)
    except ConfigError:
        return ()  # the node has run here, but this user cannot tell with what
    blocks_start = any(setup.kind.blocks_new_node for setup in setups)
    advice = (RESTORE,) if blocks_start else ()
    founding = ConfigError(str(config.path), (*_problems(setups), *advice))
    if state.unadmitted:
        raise founding
    former = _committed(state.document) if state.number else base_of(state) or _running(config)
    if former is None:
        if _has_running_peer(config):
            # Only the node can ask its peers what they run.
            return (UNDECIDED,) if blocks_start else ()
        raise founding
    host = LocalHost(str(config.path))
    # `former` has no node-local settings. Assume the file's, unless the state says otherwise.
    if config.witness is not None and not state.lacks_witness:
        former = {**former, "witness": {"ping": [*config.witness.addresses]}}
    try:
        before = configure(host, former, config.id)
        before = replace(before, key_file=config.key_file, http=config.http)
        new = introduced(host, before, config, setups)
    except ConfigError, SystemdUnavailable:
        new = []  # the node reviews the file itself before it uses it
    if new := [*dict.fromkeys((*new, *exposed_secrets(state, setups)))]:
        raise ConfigError(str(config.path), _problems(new))
    return ()


def _committed(document: bytes) -> Values:
    """Return the settings of a revision, with the previous key while that is still accepted."""
    revision = decode(document)
    return revision.file | {"key": revision.keys}


def _running(config: Config) -> Values | None:
    """Return the settings of a node that runs without being able to store them."""
    try:
        file: Values = client.request(config.control, "config")["file"]
    except FlipError:
        return None
    return file


def _has_running_peer(config: Config) -> bool:
    """Return whether this is the node's host, and a peer accepts its connection."""
    peers = [server for id, server in config.servers.items() if id != config.id]
    for peer in peers[:ASKED_PEERS]:
        source = (config.bind or config.me.ip, 0)
        with suppress(OSError):
            socket.create_connection((peer.ip, peer.port), CONNECT_TIMEOUT, source).close()
            return True
    return False
