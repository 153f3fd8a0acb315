"""The promises about VIPs in a cloud, in the order of docs/guarantees.md."""

from functools import partial

from hamcrest import (
    all_of,
    assert_that,
    close_to,
    contains_string,
    empty,
    equal_to,
    greater_than,
    has_entries,
    has_item,
    has_key,
    has_length,
    is_in,
    is_not,
    less_than,
    only_contains,
    starts_with,
)

from flip.cloud.old_owner import LINGER, SETTLING
from flip.cloud.peers import CloudPeers
from flip.cloud.route import FIRST_BAR, INEFFECTIVE, MOST_REPAIRS
from flip.cloud.session import READS_PER_REHEARSAL
from flip.cloud.system import TAKEOVER, Withheld
from flip.cloud.worker.messages import CloudReply
from flip.control.web.owner_metrics import _owners
from flip.errors import FlipError
from flip.monitoring.reports.status import status
from flip.node.reconfiguration.disable_progress import judge_start
from flip.simulation.cloud import STRANGER
from flip.simulation.faults import read, schedule_faults
from tests.simulated.scenarios.case import CHECK
from tests.simulated.scenarios.cloud_case import (
    INTERVAL,
    NODES,
    CloudCase,
    CloudClient,
    has_address,
    in_cloud,
    pair_in_cloud,
)
from tests.simulated.scenarios.role_case import ROLE
from tests.simulated.scenarios.service_case import DB, PROVIDER, VIP, described
from tests.simulated.steps import await_end
from tests.support.marks import first_tier
from tests.unit.control.requests import ask
from tests.unit.node.reconfiguration.case import with_data, with_servers, with_system

API_FAILED = {"cloud-api-failed": "warning"}
FREQUENT = {"api": "hetzner", "interval": 2000}
OTHER_VIP = "192.0.2.21"


@first_tier
class FailoverTests(CloudCase):
    def test_start_is_quiet(self):
        self.routed()
        assert_that([self.warnings(), self.reports()], equal_to([[], []]))

    def start_with(self, *faults, seconds=8, **settings):
        self.world = world = self.cluster(in_cloud(**settings))
        self.client = CloudClient(world)
        schedule_faults(world, [read(f"{fault}@0") for fault in faults])
        world.schedule(0.01, world.start)
        world.run(seconds)

    def test_start_waits_for_the_test_of_the_default_owner(self):
        self.start_with("slow-api n0:1000ms")
        assert_that(self.assigners(), equal_to(["n0"]))

    def test_start_does_not_wait_long(self):
        self.start_with("slow-api n0:14000ms")
        self.expect_server("n1")
        reason = "cannot use the cloud's API: it has not answered yet"
        assert_that(self.alarms("n0")["cloud-api-failed"], contains_string(reason))

    def test_undecided_peer_counts_more_than_an_unhealthy_one(self):
        self.start_with("slow-api n2:14000ms", "fail-check n1", check=CHECK, seconds=3)
        assert_that(self.peers("n0").best_state("ip", holds=False).name, equal_to("UNKNOWN"))

    def test_pending_takeover_ends_with_the_quorum(self):
        self.routed(cloud=FREQUENT, on_isolation="hold")
        self.fail_api()
        self.world.run(7)
        self.inject("reboot n0", then=5)
        self.inject("reboot n2", then=10)
        self.cloud.failing.clear()
        self.world.run(10)
        assert_that((self.world["n1"].held(), self.cloud.routes), equal_to(({VIP}, {VIP: "n0"})))

    def test_start_during_an_outage_has_one_owner(self):
        self.routed()
        self.fail_api()
        self.inject("disable ip", 2, then=10)
        self.expect_server("n0")
        assert_that(set(self.assigners()), equal_to({"n0"}))

    def test_crash_takes_one_write(self):
        self.routed()
        self.inject("reboot n0")
        assert_that(self.await_server("n1", 5), less_than(3))
        self.world.run(40)
        assert_that(self.assigners(), equal_to(["n1"]))
        assert_that(self.events("n2", "taken"), has_item(contains_string("the cloud has switched")))

    def test_all_addresses_of_a_system_move(self):
        self.routed(data=[VIP, [OTHER_VIP, "2001:db8::7"]])
        self.inject("reboot n0", then=5)
        assert_that(
            self.cloud.routes, equal_to(dict.fromkeys([VIP, OTHER_VIP, "2001:db8::7"], "n1"))
        )

    def test_node_without_quorum_assigns_nothing(self):
        self.routed(on_isolation="hold")
        self.inject("cut n0", then=80)
        self.expect_server("n1")
        assert_that(self.assigners(), equal_to(["n1"]))

    def test_partition_heals_without_an_outage(self):
        self.routed()
        self.inject("cut n0", 20)
        self.client.outage = 0
        self.world.run(60)
        self.expect_server("n0")
        assert_that(self.client.outage, less_than(0.2))


