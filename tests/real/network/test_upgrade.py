"""VIPs go from the last release to this version and back."""

import re
import signal
import sys
import time
from itertools import pairwise

from hamcrest import assert_that, empty, equal_to, has_entries, less_than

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

    def __init__(self, hooks=False):
        super().__init__()
        if hooks:
            del self.system["provider"]
            data = [FOUR[0], f"{FOUR[1]}/24", SIX[0], f"{SIX[1]}/64"]
            self.system.update(alive="ip_up", down="ip_down", data=data)
            self.acquired = self.root / "acquired"
            self.system["on_acquire"] = self.hook("note", f'echo "$FLIP_DATA" >> {self.acquired}')
        else:
            del self.system["config"]

    def served(self, id):
        present = self.addresses(id)
        return {datum for datum in self.system["data"] if datum.partition("/")[0] in present}

    def start(self, *ids):
        for id in ids or IDS:
            installed = self.install(id, installed_release(LAST_RELEASE))
            super().start(id, environ={"PYTHONPATH": str(installed)})

    def install(self, id, source):
        """Replace the code under a node, as a package manager does; return its directory."""
        link = self.root / f"{id}-installed.new"
        link.symlink_to(source)
        return link.replace(link.with_suffix(""))


class UpgradeCase(AddressTestCase):
    hooks = False
    pinged = FOUR

    def setUp(self):
        self.lan = ReleasedLan(self.hooks).__enter__()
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
        paths = [self.lan.root / f"pings-{ip}" for ip in self.pinged]
        for ip, path in zip(self.pinged, paths, strict=True):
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
            assert_that(self.lost_pings(path), empty())

    def lost_pings(self, path):
        numbers = {int(reply[0]) for reply in REPLY.findall(path.read_text())}
        lost = set(range(min(numbers), max(numbers))) - numbers
        self.report(pings=len(numbers), lost=len(lost))
        return lost


class UpgradeTests(UpgradeCase):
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


class HookUpgradeTests(UpgradeCase):
    """The last release runs `ip_up` and `ip_down`, for which this version has the provider act."""

    hooks = True
    pinged = (*FOUR, *SIX)

    def longest_gap(self, path):
        arrivals = [float(reply[2]) for reply in REPLY.findall(path.read_text())]
        return max(later - earlier for earlier, later in pairwise(arrivals))

    def test_upgrade_loses_no_ping_and_downgrade_releases_first(self):
        lan = self.lan
        assert_that(self.having("dynamic"), empty())
        pings = self.start_pings()
        lan.acquired.write_text("")
        self.restart_all(ROOT, flip.__version__)
        self.await_leased()
        lan.wait(lambda: SIX[1] in lan.acquired.read_text(), 10, "on_acquire runs for the new /128")
        *unchanged, narrowed = pings  # Linux cannot give an address a new prefix length in place
        self.assert_no_lost_ping(unchanged)
        self.await_replies([narrowed])
        assert_that(len(self.lost_pings(narrowed)), less_than(20), "a gap of 0.1 s")
        assert_that([lan.alarms(id) for id in IDS], equal_to([[], [], []]))
        for id in IDS:
            self.assertNotIn("unclean", lan.logged(id))
        self.downgrade()
        lan.wait(lambda: not self.having("dynamic"), 10, "the hooks have added every VIP again")
        self.await_replies(pings)
        self.report(longest_downgrade_gap=max(map(self.longest_gap, pings)))
        self.assert_no_traceback(lan)
