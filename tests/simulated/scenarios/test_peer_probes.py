"""Peers verify that VIPs answer, in the simulator."""

from itertools import count, islice

from hamcrest import (
    assert_that,
    contains_string,
    empty,
    equal_to,
    greater_than,
    is_,
    is_in,
    is_not,
    less_than,
    less_than_or_equal_to,
)

from flip.addresses.neighbours.conflicts import AT_ONCE
from flip.addresses.peers import peer_probes
from flip.addresses.peers.duplicates import SWEEP
from flip.cluster.wire.claims import Phase
from flip.cluster.wire.messages import ProbeReport, ProbeRequest
from flip.kernel.interface import Address
from flip.simulation import kernel
from tests.simulated.campaign.generator import generate
from tests.simulated.oracles.play import play
from tests.simulated.scenarios.peer_probe_case import (
    FOUND,
    OTHER,
    SIX,
    VIP,
    PeerProbeCase,
    described,
    give_addresses,
    unanswered,
)
from tests.simulated.steps import await_served
from tests.support.marks import quick
from tests.support.samples import sampled


@quick
class AlarmTests(PeerProbeCase):
    def test_peer_verifies_vips_soon_after_acquisition_and_then_rarely(self):
        """The peer probes from its own addresses."""
        world = self.begin()
        world.run(4)
        assert_that(self.verified(), equal_to({VIP, OTHER, SIX}))
        four = [("n1", ip, "192.168.0.2") for ip in (VIP, OTHER, "192.168.0.1")]
        once = [*four, *(("n1", ip, "fe80::2") for ip in (SIX, "fe80::1"))]
        assert_that(sorted(self.asked), equal_to(sorted(once)))
        order = [ip for _, ip, _ in self.asked]
        assert_that(order.index("192.168.0.1"), greater_than(order.index(OTHER)))
        world.run(60)
        for request in once:
            is_control = request[1] not in (VIP, OTHER, SIX)  # the budget may split a question
            assert_that(self.asked.count(request), is_in((3, 4) if is_control else (3,)))
        assert_that(world["n2"].running_node.parts.addresses, is_(None))

    def test_unanswered_vip_is_an_alarm_on_every_node_until_it_answers(self):
        """The alarm is raised within a minute, and nothing moves."""
        for vip in (VIP, SIX):
            world = self.begin()
            world.run(31)  # just after a pass
            world["n0"].stack.filtered.add(vip)
            world.run(46)
            for id in world.machines:
                [alarm] = self.alarms(id)
                assert_that(alarm["text"], contains_string(f"n0 holds {vip},"))
                assert_that(alarm["severity"], equal_to("critical"))
            assert_that(self.verified(), equal_to({VIP, OTHER, SIX} - {vip}))
            assert_that(world["n0"].held(), equal_to({VIP, OTHER, SIX}))
            world["n0"].stack.filtered.clear()
            world.run(SWEEP + 2)
            assert_that([id for id in world.machines if self.alarms(id)], empty())

    def test_unanswered_vip_is_detected_with_a_virtual_mac(self):
        self.alarmed(described(virtual_mac="02:00:00:00:00:33"))
        assert_that(self.verified(), equal_to({OTHER, SIX}))

    def test_host_without_ipv4_probes_without_a_source_address(self):
        def prepare(world):
            for number, machine in enumerate(world.machines.values(), 1):
                machine.stack.configure(Address("eth0", f"fe80::{number}", 64))

        self.alarmed(prepare=prepare)
        assert_that({source for _, ip, source in self.asked if ip == VIP}, equal_to({None}))

    def test_source_address_is_chosen_per_subnet(self):
        """A VIP outside the hosts' subnet does not deprive the others of a client's source."""
        self.begin(described([VIP, "10.99.0.1"])).run(4)
        sources = {ip: source for _, ip, source in self.asked if ip != "192.168.0.1"}
        assert_that(sources, equal_to({VIP: "192.168.0.2", "10.99.0.1": None}))

    def test_source_is_never_a_vip(self):
        """This includes the unmarked address of a hook, which the kernel lists first."""
        description = described()
        hooks = {"alive": "ip_up", "down": "ip_down", "data": ["192.168.0.50/24"]}
        description["cluster"]["system"]["hooked"] = {"type": "failover", **hooks}
        description["servers"]["n1"]["systems"].append("hooked")

        def prepare(world):
            world["n1"].stack.configure(Address("eth0", "192.168.0.50", 24))
            give_addresses(world)

        self.begin(description, prepare=prepare).run(4)
        assert_that({one[2] for one in self.asked}, equal_to({"192.168.0.2", "fe80::2"}))

    @sampled(range(5))
    def test_unanswered_vip_is_detected_despite_packet_loss(self, seeds):
        for seed in seeds:
            world = self.begin(seed=seed, dead=[VIP])
            world.network.loss = 0.2
            world.run_until(lambda world=world: unanswered(world["n0"]), 120)
            assert_that(unanswered(world["n0"]), equal_to({"ip": [VIP]}))

    def test_large_system_is_swept_completely_at_a_bounded_rate(self):
        data = [f"192.168.0.{number}" for number in range(100, 200)]
        world = self.begin(described(data))
        world.run_until(
            lambda: len(world["n0"].running_node.parts.addresses._probes.verified) == 100, 50
        )
        assert_that(self.verified(), equal_to(set(data)))
        self.asked.clear()
        world["n0"].stack.filtered.add(data[-1])
        world.run(4 * SWEEP)
        assert_that(len(self.asked), less_than_or_equal_to(4 * (AT_ONCE + 5)))
        world.run_until(lambda: unanswered(world["n0"]), 60)

    def test_round_that_finds_nothing_to_ask_is_followed_by_the_next(self):
        self.patch(peer_probes, "EXAMINED", 1)
        should_answer = peer_probes.PeerProbes._should_answer
        self.patch(
            peer_probes.PeerProbes,
            "_should_answer",
            lambda probes, vip: vip.address.ip != VIP and should_answer(probes, vip),
        )
        self.begin().run(6)
        assert_that(self.verified(), equal_to({OTHER, SIX}))

    def test_many_unanswered_vips_clear_together(self):
        data = [f"192.168.0.{number}" for number in range(100, 130)]
        world = self.begin(described(data), dead=data)
        world.run_until(lambda: unanswered(world["n0"]), 30)
        world.run_until(lambda: len(unanswered(world["n0"]).get("ip", ())) == len(data), 200)
        world["n0"].stack.filtered.clear()
        world.run_until(lambda: not unanswered(world["n0"]), 4 * SWEEP)

    def test_next_peer_probes_if_the_first_is_not_on_the_link(self):

        def prepare(world):
            give_addresses(world)
            world["n1"].stack.set_link("eth0", up=False)

        self.alarmed(described(serving=3), prepare=prepare)


