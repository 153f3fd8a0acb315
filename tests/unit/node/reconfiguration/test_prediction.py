"""The preview of particular changes, on simulated nodes.

`tests.simulated.laws` has the generated ones.
"""

import json

from hamcrest import (
    assert_that,
    contains_exactly,
    contains_string,
    empty,
    equal_to,
    has_entries,
    has_item,
    has_length,
    less_than,
    not_,
    string_contains_in_order,
)
from msgspec.structs import replace

from flip.kernel.interface import AddAddress, Address
from flip.kernel.subnets import Subnets
from flip.node.reconfiguration.assumptions import SILENT
from flip.node.reconfiguration.summary import release_lines
from flip.reconciler.local.hook_state import Activity
from flip.simulation.distributions import Uniform
from flip.simulation.faults import read
from flip.simulation.kernel import SimulatedKernel
from tests.simulated.scenarios.case import confirm, holdings, larger
from tests.simulated.steps import await_end
from tests.support import phrases
from tests.support.marks import slow
from tests.unit.node.reconfiguration.case import (
    ReconfigurationCase,
    addresses,
    renamed,
    with_data,
    with_servers,
    with_system,
)

MARKS = [slow]

ONE, TWO = "192.0.2.10", "192.0.2.11"
SIX = "fd00::10"
TYPO = {"config": {"interface": "eht0"}}
IDLE = {"systems": []}
N1_CUT_OFF = f"{phrases.SERVER_CUT_OFF} n1"
CHECK = {"tcp": "127.0.0.1:80", "interval": 200, "timeout": 100}


def adds_ipv6(change):
    return isinstance(change, AddAddress) and change.address.version == 6


class PredictionCase(ReconfigurationCase):
    def preview(self, file):
        return self.apply(file, dry=True)

    def releases(self, file):
        return [(one["datum"], one["node"], one["then"]) for one in self.preview(file)["releases"]]

    def assert_refused(self, file, reason):
        assert_that(self.refused(self.apply, file), contains_string(reason))

    def without_typo(self, file):
        world = self.running(file)
        for machine in world.machines.values():
            machine.faults.lacks.add("eht0")
        return world

    def without_ipv6(self, *ids):
        def obstacles(puts, ours):
            return {put.address: "no IPv6" for put in puts if put.address.version == 6}

        for id in ids:
            self.patch(self.node(id).parts.reload.host, "obstacles", obstacles)
            self.world[id].stack.refuses = adds_ipv6

    def without_forecast(self, *ids):
        """Make nodes answer a review without a forecast."""
        for id in ids:
            host = self.node(id).parts.consensus._host
            self.patch(
                host, "annotate", lambda one, f=host.annotate: replace(f(one), forecast=None)
            )


