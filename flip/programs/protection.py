"""Hooks do not share flip's protection from a kernel that runs out of memory (Linux).

flip's unit asks to be the last process that is killed, for it takes over for the others. What
its hooks start, a database say, would inherit that, and all else would die for it.
"""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path

PROC = Path("/proc")
ORDINARY = "0"


def expose(pid: int | str = "self") -> None:
    """Let a process be killed like any other; see proc_pid_oom_score_adj(5)."""
    score = f"{PROC}/{pid}/oom_score_adj"
    # Not Linux, or the process has ended, or is another user's by now: then it is not ours to say.
    with suppress(OSError), open(score, "rb", buffering=0) as file:
        if file.read(1) == b"-":
            Path(score).write_text(ORDINARY)
