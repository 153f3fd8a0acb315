"""The reconciler's interface to leases, which decides whether it may serve a data point."""

from __future__ import annotations

from typing import Protocol

from flip.process.programs.call import HookCall


class Permit(Protocol):
    """Permission to serve the data points of one system."""

    def permitted(self, datum: str) -> bool:
        """Return whether `alive` may run now, and the resource may stay active."""

    def lapsed(self, datum: str) -> bool:
        """Return whether the lease was lost after `alive` started, so that `down` must run now."""

    def pursue(self, datum: str) -> None:
        """Request the lease, unless it is already requested or held."""

    def begin(self, datum: str, down: HookCall) -> None:
        """Record that `alive` is about to run, and register `down` for when the lease ends."""

    def kill(self, datum: str) -> None:
        """Kill a running `alive`, which would otherwise delay `down`."""

    def relinquish(self, datum: str) -> None:
        """Give up the lease once the resource is inactive here, so that a peer can acquire it."""


class UnrestrictedPermit:
    """The permit of non-exclusive systems, which need no lease."""

    def permitted(self, datum: str) -> bool:
        return True

    def lapsed(self, datum: str) -> bool:
        return False

    def pursue(self, datum: str) -> None: ...

    def begin(self, datum: str, down: HookCall) -> None: ...

    def kill(self, datum: str) -> None: ...

    def relinquish(self, datum: str) -> None: ...
