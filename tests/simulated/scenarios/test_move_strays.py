"""`flip move` does not succeed while a second host runs a unit of what it has moved."""

import json

from hamcrest import all_of, assert_that, contains_string, equal_to, has_entries, not_

from flip.simulation.host import SimulatedHost
from flip.units.findings import Survey
from tests.simulated.scenarios.command_line_case import NOT_SERVED
from tests.simulated.scenarios.failed_stop_case import FENCED, FailedStopCase
from tests.simulated.scenarios.service_case import MOUNT, described
from tests.support.marks import first_tier

MARKS = [first_tier]  # guarantees

CONFIRMATION = 25  # seconds in which two surveys find a stray
KEEPS_STRAYS = FENCED | {"remove_on_start": False}


class StrayTests(FailedStopCase):
    def answer_as_an_old_release(self, id):
        async def activity(systems):
            return {}

        self.patch(self.consensus(self.world, id)._host, "activity", activity)

    def test_fresh_stray_fails_the_move_on_every_node(self):
        for id in ("n0", "n1", "n2"):
            self.service(FENCED)
            self.fault(f"start-unit n2/{MOUNT}", 0.1)
            assert_that(self.on(id, "move ip n1"), equal_to(NOT_SERVED))
            remedy = f"n2: it runs {MOUNT} outside flip's control. Run there as root: systemctl"
            untrue = contains_string("not served")
            assert_that(self.printed(), all_of(contains_string(remedy), not_(untrue)))
            assert_that(self.serving(), equal_to(["n1"]))

    def test_former_owner_counts_until_its_stray_is_stopped(self):
        self.service(KEEPS_STRAYS)
        assert_that(self.on("n2", "move ip n1"), equal_to(0))
        self.fault(f"start-unit n0/{MOUNT}", CONFIRMATION)
        assert_that(self.on("n2", "move ip n1 --json"), equal_to(NOT_SERVED))
        result = json.loads(self.out.getvalue())
        assert_that(result, has_entries(state="failed", strays={"n0": [MOUNT]}))
        self.world["n0"].services.systemctl(("stop", "--", MOUNT), lambda _: None)
        self.world.run(0.1)
        assert_that(self.on("n2", "move ip n1"), equal_to(0))

    def test_stray_that_the_target_takes_over_does_not_count(self):
        self.service(KEEPS_STRAYS)
        self.fault(f"start-unit n1/{MOUNT}", CONFIRMATION)
        self.answer_as_an_old_release("n1")
        assert_that(self.on("n2", "move ip n1"), equal_to(0))

    def test_unit_of_a_different_data_point_does_not_count(self):
        self.launch(described(type="shard", data=["d0", "d1", "d2"], units=["worker@.service"]))
        self.world.run(5)
        self.fault("start-unit n2/worker@d1.service", 0.1)
        assert_that(self.on("n2", "move d0 n1"), equal_to(0))

    def test_node_on_the_host_of_the_target_does_not_count(self):
        self.patch(SimulatedHost, "has_address", lambda host, ip: True)
        self.service(FENCED)
        self.fault(f"start-unit n2/{MOUNT}", 0.1)
        assert_that(self.on("n0", "move ip n1"), equal_to(0))

    def test_gossip_replaces_a_missing_answer(self):
        self.service(KEEPS_STRAYS)
        self.answer_as_an_old_release("n2")
        self.fault(f"start-unit n2/{MOUNT}", CONFIRMATION)
        assert_that(self.on("n0", "move ip n1"), equal_to(NOT_SERVED))
        assert_that(self.printed(), contains_string("n2: it runs a unit"))

    def test_host_that_cannot_be_asked_is_named(self):
        def silence_systemd():
            self.world["n2"].node.parts.reload.host.units = lambda *_: Survey(running=None)

        def stop_node():
            self.world["n2"].leave()
            self.world.run(10)

        for hinder in (silence_systemd, stop_node, lambda: self.answer_as_an_old_release("n2")):
            self.service(FENCED)
            hinder()
            assert_that(self.on("n0", "move ip n1"), equal_to(0))
            assert_that(self.printed(), contains_string("n2 could not be checked"))
