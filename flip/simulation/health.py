"""A simulated machine's health checks, and their true results.

`SimulatedProber` answers a node's checks according to the injected faults. The functions compute
from the same faults what is true of a service, for the invariants and the report.

A role check passes where the service is primary. One with a `standby` setting denies the role only
by that answer; any other failure leaves it silent.
"""

from __future__ import annotations

from collections.abc import Collection

from twisted.internet.defer import Deferred

from flip.base.points import Point
from flip.cluster.wire.claims import Phase
from flip.cluster.wire.eligibility import penalties
from flip.config import Check, Config
from flip.config.sections.checks import Port
from flip.config.values import VERIFY_NAME
from flip.errors import CheckFailed, CheckTimedOut, NoReaction, StandbyAnswer
from flip.reconciler.checks.link import LinkProbe
from flip.reconciler.checks.prober import DeadPortObserver, PortDeath
from flip.simulation.distributions import Uniform
from flip.simulation.kernel import SimulatedKernel
from flip.simulation.machine import Machine
from flip.simulation.reactor import VirtualReactor

CHECK_TIME = Uniform(0.0005, 0.02)
FLAPS = 0.5  # probability that a flapping health check fails


def affects(faulty: Collection[str], system: str, check: Check) -> bool:
    """Return whether a check is among `faulty`, which has SYSTEM and SYSTEM/CHECK entries.

    Link checks and `verify` are never affected: they follow their interface and their service.
    """
    exempt = check.kind == "link" or check.name == VERIFY_NAME
    return not exempt and (system in faulty or f"{system}/{check.name}" in faulty)


def has_fault(machine: Machine, faulty: Collection[str], system: str, check: Check) -> bool:
    """Return `affects` for a check, or for any other with which it shares its probes."""
    if affects(faulty, system, check):
        return True
    if not check.shared:
        return False
    names = {part.partition("/")[0] for part in faulty}.intersection(machine.config.me.systems)
    return any(
        other.sharing_key == check.sharing_key and affects(faulty, name, other)
        for name in names
        for other in machine.config.systems[name].checks
    )


def is_overloaded(machine: Machine, system: str, check: Check) -> bool:
    """Return whether the load of its clients keeps a service from answering a check now."""
    if not has_fault(machine, machine.faults.checks.overloaded, system, check):
        return False
    return any(name == system for name, _ in machine.resources.served)


def is_silent(machine: Machine, system: str, check: Check) -> bool:
    """Return whether a plain TCP check gets a connection, but no reaction."""
    if not check.awaits_reaction:
        return False
    has_silence = has_fault(machine, machine.faults.checks.silent, system, check)
    return has_silence or is_overloaded(machine, system, check)


def hangs(machine: Machine, system: str, check: Check) -> bool:
    """Return whether a check times out now."""
    if has_fault(machine, machine.faults.checks.hangs, system, check):
        return True
    return not check.awaits_reaction and is_overloaded(machine, system, check)


def is_frozen(machine: Machine) -> bool:
    """Return whether a service has clients, and hangs; see `flip.kernel.frozen_service`."""
    faults = machine.faults.checks
    return not faults.overloaded.isdisjoint(faults.hangs)


def always_fails(machine: Machine, system: str, check: Check) -> bool:
    """Return whether a check cannot pass now, because it fails or hangs every time."""
    if check.kind == "link":
        link = machine.stack.links.get(check.target)
        return link is None or not link.up
    if check.role and not is_primary(machine, system):
        return True
    fails = has_fault(machine, machine.faults.checks.fails, system, check)
    return fails or hangs(machine, system, check)


def service_fails(machine: Machine, point: Point) -> bool:
    """Return whether clients get no service from a data point although it is active on a machine.

    This is the truth, so it does not matter whether flip has noticed the failure, or is paused.
    It concerns the health checks; `Machine.resources.whole` covers units that have crashed or hang.
    """
    name, _ = point
    system = machine.config.systems.get(name)
    if system is None:
        return False
    return any(_proves_outage(machine, name, check) for check in system.checks)


def _proves_outage(machine: Machine, system: str, check: Check) -> bool:
    """Return whether a check fails every time, in a way that does more than add a penalty."""
    if check.penalty:
        return False
    faults = machine.faults.checks
    if check.timeout_penalty is not None and hangs(machine, system, check):
        return has_fault(machine, faults.fails, system, check)
    return always_fails(machine, system, check)


