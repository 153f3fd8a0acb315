"""Determines what a cutover will move on this host, and checks beforehand that it is safe.

`CutoverScope` knows the hosts that take part and the VIPs of this one. `checklist` calls the
`check_*` functions and methods, which change nothing, and raise `CutoverFailed` with the remedy.
"""

from __future__ import annotations

import math
import os
import socket
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress

from flip.addresses.vips.view import ConfiguredVip, listings
from flip.allocation.plan import plan
from flip.base.abbreviation import few
from flip.base.points import Point
from flip.cluster.consensus.active_config import stored
from flip.cluster.consensus.base import base_of
from flip.cluster.consensus.revision import decode, shared
from flip.config import Config
from flip.config.changes.canonical import equivalent
from flip.config.loading import read_document
from flip.config.values import System
from flip.errors import CutoverFailed
from flip.kernel.blocking import listed
from flip.kernel.cutover_device import CUTOVER_INTERFACE
from flip.kernel.interface import Address, Link, is_copy
from flip.process.programs.call import Hook

GUARD = f"[ -e /sys/class/net/{CUTOVER_INTERFACE} ] && exit 0"
LONGEST_SCRIPT = 1 << 20  # bytes that are searched for the guard
CONNECT = 2.0  # seconds to wait for a node's TCP port


