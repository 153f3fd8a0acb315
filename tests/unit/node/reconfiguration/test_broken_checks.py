"""The review of a change whose new health check fails."""

from hamcrest import all_of, assert_that, contains_string, empty, equal_to, has_item
from msgspec.structs import replace
from twisted.internet.defer import fail

from flip.errors import CheckFailed
from flip.node.reconfiguration import forecast
from flip.simulation.health import SimulatedProber
from tests.simulated.scenarios.case import holdings, larger
from tests.support.marks import first_tier
from tests.unit.node.reconfiguration.case import ReconfigurationCase, renamed, with_system

MARKS = [first_tier]

WORKING = {"name": "web", "tcp": "127.0.0.1:80"}
MISTYPED = WORKING | {"tcp": "127.0.0.1:8"}
REFUSAL = 'the new health check "web" fails on every host'


class BrokenCheckTests(ReconfigurationCase):
    def start(self, *checks, founded=True, failing=("n0", "n1", "n2")):
        """Start a cluster in which the mistyped port is closed on some hosts."""
        probe = SimulatedProber.probe

        def probe_port(prober, system, name=""):
            checks = (prober._config or prober._machine.config).systems[system].checks
            targets = {check.name: check.target for check in checks}
            if targets[name] == MISTYPED["tcp"] and prober._machine.id in failing:
                return fail(CheckFailed("Connection refused"))
            return probe(prober, system, name)

        self.patch(SimulatedProber, "probe", probe_port)
        file = with_system(larger(3, 3), check=[*checks]) if checks else larger(3, 3)
        self.running(file, founded=founded)

    def cluster(self, file):
        return self.unchecked(file)  # the invariants do not know of the closed port

    def checked(self, *checks):
        return with_system(self.file, check=[*checks])

    def refusals(self, file):
        return self.apply(file, dry=True)["refusals"]

    def assert_refused(self, file, refusal=REFUSAL):
        assert_that(self.refusals(file), has_item(contains_string(refusal)))

    def assert_explained(self, message):
        parts = REFUSAL, "Connection refused", "flip apply FILE --force"
        assert_that(message, all_of(*map(contains_string, parts)))

    def test_apply_and_reload_are_refused_unless_forced(self):
        for founded in (True, False):
            self.start(WORKING, founded=founded)
            before = holdings(self.world)
            file = self.checked(MISTYPED)
            self.assert_explained(self.refused(self.apply, file))
            self.assert_explained(self.refused(self.reload, "n1", file))
            self.world.run(10)
            assert_that(holdings(self.world), equal_to(before))
            assert_that(self.apply(file, force=True)["outcome"], equal_to("decided"))

    def start_hung(self):
        """Start a cluster whose services then hang, until they no longer accept connections."""
        self.running(with_system(larger(3, 3), check=[WORKING], all_unfit="release"), founded=True)
        for faults in ("silent", "hangs"):
            for machine in self.world.machines.values():
                getattr(machine.faults.checks, faults).add("ip")
            self.world.run(10)

    def test_timeout_can_be_raised_while_all_services_are_hung(self):
        self.start_hung()
        before = holdings(self.world)
        result = self.apply(self.checked(WORKING | {"timeout": 5000}))
        assert_that(result["outcome"], equal_to("decided"))
        self.world.run(30)
        assert_that(holdings(self.world), equal_to(before))

    def test_hung_service_does_not_excuse_a_new_target_that_times_out(self):
        self.start_hung()
        self.assert_refused(self.checked(WORKING | {"tcp": "127.0.0.1:81"}), "no node could serve")

    def test_local_reload_is_refused(self):
        self.incomplete(with_system(larger(3, 3), check=[WORKING]))
        self.patch(SimulatedProber, "probe", lambda *_: fail(CheckFailed("Connection refused")))
        self.assert_explained(self.refused(self.reload, "n0", self.checked(MISTYPED)))

    def test_file_with_which_all_nodes_restart_is_refused(self):
        for founded in (True, False):
            self.start(WORKING, founded=founded)
            for id in self.world.machines:
                self.restart(id, self.checked(MISTYPED))
            self.world.run(30)
            self.assert_explained(str([self.alarms(id) for id in self.world.machines]))
            for id in self.world.machines:
                (check,) = self.node(id).config.systems["ip"].checks
                assert_that(check.target, equal_to(WORKING["tcp"]))

    def test_first_check_is_refused(self):
        self.start()
        self.assert_refused(self.checked(MISTYPED))

    def test_check_with_a_penalty_or_in_a_renamed_system_is_refused(self):
        self.start(WORKING)
        self.assert_refused(self.checked(MISTYPED | {"penalty": 5}))
        self.assert_refused(renamed(self.checked(MISTYPED)))

    def test_failing_penalty_check_neither_hides_nor_causes_a_refusal(self):
        minor = MISTYPED | {"name": "minor", "penalty": 5}
        self.start(WORKING, minor)
        self.assert_refused(self.checked(MISTYPED, minor))
        assert_that(self.refusals(self.checked(WORKING, minor | {"penalty": 9})), empty())

    def test_check_that_passes_on_one_host_is_accepted(self):
        self.start(WORKING, failing=("n0", "n1"))
        assert_that(self.refusals(self.checked(MISTYPED)), empty())

    def test_check_is_accepted_if_the_old_one_fails_too(self):
        self.start(MISTYPED)
        assert_that(self.refusals(self.checked(MISTYPED | {"timeout": 500})), empty())

    def test_new_system_may_precede_its_service(self):
        self.start(WORKING)
        file = self.checked(WORKING)
        systems = file["cluster"]["system"]
        systems["new"] = systems["ip"] | {"data": ["other"], "check": [MISTYPED]}
        file["servers"]["n0"]["systems"] = ["ip", "new"]
        assert_that(self.refusals(file), empty())

    def test_new_check_without_a_reaction_passes(self):
        self.start(WORKING)
        for machine in self.world.machines.values():
            machine.faults.checks.silent.add("ip/other")
        other = {"name": "other", "tcp": "127.0.0.1:81"}
        assert_that(self.refusals(self.checked(WORKING, other)), empty())

    def test_hung_service_changes_no_owner_in_the_preview(self):
        self.start(WORKING)
        for silent in (["n0"], ["n1", "n2"]):
            for id in silent:
                self.world[id].faults.checks.silent.add("ip")
            self.world.run(10)
            answer = self.apply(with_system(self.file, all_unfit="release"), dry=True)
            assert_that([*answer["moves"], *answer["refusals"]], empty())

    def test_host_without_a_list_of_failing_checks_is_judged_by_its_state(self):
        outlooks = forecast._Forecaster._own_outlooks

        def without_list_on_n2(forecaster):
            found = yield from outlooks(forecaster)
            if forecaster._after.id == "n2":
                found = {name: replace(one, failing_checks=None) for name, one in found.items()}
            return found

        self.patch(forecast._Forecaster, "_own_outlooks", without_list_on_n2)
        failing = ["n0", "n1", "n2"]
        self.start(WORKING, failing=failing)
        self.assert_refused(self.checked(MISTYPED))
        failing.remove("n2")
        assert_that(self.refusals(self.checked(MISTYPED)), empty())
