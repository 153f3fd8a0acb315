"""Delivers reports to one mail address."""

from __future__ import annotations

import quopri
import re
from email.header import Header
from email.utils import formatdate, make_msgid
from typing import Any, NamedTuple

from twisted.internet.defer import Deferred
from twisted.internet.protocol import Factory

from flip.base.escaping import escape_text
from flip.config.values import Alert
from flip.monitoring.alerts.destinations.addresses import AddressBook
from flip.monitoring.alerts.destinations.attempt import attempt, short_line
from flip.monitoring.alerts.destinations.connection import DeliveryConnection
from flip.monitoring.alerts.destinations.smtp import SmtpSubmission
from flip.monitoring.alerts.report import Report

LONGEST_SUBJECT = 900  # characters; a line of a message may have 998


class Envelope(NamedTuple):
    """The names that an SMTP session gives before its message."""

    hostname: str
    sender: str
    recipient: str

    @classmethod
    def of(cls, alert: Alert, address: str, hostname: str) -> Envelope:
        """Return the envelope with which a host sends to one address."""
        # The kernel allows any host name, but Exim refuses even an underscore.
        hostname = re.sub(r"[^A-Za-z0-9.]", "-", hostname).strip(".-") or "localhost"
        sender = _qualified(alert.sender or "flip", hostname)
        return cls(hostname, sender, _qualified(address, "localhost"))


class MailDestination:
    """A `Destination` that submits each report in an SMTP session of its own.

    :param hostname: this host's name, for the greeting and the default sender.
    """

    def __init__(
        self, reactor: Any, addresses: AddressBook, alert: Alert, address: str, hostname: str
    ) -> None:
        self.name = f"mail to {address}"
        self.identity = address
        self._reactor = reactor
        self._addresses = addresses
        self._server = alert.smtp
        addresses.watch(alert.smtp[0])
        self._envelope = Envelope.of(alert, address, hostname)

    def send(self, report: Report) -> Deferred[None]:
        """Submit a report; see `Destination.send`."""
        return attempt(self._submit(report))

    async def _submit(self, report: Report) -> None:
        message = self._message(report)
        submission = SmtpSubmission(*self._envelope, message)
        with DeliveryConnection(self._reactor, self._addresses, *self._server) as connection:
            await connection.connect(Factory.forProtocol(lambda: submission))
            await submission.accepted

    def _message(self, report: Report) -> bytes:
        # Not an `EmailMessage`, which decodes the encoded words in a header that it is given.
        headers = {
            "From": self._envelope.sender,
            "To": self._envelope.recipient,
            "Subject": _subject(report),
            "Date": formatdate(report.time, usegmt=True).replace("GMT", "+0000"),
            "Message-ID": make_msgid(domain=self._envelope.hostname),
            "Auto-Submitted": "auto-generated",
            "MIME-Version": "1.0",
            "Content-Type": "text/plain; charset=utf-8",
            "Content-Transfer-Encoding": "quoted-printable",
        }
        head = "".join(f"{name}: {value}\n" for name, value in headers.items())
        text = escape_text(report.text).rstrip("\n") + "\n"
        message = head.encode("ascii") + b"\n" + quopri.encodestring(text.encode())
        return message.replace(b"\n", b"\r\n")


def _qualified(address: str, domain: str) -> str:
    """Return an address with a domain, which SMTP requires."""
    return address if "@" in address else f"{address}@{domain}"


def _subject(report: Report) -> str:
    """Return the header's value, encoded unless a mail reader would show it as it is."""
    subject = short_line(f"flip {report.subject}", LONGEST_SUBJECT)
    if subject.isascii() and "=?" not in subject:
        return subject
    return Header(subject, "utf-8", header_name="Subject").encode(maxlinelen=76)
