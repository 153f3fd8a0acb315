"""The host interface that reconfiguration uses; the simulator has its own implementation."""

from __future__ import annotations

import hashlib
import os
import socket
import time
from collections.abc import Collection, Container, Iterable, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple, Protocol

from flip.base.container import lacks_volume
from flip.cluster.consensus.provided_hooks import with_provided_hooks
from flip.config import Config, Problem, System
from flip.config.identity import DISCARD, is_host_name, is_local
from flip.config.loading import from_document, host_mounts, read_document, with_warnings
from flip.config.parsing.document import Document
from flip.config.sections.secret_files import read_secret
from flip.config.unsafe import UnsafeSetup
from flip.config.unvalidated import locate, stated_id
from flip.config.validation.insecure_keys import chmod_for_key, unsafe_keys
from flip.config.validation.readable_secrets import readable_secrets
from flip.config.validation.warnings import is_in_memory
from flip.config.values import SecretFile
from flip.errors import AddressError
from flip.kernel.interface import AddAddress, Address
from flip.kernel.subnets import Subnets, subnets_of
from flip.process.programs.call import Hook
from flip.process.programs.hooks import alert_warnings, find_hooks, find_notified, search_hooks
from flip.units.findings import Survey
lazy from flip.guard.device import device_path, host_problems, inspect
lazy from flip.guard.fence import short_leases
lazy from flip.kernel import capabilities
lazy from flip.kernel.arp_ndp.lookup import responders
lazy from flip.kernel.blocking import listed, outgoing
lazy from flip.kernel.draining_snapshot import DrainingSnapshot, LinuxSnapshot
lazy from flip.kernel.fib.table_names import table_number
lazy from flip.kernel.obstacles import obstacles
lazy from flip.kernel.sockets import HostSockets
lazy from flip.units.dependencies import stopped_with
lazy from flip.units.hazards import hazards
lazy from flip.units.mount_guard.coverage import unguarded
lazy from flip.units.survey import survey
lazy from flip.units.systemd import Systemd
lazy from flip.units.unsafe_rules import unsafe_units

SYSTEMD_TIMEOUT = 5.0  # seconds for a query; a review must end within 10
# Validated configurations to keep. A change uses four in turn: the new file alone, with the
# node-local settings, and as decoded from a revision, and the node's own file.
RECENT = 4


class Programs(NamedTuple):
    """The executables that a configuration names; see `find_hooks` and `find_notified`."""

    hooks: Mapping[str, Mapping[str, Hook]]
    notified: Mapping[str, Hook]


