"""Tests for `own_record`: publication, refutation and duplicate node IDs."""

from __future__ import annotations

from typing import Any

from hamcrest import assert_that, empty, equal_to, greater_than, has_length, is_, less_than
from twisted.logger import LogEvent, LogLevel, capturedLogs
from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.membership.member import State
from flip.cluster.membership.own_record import LEAP, OwnRecord
from flip.cluster.membership.roster import Roster
from flip.cluster.wire.claims import Phase, claims_hash
from flip.cluster.wire.messages import INCARNATIONS, Record, Status, Update
from flip.config.quorum import OPERATOR, WITNESS
from tests.unit.cluster.membership.samples import DATA, record, roster, votes


class Run:
    """One run of a node: its roster, its own record and its notifications."""

    def __init__(self, birth: int = 100, boot: int = 7, servers: tuple[str, ...] = ("a", "b", "c")):
        self.roster: Roster = roster("a", servers)
        self.published: list[frozenset[str]] = []
        self.raised: list[tuple[int, frozenset[str]]] = []
        self.duplicate_found: list[bool] = []
        self.own = OwnRecord(
            self.roster,
            record("a", birth, birth=birth, boot=boot),
            DATA,
            published=self.published.append,
            raised=lambda incarnation, voters: self.raised.append((incarnation, voters)),
            duplicate_found=self.duplicate_found.append,
        )

    @property
    def incarnation(self) -> int:
        return self.own.record.incarnation

    def receive(self, *updates: Update) -> None:
        """Merge updates from a peer."""
        self.roster.merge(updates, "b")

    def roster_is_current(self) -> bool:
        """Return whether the roster holds the record that this run wrote."""
        return self.roster["a"].record == self.own.record


def past(incarnation: int, version: int = 3, **fields: Any) -> Update:
    """Return an update with the record of an earlier run."""
    return Update("a", record("a", incarnation, version, **{"boot": 1, "birth": 1} | fields))


class OwnRecordTestCase(SynchronousTestCase):
    """Captures the log, because trial only collects failures."""

    def setUp(self) -> None:
        super().setUp()
        self._events = self.enterContext(capturedLogs())

    @property
    def criticals(self) -> list[LogEvent]:
        """The critical log events so far."""
        return [event for event in self._events if event["log_level"] is LogLevel.critical]


class AmendTests(OwnRecordTestCase):
    """The record gets a new version only when its contents change."""

    def test_new_run_reports_its_incarnation_and_enters_the_roster(self) -> None:
        run = Run()
        assert_that(run.raised, equal_to([(100, frozenset())]))
        assert_that(run.roster_is_current(), is_(True))

    def test_change_bumps_the_version_and_goes_to_the_affected_peers(self) -> None:
        run = Run()
        run.own.amend(status=Status.LEAVING, ineligible=("ip",), concerns=frozenset("c"))
        assert_that(
            (run.own.record.version, run.own.record.status, run.own.record.ineligible),
            equal_to((1, Status.LEAVING, ("ip",))),
        )
        assert_that(run.published[-1], equal_to(frozenset("c")))
        assert_that(run.roster_is_current(), is_(True))

    def test_unchanged_record_is_not_republished(self) -> None:
        run = Run()
        run.own.amend(claims={"ip": {"one": Phase.HELD}})
        updates = len(run.published)
        run.own.amend(claims={"ip": {"one": Phase.HELD}}, status=Status.ACTIVE)
        assert_that((run.own.record.version, len(run.published)), equal_to((1, updates)))

    def test_record_carries_the_hash_of_the_claims(self) -> None:
        run = Run()
        run.own.amend(claims={"ip": {"one": Phase.HELD}})
        me = run.roster["a"]
        assert_that(me.claims, equal_to({"ip": {"one": Phase.HELD}}))
        assert_that(claims_hash(me.body or b""), equal_to(run.own.record.claims_hash))


