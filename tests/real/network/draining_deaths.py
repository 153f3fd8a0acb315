"""`make test-draining`: either owner dies in each phase of connection draining.

New connections must be served within the bound for one failure, and nothing may remain after the
expiry. The timers have their defaults, and stalls are not excused, so use an idle machine.
"""

import signal
import time

from hamcrest import assert_that, empty, equal_to, less_than

from tests.labs.chaos import bounds
from tests.labs.chaos.clusters import DRAINING_TIME, KERNEL_LEASE, Kind
from tests.real.network import tcp_echo
from tests.real.network.address_case import AddressTestCase
from tests.real.network.draining_lan import Clients, DrainingLan
from tests.real.network.lans import NEW, OLD, VIPS
from tests.support.required import require

CONFIG = {"connection_draining": DRAINING_TIME * 1000, "kernel_lease": KERNEL_LEASE * 1000}
# A request that is lost just before the takeover fails only at its timeout.
BOUND = bounds.failover(Kind.ORDINARY, 3) + bounds.ALLOWANCE + tcp_echo.TIMEOUT


class Deaths:
    """The deaths in one phase, into which `enter_phase` leads."""

    def setUp(self):
        require("nft")
        self.lan = lan = DrainingLan(CONFIG)
        lan.lan.alone = False
        lan.__enter__()
        self.addCleanup(lan.close)
        self.clients = Clients(lan, OLD)

    def drain(self):
        lan = self.lan
        lan.tell(OLD, "drain")
        lan.wait(lambda: lan.copies(OLD) == set(VIPS), 1, "the old owner has its copies")
        self.released = time.monotonic()

    def forward(self):
        self.drain()
        self.clients.await_outcome(["new"], NEW)
        self.clients.await_outcome(["busy"], OLD)
        assert_that(self.lan.tables(NEW))

    def kill(self, id):
        self.lan.kill(id)
        assert_that(self.lan.tables(id), empty(), "a table has outlived its daemon")

    def crash(self, id):
        self.kill(id)
        self.lan.start(id)

    def power_off(self, id):
        self.lan.lan.unplug(self.lan.hosts[id])
        self.kill(id)

    def assert_recovers(self, death, victim, owner):
        """Let a node die, and expect `owner` to serve in the end."""
        lan = self.lan
        self.enter_phase()
        died = time.monotonic()
        death(victim)
        lan.nodes[NEW].send(signal.SIGCONT)
        # If the new owner returns after the old one has taken the VIPs back, they drain again.
        if victim == owner:
            lan.await_settled({owner: set(VIPS)})
            self.released = time.monotonic()
        expiry = self.released + bounds.COPY_EXPIRY + bounds.ALLOWANCE
        self.await_time(expiry)
        assert_that(lan.traces(OLD) + lan.traces(NEW), empty())
        self.await_time(max(expiry, died + BOUND) + 1)
        self.clients.await_outcome(["new"], owner)
        outcomes = self.clients.outcomes(["new"], died)
        failures = [outcome.at - died for outcome in outcomes if outcome.host == tcp_echo.FAILED]
        self.report(last_failure=max(failures, default=0.0))
        evidence = "\n".join([f"failures at {failures}", *map(lan.logged, (OLD, NEW))])
        assert_that(max(failures, default=0.0), less_than(BOUND), evidence)
        self.clients.await_outcome(["busy"], owner)  # none hangs
        holders = [id for id in lan.hosts if lan.addresses(id)]
        assert_that(holders, equal_to([owner]))
        self.assert_no_traceback(lan)

    def await_time(self, at):
        self.lan.wait(lambda: time.monotonic() >= at, 10, "the time has come")

    def test_old_daemon_is_killed(self):
        self.assert_recovers(self.kill, OLD, owner=NEW)

    def test_old_daemon_is_killed_and_started_again(self):
        self.assert_recovers(self.crash, OLD, owner=NEW)

    def test_old_host_dies(self):
        self.assert_recovers(self.power_off, OLD, owner=NEW)

    def test_new_daemon_is_killed(self):
        self.assert_recovers(self.kill, NEW, owner=OLD)

    def test_new_daemon_is_killed_and_started_again(self):
        self.assert_recovers(self.crash, NEW, owner=NEW)

    def test_new_host_dies(self):
        self.assert_recovers(self.power_off, NEW, owner=OLD)


class BeforeAcquisitionTests(Deaths, AddressTestCase):
    """The new owner is frozen until the death, because this phase lasts only milliseconds."""

    def enter_phase(self):
        self.lan.nodes[NEW].send(signal.SIGSTOP)
        self.drain()
        assert_that(self.lan.addresses(NEW), empty())


class ForwardingTests(Deaths, AddressTestCase):
    def enter_phase(self):
        self.forward()

    def test_failback_to_a_killed_daemon_drains_too(self):
        """That daemon begins by releasing what its previous run has held."""
        lan = self.lan
        self.forward()
        self.kill(NEW)
        lan.await_settled({OLD: set(VIPS)}, killed=[NEW])
        # Until then, clients may switch between both hosts, with or without draining.
        lan.wait(lambda: not lan.addresses(NEW), KERNEL_LEASE + 2, "the dead daemon's VIPs expire")
        clients = Clients(lan, OLD)
        lan.start(NEW)
        clients.await_outcome(["new"], NEW)
        assert_that(lan.copies(OLD), equal_to(set(VIPS)))
        clients.await_outcome(["busy"], OLD)
        assert_that(clients.breaks(), empty())


class BeforeDeadlineTests(Deaths, AddressTestCase):
    """The deadline passes before the survivor has noticed the death."""

    def enter_phase(self):
        self.forward()
        self.await_time(self.released + DRAINING_TIME - 0.5)
        assert_that(self.clients.breaks(), empty())


class AtDeadlineTests(Deaths, AddressTestCase):
    """The old owner has just reset the first connection."""

    def enter_phase(self):
        self.forward()
        self.lan.wait(self.clients.breaks, DRAINING_TIME, "a reset", interval=0.002)
