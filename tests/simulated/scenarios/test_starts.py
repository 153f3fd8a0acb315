"""A drain and a move wait until a verification has confirmed the start on the next owner."""

from __future__ import annotations

from itertools import cycle

from twisted.logger import LogLevel, capturedLogs

from flip.cluster.wire.impairments import Defects
from flip.monitoring.reports import impairments
from flip.simulation.resources import ActiveResources
from tests.simulated.scenarios.command_line_case import NOT_SERVED, CommandLineCase
from tests.simulated.scenarios.unit_watch_case import UNIT
from tests.simulated.scenarios.unit_watch_case import description as with_unit

COMMANDS = ("drain --wait", "move ip n1")
HOUR = 3_600_000
FORMS = ("test", {"run": "test"}, {"tcp": "127.0.0.1:80"}, {"http": "http://127.0.0.1/"})


class StartTests(CommandLineCase):
    def setUp(self):
        super().setUp()
        self.dead = set()  # the data points that do not work on n1
        for name in ("has", "service_works"):
            self.patch(ActiveResources, name, self.unless_dead(getattr(ActiveResources, name)))

    def sleep(self, seconds):
        super().sleep(seconds if self.world.now < self.launched + 2 else 1)

    def launch(self, description):
        super().launch(description)
        self.launched = self.world.now

    def unless_dead(self, works):
        def patched(resources, point, *members):
            dead = resources._machine.id == "n1" and point[1] in self.dead
            return not dead and works(resources, point, *members)

        return patched

    def start_dead(self, verify="test"):
        self.dead = {"d0"}
        self.start(data=1, type="failover", verify=verify, check_interval=HOUR)

    def codes(self, id):
        return [problem["code"] for problem in self.request(id, "status")["troubles"]]

    def test_dead_start_fails_the_command_and_is_critical_on_every_node(self):
        for verify, line in zip(FORMS, cycle(COMMANDS)):
            self.start_dead(verify)
            self.assertEqual(self.on("n0", line), NOT_SERVED, (line, verify))
            for id in self.world.machines:
                self.assertEqual(self.codes(id), ["service-down", "start-unconfirmed"])
        self.assertIn("d0 to pass a verification on n1", self.err.getvalue())

    def test_only_a_planned_start_gets_time_to_pass_its_verification(self):
        for is_planned in (True, False):
            self.dead = {"d0"}
            self.start(
                data=1, type="failover", verify="test", check_interval=HOUR, hook_timeout=30000
            )
            self.world.run(40)
            if is_planned:
                self.on("n0", "drain")
            else:
                self.world["n0"].reboot()
            with capturedLogs() as lines:
                self.world.run(20)
            self.assertEqual(all(line["log_level"] < LogLevel.warn for line in lines), is_planned)
            self.assertEqual(bool(self.request("n2", "status")["data"]["ip"]["moving"]), is_planned)
            self.assertIn("start-unconfirmed", self.codes("n2"))
            self.assertEqual("service-down" not in self.codes("n2"), is_planned)

    def test_outage_lasts_until_a_verification_passes(self):
        self.start_dead()
        self.patch(ActiveResources, "has", lambda *_: False)
        self.on("n0", "drain")
        self.world.run(25)
        self.on("n0", "undrain")
        for _ in range(20):
            self.world.run(1)
            self.assertIn("service-down", self.codes("n2"))

    def test_pause_does_not_end_an_outage_that_verify_has_found(self):
        self.start_dead()
        self.on("n0", "drain")
        self.world.run(25)
        self.assertEqual(self.on("n1", "pause"), 0)
        self.world.run(15)
        self.assertIn("service-down", self.codes("n2"))
        self.dead.clear()
        self.on("n1", "resume")
        self.world.run(15)
        self.assertEqual(self.codes("n2"), [])

    def test_slow_start_is_awaited_and_not_repeated(self):
        for line in COMMANDS:
            self.start_dead()
            began = self.world.now
            self.world.schedule(20, self.dead.clear)
            self.assertEqual(self.on("n0", line), 0)
            self.assertTrue(20 < self.world.now - began < 25)
            self.assertEqual([run[1] for run in self.world["n1"].hooks.runs].count("alive"), 1)
            self.assertEqual(self.codes("n0"), [])

    def test_unit_that_dies_after_each_start_fails_the_move(self):
        self.launch(with_unit())
        services = self.world["n1"].services
        for tick in range(60):
            self.world.schedule(tick / 2, lambda: services.crash(services.units.values()))
        self.assertEqual(self.on("n0", "move ip n1"), NOT_SERVED)

    def test_unit_between_two_clean_runs_confirms_nothing_and_stays(self):
        self.launch(with_unit(check_interval=2000))
        services = self.world["n1"].services
        services[UNIT].restart_delay = 300
        for tick in range(10):
            self.world.schedule(tick / 2, lambda: services.end_run(services[UNIT], "success"))
        self.assertEqual(self.on("n0", "move ip n1"), NOT_SERVED)
        self.assertEqual(self.codes("n0"), ["start-unconfirmed"])
        deadline = self.world.now + 300
        while self.codes("n0"):  # a status after every step of the simulation would take too long
            self.assertLess(self.world.now, deadline)
            self.world.run(min(1, deadline - self.world.now))
        self.assertEqual([run[1] for run in self.world["n1"].hooks.runs].count("alive"), 1)

    def test_wait_allows_for_the_timeout_of_the_check(self):
        self.start(data=1, verify={"run": "test", "interval": HOUR, "timeout": 90_000})
        move = {"system": "ip", "data": ["d0"], "target": "n1", "revision": 0}
        for command in ("drain-progress", "move-progress"):
            self.assertEqual(self.request("n0", command, waited=1, **move)["allowance"], 90)

    def test_start_stays_unconfirmed_across_a_graceful_restart(self):
        self.start_dead()
        self.fault("drain n0")
        self.fault("upgrade n1")
        self.assertEqual(self.on("n0", "drain --wait"), NOT_SERVED)
        self.dead.clear()
        self.assertEqual(self.on("n0", "drain --wait"), 0)

    def test_data_point_that_the_record_has_no_room_for_is_not_confirmed(self):
        self.dead = {f"d{number}" for number in range(15)}
        self.start(data=15, verify="test", check_interval=HOUR)
        self.assertEqual(self.on("n0", "move d9 n1"), NOT_SERVED)

    def test_owner_that_cannot_confirm_does_not_fail_the_command(self):
        for line in COMMANDS:
            self.start_dead()
            self.on("n1", "pause")
            self.assertEqual(self.on("n0", line), 0)
        self.patch(impairments, "_unconfirmed_starts", lambda node: {})  # it reports nothing
        for line in COMMANDS:
            self.start_dead()
            self.assertEqual(self.on("n0", line), 0)

    def test_both_commands_discount_the_same_defects(self):
        for defect in ("missing", "failing", "unanswered"):
            defects = Defects(**{defect: frozenset({("ip", "d0")})})
            self.patch(impairments, "_defects", lambda node, defects=defects: defects)
            for line in COMMANDS:
                self.start(data=1, type="failover", order=["n1"])
                self.assertEqual(self.on("n0", line), NOT_SERVED, (line, defect))

    def test_claim_of_a_target_that_has_just_died_does_not_count(self):
        self.start(data=1, type="failover", order=["n1"])
        self.world["n1"].reboot()
        self.world.run(0.2)
        move = {"system": "ip", "data": ["d0"], "target": "n1", "revision": 0}
        self.assertEqual(self.request("n0", "move-progress", waited=0.1, **move)["state"], "moving")
