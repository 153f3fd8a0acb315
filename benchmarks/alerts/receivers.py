"""A mail server and a webhook on one host of a lab, and their faults."""

from __future__ import annotations

import json
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from email import message_from_bytes, policy
from pathlib import Path
from typing import NamedTuple

from benchmarks.failover.flip_program import ROOT
from tests.real.network.namespaces import Host
from tests.support.waiting import SELDOM, wait_until

SMTP_PORT = 2525
HTTP_PORT = 8025
OUTAGES = ("down", "hang", "errors")


class Message(NamedTuple):
    """A report, and the seconds from the beginning of a case until it arrived."""

    delay: float
    severity: str
    subject: str


Inboxes = dict[str, list[Message]]  # by receiver


def alert_setting(host: Host) -> dict[str, str]:
    """Return the value of `alert` for the receivers on a host."""
    return {
        "mail": "ops@example.org",
        "smtp": f"{host.address}:{SMTP_PORT}",
        "webhook": f"http://{host.address}:{HTTP_PORT}/hook",
    }


class Receivers:
    """aiosmtpd and the standard library's HTTP server, which store each message in a file."""

    def __init__(self, host: Host, directory: Path) -> None:
        self._host = host
        self._directory = directory
        self._processes: list[subprocess.Popen[bytes]] = []

    def start(self, *, refusing: bool = False) -> None:
        """Start both servers, in place of any that run, and wait until they listen."""
        self._stop()
        mail = ["aiosmtpd", "-n", "-l", f"{self._host.address}:{SMTP_PORT}"]
        if refusing:
            mail.append("--size=1")
        mail += ["-c", "aiosmtpd.handlers.Mailbox", str(self._directory / "mail")]
        webhook = [sys.executable, "-m", "benchmarks.alerts.webhook", str(HTTP_PORT)]
        webhook += ["503" if refusing else "200", str(self._directory / "webhook")]
        with (self._directory / "receivers.log").open("ab") as log:
            for command in (mail, webhook):
                self._processes.append(self._host.popen(*command, stderr=log, cwd=ROOT))
        wait_until(self._are_listening, "the receivers listen", interval=SELDOM)

    @contextmanager
    def outage(self, kind: str) -> Iterator[None]:
        """Keep both servers in one of the `OUTAGES`."""
        if kind == "hang":
            self._signal(signal.SIGSTOP)
            yield
            self._signal(signal.SIGCONT)
            return
        self._stop()
        if kind == "errors":
            self.start(refusing=True)
        yield
        self.start()

    def inboxes(self, began: float) -> Inboxes:
        """Return all messages in order, with their delays from the Unix time `began`."""
        mails = []
        for file in self._directory.glob("mail/new/*"):
            header = message_from_bytes(file.read_bytes(), policy=policy.default)["Subject"]
            subject = str(header).removeprefix("flip ")
            severity = subject.split()[0].rstrip(":").lower()
            mails.append(Message(file.stat().st_mtime - began, severity, subject))
        posts = []
        for file in self._directory.glob("webhook/*.json"):
            post = json.loads(file.read_bytes())
            posts.append(Message(file.stat().st_mtime - began, post["severity"], post["subject"]))
        return {"mail": sorted(mails), "webhook": sorted(posts)}

    def _are_listening(self) -> bool:
        listing = self._host.run("ss", "-ltn").stdout
        return all(f":{port} " in listing for port in (SMTP_PORT, HTTP_PORT))

    def _signal(self, number: signal.Signals) -> None:
        for process in self._processes:
            process.send_signal(number)

    def _stop(self) -> None:
        self._signal(signal.SIGKILL)
        while self._processes:
            self._processes.pop().wait()
