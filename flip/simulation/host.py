"""A simulated host's configuration file, programs, interfaces and stored revisions."""

from __future__ import annotations

import json
from collections.abc import Collection, Container, Iterable, Mapping, Sequence
from dataclasses import replace
from functools import lru_cache
from itertools import chain
from pathlib import Path
from typing import Any

from flip.cluster.consensus.host import Programs
from flip.config import Config, Problem, System
from flip.config.address_hooks import obstacle, with_provider
from flip.config.build import seen_by
from flip.config.loading import assemble
from flip.config.parsing.document import Document
from flip.config.sections.keepalived_notify import programs_of
from flip.config.unsafe import UnsafeSetup
from flip.config.validation.insecure_keys import unsafe_keys
from flip.config.validation.readable_secrets import readable_secret
from flip.config.values import UNITS_HOOK, Program, SecretFile
from flip.errors import ConfigError, DeliveryFailed
from flip.guard.fence import evident_problems, short_leases
from flip.kernel.interface import AddAddress, Address, Assigned, Link
from flip.kernel.subnets import Subnets
from flip.node.reconfiguration.inspection import interfaces_of
from flip.process.programs.call import Hook
from flip.process.programs.hooks import OWN, missing_hook, wanted_programs, with_built_in
from flip.simulation.draining import SimulatedDraining
from flip.simulation.machine import Machine
from flip.simulation.placement import DETECTED, SUBNETS
from flip.simulation.services import UnitState
from flip.simulation.watchdog import DEVICE, WatchdogHandle
from flip.units.findings import RestartingUnit, Survey, UnitFault

PATH = "/etc/flip/flip.json"
STATE = Path("/var/lib/flip")


class SimulatedHost:
    """A machine's implementation of `flip.cluster.consensus.host.HostAccess`.

    Every program and interface that a configuration names exists, unless a fault removes it.
    """

    path = PATH

    def __init__(self, machine: Machine) -> None:
        self._machine = machine
        self._named: set[str] = set()  # the interfaces that any configuration has named

    def read(self) -> Document:
        return Document(self._machine.file, ())

    def stamp(self, key_file: Path | None) -> object:
        return self._machine.file

    def starting_id(self, document: Document) -> str:
        return self._machine.id

    def keeps_state(self, config: Config) -> bool:
        return not self._machine.faults.has_volatile_state

    def configure(self, document: Document, id: str | None) -> Config:
        config = validated(document.value)
        if id is None or id not in config.servers:
            raise ConfigError(PATH, (Problem("id", f"there is no server {id}"),))
        config = seen_by(config, id)
        self._named.update(
            name for system in config.systems.values() for name in interfaces_of(system)
        )
        self._named.add(DETECTED)
        return config

    def programs(self, config: Config) -> Programs:
        programs, missing = self.search(config)
        if missing:
            raise ConfigError(PATH, tuple(chain.from_iterable(missing.values())))
        return programs

    def search(self, config: Config) -> tuple[Programs, Mapping[str, tuple[Problem, ...]]]:
        """Return the hooks of a configuration and, by system, the problems of missing ones."""
        hooks = found_hooks(config)
        missing = dict[str, tuple[Problem, ...]]()
        for name, system_hooks in hooks.items():
            for event, hook in system_hooks.items():
                lacking = hook.program.name
                if lacking in self._machine.faults.lacks:
                    absent = missing_hook(lacking)
                    # Beside a provider, only the service's program is missing.
                    system_hooks[event] = hook._replace(service=absent) if hook.service else absent
                    problem = Problem(f"cluster.system.{name}.{event}", f"no {lacking}")
                    missing[name] = (*missing.get(name, ()), problem)
        return Programs(hooks, {}), missing

    def secret(self, file: SecretFile) -> str | None:
        if file.path.name in self._machine.faults.lacks:
            raise DeliveryFailed(f"no {file.path.name}")
        return None

    def has_address(self, ip: str) -> bool:
        return ip == self._machine.address

    def finds_id_by_address(self, id: str, file: Mapping[str, object]) -> bool:
        return False  # a machine is given its ID

    def has_table(self, name: str) -> bool:
        return True

    def bind_error(self, ip: str, port: int) -> str | None:
        return None

    def route_error(self, ip: str) -> str | None:
        return None

    def interfaces(self) -> Mapping[str, str | None] | None:
        """Return the problem, or None, of each interface that exists or will be created."""
        machine = self._machine
        present = {
            name: None if link.up else "is down" for name, link in machine.stack.links.items()
        }
        # `Machine.adopt` creates these when it switches to the configuration that names them.
        planned = dict.fromkeys(self._named - machine.interfaces - machine.faults.lacks)
        return planned | present

    def subnets(self, vips: Container[str], routed: Iterable[str] = ()) -> Subnets | None:
        interfaces = self.interfaces() or {}
        return Subnets(SUBNETS if DETECTED in interfaces else ())

    def watchdog_problems(self, config: Config) -> Mapping[str, str]:
        device = WatchdogHandle(self._machine.watchdog)
        path = config.watchdog_device or DEVICE
        leases = config.fenced_leases
        return evident_problems(path, leases, device.inspect, lambda: bool(device.recorded()))

    def short_leases(self, config: Config) -> Mapping[str, str]:
        device = WatchdogHandle(self._machine.watchdog)
        return short_leases(config.watchdog_device or DEVICE, config.fenced_leases, device.inspect)

    def responders(self, addresses: Collection[Address]) -> Mapping[Address, str]:
        """Return only the hosts outside the cluster, because all others count as servers."""
        foreign = self._machine.world.foreign_hosts
        return {address: foreign[address.ip] for address in addresses if address.ip in foreign}

    def address_error(self) -> str | None:
        return None

    def obstacles(self, puts: Iterable[AddAddress], ours: Container[str]) -> Mapping[Address, str]:
        return {}

    def draining_snapshot(self, vips: Collection[str]) -> _DrainingSnapshot:
        return _DrainingSnapshot(self._machine)

    def stopped_with(self, units: Sequence[str]) -> dict[str, frozenset[str]]:
        return {unit: frozenset((unit,)) for unit in units}  # simulated units are independent

    def units(self, systems: Sequence[System], permissions: bool) -> Survey:
        machine = self._machine
        listed = (unit for system in systems for unit in system.units)
        lacking = (unit for unit in listed if unit in machine.faults.lacks)
        return Survey(
            {
                unit: UnitFault(f"{unit} is not installed", "Install it", absent=True)
                for unit in lacking
            },
            frozenset(name for name, unit in machine.services.units.items() if unit.runs),
            restarting={
                name: RestartingUnit(name, unit.restarts, unit.state is UnitState.ACTIVE)
                for name, unit in machine.services.units.items()
                if unit.restart_delay is not None
            },
        )

    def unit_hazards(self, systems: Sequence[System]) -> list[tuple[str, str]]:
        return []

    def unsafe_keys(self, config: Config) -> list[UnsafeSetup]:
        if not self._machine.faults.guards_key:
            return []
        chmod = f"chmod o-r {PATH}" if self._machine.faults.has_readable_key else None
        return [*unsafe_keys(config, chmod)]

    def readable_secrets(self, config: Config, content: object = None) -> list[UnsafeSetup]:
        if not self._machine.faults.has_readable_secret:
            return []
        return [readable_secret(config, ("alert", "webhook"), Path(PATH), f"chmod o-r {PATH}")]

    def unsafe_units(self, systems: Sequence[System]) -> list[UnsafeSetup]:
        kinds = self._machine.faults.unsafe_units
        return [
            UnsafeSetup(kinds[unit], ("cluster", "system", system.name, "units"), unit, unit)
            for system in systems
            for unit in system.units
            if unit in kinds
        ]