class AlarmLifetimeTests(PeerProbeCase):
    def assert_cleared(self):
        self.world.run(2)
        assert_that([id for id in self.world.machines if self.alarms(id)], empty())

    def test_alarm_clears_when_the_vip_moves(self):
        world = self.alarmed()
        self.inject("drain n0")
        await_served(world, "n1", {VIP, OTHER, SIX}, 5)
        self.assert_cleared()
        world.run(2)
        assert_that(self.verified("n1"), equal_to({VIP, OTHER, SIX}))

    def test_alarm_clears_when_a_change_ends_the_probing(self):
        for after in (
            described([OTHER]),
            described(peer_probes=False),
            described(kind="replicate"),
            described(serving=1),
            described(interface="lo"),
        ):
            world = self.alarmed()
            for machine in world.machines.values():
                machine.stack.plug_in("lo")
            self.change(after)
            world.run(3)
            self.assert_cleared()

    def test_alarm_clears_when_arp_is_turned_off(self):
        world = self.alarmed()
        stack = world["n0"].stack
        stack.links["eth0"] = stack.links["eth0"]._replace(announces=False)
        stack._notify_link("eth0")
        world.run(SWEEP)
        self.assert_cleared()

    def test_restart_and_unrelated_change_neither_lose_nor_repeat_the_alarm(self):
        world = self.alarmed()
        before = world["n0"].running_node
        self.inject("upgrade n0")
        world.run_until(lambda: world["n0"].node not in (None, before), 10)
        for changed in (False, True):
            if changed:
                self.change(described([VIP, OTHER, SIX, "192.168.0.103"], on_conflict="wait"))
            for _ in range(30):
                assert_that(unanswered(world["n0"]), equal_to({"ip": [VIP]}))
                world.run(0.5)
                assert_that(changed or self.alarms("n2"), "a peer has lost the alarm")
        assert_that(self.events(), equal_to(["alarm"]))
        world["n0"].stack.filtered.clear()
        world.run(SWEEP)
        self.assert_cleared()

    def test_enabling_peer_probes_takes_effect_without_a_restart(self):
        world = self.begin(described(peer_probes=False), dead=[VIP])
        self.stay_silent(20)
        assert_that(self.asked, empty())
        self.change(described())
        world.run_until(lambda: unanswered(world["n0"]), 45)


