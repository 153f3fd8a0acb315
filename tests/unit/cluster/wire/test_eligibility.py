"""Tests for `flip.cluster.wire.eligibility`."""

from __future__ import annotations

from hamcrest import assert_that, equal_to
from hypothesis import given
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.wire.eligibility import (
    EligibilityState,
    ExclusionCause,
    changed_systems,
    eligibility_state,
    encode_eligibility,
    exclusion_cause,
    penalties,
)
from flip.cluster.wire.messages import Record, Status

SYSTEMS = ("db", "ip", "web")


def record(ineligible: tuple[str, ...] = (), standings: bytes = b"") -> Record:
    return Record(
        "flip1",
        1,
        1,
        Status.ACTIVE,
        1,
        1,
        b"",
        ineligible=ineligible,
        standings=standings,
    )


class EligibilityTests(SynchronousTestCase):
    """The eligibility states in a member's record."""

    @given(st.dictionaries(st.sampled_from(SYSTEMS), st.sampled_from(list(EligibilityState)[1:])))
    def test_states_round_trip_and_unlisted_systems_are_eligible(
        self, states: dict[str, EligibilityState]
    ) -> None:
        one = record(
            tuple(sorted(states)), encode_eligibility(states[name] for name in sorted(states))
        )
        found = {name: eligibility_state(one, name) for name in SYSTEMS}
        assert_that(found, equal_to(dict.fromkeys(SYSTEMS, EligibilityState.FIT) | states))

    def test_member_without_a_record_counts_as_eligible(self) -> None:
        """Resources must not move without agreement."""
        assert_that(eligibility_state(None, "ip"), equal_to(EligibilityState.FIT))

    def test_system_listed_without_a_state_counts_as_failing(self) -> None:
        """Older versions send only the names of the systems."""
        assert_that(
            eligibility_state(record(("db", "ip")), "ip"), equal_to(EligibilityState.FAILING)
        )

    @given(st.integers(0, 255))
    def test_unknown_state_code_counts_as_failing(self, code: int) -> None:
        known = EligibilityState.FIT < code <= EligibilityState.EXCLUDED
        read = eligibility_state(record(("ip",), bytes((code,))), "ip")
        assert_that(read, equal_to(EligibilityState(code) if known else EligibilityState.FAILING))

    def test_exclusion_causes_round_trip_and_are_optional(self) -> None:
        """They follow all states, where older versions do not read."""
        unfit = (EligibilityState.DRAINED, EligibilityState.UNFIT)
        ailments = (ExclusionCause.UNTOLD, ExclusionCause.LINK)
        one = record(("db", "ip"), encode_eligibility(unfit, ailments))
        assert_that([eligibility_state(one, name) for name in ("db", "ip")], equal_to([*unfit]))
        assert_that([exclusion_cause(one, name) for name in ("db", "ip")], equal_to([*ailments]))
        for without_cause in (
            record(("db", "ip"), encode_eligibility(unfit)),
            record(("ip",), bytes((4, 99))),
            record((), b""),
        ):
            assert_that(exclusion_cause(without_cause, "ip"), equal_to(ExclusionCause.UNTOLD))


class ChangedSystemsTests(SynchronousTestCase):
    """Observers look only at the systems that a new record concerns."""

    def record(self, entries, penalties):
        states = [state for state, _ in entries.values()]
        causes = [cause for _, cause in entries.values()]
        standings = encode_eligibility(states, causes, penalties)
        return Record("a", 1, 0, Status.ACTIVE, 1, 1, b"", 0, b"", tuple(entries), 2, standings)

    def test_each_kind_of_difference_counts(self) -> None:
        link = EligibilityState.UNFIT, ExclusionCause.LINK
        before = dict.fromkeys(("removed", "same", "state", "cause", "penalty"), link)
        after = dict.fromkeys(("same", "penalty", "added"), link)
        after["state"] = EligibilityState.EXCLUDED, ExclusionCause.LINK
        after["cause"] = EligibilityState.UNFIT, ExclusionCause.CHECK
        changed = changed_systems(
            self.record(before, {"same": 1}), self.record(after, {"same": 1, "penalty": 5})
        )
        assert_that(changed, equal_to(["added", "cause", "penalty", "removed", "state"]))


class PenaltyTests(SynchronousTestCase):
    """The penalties at the end of `standings`."""

    @given(
        st.lists(st.sampled_from([*EligibilityState][1:]), max_size=len(SYSTEMS)),
        st.dictionaries(st.sampled_from(SYSTEMS), st.integers(1, 32 * 255)),
    )
    def test_penalties_round_trip_without_affecting_states_or_causes(
        self, states: list[EligibilityState], sums: dict[str, int]
    ) -> None:
        """They need no new field, and leave the bytes that older versions read unchanged."""
        listed = SYSTEMS[: len(states)]
        one = record(listed, encode_eligibility(states, (), sums))
        assert_that(dict(penalties(one)), equal_to(sums))
        assert_that([eligibility_state(one, name) for name in listed], equal_to(states))
        assert_that(any(exclusion_cause(one, name) for name in SYSTEMS), equal_to(False))

    @given(st.binary())
    def test_arbitrary_bytes_yield_no_negative_penalty(self, standings: bytes) -> None:
        assert_that(all(one >= 0 for one in penalties(record((), standings)).values()))
