"""The node of a simulated machine, and everything that it stands on there."""

from __future__ import annotations

import random
from collections.abc import Callable, Sequence
from functools import partial

from twisted.internet.defer import Deferred, maybeDeferred, succeed
from twisted.internet.task import deferLater
from twisted.python.failure import Failure

from flip.addresses.provider import AddressProvider, Results
from flip.agreement.loaded import Loaded
from flip.config import Config
from flip.config.values import System
from flip.guard.daemon import RemoteGuard, longest_hook
from flip.journal.journal import Journal
from flip.node import Node
from flip.programs.call import Hook, HookCall, HookResult
from flip.reload import Reload
from flip.simulation.agreed import ledger
from flip.simulation.checks import SimulatedProber
from flip.simulation.echo import SimulatedEcho
from flip.simulation.guard import guard_of
from flip.simulation.hooks import SimulatedHooks
from flip.simulation.kernel import SimulatedKernel
from flip.simulation.machine import Machine
from flip.simulation.reactor import VirtualReactor
from flip.wire.seal import stretch


class SimulatedNode(Node):
    """The node of one life of a machine's daemon.

    :param life: tells it from the other lives on its machine.
    """

    def __init__(self, machine: Machine, reactor: VirtualReactor, life: int) -> None:
        config, world, mount = machine.config, machine.world, machine.disk.mount()
        reactor.at_end.append(mount.vanish)
        runner = SimulatedHooks(machine, reactor)

        def elsewhere(sync: Callable[[], None]) -> Deferred[None]:
            latency = machine.disk.latency
            return deferLater(reactor, latency, sync) if latency else maybeDeferred(sync)

        super().__init__(
            config,
            reactor,
            random.Random(f"{world.seed} {machine.id} {life}"),
            keys=_keys(config),
            wall=machine.wall,
            journal=Journal(mount, now=machine.wall, elsewhere=elsewhere),
            runner=runner,
            hooks=_found(config),
            failed=machine.stop,
            guard=guard_of(machine, reactor, runner),
            kernel=lambda: SimulatedKernel(machine, reactor),
            prober=SimulatedProber(machine, reactor),
            echo=_echo(machine, reactor, life),
            ciphers=world.ciphers,
            agreed=None
            if machine.host is None
            else (
                ledger(mount, f"{machine.id}{life}", elsewhere, machine.wall),
                machine.host(machine),
            ),
        )
        self._machine = machine
        self._life = life
        self._make_guard = partial(guard_of, machine, reactor, runner)

    def startService(self) -> None:
        """Start; what it asks of the kernel is told to all observers, as hooks are."""
        super().startService()
        if self.parts.addresses is not None:
            _overhear(self._machine, self.parts.addresses.provider)

    def reload(self, config: Config) -> None:
        """SIGHUP, when the file has become another one.

        :raises ConfigError: it is refused, and all is as it was.
        """

        async def switch(loaded: Loaded) -> None:
            self.follow(loaded.config)

        def read(*what: object) -> Deferred[Loaded]:
            return succeed(_loaded(config))

        failures: list[Failure] = []
        asked = Reload(_loaded(self.config), lambda: self.parts, read, switch).reload()
        asked.addErrback(failures.append)  # nothing takes time here
        if failures:
            failures[0].raiseException()

    def follow(self, config: Config) -> None:
        """Go by another configuration."""
        machine, reactor, before = self._machine, self.reactor, self.parts
        machine.adopt(config)
        longest = longest_hook(config)
        if isinstance(before.guard, RemoteGuard) and longest is not None:
            before.guard.switch(longest)
        self.switch(
            config,
            keys=_keys(config),
            hooks=_found(config),
            prober=SimulatedProber(machine, reactor),
            guard=before.guard or self._make_guard(),
            echo=_echo(machine, reactor, self._life),
        )
        if before.addresses is None and self.parts.addresses is not None:
            _overhear(machine, self.parts.addresses.provider)


def _loaded(config: Config) -> Loaded:
    """What `flip.agreement.loaded.read` would make of a file."""
    return Loaded(config, _found(config), _keys(config), {}, {})


def _keys(config: Config) -> tuple[bytes, ...]:
    return tuple(map(stretch, config.keys))


def _found(config: Config) -> dict[str, dict[str, Hook]]:
    return {name: _hooks(config.systems[name]) for name in config.me.systems}


def _echo(machine: Machine, reactor: VirtualReactor, life: int) -> SimulatedEcho | None:
    if machine.config.witness is None:
        return None
    rng = random.Random(f"{machine.world.seed} {machine.id} {life} echo")
    return SimulatedEcho(reactor, machine.world.network, rng)


def _hooks(system: System) -> dict[str, Hook]:
    """What `flip.programs.hooks.find_hooks` would find."""
    programs = {"on_acquire": system.on_acquire, "on_release": system.on_release}
    found = {}
    if system.provider is None:
        programs |= {"alive": system.alive, "down": system.down, "verify": system.verify}
    else:
        found = dict.fromkeys(("alive", "down", "verify"), Hook(system.provider, ()))
    return found | {event: Hook(name, (name,)) for event, name in programs.items() if name}


def _overhear(machine: Machine, provider: AddressProvider) -> None:
    run_all = provider.run_all

    def overheard(calls: Sequence[HookCall]) -> Deferred[Results]:
        for call in calls:
            machine.hook_started(call)

        def ended(results: Results) -> Results:
            for call, result in zip(calls, results, strict=True):
                machine.hook_ended(call, isinstance(result, HookResult))
            return results

        return run_all(calls).addCallback(ended)

    provider.run_all = overheard  # type: ignore[method-assign]
