"""Nodes that cannot run a unit, and units that run on the wrong host."""

from io import StringIO

from hamcrest import assert_that, contains_string, empty, equal_to, has_item, has_key, is_not
from twisted.internet.defer import succeed

from flip.cli.inspection.overview import show_addresses
from flip.cli.page import Page
from flip.monitoring.reports.status import status
from flip.monitoring.unit_watch import PERIOD
from flip.simulation.faults import read
from flip.simulation.faults.fault import schedule_faults
from flip.simulation.host import SimulatedHost
from flip.simulation.services import UnitState
from flip.units.findings import Survey, UnitFault
from tests.simulated.scenarios.unit_watch_case import UNIT, UnitWatchCase, description
from tests.support.marks import first_tier
from tests.unit.node.reconfiguration.case import with_system

MARKS = [first_tier]


class StatusTests(UnitWatchCase):
    def shown(self):
        show_addresses(status(self.node().parts), Page(text := StringIO()))
        return " ".join(text.getvalue().split())

    def stopped(self, id="n0"):
        return status(self.node(id).parts)["systems"]["ip"]["stopped_units"]

    def test_unit_that_is_stopped_under_a_pause_is_not_said_to_run(self):
        world = self.serving()
        for id in ("n0", "n1"):
            self.node(id).parts.reconciler.pauses.begin()
        world.run(PERIOD)
        assert_that(self.stopped(), empty())
        world["n0"].services.crash([world["n0"].services[UNIT]])
        assert_that(self.shown(), is_not(contains_string("runs")))
        world.run(PERIOD)
        assert_that(self.shown(), contains_string(f"stopped: {UNIT}"))
        assert_that((self.stopped(), self.stopped("n1")), equal_to(([UNIT], [])))
        self.node().parts.reconciler.pauses.end()
        assert_that(self.stopped(), empty())

    def test_unit_that_is_stopping_is_not_said_to_run(self):
        world = self.serving()
        world["n0"].services.slow["stop", UNIT] = 10
        self.node().parts.reconciler.failback.drain(["ip"])
        world.run(3)
        assert_that(self.shown(), is_not(contains_string("runs")))


class FaultTests(UnitWatchCase):
    def test_standby_is_skipped_even_as_the_last_resort_and_recovers(self):
        world = self.serving(exclusive=True)
        world["n1"].faults.lacks.add(UNIT)
        world["n2"].faults.lacks.add(UNIT)
        world.run(PERIOD + 1)
        assert_that(self.alarms("n1")["unit-unusable"], contains_string(UNIT))
        world["n0"].leave()
        world.run(5)
        assert_that(self.owners(), empty())
        world["n2"].faults.lacks.clear()
        world.run_until(lambda: self.owners() == ["n2"], PERIOD + 2)
        world.run(1)
        assert_that(self.alarms("n2"), is_not(has_key("unit-unusable")))
        show_addresses(status(self.node("n2").parts), Page(text := StringIO()))
        assert_that(text.getvalue(), equal_to(f"ip: runs {UNIT} on this node\n"))

    def test_failure_soon_after_a_change_is_no_handover(self):
        world = self.serving()
        self.apply(with_system(self.file, data=["d1"]))
        world.run(2)
        services = world["n0"].services
        services.slow["start", UNIT] = 60
        services.crash([services[UNIT]])
        world.run(8)
        assert_that([self.problems(id) for id in ("n0", "n1")], equal_to([["unserved"]] * 2))

    def test_owner_stays_while_its_units_run_or_are_paused(self):
        world = self.serving()
        world["n0"].faults.lacks.add(UNIT)
        world.run(PERIOD + 1)
        assert_that(self.alarms("n0"), has_key("unit-unusable"))
        pauses = self.node("n0").parts.reconciler.pauses
        pauses.begin()
        world["n0"].services.crash([world["n0"].services[UNIT]])
        world.run(PERIOD + 1)
        assert_that(world["n1"].services[UNIT].changes, equal_to(0))

    def test_nothing_is_handed_to_a_node_that_starts_or_restarts_with_a_fault(self):
        world = self.serving()
        world["n0"].leave()
        world.run(5)
        world["n0"].faults.lacks.add(UNIT)
        self.delay_surveys("n0")
        before = self.changes()
        self.restart("n0")
        schedule_faults(world, [read(f"upgrade n0@{world.now:.3f}")])
        world.run(PERIOD)
        assert_that((self.owners(), self.changes()), equal_to((["n1"], before)))

    def test_restart_of_the_owner_does_not_wait_for_a_survey(self):
        world = self.serving()
        self.delay_surveys("n0")
        before = self.changes()
        schedule_faults(world, [read(f"upgrade n0@{world.now:.3f}")])
        for _ in range(10):
            world.run(1)
            assert_that(self.node("n1").parts.reconciler.systems["ip"].wanted, empty())
        assert_that((self.owners(), self.changes()), equal_to((["n0"], before)))

    def test_busy_systemd_is_tolerated_twice_and_permissions_are_tested_each_minute(self):
        asked, answers = [], []

        def units(host, systems, permissions):
            if host._machine.id != "n1":
                return Survey()
            asked.append(permissions)
            return answers[0] if answers else Survey()

        self.patch(SimulatedHost, "units", units)
        world = self.serving()
        world.run_until(lambda: len(asked) == 7, 7 * PERIOD)
        assert_that(asked, equal_to([True, *[False] * 5, True]))
        answers.append(Survey({UNIT: UnitFault("no answer", "")}, None))
        world.run_until(lambda: len(asked) == 9, 3 * PERIOD)
        assert_that(self.alarms("n1"), empty())
        world.run(PERIOD + 1)
        assert_that(asked[-1], equal_to(True))
        assert_that(self.alarms("n1"), has_key("unit-unusable"))


