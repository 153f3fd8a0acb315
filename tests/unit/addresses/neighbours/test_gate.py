"""The announcement gate (R10), checked against the state of the link when a frame is sent."""

from __future__ import annotations

from random import Random
from unittest.mock import Mock

from hamcrest import assert_that, empty, equal_to, greater_than, has_length, less_than
from twisted.internet.defer import Deferred, fail, succeed
from twisted.internet.task import Clock
from twisted.logger import LogLevel, capturedLogs
from twisted.trial.unittest import SynchronousTestCase

from flip.addresses.neighbours.gate import LISTED, AnnouncementGate
from flip.addresses.vips.view import ViewHolder
from flip.errors import AddressError
from flip.kernel.interface import AddAddress, Macvlan
from tests.support.configuration import config
from tests.support.marks import slow
from tests.unit.addresses.case import addresses
from tests.unit.kernel.fake import ETH0, FakeKernel, on

FOUR, SIX = "192.0.2.10", "2001:db8::10"
GATEWAY, OTHER_MAC = "192.0.2.254", "02:00:00:00:00:99"
MACVLAN = Macvlan("eth0", bytes.fromhex("00005e000133"))
REACTION_TIME = 6.0  # seconds in which the gate reacts to any change


class Host(FakeKernel):
    """A gate and its kernel, on a link with a gateway.

    :ivar others: the IPs that a host without flip has.
    :ivar rival: a second `Host` on the link.
    :ivar lost: how many of the next replies from another owner are lost.
    :ivar sent: the time and the IP or macvlan of each frame that draws traffic.
    """

    def __init__(self, clock, ips=(FOUR, SIX), macvlan=None, seed=0, **settings):
        super().__init__(clock)
        self.clock, self.quorum, self.receives = clock, False, True
        self.others, self.rival, self.lost, self.sent, self.sources = set(), None, 0, [], set()
        self.cached = {OTHER_MAC: [GATEWAY]}
        self.vips = [on(ip, interface=macvlan.name if macvlan else "eth0") for ip in ips]
        self.apply([AddAddress(one, macvlan=macvlan) for one in self.vips])
        system = addresses(ips, **settings)
        self.view = ViewHolder(config(system), {"ip": system})
        self.gate = AnnouncementGate(clock, self, Random(seed), lambda: self.quorum, self.view)
        self.gate.evaluate()

    def answers(self, ip):
        return any(one.ip == ip and one not in self.muted for one in self.vips)

    def probe(self, address, source=None):
        assert address.interface == "eth0"
        self.probed.append(address)
        self.sources.add((address.ip, source))
        owned = address.ip in self.others or (self.rival and self.rival.answers(address.ip))
        if owned and self.lost:
            owned, self.lost = False, self.lost - 1
        answered = self.receives and (owned or address.ip == GATEWAY)
        result = Deferred()
        self.clock.callLater(
            0.002 if answered else 0.2, result.callback, OTHER_MAC if answered else None
        )
        return result

    def announce(self, addresses, kind=None):
        self.sent += [(self.clock.seconds(), address.ip) for address in addresses]
        return succeed(None)

    def refresh(self, macvlan):
        self.sent.append((self.clock.seconds(), macvlan))
        return succeed(None)

    def drawn(self):
        """Return the IPs and macvlans that have drawn traffic since the last call."""
        sent, self.sent = self.sent, []
        return {what for _, what in sent}

    def set_quorum(self, quorum):
        self.quorum = quorum
        self.gate.evaluate()


class GateCase(SynchronousTestCase):
    def setUp(self):
        self.clock = Clock()

    def run_for(self, seconds=REACTION_TIME):
        end = self.clock.seconds() + seconds
        while (due := min((one.getTime() for one in self.clock.calls), default=end)) < end:
            self.clock.advance(max(0, due - self.clock.seconds()))
        self.clock.advance(end - self.clock.seconds())


class ReportTests(GateCase):
    """What the gate logs."""

    def test_loss_and_return_of_all_neighbours_are_each_logged_once(self):
        host = Host(self.clock)
        with capturedLogs() as logs:
            for receives in (True, False, False, True):
                host.receives = receives
                self.run_for()
        levels = [event["log_level"] for event in logs]
        assert_that(levels, equal_to([LogLevel.warn, LogLevel.info]))


class NeighbourTests(GateCase):
    def test_host_that_was_overheard_counts_as_a_neighbour(self):
        host = Host(self.clock)
        host.cached = {}
        host.gate.announce(host.vips)
        self.run_for()
        assert_that(host.drawn(), equal_to(set()))
        host.gate.heard("eth0", GATEWAY, claimed=True)
        self.run_for()
        assert_that(host.drawn(), equal_to({FOUR, SIX}))