class HostAccess(Protocol):
    """Access to a node's configuration file, programs and network. All methods may block."""

    path: str

    def read(self) -> Document:
        """Read the configuration file.

        :raises ConfigError: it cannot be read, or is not a JSON object.
        """

    def stamp(self, key_file: Path | None) -> object:
        """Return a value that changes with the file and the key file, without reading them."""

    def starting_id(self, document: Document) -> str:
        """Return the ID that the node would have if it started with a document.

        :raises ConfigError: it would find none.
        """

    def keeps_state(self, config: Config) -> bool:
        """Return False if the state directory is known not to outlast a reboot or the container."""

    def configure(self, document: Document, id: str | None) -> Config:
        """Validate a document for the node `id`, and return it as this host runs it.

        :raises ConfigError: with every problem.
        """

    def programs(self, config: Config) -> Programs:
        """Find the executables of a configuration.

        :raises ConfigError: with every one that cannot be run.
        """

    def search(self, config: Config) -> tuple[Programs, Mapping[str, tuple[Problem, ...]]]:
        """Find the executables that exist, and the problems of the others; see `search_hooks`."""

    def secret(self, file: SecretFile) -> str | None:
        """Return the line in a file of `alert`; None if the file exists, but its text is unknown.

        :raises DeliveryFailed: the file is unusable.
        """

    def has_address(self, ip: str) -> bool:
        """Return whether an address is assigned to this host."""

    def finds_id_by_address(self, id: str, file: Mapping[str, object]) -> bool:
        """Return whether only its address in `file` would tell the node `id` its ID at a start."""

    def has_table(self, name: str) -> bool:
        """Return whether this host defines a name for a routing table."""

    def bind_error(self, ip: str, port: int) -> str | None:
        """Return the reason why this address cannot be bound for UDP or TCP, if any."""

    def route_error(self, ip: str) -> str | None:
        """Return the reason why this host cannot send to an address, if any."""

    def interfaces(self) -> Mapping[str, str | None] | None:
        """Return each interface with the reason why it cannot carry addresses, or None if it can.

        :returns: None if the interfaces cannot be listed.
        """

    def subnets(self, vips: Container[str], routed: Iterable[str] = ()) -> Subnets | None:
        """Return the subnets that the host has besides those of `vips`; None if unknown.

        :param routed: see `flip.kernel.subnets.subnets_of`.
        """

    def responders(self, addresses: Collection[Address]) -> Mapping[Address, str]:
        """Probe addresses, and return the MAC address of the neighbour that has each, if any.

        :raises AddressError: this host cannot probe.
        """

    def address_error(self) -> str | None:
        """Return the reason why this process may not manage addresses, if any."""

    def obstacles(self, puts: Iterable[AddAddress], ours: Container[str]) -> Mapping[Address, str]:
        """Return why the kernel would reject addresses; see `flip.kernel.obstacles`.

        :param puts: the addresses that would be added.
        :param ours: the IP addresses that this node manages under its active configuration.
        """

    def draining_snapshot(self, vips: Collection[str]) -> DrainingSnapshot | None:
        """Return what connection draining would find on the host; None if that is unknown.

        :param vips: the IP addresses that are not the host's own.
        """

    def watchdog_problems(self, config: Config) -> Mapping[str, str]:
        """Return why the watchdog device, which is not opened, cannot protect fenced systems."""

    def short_leases(self, config: Config) -> Mapping[str, str]:
        """Return why the leases of fenced systems are too short for the watchdog device."""

    def units(self, systems: Sequence[System], permissions: bool) -> Survey:
        """Survey the units of some systems, and optionally this process's permissions for them."""

    def stopped_with(self, units: Sequence[str]) -> Mapping[str, frozenset[str]]:
        """Return, for each unit, all names of the units that would stop if flip stopped it.

        :raises SystemdUnavailable: systemd does not answer.
        """

    def unit_hazards(self, systems: Sequence[System]) -> list[tuple[str, str]]:
        """Return warnings about units, each with its system; see `flip.units.hazards`."""

    def unsafe_keys(self, config: Config) -> list[UnsafeSetup]:
        """Return the unsafe set-ups of the keys and their file, even if they are accepted."""

    def readable_secrets(self, config: Config, content: object = None) -> list[UnsafeSetup]:
        """Return the unsafe set-ups of the other secrets, even if they are accepted.

        :param content: the JSON value that the configuration file is about to get.
        """

    def unsafe_units(self, systems: Sequence[System]) -> list[UnsafeSetup]:
        """Return the unsafe set-ups of some systems' units, whether or not they are accepted.

        :raises SystemdUnavailable: systemd does not answer.
        """


