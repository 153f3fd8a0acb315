"""Submits one message to a mail server, without TLS or authentication.

Importing `twisted.mail.smtp` looks up the host's name, which stalls the node while DNS is down.
`smtplib` blocks, and cannot be cancelled.
"""

from __future__ import annotations

import re
from collections import deque
from typing import Any, NamedTuple

from twisted.internet.defer import Deferred
from twisted.internet.protocol import connectionDone
from twisted.protocols.basic import LineOnlyReceiver
from twisted.python.failure import Failure

from flip.errors import DeliveryFailed

_REPLY = re.compile(rb"(?P<code>\d{3})(?P<continued>-)?")


class _Step(NamedTuple):
    """What the client sends, and the reply codes with which the server accepts it."""

    name: str
    sent: bytes
    codes: tuple[int, ...] = (250,)


class SmtpSubmission(LineOnlyReceiver):
    """The client's side of a session for one recipient.

    :param message: 7-bit lines, each of which ends with CR LF.
    :ivar accepted: fires when the server has accepted the message, or fails with `DeliveryFailed`.
    """

    delimiter = b"\n"
    transport: Any

    def __init__(self, hostname: str, sender: str, recipient: str, message: bytes) -> None:
        self.accepted: Deferred[None] = Deferred()
        stuffed = re.sub(rb"(?m)^\.", b"..", message)
        self._steps = deque(
            (
                _Step("the session", b"", (220,)),
                _Step(f"the host name {hostname}", f"HELO {hostname}\r\n".encode()),
                _Step(f"the sender {sender}", f"MAIL FROM:<{sender}>\r\n".encode()),
                _Step("the recipient", f"RCPT TO:<{recipient}>\r\n".encode(), (250, 251)),
                _Step("the message", b"DATA\r\n", (354,)),
                _Step("the message", stuffed + b".\r\n"),
            )
        )
        self._reply: list[bytes] = []  # the lines so far

    def lineReceived(self, line: bytes) -> None:
        """Collect a reply, and act on its last line."""
        if self.accepted.called:
            self.transport.loseConnection()
            return
        reply = _REPLY.match(line)
        if reply is None:
            self._fail("does not speak SMTP")
            return
        self._reply.append(line)
        if not reply["continued"]:
            self._replied(int(reply["code"]))

    def lineLengthExceeded(self, line: bytes) -> None:
        """Fail, because replies are short."""
        self._fail("does not speak SMTP")

    def connectionLost(self, reason: Failure = connectionDone) -> None:
        """Fail unless the message has been accepted."""
        self._fail("closed the connection before it accepted the message")

    def _replied(self, code: int) -> None:
        step = self._steps.popleft()
        text = b" ".join(self._reply).decode(errors="replace")
        self._reply.clear()
        if code not in step.codes:
            self._fail(f"refused {step.name}: {text}")
        elif self._steps:
            self.transport.write(self._steps[0].sent)
        else:
            self.transport.write(b"QUIT\r\n")
            self.accepted.callback(None)

    def _fail(self, reason: str) -> None:
        if not self.accepted.called:
            self.accepted.errback(DeliveryFailed(f"the mail server {reason}"))
