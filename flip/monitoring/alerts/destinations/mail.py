"""Delivers reports to one mail address."""

from __future__ import annotations

import quopri
import re
from email.header import Header
from email.utils import formatdate, make_msgid

from msgspec.structs import replace
from twisted.internet.defer import Deferred, succeed

from flip.base.escaping import escape_text
from flip.config.sections.alert import address_problem
from flip.config.values import Alert
from flip.monitoring.alerts.destinations.addresses import AddressBook
from flip.monitoring.alerts.destinations.attempt import attempt, short_line
from flip.monitoring.alerts.destinations.courier.job import MailJob
from flip.monitoring.alerts.destinations.dispatch import Dispatcher
from flip.monitoring.alerts.report import Report

LONGEST_SUBJECT = 900  # characters; a line of a message may have 998


def mail_job(alert: Alert, address: str, hostname: str) -> MailJob:
    """Return the job with which a host sends to one address, still without a message."""
    # The kernel allows any host name, but Exim refuses even an underscore.
    hostname = re.sub(r"[^A-Za-z0-9.]", "-", hostname).strip(".-") or "localhost"
    user = alert.smtp_user or ""
    # A provider accepts only the account's own address.
    default_sender = user if "@" in user and not address_problem(user) else "flip"
    password_file = alert.smtp_password_file
    return MailJob(
        host=alert.smtp[0],
        port=alert.smtp[1],
        tls=alert.smtp_tls,
        user=alert.smtp_user,
        password_file=None if password_file is None else str(password_file.path.absolute()),
        hostname=hostname,
        sender=_qualified(alert.sender or default_sender, hostname),
        recipient=_qualified(address, "localhost"),
    )


class MailDestination:
    """A `Destination` that submits each report in an SMTP session of its own."""

    def __init__(
        self, address: str, job: MailJob, dispatcher: Dispatcher, book: AddressBook
    ) -> None:
        self.name = f"mail to {address}"
        self.identity = address
        self._job = job
        self._dispatcher = dispatcher
        self._book = book
        book.watch(job.host)

    def prepare(self) -> Deferred[None]:
        """Read the password, if there is one; see `Destination.prepare`."""
        if self._job.password_file is None:
            return succeed(None)
        return attempt(self._run(replace(self._job, connects=False)))

    def send(self, report: Report) -> Deferred[None]:
        """Submit a report; see `Destination.send`."""
        return attempt(self._submit(report))

    async def _submit(self, report: Report) -> None:
        addresses = await self._book.addresses(self._job.host)
        await self._run(
            replace(self._job, addresses=addresses, message=_message(self._job, report))
        )

    async def _run(self, job: MailJob) -> None:
        outcome = await self._dispatcher.run(job)
        outcome.require_success()


def _message(job: MailJob, report: Report) -> str:
    # Not an `EmailMessage`, which decodes the encoded words in a header that it is given.
    headers = {
        "From": job.sender,
        "To": job.recipient,
        "Subject": _subject(report),
        "Date": formatdate(report.time, usegmt=True).replace("GMT", "+0000"),
        "Message-ID": make_msgid(domain=job.hostname),
        "Auto-Submitted": "auto-generated",
        "MIME-Version": "1.0",
        "Content-Type": "text/plain; charset=utf-8",
        "Content-Transfer-Encoding": "quoted-printable",
    }
    head = "".join(f"{name}: {value}\n" for name, value in headers.items())
    text = escape_text(report.text).rstrip("\n") + "\n"
    body = quopri.encodestring(text.encode()).decode("ascii")
    return f"{head}\n{body}".replace("\n", "\r\n")


def _qualified(address: str, domain: str) -> str:
    """Return an address with a domain, which SMTP requires."""
    return address if "@" in address else f"{address}@{domain}"


def _subject(report: Report) -> str:
    """Return the header's value, encoded unless a mail reader would show it as it is."""
    subject = short_line(f"flip {report.subject}", LONGEST_SUBJECT)
    if subject.isascii() and "=?" not in subject:
        return subject
    return Header(subject, "utf-8", header_name="Subject").encode(maxlinelen=76)
