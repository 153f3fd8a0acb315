"""Reading of the delays of a `vrrp_track_process`, which become the timing of its check.

keepalived starts `terminate_delay` when a process exits, and `fork_delay` only when a matching
process forks. The first process that matches does so by an exec, and therefore counts at once.

`quorum` is the number of matching processes that must run, and is unrelated to flip's quorum. A
tracker either requires a process, or forbids it to run. A delay becomes a number of polls::

    delay             process                       setting
    terminate_delay   required                      fall: its exit makes the check fail
    terminate_delay   forbidden                     rise: its exit makes the check pass
    fork_delay        required, `quorum` above 1    rise: a fork makes the check pass
    fork_delay        any other                     none
"""

from __future__ import annotations

import math

from flip.migration.importer.keepalived.ledger import Block, Ledger
from flip.migration.importer.syntax import Directive

LONGEST = 3600  # the most seconds that a tracked process's delay may have
MOST_POLLS = 1000  # the limit of `rise` and `fall`
# Milliseconds. keepalived has no timeout here, and a busy host must not look like a dead process.
POLL_TIMEOUT = 30_000


def read(
    ledger: Ledger, block: Block, *, forbidden: bool
) -> tuple[dict[str, int], list[Directive]]:
    """Take the delays, and return the check's timing with the lines that determine it.

    :param forbidden: whether the check passes only while the process is absent.
    """
    delays = _take(ledger, block)
    # Only a quorum above 1 depends on a fork, so `fork_delay` has no effect otherwise.
    needs_fork = not forbidden and _has_quorum(block)
    if "fork_delay" in delays and not needs_fork:
        _, line = delays.pop("fork_delay")
        ledger.difference(
            "fork delays",
            "keepalived delays only a fork that completes a quorum above 1. A process that is"
            " started counts at once, as it does in flip. To delay the move back, set"
            ' "failback": {"after": ...}.',
            line,
        )
    # In seconds. MOST_POLLS polls span MOST_POLLS - 1 intervals, which must cover each delay.
    interval = max((math.ceil(delay / (MOST_POLLS - 1)) for delay, _ in delays.values()), default=1)
    timing = {"interval": interval * 1000, "timeout": POLL_TIMEOUT, "rise": 1, "fall": 1}
    for keyword, (delay, line) in delays.items():
        # A forbidden process that exits, or a fork that completes the quorum, makes the check pass.
        setting = "rise" if forbidden or keyword == "fork_delay" else "fall"
        # The first poll can come right after the change, and the last must not come too early.
        timing[setting] = math.ceil(delay / interval) + 1
        ledger.difference(
            "process delays",
            f'flip polls every {interval} s, and counts the delay with "fall" or "rise". That'
            f" makes it up to {2 * interval} s longer, or more while pgrep is slow.",
            line,
        )
    return timing, [line for _, line in delays.values()]


def _take(ledger: Ledger, block: Block) -> dict[str, tuple[float, Directive]]:
    """Return the seconds and the line of each delay. `delay` sets both.

    The last line with a value above 0 counts.
    """
    both = ("fork_delay", "terminate_delay")
    delays = {}
    for line in block.settings("delay", *both):
        # Only a default: the ledger replaces it if the line is converted later.
        ledger.not_needed(line, "it has no effect in keepalived")
        if seconds := ledger.number(line, line.words[1], 0, LONGEST, whole=False):
            keywords = both if line.keyword == "delay" else (line.keyword,)
            for keyword in keywords:
                delays[keyword] = seconds, line
    return delays


def _has_quorum(block: Block) -> bool:
    """Return whether more than one process must run. This leaves `quorum` in the block."""
    lines = [line for line in block.remaining if line.keyword == "quorum"]
    if not lines:
        return False
    values = lines[-1].words[1:]
    return bool(values) and values[0] not in ("0", "1")
