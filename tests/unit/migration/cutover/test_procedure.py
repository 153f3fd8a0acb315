"""The cutover commands of several hosts, against each other."""

from itertools import product

from hamcrest import (
    assert_that,
    contains_string,
    empty,
    equal_to,
    has_item,
    is_in,
    less_than,
    starts_with,
)
from twisted.trial.unittest import SynchronousTestCase

from flip.errors import CutoverFailed
from flip.migration.cutover.host import CutoverHost, LinuxHost
from flip.migration.cutover.procedure import DONE, NOTICE
from tests.support.interfaces import verify
from tests.support.samples import sampled
from tests.unit.migration.cutover.hosts import NEW, OLD, FakeHost, Lan

VIP, SECOND = "10.0.0.100", "10.0.0.101"
LAYOUTS = (
    {"a": [VIP], "b": []},
    {"a": [VIP], "b": [SECOND], "c": []},
    {"old": NEW, "a": [], "b": [VIP]},
)
FAULTS = ("failure", "death", "interrupt", "hang", "slow")
HARMLESS = ("mute", "list the ruleset", "release")  # the cutover goes on if one of these fails
CASES = [*product(range(len(LAYOUTS)), FAULTS, "abc", range(14))]


def pair():
    lan = Lan(**LAYOUTS[0])
    return lan, *lan.hosts.values()


class ProcedureCase(SynchronousTestCase):
    def assert_ends(self, lan, status):
        """Run the commands; all end alike, with the right daemon, and no client notices."""
        statuses = lan.run()
        errors = [host.error for host in lan.hosts.values()]
        assert_that(statuses, equal_to(dict.fromkeys(statuses, status)), str(errors))
        self.assert_truth(lan)

    def assert_truth(self, lan, case=""):
        alive = [host for host in lan.hosts.values() if not host.dead and not host.omitted]
        assert_that(lan.violations, empty(), f"{case} {lan.violations}")
        assert_that({host.status for host in alive}, is_in([{0}, {1}]), case)
        for host in alive:
            assert_that(host.running, equal_to({lan.old if host.status else lan.new}), case)
            assert_that(host.held | host.muted, empty(), case)
        if not alive[0].status:
            for host in lan.hosts.values():
                assert_that(host.running, equal_to({lan.new}), case)

    def assert_untouched(self, lan):
        self.assert_ends(lan, 1)
        assert_that({step for one in lan.hosts.values() for step in one.steps}, equal_to({"check"}))


