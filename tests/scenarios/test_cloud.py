"""The promises about VIPs in a cloud, in the order of docs/guarantees.md."""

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
    is_not,
    less_than,
    only_contains,
    starts_with,
)

from flip.cloud.old_owner import LINGER, SETTLING
from flip.cloud.route import FIRST_BAR, INEFFECTIVE, MOST_REPAIRS
from flip.cloud.session import READS_PER_REHEARSAL
from flip.control.web.owner_metrics import _owners
from flip.monitoring.reports.status import status
from flip.simulation.faults import read
from flip.simulation.faults.cloud import STRANGER
from tests.control.requests import ask
from tests.node.reconfiguration.case import with_data, with_system
from tests.scenarios.case import CHECK
from tests.scenarios.cloud_case import (
    INTERVAL,
    NODES,
    CloudCase,
    CloudClient,
    has_address,
    in_cloud,
    pair_in_cloud,
)
from tests.scenarios.role_case import ROLE
from tests.scenarios.service_case import DB, PROVIDER, VIP, described

API_FAILED = {"cloud-api-failed": "warning"}
FREQUENT = {"api": "hetzner", "interval": 2000}
OTHER_VIP = "192.0.2.21"


class FailoverTests(CloudCase):
    def test_start_is_quiet(self):
        self.routed()
        assert_that([self.warnings(), self.reports()], equal_to([[], []]))

    def start_with(self, fault):
        file = in_cloud()
        world = self.cluster(file)
        self.client = CloudClient(world)
        read(f"{fault}@0").impose(world)
        self.begin(world, file)

    def test_start_waits_for_the_test_of_the_default_owner(self):
        self.start_with("slow-api n0:1000ms")
        assert_that(self.assigners(), equal_to(["n0"]))

    def test_start_does_not_wait_long(self):
        self.start_with("slow-api n0:14000ms")
        self.expect_server("n1")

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
        self.world.run_until(lambda: self.drain_progress()["state"] == "served", 15)
        self.expect_server("n1")
        assert_that(not has_address(self.world["n0"]))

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

    def test_last_answer_stands_across_a_restart(self):
        self.routed()
        self.lose_api()
        self.inject("upgrade n0", then=60)
        self.expect_undisturbed()
        assert_that(self.problems("n0"), is_not(has_key("cloud-route-unknown")))

    def test_change_of_the_configuration_is_not_blocked(self):
        self.routed()
        self.lose_api()
        self.apply(with_system(self.file, cloud={"api": "hetzner", "timeout": 9000}))
        self.world.run(60)
        assert_that(self.node("n2").config.systems["ip"].cloud.timeout, equal_to(9))
        self.expect_undisturbed()

    def test_owner_that_reboots_takes_its_vip_back(self):
        self.routed()
        self.lose_api()
        self.inject("reboot n0", 20)
        self.await_server("n0", 10)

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

    def test_thawed_owner_of_a_partitioned_pair_takes_over_only_once(self):
        self.routed(pair_in_cloud())
        self.inject("cut n0")
        self.inject("freeze n0", 30, then=80)
        self.expect_server("n0")
        assert_that(self.assigners(), equal_to(["n1", "n0"]))


class OldOwnerTests(CloudCase):
    def drain_slowly(self, **settings):
        self.routed(**settings)
        self.cloud.propagation = 3
        self.inject("drain n0", then=1)

    def test_drain_costs_nothing(self):
        self.drain_slowly()
        self.world.run(20)
        assert_that((self.client.server, self.client.outage), equal_to(("n1", 0)))

    def test_old_owner_lets_go_soon_after_the_switch(self):
        self.drain_slowly()
        self.await_server("n1", 5)
        seconds = self.world.run_until(lambda: not has_address(self.world["n0"]), 10)
        assert_that(seconds, all_of(greater_than(SETTLING), less_than(SETTLING + 2)))

    def test_stop_does_not_wait_and_costs_nothing(self):
        self.routed()
        self.cloud.propagation = 3
        self.inject("leave n0")
        assert_that(self.world.await_end(self.world["n0"], 5), less_than(1.5))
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
        self.expect_quiet_end(10)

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
        self.drain_slowly(check=[ROLE], accept_unsafe=["role-without-standby"])
        self.inject("demote n0")
        self.inject("promote n1", then=3)
        assert_that(not has_address(self.world["n0"]))

    def test_unhealthy_owner_releases_first(self):
        self.routed(check=CHECK)
        self.cloud.propagation = 3
        self.inject("fail-check n0")
        self.world.run_until(lambda: has_address(self.world["n1"]), 5)
        assert_that(not has_address(self.world["n0"]))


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
        self.world["n1"].failing.add(("acquire", VIP))
        self.inject("drain n0", then=60)

    def test_drain_waits_for_on_acquire(self):
        self.drain_to_failing_hook()
        waiting = contains_string(f"on_acquire to succeed for {VIP} on n1")
        assert_that(self.drain_progress(), has_entries(state="moving", text=waiting))
        self.world["n1"].failing.clear()
        self.world.run_until(lambda: self.drain_progress()["state"] == "served", 70)

    def test_report_doubts_the_service(self):
        self.drain_to_failing_hook()
        doubt = all_of(starts_with("CRITICAL"), contains_string("MAY NOT BE SERVED"))
        assert_that(self.reports()[-1].subject, doubt)
        assert_that([self.problems(id) for id in NODES], only_contains(has_key("service-doubtful")))