@slow
class RuleTests(GateCase):
    """Random histories of quorum, other owners, reception and requests."""

    def test_gate_sends_exactly_what_the_rule_allows(self):
        for seed in range(150):
            self.clock = Clock()
            self.play(Random(seed), seed)

    def play(self, rng, seed):
        macvlan = rng.choice([None, MACVLAN])
        host = Host(self.clock, macvlan=macvlan, seed=seed)
        for _ in range(8):
            host.gate.announce(host.vips)  # still waiting when the situation changes
            host.drawn()
            host.others = set(rng.sample([FOUR, SIX], rng.choice([0, 0, 1, 2])))
            host.receives = rng.random() < 0.7
            host.set_quorum(rng.random() < 0.25)
            self.run_for(0.45)  # a check that began earlier has ended
            host.drawn()
            for _ in range(int(REACTION_TIME)):
                host.gate.announce(host.vips)
                if macvlan:
                    host.gate.refresh(macvlan)
                self.run_for(1)
            allowed = {FOUR, SIX, macvlan} - {None}
            if not host.quorum:
                blocked = not host.receives or (macvlan and host.others)
                allowed = set() if blocked else allowed - host.others
            muted = host.others if host.receives and not host.quorum else set()
            deaf = set() if host.receives or host.quorum else {FOUR, SIX}
            found = host.drawn(), *({a.ip for a in s} for s in (host.muted, host.muted_requests))
            assert_that(found, equal_to((allowed, muted, deaf)), f"seed {seed}")

    def test_exactly_one_of_two_muted_owners_resumes(self):
        for seed in range(30):
            self.clock = Clock()
            one, two = (Host(self.clock, (FOUR,), seed=2 * seed + n) for n in range(2))
            one.rival, two.rival = two, one
            one.others = two.others = {FOUR}  # a third owner, which then goes away
            self.run_for(1)
            one.others = two.others = set()
            self.run_for(20)
            for _ in range(30):
                assert_that(one.answers(FOUR) + two.answers(FOUR), equal_to(1), f"seed {seed}")
                self.run_for(1)


class RestartTests(GateCase):
    """The next run takes over the muting."""

    def restart(self, host):
        left = host.gate.leave_muted()
        host.gate.stop()
        before, ended = host.prolonged[left.descriptor], []
        host.end_muting = lambda descriptor: ended.append((host.muted, host.muted_requests))
        host.gate = AnnouncementGate(self.clock, host, Random(0), lambda: host.quorum, host.view)
        host.gate.resume(left)
        assert_that(ended, has_length(1))
        return left, before, ended[0]

    def test_restart_takes_over_the_muting_without_a_gap(self):
        """The muting still ends when its reason does."""
        for others, receives in (({FOUR}, True), ({FOUR, SIX}, True), (set(), False)):
            host = Host(self.clock)
            host.others, host.receives = others, receives
            self.run_for()
            muted = host.muted, host.muted_requests
            assert_that(self.restart(host)[1:], equal_to((muted, muted)))
            host.others, host.receives = set(), True
            self.run_for()
            assert_that(host.muted | host.muted_requests, empty())

    def test_restart_ticket_stays_small_with_many_muted_vips(self):
        """A large environment would make the restart fail."""
        host = Host(self.clock, [f"2001:db8::{n:x}" for n in range(1, LISTED + 2)])
        for one in host.vips:
            host.gate.heard("eth0", one.ip, True)
        left, _, (muted, _) = self.restart(host)
        assert_that((left.contested, muted), equal_to((None, set(host.vips))))