class CutoverScope:
    """The VIPs and the hosts of a cutover.

    :param cluster: the cluster's configuration, whose `id` is not used.
    :param without: the servers that do not take part.
    :ivar hosts: the IDs of the servers that take part, in placement order.
    :ivar vips: the data point of each of this server's VIPs.
    :raises CutoverFailed: this server does not take part, or `without` names an unknown one.
    """

    def __init__(self, cluster: Config, me: str, without: Collection[str]) -> None:
        self.cluster = cluster
        self.me = me
        self._without = without
        systems = [system for system in cluster.systems.values() if _has_vips(system)]
        serving = {id for system in systems for id in cluster.servers_of(system.name)}
        self.hosts = [id for id in cluster.servers if id in serving and id not in without]
        self._listings = listings(
            system for system in systems if me in cluster.servers_of(system.name)
        )
        self.vips: Mapping[str, Point] = _last_points(self._listings)
        if unknown := [id for id in without if id not in cluster.servers or id == me]:
            raise CutoverFailed(f"--without {unknown[0]} does not name another server.")
        if me not in self.hosts:
            raise CutoverFailed(
                f"{me} serves no VIPs, so it needs no cutover. Start flip here before the cutover"
                " to flip, and stop it after the cutover back."
            )

    def present(self) -> list[Address]:
        """Return the VIPs on this host, except the cutover's copies and LVS addresses on `lo`."""
        table = listed()
        return [
            address
            for address in table.addresses
            if self._point(address, table.links) is not None
            and address.interface != CUTOVER_INTERFACE
            and (address.interface != "lo" or self._interface(address.ip) == "lo")
        ]

    def points(self, addresses: Iterable[Address]) -> set[Point]:
        """Return the data points of VIPs."""
        links = listed().links
        return {point for address in addresses if (point := self._point(address, links))}

    def virtual_macs(self, ips: Iterable[str]) -> set[str]:
        """Return the virtual MACs that are configured for these VIPs."""
        configs = (
            self.cluster.config_on(self.me, system.name, datum)
            for ip in ips
            for system, datum, _ in self._listings[ip]
        )
        return {str(mac).lower() for config in configs if (mac := config.get("virtual_mac"))}

    def _point(self, address: Address, links: Mapping[str, Link]) -> Point | None:
        """Return the data point of a VIP; a link-local IP on another link is not that VIP."""
        # `_listings` has each place where the configuration lists an IP. Only a link-local one can
        # have several, on different interfaces; the last that fits wins, as in `vips`.
        for system, datum, _ in reversed(self._listings.get(address.ip, ())):
            interface = self.cluster.config_on(self.me, system.name, datum).get("interface")
            if not interface or is_copy(address, interface, links):
                return system.name, datum
        return None

    def check_absent_servers(self) -> None:
        """Check that no server outside the cutover would acquire the VIPs.

        :raises CutoverFailed: flip runs on one.
        """
        for id in self._without:
            if self.cluster.servers[id].systems and self._runs_flip(id):
                raise CutoverFailed(
                    f"flip runs on {id}, and would acquire the VIPs. Stop it, or include {id}."
                )

    def check_units_outlast_flip(self) -> None:
        """Check that the services behind this host's VIPs can keep running without flip.

        :raises CutoverFailed: one needs a lease.
        """
        for name in dict.fromkeys(name for name, _ in self.vips.values()):
            system = self.cluster.systems[name]
            if system.exclusive and system.units:
                raise CutoverFailed(
                    f"flip stops {few(system.units)} when it stops, because {name} is exclusive."
                    " Make the other daemon's scripts start the service, also during a cutover,"
                    " and use --run-scripts."
                )

    def check_advertisers(self, sources: Collection[str]) -> None:
        """Check that no omitted server is among the hosts that advertise the VIPs with VRRP.

        :raises CutoverFailed: one is.
        """
        for id in self._without:
            if self.cluster.servers[id].ip in sources:
                raise CutoverFailed(f"keepalived still runs on {id}. Stop it, or include {id}.")

    def check_finished(self, *, to_flip: bool) -> None:
        """Check that the other hosts have made the cutover that this one has made.

        :raises CutoverFailed: one has not.
        """
        behind = [id for id in self.hosts if id != self.me and self._runs_flip(id) != to_flip]
        if behind and to_flip:
            raise CutoverFailed(
                f"flip already runs on this host, but not on {few(behind)}. Stop flip here, start"
                " the other daemon, and repeat the cutover on all hosts. Leave out a host that is"
                " down with --without."
            )
        if behind:
            raise CutoverFailed(
                f"flip is stopped on this host, but still runs on {few(behind)}. Run this command"
                f" there with --without {self.me}."
            )

    def check_placement(self, points: Collection[Point]) -> bool:
        """Check that flip will have quorum, and will leave these data points on this host.

        Return whether they stay only if this node acquires them before its peers start.

        :raises CutoverFailed: it will not.
        """
        cluster = self.cluster
        outside = [id for id in cluster.servers if id not in self.hosts]  # omitted, or without VIPs
        stopped = [id for id in outside if id in self._without or not self._runs_flip(id)]
        running_outside = len(outside) - len(stopped)
        witness_votes = int(cluster.witness_counts)
        outside_votes = running_outside + witness_votes
        self._check_quorum(len(self.hosts) + outside_votes, stopped)
        has_quorum_alone = 1 + outside_votes >= cluster.quorum
        return self._must_start_first(points, stopped, has_quorum_alone=has_quorum_alone)

    def _must_start_first(
        self, points: Collection[Point], stopped: list[str], *, has_quorum_alone: bool
    ) -> bool:
        """Return whether flip would place any of these data points elsewhere if its peers ran.

        :raises CutoverFailed: starting this node first would not keep them here.
        """
        cluster = self.cluster
        placement = plan(cluster, stopped)
        # This host's data points that flip would place on a different server.
        moving = [
            (system, datum, id)
            for system, system_placement in placement.items()
            for id, data in system_placement.items()
            for datum in data
            if id != self.me and (system, datum) in points
        ]
        for system, datum, id in moving:
            # Without failback they stay, provided that this node can acquire them before its peers
            # run.
            fails_back = cluster.systems[system].failback != math.inf  # a delay; infinite if off
            if fails_back or not has_quorum_alone:
                raise CutoverFailed(
                    f"{datum} is on {self.me}, but flip would move it to {id}, which resets its"
                    f" connections. Move it to {id} first, or put {self.me} first in the order of"
                    f" the system {system} on all hosts."
                )
        return bool(moving)

    def _check_quorum(self, votes: int, stopped: Sequence[str]) -> None:
        cluster = self.cluster
        if votes < cluster.quorum:
            exclusive = any(system.exclusive for system in cluster.systems.values())
            raise CutoverFailed(
                f"flip would have {votes} of the {cluster.quorum} votes that it needs for quorum."
                f" Start flip on {few(stopped)} first if that is an arbiter"
                f"{'' if exclusive else ', or configure a witness'}."
            )

    def _interface(self, ip: str) -> object:
        return self.cluster.config_on(self.me, *self.vips[ip]).get("interface")

    def _runs_flip(self, id: str) -> bool:
        server = self.cluster.servers[id]
        with suppress(OSError), socket.create_connection((server.ip, server.port), CONNECT):
            return True
        return False


