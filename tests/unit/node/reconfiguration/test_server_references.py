"""Servers join and leave a cluster in which every possible setting names them."""

import copy

from hamcrest import assert_that, equal_to

from flip.config.changes.server_references import restricted
from tests.simulated.scenarios.case import larger
from tests.unit.node.reconfiguration.case import ReconfigurationCase, with_system


def naming(count):
    ids = [f"n{at}" for at in range(count)]
    scripts = [
        {"name": "all", "priority": dict.fromkeys(ids, 100), "notify": "tell"},
        {"name": "last", "servers": ids[-1:], "notify": "tell"},
    ]
    return with_system(
        larger(count, 0),
        exclusive=True,
        voters=ids,
        order=ids,
        keepalived_notify=scripts,
        data=["d0", {"id": "d1", "prefer": ids[-1]}],
    )


class ServerReferenceTests(ReconfigurationCase):
    def test_settings_for_a_new_server_take_effect_when_it_joins(self):
        world = self.cluster(naming(4))
        self.world, self.file = world, naming(3)
        world.agree(self.file, "n0", "n1", "n2")
        for id in self.file["servers"]:
            world[id].start()
        world.run(12)
        assert_that(self.apply(naming(4))["outcome"], equal_to("decided"))
        world.agree(naming(4), "n3")
        world["n3"].start()
        world.run_until(lambda: "d1" in world["n3"].held(), 40)

    def test_removing_a_server_drops_references_that_the_file_lacks(self):
        self.running(larger(3, 2))
        self.apply(
            with_system(self.file, order=["n2", "n1"], data=["d0", {"id": "d1", "prefer": "n2"}])
        )
        expected, file = restricted(self.committed(), ("n0", "n1")), copy.deepcopy(self.file)
        del file["servers"]["n2"]
        self.reload("n0", file)
        system = self.committed()["cluster"]["system"]["ip"]
        assert_that(system["order"], equal_to(expected["cluster"]["system"]["ip"]["order"]))
        assert_that([*self.committed()["servers"]], equal_to(["n0", "n1"]))