class PlacementTests(PredictionCase):
    def test_new_vip_that_would_release_all_others_is_refused(self):
        """One VIP on a missing interface makes every node unhealthy."""
        self.without_typo(with_system(addresses(), all_unfit="release", check=CHECK))
        added = with_data(self.file, ONE, TWO, {"id": "198.51.100.1", **TYPO})
        self.assert_refused(added, f"{phrases.UNSERVABLE} {ONE}, {TWO} (all_unfit")
        assert_that(self.releases(added), has_item((ONE, "n0", "unserved")))
        assert_that(self.preview(with_system(added, all_unfit="stay"))["refusals"], empty())

    def test_link_local_address_on_two_links_is_two_resources(self):
        """One can be exclusive, and each is removed separately."""
        self.running(with_system(addresses(), exclusive=True, data=["fe80::1"]))
        both = with_servers(self.file, n0={"systems": ["ip", "web"]})
        systems = both["cluster"]["system"]
        systems["web"] = systems["ip"] | {"exclusive": False}
        self.assert_refused(both, "a second system")
        systems["web"]["config"] = {"interface": "eth1"}
        self.assertNotIn("a second system", str(self.preview(both)["refusals"]))
        systems["ip"] = systems["ip"] | {"data": ["fe80::2"]}
        assert_that(self.releases(both), equal_to([("fe80::1", "n0", "removed")]))

    def test_node_without_a_route_is_no_target(self):
        self.patch(SimulatedKernel, "has_route", lambda kernel, *_: kernel._machine.id != "n0")
        file = addresses()
        world = self.unchecked(file)  # simulated hosts have no routes for the invariants
        world["n1"].stack.configure(Address("eth0", "192.0.2.2", 24))
        self.begin(world, file)
        moves = self.preview(with_data(self.file, ONE, TWO, "192.0.2.12"))["moves"]
        assert_that([move["target"] for move in moves], not_(has_item("n0")))

    def test_drained_node_is_no_target_even_after_a_rename(self):
        self.running()
        self.result(self.node("n0").parts.reconciler.failback.drain())
        self.world.run(2)
        for file in (with_data(self.file, "d0", "d1", "d2", "d3"), renamed(self.file)):
            targets = {one["target"] for one in self.preview(file)["moves"]}
            assert_that(targets - {"n1", "n2", None}, empty())

    def test_moving_resources_out_of_a_drained_system_causes_a_warning(self):
        """A rename keeps the drain, except on a node without a forecast."""
        file = with_servers(larger(3, 2), n0={"systems": ["ip", "web"]})
        systems = file["cluster"]["system"]
        systems["web"] = systems["ip"] | {"data": ["w"]}
        self.running(file)
        self.result(self.node("n0").parts.reconciler.failback.drain(["ip"]))
        self.world.run(2)
        merged = with_data(self.file, "d0")
        merged["cluster"]["system"]["web"]["data"] = ["w", "d1"]
        rename = json.loads(json.dumps(self.file).replace('"ip", "web"', '"new", "web"'))
        rename["cluster"]["system"]["new"] = systems["ip"]
        rename["cluster"]["system"]["ip"]["data"] = ["other"]
        warning = has_item(string_contains_in_order("n0", "drained", " ip"))
        assert_that(self.preview(rename)["doubts"], not_(warning))
        assert_that(self.preview(merged)["doubts"], warning)
        self.without_forecast("n0")
        for changed in (merged, rename):
            assert_that(self.preview(changed)["doubts"], warning)

    def test_deferred_failback_is_predicted_only_if_the_change_ends_it(self):
        world = self.running(with_system(larger(3, 3), failback="manual"))
        self.restart("n0")
        assert_that(self.releases(with_system(self.file, delay=60)), empty())
        (holder,) = (id for id, data in holdings(world).items() if "d0" in data)
        auto = with_system(self.file, failback="auto")
        assert_that(self.releases(auto), equal_to([("d0", holder, "moved")]))

    def test_new_check_is_tried_on_each_host_and_predicts_moves(self):
        world = self.running()
        world["n1"].faults.checks.fails.add("ip")
        answer = self.preview(with_system(self.file, check=CHECK))
        assert_that(answer["doubts"], has_item(string_contains_in_order("n1", "ineligible", " ip")))
        for check in (CHECK, CHECK | {"penalty": 5}):
            found = self.releases(with_system(self.file, check=check))
            assert_that(found, equal_to([("d1", "n1", "moved")]))

    def test_hanging_check_is_reported_before_the_review_times_out(self):
        world = self.running()
        world["n1"].faults.checks.hangs.add("ip")
        slow_check = with_system(self.file, check=CHECK | {"interval": 30_000, "timeout": 20_000})
        assert_that(
            self.preview(slow_check)["doubts"], has_item(contains_string("no result within 7"))
        )

    def test_timeout_penalty_decides_whether_a_hanging_check_moves_anything(self):
        self.running()["n1"].faults.checks.hangs.add("ip")
        for penalty, releases in ((0, []), (5, [("d1", "n1", "moved")])):
            file = with_system(self.file, check=CHECK | {"timeout_penalty": penalty})
            assert_that(self.releases(file), equal_to(releases))

    def test_check_that_fails_everywhere_makes_releases_uncertain(self):
        """The nodes notice one after the other, so resources may move before they stay."""
        world = self.running()
        for machine in world.machines.values():
            machine.faults.checks.fails.add("ip")
        answer = self.preview(with_system(self.file, check=CHECK))
        assert_that(answer, has_entries(refusals=has_length(1), moves=[], uncertain=["ip"]))
        assert_that([one["certain"] for one in answer["releases"]], equal_to([False] * 3))

    def test_check_that_could_strand_a_resource_on_a_broken_node_is_refused(self):
        """The node that notices the failure last acquires everything, and keeps it."""
        world = self.running(with_system(larger(3, 1), type="replicate"))
        world["n1"].faults.failing_hooks.add(("alive", "d0"))
        self.restart("n1")
        for machine in world.machines.values():
            machine.faults.checks.fails.add("ip")
        self.assert_refused(with_system(self.file, check=CHECK), f"{phrases.MAY_BE_STRANDED} n1")

    def test_check_that_could_place_a_vacancy_on_a_broken_node_is_refused(self):
        """A resource released while nodes notice the failure in turn can go to any of them."""
        world = self.running(with_system(larger(3, 1), alive_attempts=1))
        world["n1"].faults.failing_hooks.add(("alive", "d0"))
        self.apply(file := with_system(self.file, order=["n1"]))
        world.run(3)
        for machine in world.machines.values():
            machine.faults.checks.fails.add("ip")
        self.assert_refused(with_system(file, check=CHECK), f"{phrases.MAY_BE_STRANDED} n1")

    def test_demoted_replica_without_a_replacement_is_not_released(self):
        minor = CHECK | {"name": "minor", "penalty": 10}
        world = self.running(with_system(larger(2, 1), type="replicate", check=[minor]))
        world["n1"].faults.failing_hooks.add(("alive", "d0"))
        self.restart("n1")
        world["n0"].faults.checks.fails.add("ip/minor")
        world.run(3)
        answer = self.preview(with_system(self.file, delay=0))
        assert_that(answer, has_entries(refusals=[], moves=[], releases=[]))

    def test_change_that_ends_a_quarantine_makes_the_preview_uncertain(self):
        """Only an attempt shows whether the hook has been repaired."""
        world = self.running(with_system(larger(3, 1), alive_attempts=1))
        world["n1"].faults.failing_hooks.add(("alive", "d0"))
        self.apply(file := with_system(self.file, order=["n1"]))
        world.run(3)
        assert_that(self.preview(with_system(file, delay=0))["uncertain"], empty())
        answer = self.preview(with_system(file, hook_timeout=20000))
        assert_that(answer["uncertain"], equal_to(["ip"]))

    def test_failure_of_a_replaced_hook_does_not_quarantine_the_node(self):
        """An `alive` that was already running says nothing about the new configuration."""
        for change in ({"alive": "other"}, {"config": {"new": 1}}, {"hook_timeout": 20000}):
            world = self.running(with_system(larger(3, 1), alive_attempts=1))
            world["n1"].hooks.duration = Uniform(9, 9)
            world["n1"].faults.failing_hooks.add(("alive", "d0"))
            self.apply(with_system(self.file, order=["n1"]))
            self.apply(with_system(self.file, order=["n1"], **change))
            hook = self.node("n1").parts.reconciler.systems["ip"].holdings["d0"].hook
            world.run_until(lambda hook=hook: hook.activity is Activity.ALIVE, 1)
            world["n1"].hooks.duration = Uniform(1, 1)
            world.run_until(
                lambda hook=hook: hook.error is not None or hook.activity is not Activity.ALIVE, 9
            )
            world["n1"].faults.failing_hooks.clear()
            world.run(4)
            self.await_holdings(world, {"n0": set(), "n1": {"d0"}, "n2": set()}, 1)

    def test_leaving_only_a_quarantined_node_is_refused(self):
        world = self.running(with_system(larger(3, 1), alive_attempts=1))
        world["n1"].faults.failing_hooks.add(("alive", "d0"))
        self.apply(with_system(self.file, order=["n1"]))
        world.run(3)
        self.assert_refused(
            with_servers(self.file, n0=IDLE, n2=IDLE), f"n1: {phrases.ALIVE_FAILING}"
        )

    def test_leaving_only_a_drained_failing_replica_is_refused(self):
        """Its failures still count after it has stopped trying."""
        world = self.running(with_system(larger(3, 1), type="replicate"))
        world["n1"].faults.failing_hooks.add(("alive", "d0"))
        self.restart("n1")
        self.result(self.node("n1").parts.reconciler.failback.drain())
        world.run(10)
        self.assert_refused(
            with_servers(self.file, n0=IDLE, n2=IDLE), f"n1: {phrases.ALIVE_FAILING}"
        )

    def test_provider_without_cap_net_admin_is_refused(self):
        world = self.running(with_data(larger(3, 0), ONE, TWO))
        for id in world.machines:
            self.patch(
                self.node(id).parts.reload.host, "address_error", lambda: "CAP_NET_ADMIN missing"
            )
        self.assert_refused(addresses(), "CAP_NET_ADMIN missing")

    def test_group_needs_a_host_that_accepts_all_its_addresses(self):
        self.running(addresses())
        dual = with_data(self.file, [ONE, SIX], TWO)
        self.without_ipv6("n0")
        answer = self.preview(dual)
        assert_that(answer, has_entries(refusals=[], doubts=has_item(contains_string("no IPv6"))))
        assert_that(self.releases(dual), has_item((ONE, "n0", "moved")))
        self.without_ipv6("n1", "n2")
        self.assert_refused(dual, "no IPv6")
        self.assert_refused(with_system(dual, config={}), "no IPv6")

    def test_correcting_a_failing_vip_predicts_its_move_back(self):
        """A change that ends the quarantine also ends the expectation of a failure."""
        world = self.running(with_data(addresses(), ONE))
        world["n0"].stack.refuses = adds_ipv6
        self.apply(with_data(self.file, [ONE, SIX]))
        world.run(10)
        corrected = with_system(self.file, config={"interface": "eth0", "label": "x"})
        assert_that(self.releases(corrected), equal_to([(ONE, "n1", "moved")]))

    def test_replacing_the_failing_group_member_lifts_the_refusal(self):
        world = self.running(with_system(with_data(larger(3, 0), ["a", "b"]), alive_attempts=1))
        world["n1"].faults.failing_hooks.add(("alive", "b"))
        self.apply(with_system(self.file, order=["n1"]))
        world.run(3)
        alone = with_servers(self.file, n0=IDLE, n2=IDLE)
        self.assert_refused(alone, f"n1: {phrases.ALIVE_FAILING}")
        assert_that(self.preview(with_data(alone, ["a", "c"]))["refusals"], empty())

    def test_route_that_makes_a_server_unreachable_is_refused(self):
        self.running(addresses())

        def routed(route):
            return with_system(self.file, config={"interface": "eth0", "routes": [route]})

        self.assert_refused(routed("blackhole 10.0.0.0/25"), N1_CUT_OFF)
        self.assert_refused(routed("blackhole 10.0.0.0/8"), N1_CUT_OFF)
        for id, machine in self.world.machines.items():
            subnets = Subnets([Address("eth0", machine.address, 24)])
            self.patch(self.node(id).parts.reload.host, "subnets", lambda *vips, one=subnets: one)
        self.assert_refused(routed("blackhole 10.0.0.0/24"), N1_CUT_OFF)
        for length in (24, 25):
            diverted = routed(f"10.0.0.0/{length} via 10.0.0.254")
            self.assert_refused(diverted, N1_CUT_OFF)
        policy = routed("default via 10.0.0.254 table 7")
        config = policy["cluster"]["system"]["ip"]["config"]
        config["rules"] = ["from 10.0.0.0/24 table 7"]
        self.assert_refused(policy, N1_CUT_OFF)
        config["routes"].append("10.0.0.0/24 table 7")
        assert_that(self.preview(policy)["refusals"], empty())
        for route in (
            "unreachable 10.0.0.0/24 metric 5000",
            "10.0.0.0/24",
            "10.0.0.0/8 via 10.0.0.254",
            "blackhole 10.0.0.0/8",
            "blackhole 10.0.1.0/24",
            "blackhole default",
            "blackhole 10.0.0.0/25 table 7",
        ):
            assert_that(self.apply(routed(route), dry=True)["refusals"], empty(), route)

    def test_rule_that_makes_a_server_unreachable_is_refused(self):
        self.running(addresses())
        table, out = "to 10.0.0.0/24 table 7", "10.0.0.0/24 table 7"
        for discards, rules, routes in (
            (True, ["to 10.0.0.0/24 prohibit"], []),
            (True, ["from 10.0.0.1 blackhole"], []),
            (True, [table], ["blackhole default table 7"]),
            (True, ["to 10.0.0.0/24 table 8", table], ["blackhole default table 7"]),
            (False, [table], ["blackhole default table 7", out]),
            (False, ["to 10.0.0.0/24 table main priority 5", "to 10.0.0.0/8 prohibit"], []),
            (False, ["to 10.0.0.0/24 prohibit priority 40000"], []),
            (False, [f"from {ONE} prohibit", "fwmark 1 prohibit", "iif eth1 prohibit"], []),
            (False, ["oif eth1 prohibit", "to fd00::/8 prohibit"], []),
        ):
            config = {"interface": "eth0", "rules": rules, "routes": routes}
            refusals = self.preview(with_system(self.file, config=config))["refusals"]
            found = any(N1_CUT_OFF in one for one in refusals)
            assert_that((found, bool(refusals)), equal_to((discards, discards)), str(rules))

    def test_server_address_as_a_new_vip_is_refused(self):
        self.running(addresses())
        taken = with_data(self.file, ONE, [TWO, self.file["servers"]["n1"]["ip"] + "/32"])
        self.assert_refused(taken, f"{phrases.SERVER_ADDRESS} n1")
        self.assert_refused(
            with_servers(self.file, n3={"ip": ONE, "port": 2200, "systems": []}),
            f"{phrases.SERVER_ADDRESS} n3",
        )

    def test_existing_outage_does_not_block_a_change(self):
        world = self.running(addresses())
        for machine in world.machines.values():
            machine.stack.set_link("eth0", up=False)
        world.run(2)
        assert_that(self.preview(renamed(self.file))["refusals"], empty())

    def test_new_system_with_the_same_data_names_releases_nothing(self):
        self.running()
        file = with_servers(self.file, n3={"ip": "10.0.0.4", "port": 2200, "systems": ["web"]})
        file["cluster"]["system"]["web"] = file["cluster"]["system"]["ip"]
        assert_that(self.preview(file), has_entries(refusals=[], releases=[]))

    def test_quorum_is_checked_as_it_will_be_after_a_removal(self):
        world = self.running(with_system(larger(4, 2), on_isolation="release"))
        world["n1"].reboot()
        world.run(5)
        self.assert_refused(with_servers(self.file, n2=None) | {"quorum": 3}, "would be no quorum")

    def test_node_that_lacks_a_program_is_no_target(self):
        world = self.running(with_system(larger(3, 3), verify="look"))
        world["n2"].faults.lacks.add("look")
        self.restart("n2")
        assert_that(self.preview(with_system(self.file, delay=60))["moves"], empty())

    def test_making_a_system_exclusive_needs_down_nodes_confirmed(self):
        """A node that seems down may be isolated and still serving."""
        world = self.running()
        world["n2"].reboot()
        world.run(5)
        exclusive = renamed(with_system(self.file, exclusive=True))
        self.assert_refused(exclusive, "confirm-down n2")
        confirm(world, "n0", "n2")
        assert_that(self.preview(exclusive)["refusals"], empty())

    def test_rename_warns_of_the_wait_for_a_down_nodes_lease(self):
        world = self.running(with_system(larger(3, 3), exclusive=True))
        world["n2"].reboot()
        world.run(15)
        warning = string_contains_in_order("unserved", " 6 s")
        assert_that(self.preview(renamed(self.file))["doubts"], has_item(warning))

    def test_failing_replica_made_sole_owner_yields_without_backoff(self):
        world = self.running(with_system(larger(3, 1), type="replicate", alive_attempts=1))
        world["n0"].faults.failing_hooks.add(("alive", "d0"))
        self.restart("n0")
        world.run(12)
        self.apply(with_system(self.file, type="failover"))
        self.await_holdings(world, {"n0": set(), "n1": {"d0"}, "n2": set()}, 2)


