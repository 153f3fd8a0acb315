"""The base class for procedures that cause no warning, mail, alert or critical verdict."""

from functools import partial

from hamcrest import assert_that, empty

from tests.simulated.scenarios.log_case import LogCase

PAUSE = 15.0  # seconds between an operator's steps; longer than a lease
SAMPLING = 0.7  # seconds between two verdicts


class QuietCase(LogCase):
    def perform(self, file, *steps):
        self.file = file = file | {"alert": {"run": "page"}}
        self.world = self.cluster(file)
        self.world.agree(file)
        self.noise = {}  # the step that first caused each line
        self.read = {}  # the last event of each node
        self.is_outage = False
        self.has_reported_outage = False
        self.world.run = partial(self.run_sampled, self.world.run)
        for step in steps:
            self.step = step.__name__
            step()
            # A configuration that allows no failover deserves its warning.
            self.note(line for line in self.warnings() if "configuration warning" not in line)
        lines = [f"{step}: {line}" for line, step in self.noise.items()]
        assert_that(lines, empty(), "\n".join(lines))

    def note(self, lines):
        for line in lines:
            self.noise.setdefault(line, self.step)

    def run_sampled(self, run, seconds):
        while seconds > 0:
            run(min(seconds, SAMPLING))
            seconds -= SAMPLING
            self.sample()

    def sample(self):
        for message in self.world.inbox.messages:
            report = message.report
            # A node that stops tells of the outage that it leaves, and later of its end.
            ends_outage = report.ended and self.has_reported_outage and report.severity == "ok"
            if self.is_outage and report.served == "no":
                self.has_reported_outage = True
            elif not ends_outage:
                self.note([f"{report.node} alerts {report.subject}"])
        self.world.inbox.messages.clear()
        for id, machine in self.world.machines.items():
            if machine.node is None or not machine.node.running:
                continue
            parts = machine.node.parts
            if self.read.get(id) != parts.events.newest:
                self.read[id] = parts.events.newest
                self.note(f"{id} mails {mail['kind']}: {mail['text']}" for mail in self.mails(id))
            if parts.membership.has_quorum and not self.is_outage:
                self.note(f"{id} is critical: {code}" for code in self.critical(id))

    def start_together(self):
        self.world.start()
        self.world.run(PAUSE)