@first_tier  # guarantees
class ServedTests(CloudCase):
    def test_vip_that_is_routed_elsewhere_is_unserved_on_every_node(self):
        self.routed()
        self.inject("pause n0")
        self.drift()
        self.world.run(INTERVAL + 20)
        for id in NODES:
            assert_that(self.problems(id), has_entries(unserved="critical"))
            works = [works for _, works in _owners(status(self.node(id).parts))]
            assert_that(works, equal_to([False]))
        assert_that(self.reports()[0].subject, contains_string("NOT SERVED"))

    def test_drain_waits_for_the_cloud(self):
        self.routed()
        self.cloud.propagation = 4
        self.inject("drain n0", then=2)
        waiting = contains_string(f"the cloud to route {VIP} to n1")
        assert_that(self.drain_progress(), has_entries(state="moving", text=waiting))
        self.await_drain(15)
        self.expect_server("n1")

    def expect_unserved_after(self, seconds):
        self.world.run(seconds)
        assert_that(status(self.node("n2").parts)["data"]["ip"]["unserved"], equal_to([VIP]))
        defects = [self.node(id).parts.cloud.defects() for id in sorted(NODES)]
        assert_that([defect.unrouted for defect in defects], has_item({("ip", VIP)}))

    def test_planned_move_that_takes_too_long_is_an_outage(self):
        self.routed(exclusive=True)
        self.cloud.propagation = 60
        self.inject("drain n0")
        self.expect_unserved_after(TAKEOVER + 2)

    def test_planned_move_that_fails_is_an_outage(self):
        self.routed(exclusive=True)
        self.cloud.read_only.update(NODES)
        self.inject("drain n0", then=1)
        self.cloud.route(VIP, STRANGER)
        self.expect_unserved_after(2)

    def test_loss_just_after_a_planned_move_is_an_outage(self):
        self.routed(cloud=FREQUENT, exclusive=True)
        self.inject("drain n0", then=1)
        self.inject("pause n1")
        self.drift()
        self.expect_unserved_after(3)

    def test_old_owner_covers_only_what_is_routed_to_it(self):
        self.routed(cloud=FREQUENT)
        self.cloud.propagation = 60
        self.inject("drain n0", then=1)
        self.drift()
        self.world.run(3)
        assert_that(self.node("n0").parts.cloud.defects().lingering, empty())

    def test_slow_planned_move_is_no_news(self):
        self.routed()
        self.cloud.propagation = 4
        self.inject("drain n0", then=60)
        assert_that([self.warnings(), self.reports()], equal_to([[], []]))

    def test_assignment_without_effect_is_left_to_a_different_node(self):
        self.routed()
        self.cloud.propagation = 1e6
        self.inject("reboot n0", then=10)
        assert_that(self.problems("n2"), has_entries(unserved="critical"))
        self.world.run(80)
        assert_that(self.assigners()[: INEFFECTIVE + 1], equal_to(["n1"] * INEFFECTIVE + ["n2"]))

    def test_cloud_that_takes_a_minute_causes_no_fight(self):
        self.routed()
        self.cloud.propagation = 60
        self.inject("drain n0", then=70)
        self.expect_server("n1")
        assert_that(set(self.assigners()), equal_to({"n1"}))

    def test_route_that_was_never_read_is_a_warning(self):
        file = in_cloud()
        self.world = world = self.cluster(file)
        self.fail_api()
        self.begin(world, file)
        assert_that(world["n0"].held(), equal_to({VIP}))
        expected = API_FAILED | {"cloud-route-unknown": "warning"}
        assert_that([self.problems(id) for id in NODES], only_contains(has_entries(expected)))
        assert_that([self.critical(id) for id in NODES], only_contains([]))


