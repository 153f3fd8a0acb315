"""A simulated host whose lease watchdog keeps a watchdog device."""

from __future__ import annotations

import math

from flip.guard.device_keeper import DeviceKeeper
from flip.guard.fence import (
    LEFTOVER,
    SERVING,
    wanted_timeout,
)
from flip.simulation.clock import Agenda, Clock
from flip.simulation.watchdog import DEVICE, Watchdog, WatchdogHandle
from tests.simulated.steps import make_late

LEASE, TIMEOUT = 12.0, 3


class Host:
    """A device, the process that tends it, and what is really active until the reset."""

    def __init__(self, lease=LEASE, late_driver=None):
        self.lease = lease
        self.agenda, self.is_reset = Agenda(), False
        self.device = Watchdog(Clock(self.agenda), lambda: setattr(self, "is_reset", True))
        self.ends, self.known, self.active = {}, {}, set()
        if late_driver is not None:
            make_late(self.device, late_driver)
        self.replace()

    def replace(self, known=None):
        if self.device.holder is not None:
            self.device.holder.close(disarm=False)
        self.known = self.known if known is None else known
        self.keeper = DeviceKeeper(lambda: self.agenda.now, WatchdogHandle(self.device))
        self.keeper.extend(self.known)
        self.keeper.use(DEVICE, wanted_timeout(self.lease))
        self.keeper.act(locked=True)

    def renew(self, point):
        self.known[point] = self.ends[point] = self.agenda.now + self.lease
        self.keeper.extend({point: self.known[point]})
        self.keeper.serve_until([(point, self.agenda.now + self.lease * SERVING)])

    def acquire(self, point):
        refusal = self.keeper.admit(point)
        if refusal is None:
            self.active.add(point)
        return refusal

    def stall(self, seconds):
        end = self.agenda.now + seconds
        while self.agenda.step(end):
            pass
        self.agenda.now = end

    def run(self, seconds):
        end = self.agenda.now + seconds
        while self.agenda.now < end and not self.is_reset:
            due = self.keeper.due(locked=True)
            self.stall(max(1e-4, min(end, math.inf if due is None else due) - self.agenda.now))
            if not self.is_reset:
                self.keeper.act(locked=True)

    def step(self, action, point, seconds):
        if action == "renew" and self.known.get(point) != LEFTOVER:
            self.renew(point)
        elif action == "acquire" and self.known.get(point, LEFTOVER) != LEFTOVER:
            self.acquire(point)
        elif action == "release":
            self.active.discard(point)
            self.known.pop(point, None)
            self.keeper.released(point)
            self.keeper.forget([point])
        elif action in ("run", "stall"):
            getattr(self, action)(seconds)
        elif action in ("kill", "restart"):
            self.replace(dict.fromkeys(self.active, LEFTOVER) if action == "restart" else None)
        if action != "stall" and not self.is_reset:
            self.keeper.act(locked=True)
