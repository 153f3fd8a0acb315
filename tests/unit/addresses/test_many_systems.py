"""Many systems share their renewals, but each keeps its own lease and its own failures."""

from errno import EPERM

from hamcrest import assert_that, contains_string, empty, equal_to, has_length

from flip.addresses.host_addresses import KernelGuard
from flip.guard.interface import Deadline
from tests.unit.addresses.case import ProviderCase, addresses, call
from tests.unit.kernel.fake import on

IPS = {f"s{number}": f"10.0.0.{number}" for number in range(1, 21)}
FIRST = IPS["s1"]


def one_vip(name, **settings):
    return addresses([IPS[name]], name=name, **settings)


class ManySystemsCase(ProviderCase):
    def setUp(self):
        super().setUp()
        self.renewals.start()

    def acquire_all(self):
        for name, ip in IPS.items():
            self.run_call("alive", ip, system=name)
        self.announcer.stop()
        self.kernel.batches.clear()

    def change(self, name, **settings):
        systems = {system.name: system for system in self.systems}
        systems[name] = one_vip(name, **settings)
        self.lifetimes.switch(systems)
        self.renewals.switch(systems)

    def renewed(self):
        return {change.address.ip: change.valid for change in self.kernel.take_changes()}


class OrdinarySystemsTests(ManySystemsCase):
    systems = tuple(one_vip(name, kernel_lease=3) for name in IPS)

    def setUp(self):
        super().setUp()
        self.acquire_all()

    def test_one_timer_renews_all_in_one_call(self):
        self.pass_time(3)
        assert_that([len(batch) for batch in self.kernel.batches], equal_to([20] * 3))
        assert_that(self.clock.getDelayedCalls(), has_length(1))

    def test_each_system_gets_its_own_lease_after_a_change(self):
        for name, lease in (("s1", 30), ("s2", 2)):
            self.pass_time(2)
            self.change(name, kernel_lease=lease)
            self.pass_time(30)
            self.kernel.take_changes()
            self.pass_time(10)
            expected = dict.fromkeys(IPS.values(), 3) | {IPS[name]: lease}
            assert_that(self.renewed(), equal_to(expected))
            assert_that(self.lost, empty())

    def test_system_without_a_lease_is_no_longer_renewed(self):
        self.pass_time(2)
        self.change("s1", kernel_lease=0)
        self.kernel.take_changes()
        self.pass_time(5)
        assert_that(set(self.renewed()), equal_to(set(IPS.values()) - {FIRST}))

    def test_anchor_stays_with_its_system(self):
        self.pass_time(2)
        self.change("s1", kernel_lease=3, shared_lease=True)
        self.kernel.take_changes()
        self.pass_time(1)
        anchored = [change.address.ip for change in self.kernel.take_changes() if change.anchor]
        assert_that(anchored, equal_to([FIRST]))

    def test_refused_system_does_not_take_the_others_with_it(self):
        self.pass_time(2)
        self.kernel.refused[on(FIRST)] = EPERM
        self.pass_time(10)
        assert_that(self.lost, equal_to([("s1", FIRST)]))
        self.kernel.batches.clear()
        self.pass_time(1)
        assert_that([len(batch) for batch in self.kernel.batches], equal_to([19]))

    def test_released_system_is_not_renewed_with_the_others(self):
        self.pass_time(2)
        self.run_call("down", IPS["s2"], system="s2")
        self.pass_time(5)
        assert_that(set(self.kernel.ips()), equal_to(set(IPS.values()) - {IPS["s2"]}))


