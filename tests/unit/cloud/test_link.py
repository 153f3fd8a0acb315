"""The daemon's link to a real worker, whose cloud is a program."""

import os
import signal
from dataclasses import replace
from pathlib import Path

from hamcrest import assert_that, contains_string, equal_to, has_properties, is_not
from twisted.internet import reactor
from twisted.internet.defer import CancelledError
from twisted.trial.unittest import TestCase

from flip.cloud import link
from flip.cloud.link import WorkerLink
from tests.support.checkout import ROOT
from tests.support.marks import needs_processes
from tests.support.waiting import wait_in_reactor
from tests.unit.cloud.worker.case import ACCESS, is_running

MARKS = [needs_processes]

VIP = "198.51.100.7"
PROGRAM = f"""#!/bin/sh
cd "$(dirname "$0")"
echo $PPID $$ > new; mv new pids
while [ -e blocked ]; do sleep 0.05; done
echo {VIP}
"""


class LinkTests(TestCase):
    def setUp(self):
        self.directory = Path(self.mktemp()).absolute()
        self.directory.mkdir()
        program = self.directory / "cloud"
        program.write_text(PROGRAM)
        program.chmod(0o700)
        self.pids = self.directory / "pids"
        self.blocked = self.directory / "blocked"
        self.addCleanup(self.blocked.unlink, missing_ok=True)

    def connect(self, **fields):
        access = replace(ACCESS, run=["./cloud"], directory=str(self.directory), addresses=[VIP])
        environ = {"PATH": os.environ["PATH"], "PYTHONPATH": f"{self.directory}:{ROOT}"}
        connection = WorkerLink(reactor, environ, replace(access, **fields))
        self.addCleanup(self.disconnect, connection)
        return connection

    async def disconnect(self, connection):
        worker = connection._worker
        connection.close()
        if worker is not None:
            await wait_in_reactor(reactor, lambda: not worker.transport.pid, "the worker has ended")

    async def next_call(self):
        """Wait until the program has been called; return the IDs of the worker and its own."""
        await wait_in_reactor(reactor, self.pids.exists, "the program runs")
        pids = list(map(int, self.pids.read_text().split()))
        self.pids.unlink()
        return pids

    async def test_one_worker_serves_all_calls(self):
        connection = self.connect()
        assert_that(await connection.call("read"), has_properties(error="", routed=[VIP]))
        worker, _ = await self.next_call()
        assert_that(await connection.call("assign", VIP), has_properties(error=""))
        assert_that((await self.next_call())[0], equal_to(worker))

    async def test_killed_worker_fails_its_calls_and_the_next_starts_a_new_one(self):
        connection = self.connect()
        self.blocked.touch()
        pending = connection.call("read")
        os.kill((await self.next_call())[0], signal.SIGKILL)
        failure = has_properties(error=contains_string("signal 9"), is_lasting=False)
        assert_that(await pending, failure)
        self.blocked.unlink()
        assert_that(await connection.call("read"), has_properties(routed=[VIP]))

    async def test_idle_worker_is_replaced_before_it_is_needed(self):
        self.patch(link, "RESPAWN", 0)
        await self.connect().call("read")
        worker, _ = await self.next_call()
        os.kill(worker, signal.SIGKILL)
        assert_that((await self.next_call())[0], is_not(worker))

    async def test_hung_worker_is_replaced(self):
        connection = self.connect()
        await connection.call("read")
        os.kill((await self.next_call())[0], signal.SIGSTOP)
        self.patch(link, "MOST_CALLS", 0.01)
        replies = connection.call("read"), connection.call("assign", VIP)
        for reply in replies:
            assert_that((await reply).error, contains_string("did not answer"))
        self.patch(link, "MOST_CALLS", 1)
        assert_that(await connection.call("read"), has_properties(routed=[VIP]))

    async def test_reply_to_a_withdrawn_call_is_dropped(self):
        connection = self.connect()
        self.blocked.touch()
        pending = connection.call("assign", VIP)
        await self.next_call()
        pending.cancel()
        self.failureResultOf(pending, CancelledError)
        self.blocked.unlink()
        assert_that(await connection.call("read"), has_properties(id=2, routed=[VIP]))

    async def test_closing_ends_a_running_program(self):
        connection = self.connect()
        self.blocked.touch()
        pending = connection.call("assign", VIP)
        _, program = await self.next_call()
        await self.disconnect(connection)
        await wait_in_reactor(reactor, lambda: not is_running(program), "the program has ended", 20)
        self.assertNoResult(pending)

    async def test_missing_sdk_is_named_and_used_once_it_is_installed(self):
        sdk = self.directory / "hcloud.py"
        sdk.write_text("print('noise'); raise ImportError('no module')")
        connection = self.connect(api="hetzner")
        missing = has_properties(error=contains_string("pip install hcloud"), is_lasting=True)
        assert_that(await connection.call("read"), missing)
        sdk.write_text("")
        assert_that((await connection.call("read")).error, contains_string("HCLOUD_TOKEN"))

    async def test_worker_that_cannot_start_fails_the_call(self):
        self.patch(link, "ARGUMENTS", ("-c", "raise SystemExit(3)"))
        assert_that((await self.connect().call("read")).error, contains_string("exit status 3"))
