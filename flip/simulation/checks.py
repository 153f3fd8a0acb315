"""Simulated health checks, implementing `flip.checks.prober.Prober`."""

from __future__ import annotations

from twisted.internet.defer import Deferred

from flip.checks.link import LinkProbe
from flip.config import Config
from flip.errors import CheckFailed
from flip.simulation.distributions import Uniform
from flip.simulation.health import affects
from flip.simulation.kernel import SimulatedKernel
from flip.simulation.machine import Machine
from flip.simulation.reactor import VirtualReactor

CHECK_TIME = Uniform(0.0005, 0.02)
FLAPS = 0.5  # probability that a flapping health check fails


class SimulatedProber:
    """The health checks of one process, which pass, fail or hang according to `Machine.ailing`.

    :param config: the configuration that defines the checks; defaults to the machine's.
    """

    def __init__(
        self, machine: Machine, reactor: VirtualReactor, config: Config | None = None
    ) -> None:
        self._machine = machine
        self._config = config
        self._reactor = reactor

    def links(self) -> SimulatedKernel:
        return SimulatedKernel(self._machine, self._reactor)

    def probe(self, system: str, name: str = "") -> Deferred[None]:
        machine = self._machine
        ailing, rng = machine.ailing, machine.rng
        checks = (self._config or machine.config).systems[system].checks
        (check,) = (one for one in checks if one.name == name)
        if check.kind == "link":
            return LinkProbe(self.links, check.target).look()
        fails = affects(ailing.fails, system, check) or (
            affects(ailing.flaps, system, check) and rng.random() < FLAPS
        )
        takes = CHECK_TIME.draw(rng)
        if affects(ailing.hangs, system, check) or takes > check.timeout:
            takes, fails = check.timeout, True
        done: Deferred[None] = Deferred()

        def end() -> None:
            if done.called:
                return  # cancelled
            if fails:
                done.errback(CheckFailed(f"({system}: simulated failure)"))
            else:
                done.callback(None)

        machine.world.schedule(takes, lambda: self._reactor.deliver(end))
        return done