@first_tier  # guarantees
class StandbyTests(CloudCase):
    def test_standby_without_the_api_is_reported_and_skipped(self):
        self.routed()
        self.lose_api("n1")
        assert_that([self.problems(id) for id in NODES], only_contains(has_entries(API_FAILED)))
        self.inject("reboot n0")
        self.await_server("n2", 3)
        assert_that(self.assigners(), equal_to(["n2"]))

    def test_standby_that_may_only_read_is_found_by_a_rehearsal(self):
        self.routed()
        self.cloud.read_only.add("n1")
        self.world.run(9 * INTERVAL)
        assert_that(self.problems("n0"), has_entries(API_FAILED))
        self.inject("drain n0", then=5)
        assert_that((self.client.server, self.client.outage), equal_to(("n2", 0)))
        assert_that(self.assigners(), equal_to(["n2"]))

    def test_refused_assignment_passes_the_vip_on(self):
        self.routed()
        self.cloud.read_only.add("n1")
        self.inject("reboot n0")
        self.await_server("n2", 4)
        self.world.run(2 * FIRST_BAR)
        assert_that(self.assigners(), equal_to(["n1", "n2"]))

    def test_default_owner_waits_for_its_first_test(self):
        self.routed()
        self.inject("reboot n0", then=10)
        self.client.outage = 0
        self.cloud.read_only.add("n0")
        self.cloud.slow["n0"] = 2
        self.world["n0"].start()
        self.world.run(60)
        assert_that((self.client.server, self.client.outage), equal_to(("n1", 0)))
        assert_that(self.assigners(), equal_to(["n1"]))

    def test_repaired_node_is_eligible_again(self):
        self.routed()
        self.lose_api("n1")
        self.cloud.failing.clear()
        self.world.run(INTERVAL + 2)
        assert_that([self.problems(id) for id in NODES], only_contains({}))

    def test_throttled_default_owner_does_not_take_the_vip_back(self):
        self.routed(cloud=FREQUENT, exclusive=True)
        self.fail_api("n0")
        self.inject("reboot n0", 10, then=10)
        self.inject("fail-api n0:80%", then=60)
        assert_that(self.assigners(), equal_to(["n1"]))


class MissingAddressTests(CloudCase):
    def delete_address(self):
        self.routed(check=CHECK, data=[VIP, OTHER_VIP], cloud=FREQUENT)
        self.cloud.missing.add(OTHER_VIP)
        self.cloud.route(OTHER_VIP, STRANGER)
        ask(self.world, "n0", "retry")  # so that the owner is the first to notice

    def test_it_is_unserved_at_once_and_named(self):
        self.delete_address()
        self.world.run(1)
        assert_that(status(self.node("n1").parts)["data"]["ip"]["unserved"], equal_to([OTHER_VIP]))
        assert_that(self.alarms("n1")["cloud-api-failed"], contains_string("cannot route a VIP"))
        self.world.run(10)
        assert_that(self.assigners(), empty())

    def test_the_other_addresses_still_follow_the_health_check(self):
        self.delete_address()
        self.world.run(5)
        self.inject("fail-check n0", then=5)
        self.expect_server("n1")


class RefusedAddressTests(CloudCase):
    """Only the assignment shows that the cloud will not route the new address."""

    def add_refused_address(self):
        self.routed(check=CHECK)
        answer = self.cloud.answer
        refusal = CloudReply(error="too many addresses", is_lasting=True)

        def refuse(access, call):
            is_refused = (call.verb, call.address) == ("assign", OTHER_VIP)
            return refusal if is_refused else answer(access, call)

        self.cloud.answer = refuse
        self.apply(with_data(self.file, VIP, OTHER_VIP))
        self.world.run(20)

    def test_it_is_named_and_costs_the_other_address_nothing(self):
        self.add_refused_address()
        named = all_of(contains_string("cannot route a VIP"), contains_string(OTHER_VIP))
        assert_that(self.alarms("n1")["cloud-api-failed"], named)
        self.world.run(2 * FIRST_BAR)
        assert_that(self.client.outage, equal_to(0))
        assert_that(len(self.events("n0", "taken")), less_than(10))

    def test_the_other_address_still_follows_the_health_check(self):
        self.add_refused_address()
        owner = self.client.server
        self.inject(f"fail-check {owner}", then=5)
        assert_that(self.client.server, is_in(NODES - {owner}))


