"""Headless Chromium, controlled over a pipe, for tests of web pages.

https://chromedevtools.github.io/devtools-protocol/
"""

from __future__ import annotations

import json
import os
import shutil
import signal
import subprocess
import tempfile
from typing import Any

from tests.real.end_to_end.cluster import LOOPBACK
from tests.support.launcher import tie_to_parent
from tests.support.waiting import wait_until

PROGRAM = "chromium"
# Keeps Chromium from contacting any other host.
OFFLINE = (
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-extensions",
    "--disable-quic",
    "--disable-sync",
    "--no-first-run",
    f"--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE {LOOPBACK}",
)
COMMAND_FD, RESPONSE_FD = 3, 4  # the descriptors on which Chromium expects its pipes
LOADED = '!window.previous && document.readyState == "complete"'


class CommandFailed(AssertionError):
    """Chromium has refused a command."""


class Browser:
    """One page in its own browser process. It has loaded, so all its static elements exist."""

    def __init__(self, url: str, *options: str) -> None:
        self._folder = tempfile.mkdtemp(prefix="flip-browser-")
        child_reads, self._commands = os.pipe()
        answers, child_writes = os.pipe()

        def connect() -> None:
            tie_to_parent()
            for descriptor, target in ((child_reads, COMMAND_FD), (child_writes, RESPONSE_FD)):
                os.dup2(descriptor, target)
                os.set_inheritable(target, True)

        args = [PROGRAM, "--headless", "--disable-gpu", "--remote-debugging-pipe", *OFFLINE]
        if os.geteuid() == 0:
            args.append("--no-sandbox")  # required as root
        self._process = subprocess.Popen(
            [*args, *options, f"--user-data-dir={self._folder}", "about:blank"],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
            close_fds=False,
            preexec_fn=connect,
            process_group=0,
        )
        os.close(child_reads)
        os.close(child_writes)
        self._answers = os.fdopen(answers, "rb")
        self._unread = b""
        self._number = 0
        self._session: str | None = None
        page = self.send("Target.createTarget", url="about:blank")["targetId"]
        attached = self.send("Target.attachToTarget", targetId=page, flatten=True)
        self._session = attached["sessionId"]
        self.visit(url)

    def visit(self, url: str) -> None:
        """Load a page in place of the present one."""
        wait_until(lambda: self._holds("window.previous = true"), "the present page exists")
        self.send("Page.navigate", url=url)
        wait_until(lambda: self._holds(LOADED), f"{url} has loaded")

    def _holds(self, condition: str) -> bool:
        try:
            return bool(self.value(condition))
        except CommandFailed:  # between two pages, there is none to ask
            return False

    def send(self, method: str, **parameters: Any) -> dict[str, Any]:
        """Send a DevTools command and return its result."""
        self._number += 1
        command = {"id": self._number, "method": method, "params": parameters}
        if self._session is not None:
            command["sessionId"] = self._session
        os.write(self._commands, json.dumps(command).encode() + b"\0")
        while True:
            answer = json.loads(self._read())
            if answer.get("id") == self._number:
                if "error" in answer:
                    raise CommandFailed(f"{method}: {answer['error']}")
                result: dict[str, Any] = answer["result"]
                return result

    def value(self, expression: str) -> Any:
        """Evaluate a JavaScript expression in the page."""
        answer = self.send("Runtime.evaluate", expression=expression, returnByValue=True)
        if "exceptionDetails" in answer:
            raise AssertionError(f"{expression}: {answer['exceptionDetails']}")
        return answer["result"].get("value")

    def close(self) -> None:
        """Kill the browser and remove its profile."""
        os.killpg(self._process.pid, signal.SIGKILL)
        self._process.wait()
        os.close(self._commands)
        self._answers.close()
        wait_until(self._remove_profile, "the browser's child processes stop writing")

    def _remove_profile(self) -> bool:
        shutil.rmtree(self._folder, ignore_errors=True)
        return not os.path.exists(self._folder)

    def _read(self) -> bytes:
        """Return the next zero-terminated message."""
        while b"\0" not in self._unread:
            more = self._answers.read1()
            if not more:
                raise AssertionError(f"{PROGRAM} ended: {self._process.wait()}")
            self._unread += more
        message, _, self._unread = self._unread.partition(b"\0")
        return message
