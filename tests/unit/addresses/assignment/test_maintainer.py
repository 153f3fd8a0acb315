"""Lifetimes are renewed in time, and an expired address is not restored automatically."""

from __future__ import annotations

import random
from collections.abc import Callable, Sequence
from errno import EPERM

from hamcrest import assert_that, contains_string, empty, equal_to, has_length
from hypothesis import given
from hypothesis import strategies as st
from twisted.internet.defer import Deferred

from flip.addresses.host_addresses import KernelGuard
from flip.addresses.vips.lifetimes import Lifetimes
from flip.config.kernel_expiry import LATENESS
from flip.errors import AddressError, HookFailed
from flip.guard.interface import Deadline
from flip.kernel.interface import AddAddress, RemoveAddress, Renewal
from tests.support.samples import examples
from tests.unit.addresses.case import LABEL, SUCCESS, ProviderCase, addresses, call, outcome_of
from tests.unit.kernel.fake import on

A = ("ip", "10.0.0.1")
B = ("ip", "10.0.0.2")


class KernelLeaseTests(ProviderCase):
    """A system with a kernel lease of 3 seconds."""

    systems = (addresses(kernel_lease=3),)

    def setUp(self) -> None:
        super().setUp()
        self.renewals.start()
        self.addCleanup(self.maintainer.stop)
        self.addCleanup(self.renewals.stop)

    def test_addresses_are_renewed_in_one_batch_every_third_of_the_lease(self) -> None:
        self.run_call("alive", "10.0.0.1")
        self.run_call("alive", "10.0.0.2")
        self.kernel.batches.clear()
        self.pass_time(3)
        renewal = [(on(ip), 3, LABEL) for ip in ("10.0.0.1", "10.0.0.2")]
        batches = [[change[:3] for change in batch] for batch in self.kernel.batches]
        assert_that(batches, equal_to([renewal] * 3))

    def test_renewal_is_reused_until_the_addresses_change(self) -> None:
        given: list[Sequence[AddAddress | RemoveAddress]] = []
        apply = self.kernel.apply

        def applied(
            changes: Sequence[AddAddress | RemoveAddress],
        ) -> Deferred[list[AddressError | None]]:
            given.append(changes)
            return apply(changes)

        self.patch(self.kernel, "apply", applied)
        self.run_call("alive", "10.0.0.1")
        self.pass_time(2)
        self.run_call("alive", "10.0.0.2")
        self.pass_time(4)
        renewals = [one for one in given if isinstance(one, Renewal)]
        assert_that([len(one) for one in renewals], equal_to([1, 1, 1, 1, 2, 2, 2]))
        assert_that(len({id(one) for one in renewals}), equal_to(3))

    def test_renewals_do_not_pile_up_behind_a_slow_kernel(self) -> None:
        """A `down` would have to wait for all of them."""
        self.run_call("alive", "10.0.0.1")
        self.kernel.batches.clear()
        self.kernel.slow = 1.7
        self.pass_time(6)
        assert_that(self.kernel.batches, has_length(3))
        assert_that([self.lost, self.kernel.ips()], equal_to([[], ["10.0.0.1"]]))

    def test_released_address_is_not_renewed(self) -> None:
        self.run_call("alive", "10.0.0.1")
        self.run_call("down", "10.0.0.1")
        self.kernel.take_changes()
        self.pass_time(3)
        assert_that(self.kernel.take_changes(), empty())

    def test_stall_longer_than_the_lease_reports_the_address_lost(self) -> None:
        self.run_call("alive", "10.0.0.1")
        self.kernel.take_changes()
        self.clock.advance(8)
        assert_that(self.kernel.take_changes(), empty())
        assert_that(self.lost, equal_to([A]))
        self.pass_time(5)
        assert_that(self.kernel.take_changes(), empty())

    def test_expired_address_is_not_announced_after_a_stall(self) -> None:
        """A peer may own it by now, and an announcement would draw its traffic here."""
        self.clock.advance(0.7)
        self.run_call("alive", "10.0.0.1")
        self.pass_time(4.8)  # the third announcement is due before the next renewal
        self.kernel.announced.clear()
        self.clock.advance(8)
        assert_that(self.kernel.announced, empty())

    def check_expiry_during(self, renew: Callable[[], object]) -> None:
        """Let an address expire between the request for its renewal and the kernel's work."""
        self.run_call("alive", "10.0.0.1")
        queue = Deferred()
        apply = self.kernel.apply
        waiting = self.patch(
            self.kernel, "apply", lambda changes: queue.addCallback(lambda _: apply(changes))
        )
        renew()
        waiting.restore()
        self.clock.rightNow += 8
        self.kernel.remove(on("10.0.0.1"))
        queue.callback(None)
        assert_that(self.kernel.ips(), empty())
        self.pass_time(2)
        assert_that((self.lost, self.kernel.ips()), equal_to(([A], [])))

    def test_waiting_renewal_of_a_group_does_not_restore_an_expired_address(self) -> None:
        self.check_expiry_during(lambda: self.pass_time(1))

    def test_waiting_renewal_of_one_data_point_does_not_restore_its_expired_address(self) -> None:
        self.check_expiry_during(lambda: self.maintainer.renew([A]))

    def test_stall_shorter_than_the_lease_renews_at_once(self) -> None:
        self.run_call("alive", "10.0.0.1")
        self.kernel.take_changes()
        self.clock.advance(2.5)
        assert_that(self.kernel.take_changes(), has_length(1))
        assert_that(self.lost, empty())

    def test_expiry_notification_before_the_timer_reports_the_address_lost(self) -> None:
        self.run_call("alive", "10.0.0.1")
        self.renewals.stop()
        self.clock.advance(3.2)
        self.kernel.take_changes()
        self.kernel.remove(on("10.0.0.1"))
        self.clock.advance(0)
        assert_that(self.kernel.take_changes(), empty())
        assert_that(self.lost, equal_to([A]))
        assert_that([kind for kind, _ in self.notes], equal_to(["address-expired"]))

    def test_reacquired_address_is_renewed_again(self) -> None:
        self.run_call("alive", "10.0.0.1")
        self.clock.advance(8)
        self.run_call("alive", "10.0.0.1")
        self.kernel.take_changes()
        self.pass_time(2)
        assert_that(len(self.kernel.take_changes()) >= 2)

    def test_refused_renewal_is_reported_and_retried_until_it_succeeds(self) -> None:
        self.run_call("alive", "10.0.0.1")
        self.kernel.refused[on("10.0.0.1")] = EPERM
        self.pass_time(2)
        assert_that(str(self.problems[-1]), contains_string("10.0.0.1/32 on eth0"))
        self.kernel.take_changes()
        self.kernel.refused.clear()
        self.pass_time(0.5)
        assert_that(self.kernel.take_changes(), has_length(1))
        assert_that(self.problems[-1], equal_to(None))

    def test_report_names_each_address_and_each_reason_once(self) -> None:
        for datum in ("10.0.0.1", "10.0.0.2"):
            self.run_call("alive", datum)
            self.kernel.refused[on(datum)] = EPERM
        self.pass_time(2)
        expected = "cannot renew 10.0.0.1/32 on eth0, 10.0.0.2/32 on eth0: refused"
        assert_that(self.problems[-1], equal_to(expected))

    def test_release_clears_the_report_of_a_refused_renewal(self) -> None:
        self.run_call("alive", "10.0.0.1")
        self.kernel.refused[on("10.0.0.1")] = EPERM
        self.pass_time(2)
        self.kernel.refused.clear()
        self.run_call("down", "10.0.0.1")
        self.pass_time(1)
        assert_that(self.problems[-1], equal_to(None))

    def test_release_during_a_refused_renewal_does_not_stop_the_renewals(self) -> None:
        self.run_call("alive", "10.0.0.1")
        self.run_call("alive", "10.0.0.2")
        self.kernel.refused[on("10.0.0.2")] = EPERM
        self.kernel.slow = 0.5
        self.pass_time(1)  # their joint renewal is now in flight
        self.kernel.refused.clear()
        self.kernel.slow = 0.0
        self.run_call("down", "10.0.0.1")
        self.pass_time(5)
        assert_that(self.managed.is_valid(on("10.0.0.2"), self.clock.seconds()))

    def test_renewal_in_progress_does_not_undo_a_release(self) -> None:
        self.run_call("alive", "10.0.0.1")
        self.kernel.slow = 0.3
        self.pass_time(1)
        done = self.start("down", "10.0.0.1")
        self.pass_time(1)
        assert_that(outcome_of(done), equal_to(SUCCESS))
        assert_that([len(self.managed), self.kernel.ips()], equal_to([0, []]))


