"""`fall_after`, `rise_after` and `rise_on_start` in whole clusters on virtual time."""

from hamcrest import (
    assert_that,
    close_to,
    contains_exactly,
    empty,
    equal_to,
    greater_than,
    has_entries,
    is_not,
    less_than,
    none,
)

from flip.cluster.wire.eligibility import EligibilityState
from flip.simulation.faults import read
from flip.simulation.faults.fault import schedule_faults
from tests.simulated.scenarios.case import SETTLING, larger
from tests.simulated.scenarios.penalty_case import DelayCase

FALL, RISE = 8.0, 6.0  # seconds
LINK = {"name": "uplink", "link": "eth0", "fall_after": 8000, "rise_after": 6000}
RISING = {"name": "web", "tcp": "127.0.0.1:80", "interval": 2000, "rise": 4, "rise_on_start": True}
VIP = "10.0.0.100"


class LinkDelayTests(DelayCase):
    """A system with hooks, where only the check watches the link."""

    check = LINK

    def setUp(self):
        self.begin(check=[self.check])

    def test_flaps_shorter_than_the_delay_move_nothing_and_do_not_add_up(self):
        for _ in range(2):
            self.link(up=False)
            self.expect_nothing_for(FALL - 1)
            self.link(up=True)
            self.expect_nothing_for(0.2)
        self.expect_nothing_for(FALL)
        assert_that(self.check_of("n0"), has_entries(fit=True, reason=none(), changes_in=none()))

    def test_each_direction_has_its_own_delay(self):
        self.link(up=False)
        assert_that(self.time_until_owner("n1"), close_to(FALL + 0.25, 0.25))
        self.link(up=True)
        self.expect_nothing_for(RISE - 1)
        self.link(up=False)
        self.world.run(0.2)
        self.link(up=True)
        assert_that(self.time_until_owner("n0"), close_to(RISE + 0.25, 0.25))

    def test_removed_interface_counts_at_once(self):
        self.world["n0"].stack.pull_out("eth0")
        assert_that(self.time_until_owner("n1"), less_than(1))

    def test_link_that_is_down_at_startup_counts_at_once(self):
        self.world["n0"].reboot()
        self.time_until_owner("n1")
        self.link(up=False)
        self.world["n0"].start()
        self.world.run(1)
        assert_that(self.check_of("n0"), has_entries(fit=False))
        self.expect_nothing_for(4)
        self.expect_owners("n1")

    def test_graceful_restart_continues_both_delays(self):
        for up, delay, owner in ((False, FALL, "n1"), (True, RISE, "n0")):
            self.link(up=up)
            self.world.run(1)
            elapsed = 1 + self.restart() + self.time_until_owner(owner)
            assert_that(elapsed, close_to(delay + 0.25, 0.25))
            self.world.run(1)

    def test_link_that_goes_down_during_a_graceful_restart_gets_its_delay(self):
        machine = self.world["n0"]
        schedule_faults(self.world, [read(f"upgrade n0@{self.world.now + 0.01}")])
        self.world.run_until(lambda: machine.node is None, SETTLING)
        self.link(up=False)
        assert_that(self.time_until_owner("n1"), greater_than(FALL))

    def test_changed_delay_counts_from_the_link_change(self):
        for seconds in (5, 11):
            self.link(up=False)
            self.world.run(3)
            self.change([self.check | {"fall_after": 1000 * seconds, "rise_after": 0}])
            assert_that(3 + self.time_until_owner("n1"), close_to(seconds + 0.25, 0.25))
            self.link(up=True)
            self.time_until_owner("n0")

    def test_status_shows_the_time_that_is_left(self):
        self.link(up=False)
        self.world.run(3)
        expected = has_entries(fit=True, reason="link down: eth0", changes_in=close_to(5, 0.1))
        assert_that(self.check_of("n0"), expected)