class LocalHost:
    """The `HostAccess` implementation for the real host.

    :param given_id: the ID on the node's command line, if it has one.
    """

    def __init__(self, path: str, given_id: str | None = None) -> None:
        self.path = path
        self._given_id = given_id
        self._validated: dict[bytes, Config] = {}  # by the hash of their source; the latest last

    def read(self) -> Document:
        return read_document(self.path)

    def stamp(self, key_file: Path | None) -> object:
        return _stamp(Path(self.path)), key_file and _stamp(key_file)

    def starting_id(self, document: Document) -> str:
        located = locate(self.path, document, self._given_id)
        if located is None:
            return self.configure(document, self._given_id).id  # raises the detailed report
        id, _ = located
        return id

    def keeps_state(self, config: Config) -> bool:
        return not (is_in_memory(config.state_dir, host_mounts()) or lacks_volume(config.state_dir))

    def configure(self, document: Document, id: str | None) -> Config:
        """Validate a document, unless it is a recent one; always renew the warnings.

        Each step of a change loads the same settings, in a thread that slows the event loop.
        """
        # Unlike `==`, the text distinguishes 1 from true.
        source = hashlib.sha256(repr((document.value, document.faults, id)).encode()).digest()
        recent = {**self._validated}  # a copy, because several threads call this method
        known = recent.pop(source, None)
        config = with_warnings(known, document) if known else from_document(self.path, document, id)
        recent[source] = config
        self._validated = dict([*recent.items()][-RECENT:])
        places = os.environ.get("PATH", os.defpath)
        for issue in alert_warnings(config, places):
            config = replace(config, warnings=(*config.warnings, issue.problem))
        return with_provided_hooks(config, places)

    def programs(self, config: Config) -> Programs:
        places = os.environ.get("PATH", os.defpath)
        return Programs(find_hooks(config, places), find_notified(config, places))

    def search(self, config: Config) -> tuple[Programs, Mapping[str, tuple[Problem, ...]]]:
        places = os.environ.get("PATH", os.defpath)
        hooks, problems = search_hooks(config, places)
        return Programs(hooks, find_notified(config, places)), problems

    def secret(self, file: SecretFile) -> str | None:
        return read_secret(file)

    def has_address(self, ip: str) -> bool:
        return is_local(ip)

    def finds_id_by_address(self, id: str, file: Mapping[str, object]) -> bool:
        return stated_id(file, self._given_id, os.environ) is None and not is_host_name(id)

    def has_table(self, name: str) -> bool:
        return table_number(name) is not None

    def bind_error(self, ip: str, port: int) -> str | None:
        try:
            with _socket(ip, socket.SOCK_DGRAM) as udp, _socket(ip, socket.SOCK_STREAM) as tcp:
                tcp.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
                udp.bind((ip, port))
                tcp.bind((ip, port))
        except OSError as error:
            return str(error.strerror)
        return None

    def route_error(self, ip: str) -> str | None:
        try:
            with _socket(ip, socket.SOCK_DGRAM) as probe:
                probe.connect((ip, DISCARD))  # only looks up the route; nothing is sent
        except OSError as error:
            return str(error.strerror)
        return None

    def interfaces(self) -> Mapping[str, str | None] | None:
        try:
            links = listed().links
        except AddressError:
            return None
        problems: dict[str, str | None] = {}
        for name, link in links.items():
            if link.port:
                problems[name] = f"is a {link.port} port"
            else:
                problems[name] = None if link.up else "is down"
        return problems

    def subnets(self, vips: Container[str], routed: Iterable[str] = ()) -> Subnets | None:
        try:
            table = listed()
        except AddressError:
            return None
        return subnets_of(
            table.addresses,
            table.links,
            vips,
            lambda ip: outgoing(HostSockets(), ip),
            routed=routed,
        )

    def watchdog_problems(self, config: Config) -> Mapping[str, str]:
        path = device_path(config.watchdog_device, os.environ)
        return host_problems(path, str(config.state_dir), config.fenced_leases)

    def short_leases(self, config: Config) -> Mapping[str, str]:
        path = device_path(config.watchdog_device, os.environ)
        return short_leases(path, config.fenced_leases, inspect)

    def responders(self, addresses: Collection[Address]) -> Mapping[Address, str]:
        return responders(HostSockets(), listed(), addresses, time.monotonic)

    def address_error(self) -> str | None:
        return capabilities.problem(capabilities.missing())

    def obstacles(self, puts: Iterable[AddAddress], ours: Container[str]) -> Mapping[Address, str]:
        try:
            return obstacles(puts, listed(), ours)
        except AddressError:
            return {}

    def draining_snapshot(self, vips: Collection[str]) -> DrainingSnapshot | None:
        try:
            return LinuxSnapshot(vips)
        except AddressError:
            return None

    def units(self, systems: Sequence[System], permissions: bool) -> Survey:
        systemd = Systemd(SYSTEMD_TIMEOUT)
        findings = survey(systemd, systems, permissions=permissions)
        return findings._replace(unguarded=unguarded(systemd, systems))

    def stopped_with(self, units: Sequence[str]) -> Mapping[str, frozenset[str]]:
        return stopped_with(Systemd(SYSTEMD_TIMEOUT), units)

    def unit_hazards(self, systems: Sequence[System]) -> list[tuple[str, str]]:
        return hazards(Systemd(SYSTEMD_TIMEOUT), systems)

    def unsafe_keys(self, config: Config) -> list[UnsafeSetup]:
        return [*unsafe_keys(config, chmod_for_key(config))]

    def readable_secrets(self, config: Config, content: object = None) -> list[UnsafeSetup]:
        return [*readable_secrets(config, content)]

    def unsafe_units(self, systems: Sequence[System]) -> list[UnsafeSetup]:
        return unsafe_units(Systemd(SYSTEMD_TIMEOUT), systems)


def _stamp(file: Path) -> tuple[int, ...] | None:
    """Return what changes with a file's content, owner or mode; None if it is out of reach."""
    try:
        status = file.stat()
    except OSError:
        return None
    return status.st_ino, status.st_size, status.st_ctime_ns


def _socket(ip: str, kind: int) -> socket.socket:
    return socket.socket(socket.AF_INET6 if ":" in ip else socket.AF_INET, kind)
