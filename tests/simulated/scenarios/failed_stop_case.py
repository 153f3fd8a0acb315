"""The base class of tests that run commands on a service whose mount is busy or stray."""

from flip.cluster.wire.claims import Phase
from tests.simulated.scenarios.command_line_case import CommandLineCase
from tests.simulated.scenarios.service_case import MOUNT, POINT, UNITS, Steps, described

FENCED = {**UNITS, "exclusive": True, "fence": "watchdog"}


class FailedStopCase(CommandLineCase):
    def service(self, settings):
        """Start a cluster in which n0 serves the data point."""
        self.launch(described(**settings))
        self.world.run_until(lambda: self.serving() == ["n0"], 60)
        self.world.run(3)
        self.steps = Steps(self.world)

    def busy(self, settings):
        """Do the same, and keep n0 from unmounting."""
        self.service(settings)
        self.fault(f"fail-stop n0/{MOUNT}", 0)

    def on(self, id, line):
        """Run a command, and forget the output of earlier ones."""
        for stream in (self.out, self.err):
            stream.seek(0)
            stream.truncate()
        return super().on(id, line)

    def serving(self):
        return [
            id
            for id, machine in self.world.machines.items()
            if machine.running
            and machine.beliefs.claim(POINT) is Phase.HELD
            and machine.resources.service_works(POINT)
        ]

    def printed(self):
        """Return the output of the last command, on one line."""
        return " ".join((self.out.getvalue() + self.err.getvalue()).split())
