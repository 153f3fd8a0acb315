"""A whole cluster on virtual time: real nodes, simulated machines, network and hooks.

One seed gives one run. What watches it may check rules, as `flip.simulation.invariants`
do; a broken one raises `Violation` with the seed and the last things that happened.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import replace
from typing import Any

from msgspec import structs
from twisted.internet.defer import Deferred

from flip.config import Config
from flip.config.build import agreed
from flip.consensus.acceptor_store import AGREEMENT, AcceptorState, serialized
from flip.consensus.revision import encode, first, shared
from flip.errors import ConfigError
from flip.simulation.administrator import Administrator
from flip.simulation.daemon import SimulatedNode
from flip.simulation.disk import MemoryDisk
from flip.simulation.environment import Environment, Observers
from flip.simulation.host import validated
from flip.simulation.machine import Machine
from flip.simulation.method import Method
from flip.simulation.observer import WorldObserver
from flip.simulation.rollout import Rollout, follow
from flip.simulation.warm_start import acquaint

DESCRIBED = 10  # machines in a report
NO_FILES: Mapping[str, Mapping[str, Any]] = {}


class Violation(AssertionError):
    """A safety rule was broken.

    :ivar invariant: the name of the rule's class; what failed while time was
        awaited for something else bears the name of that.
    :ivar at: seconds of the world's clock.
    """

    def __init__(self, invariant: str, at: float, text: str) -> None:
        super().__init__(text)
        self.invariant = invariant
        self.at = at


class World(Environment[Machine]):
    """A cluster in its surroundings: how time passes there, and what may be done to it.

    :param description: the configuration file's JSON.
    :param files: others that it may go by later, by name.
    :ivar base: the newest one that any machine goes by.
    :ivar configurations: all that there were, in order.
    """

    def __init__(
        self,
        description: Mapping[str, Any],
        seed: int = 0,
        files: Mapping[str, Mapping[str, Any]] = NO_FILES,
    ) -> None:
        super().__init__(seed, SimulatedNode)
        self.rng = random.Random(seed)
        self.script: tuple[str, ...] = ()  # the faults to come, for reports
        self.broken: BaseException | None = None  # what ends it, from deep inside of a node perhaps
        self.base = self.configure(description)
        self.configurations = [self.base]
        self._files = files
        self._rollout: Rollout | None = None
        self._description = description
        self._consensus = False
        self._administrator: Administrator | None = None
        self.observers.reconfigured.append(self._reconfigured)
        for id in self.base.servers:
            self.machines[id] = self._machine(self.configuration_of(id))

    def configure(self, description: Mapping[str, Any]) -> Config:
        """Read a configuration as a node would."""
        return validated(description)

    def configuration_of(self, id: str, base: Config | None = None) -> Config:
        """A configuration as the node `id` sees it."""
        return replace(base or self.base, id=id)

    def close(self) -> None:
        """Kill everything and forget the disks; nobody is told of that."""
        self.observers = Observers()
        for machine in self.machines.values():
            machine.reboot()
            machine.lose_disk()

    def observe(self, observer: WorldObserver) -> None:
        """Tell `observer` of every event for which its class has a method of its own."""
        for event, callbacks in vars(self.observers).items():
            if getattr(type(observer), event) is not getattr(WorldObserver, event):
                callbacks.append(getattr(observer, event))

    def __getitem__(self, id: str) -> Machine:
        return self.machines[id]

    def start(self, *ids: str) -> None:
        """Start processes, all of them when none is named."""
        for id in ids or tuple(self.machines):
            self.machines[id].start()

    def reload(self, id: str, base: Config) -> None:
        """Have a node go by another configuration, whatever stands against that."""
        self._follow(base)
        self._node(id).follow(self.configuration_of(id, base))
        self.note(f"{id} goes by another configuration")

    def offer(self, id: str, base: Config) -> None:
        """Give a machine another file, and its node SIGHUP, if one runs.

        :raises ConfigError: the node refuses it, and goes on as before.
        """
        before = self.base
        self._follow(base)
        try:
            if self.machines[id].node is None:
                self.machines[id].adopt(self.configuration_of(id, base))
            else:
                self._node(id).reload(self.configuration_of(id, base))
        except ConfigError:
            self._follow(before)
            raise
        self.note(f"{id} has another configuration")

    def _node(self, id: str) -> SimulatedNode:
        node = self.machines[id].running_node
        assert isinstance(node, SimulatedNode)
        return node

    def _follow(self, base: Config) -> None:
        self.base = base
        if base not in self.configurations:
            self.configurations.append(base)

    def install(self, id: str, base: Config) -> None:
        """Another server, equipped as the others are, that nobody starts yet."""
        like = next(iter(self.machines.values()))
        machine = self.machines[id] = self._machine(self.configuration_of(id, base))
        machine.hook_time, machine.uplink = like.hook_time, like.uplink
        machine.retired = True
        for reconfigured in self.observers.reconfigured:
            reconfigured(machine)

    def _machine(self, config: Config) -> Machine:
        return Machine(self, config, MemoryDisk(f"{config.id}/journal.sqlite"))

    def roll_out(self, file: str) -> None:
        """Have all machines go by another one of `files`.

        :raises ConfigError: it cannot follow the one before.
        """
        former = self._rollout.base if self._rollout is not None else self.base
        base = self.configure(self._files[file])
        follow(former, base)
        self._rollout = Rollout(self, base, self._rollout, self.install, self.offer)
        self._rollout.begin()

    @property
    def changing(self) -> bool:
        """Whether some machines still have to take the last change."""
        return self.administered or (self._rollout is not None and not self._rollout.done)

    @property
    def administered(self) -> bool:
        """Whether the administrator is still at work."""
        return self._administrator is not None and not self._administrator.done

    def agree(self, description: Mapping[str, Any], *ids: str) -> None:
        """Give machines a file; from their next start on, they take part in the consensus."""
        self._consensus = True
        for id in ids or self.machines:
            self.machines[id].file = description

    def found(self, homes: Mapping[str, Mapping[str, str]]) -> None:
        """Before any node starts, store a first revision with this placement on every disk."""
        self.agree(self._description)
        file = shared(self._description)
        revision = first(file, {id: id for id in self.machines})
        document = encode(structs.replace(revision, homes={k: dict(v) for k, v in homes.items()}))
        for id, machine in self.machines.items():
            page = AcceptorState(id, revision.number, document, base=encode(file))
            machine.disk.saved[AGREEMENT] = serialized(page)
            machine.adopt(agreed(machine.config, revision.number, homes))

    def change(self, method: Method, file: str | None = None) -> None:
        """Have the administrator make a change, with one of `files` if the method takes one."""
        if self._administrator is None:
            self._administrator = Administrator(self, self._description, self._install_with)
        self._administrator.change(method, None if file is None else self._files[file])

    def _install_with(self, id: str, description: Mapping[str, Any]) -> None:
        self.install(id, self.configure(description))
        self.machines[id].file = description

    def _reconfigured(self, machine: Machine) -> None:
        """With consensus, `base` is the configuration of the latest revision that a member runs."""
        config = machine.config
        if not self._consensus or machine.retired or config.joining:
            return
        latest = max(one.config.revision for one in self.machines.values())
        if config.revision == latest:
            self._follow(config)

    def start_acquainted(self) -> None:
        """Start all processes, as if their nodes had known one another for long.

        For large clusters: a thousand nodes would take minutes over a cold start.
        """
        network = self.network
        loss, network.loss = network.loss, 1.0
        self.start()
        acquaint(self.machines.values(), self.rng)
        network.loss = loss

    def addresses(self, *ids: str) -> list[str]:
        return [self.machines[id].address for id in ids]

    def cut(self, sources: Iterable[str], targets: Iterable[str], *, one_way: bool = False) -> None:
        """No packet gets from `sources` to `targets`, nor back."""
        here, there = self.addresses(*sources), self.addresses(*targets)
        self.note(f"cut {here} {'->' if one_way else '<->'} {there}")
        self.network.cut(here, there)
        if not one_way:
            self.network.cut(there, here)

    def cut_all(self) -> None:
        """Nobody can talk to anybody."""
        for id in self.machines:
            self.cut((id,), self.others(id))

    def heal(self, sources: Iterable[str] = (), targets: Iterable[str] = ()) -> None:
        """Undo all cuts, or those between two groups."""
        here, there = self.addresses(*sources), self.addresses(*targets)
        self.note(f"heal {here or 'everything'} {there}")
        if here:
            self.network.heal(here, there)
            self.network.heal(there, here)
        else:
            self.network.heal()

    def others(self, id: str) -> list[str]:
        return [other for other in self.machines if other != id]

    def needed(self, id: str) -> int:
        """How many machines, itself included, a machine has to reach: fewer with a witness."""
        base = self.machines[id].config
        if base.witness is None:
            return base.quorum
        here = self.machines[id].address
        if any(self.network.mutual(here, witness) for witness in base.witness.addresses):
            return base.quorum - 1
        return max(base.quorum, len(base.servers) // 2 + 1)

    def fault(self, text: str, began: bool = True) -> None:
        """Tell all observers of a fault, or (`began` False) of the end of one."""
        self.note(text if began else f"no longer: {text}")
        for fault in self.observers.fault:
            fault(text, began)

    def run(self, seconds: float) -> None:
        """Let time pass."""
        end = self.now + seconds
        while self._step(end):
            pass
        self.agenda.now = end

    def run_until(self, condition: Callable[[], bool], limit: float) -> float:
        """Let time pass until `condition` holds; returns the seconds that took.

        :raises Violation: it did not within `limit` seconds.
        """
        began = self.now
        while not condition():
            if not self._step(began + limit):
                self.agenda.now = began + limit
                if not condition():
                    raise self.violation(f"not within {limit} s", "awaited")
        return self.now - began

    def await_served(self, id: str, data: Collection[str], limit: float) -> float:
        """Let time pass until one machine serves just this."""
        return self.run_until(lambda: self.machines[id].held() == data, limit)

    def await_fired(self, deferred: Deferred[None], limit: float) -> float:
        """Let time pass until a deferred fires."""
        return self.run_until(lambda: bool(deferred.called), limit)

    def await_touch(self, id: str, limit: float) -> float:
        """Let time pass until a node is in touch."""
        membership = self.machines[id].running_node.parts.membership
        return self.run_until(lambda: membership.in_touch, limit)

    def await_end(self, machine: Machine, limit: float) -> float:
        """Let time pass until no process runs on a machine."""
        return self.run_until(lambda: machine.node is None, limit)

    def _step(self, end: float) -> bool:
        """The next thing that happens before `end`; False if nothing does."""
        if not self.agenda.step(end):
            return False
        for stepped in self.observers.stepped:
            stepped(self.agenda.now)
        if self.broken is not None:
            raise self.broken  # whatever a node made of it: to some it was a hook that failed
        return True

    def violation(self, text: str, invariant: str) -> Violation:
        """The error of a broken rule, with everything that tells how it came about."""
        lines = [f"seed {self.seed}, {self.now:.3f} s: {invariant}: {text}"]
        if self.script:
            lines += ["schedule:", *(f"    {fault}" for fault in self.script)]
        lines += ["last:", *self.history]
        for machine in list(self.machines.values())[:DESCRIBED]:
            lines.append(f"{machine.id} serves {sorted(machine.served)}; {describe(machine)}")
        return Violation(invariant, self.now, "\n".join(lines))


def describe(machine: Machine) -> str:
    """One line on what a node believes."""
    if machine.node is None:
        return "not running"
    membership, reconciler = machine.node.parts.membership, machine.node.parts.reconciler
    states = {member.id: membership.roster.state(member.id).value for member in membership.roster}
    wanted = {name: sorted(system.wanted) for name, system in reconciler.systems.items()}
    claims = {
        name: {datum: phase.name for datum, phase in phases.items()}
        for name, phases in membership.own.claims.items()
    }
    return (
        f"in touch {membership.in_touch}, settled {membership.settled}, {states},"
        f" wanted {wanted}, claims {claims}"
    )
