"""The base class of tests of what each node mails and logs while a failure lasts."""

from collections import defaultdict

from twisted.logger import formatEvent, globalLogPublisher

from flip.base import log
from flip.monitoring.history.events import plain
from flip.simulation.faults import read, schedule_faults
from flip.simulation.world import World
from tests.support.mail_filter import is_mailed
from tests.unit.node.reconfiguration.case import ReconfigurationCase

HOUR = 3600


class LastingCase(ReconfigurationCase):
    def start(self, file):
        """Start a cluster in which each node limits its log, as a daemon does."""
        self.world = World(file, 1)
        self.addCleanup(self.world.close)
        self.lines = defaultdict(list)
        globalLogPublisher.addObserver(self._observe)
        self.addCleanup(globalLogPublisher.removeObserver, self._observe)
        log.set_limit(self._admits)
        self.addCleanup(log.set_limit, None)
        self.begin(self.world, file)
        self.world.run(90)
        self.began = self.world.now

    def _working_machine(self):
        for machine in self.world.machines.values():
            if machine.node is not None and machine.reactor._working:
                return machine
        return None

    def _admits(self, level, text):
        machine = self._working_machine()
        return machine is None or machine.node.parts.log_limit.admits(level, text)

    def _observe(self, event):
        machine = self._working_machine()
        if machine is not None and event["log_namespace"].startswith("flip"):
            self.lines[machine.id].append((self.world.now, formatEvent(event)))

    def impose(self, fault, seconds=None, *, delay=0):
        begin = self.world.now + delay + 0.01
        end = "" if seconds is None else f"-{begin + seconds:.2f}"
        schedule_faults(self.world, [read(f"{fault}@{begin:.2f}{end}")])

    def repeat(self, fault, seconds=None, *, every, until):
        for delay in range(0, until, every):
            self.impose(fault, seconds, delay=delay)

    def mails(self, id, since=0, until=100 * HOUR):
        """Return the events that a node has mailed between two times after `start`."""
        origin = self.world[id].wall() - (self.world.now - self.began)
        events = map(plain, self.node(id).journal.events(10_000, repeats=0))
        mailed = filter(is_mailed, events)
        return [event for event in mailed if since <= event["time"] - origin < until]

    def logged(self, id, since, until):
        return [text for time, text in self.lines[id] if since <= time - self.began < until]
