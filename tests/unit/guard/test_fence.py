"""Tests for `DeviceKeeper`, against the simulator's device, which behaves like that of Linux."""

from __future__ import annotations

from hamcrest import assert_that, close_to, contains_string, equal_to, greater_than, less_than, none
from hypothesis import given
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from flip.config.sections.exclusive import FENCED_PARTS, SHORTEST_FENCED_LEASE
from flip.guard.core import GuardCore
from flip.guard.device_keeper import DeviceKeeper
from flip.guard.drivers import ITCO, SOFTDOG
from flip.guard.fence import (
    LEFTOVER,
    RESET_DELAY,
    SERVING,
    DeviceState,
    Inspection,
    longest_timeout,
    required_lease,
    too_coarse,
    wanted_timeout,
)
from flip.guard.fencing import DeviceAccess, Fencing
from flip.guard.messages import (
    Arm,
    ArmFenced,
    HostStopping,
    UseDevice,
    decode_order,
    decode_report,
    encode,
)
from flip.guard.takeover import LockWaiter
from flip.simulation.clock import Agenda, Clock
from flip.simulation.watchdog import DEVICE, Watchdog, WatchdogHandle
from tests.support.samples import examples
from tests.unit.guard.fenced_host import LEASE, TIMEOUT, Host
from tests.unit.guard.harness import A, B, GuardHarness, call

HOSTS = [(LEASE, None), (19, ITCO), (24, "wdat_wdt"), (40, "an unknown driver")]
STEPS = st.tuples(
    st.sampled_from(["renew", "acquire", "release", "run", "stall", "kill", "restart"]),
    st.sampled_from([A, B]),
    st.floats(0.01, 4),
)


class RuleTests(SynchronousTestCase):
    @examples(500)
    @given(st.lists(STEPS, min_size=10, max_size=40), st.sampled_from(HOSTS))
    def test_device_is_armed_exactly_while_something_is_active_and_expires_in_time(
        self, steps, kind
    ):
        host = Host(*kind)
        for step in [("renew", A, 0), ("acquire", A, 0), *steps]:
            host.step(*step)
            if host.is_reset:
                return
            device = host.device
            assert_that(device.armed, equal_to(bool(host.active)))
            if host.active:  # the holder may die just before the expiry
                latest = device.expiry + (device.delay if device.holder else 0)
                assert_that(latest, less_than(min(map(host.ends.get, host.active))))

    def test_reset_comes_late_in_the_lease_but_leaves_room_for_the_holders_death(self):
        host = Host()
        host.renew(A)
        host.acquire(A)
        for _ in range(100):
            host.run(0.1)
            assert_that(host.device.expiry + TIMEOUT * bool(host.device.holder), less_than(LEASE))
        assert_that(host.is_reset, equal_to(False))

    def test_alive_is_refused_if_the_armed_device_would_outlast_its_lease(self):
        """The other data point has a new lease, but the keepalive must suit both."""
        host = Host()
        host.renew(B)
        host.run(LEASE - TIMEOUT)
        host.renew(A)
        assert_that(host.acquire(A), none())
        assert_that(host.acquire(B), contains_string("would not reset"))

    def test_alive_does_not_feed_the_device_beyond_the_lease_of_an_active_data_point(self):
        host = Host()
        host.renew(A)
        host.acquire(A)
        host.run(LEASE - 2 * TIMEOUT)
        expiry = host.device.expiry
        host.renew(B)
        assert_that(host.acquire(B), contains_string("would not reset"))
        assert_that(host.device.expiry, equal_to(expiry))

    def test_longest_timeout_lets_the_device_be_fed_until_the_release_starts(self):
        """The last keepalive must leave two timeouts and the reset itself within the lease."""
        for lease in (4, 12, 19, 60):
            reset_by = lease * SERVING + 2 * longest_timeout(lease) + RESET_DELAY
            assert_that(reset_by, close_to(lease, 1e-9))
        assert_that(too_coarse(DEVICE, 4, lease=12.5), contains_string("at least 13000"))

    def test_shortest_lease_of_the_fenced_systems_decides_the_timeout(self):
        host = Host()
        fencing = Fencing(lambda: host.agenda.now, DeviceAccess(WatchdogHandle(host.device), str))
        fencing.switch(DEVICE, {"archive": 10 * LEASE, "db": LEASE, "mail": 5 * LEASE})
        assert_that(fencing.wanted, equal_to(TIMEOUT))

    def test_successor_does_not_open_the_device_late_in_the_lease(self):
        host = Host()
        host.renew(A)
        host.acquire(A)
        host.run(9)
        expiry = host.device.expiry
        host.replace()
        assert_that((host.device.holder, host.device.expiry), equal_to((None, expiry)))

    def test_timeout_that_the_driver_reports_decides(self):
        host = Host()
        host.device.defect, host.device.timeout = "coarse", 60
        host.renew(A)
        assert_that(host.acquire(A), contains_string("would not reset"))
        host.keeper.act(locked=True)
        assert_that(host.device.armed, equal_to(False))

    def test_device_that_another_node_has_left_armed_is_not_opened(self):
        host = Host()
        host.device.feed()
        expiry = host.device.expiry
        host.stall(1)
        host.replace()
        host.renew(A)
        assert_that(host.acquire(A), contains_string("in use"))
        assert_that(host.device.expiry, equal_to(expiry))

    def test_only_the_holder_of_the_lock_opens_the_device(self):
        host = Host()
        host.renew(A)
        host.acquire(A)
        host.device.holder.close(disarm=False)
        stale = DeviceKeeper(lambda: host.agenda.now, WatchdogHandle(host.device))
        stale.use(DEVICE, TIMEOUT)
        stale.act(locked=False)
        assert_that((host.device.armed, host.device.holder), equal_to((True, None)))

    @given(st.integers(SHORTEST_FENCED_LEASE, 3_600_000))
    def test_wanted_timeout_suits_every_valid_lease(self, lease):
        assert_that(SERVING * FENCED_PARTS, equal_to(1))
        assert_that(too_coarse(DEVICE, wanted_timeout(lease / 1000), lease / 1000), none())

    @given(st.integers(2, 600))
    def test_lease_named_for_a_coarse_device_is_enough(self, timeout):
        lease = int(too_coarse(DEVICE, timeout, 4).split()[-1]) / 1000
        assert_that(longest_timeout(lease) + 1e-9, greater_than(timeout))


