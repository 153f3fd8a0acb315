"""Two database hosts, an arbiter and a client, set up by docs/guides/primary.md."""

import json
import os
import re
import signal
import subprocess
from contextlib import contextmanager, suppress

from hamcrest import assert_that, contains_string, equal_to, not_
from twisted.trial.unittest import SkipTest

from flip.cli.demo.scenario import IDS, SYSTEM
from flip.cli.demo.workspace import TRACEBACK
from tests.real.network.addresses import AddressLan
from tests.real.network.namespaces import unavailable
from tests.support.checkout import ROOT
from tests.support.waiting import SELDOM

GUIDE = ROOT / "docs" / "guides" / "primary.md"
A, B, ARBITER = IDS
VIP = "10.77.0.200"
QUICK_CHECKS = {"interval": 300, "fall": 2}


def guide_block(word):
    """Return the guide's only code block that has this word."""
    blocks = re.findall(r"```\w*\n(.*?)```", GUIDE.read_text(), re.DOTALL)
    (found,) = (block for block in blocks if word in block)
    return found


def guide_checks(word):
    """Return the checks of the guide's example that has this word."""
    example = json.loads(f"{{{guide_block(word)}}}")
    return example.get("db", example)["check"]


def open_lab(case, kind, *, default_timers=False):
    """Return a lab that lasts for one test, once A is the primary and B its standby."""
    if reason := unavailable():
        raise SkipTest(reason)
    kind.require()
    lab = PrimaryLab(kind, default_timers=default_timers).__enter__()
    case.addCleanup(lab.close)
    case.addCleanup(lab.assert_no_traceback)
    return lab


class PrimaryLab(AddressLan):
    """Three voters, of which A has priority; a context manager.

    :param kind: the class of the databases, a subclass of `Database`.
    :param default_timers: False checks more often, and makes flip and the database's manager
        too patient to fail over on a busy machine.
    :ivar databases: those of A and B.
    """

    def __init__(self, kind, *, default_timers):
        checks = guide_checks(kind.example)
        super().__init__([VIP], system={"type": "failover", "order": [A, B], "check": checks})
        del self.servers[B]["priority"]
        if not default_timers:
            self.system["check"] = [check | QUICK_CHECKS for check in checks]
            self.configuration["ping_timeout"] = 3000
        self.default_timers = default_timers
        self.databases = {id: kind(self, id) for id in (A, B)}

    def prepare(self):
        self.databases[A].create()
        self.databases[B].follow(self.databases[A])

    def boot(self):
        super().boot()
        self.await_healthy(A)

    def start(self, *ids):
        path = self.write()
        for id in ids or IDS:
            environ = self.databases[id].environ if id in self.databases else {}
            super().start(id, path=path, environ=environ)

    def close(self):
        try:
            for database in self.databases.values():
                database.close()
        finally:
            super().close()

    def crash(self, id):
        """Cut a host's power: its processes and its VIP vanish, and no peer is notified."""
        host = self.hosts[id]
        monitor, _ = self._monitors[id]
        self.lan.unplug(host)
        self.kill(id)

        def all_killed():
            listed = subprocess.check_output(["ip", "netns", "pids", host.namespace])
            pids = {int(word) for word in listed.split()} - {monitor.pid}
            send_signal(pids, signal.SIGKILL)
            return not pids

        self.wait(all_killed, 10, f"the processes of {id} exit")
        self.databases[id].reap()
        host.run("ip", "addr", "del", f"{VIP}/32", "dev", host.interface, check=False)

    def power_on(self, id):
        """Reconnect a crashed host, and start flip but not the database."""
        self.lan.unplug(self.hosts[id], False)
        self.start(id)
        self.await_ready(id)

    def owners(self):
        return [id for id in self.databases if self.addresses(id)]

    def role(self, id):
        return self.status(id)["members"][id]["systems"][SYSTEM]["role"]

    def problems(self, id):
        status = self.status(id)
        return None if status is None else [problem["code"] for problem in status["troubles"]]

    def describe(self):
        problems = {id: self.problems(id) for id in IDS}
        return f"owners: {self.owners()}, problems: {problems}"

    def await_healthy(self, owner):
        def reached():
            return all(self.problems(id) == [] for id in IDS) and self.owners() == [owner]

        self.wait(reached, 10, self.describe, SELDOM)

    def await_problem(self, code, *ids):
        def reported():
            return all(code in (self.problems(id) or ()) for id in ids)

        self.wait(reported, 10, lambda: f"{ids} report {code}; {self.describe()}")

    def await_role(self, id, role):
        self.wait(lambda: self.role(id) == role, 10, lambda: f"{id} is {self.role(id)}, not {role}")

    def await_known_owner(self, id, observer):
        def known():
            return self.status(observer)["members"][id]["systems"][SYSTEM]["held"]

        self.wait(known, 10, f"{observer} learns that {id} is the owner")

    def await_probes(self, id):
        """Wait until each of a node's checks has had enough further results to change its state."""

        def streaks():
            checks = self.status(id)["systems"][SYSTEM]["checks"]
            return [check["successes"] + check["failures"] for check in checks]

        lowest = streaks()

        def repeated():
            current = streaks()
            lowest[:] = map(min, lowest, current, strict=True)
            return all(now >= then + 3 for now, then in zip(current, lowest, strict=True))

        self.wait(repeated, 10, f"{id} repeats its checks", SELDOM)

    @contextmanager
    def acquired_by(self, *ids):
        """Assert from the kernels' events that exactly these hosts add the VIP, in this order."""
        self.sync_monitors()
        earlier = len(self.spans(VIP))
        yield
        self.sync_monitors()
        acquired = tuple(span.host for span in self.spans(VIP)[earlier:])
        assert_that(acquired, equal_to(ids), self.logs())

    @contextmanager
    def kept_by(self, id):
        """Assert that a host has the VIP without interruption, and no other host has it."""
        with self.acquired_by():
            yield
            assert_that(self.owners(), equal_to([id]), self.logs())

    def logs(self):
        return "\n".join(f"--- {id}\n{self.logged(id)}" for id in IDS)

    def assert_no_traceback(self):
        assert_that(self.logs(), not_(contains_string(TRACEBACK)))


def send_signal(pids, number):
    """Send a signal to those of the processes that still exist."""
    for pid in pids:
        with suppress(ProcessLookupError):
            os.kill(pid, number)
