"""Many small systems cause the periodic work of one large system, and faults are found as soon."""

from hamcrest import assert_that, close_to, empty, equal_to, has_length, less_than

from flip.addresses.neighbours.announcer import Announcer
from flip.addresses.neighbours.conflicts import AT_ONCE
from flip.addresses.peers.duplicates import SWEEP
from flip.addresses.peers.peer_probes import LIMIT
from flip.addresses.peers.resolution import MISSES
from flip.reconciler.reconciler import Reconciler
from flip.simulation.kernel import SimulatedKernel
from tests.simulated.scenarios.peer_probe_case import (
    PeerProbeCase,
    described,
    give_addresses,
    unanswered,
)

VIPS = [f"192.168.0.{number}" for number in range(100, 190)]  # a pass takes 45 s
FEW = VIPS[:6]
SECOND_LINK = VIPS[-20:]


def system_each(vips, on_eth1=(), **config):
    """Return a cluster with a system for each VIP."""
    description = described()
    systems = description["cluster"]["system"] = {}
    for vip in vips:
        single = described([vip], interface="eth1" if vip in on_eth1 else "eth0", **config)
        systems[name_of(vip)] = single["cluster"]["system"]["ip"]
    for id in ("n0", "n1"):
        description["servers"][id]["systems"] = list(systems)
    return description


def held(machine):
    return {vip for vip in FEW if machine.held(name_of(vip))}


def name_of(vip):
    """Return the name of a VIP's system; `begin` waits for "ip"."""
    return "ip" if vip == VIPS[0] else "ip" + vip.rpartition(".")[2]


class IdleCase(PeerProbeCase):
    def settled(self, description):
        world = self.begin(description, prepare=lambda new: give_addresses(new, ("eth0", "eth1")))
        world.run(12)
        return world

    def record(self, owner, *methods):
        """Return a list to which the arguments of each call of these methods are added."""
        calls = []
        for method in methods:
            original = getattr(owner, method)

            def recorded(*arguments, original=original):
                calls.append(arguments)
                return original(*arguments)

            self.patch(owner, method, recorded)
        return calls


class ProbeTests(IdleCase):
    def seconds_to_report(self, description, dead):
        """Return how long it takes until the last of some silent VIPs is reported."""
        world = self.settled(description)
        began = world.now
        world["n0"].stack.filtered.update(dead)
        world.run_until(
            lambda: any(dead[-1] in ips for ips in unanswered(world["n0"]).values()), 99
        )
        return world.now - began

    def test_dead_vip_is_reported_within_one_pass_as_in_one_system(self):
        limit = len(VIPS) / AT_ONCE * SWEEP + MISSES * LIMIT + SWEEP
        for description in (described(VIPS), system_each(VIPS)):
            assert_that(self.seconds_to_report(description, [VIPS[-1]]), less_than(limit))

    def test_earlier_failures_delay_the_report_only_by_their_share_of_the_budget(self):
        alone = self.seconds_to_report(system_each(VIPS), [VIPS[-1]])
        beside_others = self.seconds_to_report(system_each(VIPS), [VIPS[0], VIPS[40], VIPS[-1]])
        assert_that(beside_others, close_to(alone, 2 * MISSES * LIMIT))


class HostSettingTests(IdleCase):
    def setUp(self):
        super().setUp()
        self.polls = {}
        self.patch(
            SimulatedKernel,
            "watch_settings",
            lambda kernel, poll: self.polls.update({kernel._machine.id: poll}),
        )

    def test_poll_and_change_ask_once_about_each_interface(self):
        world = self.settled(system_each(FEW, FEW[3:]))
        calls = self.record(SimulatedKernel, "has_route", "setting_obstacle", "setting_warning")
        for id in ("n0", "n1"):
            links = world[id].running_node.parts.addresses.remembering()["links"]
            for check in (self.polls[id], links.evaluate):
                calls.clear()
                check()
                assert_that(calls, has_length(2 * 3))

    def test_obstacle_moves_only_the_system_that_it_concerns_even_if_that_is_new(self):
        def obstacle(kernel, vips):
            concerned = any(vip.ip == FEW[-1] for vip in vips.of(4))
            return "a sysctl" if concerned and kernel._machine.id == "n0" else None

        world = self.settled(system_each(FEW[:-1]))
        self.change(system_each(FEW))
        world.run_until(lambda: held(world["n0"]) == set(FEW), 20)
        self.patch(SimulatedKernel, "setting_obstacle", obstacle)
        self.polls["n0"]()
        world.run_until(lambda: held(world["n1"]) == {FEW[-1]}, 2)
        assert_that(held(world["n0"]), equal_to(set(FEW[:-1])))


class TimerTests(IdleCase):
    def test_verification_that_finds_nothing_needs_no_pass(self):
        world = self.settled(system_each(FEW))
        world.run(60)
        passes = self.record(Reconciler, "_update_placements")
        world.run(31)
        assert_that(passes, empty())

    def test_systems_with_the_same_interval_are_announced_together(self):
        description = system_each(FEW, announce={"repeat": 10000})
        description["cluster"]["system"][name_of(FEW[0])]["config"]["announce"] = {"repeat": 5000}
        world = self.settled(description)
        reminders = self.record(Announcer, "remind")
        world.run(10)
        sizes = sorted(len(addresses) for _, addresses in reminders if addresses)
        assert_that(sizes, equal_to([1, 1, len(FEW) - 1]))
