"""A node on which code fails unexpectedly, as a module that is imported on demand can."""

from dataclasses import replace
from itertools import product
from unittest import mock

from hamcrest import all_of, assert_that, contains_string, equal_to, has_length

from flip.simulation.health import SimulatedProber
from tests.simulated.scenarios.case import holdings, larger
from tests.support.lazy_imports import replaced_module
from tests.support.marks import slow
from tests.support.samples import sampled
from tests.unit.node.reconfiguration.case import ReconfigurationCase, with_data, with_system

MARKS = [slow]

DATA = ["d0", "d1", "d2", "d3"]
INTERRUPTIONS = list(product((False, True), ("hold_down", "reconciler", "health", "state_hooks")))
ADVICE = all_of(contains_string("unexpected error"), contains_string("'flip restart'"))


def broken(*args, **options):
    raise AttributeError("module 'lib' has no attribute 'GEN_EMAIL'")


def with_second(file, **system):
    """Return a copy of a file with a second system, which only n1 serves."""
    file = with_system(file)
    file["cluster"]["system"]["second"] = {"type": "shard", "data": ["x"], **system}
    file["servers"]["n1"]["systems"] = ["ip", "second"]
    return file


def with_vip(file):
    return with_second(file, provider="address", data=["10.0.0.99"], config={"interface": "eth0"})


class BrokenInstallationTests(ReconfigurationCase):
    def break_part(self, name):
        equipment = self.node("n1")._equipment
        equipment._env = replace(equipment._env, **{name: broken})

    def assert_refused(self, file):
        for id in ("n0", "n1"):
            assert_that(self.refused(self.apply, file, id), all_of(contains_string("n1: "), ADVICE))

    def assert_unusable(self, file):
        """Force a change; n1 must keep its configuration and its resources."""
        node = self.node("n1")
        before = node.config, node.config, holdings(self.world)["n1"]
        self.apply(file, force=True)
        self.world.run(30)
        assert_that(self.alarms("n1")["revision-unusable"], ADVICE)
        assert_that((node.config, node.parts.config, holdings(self.world)["n1"]), equal_to(before))
        assert_that(self.flushLoggedErrors(), has_length(1))

    def test_first_check_is_refused_and_works_after_a_restart(self):
        self.running()
        self.break_part("prober")
        file = with_system(self.file, data=DATA, check={"http": "http://127.0.0.1/"})
        self.assert_refused(file)
        self.assert_unusable(file)
        self.restart("n1")
        self.world.run_until(lambda: self.served() == DATA and not self.alarms("n1"), 30)

    def test_parts_are_tried_before_they_are_first_needed(self):
        for part, change in {
            "kernel": with_vip,
            "guard": lambda file: with_second(file, exclusive=True, alive="up", down="down"),
        }.items():
            self.running()
            self.break_part(part)
            self.assert_refused(change(self.file))
            self.assert_unusable(change(self.file))

    def test_modules_are_imported_before_they_are_first_needed(self):
        https = {"alive": "up", "down": "down", "check": {"http": "https://127.0.0.1/"}}
        for module, change in {
            "flip.addresses.service": with_vip,
            "flip.reconciler.checks.tls": lambda file: with_second(file, **https),
            "flip.units.crashes": lambda file: with_second(file, units=["web.service"]),
        }.items():
            self.running()
            with replaced_module(module):
                self.assert_refused(change(self.file))
                self.assert_unusable(change(self.file))

    def test_first_link_check_is_refused(self):
        self.running()
        self.patch(SimulatedProber, "links", broken)
        file = with_second(self.file, alive="up", down="down", check={"link": "eth0"})
        self.assert_refused(file)
        self.assert_unusable(file)

    def test_error_in_any_step_of_a_review_is_an_objection(self):
        for step in ("connectivity", "foresee"):
            self.running()
            with mock.patch(f"flip.node.reconfiguration.reload.{step}", broken):
                self.assert_refused(with_data(self.file, *DATA))
            assert_that(self.flushLoggedErrors(), has_length(3))

    def test_error_while_loading_fails_a_reload(self):
        for step in ("read", "search"):
            self.running()
            self.patch(self.node("n1")._env.host, step, broken)
            assert_that(self.refused(self.reload, "n1"), ADVICE)
            self.world.run(30)
            assert_that(self.flushLoggedErrors(), has_length(1))

    @sampled(INTERRUPTIONS, small=[(False, "health"), (True, "reconciler")])
    def test_interrupted_switch_is_undone_and_not_repeated(self, cases):
        for exclusive, part in cases:
            self.running(with_system(larger(3, 3), exclusive=exclusive))
            attempts = self.interrupt(getattr(self.node("n1").parts, part))
            self.assert_unusable(with_data(self.file, *DATA))
            assert_that(attempts, has_length(1))
            self.apply(self.file)
            self.world.run_until(lambda: not self.alarms("n1"), 30)
            assert_that(self.served(), equal_to(DATA[:3]))

    def interrupt(self, part):
        """Let a part fail to switch to the fourth data point; return the list of attempts."""
        attempts, switch = [], part.switch

        def fail(config, *args):
            if "d3" in config.systems["ip"].data:
                attempts.append(config)
                broken()
            switch(config, *args)

        part.switch = fail
        return attempts
