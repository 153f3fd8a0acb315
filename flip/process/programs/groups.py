"""Hook calls for groups: one program per member, with all-or-nothing acquisition.

The guard also imports this module, so it uses only the standard library.
"""

from __future__ import annotations

from flip.process.programs.call import HookCall

DOWN = "down"
RESERVE = 5.0  # the most seconds that a `down` leaves for each later member


class GroupCall:
    """The sequence of programs in one hook call, free of I/O.

    Members run in order, or in reverse order for `down`. `down` runs for every member regardless of
    failures. Any other event stops at the first failure and rolls back: the call's `undo` runs for
    the failed member, which may be partly set up, and then for the earlier ones in reverse order.

    Each program gets an equal share of the remaining time, so that one that hangs leaves time for
    the others. A `down` gets more if the shares exceed `RESERVE`, because killing a slow service
    would release what it depends on. The rollback gets the full timeout again.

    :param least: the minimum timeout of each program, in seconds.
    """

    def __init__(self, call: HookCall, least: float) -> None:
        self._call = call
        self._least = least
        self._event = call.event
        self._hook = call.hook
        self._undo = call.undo
        down = call.event == DOWN
        self._left = list(call.members if down else reversed(call.members))  # used as a stack
        self._done: list[str] = []  # ends with the running member
        self._end: float | None = None  # the deadline of the whole sequence
        self._failures: list[str] = []

    @property
    def failure(self) -> str | None:
        """The combined error message, or None if no program has failed."""
        return "; ".join(self._failures) or None

    def next(self, now: float) -> HookCall | None:
        """Return the next program as a call with one member, or None if none is left."""
        if not self._left:
            return None
        call = self._call
        if self._end is None:
            self._end = now + call.timeout
        remaining = self._end - now
        timeout = max(remaining / len(self._left), self._least)
        if self._event == DOWN:
            timeout = max(timeout, remaining - RESERVE * (len(self._left) - 1))
        member = self._left.pop()
        self._done.append(member)
        return call._replace(
            hook=self._hook,
            event=self._event,
            members=(member,),
            timeout=round(timeout, 3),
            undo=None,
        )

    def ended(self, failure: str | None) -> None:
        """Record the result of the running program.

        :param failure: the error message, or None on success.
        """
        if failure is None:
            return
        # A plain data point is its own only member, which the message need not name.
        alone = self._call.members == (self._call.datum,)
        self._failures.append(failure if alone else f"{self._done[-1]}: {failure}")
        if self._event != DOWN:
            self._left.clear()
            if self._undo is not None:
                # Roll back: the started members become the stack, with a new deadline.
                self._event = DOWN
                self._hook = self._undo
                self._end = None
                self._left = self._done
                self._done = []

    def abandon(self) -> None:
        """Skip the remaining programs, including the rollback."""
        self._left.clear()
        self._undo = None
