"""The planned moves of a trial, and their timing.

A *round* is one move, or two of which the second follows while the first one's connections are
open. The next round begins after the drain time, so that clients also pass through its end.
"""

from __future__ import annotations

import itertools
from collections.abc import Iterator
from typing import Literal, NamedTuple

MAX_AGE = 3  # seconds after which a proxy ends a keep-alive connection with its next response
MAX_IDLE = 5  # seconds after which a proxy closes an idle one
HOLD = 4.0  # seconds from a round's last move to the end of its downloads and long polls
SETTLE = 0.5  # seconds after a move from which new connections must reach the new owner
PATIENCE = 5.0  # seconds after which a missing response counts as a hang


class Move(NamedTuple):
    """A move of all VIPs between two nodes, counted from 0, and the flip command that causes it."""

    command: Literal["drain", "undrain", "move"]
    source: int
    target: int


CYCLE = (
    (Move("drain", 0, 1), Move("undrain", 1, 0)),  # and back
    (Move("move", 0, 2), Move("move", 2, 1)),  # and on to a third node
    (Move("move", 1, 0),),
)


def drain_time(vips: int) -> int:
    """Return flip's `connection_draining`, in seconds. A round takes longer with many VIPs."""
    return 10 if vips == 1 else 20


def rounds(moves: int) -> Iterator[tuple[Move, ...]]:
    """Yield rounds that have this many moves in total."""
    for planned in itertools.cycle(CYCLE):
        if moves <= 0:
            return
        yield planned[:moves]
        moves -= len(planned)