class ExclusiveTests(ProviderCase):
    """An exclusive system, for which the kernel acts as the lease watchdog."""

    systems = (addresses(exclusive=True, lease=5.0, voters=("me", "flip1", "flip2")),)

    def setUp(self) -> None:
        super().setUp()
        self.guard = KernelGuard(self.provider, self.lifetimes, self.renewals)
        self.renewals.start()
        self.addCleanup(self.maintainer.stop)
        self.addCleanup(self.renewals.stop)

    def arm(self, seconds: float, *points: tuple[str, str]) -> None:
        """Simulate a quorum of grants that expire in `seconds`."""
        at = self.clock.seconds() + seconds
        self.guard.arm({point: Deadline(at, call("down", point[1])) for point in points or (A,)})

    def alive(self) -> str:
        """Run `alive` as the reconciler does."""
        done = self.guard.run(call("alive", "10.0.0.1"))
        self.clock.advance(0)
        return outcome_of(done)

    def test_address_is_not_added_without_grants(self) -> None:
        assert_that(self.alive(), contains_string("valid lease"))
        assert_that(self.kernel.take_changes(), empty())

    def test_lifetime_is_the_remaining_lease_rounded_down(self) -> None:
        self.arm(3.9)
        self.alive()
        assert_that(
            self.kernel.take_changes(), equal_to([AddAddress(on("10.0.0.1"), 3, LABEL, 1003.9)])
        )

    def test_alive_fails_with_less_than_a_second_of_lease(self) -> None:
        self.arm(0.9)
        assert_that(self.alive(), contains_string("1 s"))

    def test_addresses_are_renewed_in_batches_while_voters_answer(self) -> None:
        for datum in ("10.0.0.1", "10.0.0.2"):
            self.arm(3.9, ("ip", datum))
            self.run_call("alive", datum)
        self.kernel.batches.clear()
        for _ in range(39):
            self.clock.advance(0.1)
            self.arm(3.9, A, B)
        assert_that(self.kernel.batches, has_length(4))
        valid = [
            added.valid for added in self.kernel.take_changes() if isinstance(added, AddAddress)
        ]
        assert_that(valid, equal_to([3] * 8))

    def test_each_address_is_renewed_by_its_own_deadline(self) -> None:
        for seconds, datum in ((3.9, "10.0.0.1"), (2.9, "10.0.0.2")):
            self.arm(seconds, ("ip", datum))
            self.run_call("alive", datum)
        self.clock.advance(0.5)
        self.arm(3.9, A)
        self.kernel.take_changes()
        self.clock.advance(0.5)
        assert_that(
            self.kernel.take_changes(), equal_to([AddAddress(on("10.0.0.1"), 3, LABEL, 1004.4)])
        )

    def test_lifetime_ends_with_the_lease_when_voters_are_silent(self) -> None:
        """Rounding to whole seconds does not cost the last fraction of the lease."""
        self.arm(3.9)
        self.alive()
        self.kernel.take_changes()
        self.pass_time(4, 0.05)
        recorded = self.kernel.addresses()[on("10.0.0.1")].until
        assert recorded is not None
        assert_that(3.8 <= recorded - 1000 <= 3.9, equal_to(True))

    def test_address_is_removed_after_a_stall_while_adding_it(self) -> None:
        self.arm(3.9)
        self.kernel.stack.stalls = True
        assert_that(self.alive(), contains_string("stalled"))
        assert_that(self.kernel.take_changes()[-1], equal_to(RemoveAddress(on("10.0.0.1"))))
        assert_that([self.kernel.ips(), len(self.managed)], equal_to([[], 0]))

    def test_stall_during_renewal_removes_the_address_until_the_next_grant(self) -> None:
        self.arm(3.9)
        self.alive()
        self.clock.advance(0.5)
        self.kernel.stack.stalls = True
        self.arm(3.9)
        self.clock.advance(0.5)
        assert_that([self.kernel.ips(), self.notes], equal_to([[], []]))
        self.kernel.stack.stalls = False
        self.arm(3.9)
        assert_that(self.kernel.ips(), equal_to(["10.0.0.1"]))
        assert_that([kept.point for kept in self.restored], equal_to([A]))

    def test_deadline_is_passed_to_the_kernel_layer(self) -> None:
        """A request that reaches the kernel late can then be given a shorter lifetime."""
        self.arm(3.9)
        self.alive()
        recorded = self.kernel.take_changes()[-1]
        assert_that(isinstance(recorded, AddAddress) and recorded.by, equal_to(1003.9))

    def test_disarmed_address_is_not_renewed(self) -> None:
        self.arm(3.9)
        self.alive()
        self.run_call("down", "10.0.0.1")
        self.guard.disarm([A])
        self.kernel.take_changes()
        self.pass_time(6)
        assert_that([self.kernel.take_changes(), self.guard.condition.armed], equal_to([[], 0]))

    def test_address_that_expired_early_is_restored_with_the_next_grant(self) -> None:
        self.arm(3.9)
        self.alive()
        self.clock.advance(3.5)
        self.kernel.remove(on("10.0.0.1"))
        self.clock.advance(0)
        assert_that([self.kernel.ips(), self.lost], equal_to([[], []]))
        self.arm(3.9)
        assert_that(self.kernel.ips(), equal_to(["10.0.0.1"]))
        assert_that([kept.point for kept in self.restored], equal_to([A]))

    def test_pending_alive_fails_when_its_lease_is_lost(self) -> None:
        self.arm(3.9)
        done = self.start("alive", "10.0.0.1")
        self.guard.kill(A)
        assert_that(outcome_of(done), contains_string("cancelled"))
        self.clock.advance(0)
        assert_that(self.kernel.take_changes(), empty())

    def test_shared_lifetime_follows_the_earliest_deadline(self) -> None:
        systems = {"ip": addresses(exclusive=True, lease=5.0, shared_lease=True)}
        lifetimes = Lifetimes(systems, random.Random(0))
        lifetimes.arm("ip", ["early"], 2.5)
        lifetimes.arm("ip", [A[1]], 3.5)
        assert_that([lifetimes.valid(A, 0.0), lifetimes.by(A)], equal_to([2, 2.5]))
        lifetimes.disarm(("ip", "early"))
        assert_that(lifetimes.valid(A, 0.0), equal_to(3))
        self.assertRaises(HookFailed, lifetimes.valid, ("ip", "early"), 0.0)

    def test_deadline_allows_for_the_time_to_remove_thousands_of_addresses(self) -> None:
        self.lifetimes.arm("ip", [A[1], *map(str, range(9999))], 10.0)
        assert_that(self.lifetimes.by(A), equal_to(8.5))

    @examples(100)
    @given(st.floats(-5, 60), st.floats(0, 1.0), st.floats(0, 0.1))
    def test_address_never_outlives_its_grants(
        self, left: float, late: float, transit: float
    ) -> None:
        """This holds with the delays of both the kernel and flip."""
        lifetimes = Lifetimes({one.name: one for one in self.systems}, random.Random(0))
        lifetimes.arm(A[0], A[1:], 500.0 + left)
        try:
            valid = lifetimes.valid(A, 500.0)
        except HookFailed:
            assert_that(left < 1.0, equal_to(True))
            return
        assert valid is not None
        granted = 500.0 + left + LATENESS
        assert_that(500.0 + transit + valid + late <= granted + 1e-9, equal_to(True))
        assert_that(lifetimes.by(A), equal_to(500.0 + left))

    def test_lifetime_is_at_most_the_lease(self) -> None:
        """Grants from before a change to a shorter lease would need a larger margin."""
        lifetimes = Lifetimes({one.name: one for one in self.systems}, random.Random(0))
        lifetimes.arm(A[0], A[1:], 560.0)
        assert_that(lifetimes.valid(A, 500.0), equal_to(self.systems[0].lease))


