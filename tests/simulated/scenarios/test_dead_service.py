"""A service that has crashed permanently or was stopped, and whose port refuses connections."""

from hamcrest import assert_that, contains_string, equal_to, greater_than, less_than

from flip.config.sections.checks import Port
from flip.reconciler.checks.prober import PortDeath
from flip.simulation.faults import read
from flip.simulation.faults.fault import schedule_faults
from tests.simulated.scenarios.dead_service import WEB, stop_service
from tests.simulated.scenarios.penalty_case import DelayCase
from tests.support.marks import first_tier

MARKS = [first_tier]  # guarantees

REASON = "nginx.service has crashed (signal), and port 80 refuses connections"
AT_ONCE = 0.2  # seconds
FULL_WAIT = 2.0  # seconds; the least time for three probes


class DeadServiceTests(DelayCase):
    def describe(self, **settings):
        return super().describe(**{"check": [WEB], **settings})

    def crash(self, port=80):
        """Let the service of n0 die."""
        machine = self.world["n0"]
        machine.faults.checks.fails = {"ip"}
        self.world.fault("the service of n0 crashes")
        machine.services.dead_port_observer(PortDeath(Port("127.0.0.1", port), REASON))

    def test_vip_moves_at_once_and_returns_with_the_service(self):
        self.begin()
        self.crash()
        assert_that(self.time_until_owner("n1"), less_than(AT_ONCE))
        (event,) = self.events("n0", "unfit")
        assert_that(event.text, contains_string(REASON))
        self.expect_nothing_for(2 * FULL_WAIT)
        self.world["n0"].faults.checks.fails = set()
        self.world.fault("the service of n0 is started")
        self.time_until_owner("n0")

    def test_each_form_of_a_check_names_its_port(self):
        for check, port in (
            ({"tcp": "127.0.0.1:5432"}, 5432),
            ({"http": "http://127.0.0.1:8080/health"}, 8080),
            ({"http": "https://127.0.0.1/"}, 443),
            ({"tcp": "127.0.0.1:80", "interval": 1500, "fall": 2}, 80),
        ):
            self.begin(check=check)
            self.crash(port)
            assert_that(self.time_until_owner("n1"), less_than(AT_ONCE), check)

    def test_check_that_waits_longer_than_the_default_keeps_its_wait(self):
        for timing in ({"fall": 4}, {"interval": 1001}):
            self.begin(check=[WEB | timing])
            self.crash()
            assert_that(self.time_until_owner("n1"), greater_than(FULL_WAIT), timing)

    def test_only_the_checks_of_that_port_fail_at_once(self):
        cache = {"name": "cache", "tcp": "127.0.0.1:81", "penalty": 10}
        patient = {"name": "patient", "tcp": "127.0.0.1:80", "fall": 10}
        self.begin(check=[WEB, cache, patient])
        self.crash()
        self.world.run(AT_ONCE)
        checks = self.status("n0")["systems"]["ip"]["checks"]
        assert_that([check["fit"] for check in checks], equal_to([False, True, True]))

    def test_pause_keeps_the_vip_in_place(self):
        self.begin()
        schedule_faults(self.world, [read(f"pause n0@{self.world.now + 0.01}")])
        self.world.run(2)
        self.crash()
        self.expect_nothing_for(2 * FULL_WAIT)

    def test_changed_configuration_decides_which_ports_count(self):
        self.begin(check=[{"name": "web", "tcp": "127.0.0.1:81"}])
        self.change([WEB])
        self.world.run(FULL_WAIT)
        self.crash()
        assert_that(self.time_until_owner("n1"), less_than(AT_ONCE))


class StoppedServiceTests(DelayCase):
    """tests.simulated.scenarios.test_connection_draining has the systems that drain."""

    def describe(self, **settings):
        return super().describe(**{"check": [WEB], "failback": "manual", **settings})

    def test_manual_failback_hands_over_at_once_and_only_once(self):
        self.begin()
        stop_service(self.world)
        assert_that(self.time_until_owner("n1"), less_than(AT_ONCE))
        self.world["n0"].faults.checks.fails = set()
        self.world.fault("the service of n0 is started")
        self.expect_nothing_for(2 * FULL_WAIT)

    def test_other_systems_keep_their_wait(self):
        for settings in (
            {"failback": "auto"},
            {"failback": {"after": 60_000}},
            {"exclusive": True},
            {"all_unfit": "release"},
            {"type": "replicate"},
        ):
            self.begin(**settings)
            stop_service(self.world)
            self.world.run(AT_ONCE)
            (check,) = self.status("n0")["systems"]["ip"]["checks"]
            assert_that(check["fit"], equal_to(True), settings)

    def test_each_system_behind_the_port_decides_for_itself(self):
        description = self.describe()
        systems = description["cluster"]["system"]
        systems["other"] = systems["ip"] | {"failback": "auto", "data": ["other"]}
        for server in description["servers"].values():
            server["systems"] = [*systems]
        self.world = self.cluster(description)
        self.world.start()
        self.world.run(5)
        stop_service(self.world)
        self.world.run(AT_ONCE)
        found = self.status("n0")["systems"]
        fit = {name: system["checks"][0]["fit"] for name, system in found.items()}
        assert_that(fit, equal_to({"ip": False, "other": True}))

    def test_changed_failback_applies_to_the_next_stop(self):
        self.begin(failback="auto")
        self.reload(self.world, self.describe())
        self.world.run(FULL_WAIT)
        stop_service(self.world)
        assert_that(self.time_until_owner("n1"), less_than(AT_ONCE))
