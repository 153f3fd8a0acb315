"""Delivers reports to one chat or pager."""

from __future__ import annotations

from msgspec.structs import replace
from twisted.internet.defer import Deferred

from flip.monitoring.alerts.destinations.addresses import AddressBook
from flip.monitoring.alerts.destinations.attempt import attempt, short_line
from flip.monitoring.alerts.destinations.courier.job import Notification, ServiceJob
from flip.monitoring.alerts.destinations.dispatch import Dispatcher
from flip.monitoring.alerts.destinations.payload import inert_text
from flip.monitoring.alerts.report import Report

LONGEST_TITLE = 250  # characters; the least that one of the services takes
LONGEST_BODY = 8000  # characters; Apprise shortens it further for most services


class ChatDestination:
    """A `Destination` for a URL of `send`.

    Only Apprise knows the host of such a URL, so a first courier asks it, and sends nothing.
    """

    def __init__(
        self, name: str, job: ServiceJob, dispatcher: Dispatcher, book: AddressBook
    ) -> None:
        self.name = name
        self.identity = f"send {job.url}"
        self._job = job
        self._dispatcher = dispatcher
        self._book = book
        self._hosts: list[str] = []

    def prepare(self) -> Deferred[None]:
        """Validate the URL, and find its host; see `Destination.prepare`."""
        return attempt(self._run(self._job))

    def send(self, report: Report) -> Deferred[None]:
        """Notify the service; see `Destination.send`."""
        return attempt(self._notify(report))

    async def _notify(self, report: Report) -> None:
        notification = Notification(
            node=report.node,
            incident=report.incident,
            severity=report.severity,
            served=report.served,
            title=short_line(inert_text(f"flip {report.subject}"), LONGEST_TITLE),
            body=inert_text(report.body[:LONGEST_BODY]),
        )
        addresses = {host: await self._book.addresses(host) for host in self._hosts}
        await self._run(replace(self._job, addresses=addresses, notification=notification))

    async def _run(self, job: ServiceJob) -> None:
        outcome = await self._dispatcher.run(job)
        for host in set(outcome.hosts) - set(self._hosts):
            self._book.watch(host)
        self._hosts = outcome.hosts or self._hosts
        outcome.require_success()
