"""A failed stop is reported with its host, and with a remedy that fits the system."""

from hamcrest import all_of, assert_that, contains_string, equal_to, not_

from flip.cluster.wire.claims import Phase
from tests.simulated.scenarios.case import CHECK
from tests.simulated.scenarios.command_line_case import NOT_SERVED
from tests.simulated.scenarios.failed_stop_case import FENCED, FailedStopCase
from tests.simulated.scenarios.service_case import DB, POINT, PROVIDER, UNITS

FUSER = contains_string("'fuser -vm /srv'")
NO_HOOK = not_(contains_string("hook"))
NOT_THE_TARGET = not_(contains_string("n1 is still starting"))
BUSY_ON_N0 = all_of(contains_string("On n0, "), FUSER, contains_string("'flip retry ip'"), NO_HOOK)


class ReportTests(FailedStopCase):
    def expect_health(self, *matchers):
        for id in self.world.machines:
            self.on(id, "health")
            assert_that(self.printed(), all_of(*matchers), id)

    def test_failed_move(self):
        way_back = contains_string("'flip move ip n0'")
        for settings in (FENCED, UNITS):
            for id in ("n0", "n2"):
                self.busy(settings)
                assert_that(self.on(id, "move ip n1"), equal_to(NOT_SERVED))
                assert_that(self.printed(), all_of(BUSY_ON_N0, way_back))
            for seconds in (5, 300):
                self.world.run(seconds)
                self.expect_health(BUSY_ON_N0, NOT_THE_TARGET, way_back)

    def test_target_that_has_claimed_early_is_not_blamed(self):
        self.busy(FENCED)
        self.fault(f"slow-stop n0/{DB}:2s", 0)
        self.on("n1", "move ip n1")
        self.world.run(5)
        assert_that(self.world["n1"].beliefs.claim(POINT), equal_to(Phase.TAKING))
        self.expect_health(BUSY_ON_N0, NOT_THE_TARGET)

    def test_status_mentions_no_hook_and_no_forced_release(self):
        self.busy(FENCED)
        self.on("n2", "move ip n1")
        self.world.run(300)
        for id in self.world.machines:
            self.on(id, "status")
            unfit = contains_string("down hook"), contains_string("--force")
            assert_that(self.printed(), all_of(FUSER, *map(not_, unfit)), id)

    def test_failed_drain(self):
        self.busy(FENCED)
        way_back = contains_string("'flip undrain ip'")
        assert_that(self.on("n0", "drain --wait"), equal_to(NOT_SERVED))
        assert_that(self.printed(), all_of(BUSY_ON_N0, way_back))
        self.expect_health(BUSY_ON_N0, way_back)

    def test_failed_disable(self):
        self.busy(FENCED)
        way_back = contains_string("'flip enable ip'")
        assert_that(self.on("n2", "disable ip --yes"), equal_to(NOT_SERVED))
        assert_that(self.printed(), all_of(BUSY_ON_N0, way_back))
        self.world.run(5)
        self.expect_health(BUSY_ON_N0, way_back)

    def test_enable_for_a_different_owner_blames_the_stop(self):
        self.busy(FENCED)
        self.on("n2", "move ip n1")
        self.on("n2", "disable ip --yes")
        assert_that(self.on("n2", "enable ip --yes"), equal_to(NOT_SERVED))
        assert_that(self.printed(), contains_string("after a failed stop on n0"))
        assert_that(self.printed(), all_of(BUSY_ON_N0, contains_string("'flip move ip n0'")))

    def test_enable_is_refused_if_the_service_itself_has_not_stopped(self):
        self.service(FENCED)
        self.fault(f"fail-stop n0/{DB}", 0)
        self.on("n2", "disable ip --yes")
        assert_that(self.on("n2", "enable ip --yes"), equal_to(1))
        assert_that(self.printed(), contains_string(f"On n0, fix what keeps {DB} from stopping"))

    def test_owner_does_not_blame_the_mount_for_a_service(self):
        self.service(FENCED)
        self.fault(f"fail-stop n0/{DB}", 0)
        self.on("n0", "drain --wait")
        self.on("n0", "health")
        assert_that(self.printed(), all_of(contains_string(DB), not_(FUSER), NO_HOOK))
        assert_that(self.printed(), not_(contains_string("take the drain back")))

    def test_node_that_is_leaving_gets_no_way_back(self):
        self.busy(UNITS)
        self.world["n0"].leave()
        self.world.run(5)
        self.on("n1", "health")
        assert_that(self.printed(), all_of(BUSY_ON_N0, not_(contains_string("flip move"))))
        self.on("n0", "status")
        assert_that(self.printed(), contains_string("it waits for the stop of ip"))

    def test_unhealthy_node_gets_no_way_back(self):
        self.busy({**UNITS, "check": CHECK})
        self.fault("fail-check n0", 15)
        self.on("n1", "health")
        assert_that(self.printed(), all_of(BUSY_ON_N0, not_(contains_string("flip move"))))

    def test_failed_hook_is_reported_with_its_host(self):
        self.service({"alive": "start", "down": "stop", **PROVIDER})
        self.fault("fail-hook n0/down", 0)
        self.on("n2", "move ip n1")
        self.world.run(10)
        self.expect_health(contains_string("the stop has failed on n0"), NOT_THE_TARGET)
        self.on("n0", "status")
        assert_that(self.printed(), contains_string("Fix the down hook"))
