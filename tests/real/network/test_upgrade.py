"""VIPs with the default lease go from the last release to this version and back."""

import re
import signal
import sys
import time

from hamcrest import assert_that, empty, equal_to, has_entries

import flip
from flip.cli.demo.scenario import IDS
from tests.labs.hosts import pinger
from tests.labs.hosts.traffic import REPLY
from tests.real.end_to_end.releases import LAST_RELEASE, VERSIONS, installed_release
from tests.real.network.address_case import AddressTestCase
from tests.real.network.addresses import FOUR, SIX, AddressLan
from tests.support.checkout import ROOT
from tests.support.marks import first_tier, needs_prompt_restart

MARKS = [needs_prompt_restart, first_tier]

OWNERS = IDS[:2]


class ReleasedLan(AddressLan):
    """Nodes that start as the last release, each from an installation of its own."""

    def __init__(self):
        super().__init__()
        del self.system["config"]

    def start(self, *ids):
        for id in ids or IDS:
            installed = self.install(id, installed_release(LAST_RELEASE))
            super().start(id, environ={"PYTHONPATH": str(installed)})

    def install(self, id, source):
        """Replace the code under a node, as a package manager does; return its directory."""
        link = self.root / f"{id}-installed.new"
        link.symlink_to(source)
        return link.replace(link.with_suffix(""))


class UpgradeTests(AddressTestCase):
    def setUp(self):
        self.lan = ReleasedLan().__enter__()
        self.addCleanup(self.lan.close)

    def restart_all(self, source, version):
        lan = self.lan
        for id in IDS:
            lan.install(id, source)
            socket = str(lan.workspace.control(id))
            environ = {"PYTHONPATH": str(source)}
            ended = lan.flip("restart", "--socket", socket, limit=60, environ=environ)
            assert_that(ended.returncode, equal_to(0), ended.stdout + ended.stderr)
            assert_that(lan.status(id), has_entries(version=version, adopted=True))
            lan.await_settled()

    def downgrade(self):
        self.restart_all(installed_release(LAST_RELEASE), VERSIONS[LAST_RELEASE])

    def having(self, word):
        """Return the VIPs whose line in ``ip address`` has a word."""
        listing = "".join(self.lan.hosts[id].run("ip", "-o", "address").stdout for id in OWNERS)
        ips = re.findall(rf"inet6? (\S+)/\d+ .*{word}", listing)
        return self.lan.data.intersection(ips)

    def await_leased(self):
        self.lan.wait(lambda: self.having("dynamic") == {*FOUR, *SIX}, 10, "every VIP has a lease")

    def start_pings(self):
        paths = [self.lan.root / f"pings-{ip}" for ip in FOUR]
        for ip, path in zip(FOUR, paths, strict=True):
            with path.open("w") as output:
                self.lan.client.popen(sys.executable, "-I", pinger.__file__, ip, stdout=output)
        self.await_replies(paths)
        return paths

    def await_replies(self, paths):
        now = time.time()

        def answers(path):
            replies = REPLY.findall(path.read_text()[-1000:])
            return replies and float(replies[-1][1]) > now

        self.lan.wait(lambda: all(map(answers, paths)), 10, "every VIP answers")

    def assert_no_lost_ping(self, paths):
        self.await_replies(paths)
        for path in paths:
            numbers = {int(reply[0]) for reply in REPLY.findall(path.read_text())}
            assert_that(set(range(min(numbers), max(numbers))) - numbers, empty())
            self.report(pings=len(numbers))

    def test_upgrade_and_downgrade_lose_no_ping(self):
        lan = self.lan
        self.await_leased()
        pings = self.start_pings()
        before = lan.sync_monitors()
        self.restart_all(ROOT, flip.__version__)
        self.await_leased()
        self.downgrade()
        self.await_leased()
        self.assert_no_lost_ping(pings)
        lan.sync_monitors()
        assert_that([event for event in lan.events()[before:] if not event.present], empty())
        self.assert_no_traceback(lan)

    def test_last_release_keeps_and_releases_a_vip_that_this_version_added(self):
        lan = self.lan
        self.restart_all(ROOT, flip.__version__)
        hung, successor = OWNERS
        lan.nodes[hung].send(signal.SIGSTOP)
        lan.await_on(successor, set(lan.data))
        lan.await_on(hung, set())
        lan.nodes[hung].send(signal.SIGCONT)
        lan.await_settled()
        pings = self.start_pings()
        self.downgrade()
        self.await_leased()
        self.assert_no_lost_ping(pings)
        assert_that([lan.alarms(id) for id in IDS], equal_to([[], [], []]))
        lan.nodes[hung].send(signal.SIGTERM)
        lan.await_on(hung, set())
        self.assert_no_traceback(lan)