@first_tier  # guarantees
class OutageTests(CloudCase):
    def expect_undisturbed(self):
        assert_that((self.client.server, self.client.outage), equal_to(("n0", 0)))
        assert_that([self.critical(id) for id in NODES], only_contains([]))

    def test_outage_is_one_warning(self):
        self.routed()
        self.lose_api()
        self.world.run(120)
        self.expect_undisturbed()
        self.expect_severities("warning")
        codes = [problem["code"] for problem in status(self.node("n1").parts)["troubles"]]
        assert_that(codes.count("cloud-api-failed"), equal_to(1))
        assert_that(self.peers("n1").best_state("ip", holds=True).name, is_not("FIT"))

    def test_owner_keeps_its_vip_without_the_api(self):
        self.routed()
        self.lose_api("n0")
        self.world.run(60)
        self.expect_undisturbed()

    def test_slow_api_has_no_effect(self):
        self.routed()
        self.cloud.slow.update(dict.fromkeys(NODES, 10))
        self.world.run(120)
        self.expect_undisturbed()
        assert_that(self.reports(), empty())

    def test_drain_is_refused(self):
        self.routed()
        self.lose_api()
        self.inject("drain n0", then=60)
        self.expect_undisturbed()
        reason = contains_string("cannot use the cloud's API, so this node keeps it")
        assert_that(self.drain_progress(), has_entries(state="blocked", text=reason))

    def test_drain_before_anyone_knows_costs_nothing(self):
        self.routed()
        self.fail_api()
        self.inject("drain n0", then=60)
        self.expect_undisturbed()
        self.cloud.failing.clear()
        self.world.run(2 * INTERVAL + 20)
        self.expect_severities("warning", "ok")

    def test_last_answer_stands_across_a_restart(self):
        self.routed()
        self.lose_api()
        self.inject("upgrade n0", then=60)
        self.expect_undisturbed()
        assert_that(self.problems("n0"), is_not(has_key("cloud-route-unknown")))

    def test_answer_does_not_outlast_a_restart_for_which_the_peers_have_not_waited(self):
        self.routed()
        self.lose_api()
        self.inject("upgrade n0", 30, then=10)
        self.expect_server("n0")
        assert_that(self.problems("n0"), has_key("cloud-route-unknown"))

    def test_host_that_has_the_route_gets_its_vip_back_after_a_power_failure_of_all(self):
        self.routed()
        self.fail_api()
        for id in NODES:
            self.world[id].reboot()
        for id in ("n1", "n2"):
            self.world[id].start()
        self.world.run(30)
        assert_that(self.critical("n2"), equal_to(["unserved"]))
        self.world["n0"].start()
        self.await_server("n0", 30)

    def test_known_outage_outlasts_a_stop_of_the_survivors(self):
        self.routed()
        self.lose_api()
        self.inject("reboot n0", then=60)
        for id in ("n1", "n2"):
            self.inject(f"leave {id}", 2, then=60)
            assert_that([self.critical("n1"), self.critical("n2")], only_contains(["unserved"]))
        assert_that(self.reports()[-1].served, equal_to("no"))

    def test_change_of_the_configuration_is_not_blocked(self):
        self.routed()
        self.lose_api()
        self.apply(with_system(self.file, cloud={"api": "hetzner", "timeout": 9000}))
        self.world.run(60)
        assert_that(self.node("n2").config.systems["ip"].cloud.timeout, equal_to(9))
        self.expect_undisturbed()

    def test_enable_names_the_cloud(self):
        self.routed()
        self.inject("disable ip", 3, then=-1)
        self.fail_api()
        self.world.run(8)
        progress = judge_start(self.node("n0").parts, self.node("n0").config.systems["ip"], 8)
        assert_that(progress["text"], contains_string(f"the cloud to route {VIP} to n0"))

    def test_setting_can_be_added_and_removed(self):
        self.start(described(**PROVIDER))
        without = self.file
        self.fail_api()
        self.apply(with_system(without, cloud="hetzner"))
        assert_that(self.world["n0"].eligibility_state("ip").name, equal_to("FIT"))
        self.world.run(10)
        self.world.cloud.failing.pop("n0")
        self.world.run(10)
        self.apply(without)
        self.world.run(2)
        assert_that([self.problems(id) for id in NODES], only_contains({}))
        self.apply(with_system(without, cloud="aws"))
        assert_that(self.events("n0", "unrouted"), empty())

    def test_standby_takes_the_word_of_the_owner(self):
        """Its own last read may be from just before a repair."""
        self.routed()
        self.cloud.route(VIP, "n1")
        ask(self.world, "n1", "retry")
        self.world.run(0.2)
        assert_that(self.route("n1").is_here, equal_to(False))

    def test_peer_that_finds_the_vip_on_itself_replaces_an_owner_without_the_api(self):
        self.routed(cloud=FREQUENT)
        self.fail_api("n0")
        self.world.run(8)
        self.cloud.route(VIP, "n2")
        self.await_server("n1", 3)

    def test_returned_peer_is_believed_again(self):
        self.routed()
        self.inject("reboot n0", 10, then=-3)
        self.fail_api("n1")
        self.world.run(8)
        self.expect_server("n0")
        assert_that(self.route("n1").is_here, equal_to(False))

    def test_owner_that_reboots_takes_its_vip_back(self):
        self.routed()
        self.lose_api()
        self.inject("reboot n0", 20)
        self.await_server("n0", 10)

    def test_node_without_an_answer_does_not_displace_a_holder(self):
        self.routed()
        self.inject("reboot n0", 100, then=-90)
        self.lose_api()
        self.inject("reboot n1", 10, then=10)
        self.expect_server("n1")
        self.client.outage = 0
        self.world.run(100)
        assert_that((self.client.server, self.client.outage), equal_to(("n1", 0)))

    def test_change_that_takes_the_system_from_its_owner_is_refused(self):
        self.routed()
        self.lose_api()
        file = with_servers(self.file, n0={"systems": []})
        refusal = self.assertRaises(FlipError, self.apply, file)
        assert_that(str(refusal), contains_string(f"no node could serve {VIP}"))
        self.expect_undisturbed()

    def test_pending_failover_completes(self):
        self.routed()
        self.lose_api()
        self.inject("reboot n0", then=80)
        assert_that(self.problems("n1"), has_entries(unserved="critical"))
        assert_that(self.warnings(), is_not(has_item(contains_string("Fix the service"))))
        self.cloud.failing.clear()
        self.world.run_until(lambda: self.client.server is not None, 5)

    def test_outage_between_the_assignment_and_its_confirmation(self):
        self.routed()
        self.cloud.propagation = 1
        self.inject("drain n0", then=0.5)
        self.fail_api()
        self.world.run(60)
        assert_that((self.client.server, self.client.outage), equal_to(("n1", 0)))
        assert_that(self.problems("n2"), has_entries({"cloud-route-unknown": "warning"}))

    def test_old_answer_of_a_returning_owner_does_not_count(self):
        self.routed(pair_in_cloud())
        self.fail_api("n0")
        self.inject("cut n0", 60, then=-50)
        self.expect_server("n1")
        self.fail_api()
        self.client.outage = 0
        self.world.run(110)
        assert_that((self.client.server, self.client.outage), equal_to(("n1", 0)))

    def test_owner_of_some_addresses_keeps_them(self):
        self.routed()
        self.lose_api()
        self.apply(with_data(self.file, VIP, OTHER_VIP))
        self.world.run(40)
        assert_that((self.client.server, self.client.outage), equal_to(("n0", 0)))