class VipLinkDelayTests(LinkDelayTests):
    """The same on the interface of the VIP, which the address provider also watches."""

    detected = False

    def describe(self, **settings):
        description = larger(3, 1)
        config = {} if self.detected else {"interface": "eth0"}
        system = {"provider": "address", "type": "failover", "config": config, "data": [VIP]}
        description["cluster"]["system"]["ip"] = system | settings
        return description

    def test_removing_the_check_ends_the_delay(self):
        self.link(up=False)
        self.world.run(1)
        self.change([{"name": "other", "link": "lo", "fall_after": 8000}])
        assert_that(self.time_until_owner("n1"), less_than(1))

    def test_longer_delay_does_not_revive_a_link_that_counts_as_down(self):
        self.link(up=False)
        self.time_until_owner("n1")
        self.change([self.check | {"fall_after": 60_000}])
        self.world.run(1)
        assert_that(self.world["n0"].eligibility_state("ip"), equal_to(EligibilityState.UNFIT))

    def test_vip_on_a_link_that_waits_to_rise_counts_as_served(self):
        for id in ("n1", "n2", "n0"):
            self.link(id, up=False)
            self.world.run(1)
        self.world.run(FALL)
        self.link(up=True)
        self.world.run(2)
        assert_that(self.status("n1")["data"]["ip"], has_entries(unserved=[]))


class DetectedLinkDelayTests(VipLinkDelayTests):
    detected = True


class PenalizedLinkDelayTests(VipLinkDelayTests):
    check = LINK | {"penalty": 10}


class RiseOnStartTests(DelayCase):
    def reboot(self, check=RISING):
        """Let n0 fail over to n1, and start it again."""
        self.begin(check=[check])
        self.world.run(10)
        self.world["n0"].reboot()
        self.time_until_owner("n1")
        self.world["n0"].start()

    def test_starting_node_serves_only_after_rise_successes(self):
        self.reboot()
        self.world.run(3)
        assert_that(self.check_of("n0"), has_entries(fit=False, successes=2, reason=is_not(none())))
        assert_that(self.time_until_owner("n0"), close_to(3.25, 0.3))

    def test_check_with_a_penalty_only_demotes_the_starting_node(self):
        self.reboot(RISING | {"penalty": 10})
        self.world.run(3)
        assert_that(self.status("n0")["systems"]["ip"], has_entries(penalty=10, ineligible=none()))

    def test_link_must_stay_up_for_rise_after(self):
        self.reboot(LINK | {"rise_on_start": True})
        assert_that(self.time_until_owner("n0"), close_to(RISE + 0.25, 0.3))

    def test_only_a_real_failure_is_an_event(self):
        self.reboot()
        self.world.run(1)
        assert_that(self.events("n0", "unfit"), empty())
        self.break_checks(n0="web")
        self.world.run(4)
        assert_that(self.events("n0", "unfit"), contains_exactly(is_not(none())))

    def test_pause_does_not_freeze_the_presumed_failure(self):
        self.reboot()
        schedule_faults(self.world, [read(f"pause n0@{self.world.now + 2}")])
        assert_that(self.time_until_owner("n0"), close_to(6.25, 0.3))

    def test_graceful_restart_of_the_owner_moves_nothing(self):
        self.reboot()
        self.time_until_owner("n0")
        self.world.run(1)
        self.forget_hooks()
        self.restart()
        assert_that(self.hooks(self.world), empty())

    def test_graceful_restart_keeps_the_successes(self):
        self.reboot()
        self.world.run(2.5)
        assert_that(2.5 + self.restart() + self.time_until_owner("n0"), close_to(6.5, 0.6))

    def test_adding_the_check_releases_nothing(self):
        self.begin(all_unfit="release")
        self.forget_hooks()
        self.reload(self.world, self.describe(check=[RISING | {"name": "a"}], all_unfit="release"))
        self.world.run(4)
        assert_that(self.hooks(self.world), empty())
