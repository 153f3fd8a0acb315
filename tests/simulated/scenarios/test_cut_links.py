"""A host's port on the LAN of a VIP drops all frames, but keeps its carrier."""

from hamcrest import (
    assert_that,
    contains_string,
    empty,
    equal_to,
    greater_than,
    greater_than_or_equal_to,
    has_entry,
    has_key,
    has_length,
    less_than,
    not_,
    string_contains_in_order,
)
from twisted.internet.defer import succeed

from flip.addresses.networks.link_watch import LinkWatch
from flip.addresses.peers.resolution import UNHEARD
from flip.addresses.peers.verifier import Verifier
from flip.cluster.wire.eligibility import EligibilityState
from flip.errors import AddressError
from flip.kernel.arp_ndp.budget import LIMIT, ProbeBudget
from flip.kernel.interface import Neighbour
from flip.simulation import kernel
from flip.simulation.kernel import SimulatedKernel
from flip.simulation.lans import CLUSTER
from tests.simulated.scenarios.two_networks_case import (
    GATEWAY,
    LINK,
    SIX,
    VIP,
    WITNESS,
    TwoNetworksCase,
    described,
    vip_system,
)
from tests.support.marks import first_tier

FAILOVER = 1.8  # seconds
ANNOUNCING = 6  # seconds after which the announcements and first probes leave room in the budget

GUEST = "192.168.0.7"