class ReleaseTests(PredictionCase):
    def test_hook_releases_an_address_that_the_provider_never_had(self):
        """The provider leaves an address in place unless it has added or adopted it."""
        hooked = with_system(with_data(larger(3, 0), ONE), config={"interface": "eth0"})
        provided = with_system(with_data(addresses(), ONE), order=["n1"])
        for crashed in (False, True):
            world = self.running(hooked)
            if crashed:
                world["n0"].kill()
                world.run(5)
            self.apply(provided, "n1")
            if crashed:
                world["n0"].file = provided
                world.start("n0")
            self.await_holdings(world, {"n0": set(), "n1": {ONE}, "n2": set()}, 10)

    def test_switching_from_custom_hooks_to_the_provider_causes_a_warning(self):
        hooked = with_system(with_data(larger(3, 0), ONE), config={"interface": "eth0"})
        warning = has_item(contains_string("the down hook will not run"))
        for hooks, expected in (({}, not_(warning)), ({"alive": "own", "down": "own"}, warning)):
            self.running(with_system(hooked, **hooks))
            assert_that(self.preview(with_data(addresses(), ONE))["doubts"], expected)

    def test_release_and_reacquisition_on_the_same_node_is_listed(self):
        self.running(addresses())
        both = [(ONE, "n0", "reacquired"), (TWO, "n1", "reacquired")]
        for _ in range(2):
            for file in (
                with_system(self.file, config={"interface": "eth1"}),
                with_system(self.file, exclusive=True),
                renamed(self.file),
            ):
                assert_that(self.releases(file), equal_to(both))
            assert_that(
                self.releases(with_data(self.file, ONE)), equal_to([(TWO, "n1", "removed")])
            )
            self.without_forecast("n0", "n1")

    def test_deleted_down_hook_of_an_exclusive_system_causes_a_warning(self):
        """The provider cannot release in its place."""
        world = self.running(with_system(with_data(larger(3, 0), ONE), exclusive=True))
        provided = with_system(with_data(addresses(), ONE), exclusive=True)
        warning = has_item(contains_string(f"{phrases.DOWN_FAILING} on n0"))
        assert_that(self.preview(provided)["doubts"], not_(warning))
        world["n0"].faults.lacks.add(self.file["cluster"]["system"]["ip"]["down"])
        assert_that(self.preview(provided)["doubts"], warning)

    def test_failing_down_hook_causes_a_warning_only_if_it_must_run(self):
        world = self.running(with_system(larger(3, 2), type="failover"))
        world["n0"].faults.failing_hooks.add(("down", "d1"))
        changed = with_system(with_data(self.file, "d0"), config={"x": 1})
        assert_that(self.preview(changed)["doubts"], empty())
        self.apply(with_data(self.file, "d0"))
        warning = string_contains_in_order(phrases.DOWN_FAILING, "n0", "d0")
        assert_that(self.preview(changed)["doubts"], has_item(warning))
        assert_that(self.preview(with_data(self.file, "d0", "d2"))["doubts"], empty())

    def test_detecting_a_different_interface_releases_the_addresses(self):
        self.running(with_system(addresses(), config={"interface": "eth1"}))
        assert_that(self.releases(with_system(self.file, config={})), has_length(2))

    def test_reload_reports_the_releases(self):
        self.running(with_data(larger(3, 0), ["a", "b"]))
        report = self.reload("n0", with_system(self.file, config={"x": 1}))
        release = {"system": "ip", "node": "n0", "then": "reacquired", "certain": True}
        (line,) = release_lines([release | {"members": ["a", "b"]}])
        assert_that(report, contains_string(line))

    def test_release_line_names_every_resource(self):
        release = {"system": "ip", "node": "a", "then": "moved", "certain": False}
        lines = release_lines(release | {"members": [f"d{n}"]} for n in range(9))
        names = ", ".join(f"d{n}" for n in range(9))
        expected = f"ip: possibly released on a, then served elsewhere: {names}"
        assert_that(lines, contains_exactly(expected))