class _DrainingSnapshot(SimulatedDraining):
    """A `flip.kernel.draining_snapshot.DrainingSnapshot` of a simulated machine."""

    def __init__(self, machine: Machine) -> None:
        super().__init__()
        self._stack = machine.stack

    def addresses(self) -> Mapping[Address, Assigned]:
        return self._stack.dump()

    def links(self) -> Mapping[str, Link]:
        return self._stack.links

    def forwarding_obstacle(self, interface: str, version: int) -> str | None:
        return None


def validated(description: Mapping[str, Any]) -> Config:
    """Validate a configuration file and return the configuration of its first server.

    :raises ConfigError: the file is invalid; the error lists every problem.
    """
    return _validated(json.dumps(description))


@lru_cache(maxsize=256)  # many nodes and simulations share the same files
def _validated(text: str) -> Config:
    value = json.loads(text)
    servers = value.get("servers")
    id = next(iter(servers), "") if isinstance(servers, dict) else ""
    config = assemble(PATH, value, id=id, environ={}, needs_socket=False)
    # A simulated host has the built-in hooks, and every capability.
    systems = config.systems.values()
    config = with_provider(
        config, [system.name for system in systems if not obstacle(config, system)]
    )
    return replace(config, state_dir=STATE, control=STATE / "control.sock")


def found_hooks(config: Config) -> dict[str, dict[str, Hook]]:
    """Return what `flip.process.programs.hooks.find_hooks` would find."""
    return {name: _hooks(config.systems[name], config.id) for name in config.me.systems}


def _hooks(system: System, id: str) -> dict[str, Hook]:
    checks = {check.hook_key for check in system.checks}  # the simulated prober runs no programs
    programs = (*wanted_programs(system), *programs_of(system, id))
    hooks = {key: _hook(program) for key, _, program in programs if key not in checks}
    return with_built_in(system, hooks)


def _hook(program: Program) -> Hook:
    """Resolve a program, which is a name or a tuple of a name and its arguments."""
    if program[0] == UNITS_HOOK:
        return Hook("units", argv=(str(OWN / UNITS_HOOK),), arguments=tuple(program[1:]))
    if isinstance(program, str):
        return Hook(program, argv=(program,))
    return Hook(program[0], argv=program[:1], arguments=program[1:])