@first_tier  # guarantees
class RepairTests(CloudCase):
    def test_drift_is_repaired_within_the_interval(self):
        self.routed()
        self.drift()
        self.await_server("n0", INTERVAL + 2)
        self.world.run(1)
        assert_that([self.events("n0", "unrouted"), self.assigners()], only_contains(has_length(1)))

    def test_late_request_of_a_dead_owner_is_repaired(self):
        self.routed()
        self.cloud.slow["n1"] = 8
        self.inject("drain n0", then=1)
        self.inject("reboot n1")
        self.await_server("n2", 5)
        self.await_server(None, 10)
        assert_that(self.await_server("n2", INTERVAL), less_than(4))

    def test_pause_delays_the_repair(self):
        self.routed()
        self.drift()
        self.inject("pause n0", INTERVAL + 10, then=-1)
        assert_that(self.assigners(), empty())
        assert_that(self.problems("n0"), has_entries({"cloud-repair-withheld": "critical"}))
        self.await_server("n0", 3)

    def test_restart_or_change_does_not_end_the_delay(self):
        self.routed(cloud=FREQUENT)
        self.inject("pause n0")
        self.drift()
        self.inject("upgrade n0", then=10)
        self.apply(with_data(self.file, VIP, OTHER_VIP))
        self.world.run(10)
        assert_that(self.cloud.routes, equal_to({VIP: STRANGER, OTHER_VIP: "n0"}))

    def test_disabled_system_makes_no_calls(self):
        self.routed()
        self.inject("disable ip", then=5)
        self.client.calls.clear()
        self.drift()
        self.world.run(INTERVAL + 10)
        assert_that(self.client.calls, empty())
        assert_that(not any(map(has_address, self.world.machines.values())))

    def test_repeated_repairs_end(self):
        self.routed(cloud=FREQUENT)
        for _ in range(MOST_REPAIRS + 3):
            self.drift()
            self.world.run(3)
        assert_that(self.assigners(), equal_to(["n0"] * MOST_REPAIRS))
        assert_that(self.problems("n0"), has_entries({"cloud-repair-withheld": "critical"}))
        ask(self.world, "n0", "retry")
        self.await_server("n0", 2)

    def test_partitioned_pair_does_not_fight(self):
        self.routed(pair_in_cloud())
        self.inject("cut n0", then=100)
        self.expect_server("n1")
        assert_that(self.assigners(), equal_to(["n1"]))

    def test_partitioned_pair_heals(self):
        self.routed(pair_in_cloud())
        self.inject("cut n0", 50, then=-40)
        self.client.outage = 0
        self.cloud.propagation = 2
        self.world.run(80)
        assert_that((self.client.server, self.client.outage), equal_to(("n0", 0)))
        assert_that([self.problems("n0"), self.problems("n1")], only_contains({}))

    def test_half_of_a_pair_repairs_once_its_peer_is_confirmed_down(self):
        self.routed(pair_in_cloud())
        self.inject("reboot n1", then=10)
        self.drift()
        self.world.run(INTERVAL + 10)
        assert_that(self.assigners(), empty())
        assert_that(self.alarms("n0")["cloud-repair-withheld"], contains_string("no majority"))
        self.inject("confirm-down n1")
        self.await_server("n0", 2)

    def test_half_of_a_pair_repairs_once_its_peer_has_stopped(self):
        self.routed(pair_in_cloud(cloud=FREQUENT))
        self.inject("leave n1", then=3)
        self.drift()
        self.await_server("n0", 3)

    def test_majority_has_to_answer_again_and_is_asked_at_once(self):
        self.routed()
        self.world.run(0.3)  # between two routine probes
        now = self.world["n0"].clock.seconds()
        assert_that(not self.peers("n0").has_majority(now))
        self.world.run(0.02)
        assert_that(self.peers("n0").has_majority(now))

    def withheld_by_n0(self):
        self.routed()
        system = self.node("n0").parts.cloud._systems["ip"]
        self.route("n0").missed_since = 0.0
        assert_that(system.withheld(VIP), equal_to(None))
        return lambda: system.withheld(VIP)

    def test_no_repair_beside_a_second_holder(self):
        """That state lasts for only a round trip, so no fault can aim at it."""
        withheld = self.withheld_by_n0()
        self.patch(CloudPeers, "holders", lambda peers, point: ["n1"])
        assert_that(withheld(), equal_to(Withheld.SILENTLY))

    def test_no_repair_before_the_initial_sync(self):
        withheld = self.withheld_by_n0()
        self.patch(type(self.node("n0").parts.membership), "ready", False)
        assert_that(withheld(), equal_to(Withheld.SILENTLY))

    def test_reannouncement_is_followed_by_a_read(self):
        """A second owner may have come and gone unnoticed."""
        self.routed(pair_in_cloud())
        self.inject("cut n0", 8, then=-3)
        self.inject("reboot n1", 4)
        self.await_server("n0", 5)

    def test_thawed_owner_of_a_partitioned_pair_takes_over_only_once(self):
        self.routed(pair_in_cloud())
        self.inject("cut n0")
        self.inject("freeze n0", 30, then=80)
        self.expect_server("n0")
        assert_that(self.assigners(), equal_to(["n1", "n0"]))


