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
from flip.cluster.consensus.unsafe_setups import introduced, unsafe_setups
from flip.config import Config, Problem
from flip.config.unsafe import UnsafeSetup
from flip.config.validation.unsafe_rules import issue_of
from flip.control import client
from flip.errors import ConfigError, FlipError, SystemdUnavailable

CONNECT_TIMEOUT = 1.0  # seconds
ASKED_PEERS = 5
RESTORE = Problem(
    "",
    "To restore a cluster that has had this set-up, start its nodes with this file anyway, and run"
    " 'flip force-start' on one of them",
)


def unsafe_problems(config: Config) -> tuple[Problem, ...]:
    """Return the unsafe set-ups of a configuration for a new cluster, as errors."""
    return _problems(_setups(config))


def reviewed(config: Config) -> Config:
    """Return a configuration with a warning for each unsafe set-up that its node already has.

    :raises ConfigError: it has others.
    """
    setups = _setups(config)
    if not setups:
        return config
    refused = _refused(config, setups)
    if refused:
        raise ConfigError(str(config.path), refused)
    return replace(config, warnings=(*config.warnings, *_problems(setups)))


def _problems(setups: Sequence[UnsafeSetup]) -> tuple[Problem, ...]:
    return tuple(issue_of(setup).problem for setup in setups)


def _setups(config: Config) -> Sequence[UnsafeSetup]:
    try:
        return unsafe_setups(LocalHost(str(config.path)), config)
    except SystemdUnavailable:  # the survey of the units reports it
        return config.unsafe


def _refused(config: Config, setups: Sequence[UnsafeSetup]) -> tuple[Problem, ...]:
    """Return the errors for the set-ups that the node has neither stored nor running."""
    try:
        # `fresh` makes the ID of a new state. That is never written here, so "" will do.
        state = stored(str(config.path), config.state_dir, fresh=str)
    except ConfigError:
        return ()  # the node has run here, but this user cannot tell with what
    founding = (*_problems(setups), RESTORE)
    if state.unadmitted:
        return founding
    former = decode(state.document).file if state.number else base_of(state) or _running(config)
    if former is None:
        # A replaced host cannot know what its peers run. Its node asks them before it serves.
        return () if _has_running_peer(config) else founding
    host = LocalHost(str(config.path))
    try:
        setups = introduced(host, configure(host, former, config.id), config, setups)
    except (ConfigError, SystemdUnavailable):
        return ()  # the node reviews the file itself before it uses it
    return _problems(setups)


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