class UnresponsiveNodeTests(PredictionCase):
    def restarting(self, id, seconds):
        """Begin a graceful restart that takes this long."""
        now = self.world.now
        read(f"upgrade {id}@{now}-{now + seconds}").impose(self.world)
        await_end(self.world, self.world[id], 5)

    def block(self, id):
        """Make a node's consensus requests fail, although it gossips."""
        self.node(id).parts.membership.sync.answers = None

    def test_change_that_only_an_unresponsive_node_could_serve_is_refused(self):
        self.without_typo(addresses())
        self.block("n2")
        self.assert_refused(with_system(self.file, **TYPO), f"n2: {SILENT}")

    def test_unresponsive_node_is_relied_on_only_for_unchanged_systems(self):
        self.running(with_servers(larger(3, 3), n0=IDLE, n1=IDLE))
        self.block("n2")
        answer = self.preview(self.file | {"ping_timeout": 1400})
        assert_that(answer, has_entries(releases=[]))
        (only,) = answer["refusals"]
        self.assertIn("no answer over TCP from n2", only)
        self.assert_refused(with_system(self.file, alive="other"), f"n2: {SILENT}")

    def test_review_waits_only_until_the_sole_server_has_restarted(self):
        world = self.running(with_servers(larger(3, 3), n0=IDLE, n1=IDLE))
        self.restarting("n2", 4)
        began = world.now
        answer = self.apply(with_data(self.file, "d0", "d1", "d2", "d3"))
        assert_that(answer, has_entries(outcome="decided", releases=[]))
        assert_that(world.now - began, less_than(8))

    def test_review_after_a_peer_died_sees_the_completed_failover(self):
        world = self.running()
        world["n2"].kill()
        answer = self.preview(with_system(self.file, delay=60))
        assert_that(answer, has_entries(refusals=[], releases=[], uncertain=[]))