@first_tier
class FailoverTests(TwoNetworksCase):
    settling = ANNOUNCING

    def cut_owner(self, limit=FAILOVER):
        self.set_ports(LINK, "n0")
        return self.await_owner("n1", limit)

    def test_vip_moves_after_the_timeout_and_returns_with_the_link(self):
        self.checks_invariants = True
        for description in (
            described(),
            described(vip=SIX),
            described(2, WITNESS),
            described(exclusive=True),
        ):
            self.begin(description)
            assert_that(self.cut_owner(), greater_than_or_equal_to(1.5))
            assert_that(self.moves, equal_to([("n0", "ip", "releases"), ("n1", "ip", "acquires")]))
            self.set_ports(LINK, "n0", dead=False)
            self.await_owner("n0", 2)

    def test_every_node_names_the_host_and_the_link_until_it_works(self):
        world = self.begin()
        self.cut_owner()
        world.run(1)
        self.assert_codes("link-cut")
        for id in world.machines:
            assert_that(self.troubles(id)["link-cut"], string_contains_in_order("n0", LINK))
        self.set_ports(LINK, "n0", dead=False)
        world.run(3)
        self.assert_codes()

    def test_report_has_the_cut_once(self):
        world = self.begin(described() | {"alert": {"mail": "ops@example.org"}})
        self.set_ports(LINK, "n2")
        world.run_until(lambda: world.inbox.messages, 60)
        [message] = world.inbox.messages
        assert_that([problem.code for problem in message.report.problems], equal_to(["link-cut"]))

    def test_reported_outage_includes_the_time_until_the_verdict(self):
        self.begin()
        seconds = self.cut_owner()
        assert_that(self.reported_outage(), greater_than_or_equal_to(seconds))

    def test_reported_outage_includes_the_silence_before_a_lost_carrier(self):
        world = self.begin()
        self.set_ports(LINK)
        world.run(2)
        world["n0"].stack.set_link(LINK, up=False)
        assert_that(self.reported_outage(), greater_than_or_equal_to(2))

    def reported_outage(self):
        self.world.run(3)
        events = self.world["n1"].running_node.journal.events(100)
        [outage] = [event.about.unserved for event in events if event.about.unserved]
        return outage

    def test_standby_that_is_cut_off_is_passed_over(self):
        world = self.begin()
        self.set_ports(LINK, "n1")
        self.assert_still(3)
        self.assert_codes("link-cut")
        world["n0"].reboot()
        self.await_owner("n2", 3)

    def test_two_of_three_are_cut_off(self):
        for seed, lead in enumerate((0, 0.1, 0.2)):
            world = self.begin(seed=seed)
            self.set_ports(LINK, "n0")
            world.run(lead)
            self.set_ports(LINK, "n1")
            self.await_owner("n2", FAILOVER + 0.3)
            assert_that(self.moves, equal_to([("n0", "ip", "releases"), ("n2", "ip", "acquires")]))

    def add_guest(self):
        """Give n0 a neighbour that no other host reaches, and that needs no switch."""
        replies = kernel.replies

        def with_guest(asker, address):
            if (asker.id, address.ip) == ("n0", GUEST):
                yield 0.001, "02:00:00:00:00:07"
            yield from replies(asker, address)

        self.patch(kernel, "replies", with_guest)
        self.patch(SimulatedKernel, "neighbours_on", lambda *arguments: succeed([GUEST]))

    def test_guest_behind_the_same_port_does_not_hide_the_cut(self):
        self.add_guest()
        for description in (described(), described(2, WITNESS)):
            self.begin(description)
            self.cut_owner()
            self.moves.clear()
            self.assert_still(7)

    def test_bystander_counts_if_the_peers_reach_nothing_better(self):
        self.add_guest()
        self.begin(described(2, WITNESS), gateways=False)
        self.set_ports(LINK, "n1")
        self.assert_still(2.5)
        test = self.world["n0"].running_node.parts.addresses.networks.watch.tests[LINK]
        assert_that((test.evidence.first.ip, test.evidence.misses), equal_to((GUEST, 0)))

    def test_preview_knows_of_the_cut(self):
        world = self.prepare()
        world.agree(described())
        self.start()
        self.cut_owner()
        exempt = described(config={"unwatched_links": [LINK]})
        for file, moves in ((described(delay=100), 0), (exempt, 1)):
            answers = []
            commands = world["n1"].running_node.parts.config_commands
            commands.apply({"file": file, "dry": True}).addBoth(answers.append)
            world.run_until(answers.__len__, 10)
            assert_that(answers[0]["moves"], has_length(moves))

    def test_peers_are_enough_as_neighbours(self):
        self.begin(gateways=False)
        self.cut_owner()

    def test_dead_gateway_is_replaced_by_a_peer(self):
        self.begin()
        self.set_ports(LINK, GATEWAY)
        self.assert_still(12)
        self.assert_codes()
        self.cut_owner()

    def test_gateway_that_appears_later_is_found(self):
        self.prepare(described(2, WITNESS))
        gateway = self.lans.gateways.pop(LINK)
        self.start()
        self.lans.gateways[LINK] = gateway
        self.cut_owner(2.6)

    def test_host_without_an_own_address_is_judged_once_it_has_had_a_reply(self):
        world = self.prepare()
        for address in [address for address in world["n0"].stack.dump() if address[0] == LINK]:
            world["n0"].stack.remove(address)
        self.start()
        self.cut_owner()

    def test_cut_counts_after_the_delay_of_a_link_check(self):
        self.begin(described(check={"link": LINK, "fall_after": 5000}))
        assert_that(self.cut_owner(5.5), greater_than(4.5))

    def test_vip_on_the_lan_of_gossip_is_watched_too(self):
        systems = {"ip": vip_system("10.0.0.101", CLUSTER), "web": vip_system()}
        self.begin(described(systems=systems))
        self.set_ports(CLUSTER, "n0")
        self.await_owner("n1", 2.6)
        detours = self.world["n0"].running_node.parts.membership.protocol.second_path.detours
        assert_that([detour.interface for detour in detours], equal_to([LINK]))

    def test_exclusion_survives_a_restart(self):
        self.begin()
        self.cut_owner()
        self.moves.clear()
        self.restart("n0")
        assert_that(self.world["n0"].eligibility_state("ip"), equal_to(EligibilityState.UNFIT))
        self.assert_still(3)
        self.assert_codes("link-cut")

    def test_exclusion_ends_when_a_change_exempts_the_system(self):
        self.begin()
        self.cut_owner()
        self.change(described(config={"peer_probes": False}))
        self.await_owner("n0", 2)


