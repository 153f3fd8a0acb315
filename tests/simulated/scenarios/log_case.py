"""The base class of tests of what `journalctl -p warning` shows."""

from twisted.logger import LogLevel, capturedLogs, formatEvent

from flip.monitoring.history.events import plain
from flip.monitoring.reports.status import status
from flip.simulation.faults import read, schedule_faults
from tests.simulated.scenarios import role_case, witness_pair
from tests.simulated.scenarios.case import CHECK
from tests.simulated.scenarios.service_case import EXCLUSIVE, PROVIDER, UNITS, described
from tests.support.mail_filter import is_mailed
from tests.unit.node.reconfiguration.case import ReconfigurationCase

HOOKS = {"alive": "start", "down": "stop"}
FILES = {
    "vip": described(**PROVIDER),
    "hooks": described(**HOOKS),
    "checked": described(**PROVIDER, check=CHECK),
    "exclusive": described(**HOOKS, **EXCLUSIVE),
    "exclusive vip": described(**PROVIDER, exclusive=True),
    "fenced": described(**UNITS, exclusive=True, fence="watchdog"),
    "units": described(**UNITS),
    "role": role_case.describe(),
    "pair": witness_pair.described(),
}


class LogCase(ReconfigurationCase):
    def setUp(self):
        self.logs = self.enterContext(capturedLogs())

    def settle(self, name):
        """Start one of `FILES`, and forget what it has logged."""
        self.running(FILES[name], founded=False)
        self.world.run(5)
        self.logs.clear()

    def inject(self, fault, seconds=None, *, then=0.0):
        """Impose a fault for `seconds` or permanently, and run for `then` seconds more."""
        begin = self.world.now + 0.01
        end = "" if seconds is None else f"-{begin + seconds:.2f}"
        schedule_faults(self.world, [read(f"{fault}@{begin:.2f}{end}")])
        self.world.run((seconds or 0.1) + then)

    def warnings(self):
        """Return the lines of all nodes at warning level or above, each after its level."""
        return [
            f"{event['log_level'].name}: {formatEvent(event)}"
            for event in self.logs
            if event["log_level"] >= LogLevel.warn
        ]

    def mails(self, id):
        """Return the events of a node that `is_mailed` selects, in JSON."""
        return list(filter(is_mailed, map(plain, self.node(id).journal.events(999))))

    def critical(self, id):
        """Return the codes of a node's critical problems."""
        problems = status(self.node(id).parts)["troubles"]
        return [problem["code"] for problem in problems if problem["severity"] == "critical"]

    def events(self, id, kind):
        return [event.text for event in self.node(id).journal.events(999) if event.kind == kind]
