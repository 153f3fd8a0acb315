"""The link health check: an interface must be up and have a carrier."""

from __future__ import annotations

from collections.abc import Callable

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorTime
from twisted.python.failure import Failure

from flip.base.log import Logger
from flip.base.timers import Timers
from flip.errors import AddressError, CheckFailed
from flip.kernel.interface import Address, Assigned, Link, link_problem
from flip.reconciler.checks.prober import LinkSource

RETRY = 5.0  # seconds between attempts to read the interfaces

_log = Logger()


class LinkProbe:
    """Reads the state of an interface once."""

    def __init__(self, source: Callable[[], LinkSource], interface: str) -> None:
        self._source = source
        self._interface = interface

    def look(self) -> Deferred[None]:
        """Probe once; fail with `CheckFailed` if the interface is missing or down."""
        return Deferred.fromCoroutine(self._look())

    async def _look(self) -> None:
        source = self._source()
        try:
            await source.start()
        except AddressError as error:
            raise CheckFailed(_unreadable(error)) from error
        finally:
            source.stop()
        if problem := link_problem(self._interface, source.links().get(self._interface)):
            raise CheckFailed(problem)


class LinkStates:
    """The state of every interface, as of the last kernel event.

    :param changed: called when the states have been read, and after each change.
    :ivar known: whether `problem` can be called.
    """

    def __init__(
        self, clock: IReactorTime, source: Callable[[], LinkSource], changed: Callable[[], None]
    ) -> None:
        self.known = False
        self._new_source = source
        self._changed = changed
        self._source: LinkSource | None = None
        self._timers = Timers(clock)
        # A copy, because the source reports no change if a link flaps between two notifications.
        self._links: dict[str, Link] = {}
        self._error: str | None = None

    def start(self) -> None:
        """Start following the interfaces; do nothing if already started."""
        if self._source is None:
            self._open()

    def stop(self) -> None:
        """Stop following the interfaces."""
        source = self._source
        self._source = None
        self.known = False
        if source is not None:
            source.stop()
        self._timers.clear()

    def problem(self, name: str) -> str | None:
        """Return why a link check of an interface fails, or None if it passes."""
        return self._error or link_problem(name, self._links.get(name))

    def exists(self, name: str) -> bool:
        """Return whether the host is known to have an interface."""
        return name in self._links

    def _open(self) -> None:
        source = self._source = self._new_source()
        source.observe(self)
        source.start().addBoth(self._opened, source)

    def _opened(self, result: Failure | None, source: LinkSource) -> None:
        if source is not self._source:
            return  # stopped in the meantime
        self._links = dict(source.links())
        self._error = None
        self.known = True
        if result is not None:
            if not result.check(AddressError):
                _log.failure("unexpected error reading the interfaces", result)
            source.stop()
            self._error = _unreadable(result.value)
            self._timers.start(RETRY, self._open)
        self._changed()

    def link_changed(self, name: str, link: Link | None) -> None:
        """Record that an interface was added, changed or removed."""
        if link is None:
            self._links.pop(name, None)
        else:
            self._links[name] = link
        self._changed()

    def appeared(self, address: Address, assigned: Assigned) -> None:
        """Ignore the new address."""

    def vanished(self, address: Address) -> None:
        """Ignore the removed address."""


def _unreadable(error: BaseException | None) -> str:
    return f"cannot read the state of the interfaces: {error}"
