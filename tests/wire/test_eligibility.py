"""Tests for `flip.wire.eligibility`."""

from __future__ import annotations

from hamcrest import assert_that, equal_to
from hypothesis import given
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from flip.wire.eligibility import (
    EligibilityState,
    ExclusionCause,
    ailment,
    encode_standings,
    penalties,
    standing,
)
from flip.wire.messages import Record, Status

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


class StandingTests(SynchronousTestCase):
    """What a member says of itself, and what others read in it."""

    @given(st.dictionaries(st.sampled_from(SYSTEMS), st.sampled_from(list(EligibilityState)[1:])))
    def test_round_trip(self, said: dict[str, EligibilityState]) -> None:
        """Whatever is said of each system is read of it; of all others it is fit."""
        one = record(tuple(sorted(said)), encode_standings(said[name] for name in sorted(said)))
        found = {name: standing(one, name) for name in SYSTEMS}
        assert_that(found, equal_to(dict.fromkeys(SYSTEMS, EligibilityState.FIT) | said))

    def test_unheard_of(self) -> None:
        """Nothing moves without agreement: a member not yet heard of counts as fit."""
        assert_that(standing(None, "ip"), equal_to(EligibilityState.FIT))

    def test_older(self) -> None:
        """An older node names its systems only: it fails, as far as anybody can tell."""
        assert_that(standing(record(("db", "ip")), "ip"), equal_to(EligibilityState.FAILING))

    @given(st.integers(0, 255))
    def test_newer(self, word: int) -> None:
        """No byte makes a system that is named eligible, or raises."""
        known = EligibilityState.FIT < word <= EligibilityState.UNKNOWN
        read = standing(record(("ip",), bytes((word,))), "ip")
        assert_that(read, equal_to(EligibilityState(word) if known else EligibilityState.FAILING))

    def test_ailments(self) -> None:
        """What makes it unfit comes behind all standings, where older nodes do not look."""
        unfit = (EligibilityState.DRAINED, EligibilityState.UNFIT)
        ailments = (ExclusionCause.UNTOLD, ExclusionCause.LINK)
        one = record(("db", "ip"), encode_standings(unfit, ailments))
        assert_that([standing(one, name) for name in ("db", "ip")], equal_to([*unfit]))
        assert_that([ailment(one, name) for name in ("db", "ip")], equal_to([*ailments]))
        for untold in (
            record(("db", "ip"), encode_standings(unfit)),
            record(("ip",), bytes((4, 99))),
            record((), b""),
        ):
            assert_that(ailment(untold, "ip"), equal_to(ExclusionCause.UNTOLD))


class PenaltyTests(SynchronousTestCase):
    """The penalties at the end of `standings`."""

    @given(
        st.lists(st.sampled_from([*EligibilityState][1:]), max_size=len(SYSTEMS)),
        st.dictionaries(st.sampled_from(SYSTEMS), st.integers(1, 32 * 255)),
    )
    def test_round_trip(self, states: list[EligibilityState], sums: dict[str, int]) -> None:
        """Penalties do not disturb the bytes that older nodes read, and need no new field."""
        listed = SYSTEMS[: len(states)]
        one = record(listed, encode_standings(states, (), sums))
        assert_that(dict(penalties(one)), equal_to(sums))
        assert_that([standing(one, name) for name in listed], equal_to(states))
        assert_that(any(ailment(one, name) for name in SYSTEMS), equal_to(False))

    @given(st.binary())
    def test_any_bytes(self, standings: bytes) -> None:
        """Malformed penalties count as none."""
        assert_that(all(one >= 0 for one in penalties(record((), standings)).values()))
