"""Tests for `flip.reconciler.local.replacements`."""

from errno import EAGAIN, ENOENT

from hamcrest import assert_that, equal_to, is_, string_contains_in_order
from twisted.internet.defer import Deferred, fail, succeed
from twisted.trial.unittest import SynchronousTestCase

from flip.errors import HookFailed
from flip.process.programs.call import Hook, HookCall, HookResult, failed, not_started, why_not
from flip.reconciler.local.replacements import Replacements
from flip.reconciler.per_system.attempts import release
from tests.support import phrases
from tests.support.configuration import system

OLD = Hook("old", ("/old",))


def configured(listed):
    """Return systems with one data point per letter, and a `down` hook named after each."""
    systems = {name: system(name=name, data=data) for name, data in listed.items()}
    return systems, {name: {"down": Hook(name, (f"/{name}",))} for name in listed}


def call(members="p"):
    return HookCall(OLD, "down", "s", "p", "{}", "me", 1.0, tuple(members))


def after(first, *later):
    replacements = Replacements(*configured(first))
    for one in later:
        replacements.switch(*configured(one))
    return replacements


class FindTests(SynchronousTestCase):
    """The system s had the resource p."""

    def assert_found(self, name, *history, members="p"):
        hook = after(*history).find(call(members))
        assert_that(hook and hook.name, equal_to(name))

    def test_original_system_is_preferred(self):
        self.assert_found("s", {"s": "p"}, {"s": "q"})
        self.assert_found("s", {"s": "p"}, {"s": "p", "t": "p"})

    def test_system_that_took_over_the_resource_is_found(self):
        self.assert_found("t", {"s": "pq"}, {"s": "q", "t": "p"})
        self.assert_found("u", {"s": "p"}, {"t": "p"}, {}, {"u": "p"})

    def test_system_with_its_own_namesake_is_no_successor(self):
        self.assert_found(None, {"s": "p", "t": "p"}, {"t": "p"})
        self.assert_found(None, {"s": "p"}, {"s": "p", "t": "p"}, {"t": "p"})
        self.assert_found("u", {"s": "p", "t": "p"}, {"t": "p", "u": "p"})

    def test_no_hook_is_found_without_history(self):
        self.assert_found(None, {"t": "p"})

    def test_no_hook_is_found_among_several_successors(self):
        self.assert_found(None, {"s": "p"}, {"t": "p", "u": "p"})

    def test_group_needs_one_hook_for_all_members(self):
        self.assert_found("t", {"s": "pq"}, {"t": "pq"}, members="pq")
        self.assert_found(None, {"s": "pq"}, {"t": "p"}, members="pq")
        self.assert_found(None, {"s": "pq"}, {"t": "p", "u": "q"}, members="pq")


class ReleaseTests(SynchronousTestCase):
    def released(self, error):
        class Runner:
            def run(self, call):
                return fail(HookFailed(error)) if call.hook == OLD else succeed(HookResult(0))

        running = release(Runner(), call(), after({"s": "p"}, {"t": "p"}))
        return isinstance(self.successResultOf(Deferred.fromCoroutine(running)), HookResult)

    def test_error_names_both_programs_if_both_fail(self):
        """Restoring the old program is one remedy."""

        class Runner:
            def run(self, call):
                return fail(HookFailed(not_started(call, OSError(ENOENT, ""))))

        running = release(Runner(), call(), after({"s": "p"}, {"t": "p"}))
        error = self.successResultOf(Deferred.fromCoroutine(running))
        assert_that(error.details, string_contains_in_order("/old", "replacement", "/t"))

    def test_missing_program_reported_by_the_guard_is_replaced(self):
        """The guard forks first, so the error takes the place of an exit status."""
        verdict = f"{phrases.CANNOT_START}: {why_not(call(), OSError(ENOENT, ''))}"
        assert_that(self.released(failed(call(), verdict, "")), is_(True))

    def test_only_a_missing_program_is_replaced(self):
        """A program that has failed, or that the host was too busy to start, is tried again."""
        assert_that(self.released(not_started(call(), OSError(ENOENT, ""))), is_(True))
        assert_that(self.released(not_started(call(), OSError(EAGAIN, ""))), is_(False))
        assert_that(self.released("old: exit status 1"), is_(False))
