"""A real browser without a window, for tests of pages: Chromium, told what to do over a pipe.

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

from tests.end_to_end.processes import LOOPBACK, prepare

PROGRAM = "chromium"
# It asks nobody for anything but this host.
QUIET = (
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-extensions",
    "--disable-quic",
    "--disable-sync",
    "--no-first-run",
    f"--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE {LOOPBACK}",
)
READS, WRITES = 3, 4  # the files that it takes commands from, and answers to


class Browser:
    """One page in a browser of its own."""

    def __init__(self, url: str, *options: str) -> None:
        self._folder = tempfile.mkdtemp(prefix="flip-browser-")
        theirs, self._commands = os.pipe()
        answers, answering = os.pipe()

        def connect() -> None:
            prepare()
            for mine, known in ((theirs, READS), (answering, WRITES)):
                os.dup2(mine, known)
                os.set_inheritable(known, True)

        words = [PROGRAM, "--headless", "--disable-gpu", "--remote-debugging-pipe", *QUIET]
        if os.geteuid() == 0:
            words.append("--no-sandbox")  # it does not start as root otherwise
        self._process = subprocess.Popen(
            [*words, *options, f"--user-data-dir={self._folder}", "about:blank"],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
            close_fds=False,
            preexec_fn=connect,
            process_group=0,
        )
        os.close(theirs)
        os.close(answering)
        self._answers = os.fdopen(answers, "rb")
        self._unread = b""
        self._number = 0
        self._session: str | None = None
        page = self.tell("Target.createTarget", url=url)["targetId"]
        attached = self.tell("Target.attachToTarget", targetId=page, flatten=True)
        self._session = attached["sessionId"]

    def tell(self, method: str, **parameters: Any) -> dict[str, Any]:
        """Have it do something; returns what came of that."""
        self._number += 1
        command = {"id": self._number, "method": method, "params": parameters}
        if self._session is not None:
            command["sessionId"] = self._session
        os.write(self._commands, json.dumps(command).encode() + b"\0")
        while True:
            answer = json.loads(self._read())
            if answer.get("id") == self._number:
                if "error" in answer:
                    raise AssertionError(f"{method}: {answer['error']}")
                result: dict[str, Any] = answer["result"]
                return result

    def value(self, expression: str) -> Any:
        """What a piece of JavaScript comes to in the page."""
        answer = self.tell("Runtime.evaluate", expression=expression, returnByValue=True)
        if "exceptionDetails" in answer:
            raise AssertionError(f"{expression}: {answer['exceptionDetails']}")
        return answer["result"].get("value")

    def close(self) -> None:
        """End it, and remove what it wrote."""
        os.killpg(self._process.pid, signal.SIGKILL)
        self._process.wait()
        os.close(self._commands)
        self._answers.close()
        while os.path.exists(self._folder):  # its helpers may write there until they have ended
            shutil.rmtree(self._folder, ignore_errors=True)

    def _read(self) -> bytes:
        """The next message, which ends with a zero."""
        while b"\0" not in self._unread:
            more = self._answers.read1()
            if not more:
                raise AssertionError(f"{PROGRAM} ended: {self._process.wait()}")
            self._unread += more
        message, _, self._unread = self._unread.partition(b"\0")
        return message