class CheckTests(GateCase):
    """Evidence for and against another owner."""

    def contested(self, **settings):
        host = Host(self.clock, **settings)
        host.others = {one.ip for one in host.vips}
        self.run_for(15)
        assert_that(host.muted, equal_to(set(host.vips)))
        return host

    def test_frames_pass_without_probing_with_quorum(self):
        host = Host(self.clock)
        host.set_quorum(True)
        host.gate.announce(host.vips)
        assert_that(host.drawn(), equal_to({FOUR, SIX}))
        self.run_for()
        assert_that(host.probed + self.clock.getDelayedCalls(), empty())

    def test_pending_check_sends_nothing_once_quorum_returns(self):
        """With quorum, R6 picks the owner."""
        host = Host(self.clock)
        host.gate.announce(host.vips)
        self.run_for(0.3)
        host.set_quorum(True)
        self.run_for()
        assert_that(host.drawn(), empty())

    def test_remaining_owner_announces_once_after_the_other_leaves(self):
        host = self.contested()
        host.others = set()
        self.run_for()
        assert_that((host.drawn(), host.muted), equal_to(({FOUR, SIX}, set())))
        self.run_for()
        assert_that(host.drawn(), empty())

    def test_lost_replies_do_not_hide_another_owner(self):
        """One lost reply does not hide a new owner, and five do not hide a known one."""
        host = Host(self.clock, (FOUR,))
        for lost in (1, 5):
            host.others, host.lost = {FOUR}, lost
            host.gate.announce(host.vips)
            self.run_for()
            assert_that((host.drawn(), host.lost), equal_to((set(), 0)))

    def test_foreign_announcement_mutes_the_vip_at_once(self):
        """The announcement also overrules a running check."""
        host = Host(self.clock, (FOUR,))
        host.gate.announce(host.vips)
        self.run_for(0.3)
        host.gate.heard("eth0", FOUR, True)
        self.run_for(0.2)
        assert_that((host.drawn(), host.muted), equal_to((set(), set(host.vips))))

    def test_probes_that_time_out_during_a_stall_are_ignored(self):
        host = Host(self.clock)
        host.gate.announce(host.vips)
        self.run_for(0.3)
        host.others = {FOUR, SIX}
        self.clock.advance(10)
        self.run_for()
        assert_that(host.drawn(), empty())

    def test_address_removed_during_its_check_is_not_announced(self):
        host = Host(self.clock)
        host.gate.announce(host.vips)
        self.run_for(0.3)
        host.remove(on(FOUR))
        self.run_for()
        assert_that(host.drawn(), equal_to({SIX}))

    def test_vip_stays_muted_while_the_link_is_down(self):
        host = self.contested()
        host.others = set()
        host.link("eth0", ETH0._replace(up=False))
        self.run_for()
        assert_that(host.muted, equal_to(set(host.vips)))

    def test_vip_is_not_announced_if_the_probe_cannot_be_sent(self):
        host = Host(self.clock)
        probe = host.probe
        host.probe = lambda one, source=None: (
            probe(one) if one.ip == GATEWAY else fail(AddressError("full"))
        )
        host.gate.announce(host.vips)
        self.run_for()
        assert_that(host.drawn(), empty())

    def test_announcements_are_withheld_even_if_muting_fails(self):
        host = Host(self.clock)
        host.others, host.mute = {FOUR}, Mock(side_effect=AddressError("no"))
        host.gate.announce(host.vips)
        self.run_for()
        assert_that(host.drawn(), equal_to({SIX}))
        self.assertIn(FOUR, host.gate.problem)
        host.set_quorum(True)
        self.run_for()
        assert_that((host.gate.problem, self.clock.getDelayedCalls()), equal_to((None, [])))

    def test_replicated_vip_is_not_muted(self):
        host = Host(self.clock, type="replicate")
        host.others = {FOUR, SIX}
        host.gate.announce(host.vips)
        self.run_for()
        assert_that((host.drawn(), host.muted), equal_to((set(), set())))

    def test_only_a_node_with_quorum_refreshes_a_contested_virtual_mac(self):
        host = Host(self.clock, macvlan=MACVLAN)
        host.probe = lambda address, source=None: succeed(MACVLAN.mac.hex(":"))
        for quorum, expected in ((False, set()), (True, {MACVLAN})):
            host.set_quorum(quorum)
            host.gate.probe(on(FOUR))
            self.run_for()
            assert_that(host.drawn(), equal_to(expected))

    def test_live_neighbour_is_found_without_using_a_vip_as_source(self):
        host = Host(self.clock)
        host.cached = {OTHER_MAC: [*(f"192.0.2.{n}" for n in range(100, 130)), "fe80::9", GATEWAY]}
        host.add(on("192.0.2.1", 24))
        host.gate.announce(host.vips)
        self.run_for()
        assert_that(host.drawn(), equal_to({FOUR, SIX}))
        asked = {(":" in ip, source) for ip, source in host.sources if ip not in (FOUR, SIX)}
        assert_that(asked, equal_to({(False, "192.0.2.1")}))

    def test_thousand_vips_are_muted_and_resumed_at_a_bounded_rate(self):
        host = self.contested(ips=[f"10.1.{n // 250}.{n % 250 + 1}" for n in range(1000)])
        host.others, host.probed = set(), []
        self.run_for(35)
        assert_that(host.drawn(), has_length(1000))
        assert_that(host.muted, empty())
        assert_that(len(host.probed), less_than(35 * 110))
        assert_that(len(host.probed), greater_than(2000))
