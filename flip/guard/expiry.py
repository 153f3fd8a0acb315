"""The guard's part in the expiry of exclusive VIPs, which an idle kernel notices seconds late.

The daemon names the window in which a lifetime may end (`flip.addresses.assignment.expiry_window`),
and keeps moving it ahead. If it dies or stalls, the window is reached, and the guard has the kernel
remove what has expired. That cannot harm a newer daemon, so it needs no takeover lock.
"""

from __future__ import annotations

from collections.abc import Callable

INTERVAL = 0.05  # seconds between looks for expired addresses, within the window

# Has expired addresses removed, without blocking. Returns the reason if that is failing.
Scan = Callable[[], str | None]


class ExpiryWatch:
    """Calls `scan` throughout the daemon's latest window, and once after its end.

    :ivar due: when `act` must be called next; None if no lifetime is left.
    """

    def __init__(self, scan: Scan, note: Callable[[str], None]) -> None:
        self.due: float | None = None
        self._scan = scan
        self._note = note
        self._end = 0.0
        self._problem: str | None = None

    def watch(self, begin: float | None, end: float) -> None:
        """Replace the window; see `flip.guard.messages.WatchExpiry`."""
        self.due = begin
        self._end = end

    def act(self, now: float) -> None:
        """Scan if that is due."""
        if self.due is None or now < self.due:
            return
        self.due = now + INTERVAL if now < self._end else None
        problem = self._scan()
        if problem is not None and problem != self._problem:
            self._note(f"cannot have expired VIPs removed ({problem}); Linux may remove them late")
        self._problem = problem