class ExclusiveSystemsTests(ManySystemsCase):
    systems = tuple(one_vip(name, exclusive=True, lease=5.0) for name in IPS)

    def setUp(self):
        super().setUp()
        self.guard = KernelGuard(self.provider, self.lifetimes, self.renewals)
        self.grant(3.01, *IPS)
        self.acquire_all()

    def grant(self, seconds, *names):
        for name in names:
            deadline = Deadline(self.clock.seconds() + seconds, call("down", IPS[name]))
            self.guard.arm({(name, IPS[name]): deadline})

    def renew_all(self):
        """Reach the next periodic renewal with 3.01 s of every lease left."""
        self.grant(0.951 + 3.01, *IPS)
        self.clock.advance(0.951)

    def remove_first(self):
        self.kernel.remove(on(FIRST))
        self.clock.advance(0)

    def event_kinds(self):
        return [kind for kind, _ in self.notes]

    def test_grants_of_one_system_extend_no_other(self):
        self.grant(4.5, "s1")
        self.pass_time(1)
        assert_that(self.renewed(), equal_to({FIRST: 3}))

    def test_deadline_allows_for_removing_the_addresses_of_all_systems_with_its_lease(self):
        data = [str(number) for number in range(499)]
        for name, ip in IPS.items():
            self.lifetimes.arm(name, [ip, *data], 10.0)
        assert_that(self.lifetimes.by(("s1", FIRST)), equal_to(8.5))
        self.change("s1", exclusive=True, lease=9.0)
        assert_that(self.lifetimes.by(("s1", FIRST)), equal_to(10.0))
        assert_that(self.lifetimes.by(("s2", IPS["s2"])), equal_to(8.65))
        for name in IPS:
            for datum in data:
                self.lifetimes.disarm((name, datum))
        assert_that(self.lifetimes.by(("s2", IPS["s2"])), equal_to(10.0))

    def test_change_keeps_the_renewals_of_other_systems(self):
        self.renew_all()
        (group,) = self.managed.groups["s2"]
        self.change("s1", exclusive=True, lease=9.0)
        self.renew_all()
        assert self.managed.groups["s2"][0] is group

    def test_new_anchor_replaces_the_cached_renewal(self):
        self.renew_all()
        self.change("s1", exclusive=True, lease=5.0, shared_lease=True)
        self.renew_all()
        anchored = {change.address.ip for change in self.kernel.take_changes() if change.anchor}
        assert_that(anchored, equal_to({FIRST}))

    def test_grant_shortly_before_the_expiry_is_not_left_to_the_next_round(self):
        self.pass_time(2.25)
        self.kernel.take_changes()
        self.grant(3.5, "s1")
        self.clock.advance(0)
        assert_that(self.renewed(), equal_to({FIRST: 3}))

    def test_bug_in_one_system_stops_no_other(self):
        self.renew_all()
        self.managed.groups["s1"][0].term = None
        self.kernel.take_changes()
        self.renew_all()
        assert_that(self.renewed(), has_length(19))
        assert_that(self.flushLoggedErrors(AttributeError), has_length(1))

    def test_delayed_request_is_recorded_with_the_shorter_lifetime(self):
        """With 2.9 s left by then, the kernel gets 2 s instead of 3."""
        self.kernel.slow = 0.1
        for request in (
            self.renew_all,
            lambda: self.maintainer.renew([("s1", FIRST)]),
            lambda: self.start("alive", FIRST, system="s1"),
        ):
            self.grant(3.01, "s1")
            request()
            self.clock.pump([0, 0.11])
            now = self.clock.seconds()
            assert self.managed.is_valid(on(FIRST), now + 1.8)
            assert not self.managed.is_valid(on(FIRST), now + 2)

    def test_expiries_are_one_event_that_blames_no_other_process(self):
        self.clock.advance(3.1)
        for ip in IPS.values():
            self.kernel.remove(on(ip))
        self.clock.advance(0)
        assert_that(self.event_kinds(), equal_to(["address-expired"]))
        assert_that(self.notes[0][1], contains_string(FIRST))

    def test_expiry_is_recognized_after_the_late_renewal(self):
        """The kernel's notification is delivered after the result."""
        self.grant(6.5, *IPS)
        self.clock.advance(3.1)
        self.remove_first()
        assert_that(self.event_kinds(), equal_to(["address-expired"]))
        assert FIRST in self.kernel.ips()

    def test_removal_after_a_timely_renewal_is_no_expiry(self):
        self.grant(6.5, *IPS)
        self.clock.advance(3.1)
        self.renew_all()
        self.remove_first()
        assert_that(self.event_kinds(), equal_to(["address-removed"]))

    def test_grants_do_not_pile_up_restorations(self):
        self.clock.advance(3.1)
        self.remove_first()
        self.kernel.slow = 0.5
        self.kernel.batches.clear()
        self.grant(3.5, "s1", "s1", "s1")
        assert_that(self.kernel.batches, has_length(1))