class RefutationTests(OwnRecordTestCase):
    """A run raises its incarnation above votes, and above records that it did not write."""

    def test_one_vote_is_refuted_and_the_voter_notified_first(self) -> None:
        run = Run()
        run.own.amend(claims={"ip": {"one": Phase.HELD}})
        run.receive(votes("a", 100, "c"))
        assert_that(run.incarnation, equal_to(101))
        assert_that(run.raised[-1], equal_to((101, frozenset("c"))))
        assert_that(run.published[-1], equal_to(frozenset("c")))
        assert_that((run.roster.state("a"), run.roster["a"].voters), equal_to((State.ALIVE, set())))
        assert_that(run.roster["a"].claims, equal_to({"ip": {"one": Phase.HELD}}))

    def test_refutation_is_not_addressed_to_the_witness_or_operator(self) -> None:
        run = Run()
        run.receive(votes("a", 100, "c", WITNESS, OPERATOR))
        assert_that(run.incarnation, equal_to(101))
        assert_that(run.published[-1], equal_to(frozenset("c")))

    def test_vote_against_a_future_incarnation_is_refuted(self) -> None:
        run = Run()
        run.receive(votes("a", 150, "c"))
        assert_that(run.incarnation, equal_to(151))

    def test_votes_against_an_earlier_run_are_not_refuted(self) -> None:
        run = Run()
        run.receive(votes("a", 99, "b", "c"))
        assert_that((run.incarnation, run.roster.voted_down_incarnation), equal_to((100, 99)))

    def test_lower_record_of_an_earlier_run_is_ignored(self) -> None:
        run = Run()
        run.receive(past(99))
        assert_that((run.incarnation, run.roster_is_current()), equal_to((100, True)))

    def test_run_with_its_clock_set_back_leaps_above_the_earlier_run(self) -> None:
        """Rule D8."""
        run = Run(birth=3)
        run.receive(past(100))
        assert_that((run.incarnation, run.roster_is_current()), equal_to((100 + LEAP, True)))
        assert_that(run.duplicate_found, empty())

    def test_run_with_its_clock_set_back_overrides_a_leave_record(self) -> None:
        run = Run(birth=3)
        run.receive(past(100, status=Status.LEFT))
        assert_that(run.roster.state("a"), is_(State.ALIVE))
        assert_that(run.roster_is_current(), is_(True))

    def test_conflicting_record_with_the_same_stamp_is_refuted(self) -> None:
        run = Run()
        run.receive(Update("a", record("a", 100, 0, birth=100, boot=9)))
        assert_that((run.incarnation > 100, run.roster_is_current()), equal_to((True, True)))

    def test_late_records_of_a_dead_run_are_not_taken_for_a_duplicate(self) -> None:
        run = Run(birth=3)
        for version, incarnation in enumerate((100, 101, 102, 103, 150, 150)):
            run.receive(past(incarnation, version))
            run.receive(votes("a", incarnation, "b", "c"))
        assert_that((run.duplicate_found, run.incarnation), equal_to(([], 100 + LEAP)))

    def test_failure_to_store_the_incarnation_is_retried_at_the_next_vote(self) -> None:
        run = Run()

        def fail(incarnation: int, voters: frozenset[str]) -> None:
            run.own._raised = lambda incarnation, voters: None
            raise ZeroDivisionError

        run.own._raised = fail
        run.receive(votes("a", 100, "b"))
        assert_that(len(self.flushLoggedErrors(ZeroDivisionError)), equal_to(1))
        run.receive(votes("a", 100, "c"))
        assert_that((run.duplicate_found, run.roster_is_current()), equal_to(([], True)))
        assert_that(run.roster.state("a"), is_(State.ALIVE))

    def test_node_that_has_left_does_not_refute(self) -> None:
        run = Run()
        run.own.amend(status=Status.LEFT)
        run.receive(votes("a", 100, "b", "c"))
        assert_that((run.incarnation, run.roster.state("a")), equal_to((100, State.LEFT)))

    def test_node_that_is_still_leaving_refutes(self) -> None:
        run = Run()
        run.own.amend(status=Status.LEAVING)
        run.receive(votes("a", 100, "b", "c"))
        assert_that((run.incarnation, run.roster.state("a")), equal_to((101, State.ALIVE)))
        assert_that(run.own.record.status, is_(Status.LEAVING))