@first_tier
class EvidenceTests(TwoNetworksCase):
    """Nothing moves, and nothing is released, unless a peer does better."""

    def test_failed_switch_is_only_reported(self):
        self.begin(described(all_unfit="release"))
        self.set_ports(LINK)
        self.assert_still(12)
        self.assert_codes("address-unreachable")
        self.set_ports(LINK, dead=False)
        self.assert_still(3)
        self.assert_codes()

    def test_port_that_never_returns(self):
        self.begin()
        self.set_ports(LINK)
        self.assert_still(6)
        self.set_ports(LINK, "n1", "n2", dead=False)
        self.await_owner("n1", 6)

    def test_pair_without_a_neighbour_cannot_tell_who_is_cut_off(self):
        self.begin(described(2, WITNESS, all_unfit="release"), gateways=False)
        self.set_ports(LINK, "n1")
        self.assert_still(12)

    def test_lone_node_whose_only_neighbour_has_stopped_does_not_warn(self):
        world = self.begin(described(2, WITNESS), gateways=False)
        world["n1"].reboot()
        self.set_ports(LINK, "n1")
        self.assert_still(12)
        assert_that(self.troubles("n0"), not_(has_key("address-unreachable")))

    def ignore_requests_of(self, id):
        replies = kernel.replies
        self.patch(kernel, "replies", lambda by, to: () if by.id == id else replies(by, to))

    def test_host_that_a_peer_reaches_is_not_cut_off(self):
        self.begin()
        self.ignore_requests_of("n0")
        self.assert_still(12)
        self.assert_codes()

    def test_host_without_an_address_or_a_reply_may_be_unable_to_ask(self):
        world = self.prepare()
        for address in [address for address in world["n0"].stack.dump() if address[0] == LINK]:
            world["n0"].stack.remove(address)
        self.ignore_requests_of("n0")
        self.start()
        self.assert_still(6)

    def test_request_that_cannot_be_sent_is_no_miss(self):
        world = self.begin()

        def fail(neighbour, source):
            raise AddressError("Cannot send on eth0: its queue is full.")

        world["n0"].running_node.parts.addresses._kernel.ask_neighbour = fail
        self.set_ports(LINK, "n0")
        self.assert_still(4)

    def test_reply_that_a_peer_may_have_dropped_is_no_evidence(self):
        self.begin()
        self.patch(Verifier, "_no_reply", lambda *arguments: UNHEARD)
        self.set_ports(LINK, "n0")
        self.assert_still(3)

    def test_vip_is_never_a_neighbour(self):
        """It may move to this host, or be released."""
        asked = set()
        self.patch(kernel, "replies", lambda by, to: asked.add((by.id, to.ip)) or ())
        self.patch(kernel.StackClient, "neighbours_on", lambda *arguments: succeed([VIP]))
        self.patch(kernel.SimulatedKernel, "resolve", lambda *arguments: succeed(None))
        world = self.prepare(described(2, WITNESS), gateways=False)
        world.start()
        world.run(1)
        world["n1"].running_node.parts.addresses._kernel._replies.append(Neighbour(LINK, VIP))
        world.run(1)
        assert_that({ip for id, ip in asked if id == "n1"}, equal_to({world["n0"].address}))

    def test_upgrade_from_a_release_without_the_watch_awaits_no_link(self):
        world = self.begin()
        self.patch(LinkWatch, "resume", lambda *arguments: None)
        self.set_ports(LINK)
        self.restart("n1")
        self.assert_still(0.5)
        assert_that(world["n1"].eligibility_state("ip"), equal_to(EligibilityState.FIT))

    def test_exempt_systems_send_nothing_and_stay(self):
        self.settling = ANNOUNCING
        for config in ({"peer_probes": False}, {"unwatched_links": [LINK]}):
            self.begin(described(config=config))
            self.set_ports(LINK, "n0")
            self.assert_still(4)
            assert_that(self.frames["n2", LINK], empty())

    def test_unwatched_link_beside_a_watched_one(self):
        unwatched = vip_system(config={"unwatched_links": [LINK]})
        self.begin(described(systems={"ip": unwatched, "web": vip_system(SIX, "eth1")}))
        self.set_ports(LINK, "n0")
        self.assert_still(4)

    def test_cluster_on_one_lan_sends_nothing_new(self):
        self.begin(described(vip="10.0.0.101", interface=CLUSTER))
        assert_that(self.frames["n2", CLUSTER], empty())
        assert_that(self.status("n0")["members"]["n1"], not_(has_key("second_path")))

    def test_vip_on_an_unwatched_link_that_is_down_is_reported(self):
        world = self.begin(described(config={"unwatched_links": [LINK]}))
        world["n0"].stack.set_link(LINK, up=False)
        self.assert_still(4)
        self.assert_codes("address-unreachable")