@first_tier  # guarantees
class OldOwnerTests(CloudCase):
    def drain_slowly(self, **settings):
        self.routed(**settings)
        self.cloud.propagation = 3
        self.inject("drain n0", then=1)

    def test_drain_costs_nothing(self):
        self.drain_slowly()
        self.world.run(20)
        assert_that((self.client.server, self.client.outage), equal_to(("n1", 0)))

    def test_drain_ends_soon_after_the_switch(self):
        self.drain_slowly()
        self.await_server("n1", 5)
        seconds = self.await_drain(10)
        assert_that(seconds, all_of(greater_than(SETTLING), less_than(SETTLING + 2)))

    def test_old_owner_answers_while_the_network_may_lag_behind_the_api(self):
        self.routed()
        self.inject("drain n0")
        seconds = self.world.run_until(lambda: not has_address(self.world["n0"]), LINGER + 1)
        assert_that(seconds, close_to(LINGER, 1))

    def test_old_owner_whose_service_stops_answers_no_longer(self):
        self.drain_slowly(check=CHECK)
        self.inject("fail-check n0")
        self.world.run_until(lambda: not has_address(self.world["n0"]), 5)

    def test_stop_does_not_wait_and_costs_nothing(self):
        self.routed()
        self.cloud.propagation = 3
        self.inject("leave n0")
        assert_that(await_end(self.world, self.world["n0"], 5), less_than(1.5))
        self.world.run_until(lambda: not has_address(self.world["n0"]), LINGER + 1)
        assert_that((self.client.server, self.client.outage), equal_to(("n1", 0)))

    def test_old_owner_answers_for_a_limited_time(self):
        self.routed(cloud={"api": "hetzner", "timeout": 100_000})
        self.cloud.slow["n1"] = 90
        self.inject("drain n0")
        seconds = self.world.run_until(lambda: not has_address(self.world["n0"]), 60)
        assert_that(seconds, close_to(LINGER, 1))

    def expect_quiet_end(self, limit):
        self.world.run_until(lambda: not has_address(self.world["n0"]), limit)
        assert_that((self.client.server, self.client.outage), equal_to(("n1", 0)))
        assert_that([self.problems(id) for id in NODES], only_contains({}))

    def test_restart_of_the_old_owner_costs_nothing(self):
        self.drain_slowly()
        self.inject("upgrade n0", then=15)
        assert_that(self.problems("n0"), is_not(has_key("address-unmanaged")))
        self.expect_quiet_end(LINGER)

    def test_move_costs_nothing(self):
        self.routed()
        self.cloud.propagation = 4
        self.inject("move ip/n1", then=1)
        self.expect_quiet_end(LINGER)

    def expect_free_departure(self, settings):
        self.routed()
        self.cloud.propagation = 4
        self.apply(with_servers(self.file, n0=settings))
        self.world.run_until(lambda: not has_address(self.world["n0"]), LINGER + 5)
        assert_that((self.client.server, self.client.outage), equal_to(("n1", 0)))

    def test_owner_that_leaves_the_system_costs_nothing(self):
        self.expect_free_departure({"systems": []})

    def test_owner_that_leaves_the_cluster_costs_nothing(self):
        self.expect_free_departure(None)

    def test_owner_that_leaves_a_system_as_it_becomes_exclusive_releases_first(self):
        self.routed()
        self.apply(with_servers(with_system(self.file, exclusive=True), n0={"systems": []}))
        self.world.run_until(lambda: not has_address(self.world["n0"]), 2)

    def test_returning_owner_keeps_the_address(self):
        self.routed()
        self.cloud.propagation = 3
        self.inject("drain n0", 1, then=2 * LINGER)
        self.expect_server("n0")
        assert_that(self.client.outage, less_than(0.1))

    def test_address_goes_with_the_setting(self):
        self.drain_slowly()
        self.apply(described(**PROVIDER) | {"alert": self.file["alert"]})
        self.world.run_until(lambda: not has_address(self.world["n0"]), 1)

    def test_exclusive_system_releases_first(self):
        self.drain_slowly(exclusive=True)
        assert_that(not has_address(self.world["n0"]))

    def test_service_releases_first(self):
        self.drain_slowly(units=[DB])
        assert_that(not has_address(self.world["n0"]))

    def test_former_primary_releases_first(self):
        """Its role check may still pass when a second primary takes over."""
        self.drain_slowly(check=[ROLE], accept_unsafe=["role-without-standby"])
        handover = self.node("n0").parts.cloud._old_owner
        assert_that(not handover._may_answer(("ip", VIP)))
        self.inject("demote n0")
        self.inject("promote n1", then=3)
        assert_that(not has_address(self.world["n0"]))

    def expect_prompt_removal(self, limit=10):
        claim = partial(self.world["n0"].beliefs.claim, ("ip", VIP))
        self.world.run_until(lambda: claim() is None, limit)
        assert_that(not has_address(self.world["n0"]))

    def test_owner_without_quorum_releases_first(self):
        self.routed(on_isolation="release")
        self.inject("cut n0")
        self.expect_prompt_removal()

    def test_owner_without_a_successor_releases_first(self):
        file = in_cloud()
        for id in ("n1", "n2"):
            del file["servers"][id]["systems"]
        self.routed(file)
        self.inject("leave n0", then=2)
        assert_that(not has_address(self.world["n0"]))

    def test_address_that_is_routed_elsewhere_goes_at_once(self):
        self.routed(cloud=FREQUENT)
        self.inject("pause n0")
        self.drift()
        self.world.run(3)
        self.inject("drain n0")
        self.expect_prompt_removal()

    def test_changed_address_goes_at_once(self):
        self.routed(data=[{"id": "web", "members": [VIP, OTHER_VIP]}])
        self.apply(with_data(self.file, {"id": "web", "members": [VIP, "192.0.2.22"]}))
        assert_that(not has_address(self.world["n0"], OTHER_VIP))

    def test_owner_that_yields_for_lack_of_the_api_keeps_answering(self):
        self.routed(cloud=FREQUENT, data=[VIP, OTHER_VIP])
        self.inject("pause n0")
        self.cloud.route(OTHER_VIP, STRANGER)
        self.world.run(3)
        self.cloud.propagation = 3
        self.fail_api("n0")
        self.await_server("n1", 15)
        assert_that(self.client.outage, equal_to(0))

    def test_unhealthy_owner_releases_first(self):
        self.routed(check=CHECK)
        self.cloud.propagation = 3
        self.inject("fail-check n0")
        self.world.run_until(lambda: has_address(self.world["n1"]), 5)
        assert_that(not has_address(self.world["n0"]))


