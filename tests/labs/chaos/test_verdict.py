"""What keeps `make chaos` from passing without having tested the guarantees."""

import os
import subprocess
from pathlib import Path
from pkgutil import resolve_name

from hamcrest import assert_that, calling, contains_string, equal_to, less_than, raises
from twisted.trial.unittest import SynchronousTestCase

from tests.labs.chaos import bounds, stalls
from tests.labs.chaos.clusters import HELD_JOB, HELD_VIP, JOB, TRIO, Kind
from tests.labs.chaos.installation import DEFECTS
from tests.labs.chaos.observers import NoVerdict, Observers
from tests.labs.chaos.promises import Breach
from tests.labs.chaos.report import exit_status
from tests.labs.chaos.rounds import Result
from tests.labs.chaos.stories import HELD_OUTAGE, one_failure
from tests.support.checkout import ROOT


def result(**fields):
    return Result(0, TRIO, one_failure, Path(), **fields)


class VerdictTests(SynchronousTestCase):
    def test_campaign_passes_only_if_every_round_has_ended_and_passed(self):
        broken = result(breaches=[Breach(0, "outage", JOB, "")])
        others = ([result()], [broken], [result(problem="no observer")], [])
        statuses = [exit_status([result(), *other], rounds=2) for other in others]
        assert_that(statuses, equal_to([0, 1, 2, 130]))

    def test_round_whose_observer_has_exited_has_no_verdict(self):
        observers = Observers(TRIO, Path())
        observers.processes["a"] = subprocess.Popen(["true"])
        observers.processes["a"].wait()
        assert_that(calling(observers.finish), raises(NoVerdict))

    def test_stalls_count_for_the_descendants_of_a_daemon_only(self):
        with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as child:
            family = stalls.with_descendants([str(os.getpid())], stalls.read_parents({}))
        assert_that(str(child.pid) in family)
        assert_that(str(os.getppid()) not in family)

    def test_defects_replace_methods_that_exist(self):
        for defect in DEFECTS.values():
            assert_that(callable(resolve_name(f"{defect.module}:{defect.method}")))

    def test_outage_of_the_story_fits_hold(self):
        for resource in (HELD_VIP, HELD_JOB):
            assert_that(HELD_OUTAGE + bounds.ALLOWANCE, less_than(bounds.held_outage(resource)))

    def test_bounds_are_figures_of_the_page(self):
        page = (ROOT / "docs/guarantees.md").read_text()
        figures = (
            bounds.failover(Kind.ORDINARY, 3),
            bounds.failover(Kind.FENCED, 3),
            bounds.recovery(Kind.ORDINARY, 3),
            bounds.isolation(3),
            bounds.failed_check(Kind.ORDINARY, 3),
            bounds.DELAY,
            bounds.KERNEL_EXPIRY,
            bounds.DEMOTION,
        )
        for seconds in figures:
            assert_that(page, contains_string(f" {seconds:.1f} s"))