class DuplicateIdTests(OwnRecordTestCase):
    """Two processes with the same node ID (M5, D9)."""

    def converge(self, older: Run, younger: Run) -> int:
        """Exchange records until neither incarnation changes, and return the number of rounds."""
        for rounds in range(20):
            before = older.incarnation, younger.incarnation
            older.receive(younger.roster["a"].update)
            younger.receive(older.roster["a"].update)
            if before == (older.incarnation, younger.incarnation):
                return rounds
        raise AssertionError("the incarnations never converge")

    def test_younger_process_yields_within_a_few_rounds(self) -> None:
        older, younger = Run(birth=100, boot=7), Run(birth=200, boot=8)
        assert_that(self.converge(older, younger), less_than(5))
        assert_that((older.duplicate_found, younger.duplicate_found), equal_to(([False], [True])))
        assert_that(older.roster_is_current(), is_(True))
        assert_that(younger.roster["a"].record, equal_to(older.own.record))

    def test_boot_id_breaks_a_tie_in_start_time(self) -> None:
        one, other = Run(boot=8), Run(boot=7)
        self.converge(one, other)
        assert_that((one.duplicate_found, other.duplicate_found), equal_to(([True], [False])))

    def test_yielding_process_neither_refutes_nor_publishes(self) -> None:
        older, younger = Run(birth=100, boot=7), Run(birth=200, boot=8)
        self.converge(older, younger)
        incarnation, raised = younger.incarnation, len(younger.raised)
        younger.receive(votes("a", older.incarnation, "b"))
        younger.own.amend(claims={"ip": {"one": Phase.HELD}}, status=Status.LEFT)
        assert_that((younger.incarnation, len(younger.raised)), equal_to((incarnation, raised)))
        assert_that(younger.roster["a"].record, equal_to(older.own.record))

    def test_cloned_process_is_reported_but_does_not_yield(self) -> None:
        """Neither copy can know that it is the one that must exit."""
        run = Run()
        run.receive(Update("a", record("a", 101, birth=100, boot=7)))
        assert_that((run.duplicate_found, run.roster_is_current()), equal_to(([False], True)))


class BoundTests(OwnRecordTestCase):
    """A faulty peer cannot push this node's incarnation beyond what peers can decode."""

    def assert_bounded(self, run: Run, *updates: Update) -> None:
        for update in updates:
            run.receive(update)
        assert_that(run.incarnation, less_than(INCARNATIONS))
        assert_that(run.incarnation, greater_than(0))

    def test_leap_is_capped_at_the_maximum_incarnation(self) -> None:
        run = Run()
        self.assert_bounded(run, past(INCARNATIONS - 2))
        assert_that((run.incarnation, run.roster_is_current()), equal_to((INCARNATIONS - 1, True)))

    def test_irrefutable_incarnation_is_logged_once_without_overflow(self) -> None:
        cases = (
            votes("a", INCARNATIONS - 1, "b"),
            past(INCARNATIONS - 1, INCARNATIONS - 1),
            past(INCARNATIONS - 2, INCARNATIONS - 1),
        )
        for count, nonsense in enumerate(cases, 1):
            run = Run()
            self.assert_bounded(
                run, nonsense, votes("a", INCARNATIONS - 1, "b"), votes("a", 1, "c")
            )
            run.receive(votes("a", INCARNATIONS - 1, "c"))
            assert_that(self.criticals, has_length(count), str(nonsense))
            assert_that(run.duplicate_found, empty())

    def test_run_can_start_at_the_maximum_incarnation(self) -> None:
        """A faulty peer may have driven the stored incarnation there."""
        run = Run(birth=INCARNATIONS - 1)
        self.assert_bounded(run, votes("a", INCARNATIONS - 1, "b"))
        written: Record = run.own.record
        assert_that(written.incarnation, equal_to(INCARNATIONS - 1))