class HookTimeoutTests(PredictionCase):
    def slow(self, file, seconds=2.0):
        world = self.cluster(file)
        for machine in world.machines.values():
            machine.hooks.duration = Uniform(seconds, seconds)
        self.begin(world, file)
        return world

    def test_exclusive_default_timeout_below_the_hooks_run_time_is_refused(self):
        """The default falls to 1 s, of which the grace period takes a part."""
        self.slow(larger(3, 3), 0.9)
        exclusive = with_system(self.file, exclusive=True)
        self.assert_refused(exclusive, f"{phrases.too_slow('alive')} 0.9 s")
        self.assert_refused(renamed(exclusive), f"{phrases.too_slow('alive')} 0.9 s")
        assert_that(self.preview(with_system(exclusive, hook_timeout=3000))["refusals"], empty())

    def test_lower_timeout_for_an_unmeasured_hook_causes_a_warning(self):
        self.running()
        answer = self.preview(with_system(self.file, exclusive=True, alive="other"))
        assert_that(answer["doubts"], has_item(contains_string("falls from 10000 to 1000 ms")))

    def test_too_low_timeout_is_refused_only_if_the_hook_must_run(self):
        self.slow(larger(3, 3))
        lower = with_system(self.file, hook_timeout=1000)
        answer = self.preview(lower)
        assert_that(answer, has_entries(refusals=[], doubts=has_item(contains_string("took 2.0"))))
        self.assert_refused(with_servers(lower, n0=IDLE), "took 2.0 s")
        self.assert_refused(
            with_system(lower, order=["n1"], alive="quick"), phrases.too_slow("down")
        )

    def test_node_that_has_not_run_the_hook_is_judged_by_its_peers(self):
        self.slow(with_servers(larger(3, 3), n1=IDLE, n2=IDLE))
        moved = with_servers(self.file, n0=IDLE, n1={"systems": ["ip"]})
        self.assert_refused(
            with_system(moved, hook_timeout=1000), f"n1: {phrases.too_slow('alive')}"
        )

    def test_group_too_large_for_its_shared_timeout_is_refused(self):
        self.slow(with_system(larger(3, 3), hook_timeout=5000))
        assert_that(self.preview(with_data(self.file, ["d0", "d1"], "d2"))["refusals"], empty())
        self.assert_refused(with_data(self.file, ["d0", "d1", "d2"]), "took 6.0 s")

    def test_down_hook_keeps_the_timeout_from_the_time_of_acquisition(self):
        world = self.slow(larger(3, 3))
        self.apply(with_data(with_system(self.file, hook_timeout=1000), "d0", "d1"))
        world.run(3)
        assert_that(self.served(), equal_to(["d0", "d1"]))