class InconclusiveProbeTests(PeerProbeCase):
    """The VIP gets no reply, but that proves nothing."""

    def test_no_alarm_if_the_owners_own_address_is_silent_too(self):
        self.begin(dead=[VIP, "192.168.0.1"])
        self.stay_silent()
        assert_that(sum(ip == VIP for _, ip, _ in self.asked), less_than(10))

    def test_no_alarm_if_a_hypervisor_answers_for_the_owner(self):
        """The hypervisor answers for the owner's address, with its MAC, and forwards nothing."""

        def replies(asker, address):
            if address.ip in ("192.168.0.1", "fe80::1"):
                yield 0.001, asker.world["n0"].stack.links["eth0"].mac.hex(":")

        self.patch(kernel, "replies", replies)
        self.begin()
        self.stay_silent()
        assert_that(self.asked, is_not(empty()))

    def test_no_alarm_if_another_host_answers_the_control_probe(self):
        world = self.begin(dead=[VIP, "192.168.0.1"])
        world.foreign_hosts["192.168.0.1"] = "02:99:99:99:99:99"
        self.stay_silent(FOUND)

    def test_proxy_arp_neither_verifies_a_vip_nor_raises_the_alarm(self):
        """A router answers a client's request, but not a conflict probe."""
        original, router = kernel.replies, [(0.001, "02:99:99:99:99:99")]
        self.patch(
            kernel, "replies", lambda by, to: [*original(by, to), *(router if to.ip == VIP else ())]
        )
        self.begin(dead=[VIP])
        self.stay_silent(FOUND)
        assert_that(self.verified(), equal_to({OTHER, SIX}))

    def test_vip_in_conflict_is_not_probed(self):
        """A request would make the other host answer, and draw traffic."""
        world = self.begin()
        world.foreign_hosts[VIP] = "02:99:99:99:99:99"
        world.run(10)
        self.asked.clear()
        world.run(30)
        assert_that({VIP, OTHER} & {ip for _, ip, _ in self.asked}, equal_to({OTHER}))

    def test_no_alarm_on_a_link_that_drops_arp_probes(self):
        """The control is IPv6, and the switch drops ARP without a sender address."""
        original = kernel.replies
        self.patch(kernel, "replies", lambda by, to: original(by, to) if to.version == 6 else ())

        def prepare(world):
            for number, machine in enumerate(world.machines.values(), 1):
                machine.stack.configure(Address("eth0", f"fe80::{number}", 64))

        self.begin(prepare=prepare)
        self.stay_silent(FOUND)

    def test_no_alarm_if_only_one_peer_gets_no_reply(self):
        original = kernel.replies

        def replies(asker, address):
            return [
                one for one in original(asker, address) if (asker.id, address.ip) != ("n1", VIP)
            ]

        self.patch(kernel, "replies", replies)
        self.begin(described(serving=3))
        self.stay_silent(FOUND)
        assert_that(self.verified(), equal_to({VIP, OTHER, SIX}))

    def test_replicated_and_loopback_vips_are_not_probed(self):
        routed = described()
        routed["servers"]["n0"]["system_config"] = {"ip": {"interface": "lo"}}
        for description in (described(kind="replicate"), routed):
            self.begin(description, prepare=lambda world: give_addresses(world, ("eth0", "lo")))
            self.world.run(35)
            assert_that(self.asked, empty())

    def test_owner_without_quorum_raises_no_alarm(self):
        """The owner still reaches the peer, which is not enough."""
        world = self.begin(described() | {"quorum": 3}, dead=[VIP])
        world["n2"].kill()
        self.stay_silent()
        assert_that(world["n0"].held(), equal_to({VIP, OTHER, SIX}))

    def test_missing_releasing_or_disputed_vip_is_not_probed(self):
        """The owner knows that such a VIP need not answer."""
        for name in ("missing", "releasing", "disputed"):
            world = self.begin()
            parts = world["n0"].running_node.parts
            world.run(2)
            if name == "missing":
                parts.addresses._managed[("ip", VIP)].missing = {Address("eth0", VIP, 32)}
            elif name == "releasing":
                claims = {**parts.membership.own.claims["ip"], VIP: Phase.RELEASING}
                probes = parts.addresses.remembering()["peer probes"]
                self.patch(probes, "_phase", lambda point, claims=claims: claims[point[1]])
            else:
                self.patch(parts.addresses, "_disputed", lambda address: address.ip == VIP)
            world.run(4)
            assert_that({VIP, OTHER} & {ip for _, ip, _ in self.asked}, equal_to({OTHER}), name)

    def test_invalid_probe_messages_are_ignored(self):
        world = self.begin()
        protocol, vip = world["n0"].running_node.parts.membership.protocol, bytes(4)
        for message in (
            ProbeRequest(0, 0, 1, "unknown", 0, (vip,)),
            ProbeRequest(0, 0, 1, "ip", 3, (vip,)),
            ProbeRequest(0, 0, 1, "ip", 0, (b"short",)),
            ProbeRequest(0, 0, 1, "ip", 0, (vip,), b"short"),
            ProbeReport(0, 0, 1, b"", ()),
        ):
            protocol.send("n1", message)
        world.run(1)
        assert_that(self.asked, empty())


class ScheduleTests(PeerProbeCase):
    @sampled(range(10))
    def test_random_schedules_raise_no_false_alarm(self, sample):
        """No fault of a random schedule filters ARP for a VIP, so none may raise the alarm."""
        schedules = (one for one in map(generate, count()) if "provider" in str(one.config))
        verified = set()

        def watch(world):
            def check():
                for machine in world.machines.values():
                    assert_that(unanswered(machine), empty(), "\n".join(world.history))
                    if machine.node and (addresses := machine.node.parts.addresses):
                        assert_that(addresses.silent_links(), empty(), "\n".join(world.history))
                        verified.update(addresses.remembering()["peer probes"].verified)
                world.schedule(1.0, check)

            for number, machine in enumerate(world.machines.values(), 1):
                for name in machine.stack.links:  # single addresses, which detection ignores
                    machine.stack.configure(Address(name, f"172.31.0.{number}", 32))
                    machine.stack.configure(Address(name, f"fe80::{number}", 128))
            world.schedule(1.0, check)

        for schedule in islice(schedules, len(sample)):
            play(schedule, watch)
        assert_that(len(verified), greater_than(0))
