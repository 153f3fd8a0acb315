"""The outage of one trial, computed from the client's report."""

from __future__ import annotations

from collections.abc import Sequence

from benchmarks.failover.measures import Silence, gap

LONGEST_STALL = 0.3  # seconds for which the client may send no probe


class InvalidTrial(Exception):
    """A trial did not measure what its row says."""


def outage(
    silences: Sequence[Silence], stalls: Sequence[tuple[float, float]], begin: float
) -> float:
    """Return the seconds for which the service did not answer after `begin`, in total.

    :param stalls: the periods in which the client got no CPU.
    :raises InvalidTrial: the service was already silent or stayed so, or the client stalled.
    """
    total = 0.0
    for fell, heard in silences:
        if heard is None:
            raise InvalidTrial("the service did not answer at the end")
        if fell < begin - LONGEST_STALL and heard > begin:
            raise InvalidTrial("the service did not answer before the trial")
        total += max(0.0, heard - max(fell, begin))
    stall = gap(stalls, begin, float("inf"))
    if stall > LONGEST_STALL:
        raise InvalidTrial(f"the client stalled for {stall:.1f} s")
    return total
