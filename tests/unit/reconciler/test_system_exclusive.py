"""Tests for the use of a permit by `flip.reconciler.per_system.system` and `attempts`."""

from __future__ import annotations

from typing import ClassVar

from hamcrest import assert_that, contains_inanyorder, empty, equal_to, has_length

from flip.cluster.wire.claims import Phase
from flip.errors import HookFailed
from flip.process.programs.call import Hook, HookCall
from tests.unit.reconciler.fakes import HOOKS
from tests.unit.reconciler.system_case import SystemTestCase


class FakePermit:
    """A permit that the test grants and revokes, and that records its calls in order."""

    def __init__(self) -> None:
        self.granted: set[str] = set()
        self.begun: dict[str, HookCall] = {}
        self.calls: list[str] = []

    def permitted(self, datum: str) -> bool:
        return datum in self.granted

    def lapsed(self, datum: str) -> bool:
        return datum in self.begun and datum not in self.granted

    def pursue(self, datum: str) -> None:
        self.calls.append(f"pursue {datum}")

    def begin(self, datum: str, down: HookCall) -> None:
        assert datum in self.granted
        self.begun[datum] = down
        self.calls.append(f"begin {datum}")

    def kill(self, datum: str) -> None:
        self.calls.append(f"kill {datum}")

    def relinquish(self, datum: str) -> None:
        self.begun.pop(datum, None)
        self.calls.append(f"relinquish {datum}")

    def take_calls(self) -> list[str]:
        calls, self.calls = self.calls, []
        return calls


class PermitTestCase(SystemTestCase):
    """A system that needs a permit."""

    def setUp(self) -> None:
        super().setUp()
        self.permit = self.leases = FakePermit()
        self.build(exclusive=True, hook_timeout=1.0)

    def grant(self, *data: str) -> list[str]:
        """Grant leases and return the hooks that were started."""
        self.leases.granted.update(data)
        self.reconciler.mark(data)
        return self.settle()

    def revoke(self, *data: str) -> list[str]:
        """Revoke leases and return the hooks that were started."""
        self.leases.granted.difference_update(data)
        self.reconciler.mark(data)
        return self.settle()

    def hold(self, *data: str) -> None:
        """Acquire these data points."""
        self.want(*data)
        self.grant(*data)
        for datum in data:
            self.hooks.succeed(datum)
        self.settle()
        self.leases.take_calls()


class AcquisitionTests(PermitTestCase):
    """The order is claim, lease request, `alive`."""

    def test_alive_waits_for_the_lease(self) -> None:
        assert_that(self.want("a"), empty())
        assert_that(self.reconciler.claims(), equal_to({"a": Phase.TAKING}))
        assert_that(self.leases.take_calls(), equal_to(["pursue a"]))
        assert_that(self.grant("a"), equal_to(["alive a"]))

    def test_down_hook_is_registered_before_alive_starts(self) -> None:
        self.want("a")
        self.leases.take_calls()
        self.grant("a")
        assert_that(self.leases.take_calls(), equal_to(["begin a"]))
        down = self.leases.begun["a"]
        assert_that([down.event, down.datum, down.timeout], equal_to(["down", "a", 1.0]))
        assert_that(down.hook.name, equal_to("down"))

    def test_no_lease_is_requested_while_a_peer_holds_the_resource(self) -> None:
        self.peers.publish("flip1", {"ip": {"a": Phase.HELD}})
        self.want("a")
        assert_that(self.leases.take_calls(), empty())
        self.peers.publish("flip1")
        self.settle()
        assert_that(self.leases.take_calls(), equal_to(["pursue a"]))

    def test_unneeded_lease_request_is_withdrawn_without_a_hook(self) -> None:
        self.want("a")
        assert_that(self.want(), empty())
        assert_that(self.leases.take_calls(), equal_to(["pursue a", "relinquish a"]))
        assert_that([self.reconciler.claims(), self.reconciler.dropped], equal_to([{}, ["a"]]))

    def test_queued_alive_does_not_start_if_the_lease_has_lapsed(self) -> None:
        self.build(data="abcde", exclusive=True, hook_concurrency=1)
        self.want("a", "b")
        assert_that(self.grant("a", "b"), equal_to(["alive a"]))
        self.leases.granted.discard("b")
        self.hooks.succeed("a")
        assert_that(self.settle(), empty())
        assert_that(self.grant("b"), equal_to(["alive b"]))


