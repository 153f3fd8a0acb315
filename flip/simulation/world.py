"""A whole cluster on virtual time: production nodes with simulated hosts, network and hooks.

The seed fully determines a run. Observers such as `flip.simulation.invariants` may check safety
rules; a violation raises `Violation` with the seed and the most recent events.

There are three ways to change the configuration. `change` and `move` use the production commands
and consensus (`Administrator`). `roll_out` reloads one node after the other without consensus
(`Rollout`). `reload` and `offer` act on a single machine.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Collection, Iterable, Mapping
from typing import Any

from msgspec import structs

from flip.cluster.consensus.acceptor_store import AGREEMENT, AcceptorState, serialized
from flip.cluster.consensus.revision import encode, first, shared
from flip.config import Config
from flip.config.build import seen_by, with_revision
from flip.errors import ConfigError
from flip.kernel.interface import Address
from flip.simulation.administrator import Administrator
from flip.simulation.daemon import SimulatedNode
from flip.simulation.disk import MemoryDisk
from flip.simulation.environment import Environment, Observers
from flip.simulation.faults.facts import FaultFacts, facts_of_text
from flip.simulation.host import validated
from flip.simulation.lans import CLUSTER, Lans
from flip.simulation.machine import Machine
from flip.simulation.method import Method
from flip.simulation.observer import WorldObserver
from flip.simulation.placement import interfaces, watched_links
from flip.simulation.rollout import Rollout, follow
from flip.simulation.warm_start import introduce

DESCRIBED = 10  # maximum number of machines in a violation report
NO_FILES: Mapping[str, Mapping[str, Any]] = {}


class Violation(AssertionError):
    """A violation of a safety invariant.

    :ivar invariant: the class name of the invariant, or a label for any other failure, such as
        "awaited" for a timeout in `World.run_until`.
    :ivar at: the simulation time, in seconds.
    """

    def __init__(self, invariant: str, at: float, text: str) -> None:
        super().__init__(text)
        self.invariant = invariant
        self.at = at


class World(Environment[Machine]):
    """A simulated cluster, with methods to advance time, reconfigure nodes and inject faults.

    `Environment` provides what machines can access too: `machines` by ID, the `network`, the
    `agenda` of pending events with the time `now`, the `observers`, and `note` for the `history`.

    :param description: the configuration file's JSON.
    :param files: further configuration files, by name, that may be applied later.
    :ivar base: the newest configuration that any machine uses, as seen by an arbitrary one of
        them; `configuration_of` gives a particular node's view of it.
    :ivar configurations: all configurations used so far, in order.
    """

    def __init__(
        self,
        description: Mapping[str, Any],
        seed: int = 0,
        files: Mapping[str, Mapping[str, Any]] = NO_FILES,
    ) -> None:
        super().__init__(seed, SimulatedNode)
        self.rng = random.Random(seed)
        self.script: tuple[str, ...] = ()  # the scheduled faults, for reports
        self.broken: BaseException | None = None  # ends the run, even if a node swallowed it
        self.base = self.configure(description)
        self.configurations = [self.base]
        self._files = files
        self._rollout: Rollout | None = None
        self._description = description
        self._consensus = False  # true once `agree` has been called
        self._administrator: Administrator | None = None
        self.observers.reconfigured.append(self._reconfigured)
        for id in self.base.servers:
            self.machines[id] = self._machine(self.configuration_of(id))

    def configure(self, description: Mapping[str, Any]) -> Config:
        """Read a configuration as a node would."""
        return validated(description)

    def configuration_of(self, id: str, base: Config | None = None) -> Config:
        """Return `base`, or the current configuration, as seen by node `id`."""
        return seen_by(base or self.base, id)

    def close(self) -> None:
        """Kill all processes and discard the disks, without notifying observers."""
        self.observers = Observers()
        self.cloud.watchers.clear()
        for machine in self.machines.values():
            machine.reboot()
            machine.lose_disk()

    def observe(self, observer: WorldObserver) -> None:
        """Subscribe `observer` to every event whose method its class overrides."""
        for event, callbacks in vars(self.observers).items():
            if getattr(type(observer), event) is not getattr(WorldObserver, event):
                callbacks.append(getattr(observer, event))

    def __getitem__(self, id: str) -> Machine:
        return self.machines[id]

    def start(self, *ids: str) -> None:
        """Start the daemons on the named machines, or on all machines by default."""
        for id in ids or tuple(self.machines):
            self.machines[id].start()

    def reload(self, id: str, base: Config) -> None:
        """Force a node to switch to a different configuration, bypassing the reload checks."""
        self._set_base(base)
        self._node(id).follow(self.configuration_of(id, base))
        self.note(f"{id} switches to a new configuration")

    def offer(self, id: str, base: Config) -> None:
        """Give a machine a new configuration file, and reload its node if one is running.

        :raises ConfigError: the node rejected the file and keeps its current configuration.
        """
        before = self.base
        self._set_base(base)
        try:
            if self.machines[id].node is None:
                self.machines[id].adopt(self.configuration_of(id, base))
            else:
                self._node(id).reload(self.configuration_of(id, base))
        except ConfigError:
            self._set_base(before)
            raise
        self.note(f"{id} has a new configuration")

    def _node(self, id: str) -> SimulatedNode:
        node = self.machines[id].running_node
        assert isinstance(node, SimulatedNode)
        return node

    def _set_base(self, base: Config) -> None:
        self.base = base
        if base not in self.configurations:
            self.configurations.append(base)

    def install(self, id: str, base: Config) -> None:
        """Add a machine with the same hook time and uplink as the others, without starting it."""
        model = next(iter(self.machines.values()))
        machine = self.machines[id] = self._machine(self.configuration_of(id, base))
        machine.hooks.duration = model.hooks.duration
        machine.uplink = model.uplink
        machine.retired = True  # until the rollout or the administrator starts it
        for reconfigured in self.observers.reconfigured:
            reconfigured(machine)

    def _machine(self, config: Config) -> Machine:
        return Machine(self, config, MemoryDisk(f"{config.id}/journal.sqlite"))

    def roll_out(self, file: str) -> None:
        """Roll out one of `files` to all machines, node by node.

        :raises ConfigError: the change from the previous configuration requires a restart.
        """
        former = self._rollout.base if self._rollout is not None else self.base
        base = self.configure(self._files[file])
        follow(former, base)  # only checks that the change needs no restart
        self._rollout = Rollout(self, base, self._rollout, self.install, self.offer)
        self._rollout.begin()

    @property
    def changing(self) -> bool:
        """True while some machines have yet to apply the latest change."""
        return self.administered or (self._rollout is not None and not self._rollout.done)

    @property
    def administered(self) -> bool:
        """True while the administrator has unfinished work."""
        return self._administrator is not None and not self._administrator.done

    def agree(self, description: Mapping[str, Any], *ids: str) -> None:
        """Give machines a file, so that they take part in consensus from their next start."""
        self._consensus = True
        for id in ids or self.machines:
            self.machines[id].file = description

    def store_first_revision(self, homes: Mapping[str, Mapping[str, str]]) -> None:
        """Before any node starts, store a first revision with this placement on every disk.

        :param homes: by system and data point, the ID of the default owner.
        """
        self.agree(self._description)
        file = shared(self._description)
        storage_identities = {id: id for id in self.machines}
        revision = first(file, storage_identities)
        document = encode(
            structs.replace(
                revision, homes={system: dict(owners) for system, owners in homes.items()}
            )
        )
        for id, machine in self.machines.items():
            state = AcceptorState(id, revision.number, document, base=encode(file))
            machine.disk.saved[AGREEMENT] = serialized(state)
            machine.adopt(with_revision(machine.config, revision.number, homes))

    def change(self, method: Method, file: str | None = None) -> None:
        """Have the administrator make a change, with one of `files` if the method takes one."""
        self._administrate().change(method, None if file is None else self._files[file])

    def file(self, name: str | None = None) -> Mapping[str, Any]:
        """Return one of `files`, or by default the file that was deployed to all hosts last."""
        if name is not None:
            return self._files[name]
        return self._description if self._administrator is None else self._administrator.file

    def move(self, name: str, target: str) -> None:
        """Have the administrator move a data point or a failover system."""
        self._administrate().move(name, target)

    def set_disabled(self, system: str, *, disabled: bool) -> None:
        """Have the administrator disable or enable a system."""
        self._administrate().set_disabled(system, disabled=disabled)

    @property
    def stopped_systems(self) -> Collection[str]:
        """The systems for which `flip disable` has succeeded, until the operator enables them."""
        return () if self._administrator is None else self._administrator.stopped

    def _administrate(self) -> Administrator:
        if self._administrator is None:
            self._administrator = Administrator(self, self._description, self._install_with)
        return self._administrator

    def _install_with(self, id: str, description: Mapping[str, Any]) -> None:
        self.install(id, self.configure(description))
        self.machines[id].file = description

    def _reconfigured(self, machine: Machine) -> None:
        """With consensus, keep `base` at the latest revision that any node runs."""
        config = machine.config
        if not self._consensus or machine.retired or config.joining:
            return  # a retired or joining machine does not run the cluster's configuration
        latest = max(peer.config.revision for peer in self.machines.values())
        if config.revision == latest:
            self._set_base(config)

    def warm_start(self) -> None:
        """Start all nodes as if they had already finished the initial sync.

        Use this for large clusters: a cold start of a thousand nodes takes minutes.
        """
        network = self.network
        loss = network.loss
        network.loss = 1.0  # the packets of the normal start must not arrive
        self.start()
        introduce(self.machines.values(), self.rng)
        network.loss = loss

    def addresses(self, *ids: str) -> list[str]:
        return [self.machines[id].address for id in ids]

    def cut(self, sources: Iterable[str], targets: Iterable[str], *, one_way: bool = False) -> None:
        """Drop packets from `sources` to `targets`, and in reverse unless `one_way` is true."""
        source_ips = self.addresses(*sources)
        target_ips = self.addresses(*targets)
        self.note(f"partition {source_ips} {'->' if one_way else '<->'} {target_ips}")
        self.network.cut(source_ips, target_ips)
        if not one_way:
            self.network.cut(target_ips, source_ips)

    def heal(self, sources: Iterable[str] = (), targets: Iterable[str] = ()) -> None:
        """Heal the partition between two groups, or all partitions by default."""
        source_ips = self.addresses(*sources)
        target_ips = self.addresses(*targets)
        self.note(f"heal {source_ips or 'everything'} {target_ips}")
        if source_ips:
            self.network.heal(source_ips, target_ips)
            self.network.heal(target_ips, source_ips)
        else:
            self.network.heal()

    def separate_networks(self, clients: Mapping[str, bool]) -> None:
        """Give gossip a LAN of its own, before any node starts; see `flip.simulation.lans`.

        :param clients: whether each other LAN has a gateway, by interface.
        """
        self.network.lans = Lans(clients)
        self.observers.reconfigured.append(self._connect)
        for machine in self.machines.values():
            machine.stack.plug_in(CLUSTER)
            self._connect(machine)

    def _connect(self, machine: Machine) -> None:
        """Give a machine its own addresses on the cluster's LAN, and on those of its systems."""
        lans = self.lans
        number = list(self.machines.values()).index(machine) + 1
        machine.stack.configure(Address(CLUSTER, machine.address, 16))
        config = machine.config
        names = interfaces(config, machine.id)
        for name in sorted(lans.subnets.keys() & names):
            ip = lans.ips[machine.address, name] = f"{lans.subnets[name]}.{number}"
            machine.stack.configure(Address(name, ip, 24), Address(name, f"fe80::{number}", 64))
        lans.watched[machine.address] = sorted(watched_links(config))
        self.network.changes += 1

    def set_port(self, host: str, interface: str, *, dead: bool) -> None:
        """Make a port drop all frames although it has a carrier, or repair it.

        :param host: a machine's ID, or the address of an outside host.
        """
        lans = self.lans
        address = self.machines[host].address if host in self.machines else host
        update = lans.dead.add if dead else lans.dead.discard
        update((address, interface))
        self.network.changes += 1
        self.note(f"the port of {host} on {interface} {'is dead' if dead else 'works again'}")

    def others(self, id: str) -> list[str]:
        return [other for other in self.machines if other != id]

    def needed(self, id: str) -> int:
        """Return how many machines, itself included, a machine must reach to have quorum.

        Without a witness, that is the configured quorum. With one, it is at least a majority,
        except that a reachable witness lets exactly half of the servers act.
        """
        base = self.machines[id].config
        if base.witness is None:
            return base.quorum
        here = self.machines[id].address
        reached = any(self.network.mutual(here, witness) for witness in base.witness.addresses)
        # Counted without the production arithmetic, which the invariants check against this.
        half, odd = divmod(len(base.servers), 2)
        majority = half + 1
        witness_breaks_tie = reached and not odd and majority >= base.quorum
        if witness_breaks_tie:
            return half
        return max(base.quorum, majority)

    def fault(self, text: str, began: bool = True, *, facts: FaultFacts | None = None) -> None:
        """Notify observers of the start of a fault, or of its end if `began` is False.

        :param facts: what the invariants judge by; by default, what the text reveals.
        """
        self.note(text if began else f"ended: {text}")
        for fault in self.observers.fault:
            fault(text, began)
        facts = facts or facts_of_text(text)
        for fault_changed in self.observers.fault_changed:
            fault_changed(facts, began)

    def run(self, seconds: float) -> None:
        """Advance the simulation by `seconds`."""
        end = self.now + seconds
        while self._step(end):
            pass
        self.agenda.now = end

    def run_until(self, condition: Callable[[], bool], limit: float) -> float:
        """Advance the simulation until `condition` holds, and return the elapsed seconds.

        :raises Violation: the condition did not hold within `limit` seconds.
        """
        began = self.now
        while not condition():
            if not self._step(began + limit):
                self.agenda.now = began + limit
                if not condition():
                    raise self.violation(f"condition not met within {limit} s", "awaited")
        return self.now - began

    def _step(self, end: float) -> bool:
        """Run the next event; return False if there is none up to `end`."""
        if not self.agenda.step(end):
            return False
        now = self.agenda.now
        for stepped in self.observers.stepped:
            stepped(now)
        if self.broken is not None:
            raise self.broken  # a node may have swallowed it, for example as a hook failure
        return True

    def violation(self, text: str, invariant: str) -> Violation:
        """Return a `Violation` with the seed, schedule, recent events and node states."""
        lines = [f"seed {self.seed}, {self.now:.3f} s: {invariant}: {text}"]
        if self.script:
            lines += ["schedule:", *(f"    {fault}" for fault in self.script)]
        lines += ["recent events:", *self.history]
        for machine in list(self.machines.values())[:DESCRIBED]:
            lines.append(
                f"{machine.id} serves {sorted(machine.resources.served)}; {describe(machine)}"
            )
        return Violation(invariant, self.now, "\n".join(lines))


def describe(machine: Machine) -> str:
    """Return a one-line summary of a node's view of the cluster."""
    return "not running" if machine.node is None else str(machine.beliefs)
