"""Appending to `units` starts only the new units, and the preview says what a change does."""

from hamcrest import assert_that, contains_string, empty, equal_to, has_item, is_not

from flip.process.programs.call import Hook
from tests.simulated.laws.changes import apply
from tests.simulated.scenarios.service_case import (
    DB,
    EXCLUSIVE,
    MOUNT,
    POINT,
    UNITS,
    ServiceCase,
    Steps,
    described,
)
from tests.support.marks import first_tier

MARKS = [first_tier]  # guarantees

TIMER = "backup.timer"
JOB = "job.service"
LONGER = UNITS | {"units": [MOUNT, DB, TIMER]}


def with_jobs(service, jobs, owner, **settings):
    """Return a cluster with a second system, which runs on `owner`."""
    description = described(**service, **settings)
    system = {"type": "failover", "data": ["jobs"], "units": jobs, "order": [owner], **settings}
    description["cluster"]["system"]["jobs"] = system
    for server in description["servers"].values():
        server["systems"] = ["ip", "jobs"]
    return description


class ChangeCase(ServiceCase):
    def launch(self, description, *faults):
        self.world = self.cluster(description)
        self.world.agree(description)
        self.steps = Steps(self.world)
        self.fault(*faults)
        self.world.start()
        self.world.run_until(lambda: self.world["n0"].services[DB].runs, 30)
        self.world.run(2)
        self.steps.seen.clear()

    def change(self, description):
        answer = apply(self.world, "n2", description)
        self.world.agree(description)
        return answer

    def recorded_units(self):
        journal = self.world["n0"].running_node.parts.journal
        (record,) = (held for held in journal.held() if held.system == "ip")
        return list(Hook.of_record(record.down).units)


class AppendTests(ChangeCase):
    def test_only_the_new_unit_starts_and_a_release_stops_it_too(self):
        for settings in ({}, {"vip_first": True}, EXCLUSIVE | {"fence": "watchdog"}):
            self.launch(described(**UNITS, **settings))
            answer = self.change(described(**LONGER, **settings))
            assert_that(answer["releases"], empty())
            assert_that(answer["changes"], has_item(contains_string(f"starts only {TIMER}")))
            self.expect_steps(1, f"n0 +{TIMER}")
            self.expect_steps(5)
            self.fault("drain n0")
            self.world.run(2)
            assert_that(self.steps.seen, has_item(f"n0 -{TIMER}"))

    def test_paused_owner_starts_nothing_until_it_resumes(self):
        self.launch(described(**UNITS))
        owner = self.world["n0"]
        owner.running_node.parts.reconciler.pauses.begin()
        owner.services.systemctl(("stop", "--", DB), lambda _: None)
        self.expect_steps(1, f"n0 -{DB}")
        self.change(described(**LONGER))
        self.expect_steps(30)
        owner.running_node.parts.reconciler.pauses.end()
        self.expect_steps(5, f"n0 +{DB}", f"n0 +{TIMER}")

    def test_guard_stops_the_new_unit_if_the_daemon_dies(self):
        self.launch(described(**UNITS, **EXCLUSIVE))
        self.change(described(**LONGER, **EXCLUSIVE))
        self.expect_steps(1, f"n0 +{TIMER}")
        self.fault("kill n0")
        self.expect_steps(0.5, f"n0 -{TIMER}", f"n0 -{DB}", f"n0 -{MOUNT}")

    def test_state_database_has_the_new_unit_before_it_has_started(self):
        self.launch(described(**UNITS), f"slow-start n0/{TIMER}:5s")
        self.change(described(**LONGER))
        self.world.run(1)
        assert_that(self.recorded_units(), equal_to(LONGER["units"]))

    def test_start_that_is_running_continues_and_the_new_unit_follows(self):
        self.launch(described(**UNITS, check_interval=60000), f"slow-start n0/{DB}:8s")
        self.change(described(**LONGER, check_interval=60000))
        self.expect_steps(8, f"n0 +{DB}", "n0 +VIP", f"n0 +{TIMER}")

    def test_any_other_change_is_announced_as_an_outage(self):
        for units in ([MOUNT], [MOUNT, TIMER, DB], [TIMER, MOUNT, DB]):
            self.launch(described(**UNITS))
            answer = self.change(described(**UNITS | {"units": units}))
            assert_that(answer["changes"], has_item(contains_string("clients are interrupted")))
            started = [f"n0 +{unit}" for unit in units]
            self.expect_steps(1, "n0 -VIP", f"n0 -{DB}", f"n0 -{MOUNT}", *started, "n0 +VIP")


class MovedUnitTests(ChangeCase):
    """The appended unit comes from a different system, whose release is slow."""

    def move_timer(self, owner, *faults, **settings):
        before = with_jobs(UNITS, [TIMER, JOB], owner, **settings)
        self.launch(before, f"slow-stop {owner}/{JOB}:0.9s", *faults)
        return self.change(with_jobs(LONGER, [JOB], owner, **settings))

    def steps_of(self, unit):
        return [step for step in self.steps.seen if step.endswith(unit)]

    def test_unit_starts_only_once_it_has_stopped_there(self):
        for owner in ("n0", "n1"):
            self.move_timer(owner)
            self.world.run(5)
            assert_that(self.steps_of(TIMER), equal_to([f"{owner} -{TIMER}", f"n0 +{TIMER}"]))
            assert_that(self.steps_of(DB), empty())

    def test_retry_of_a_failed_start_waits_too(self):
        self.launch(with_jobs(UNITS, [TIMER, JOB], "n1", alive_attempts=20))
        self.fault(f"slow-stop n1/{JOB}:9s", "drain n0")
        self.world.run(2)
        self.fault(f"fail-start n0/{DB}")
        self.lift("drain n0")
        self.world.run_until(lambda: self.world["n0"].beliefs.has_failures("ip"), 30)
        self.change(with_jobs(LONGER, [JOB], "n1", alive_attempts=20))
        self.lift(f"fail-start n0/{DB}")
        self.world.run(15)
        assert_that(self.steps_of(TIMER), equal_to([f"n1 -{TIMER}", f"n0 +{TIMER}"]))

    def test_release_meanwhile_leaves_the_unit_to_its_former_system(self):
        self.move_timer("n0", f"slow-stop n0/{JOB}:9s")
        self.world.run(1)
        assert_that(self.recorded_units(), equal_to(UNITS["units"]))
        self.fault("leave n0")
        self.expect_steps(2, "n0 -VIP", f"n0 -{DB}", f"n0 -{MOUNT}")

    def test_lease_barrier_causes_an_orderly_release_that_the_preview_names(self):
        answer = self.move_timer("n1", **EXCLUSIVE)
        assert_that([release["system"] for release in answer["releases"]], has_item("ip"))
        assert_that(answer["changes"], is_not(has_item(contains_string("restarts no unit"))))
        self.world.run(0.3)
        assert_that(self.steps_of(DB), equal_to([f"n0 -{DB}"]))
        self.world.run_until(lambda: POINT in self.world["n0"].resources.addressed, 60)
        assert_that(self.steps_of(TIMER), equal_to([f"n1 -{TIMER}", f"n0 +{TIMER}"]))