@first_tier  # guarantees
class CostTests(CloudCase):
    def test_three_idle_nodes_make_few_calls(self):
        self.routed(data=[f"192.0.2.{20 + n}" for n in range(20)])
        self.world.run(2 * INTERVAL)
        self.client.calls.clear()
        cycle = READS_PER_REHEARSAL * INTERVAL
        self.world.run(cycle)
        hourly = len(self.client.calls) * 3600 / cycle
        assert_that(hourly, all_of(greater_than(300), less_than(400)))
        assert_that(self.assigners(), empty())

    def test_node_without_the_setting_has_no_session(self):
        self.start("vip")
        assert_that(self.node().parts.cloud, equal_to(None))


class StateHookTests(CloudCase):
    """Without the setting, an operator's `on_acquire` may be all that brings the clients."""

    def drain_to_failing_hook(self):
        self.start(described(**PROVIDER, on_acquire="assign"))
        for id in ("n1", "n2"):  # so that the VIP tries both, and returns to the first
            self.world[id].faults.failing_hooks.add(("acquire", VIP))
        self.inject("drain n0", then=60)

    def test_drain_waits_for_on_acquire(self):
        self.drain_to_failing_hook()
        waiting = contains_string(f"on_acquire to succeed for {VIP} on n1")
        assert_that(self.drain_progress(), has_entries(state="moving", text=waiting))
        self.world["n1"].faults.failing_hooks.clear()
        self.await_drain(70)

    def test_report_doubts_the_service(self):
        self.drain_to_failing_hook()
        doubt = all_of(starts_with("CRITICAL"), contains_string("MAY NOT BE SERVED"))
        assert_that(self.reports()[-1].subject, doubt)
        assert_that([self.problems(id) for id in NODES], only_contains(has_key("service-doubtful")))
