"""The targets of the benchmark of alerts."""

from hamcrest import assert_that, empty, has_length
from twisted.trial.unittest import SynchronousTestCase

from benchmarks.alerts.receivers import Message
from benchmarks.alerts.results import Result

WARNING = Message(15.0, "warning", "")
LATE = WARNING._replace(delay=15.1)
OK = Message(50.0, "ok", "")


def misses(case, *inbox):
    return Result("three", case, {"mail": list(inbox)}).misses()


class TargetTests(SynchronousTestCase):
    def test_expected_messages_meet_the_targets(self):
        for run in (("drain",), ("crash", WARNING, OK), ("receivers-hang", LATE, LATE, OK)):
            assert_that(misses(*run), empty())

    def test_each_target_can_be_missed(self):
        for run in (
            ("drain", OK),
            ("kill",),
            ("kill", OK, WARNING),
            ("kill", OK._replace(delay=-1)),
            ("crash", LATE, OK),
            ("crash", WARNING, OK, OK),
            ("receivers-down", OK),
        ):
            assert_that(misses(*run), has_length(1), str(run))

    def test_unfinished_procedure_is_a_miss(self):
        assert_that(Result("three", "drain", {}, "node1 exited").misses(), has_length(1))