def _has_vips(system: System) -> bool:
    return system.provider == "address" or system.alive == "ip_up"


def _last_points(by_ip: Mapping[str, Sequence[ConfiguredVip]]) -> dict[str, Point]:
    """Return the data point of each IP; the last one if a link-local IP has several."""
    points = {}
    for ip, configured in by_ip.items():
        system, datum, _ = configured[-1]
        points[ip] = (system.name, datum)
    return points


def check_scripts(
    hooks: Mapping[str, Mapping[str, Hook]],
    systems: Collection[str],
    others: Iterable[Sequence[str]],
    doubts: Sequence[str],
) -> None:
    """Check that the scripts which react to a change of role will ignore the cutover.

    :param others: the notify commands of the other daemon.
    :param doubts: where scripts may depend on keepalived. The same option accepts both, so one
        refusal names both.
    :raises CutoverFailed: one does not mention the cutover's interface, or there are doubts.
    """
    commands = (*_role_commands(hooks, systems), *others)
    unguarded = (words for words in commands if not any(map(_mentions_cutover, words)))
    scripts = dict.fromkeys(map(_script_name, unguarded))
    refusals = []
    if scripts:
        refusals.append(
            f"The daemons run these scripts as they stop and start: {few(list(scripts))}. One that"
            " stops or restarts a service would break its connections. Begin each with the line"
            f" '{GUARD}'."
        )
    if doubts:
        refusals.append(
            f"Scripts may depend on keepalived, which will not run: {few(doubts)}. Make a health"
            " check exit with a status other than 0 wherever the VIPs must move, and skip those"
            " commands if FLIP_NODE is set."
        )
    if refusals:
        raise CutoverFailed(" ".join((*refusals, "Use --run-scripts if they are harmless.")))


def check_unedited(config: Config) -> None:
    """Check that the node will not start with the settings of an earlier run instead of its file.

    :raises CutoverFailed: the file has been edited since that run.
    :raises ConfigError: the state of that run is unreadable.
    """
    # The last argument would name new storage, but none is created here.
    state = stored(str(config.path), config.state_dir, lambda: "")
    earlier = []  # the settings that the earlier run knew; the file must equal one of them
    base = base_of(state)  # the file as that run last accepted it
    if base and "cluster" in base:  # not the minimal file with which a node joins
        earlier.append(base)
    if state.number:  # a revision has been committed
        earlier.append(decode(state.document).file)
    file = shared(read_document(str(config.path)).value)
    if earlier and not any(equivalent(file, settings) for settings in earlier):
        raise CutoverFailed(
            f"{config.path} has been edited since flip last ran here, and flip would start with"
            " the earlier settings. Undo the edit, and make it after the cutover. Only to start a"
            " new cluster, without the changes made by commands, make the same edit on every host"
            f" and move the state directory away (here, {config.state_dir})."
        )


def _role_commands(
    hooks: Mapping[str, Mapping[str, Hook]], systems: Collection[str]
) -> Iterator[tuple[str, ...]]:
    """Yield the programs that flip runs when its role changes, without a user's launcher."""
    for system in sorted(systems):
        for setting, hook in hooks.get(system, {}).items():
            if setting.startswith(("on_acquire", "on_release", "keepalived_notify")):
                # `argv` ends with the program, after any launcher or interpreter.
                yield (hook.argv[-1], *(hook.arguments or ()))


def _script_name(words: Sequence[str]) -> str:
    """Return a program with the files among its arguments; the other arguments may be secret."""
    return " ".join((words[0], *filter(os.path.isfile, words[1:])))


def _mentions_cutover(word: str) -> bool:
    """Return whether an argument, or the file that it names, has the interface's name."""
    if os.path.isfile(word):
        with suppress(OSError), open(word, "rb") as file:
            return CUTOVER_INTERFACE.encode() in file.read(LONGEST_SCRIPT)
    return CUTOVER_INTERFACE in word