@first_tier
class ReturnTests(TwoNetworksCase):
    def test_node_that_starts_while_it_is_cut_off_takes_nothing_back(self):
        world = self.begin()
        world["n0"].reboot()
        self.await_owner("n1", 3)
        self.set_ports(LINK, "n0")
        self.moves.clear()
        world["n0"].start()
        self.assert_still(6)
        assert_that(self.troubles("n0"), has_entry("link-cut", contains_string(GATEWAY)))

    def test_port_that_blocks_after_its_carrier_has_returned(self):
        world = self.begin()
        world["n0"].stack.set_link(LINK, up=False)
        self.await_owner("n1", 1)
        self.set_ports(LINK, "n0")
        self.moves.clear()
        world["n0"].stack.set_link(LINK, up=True)
        self.assert_still(10)
        self.set_ports(LINK, "n0", dead=False)
        self.await_owner("n0", 2)

    def test_reply_from_before_the_loss_of_the_carrier_does_not_count(self):
        world = self.begin()
        world.run_until(lambda: world["n0"].running_node.parts.addresses._kernel._replies, 1)
        world["n0"].stack.set_link(LINK, up=False)
        self.await_owner("n1", 0.2)
        self.set_ports(LINK, "n0")
        self.moves.clear()
        world["n0"].stack.set_link(LINK, up=True)
        self.assert_still(1)

    def test_link_that_cannot_be_tested_is_awaited_for_a_limited_time(self):
        self.patch(ProbeBudget, "room", lambda *arguments: 0)
        self.prepare().start()
        self.await_owner("n0", 5)

    def test_cut_outlasts_its_interface(self):
        world = self.begin()
        self.set_ports(LINK, "n0")
        self.await_owner("n1", 3)
        self.set_ports(LINK)
        self.moves.clear()
        world["n0"].stack.pull_out(LINK)
        world.run(0.5)
        world["n0"].stack.plug_in(LINK)
        self.assert_still(4)

    def test_owner_ends_a_split_brain_without_waiting_for_its_link(self):
        world = self.begin(described(2, WITNESS))
        world.cut(["n0"], ["n1"])
        world.run_until(lambda: len(self.owners()) == 2, 3)
        self.set_ports(LINK, "n1")
        world["n1"].stack.set_link(LINK, up=False)
        world.run(0.1)
        world["n1"].stack.set_link(LINK, up=True)
        world.heal()
        self.await_owner("n0", 1)

    def test_wait_for_the_link_survives_a_restart(self):
        world = self.begin()
        world["n0"].stack.set_link(LINK, up=False)
        self.await_owner("n1", 1)
        self.set_ports(LINK, "n0")
        self.moves.clear()
        world["n0"].stack.set_link(LINK, up=True)
        self.restart("n0")
        self.assert_still(4)

    def test_working_link_hardly_delays_the_failback(self):
        world = self.begin()
        world["n0"].stack.set_link(LINK, up=False)
        self.await_owner("n1", 1)
        world.run(3)
        world["n0"].stack.set_link(LINK, up=True)
        assert_that(self.await_owner("n0", 1), less_than(0.1))

    def test_link_without_any_neighbour_is_awaited_for_one_search(self):
        world = self.prepare(described(2, WITNESS), gateways=False)
        self.set_ports(LINK, "n1")
        world.start()
        self.await_owner("n0", 3.5)

    def test_acquisition_that_nobody_has_heard_is_announced_again(self):
        world = self.begin()
        self.set_ports(LINK)
        self.inject("drain n0")
        self.await_owner("n1", 2)
        world.run(1)
        self.restart("n1")
        world.run(2)
        announced = []
        world.observers.announced.append(lambda machine, point: announced.append(machine.id))
        self.set_ports(LINK, dead=False)
        world.run_until(lambda: announced, 2)
        assert_that(set(announced), equal_to({"n1"}))


