"""Submits one message with smtplib, which by itself would verify no certificate."""

from __future__ import annotations

import os
import re
import smtplib
import socket
import ssl
from base64 import b64encode
from contextlib import closing, suppress
from pathlib import Path

from flip.base.trust import client_context, host_store
from flip.config.sections.secret_files import read_secret
from flip.config.values import SecretFile
from flip.errors import DeliveryFailed
from flip.monitoring.alerts.destinations.courier.job import MailJob
from flip.monitoring.alerts.destinations.courier.network import TIMEOUT, network_problem

# Seconds for an address while further ones remain. A server may delay its greeting by 6 s, to
# detect spammers.
SHORT_CONNECT = 2.0
SHORT_ANSWER = 8.0

_QUALIFIED_NAME = re.compile(r"(?:[A-Za-z0-9](?:[A-Za-z0-9-]*[A-Za-z0-9])?\.)+[A-Za-z][\w-]*")
_VERBS = ("ehlo", "helo", "mail", "rcpt", "data")  # smtplib also sends a password as a command
_STATUS = re.compile(rb"\d\.\d{1,3}\.\d{1,3}|")  # of RFC 3463


class _Rejected(DeliveryFailed):
    """The server has refused the login or the message permanently, as its other addresses would."""


def submit(job: MailJob) -> None:
    """Try the server's addresses in turn, as in RFC 5321, section 5.1. Blocks.

    :raises DeliveryFailed: none has accepted the message.
    """
    password = ""
    if job.password_file is not None:
        password = read_secret(SecretFile(job.password_file, Path(job.password_file)))
    if not job.connects:
        return None
    *earlier, last = job.addresses or _look_up(job.host)
    for address in earlier:
        try:
            return _Session(job, address, SHORT_CONNECT, SHORT_ANSWER).run(password)
        except _Rejected:
            raise
        except DeliveryFailed:
            continue
    return _Session(job, last, TIMEOUT, TIMEOUT).run(password)


def _look_up(host: str) -> list[str]:
    try:
        found = socket.getaddrinfo(host, None, type=socket.SOCK_STREAM)
    except OSError as error:
        raise DeliveryFailed(f"cannot look up {host}: {error.strerror}") from None
    return [*dict.fromkeys(str(address[0]) for *_, address in found)]


def _context() -> ssl.SSLContext:
    return client_context(host_store(os.environ))


class _Session(smtplib.SMTP):
    """A session with one address of the server, whose certificate must have the server's name."""

    def __init__(self, job: MailJob, address: str, connect_timeout: float, timeout: float) -> None:
        self._job = job
        self._address = address
        self._connect_timeout = connect_timeout
        # Without a name, smtplib would wait for `getfqdn`.
        super().__init__(local_hostname=job.hostname, timeout=timeout)
        self._host = job.host  # for `starttls`

    def _get_socket(self, host: str, port: int, timeout: float) -> socket.socket:
        connection = socket.create_connection((self._address, port), self._connect_timeout)
        connection.settimeout(timeout)
        if self._job.tls == "tls":
            return _context().wrap_socket(connection, server_hostname=host)
        return connection

    def putcmd(self, cmd: str, args: str = "") -> None:
        """Send a verb in upper case, which some servers require; see RFC 5321, section 2.4."""
        super().putcmd(cmd.upper() if cmd in _VERBS else cmd, args)

    def run(self, password: str) -> None:
        """Connect, and submit the message.

        :raises DeliveryFailed: the server has not accepted it.
        """
        job = self._job
        server = f"[{job.host}]:{job.port}" if ":" in job.host else f"{job.host}:{job.port}"
        try:
            with closing(self):
                self._open()
                if job.user is not None:
                    self._log_in(job.user, password)
                self._send()
                with suppress(OSError):  # it is delivered, so the answer does not matter
                    self.putcmd("QUIT")
        except smtplib.SMTPResponseException as error:
            raise _refusal("the session", error.smtp_code, error.smtp_error) from None
        except smtplib.SMTPServerDisconnected as error:
            cause = error.__context__
            problem = "it closed the connection" if cause is None else network_problem(cause)
            raise DeliveryFailed(f"the mail server {server} failed: {problem}") from None
        except OSError as error:
            raise DeliveryFailed(f"cannot connect to {server}: {network_problem(error)}") from None

    def _open(self) -> None:
        code, text = self.connect(self._job.host, self._job.port)
        if code != 220:
            raise _refusal("the session", code, text)
        assert self.sock is not None
        if not _QUALIFIED_NAME.fullmatch(self.local_hostname):  # RFC 5321, section 4.1.4
            own = self.sock.getsockname()[0].partition("%")[0]
            self.local_hostname = f"[IPv6:{own}]" if ":" in own else f"[{own}]"
        self.ehlo_or_helo_if_needed()
        if self._job.tls == "starttls":
            if not self.has_extn("starttls"):
                raise DeliveryFailed("the mail server does not offer STARTTLS")
            self.starttls(context=_context())
            self.ehlo_or_helo_if_needed()

    def _log_in(self, user: str, password: str) -> None:
        if not isinstance(self.sock, ssl.SSLSocket):
            raise _Rejected("a password is sent only with TLS")
        try:
            if (user + password).isascii():
                self.login(user, password)
                return
            # `login` would raise an error that has the password.
            plain = b64encode(f"\0{user}\0{password}".encode()).decode()
            code, text = self.docmd("AUTH", f"PLAIN {plain}")
        except smtplib.SMTPResponseException as error:
            code = error.smtp_code
            text = error.smtp_error if isinstance(error.smtp_error, bytes) else b""
        except smtplib.SMTPServerDisconnected:
            raise
        except smtplib.SMTPException:
            raise DeliveryFailed("the mail server offers no login with a password") from None
        status = _STATUS.match(text)  # the rest could be an echo of the password
        assert status is not None
        _expect((code, status[0]), f"the login of {user}", 235)

    def _send(self) -> None:
        job = self._job
        _expect(self.mail(job.sender), f"the sender {job.sender}", 250)
        _expect(self.rcpt(job.recipient), f"the recipient {job.recipient}", 250, 251)
        if job.message is None:
            return
        try:
            _expect(self.data(job.message.encode("ascii")), "the message", 250)
        except smtplib.SMTPDataError as error:
            raise _refusal("the message", error.smtp_code, error.smtp_error) from None


def _expect(reply: tuple[int, bytes], subject: str, *accepted: int) -> None:
    code, text = reply
    if code not in accepted:
        refusal = _refusal(subject, code, text)
        raise _Rejected(refusal.details) if code >= 500 else refusal


def _refusal(subject: str, code: int, text: bytes | str) -> DeliveryFailed:
    if code < 0:
        return DeliveryFailed("the mail server does not speak SMTP")
    words = text if isinstance(text, str) else text[:1000].decode(errors="replace")
    return DeliveryFailed(f"the mail server refused {subject}: {code} {words}".rstrip())
