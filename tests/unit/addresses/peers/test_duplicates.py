"""A host that starts to answer for an address long after this node has acquired it."""

from types import SimpleNamespace

from hamcrest import (
    assert_that,
    contains_string,
    empty,
    equal_to,
    has_length,
    less_than,
    not_,
    string_contains_in_order,
)

from flip.addresses.neighbours.conflicts import ConflictDetector
from flip.addresses.peers.duplicates import DuplicateWatch
from flip.addresses.vips.managed import Assignment, ManagedAddresses, ManagedPoint
from flip.addresses.vips.view import ViewHolder
from flip.base.raised_alarm import Alarm
from flip.kernel.arp_ndp.probe import RANGES, covering
from tests.unit.addresses.case import addresses
from tests.unit.addresses.conflict_case import RosterCase
from tests.unit.kernel.fake import FakeKernel, on

MAC = "02:00:00:00:00:99"
IPS = [f"10.1.{n // 250}.{n % 250}" for n in range(500)]
LAST = IPS[-1]


class DuplicateTests(RosterCase):
    system = addresses(IPS)

    def setUp(self):
        super().setUp()
        self.kernel, self.managed = FakeKernel(self.clock), ManagedAddresses()
        self.alarms, self.reclaimed, self.notes = {}, [], []
        systems = {"ip": self.system}
        view = ViewHolder(self.config, systems)
        self.conflicts = ConflictDetector(
            self.clock,
            self.kernel,
            self.roster,
            systems,
            wanted=SimpleNamespace(
                inherited=lambda name, member: (LAST,),
                pending=lambda name, datum: False,
                configured=lambda name, datum: ((datum,), '{"interface": "eth0"}'),
                mark=lambda name, datum: None,
            ),
            events=SimpleNamespace(
                warn=lambda kind, text: self.notes.append(text),
                note=lambda kind, text: None,
            ),
            held=SimpleNamespace(
                holds=self.managed.__contains__,
                remind=lambda point: None,
                reclaim=lambda point: self.reclaimed.append(point[1]),
            ),
        )
        self.watch = DuplicateWatch(
            self.clock,
            self.kernel,
            self.managed,
            view=view,
            detector=self.conflicts,
            gate=SimpleNamespace(heard=lambda interface, ip, claimed: None),
            probes=SimpleNamespace(sweep=lambda: None, expects=lambda ip: ip == IPS[1]),
            alarm=self.set_alarm,
            roster=self.roster,
        )
        self.kernel.overhear(view.current.vips, self.watch.heard)
        self.conflicts.on_duplicates(self.watch.report)
        self.conflicts.ready = True
        self.roster.subscribe(self.conflicts.learn)

    def set_alarm(self, code, message, subject, action=None):
        self.alarms[subject] = message and str(Alarm(code, message, subject, action))

    def answer_from_peer(self):
        self.hold(LAST)
        self.kernel.neighbours[LAST] = MAC
        self.kernel.cached[MAC] = [self.config.servers["flip1"].ip]

    def kill_owner(self):
        self.claim("flip1", LAST, IPS[0])
        self.others.accuse("flip1", "me", "flip2")
        self.answer_from_peer()

    def hold(self, *ips):
        for ip in ips:
            self.kernel.add(on(ip))
            self.managed.add(ManagedPoint(("ip", ip), Assignment((on(ip),), None)))
        self.watch.sweep_soon()

    def alarm_after(self, seconds):
        self.clock.pump([0.1] * round(seconds * 10))
        return self.alarms.get("ip") or ""

    def test_expected_peer_request_triggers_no_conflict_probe(self):
        self.hold(*IPS[:2])
        for ip in IPS[:2]:
            self.kernel.on_overheard("eth0", ip, False)
        self.alarm_after(4)
        assert_that(self.kernel.probed, equal_to([on(IPS[0])]))

    def test_announcing_duplicate_is_named_and_vip_reclaimed_afterwards(self):
        self.hold(*IPS)
        server = self.config.servers["flip1"].ip
        self.kernel.neighbours[LAST], self.kernel.cached[MAC] = MAC, [LAST, "10.9.9.9", server]
        for _ in range(4):
            self.kernel.on_overheard("eth0", LAST, True)
            alarm = self.alarm_after(1)
        assert_that(alarm, string_contains_in_order("flip1", server, MAC, LAST))
        self.kernel.neighbours.clear()
        assert_that([self.alarm_after(4), self.reclaimed], equal_to(["", [LAST]]))

    def test_leftover_of_a_killed_peer_draws_the_advice_to_start_it(self):
        self.kill_owner()
        assert_that(self.alarm_after(60), contains_string("Start flip on flip1"))
        assert_that(self.alarms["ip"], not_(contains_string("keepalived")))

    def test_duplicate_is_foreign_only_if_it_long_outlasts_the_claim(self):
        self.kill_owner()
        self.alarm_after(60)
        self.claim("flip1")
        assert_that(self.alarm_after(6), contains_string("Start flip on flip1"))
        assert_that(self.alarm_after(20), contains_string("keepalived"))

    def test_foreign_host_beside_a_leftover_draws_the_advice_to_stop_keepalived(self):
        self.kill_owner()
        self.hold(IPS[0])
        self.kernel.neighbours[IPS[0]] = "02:00:00:00:00:77"
        assert_that(self.alarm_after(20), contains_string("keepalived"))

    def test_server_that_has_never_run_flip_draws_the_advice_to_stop_keepalived(self):
        self.answer_from_peer()
        assert_that(self.alarm_after(20), contains_string("keepalived"))

    def test_sweep_finds_a_silent_duplicate(self):
        self.hold(LAST)
        assert_that(self.alarm_after(60), empty())
        self.kernel.neighbours[LAST], self.kernel.cached[MAC] = MAC, [LAST, "10.9.9.9"]
        assert_that(self.alarm_after(6), string_contains_in_order("10.9.9.9", MAC))

    def test_vip_is_reclaimed_after_a_brief_foreign_announcement(self):
        """A host that is gone before the probe has still redirected the neighbours."""
        self.hold(*IPS)
        self.kernel.on_overheard("eth0", LAST, True)
        self.kernel.on_overheard("eth0", IPS[-2], False)
        assert_that([self.alarm_after(10), self.reclaimed], equal_to(["", [LAST]]))

    def test_probe_rate_is_bounded_and_ends_with_the_last_address(self):
        self.hold(*IPS)
        self.alarm_after(60)
        assert_that(self.kernel.probed, has_length(less_than(121)))
        for ip in IPS:
            self.managed.forget(("ip", ip))
        self.alarm_after(300)
        assert_that(self.clock.getDelayedCalls(), empty())

    def test_reply_of_the_next_owner_is_no_conflict(self):
        self.hold(LAST)
        self.kernel.neighbours[LAST] = MAC
        self.conflicts.verify([("ip", LAST)])
        self.managed.forget(("ip", LAST))
        assert_that([self.alarm_after(10), self.notes], equal_to(["", []]))

    def test_reply_from_before_the_failover_raises_no_alarm(self):
        self.kernel.neighbours[LAST] = MAC
        self.others.accuse("flip1", "me", "flip2")
        self.alarm_after(0.5)
        self.kernel.neighbours.clear()
        self.hold(LAST)
        self.conflicts.acquired([("ip", LAST)])
        self.alarm_after(20)
        assert_that(self.alarms, empty())

    def test_alarm_clears_when_the_address_is_released(self):
        self.hold(LAST)
        self.kernel.neighbours[LAST] = MAC
        assert_that(self.alarm_after(6), contains_string(MAC))
        self.managed.forget(("ip", LAST))
        assert_that([self.alarm_after(4), self.reclaimed], equal_to(["", []]))

    def test_socket_filter_covers_all_ipv4_addresses_with_few_ranges(self):
        assert_that(covering(["0.0.0.9", "::1", "0.0.0.2", "0.0.0.1"]), equal_to([(1, 2), (9, 9)]))
        ranges = covering([f"0.0.{high}.{low}" for high in range(RANGES) for low in (1, 7)])
        assert_that(ranges, equal_to([(256 * n + 1, 256 * n + 7) for n in range(RANGES)]))


class WaitingDuplicateTests(DuplicateTests):
    system = addresses(IPS, on_conflict="wait")
