"""Keeps hooks from inheriting flip's protection against the Linux OOM killer.

flip's systemd unit lowers its OOM score, because failover depends on it. A service that a hook
starts, such as a database, would inherit that score, and other processes would be killed instead.
"""

from __future__ import annotations

from contextlib import suppress

PROC = "/proc"
ORDINARY = "0"


def expose(pid: int | str = "self") -> None:
    """Reset a negative OOM score adjustment to 0; see proc_pid_oom_score_adj(5)."""
    score = f"{PROC}/{pid}/oom_score_adj"
    # Fails harmlessly outside Linux, or if the process has exited or switched users.
    with suppress(OSError):
        with open(score, "rb", buffering=0) as file:
            is_protected = file.read(1) == b"-"
        if is_protected:
            with open(score, "w", encoding="ascii") as text:
                text.write(ORDINARY)