class LapseTests(PermitTestCase):
    """The end of a lease always causes `down`."""

    def test_lapse_releases_without_quorum_and_requests_a_new_lease(self) -> None:
        self.hold("a")
        self.acting = False
        assert_that(self.revoke("a"), equal_to(["down a"]))
        self.acting = True
        self.hooks.succeed("a")
        self.settle()
        assert_that(self.leases.take_calls(), equal_to(["relinquish a", "pursue a"]))

    def test_lapse_ignores_the_concurrency_limit(self) -> None:
        self.build(data="abcdef", exclusive=True, hook_concurrency=1)
        self.want(*"abcdef")
        self.grant(*"abcdef")
        while self.hooks.running:
            self.hooks.succeed(next(iter(self.hooks.running))[1])
            self.settle()
        assert_that(
            self.revoke(*"abcdef"), contains_inanyorder(*(f"down {datum}" for datum in "abcdef"))
        )

    def test_lapse_kills_a_running_alive_and_runs_down_at_once(self) -> None:
        self.want("a")
        self.grant("a")
        assert_that(self.revoke("a"), empty())
        assert_that(self.leases.take_calls()[-1], equal_to("kill a"))
        self.hooks.fail("a")
        assert_that(self.settle(), equal_to(["down a"]))

    def test_alive_killed_by_a_lapse_does_not_count_as_a_failure(self) -> None:
        self.build(exclusive=True)
        self.quarantine.attempts = 1
        self.want("a")
        self.grant("a")
        self.revoke("a")
        self.hooks.fail("a")
        self.settle()
        assert_that(self.quarantine.reported, empty())

    def test_alive_that_fails_by_itself_counts_as_a_failure(self) -> None:
        self.build(exclusive=True)
        self.quarantine.attempts = 1
        self.want("a")
        self.grant("a")
        self.hooks.fail("a")
        self.settle()
        assert_that(self.quarantine.reported, equal_to(["a"]))

    def test_announcement_needs_a_lease(self) -> None:
        self.hold("a")
        self.leases.granted.clear()
        self.reconciler.announce(("a",))
        assert_that(self.settle(), equal_to(["down a"]))

    def test_failing_down_keeps_the_claim_and_the_grants(self) -> None:
        self.hold("a")
        self.revoke("a")
        self.hooks.fail("a")
        self.settle()
        assert_that(self.leases.take_calls(), empty())
        assert_that(self.reconciler.claims(), equal_to({"a": Phase.RELEASING}))

    def test_resource_is_reacquired_if_the_lease_returns_after_a_failed_down(self) -> None:
        self.hold("a")
        self.revoke("a")
        self.hooks.fail("a")
        self.settle()
        assert_that(self.grant("a"), equal_to(["alive a"]))

    def test_handover_relinquishes_the_lease_only_after_down(self) -> None:
        self.hold("a")
        assert_that(self.want(), equal_to(["down a"]))
        assert_that(self.leases.take_calls(), empty())
        self.hooks.succeed("a")
        assert_that(self.leases.take_calls(), equal_to(["relinquish a"]))

    def test_forced_release_relinquishes_the_lease(self) -> None:
        self.hold("a")
        self.revoke("a")
        self.hooks.fail("a")
        self.settle()
        self.reconciler.force_release("a")
        assert_that(self.leases.take_calls(), equal_to(["relinquish a"]))


class StartTests(PermitTestCase):
    """R4, stricter: the leases of a previous run do not count."""

    def test_down_runs_for_every_data_point_before_the_node_is_active(self) -> None:
        self.acting = False
        self.reconciler.remember((), complete=True)
        self.reconciler.mark_all()
        assert_that(self.settle(), contains_inanyorder("down a", "down b"))
        self.hooks.succeed("a")
        assert_that(self.leases.take_calls(), equal_to(["relinquish a"]))

    def test_cleanup_runs_even_without_remove_on_start(self) -> None:
        self.build(exclusive=True, remove_on_start=False)
        self.reconciler.remember((), complete=True)
        self.reconciler.mark_all()
        assert_that(self.settle(), has_length(2))

    def test_failing_cleanup_keeps_the_claim_and_the_grants(self) -> None:
        self.reconciler.remember((), complete=True)
        self.reconciler.mark_all()
        self.settle()
        for _ in range(5):
            self.hooks.running.pop(("ip", "a")).errback(HookFailed("(exit status 1)"))
            self.settle()
            self.clock.advance(30)
            self.settle()
        assert_that(self.leases.take_calls(), empty())
        assert_that(self.reconciler.claims()["a"], equal_to(Phase.RELEASING))


class VerificationTests(PermitTestCase):
    """Verification never extends a lease."""

    found: ClassVar = HOOKS | {"verify": Hook("verify", ("/hooks/verify",))}

    def setUp(self) -> None:
        super().setUp()
        self.build(exclusive=True, hook_timeout=1.0, verify="verify", check_interval=30.0)
        self.reconciler.remember((), complete=True)
        self.clock.advance(0)
        self.addCleanup(self.stop)
        self.reconciler.mark_all()
        self.settle()
        for _, datum in list(self.hooks.running):
            self.hooks.succeed(datum)
        self.settle()
        self.hold("a")

    def test_lapse_interrupts_a_verification_and_runs_down(self) -> None:
        self.clock.advance(30)
        assert_that(self.hooks.take_started(), equal_to(["check a"]))
        assert_that(self.revoke("a"), equal_to(["down a"]))

    def test_missing_resource_is_not_restored_without_a_lease(self) -> None:
        self.clock.advance(30)
        self.leases.granted.clear()
        self.hooks.take_started()
        self.hooks.fail("a")
        assert_that(self.settle(), equal_to(["down a"]))

    def test_resources_of_a_previous_run_are_released_unverified(self) -> None:
        self.leases.granted.clear()
        self.build(exclusive=True, hook_timeout=1.0, verify="verify")
        self.reconciler.remember((), complete=True)
        self.addCleanup(self.stop)
        assert_that(self.place({}, "ab"), contains_inanyorder("down a", "down b"))