def is_primary(machine: Machine, system: str, config: Config | None = None) -> bool:
    """Return whether a machine's service is primary, whether or not its role check works."""
    return machine.id in machine.world.primaries.of(config or machine.config, system)


def role_passes(machine: Machine, system: str) -> bool | None:
    """Return whether a machine's role check passes; None while it flaps."""
    check = machine.config.systems[system].role_check
    if check is None or always_fails(machine, system, check):
        return False
    return None if has_fault(machine, machine.faults.checks.flaps, system, check) else True


def role_may_deny(machine: Machine, system: str) -> bool:
    """Return whether a machine's role check can give a result that counts as a standby."""
    check = machine.config.systems[system].role_check
    faults = machine.faults.checks
    if check is None or hangs(machine, system, check):
        return False
    if check.standby is None:  # then every failure counts as a standby's answer
        return not role_passes(machine, system)
    return not is_primary(machine, system) and not has_fault(machine, faults.fails, system, check)


def advertised_penalty(machine: Machine, system: str) -> int:
    """Return the penalty that a machine's node advertises; 0 if no node runs."""
    return 0 if machine.node is None else penalties(machine.beliefs.record).get(system, 0)


def _held(machine: Machine, system: str) -> list[tuple[str, str]]:
    """Return the data points of a system that the node claims to hold."""
    claims = machine.beliefs.claims.get(system, {})
    return [(system, datum) for datum, phase in claims.items() if phase is Phase.HELD]


class SimulatedDeadPorts:
    """The `DeadPortSource` of one process."""

    def __init__(self, machine: Machine, reactor: VirtualReactor, died: DeadPortObserver) -> None:
        self._reactor = reactor
        self._died = died
        self._watched: Collection[Port] = ()
        self._stops: Collection[Port] = ()
        machine.services.dead_port_observer = self._signal

    def watch(self, ports: Collection[Port], stops: Collection[Port] = ()) -> None:
        self._watched = ports
        self._stops = stops

    def _signal(self, death: PortDeath) -> None:
        if death.port in (self._stops if death.is_stop else self._watched):
            self._reactor.deliver(lambda: self._died(death))


class SimulatedProber:
    """The health checks of one process, which pass, fail or hang as `Machine.faults.checks` says.

    :param config: the configuration that defines the checks; defaults to the machine's.
    """

    def __init__(
        self, machine: Machine, reactor: VirtualReactor, config: Config | None = None
    ) -> None:
        self._machine = machine
        self._config = config
        self._reactor = reactor

    def links(self) -> SimulatedKernel:
        """Return a new connection to the kernel, from which link checks read the interfaces."""
        return SimulatedKernel(self._machine, self._reactor)

    def probe(self, system: str, name: str = "") -> Deferred[None]:
        """Run a system's check of this name; the result fails if the check does."""
        machine = self._machine
        checks = (self._config or machine.config).systems[system].probed
        (check,) = (check for check in checks if check.name == name)
        if check.kind == "link":
            return LinkProbe(self.links, check.target).look()
        duration, error = self._outcome(system, check)
        done: Deferred[None] = Deferred()

        def end() -> None:
            if done.called:
                return  # cancelled
            if error is not None:
                done.errback(error(f"({system}: simulated failure)"))
            else:
                done.callback(None)

        machine.world.schedule(duration, lambda: self._reactor.deliver(end))
        return done

    def _outcome(self, system: str, check: Check) -> tuple[float, type[CheckFailed] | None]:
        """Return the seconds that a check takes, and the class of its error; None if it passes."""
        machine = self._machine
        faults = machine.faults.checks
        flaps = has_fault(machine, faults.flaps, system, check)
        fails = has_fault(machine, faults.fails, system, check) or (
            flaps and machine.rng.random() < FLAPS
        )
        error = CheckFailed
        if not fails and check.role and not is_primary(machine, system, self._config):
            fails = True
            error = CheckFailed if check.standby is None else StandbyAnswer
        duration = CHECK_TIME.draw(machine.rng)
        if hangs(machine, system, check) or duration > check.timeout:
            duration = check.timeout
            fails = True
            error = CheckTimedOut
        if not fails and is_silent(machine, system, check):
            return check.timeout, NoReaction
        if check.name == VERIFY_NAME:  # its result depends only on the services
            fails = not all(map(machine.resources.service_works, _held(machine, system)))
        return duration, error if fails else None
