"""Tests for `flip.process.programs.services`, and for the record of a hook with a service."""

from hamcrest import assert_that, equal_to, has_properties
from twisted.internet.defer import fail, succeed
from twisted.trial.unittest import SynchronousTestCase

from flip.errors import HookFailed
from flip.process.programs.call import Hook, HookCall, HookResult
from flip.process.programs.services import run_with_service

SERVICE = Hook("/bin/db", ("/bin/db",))
HOOK = Hook("address", (), service=SERVICE)
VIPS = ("192.0.2.1", "192.0.2.2")


class OrderTests(SynchronousTestCase):
    def run_call(self, event, failing=None):
        self.calls = []

        def run(call):
            self.calls.append((call.hook.name, call.members))
            if call.hook.name == failing:
                return fail(HookFailed("no", clean=True))
            return succeed(HookResult(1.0))

        return run_with_service(HookCall(HOOK, event, "db", "db", "{}", "me", 1, VIPS), run, run)

    def test_service_starts_once_and_before_the_vips(self):
        assert_that(self.successResultOf(self.run_call("alive")).duration, equal_to(2))
        assert_that(self.calls, equal_to([("/bin/db", ("db",)), ("address", VIPS)]))

    def test_service_stops_after_the_vips(self):
        self.successResultOf(self.run_call("down"))
        assert_that(self.calls, equal_to([("address", VIPS), ("/bin/db", ("db",))]))

    def test_first_failure_ends_the_call(self):
        for event, first in (("alive", "/bin/db"), ("down", "address")):
            self.failureResultOf(self.run_call(event, first), HookFailed)
            assert_that([name for name, _ in self.calls], equal_to([first]))

    def test_failure_of_the_vips_is_not_clean_because_the_service_runs(self):
        error = self.failureResultOf(self.run_call("alive", "address"), HookFailed).value
        assert_that(error, has_properties(clean=False))

    def test_only_a_failure_of_the_vips_says_that_the_service_has_started(self):
        for event, failing, started in (
            ("alive", "address", True),
            ("alive", "/bin/db", False),
            ("down", "/bin/db", False),
        ):
            error = self.failureResultOf(self.run_call(event, failing), HookFailed).value
            assert_that(error, has_properties(after_service=started))


class RecordTests(SynchronousTestCase):
    def test_record_has_the_service_and_its_arguments(self):
        for arguments in (None, (), ("a", "address")):
            hook = HOOK._replace(service=SERVICE._replace(arguments=arguments))
            assert_that(Hook.of_record(hook.recorded), equal_to(hook))

    def test_missing_service_cannot_be_run_and_has_no_record(self):
        hook = HOOK._replace(service=Hook("db (missing)", ()))
        assert_that(hook, has_properties(runnable=False, recorded=()))
