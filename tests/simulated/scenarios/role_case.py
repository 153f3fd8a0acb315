"""The base class of tests of a system that follows a primary."""

import copy

from hamcrest import assert_that, equal_to

from flip.monitoring.reports.status import status
from flip.reconciler.candidacy.role_states import OVERLAP
from flip.simulation.faults import read
from tests.simulated.scenarios.case import holdings, larger
from tests.simulated.scenarios.command_line_case import CommandLineCase

TIMING = {"interval": 2000, "timeout": 400, "rise": 1, "fall": 1}
ROLE = {"name": "primary", "tcp": "127.0.0.1:80", "role": True, **TIMING}
LIVE = {"name": "live", "tcp": "127.0.0.1:81", **TIMING}
QUIET = 5  # seconds after which a change of role has had all its effects


def describe(**settings):
    """Return two database servers, of which n0 has priority and is primary, and an arbiter."""
    description = larger(3, 1)
    description["servers"]["n2"]["systems"] = []
    accepted = ["role-without-standby"]
    settings = {"type": "failover", "check": [ROLE, LIVE], "accept_unsafe": accepted, **settings}
    description["cluster"]["system"]["ip"] |= copy.deepcopy(settings)
    return description


class RoleCase(CommandLineCase):
    def begin(self, **settings):
        self.launch(describe(**settings))
        self.expect_owners("n0")

    def do(self, *faults, seconds=QUIET):
        for text in faults:
            self.world.fault(text)
            read(f"{text}@0").impose(self.world)
        self.world.run(seconds)

    def boot(self, id):
        self.world.start(id)
        self.world.run(QUIET)

    def expect_owners(self, *ids):
        found = [id for id, held in holdings(self.world).items() if held]
        assert_that(found, equal_to([*ids]), "\n".join(self.world.history))

    def problems(self, id):
        troubles = status(self.world[id].running_node.parts)["troubles"]
        return {one["code"]: one["severity"] for one in troubles}

    def fail_over(self):
        """Crash the primary n0, and promote n1."""
        self.do("reboot n0", "promote n1")
        self.expect_owners("n1")

    def bar(self, **settings):
        """Return n0 as a stale primary, until it is barred."""
        self.begin(**settings)
        self.fail_over()
        self.boot("n0")
        self.world.run(OVERLAP)
        self.expect_owners("n1")