@first_tier
class BudgetTests(TwoNetworksCase):
    VLANS = tuple(f"eth0.{number}" for number in range(8))

    settling = ANNOUNCING

    def begin_trunk(self, vlans=VLANS):
        systems = {
            name: vip_system(f"192.168.{number}.101", name) for number, name in enumerate(vlans)
        }
        world = self.prepare(described(systems=systems))
        for machine in world.machines.values():
            stack = machine.stack
            stack.plug_in("trunk")
            for name in vlans:
                stack.put_link(stack.links[name]._replace(parent=stack.links["trunk"].number))
        return self.start()

    def test_eight_vlans_share_the_budget_of_their_port(self):
        world = self.begin_trunk()
        world.run(10)
        for name in self.VLANS:
            self.set_ports(name, "n0")
        began = world.now
        world.run_until(lambda: all(self.owners(name) == ["n1"] for name in self.VLANS), 30)
        del self.frames["n0", "trunk"], self.frames["n1", "trunk"]  # they announce and probe too
        self.assert_busiest_second(LIMIT, since=began)

    def test_vlan_that_cannot_send_keeps_no_other_from_being_tested(self):
        jammed, other = self.VLANS[:2]
        world = self.begin_trunk((jammed, other))
        host = world["n0"].running_node.parts.addresses._kernel
        ask = host.ask_neighbour

        def ask_unless_jammed(neighbour, source):
            if neighbour.interface == jammed:
                raise AddressError(f"Cannot send on {jammed}: its queue is full.")
            ask(neighbour, source)

        self.set_ports(jammed, "n0")
        world.run(0.8)  # a search begins
        host.ask_neighbour = ask_unless_jammed
        self.set_ports(other, "n0")
        self.await_owner("n1", 4, other)

    def test_gateway_answers_at_most_three_nodes_at_rest(self):
        self.begin(described(5))
        asked = []
        ask = SimulatedKernel.ask_neighbour

        def recorded(asker, neighbour, source):
            asked.append(neighbour.ip)
            ask(asker, neighbour, source)

        self.patch(SimulatedKernel, "ask_neighbour", recorded)
        self.world.run(1)
        assert_that((asked.count(GATEWAY), len(asked)), equal_to((12, 20)))

    def test_search_leaves_room_for_an_announcement(self):
        world = self.begin()
        self.set_ports(LINK, "n0")
        world.run(1.05)
        world["n0"].running_node.parts.addresses._kernel.budget.count(LINK, 3)
        self.await_owner("n1", FAILOVER - 1.05)

    def test_request_that_waits_for_the_budget_is_no_miss(self):
        world = self.begin()
        self.set_ports(LINK, "n0")
        budget = world["n0"].running_node.parts.addresses._kernel.budget
        for _ in range(8):
            budget.count(LINK, LIMIT)
            self.assert_still(0.5)
        assert_that(self.await_owner("n1", 3), greater_than(1.5))

    def test_search_sends_only_what_the_last_frame_allows(self):
        world = self.begin()
        world["n0"].running_node.parts.addresses._kernel.budget.room = lambda interface: 1
        self.set_ports(LINK, "n0")
        self.frames.clear()
        world.run(1.4)
        times = self.frames["n0", LINK]
        assert_that(times, equal_to(sorted(set(times))))

    def test_replies_to_peer_probes_count_on_the_owner(self):
        counted = []  # for each request, the frames since it can have been sent

        def requested(verifier, owner, request):
            counted.append(sum(self.world.now - time < 0.003 for time in self.frames[owner, LINK]))

        self.patch(Verifier, "requested", requested)
        self.begin()
        assert_that(min(counted), greater_than_or_equal_to(2))  # the VIP and the control

    def test_peer_probes_of_many_vips_leave_room_for_the_watch(self):
        vips = [f"192.168.0.{number}" for number in range(100, 160)]
        world = self.begin(described(data=vips))
        began = world.now
        world.run(6)
        del self.frames["n0", LINK]  # it announces, and probes for duplicates
        self.assert_busiest_second(LIMIT, since=began)
        assert_that(self.status("n0")["systems"]["ip"]["addresses"][VIP]["verified"])
        self.set_ports(LINK, "n0")
        self.await_owner("n1", FAILOVER + 1.1)


class CombinationTests(TwoNetworksCase):
    """Longer runs, whose rules also have cheaper tests."""

    settling = ANNOUNCING

    def test_port_that_returns_a_second_after_the_others(self):
        for outage in (3.1, 4.2, 6):
            self.begin()
            self.set_ports(LINK)
            self.assert_still(outage)
            self.set_ports(LINK, "n1", "n2", dead=False)
            self.assert_still(1)
            self.set_ports(LINK, "n0", dead=False)
            self.assert_still(3)

    def test_short_cuts(self):
        self.begin()
        for _ in range(6):
            self.set_ports(LINK, "n0")
            self.assert_still(1.2)
            self.set_ports(LINK, "n0", dead=False)
            self.assert_still(0.4)

    def test_loss_of_a_fifth_in_each_direction(self):
        world = self.begin()
        world.network.loss = 0.2
        self.assert_still(60)

    def test_deaf_hosts_stay_within_the_budget(self):
        world = self.begin()
        world.run(10)
        began = world.now
        self.set_ports(LINK)
        world.run(4)
        self.assert_busiest_second(LIMIT + 1, since=began)  # the owner's sweep for duplicates