class LateDriverTests(SynchronousTestCase):
    def owner(self, lease, driver=ITCO):
        host = Host(lease, driver)
        host.renew(A)
        assert_that(host.acquire(A), none())
        return host

    def test_each_driver_has_its_required_lease(self):
        for identity, version, lease in (
            (SOFTDOG, 0, 4000),
            ("i6300ESB timer", 0, 4000),
            ("SP5100 TCO timer", 0, 4000),
            (ITCO, 0, 19_000),
            (ITCO, 1, 16_000),
            (ITCO, 3, 25_000),
            ("wdat_wdt", 0, 19_000),
            ("", 0, 19_000),
        ):
            found = Inspection(False, 30, 0, identity, version)
            assert_that(required_lease(found.delay), equal_to(lease), identity)

    def test_sufficient_lease_always_leaves_room_for_the_holders_death(self):
        for lease, driver in HOSTS:
            host = self.owner(lease, driver)
            while host.device.holder is not None:
                assert_that(host.device.expiry + host.device.delay, less_than(lease))
                host.run(0.1)

    def test_inherited_lease_is_served_until_the_release_and_ends_after_the_reset(self):
        """Even if the device turns out to be punctual."""
        for lease in (9.75, 10, 12, 15, 18):
            for countdowns in (1, 2):
                host = self.owner(lease)
                host.device.countdowns = countdowns
                host.run(lease)
                assert_that(host.is_reset, equal_to(True))
                assert_that(host.device.expiry, greater_than(lease * SERVING + 2))

    def test_inherited_lease_closes_the_device_while_that_is_safe(self):
        host = self.owner(LEASE)
        host.run(5.5)
        assert_that(host.device.holder, none())

    def test_stalled_holder_of_an_inherited_lease_does_not_close_the_device_late(self):
        host = self.owner(LEASE)
        host.run(4)
        host.stall(4)
        host.run(4)
        assert_that(host.is_reset, equal_to(True))

    def test_late_device_is_reported_until_its_replacement_takes_effect(self):
        host = self.owner(LEASE)
        handle = WatchdogHandle(host.device)
        drivers = {DEVICE: ITCO, "/dev/other": SOFTDOG}
        handle.inspect = lambda path: Inspection(False, TIMEOUT, identity=drivers[path])
        fencing = Fencing(lambda: host.agenda.now, DeviceAccess(handle, str))
        fencing.switch("/dev/other", {"db": LEASE})
        assert_that(list(fencing.shortfalls()), equal_to(["db"]))
        host.keeper.released(A)
        fencing.reported(DeviceState())
        assert_that(fencing.shortfalls(), equal_to({}))

    def test_inherited_lease_must_cover_one_delay(self):
        found = Inspection(False, 30, 3, ITCO)
        assert_that(found.objection(DEVICE, 9.75, inherited=True), none())
        assert_that(found.objection(DEVICE, 9, inherited=True), contains_string("19000"))


class CoreTests(SynchronousTestCase):
    """The fence in a guard."""

    def setUp(self):
        self.guard = guard = GuardHarness()
        self.device = Watchdog(Clock(Agenda()), self.fail)
        lock, device = LockWaiter(guard.lock), WatchdogHandle(self.device)
        guard.core = GuardCore(guard.clock.seconds, guard.hooks, lock, guard.reports.append, device)
        now = guard.clock.seconds()
        for order in (
            UseDevice(DEVICE, TIMEOUT, ((B, LEFTOVER),)),
            ArmFenced(Arm(((A, now + 4),), (call("down"),)), ((A, now + LEASE),)),
        ):
            assert_that(decode_order(encode(order)), equal_to(order))
            guard.core.receive(order)
        guard.core.act()

    def test_alive_does_not_start_if_the_device_has_just_gone(self):
        self.device.defect = "missing"
        (failure,) = self.guard.ended(self.guard.order("alive"))
        assert_that(failure, contains_string("not armed"))
        assert_that(self.guard.take_started(), equal_to([]))

    def test_failing_down_keeps_the_device_from_the_shutdown_of_the_host(self):
        guard = self.guard
        guard.order("alive")
        guard.end()
        guard.core.receive(HostStopping())
        guard.lose_daemon()
        guard.end(failure="exit status 1")
        assert_that(guard.core.dispensable, equal_to(False))
        guard.wait(LEASE)
        assert_that((self.device.armed, bool(self.device.holder)), equal_to((True, True)))

    def test_state_is_reported(self):
        state = DeviceState(armed=False, timeout=TIMEOUT, wanted=TIMEOUT)
        assert_that([decode_report(encode(one)) for one in self.guard.reports], equal_to([state]))
