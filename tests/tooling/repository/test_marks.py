"""How marks reach a test, and which suite they select."""

import sys

from hamcrest import assert_that, empty, equal_to
from twisted.trial.unittest import SynchronousTestCase

from tests.suites import suite_of, tier_of
from tests.support.marks import (
    first_tier,
    marks_of,
    needs_lan,
    needs_nodes,
    needs_processes,
    needs_prompt_restart,
    needs_quiet_cpu,
    quick,
    slow,
)


def example(*marks):
    """Return a test whose class has these marks."""

    class Example(SynchronousTestCase):
        def test_one(self): ...

    for mark in marks:
        mark(Example)
    return Example("test_one")


class MarkTests(SynchronousTestCase):
    def test_mark_of_a_method_reaches_no_other_method(self):
        class Example(SynchronousTestCase):
            @slow
            @first_tier
            def test_one(self): ...

            def test_two(self): ...

        assert_that(marks_of(Example("test_one")), equal_to({slow, first_tier}))
        assert_that(marks_of(Example("test_two")), empty())

    def test_marks_of_the_class_module_and_packages_add_up(self):
        for name, mark in ((__name__, first_tier), ("tests.tooling", needs_lan)):
            sys.modules[name].MARKS = [mark]
            self.addCleanup(delattr, sys.modules[name], "MARKS")
        assert_that(marks_of(example(slow)), equal_to({slow, first_tier, needs_lan}))

    def test_subclass_inherits_only_needs(self):
        @needs_lan
        @quick
        @first_tier
        class Base(SynchronousTestCase):
            @needs_quiet_cpu
            @slow
            def test_one(self): ...

        class Derived(Base): ...

        assert_that(marks_of(Derived("test_one")), equal_to({needs_lan, needs_quiet_cpu}))

    def test_mark_of_a_subclass_does_not_reach_its_base(self):
        base = example(slow)

        @first_tier
        class Derived(type(base)): ...

        assert_that(marks_of(base), equal_to({slow}))
        assert_that(marks_of(Derived("test_one")), equal_to({first_tier}))

    def test_strictest_need_selects_the_suite(self):
        for marks, suite in (
            ([], "quick"),
            ([slow], "slow"),
            ([slow, quick], "quick"),
            ([needs_processes], "processes"),
            ([needs_nodes], "nodes"),
            ([needs_nodes, quick], "processes"),
            ([needs_lan, quick], "lan"),
            ([needs_nodes, needs_prompt_restart], "restart"),
            ([needs_lan, needs_prompt_restart], "timing"),
            ([needs_lan, needs_quiet_cpu], "timing"),
        ):
            assert_that(suite_of(example(*marks)), equal_to(suite), marks)

    def test_only_make_test_is_in_the_first_tier_without_a_mark(self):
        assert_that(tier_of(example(), "quick"), equal_to("first"))
        assert_that(tier_of(example(), "slow"), equal_to("second"))
        assert_that(tier_of(example(slow, first_tier), "slow"), equal_to("first"))
