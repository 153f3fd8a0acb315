"""The base class of the real databases in a `PrimaryLab`."""

import shutil
import signal
import subprocess
import sys
import tempfile
from contextlib import contextmanager
from pathlib import Path

from tests.real.interop.primary_lab import send_signal
from tests.support.launcher import tail
from tests.support.required import require
from tests.support.waiting import wait_until

CLIENT = Path(__file__).with_name("database_client.py")
MAX_CONNECTIONS = 30


class Database:
    """A database server on one host, with a temporary directory.

    Each fault is a context manager, after which the server answers again.

    :cvar example: a word that identifies its checks in the guide.
    :cvar protocol: its name in `database_client`.
    :ivar environ: the variables that flip's checks need.
    """

    example: str
    protocol: str
    programs: tuple[str, ...]

    def __init__(self, lab, id):
        self.lab = lab
        self.id = id
        self.host = lab.hosts[id]
        self.root = Path(tempfile.mkdtemp(prefix="flip-db-"))
        self.log = self.root / "log"
        self.environ = {}
        self.process = None

    @classmethod
    def require(cls):
        require(*cls.programs)

    def close(self):
        self.reap()
        shutil.rmtree(self.root, ignore_errors=True)

    def reap(self):
        if self.process is not None:
            self.process.close()

    def wait(self, condition, what):
        wait_until(condition, lambda: f"{self.id}: {what}\n{tail(self.log, 40)}", interval=0.2)

    def await_log(self, text):
        self.wait(lambda: text in self.log.read_text(), f"the log has {text!r}")

    def client_command(self, action, address):
        return sys.executable, "-IS", str(CLIENT), action, self.protocol, address

    @contextmanager
    def slow(self):
        """Let the kernel accept connections and requests, which the server does not answer."""
        pids = self.pids()
        send_signal(pids, signal.SIGSTOP)
        try:
            yield
        finally:
            send_signal(pids, signal.SIGCONT)

    @contextmanager
    def full(self):
        """Occupy every free connection."""
        command = self.client_command("fill", self.host.address)
        with self.lab.client.popen(*command, stdout=subprocess.PIPE) as client:
            try:
                assert client.stdout.readline(), "the client has exited"
                yield
            finally:
                client.kill()

    @contextmanager
    def stopped(self):
        self.stop()
        yield
        self.start()
        self.await_ready()
