"""No pair of changes during the slow stop of a fenced resource gives it two owners.

Without E15, only the cases that depend on the barrier's other rules run by default. For all:

    FLIP_ALL_PAIRS=1 trial tests.simulated.scenarios.test_change_pairs.OlderProposerTests
"""

import os
import re

from hamcrest import assert_that, equal_to, has_properties
from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.consensus import barriers
from flip.cluster.leases.lease import majority
from flip.cluster.leases.voter import Voter
from tests.simulated.campaign.fenced_changes import MOVES, OWNER
from tests.simulated.scenarios.change_pairs import CASES, RESTARTS, Case, play
from tests.simulated.scenarios.fence_case import without_stop_rule
from tests.support.marks import first_tier

_, ONE_RESTART, TWO_RESTARTS = RESTARTS

# The first change leaves two voters, and one of them restarts. docs/reference/limits.md states
# that the owner is reset if half of the voters restart during its stop.
RESETS = {
    Case(3, changes, restarts)
    for changes in (
        ("remove-owner", "rename"),
        ("remove-owner", "regroup"),
        ("regroup+remove-owner",),
    )
    for restarts in (ONE_RESTART, TWO_RESTARTS)
}


class ChangePairCase(SynchronousTestCase):
    """The two subclasses together have one generated test for each case."""

    def check(self, case):
        resets = [OWNER] if case in RESETS else []
        assert_that(play(case), has_properties(two_owners=False, resets=resets))


@first_tier  # guarantees
class ChangePairTests(ChangePairCase):
    """Each sequence of changes once, with each size and number of restarts in turn."""


class OtherChangePairTests(ChangePairCase):
    """The other sizes and restarts."""


class OlderProposerTests(SynchronousTestCase):
    """The same without E15, when a second change may reset the owner."""

    def check(self, case):
        without_stop_rule(self)
        assert_that(play(case), has_properties(two_owners=False))


class SensitivityTests(SynchronousTestCase):
    """The cases are timed so that a missing rule does cause two owners."""

    def test_restarted_voter_must_report_its_stored_grant(self):
        self.patch(Voter, "keeps_former_grant", lambda *arguments: False)
        assert_that(play(Case(3, ("rename",), TWO_RESTARTS)).two_owners, equal_to(True))

    def test_barrier_must_count_against_a_shorter_list(self):
        self.patch(barriers, "_smallest_quorum", lambda barrier, _: majority(len(barrier.voters)))
        assert_that(play(Case(4, ("regroup+voter",), ONE_RESTART)).two_owners, equal_to(True))


def _depends_on_other_rules(case):
    """Return whether stored grants, fewer voters or a removed fence decide a case without E15."""
    first, *later = "+".join(case.changes).split("+")
    loses_voter = first in MOVES and later in (["voter"], ["remove-owner"], ["remove-last"])
    if case.restarts == ONE_RESTART and loses_voter:
        return True
    return first == "fence" or (first in MOVES and case.restarts == TWO_RESTARTS)


def _add(testcase, case):
    def test(self):
        self.check(case)

    name = (
        f"test_{case.servers}_servers_{'_then_'.join(case.changes)}_{len(case.restarts)}_restarts"
    )
    setattr(testcase, re.sub(r"\W", "_", name), test)


def _one_case_per_sequence():
    by_changes = {}
    for case in CASES:
        by_changes.setdefault(case.changes, []).append(case)
    return {cases[turn % len(cases)] for turn, cases in enumerate(by_changes.values())}


_SAMPLE = _one_case_per_sequence()
for _case in CASES:
    _add(ChangePairTests if _case in _SAMPLE else OtherChangePairTests, _case)
    if os.environ.get("FLIP_ALL_PAIRS") or _depends_on_other_rules(_case):
        _add(OlderProposerTests, _case)