class ProcedureTests(ProcedureCase):
    def test_both_hosts_implement_the_interface(self):
        verify(FakeHost(Lan(), "a", []), CutoverHost)
        verify(LinuxHost(None), CutoverHost)

    def test_every_layout_switches_without_disturbing_clients(self):
        for layout in LAYOUTS:
            self.assert_ends(Lan(**layout), 0)

    def test_owner_waits_for_a_standby_that_is_slow_to_stop(self):
        lan, _, b = pair()
        b.faults["stop keepalived"] = "slow"
        self.assert_ends(lan, 0)

    def test_standby_waits_for_an_owner_that_is_slow_to_start(self):
        lan, a, _ = pair()
        a.faults["start flip"] = "slow"
        self.assert_ends(lan, 0)

    def test_owner_that_starts_late_keeps_its_clients(self):
        for old in (OLD, NEW):
            lan = Lan(old, **LAYOUTS[1])
            lan.hosts["a"].faults[f"start {lan.new}"] = "slow"
            self.assert_ends(lan, 0)

    def test_owner_that_starts_late_in_a_rollback_keeps_its_clients(self):
        lan = Lan(**LAYOUTS[1])
        lan.hosts["a"].faults = {"start flip": "hang", "start keepalived": "slow"}
        self.assert_ends(lan, 1)

    def test_vip_that_changes_its_host_is_reported(self):
        lan = Lan(**LAYOUTS[1])
        a, b, _ = lan.hosts.values()
        a.faults["start flip"] = "death"
        lan.run()
        assert_that(b.lines, has_item(starts_with(f"keepalived has also put {VIP} on this host.")))

    def test_owner_mutes_only_the_virtual_macs_that_it_does_not_use(self):
        for second_mac, muted in (("y", {"y"}), ("x", set())):
            lan = Lan(**LAYOUTS[1])
            lan.hosts["a"].macs = {VIP: "x", SECOND: second_mac}
            self.assert_ends(lan, 0)
            assert_that(lan.hosts["a"].muted_macs, equal_to(muted))

    def test_different_plans_are_refused(self):
        lan, a, b = pair()
        b.plan = "another plan"
        self.assert_untouched(lan)
        assert_that(a.error, contains_string("differs"))

    def test_file_without_any_of_the_vips_is_refused(self):
        lan, a, b = pair()
        a.vips = b.vips = {SECOND: ("ip", SECOND)}
        self.assert_untouched(lan)

    def test_route_that_the_file_lacks_is_rolled_back(self):
        for routes, status in (({"x", "y"}, 0), ({"y"}, 1)):
            lan, _, b = pair()
            b.routes = {OLD: {"x"}, NEW: routes}
            self.assert_ends(lan, status)
        assert_that(b.error, contains_string("also provided x"))

    def test_vip_that_the_file_lacks_is_rolled_back(self):
        lan = Lan(a=[VIP, SECOND], b=[])
        for host in lan.hosts.values():
            del host.vips[SECOND]
        assert_that(lan.run(), equal_to({"a": 1, "b": 1}))
        assert_that(lan.hosts["a"].error, contains_string(f"also served {SECOND}"))
        assert_that(lan.hosts["a"].added, equal_to({VIP, SECOND}))

    def test_refusal_of_one_host_stops_commands_that_start_earlier_or_later(self):
        lan = Lan(**LAYOUTS[1])
        a, b, c = lan.hosts.values()
        b.refusal, b.delay, c.delay = "A check fails.", 2, 5
        self.assert_untouched(lan)
        assert_that({a.error, c.error}, equal_to({"On b: A check fails."}))
        assert_that(lan.now, less_than(2 * NOTICE))

    def test_refusal_does_not_wait_long_for_a_command_that_never_starts(self):
        lan, a, b = pair()
        a.refusal, b.faults["check"] = "A check fails.", "death"
        lan.run()
        assert_that(a.ended, less_than(NOTICE + 2))

    def test_death_of_a_peer_command_is_rolled_back_and_named(self):
        lan, a, b = pair()
        b.faults["remove"] = "death"
        lan.run()
        self.assert_truth(lan)
        assert_that(a.error, contains_string("The command on b has stopped answering."))
        assert_that(a.error, contains_string("except perhaps on b"))

    def test_host_that_misses_a_last_step_follows_one_that_has_finished(self):
        lan = Lan(**LAYOUTS[1])
        lan.hosts["c"].deaf_to = lambda sent: (
            b'{"id":"b"' in sent
            and any(f'"step":{step},'.encode() in sent for step in (DONE, DONE + 1))
        )
        self.assert_ends(lan, 0)

    def test_peers_are_served_while_nft_hangs(self):
        lan = Lan(**LAYOUTS[1])
        lan.hosts["a"].faults = dict.fromkeys(HARMLESS, "hang")
        self.assert_ends(lan, 0)

    def test_rollback_completes_although_the_muting_cannot_be_undone(self):
        lan = Lan(**LAYOUTS[1])
        lan.hosts["a"].faults = {"start flip": "failure", "unmute": "hang"}
        self.assert_ends(lan, 1)

    def test_muting_that_cannot_be_undone_is_reported(self):
        lan = Lan(**LAYOUTS[1])
        a, b, _ = lan.hosts.values()
        a.faults["unmute"] = "failure"
        self.assert_ends(lan, 0)
        assert_that(a.lines, has_item(starts_with("Cannot unmute. Remove it yourself")))
        assert_that((a.cutover.cleanup_failed, b.cutover.cleanup_failed), equal_to((True, False)))

    def test_failed_rollback_has_its_own_status(self):
        lan, a, _ = pair()
        a.faults = {"start flip": "failure", "start keepalived": "failure"}
        assert_that(lan.run()["a"], equal_to(3))

    def test_vips_that_move_while_the_command_waits_are_refused(self):
        lan, a, b = pair()
        present = iter([a.present()])
        a.present = lambda: next(present, [])
        self.assert_ends(lan, 1)
        assert_that(a.steps, equal_to(["check"]))
        assert_that(b.error, contains_string("On a: The VIPs have moved"))

    def test_outdated_checks_stop_nothing_and_their_host_is_named_once(self):
        def refuse():
            raise CutoverFailed("A file has changed.")

        lan = Lan(**LAYOUTS[1])
        a, b, c = lan.hosts.values()
        b.confirm = refuse
        c.deaf_to = lambda sent: b'{"id":"b"' in sent and b"has changed" in sent
        self.assert_ends(lan, 1)
        assert_that([one for one in a.steps + c.steps if "stop" in one], empty())
        assert_that(c.error, starts_with("On b: A file has changed."))

    def test_keepalived_on_an_omitted_host_is_rolled_back(self):
        """It may take over late, and with nopreempt it keeps the VIP."""
        for takeover, preempts in ((0.6, True), (8, True), (0.6, False)):
            lan, a, b = pair()
            b.omitted, b.takeover, a.preempts = True, takeover, preempts
            assert_that(lan.run(), equal_to({"a": 1}))
            assert_that(a.error, contains_string(f"still runs on b, and has taken over {VIP}"))
            assert_that(a.running, equal_to({OLD}))

    def test_omitted_host_without_a_daemon_is_no_obstacle(self):
        lan, _, b = pair()
        b.omitted, b.running = True, set()
        assert_that(lan.run(), equal_to({"a": 0}))
        assert_that(lan.hosts["a"].steps, has_item("start flip"))


class FaultTests(ProcedureCase):
    def test_cases_reach_the_last_step(self):
        for layout in LAYOUTS:
            (lan := Lan(**layout)).run()
            assert_that(max(len(one.steps) for one in lan.hosts.values()), less_than(15))

    @sampled(CASES, CASES[::23])
    def test_one_fault_at_any_step_leaves_every_vip_answered_and_one_daemon(self, cases):
        for case in cases:
            layout, fault, id, step = case
            lan = Lan(**LAYOUTS[layout])
            if id in lan.hosts:
                lan.hosts[id].faults[step] = fault
                lan.run()
                name = "".join(lan.hosts[id].steps[step : step + 1])
                self.assert_truth(lan, f"{case}: {name}")
