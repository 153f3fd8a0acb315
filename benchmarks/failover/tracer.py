"""twistd, with timestamps for the stages of a failover.

The first argument is the output file, and the others are twistd's. Each line has the time
(CLOCK_MONOTONIC), the name of a stage, and the number of addresses that it concerns.
"""

from __future__ import annotations

import sys
import time
from collections.abc import Callable
from typing import Any

from twisted.scripts.twistd import run

from flip.process.reactor import daemon_reactor


def trace(owner: type, method: str, observer: Callable[..., None]) -> None:
    """Call `observer` with the arguments of a method, before the method runs."""
    original = getattr(owner, method)

    def traced(self: object, *args: Any) -> Any:
        observer(self, *args)
        return original(self, *args)

    setattr(owner, method, traced)


def main() -> None:
    """Run twistd."""
    reactor = daemon_reactor()

    from flip.addresses.assignment.provider import AddressProvider
    from flip.cluster.membership.detector import Detector
    from flip.cluster.membership.member import State
    from flip.reconciler.reconciler import Reconciler

    def note(stage: str, count: int = 0, ago: float = 0.0) -> None:
        file.write(f"{time.monotonic() - ago} {stage} {count}\n".encode())

    def missed(_: object, probe: Any) -> None:
        note("probing", ago=reactor.seconds() - probe.began)
        note("vote")

    def changed(_: object, change: Any) -> None:
        if change.state is State.DOWN and change.state_before is not State.DOWN:
            note("down")

    trace(Detector, "_missed", missed)
    trace(Reconciler, "_member_changed", changed)
    trace(AddressProvider, "_flush", lambda self: note("claimed", len(self._jobs)))
    trace(AddressProvider, "_applied", lambda _, jobs, errors: note("added", len(jobs)))
    with open(sys.argv.pop(1), "ab", buffering=0) as file:
        run()


if __name__ == "__main__":
    main()
