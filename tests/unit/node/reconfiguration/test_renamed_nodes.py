"""A new server at the address of a removed one can start only after that one has stopped."""

import json

from hamcrest import assert_that, contains_string, equal_to

from tests.simulated.scenarios.case import larger
from tests.unit.node.reconfiguration.case import ReconfigurationCase, with_servers


class RenamedNodeTests(ReconfigurationCase):
    def renamed(self):
        return json.loads(json.dumps(self.file).replace('"n1"', '"edge"'))

    def assert_accepted(self, file):
        self.apply(file)
        assert "edge" in self.committed()["servers"]

    def test_pair_refuses_one_step_and_accepts_two(self):
        self.running(larger(2, 2))
        refusal = self.refused(self.apply, self.renamed())
        assert_that(refusal, contains_string("flip server remove n1"))
        assert_that(list(self.committed()["servers"]), equal_to(["n0", "n1"]))
        self.apply(with_servers(self.file, n1=None))
        self.world.run(10)
        self.assert_accepted(self.renamed())

    def test_pair_accepts_a_replacement_at_another_address(self):
        self.running(larger(2, 2))
        self.assert_accepted(with_servers(self.renamed(), edge={"ip": "192.168.0.77"}))

    def test_three_nodes_need_only_one_step(self):
        self.running()
        self.assert_accepted(self.renamed())
