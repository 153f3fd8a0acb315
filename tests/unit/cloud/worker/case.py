"""Real workers, which a test calls as the daemon would."""

import json
import os
import subprocess
import sys
from dataclasses import replace
from itertools import count
from pathlib import Path

from hamcrest import assert_that, contains_string, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.cloud.link import ARGUMENTS
from flip.cloud.worker.credentials import FILE
from flip.cloud.worker.messages import Access, CloudReply, CloudRequest, line_of
from tests.real.cloud.lab.network import CloudNetwork
from tests.real.network.namespaces import unavailable
from tests.support.checkout import ROOT

ACCESS = Access(
    api=None,
    run=[],
    timeout=30,
    node="a",
    ip="127.0.0.1",
    interface=None,
    directory="/nonexistent",
    hook_dir=None,
    addresses=[],
    role_addresses=[],
    vips=[],
)


class Worker:
    """A worker process; `environ` is nearly its whole environment."""

    def __init__(self, access, environ, prefix=()):
        self._ids = count(1)
        self.process = subprocess.Popen(
            [*prefix, sys.executable, *ARGUMENTS],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.DEVNULL,
            env={"PATH": os.environ["PATH"], "PYTHONPATH": str(ROOT), **environ},
        )
        self.send(access)

    def send(self, message):
        self.process.stdin.write(line_of(message))
        self.process.stdin.flush()

    def begin(self, verb, address=""):
        """Send a request, and return its ID."""
        id = next(self._ids)
        self.send(CloudRequest(id, verb, address))
        return id

    def reply(self):
        return CloudReply(**json.loads(self.process.stdout.readline()))

    def call(self, verb, address=""):
        self.begin(verb, address)
        return self.reply()

    def do(self, verb, address=""):
        """Make a call that must succeed."""
        reply = self.call(verb, address)
        assert_that(reply.error, equal_to(""))
        return reply

    def routed(self):
        """Return the result of a read that must find no fault."""
        reply = self.do("read")
        assert_that(reply.faults, equal_to({}))
        return reply.routed

    def close(self):
        self.process.kill()
        self.process.communicate()


class WorkerCase(SynchronousTestCase):
    """Has the directory of a configuration file."""

    def setUp(self):
        self.directory = Path(self.mktemp()).absolute()
        self.directory.mkdir()
        self.file = self.directory / FILE

    def start(self, environ, prefix=(), **fields):
        """Start a worker; `fields` are those of `Access`."""
        access = replace(ACCESS, directory=str(self.directory), **fields)
        worker = Worker(access, environ, prefix)
        self.addCleanup(worker.close)
        return worker

    def write_variables(self, variables):
        self.file.write_text("".join(f"{name}={value}\n" for name, value in variables.items()))

    def assert_fails(self, reply, text, *, is_lasting):
        assert_that(reply.error, contains_string(text))
        assert_that(reply.is_lasting, equal_to(is_lasting), reply.error)


class DriverCase(WorkerCase):
    """Has a cloud with three hosts.

    :cvar api_class: makes the cloud from its hosts and `vips`.
    """

    skip = unavailable()
    api_class = None
    vips = ("198.51.100.7", "198.51.100.8", "198.51.100.9")

    def setUp(self):
        super().setUp()
        self.vip = self.vips[0]
        self.network = CloudNetwork(self.api_class, self.vips)
        self.addCleanup(self.network.close)
        self.network.lan.__enter__()
        self.network.open()
        self.api, self.gateway = self.network.api, self.network.gateway
        self.host, self.peer, _ = self.network.hosts

    def worker(self, host=None, environ=None, **fields):
        """Start a worker for the first VIP. `environ` changes variables, and None removes one."""
        host = host or self.host
        variables = self.network.environment() | (environ or {})
        defaults = {"ip": host.address, "addresses": [self.vip], "vips": self.vips}
        return self.start(
            {name: value for name, value in variables.items() if value is not None},
            host.command(),
            **{"api": self.api.cloud} | defaults | fields,
        )

    def add_address(self, address, interface="eth0"):
        self.host.run("ip", "address", "add", address, "dev", interface)

    def calls(self, kind=None):
        """Return the names of the calls since the last time."""
        calls, self.gateway.calls = self.gateway.calls, []
        return [call.name for call in calls if kind in (None, call.kind)]


def is_running(pid):
    """Return whether a process exists, and is no zombie."""
    try:
        return bool(Path(f"/proc/{pid}/cmdline").read_bytes())
    except OSError:
        return False
