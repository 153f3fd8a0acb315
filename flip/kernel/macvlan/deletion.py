"""Deletes macvlans that are no longer needed, without delaying a handover.

Linux needs tens of milliseconds to delete an interface, and much longer on a busy host. A macvlan
without addresses sends nothing, so it can stay until the next owner has taken over.
"""

from __future__ import annotations

import errno
from collections.abc import Callable, Mapping
from contextlib import closing
from typing import Any

from twisted.internet.defer import Deferred
from twisted.internet.threads import deferToThreadPool

from flip.base.log import Logger
from flip.base.timers import Timers
from flip.kernel.interface import Link
from flip.kernel.macvlan import requests
from flip.kernel.netlink.rtnetlink import frame, read_result, split
from flip.kernel.sockets import LARGEST, Sock

DELAY = 0.5  # seconds; a deletion holds a kernel lock that all other address changes need

_log = Logger()


class MacvlanDeleter:
    """Deletes macvlans after a delay, in a thread, one at a time.

    :param opened: opens a netlink socket; it is called in that thread.
    :param taken: returns whether another node on this host has begun to use a macvlan.
    """

    def __init__(
        self,
        reactor: Any,
        links: Mapping[str, Link],
        opened: Callable[[], Sock],
        taken: Callable[[str], bool],
    ) -> None:
        self._taken = taken
        self._reactor = reactor
        self._links = links
        self._opened = opened
        self._due: dict[str, float] = {}  # by name, earliest first
        self._timers = Timers(reactor)
        self._deleting: dict[str, list[Deferred[None]]] = {}  # in progress, with their waiters

    def schedule(self, name: str) -> None:
        """Delete a macvlan soon, unless `keep` is called first."""
        self._due.setdefault(name, self._reactor.seconds() + DELAY)
        self._plan()

    async def keep(self, name: str) -> None:
        """Cancel the deletion of a macvlan, or wait for its end if it has already begun."""
        self._due.pop(name, None)
        if name in self._deleting:
            ended: Deferred[None] = Deferred()
            self._deleting[name].append(ended)
            await ended

    def flush(self) -> None:
        """Delete all scheduled macvlans now, in the calling thread."""
        self._timers.clear()
        names = [*self._deleting, *self._due]
        self._due = {}
        for name in names:
            _report(self._delete(self._unused(name)), name)

    def _plan(self) -> None:
        if self._due and not self._deleting:
            wait = min(self._due.values()) - self._reactor.seconds()
            self._timers.ensure(wait, self._begin)

    def _begin(self) -> None:
        now = self._reactor.seconds()
        name = next((name for name, due in self._due.items() if due <= now), None)
        if name is None:
            self._plan()
            return
        del self._due[name]
        self._deleting[name] = []
        pool = self._reactor.getThreadPool()
        deleted = deferToThreadPool(self._reactor, pool, self._delete, self._unused(name))
        deleted.addErrback(lambda failure: failure.getErrorMessage()).addCallback(self._end, name)

    def _end(self, error: str | None, name: str) -> None:
        _report(error, name)
        for ended in self._deleting.pop(name):
            ended.callback(None)
        self._plan()

    def _unused(self, name: str) -> Link | None:
        """Return a macvlan, or None if it is gone or a different node has begun to use it."""
        return None if self._taken(name) else self._links.get(name)

    def _delete(self, link: Link | None) -> str | None:
        """Block until a macvlan is deleted; return the error, if any."""
        if link is None or link.lower is None:  # gone, or not a macvlan
            return None
        try:
            with closing(self._opened()) as sock:  # the kernel replies before `send` returns
                sock.send(frame(requests.delete(link.number), sequence=1))
                reply = next(split(memoryview(sock.recv(LARGEST))))
                result = read_result(reply)
        except OSError as error:
            return str(error)
        return None if result.errno in (0, errno.ENODEV) else str(result)


def _report(error: str | None, name: str) -> None:
    if error is not None:
        _log.error("cannot delete {name}: {error}", name=name, error=error)
