"""That somebody serves what somebody could, and nobody what another one had better."""

from __future__ import annotations

from collections.abc import Collection, Iterator

from flip.config.values import System
from flip.exclusive.lease import kept
from flip.programs.runner import HookCall
from flip.simulation.blind_view import BlindView
from flip.simulation.invariants.invariant import Invariant
from flip.simulation.invariants.queues import queueing
from flip.simulation.invariants.truth import PACE, GroundTruth
from flip.simulation.lifetimes import LATEST
from flip.simulation.machine import Machine
from flip.simulation.placement import Point
from flip.simulation.world import World
from flip.wire.eligibility import EligibilityState


class Served(Invariant):
    """Nothing stays dark for long that somebody could serve, or with somebody who is not fit.

    Where a quorum of running members reach one another and nobody else, and have all others
    down, one of them serves every data point of every system for which any of them is fit,
    none that is unfit, drained or kept out serves any, and no two the same (whatever they know
    of each other: `Overlaps` is stricter where they do), but where all serve all,
    `GroundTruth.settling` later at the latest, and the time for which the system's hooks wait for one
    another (`queueing`), and a lease where the system is exclusive or waits for that, and the
    time between two looks where a hook `verify` has to notice. How soon the others are down is
    for `MissedDown` to say.

    The time begins anew after what nobody can help: packets are lost, or late ones still arrive
    (those of a dead holder renew its grants); a hook of the system fails or hangs, or waits for
    another try; a voter has to be silent, or cannot write, a guard stands still, or a member takes
    all others for dead; a node runs a different configuration from the world's (R7); a
    fence blocks the system.
    """

    def __init__(self, world: World, truth: GroundTruth) -> None:
        super().__init__(world, truth)
        self._points: dict[str, frozenset[Point]] = {}
        self._since: dict[tuple[Point, str], float] = {}  # what is wrong, see `_wrong`
        self._hooks: dict[tuple[str, Point], float] = {}  # since when each runs
        self._next = 0.0
        self._go_by()

    def _go_by(self) -> None:
        self._points = {
            name: frozenset((name, datum) for datum in system.points)
            for name, system in self.world.base.systems.items()
        }

    def reconfigured(self, machine: Machine) -> None:
        """It has to be served by the new configuration, in the time that this takes."""
        self._go_by()
        self._since.clear()

    def process_changed(self, machine: Machine) -> None:
        """A restart between two looks interrupts the quorum as well."""
        if machine.node is None:
            self._since.clear()

    def hook_started(self, machine: Machine, call: HookCall) -> None:
        """Keep since when it runs."""
        self._hooks[machine.id, (call.system, call.datum)] = self.world.now

    def hook_ended(self, machine: Machine, call: HookCall, good: bool) -> None:
        """It was not one that hangs."""
        self._hooks.pop((machine.id, (call.system, call.datum)), None)

    def stepped(self, now: float) -> None:
        """Look now and then."""
        if now >= self._next:
            self._next = now + PACE
            self._look()

    def _look(self) -> None:
        now = self.world.now
        side = [] if self.truth.lossy or now < self.truth.arrived else self._side()
        before, self._since = self._since, {}
        for name, system in self.world.base.systems.items():
            wrong = set(self._wrong(side, name))
            if wrong and self._can(side, system):
                for one in wrong:
                    self._since[one] = since = before.get(one, now)
                    if now - since > self._bound(system, side):
                        (_, datum), who = one
                        raise self.violated(
                            f"{who} has served {datum} of {name} for {now - since:.3f} s"
                        )

    def _wrong(self, side: Collection[Machine], name: str) -> Iterator[tuple[Point, str]]:
        """What nobody serves, what several do, and what somebody does who is not fit; and who."""
        for point in self._points[name].difference(*(machine.served for machine in side)):
            if not self._answered(point, side):
                yield point, "nobody"
        if not self.truth.single((name, "")):
            return
        owners: dict[str, str] = {}
        for machine in side:
            for datum in machine.held(name):
                if machine.standing(name) is not EligibilityState.FIT:
                    yield (name, datum), f"{machine.id}, which is not fit,"
                if datum in owners:
                    yield (name, datum), f"{owners[datum]} as well as {machine.id}"
                owners[datum] = machine.id

    def _answered(self, point: Point, side: Collection[Machine]) -> bool:
        """Whether nobody may take an address yet, since somebody else has it (`on_conflict`)."""
        addressing = self.world.base.systems[point[0]].addressing
        if addressing is None or addressing.on_conflict != "wait":
            return False
        strangers = self.world.strangers
        return any(point in other.served for other in self.world.machines.values()) or any(
            address.ip in strangers
            for machine in side
            for address in machine.placement.addresses_of(point)
        )

    def _side(self) -> Collection[Machine]:
        """The members of the quorum side, if they all have all others down."""
        machines, ids = self.world.machines, self.truth.quorum_side()
        others = machines.keys() - set(ids)
        side = [machines[id] for id in ids]
        if any(one.config.digest != self.world.base.digest for one in side):
            return []  # it may not even list the others
        gone = not any(machine.state(other).present for machine in side for other in others)
        return side if gone else []

    def _can(self, side: Collection[Machine], system: System) -> bool:
        servers = [one for one in side if system.name in one.config.me.systems]
        if any(self._hindered(machine, system) for machine in servers):
            return False
        if system.fenced or (system.exclusive and any(map(_cannot_vote, side))):
            return False
        return any(
            machine.standing(system.name) is EligibilityState.FIT
            and not machine.leaving
            and machine.placement.connected(system.name)
            for machine in servers
        )

    def _hindered(self, machine: Machine, system: System) -> bool:
        """Whether hooks of a machine do not do what they should, or its guard does not."""
        parts = machine.running_node.parts
        reconciler = parts.reconciler.systems[system.name]
        if machine.failing or machine.hanging or machine.slow or reconciler.failures():
            return True
        if isinstance(parts.reconciler.cluster_view, BlindView) or any(
            one.frozen for one in machine.guards.values()
        ):
            return True
        latest = self.world.now - machine.hook_time.longest  # what began before that hangs
        return any(
            holding.running and self._hooks.get((machine.id, (system.name, datum)), latest) < latest
            for datum, holding in reconciler.holdings.items()
        )

    def _bound(self, system: System, side: Collection[Machine]) -> float:
        lease, addressing = 0.0, system.addressing
        if system.exclusive:
            lease = kept(system.lease)
        elif addressing is not None and addressing.wait_for_lease:
            lease = addressing.kernel_lease + LATEST
        # What vanished where nobody tells flip is missed at the next look.
        look = system.check_interval if system.verify is not None else 0.0
        return self.truth.settling + lease + look + queueing(system, side)


def _cannot_vote(machine: Machine) -> bool:
    parts = machine.running_node.parts
    return (
        bool(parts.silence.alarm) or parts.lease_server.voter.barred() or not machine.disk.writable
    )
