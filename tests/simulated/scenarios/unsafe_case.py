"""The base class of tests of unsafe set-ups."""

import copy

from hamcrest import assert_that, contains_string, equal_to, is_not

from flip.errors import SystemdUnavailable
from flip.monitoring.reports.status import status
from flip.simulation.world import World
from tests.simulated.scenarios.case import SETTLING, holdings
from tests.simulated.scenarios.command_line_case import CommandLineCase
from tests.simulated.scenarios.service_case import UNITS, described

SERVICE = described(**UNITS)


def with_system(description, **settings):
    changed = copy.deepcopy(description)
    changed["cluster"]["system"]["ip"] |= settings
    return changed


def silent_systemd(host, systems):
    raise SystemdUnavailable("timed out")


class UnsafeCase(CommandLineCase):
    unsafe_units = ()

    def cluster(self, description, seed=1):
        """Leave out the invariants, which expect every healthy node to serve."""
        world = World(description, seed)
        self.addCleanup(world.close)
        for machine in world.machines.values():
            machine.commands.forces_start = False
            machine.faults.unsafe_units = dict(self.unsafe_units)
        return world

    def existing(self, description):
        """Start a cluster that has had its set-up before."""
        self.launch(description)
        assert_that(self.on("n0", "force-start"), equal_to(0), self.err.getvalue())
        self.world.run(SETTLING)

    def owners(self):
        return [id for id, held in holdings(self.world).items() if held]

    def problems(self, id):
        troubles = status(self.world[id].running_node.parts)["troubles"]
        return {one["code"]: one for one in troubles}

    def change(self, description):
        self.printed()
        self.description = description
        exit_status = self.flip("apply", "--yes", str(self.write()), "--socket", "n0")
        self.world.run(5)
        return exit_status

    def expect_refused(self, description, phrase):
        assert_that(self.change(description), is_not(0))
        assert_that(" ".join(self.printed().split()), contains_string(phrase))

    def reload_file(self, description):
        """Give n0 a file, and return the exit status of its reload."""
        self.printed()
        self.world.agree(description, "n0")
        exit_status = self.on("n0", "reload")
        self.world.run(5)
        return exit_status

    def stored(self):
        return self.consensus(self.world, "n0").state

    def printed(self):
        """Return and forget the output of the commands."""
        text = self.out.getvalue() + self.err.getvalue()
        for stream in (self.out, self.err):
            stream.seek(0)
            stream.truncate()
        return text

    def expect_changed(self, description):
        assert_that(self.change(description), equal_to(0), self.err.getvalue())

    def restart(self, *ids, stateless=False):
        for id in ids:
            self.world[id].reboot()
            if stateless:
                self.world[id].lose_disk()
        self.world.start(*ids)
        self.world.run(2 * SETTLING)