class ReviewTests(UnitWatchCase):
    def test_new_unit_that_a_standby_lacks_is_refused_but_an_old_fault_blocks_nothing(self):
        world = self.running(description())
        world["n2"].faults.lacks.add("new.service")
        file = with_system(self.file, units=[UNIT, "new.service"])
        refusal = self.refused(self.apply, file)
        assert_that(refusal, contains_string("n2: cluster.system.ip.units: new.service is not"))
        setting, effect = self.apply(file, dry=True)["changes"]
        edit = f'cluster.system.ip.units: ["{UNIT}"] -> ["{UNIT}", "new.service"]'
        assert_that(setting, equal_to(edit))
        assert_that(effect, contains_string("starts only new.service"))
        world = self.serving()
        world["n1"].faults.lacks.add(UNIT)
        world.run(PERIOD + 1)
        answer = self.apply(with_system(self.file, order=["n1"]))
        assert_that((answer["moves"], self.owners()), equal_to(([], ["n0"])))

    def test_nodes_that_object_get_one_warning_and_are_not_taken_for_older_ones(self):
        world = self.running(description())
        for id in ("n1", "n2"):
            world[id].faults.lacks.add("new.service")
        file = with_system(self.file, units=["new.service"], check={"tcp": "127.0.0.1:80"})
        warnings = self.apply(file, dry=True)["doubts"]
        (warning,) = (one for one in warnings if "n1" in one)
        assert_that(warning, contains_string("n1, n2 cannot use the configuration"))

    def test_new_hazards_are_reported_with_their_hosts(self):
        def hazards(host, systems):
            slow = [("ip", "it is slow")] * (systems[0].exclusive and host._machine.id != "n1")
            return [("ip", "it is old"), *slow]

        self.patch(SimulatedHost, "unit_hazards", hazards)
        self.running(description())
        warnings = self.apply(with_system(self.file, exclusive=True), dry=True)["doubts"]
        assert_that(warnings, has_item("ip: on n0, n2, it is slow"))
        assert_that(warnings, is_not(has_item(contains_string("it is old"))))


class StrayTests(UnitWatchCase):
    def stray(self, id):
        services = self.world[id].services
        services.set(services[UNIT], UnitState.ACTIVE)
        return services[UNIT]

    def test_stray_is_an_alarm_and_is_stopped_after_two_surveys(self):
        for exclusive in (False, True):
            world = self.serving(exclusive=exclusive)
            unit = self.stray("n1")
            world.run(PERIOD)
            # One survey may predate a release.
            assert_that((unit.runs, self.alarms("n1")), equal_to((True, {})))
            world.run(PERIOD)
            assert_that(self.alarms("n1")["unit-stray"], contains_string(UNIT))
            assert_that((unit.runs, self.alarms("n0")), equal_to((False, {})))
            assert_that(self.problems("n0"), equal_to(["unit-stray"]))
            world.run(PERIOD)
            assert_that((unit.runs, self.alarms("n1")), equal_to((False, {})))

    def test_stray_stays_an_alarm_while_systemd_does_not_answer(self):
        world = self.serving()
        self.stray("n1")
        world.run(2 * PERIOD)
        self.patch(self.node("n1").parts.units, "_surveyor", lambda *_: succeed(Survey({}, None)))
        world.run(4 * PERIOD)
        assert_that(self.alarms("n1"), has_key("unit-stray"))

    def test_slow_handover_raises_no_alarm(self):
        world = self.serving()
        world["n0"].services.slow["stop", UNIT] = world["n1"].services.slow["start", UNIT] = 25
        self.node("n0").parts.reconciler.failback.drain()
        for _ in range(12):
            world.run(5)
            assert_that({*self.alarms("n0"), *self.alarms("n1")}, is_not(has_item("unit-stray")))
        assert_that(self.owners(), equal_to(["n1"]))

    def test_slow_release_under_a_former_name_raises_no_alarm(self):
        world = self.serving()
        world["n0"].services.slow["stop", UNIT] = 30
        self.apply(with_system(self.file, data=["d1"], order=["n1"]))
        world.run(25)
        assert_that(world["n0"].services[UNIT].runs, equal_to(True))
        assert_that(self.alarms("n0"), is_not(has_key("unit-stray")))

    def test_unit_of_a_node_on_the_same_host_is_no_stray(self):
        self.patch(SimulatedHost, "has_address", lambda host, ip: True)
        world = self.serving()
        unit = self.stray("n1")
        self.restart("n1")
        world.run(2 * PERIOD)
        assert_that((unit.runs, self.alarms("n1")), equal_to((True, {})))
