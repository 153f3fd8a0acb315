"""Models of the owners that each program settles on. The live test checks both against reality."""

import math
from typing import NamedTuple

CRASH, UPLINK = ("crash",), ("link", "eth0")  # the nodes talk through eth0
OWNER = 255


class Event(NamedTuple):
    """The failure of a probe or of the whole node, or its end."""

    node: str
    probe: tuple[str, ...]
    begins: bool = True

    def __str__(self):
        what = " ".join(self.probe).rpartition("/")[2]
        return f"{what} {'on' if self.begins else 'ends on'} {self.node}"


class Model:
    """Addresses that move together.

    :param nodes: the instances of a sync group, or one instance or system, by node.
    :ivar down: the failed probes of each node.
    """

    def __init__(self, nodes, down):
        self.nodes, self.down, self.owners = nodes, dict(down), set()

    def apply(self, event):
        change = frozenset.union if event.begins else frozenset.difference
        self.down[event.node] = change(self.down[event.node], {event.probe})

    def healthy(self, id):
        watches = (watch for one in self.nodes[id] for watch in one.watches if not watch.weight)
        return CRASH not in self.down[id] and not any(it.objects(self.down[id]) for it in watches)

    def connected(self, id):
        return self.down[id].isdisjoint((CRASH, UPLINK))

    def reaches(self, id, ip):
        """Return whether the link on which a node would have an address works."""
        links = {("link", one.vips[ip].interface) for one in self.nodes[id] if ip in one.vips}
        return self.down[id].isdisjoint(links)

    def holders(self):
        """Return the nodes that have each address on a working link."""
        ips = (ip for one in next(iter(self.nodes.values())) for ip in one.vips)
        return {ip: "".join(id for id in sorted(self.owners) if self.reaches(id, ip)) for ip in ips}


class Vrrp(Model):
    """keepalived's election."""

    def settle(self, favoured=()):
        """Elect the masters. Timers race between equal priorities, so `favoured` wins a tie."""
        segments = {}
        for id in filter(self.healthy, self.nodes):
            heard = tuple(one.dialect for one in self.nodes[id]) if self.connected(id) else id
            segments.setdefault(heard, []).append(id)
        self.owners = {self._master(ids, favoured) for ids in segments.values()}

    def healthy(self, id):
        return super().healthy(id) and not any(it.broken or it.awaited for it in self.nodes[id])

    def priorities(self, id):
        return [self._priority(one, self.down[id]) for one in self.nodes[id]]

    def _priority(self, instance, down):
        if instance.priority == OWNER:
            return OWNER
        total = instance.priority + sum(
            -it.weight if it.reverse else it.weight
            for it in instance.watches
            if (it.weight > 0) != (it.probe in down)
        )
        return min(max(total, 1), OWNER - 1)

    def _master(self, ids, favoured):
        def fastest(ids):  # a group waits for the timers of all its instances
            return max(ids, key=lambda id: (min(self.priorities(id)), id in favoured))

        masters = self.owners.intersection(ids)
        master = max(masters, key=lambda id: (self.priorities(id), id)) if masters else fastest(ids)
        while rivals := [id for id in ids if self._preempts(id, master)]:
            master = fastest(rivals)
        return master

    def delay(self, id, master):
        """Return the seconds after which a node takes over from a master; infinity for never."""
        return max(one.delay for one in self.nodes[id]) if self._preempts(id, master) else math.inf

    def _preempts(self, id, master):
        pairs = zip(self.nodes[id], self.priorities(id), self.priorities(master), strict=True)
        return all(one.delay < math.inf and ours > theirs for one, ours, theirs in pairs)


class Placement(Model):
    """flip's placement, as the manual describes it."""

    def __init__(self, nodes, down):
        super().__init__(nodes, down)
        self.system = next(iter(nodes.values()))[0]
        self._penalties = {}  # of the nodes that could serve
        self._waiting = {}  # the owner that each returned node defers to

    def settle(self):
        before, ids = self._penalties, sorted(self.nodes, key=lambda id: self.nodes[id][0].rank)
        present = [*filter(self.connected, ids)]
        now = self._penalties = {id: self._penalty(id) for id in present if self.healthy(id)}
        waiting = {}
        for id, penalty in now.items():
            returned = penalty < before.get(id, math.inf) and self.system.delay == math.inf
            owners = self.owners - {id} if returned else self._waiting.get(id, ())
            if owners := {one for one in owners if now.get(one, math.inf) <= penalty}:
                waiting[id] = owners
        self._waiting = waiting
        cut_off = {id for id in self.owners - {*present} if self._keeps_alone(id)}
        if now:
            self.owners = {min(now, key=lambda id: (id in waiting, now[id]))}
        elif self.system.stays:
            self.owners = self.owners.intersection(present) or {*present[:1]}
        else:
            self.owners = set()
        self.owners |= cut_off

    def _keeps_alone(self, id):
        alive = CRASH not in self.down[id]
        return alive and self.system.holds and (self.system.stays or self.healthy(id))

    def _penalty(self, id):
        return sum(it.weight for it in self.nodes[id][0].watches if it.objects(self.down[id]))