class SharedTests(ProviderCase):
    """A shared lifetime: the grants of B expire within a second, those of A do not."""

    systems = (addresses(exclusive=True, lease=5.0, shared_lease=True),)

    def arm(self, point: tuple[str, str], seconds: float) -> None:
        self.lifetimes.arm(point[0], point[1:], self.clock.seconds() + seconds)

    def added(self) -> list[tuple[str, float, bool]]:
        """Return the IP, the deadline and the use of an anchor for each added address."""
        return [
            (added.address.ip, added.by, added.anchor is not None)
            for added in self.kernel.take_changes()
        ]

    def test_grant_that_is_too_short_does_not_block_other_addresses(self) -> None:
        self.arm(A, 3.5)
        self.arm(B, 0.5)
        assert_that(self.run_call("alive", A[1]), equal_to(SUCCESS))
        assert_that(self.run_call("alive", B[1]), contains_string("1 s"))
        assert_that(self.added(), equal_to([(A[1], 1003.5, False)]))

    def test_address_leaves_the_anchor_while_another_is_about_to_expire(self) -> None:
        self.renewals.start()
        self.addCleanup(self.renewals.stop)
        for point in (A, B):
            self.arm(point, 2.0)
            self.run_call("alive", point[1])
        self.arm(A, 3.5)
        self.arm(B, 1.5)
        self.kernel.take_changes()
        self.clock.advance(1)
        assert_that(self.added(), equal_to([(A[1], 1003.5, False)]))
        self.run_call("down", B[1])
        self.lifetimes.disarm(B)
        self.kernel.take_changes()
        self.arm(A, 3.5)
        self.clock.advance(1)
        assert_that(self.added(), equal_to([(A[1], 1004.5, True)]))
