"""What is so in a simulated world, whatever its nodes believe."""

from __future__ import annotations

from collections.abc import Iterator

from flip.membership.detector import rotation
from flip.membership.health import WORST
from flip.simulation.invariants.configurations import Configurations
from flip.simulation.machine import Machine
from flip.simulation.observer import WorldObserver
from flip.simulation.placement import Point
from flip.simulation.world import World

PACE = 0.25  # seconds from one look at what lasts for a while to the next
STRETCH = 1 + WORST  # times, at most, that a node's health lengthens its probes
CALLS = 4  # of a slow machine that a ping and its answer may have to wait for


class GroundTruth(WorldObserver):
    """Who runs, who reaches whom, and for how long nothing has changed about that.

    What is computed is kept until something changes: sets of machines are the
    bits of a number, so that a thousand of them cost little.

    :ivar configs: what the machines go by.
    :ivar changed: when something was last broken, or made whole, or configured in another way.
    :ivar arrived: when all has arrived that was sent before that, if packets were late then.
    :ivar epoch: how often that has happened.
    """

    def __init__(self, world: World) -> None:
        self.world = world
        self.configs = Configurations(world)
        self.changed = 0.0
        self.arrived = 0.0
        self.epoch = 0
        self._cuts = world.network.changes
        self._bits: dict[str, int] = {}
        self._sets: dict[str, int] = {}  # by id: the running machines that it reaches directly
        self._running = 0
        self._known = -1  # the epoch that these are of
        self._reached: dict[str, int] = {}  # whom each reaches, in the epoch that was looked at
        self._needed: dict[str, int] = {}  # how many each has to reach, then
        self._since: dict[str, float] = {}
        self._judged = -1
        self._ill_until = 0.0  # when the last probe ends that an ill node may have begun
        self._next = 0.0  # when to look again whether one is ill
        self._runs: dict[str, float] = {}  # since when each runs, without a break
        self._whole = 0.0  # since when no cut has come or gone, and no packet was lost or late

    def fault(self, text: str, began: bool) -> None:
        """Something was broken, or is whole again; this is told before it happens."""
        self.arrived = max(self.arrived, self.world.now + self.world.network.latency.longest)
        if self.lossy:
            self._whole = self.arrived
        self._note()

    def process_changed(self, machine: Machine) -> None:
        """A process started, ended, froze or thawed."""
        if not machine.running:
            self._runs.pop(machine.id, None)
        else:
            self._runs.setdefault(machine.id, self.world.now)
        self._note()

    def reconfigured(self, machine: Machine) -> None:
        """What holds may be another from now on, and it takes its time."""
        self.configs.update()
        self._note()

    def stepped(self, now: float) -> None:
        """Notice cuts, and who reaches a quorum from now on."""
        if self.world.network.changes != self._cuts:
            self._cuts = self.world.network.changes
            self._whole = now
            self._note()
        if self._judged != self.epoch:
            self._judge()
        if now >= self._next:
            self._next = now + PACE
            if any(one.node and one.node.parts.membership.health.score for one in self.running()):
                self._ill_until = now + STRETCH * self.configs.slowest.ping_timeout + PACE

    def _note(self) -> None:
        self.changed = self.world.now
        self.epoch += 1

    @property
    def calm(self) -> float:
        """Seconds since `changed`."""
        return self.world.now - self.changed

    @property
    def lossy(self) -> bool:
        """Whether packets may be lost, or come too late, without a cut: no bound in seconds holds.

        Too late: not before the next of a probe's six tries, on the way or in a slow machine.
        """
        late = self.answer_time > self.configs.patience / 6
        return self.world.network.loss > 0 or late

    @property
    def answer_time(self) -> float:
        """Seconds, at most, until a ping is answered: on the way, and in slow machines."""
        slowest = max(machine.slowness for machine in self.world.machines.values())
        return self.round_trip + CALLS * slowest

    @property
    def stretch(self) -> int:
        """How many times as long as others a probe may take that runs now, by a node's health.

        A node may be well again long before a probe ends that it began while it was ill.
        """
        return STRETCH if self.world.now < self._ill_until else 1

    @property
    def settling(self) -> float:
        """Seconds, at most, until all who reach one another have heard everybody out, and act.

        `rotation + ping_timeout * stretch`, the system's `delay` twice (they gather a return, and
        then a plan), and a second in which the calls of several moments are made.
        """
        slowest, delay = self.configs.slowest, self.configs.delay
        return rotation(slowest) + slowest.ping_timeout * self.stretch + 2 * delay + 1.0

    @property
    def round_trip(self) -> float:
        """Seconds, at most, from one node to another and back."""
        return 2 * self.world.network.latency.longest

    def single(self, point: Point) -> bool:
        """Whether a data point belongs to one node only."""
        return point[0] in self.configs.single

    def passes(self, one: str, two: str) -> bool:
        """Whether packets get from one machine to another."""
        if self.world.network.whole:
            return True
        machines = self.world.machines
        return self.world.network.passes(machines[one].address, machines[two].address)

    def mutual(self, one: str, two: str) -> bool:
        """Whether two machines reach each other directly."""
        apart = self.configs.apart
        if apart and two in apart[one]:
            return False
        return self.passes(one, two) and self.passes(two, one)

    def together(self, one: str, two: str) -> float:
        """Seconds for which two machines have run and reached each other without a break."""
        if self.lossy or not {one, two} <= self._runs.keys() or not self.mutual(one, two):
            return 0.0
        return self.world.now - max(self._whole, self._runs[one], self._runs[two])

    def running(self) -> Iterator[Machine]:
        """The machines whose process runs and is not frozen."""
        return (machine for machine in self.world.machines.values() if machine.running)

    def neighbours(self, id: str) -> int:
        """The running machines, itself included, that a machine reaches directly, as bits."""
        if self._known != self.epoch:
            self._known = self.epoch
            self._sets.clear()
            self._bits = {id: 1 << number for number, id in enumerate(self.world.machines)}
            self._running = sum(self._bits[id] for id in self._ids_running())
        known = self._sets.get(id)
        if known is None:
            if self.world.network.whole and not self.configs.apart:
                known = self._running
            else:
                known = sum(
                    self._bits[other] for other in self._ids_running() if self.mutual(id, other)
                )
            known = self._sets[id] = known | self._bits[id]
        return known

    def _ids_running(self) -> Iterator[str]:
        # By its place in the world: a twin that bears another's id is a machine of its own.
        return (id for id, machine in self.world.machines.items() if machine.running)

    def ids(self, bits: int) -> list[str]:
        """The machines that bits stand for, in order."""
        return [id for id, bit in self._bits.items() if bits & bit]

    def reached(self, id: str) -> int:
        """The same, if only through one other (ping-req)."""
        near = self.neighbours(id)
        if near.bit_count() >= max(self.world.machines[id].config.quorum, self.world.needed(id)):
            return near  # more would change nothing
        for other in self.ids(near):
            near |= self.neighbours(other)
        return near

    def isolated(self, id: str) -> bool:
        """Whether a machine reaches no quorum, by itself or with what an operator said."""
        if self._judged != self.epoch:
            self._judge()
        if id not in self._reached:
            return False
        node = self.world.machines[id].node
        confirmed = len(node.parts.membership.roster.confirmed) if node is not None else 0
        return self._reached[id].bit_count() + confirmed < self._needed[id]

    def alone(self, id: str) -> float:
        """For how many seconds a machine has reached the same few, and no quorum; 0 if it does."""
        return self.world.now - self._since[id] if self.isolated(id) else 0.0

    def _judge(self) -> None:
        self._judged = self.epoch
        for id in self.world.machines:
            reached, needed = self.reached(id), self.world.needed(id)
            if (self._reached.get(id), self._needed.get(id)) != (reached, needed):
                self._reached[id], self._needed[id] = reached, needed
                self._since[id] = self.world.now

    def quorum_side(self) -> list[str]:
        """Machines that all reach one another and nobody else, and are a quorum; or none."""
        for id in self._ids_running():
            side = self.neighbours(id)
            if side.bit_count() >= self.world.needed(id):
                ids = self.ids(side)
                # A node that has left runs until its state hooks finish, but is in no quorum.
                members = [one for one in ids if not self.world.machines[one].has_left]
                closed = all(self.neighbours(other) == side for other in ids)
                return members if closed and len(members) >= self.world.needed(id) else []
        return []
