"""Services in simulated clusters: units, and hooks beside the provider."""

import copy
from functools import partial
from itertools import product

from hamcrest import assert_that, contains_string, equal_to, greater_than, is_in
from twisted.internet.defer import fail

from flip.addresses import dispatcher
from flip.cluster.wire.claims import Phase
from flip.cluster.wire.eligibility import EligibilityState
from flip.errors import HookFailed
from flip.monitoring.reports.status import status
from flip.process.programs import services
from flip.simulation import hooks
from flip.simulation.distributions import Uniform
from flip.simulation.method import Method
from flip.simulation.world import World
from tests.simulated.laws.changes import apply
from tests.simulated.oracles.invariants import Invariants
from tests.simulated.scenarios.service_case import (
    DB,
    EXCLUSIVE,
    MOUNT,
    POINT,
    PROVIDER,
    UNITS,
    VIP,
    ServiceCase,
    Steps,
    described,
)
from tests.support.marks import quick
from tests.support.samples import sampled

HOOKS = {"alive": "start", "down": "stop", **PROVIDER}
UP = [f"+{MOUNT}", f"+{DB}", "+VIP"]
DOWN = ["-VIP", f"-{DB}", f"-{MOUNT}"]


def on(id, steps):
    return [f"{id} {step}" for step in steps]


@quick
class OrderTests(ServiceCase):
    def test_units_start_in_order_before_the_vip_and_stop_in_reverse(self):
        for settings in ({}, EXCLUSIVE):
            self.start(**UNITS, **settings)
            self.expect_steps(0, *on("n0", UP))
            self.fault("drain n0")
            self.expect_steps(2, *on("n0", DOWN), *on("n1", UP))

    def test_hooks_beside_the_provider_have_the_same_order(self):
        self.running(**HOOKS)
        self.fault("drain n0")
        self.expect_steps(2, "n0 -VIP", f"n0 -{VIP}", f"n1 +{VIP}", "n1 +VIP")

    def test_release_ends_at_a_unit_that_does_not_stop_and_keeps_the_claim(self):
        self.running(**UNITS)
        self.fault(f"fail-stop n0/{DB}", "drain n0")
        self.expect_steps(12, "n0 -VIP")
        self.expect_claim("n0", Phase.RELEASING)
        self.lift(f"fail-stop n0/{DB}")
        self.expect_steps(8, *on("n0", DOWN[1:]), *on("n1", UP))

    def test_failed_release_is_an_outage_but_a_slow_one_is_not(self):
        """The VIP, or the last unit, is already gone."""
        cases = (
            (UNITS, f"fail-stop n0/{DB}", [VIP]),
            ({"units": [DB], **PROVIDER}, f"fail-stop n0/{DB}", [VIP]),
            ({"units": [MOUNT, DB]}, f"fail-stop n0/{MOUNT}", [VIP]),
            (UNITS, f"slow-stop n0/{DB}:20s", []),
        )
        for settings, fault, unserved in cases:
            self.running(**settings)
            self.fault(fault, "drain n0")
            self.world.run(5)
            nodes = (one.running_node for one in self.world.machines.values())
            found = [status(node.parts)["data"]["ip"]["unserved"] for node in nodes]
            assert_that(found, equal_to([unserved] * 3), fault)

    def test_service_is_not_stopped_under_a_vip_that_remains(self):
        self.running(**UNITS)
        self.fault("fail-hook n0/down", "drain n0")
        self.expect_steps(3)

    def test_claim_is_kept_for_a_service_that_neither_starts_nor_stops(self):
        self.patch(hooks, "HookFailed", partial(HookFailed, killed=False))
        self.start("fail-hook n0/alive", "fail-hook n0/down", **HOOKS)
        self.world.run(20)
        self.expect_claim("n0", Phase.RELEASING)

    def test_units_need_no_provider_and_a_template_runs_for_each_data_point(self):
        self.start(type="shard", data=["a", "b/c"], units=["job@.timer"])
        assert_that(sorted(self.steps.seen), equal_to(["n0 +job@a.timer", "n1 +job@b-c.timer"]))

    def test_removed_vip_is_restored_without_touching_the_units(self):
        self.running(**UNITS)
        self.fault("vanish n0")
        self.expect_steps(3, "n0 -VIP", "n0 +VIP")

    def test_repair_is_not_repeated_if_only_the_vip_has_failed(self):
        """The provider's error may have any wording."""
        self.running(**HOOKS, alive_attempts=100)
        started = []

        def run_with_service(call, run_program, run_provider):
            def start(call):
                started.append(call.event)
                return run_program(call)

            return services.run_with_service(call, start, lambda _: fail(HookFailed("no")))

        self.patch(dispatcher, "run_with_service", run_with_service)
        self.world["n0"].node.parts.reconciler.systems["ip"].crashed(VIP, "crashed")
        self.world.run(2)
        assert_that(self.world["n0"].beliefs.holding(POINT).hook.failure_count, greater_than(1))
        assert_that(started, equal_to(["alive"]))


class TimingTests(ServiceCase):
    def test_start_may_take_far_longer_than_hook_timeout(self):
        for settings in ({"hook_timeout": 1000}, EXCLUSIVE):
            self.start(f"slow-start n0/{DB}:25s", **UNITS, **settings)
            self.expect_steps(25, *on("n0", UP))

    def test_planned_handover_waits_for_a_slow_stop(self):
        self.running(**UNITS, **EXCLUSIVE)
        self.fault(f"slow-stop n0/{DB}:20s", "drain n0")
        self.expect_steps(19, "n0 -VIP")
        self.expect_steps(3, *on("n0", DOWN[1:]), *on("n1", UP))

    def test_vip_is_renewed_in_time_when_most_of_the_lease_is_reserved_for_the_stop(self):
        for settings in ({"fence": "watchdog"}, {"hook_timeout": 4800}):
            self.running(**UNITS, exclusive=True, lease=7600, **settings)
            assert_that(self.world["n0"].resources.whole(POINT), equal_to(True))
            self.expect_steps(10)

    def test_isolated_node_abandons_a_slow_start(self):
        self.start(f"slow-start n0/{DB}:20s", **UNITS, on_isolation="release")
        self.steps.seen.clear()
        self.fault("cut n0")
        self.world.run(20)
        steps = [step for step in self.steps.seen if step.startswith("n0")]
        assert_that(steps, equal_to(on("n0", DOWN[1:])))
        assert_that(self.world["n0"].beliefs.has_failures("ip"), equal_to(False))

    def test_release_does_not_wait_for_a_start_that_hangs(self):
        for settings, fault in product(({}, EXCLUSIVE), ("drain n0", "leave n0")):
            self.start(f"slow-start n0/{DB}:900s", **UNITS, **settings)
            self.steps.seen.clear()
            waiting = status(self.world["n0"].running_node.parts)["systems"]["ip"]["waiting"]
            assert_that(waiting[VIP], contains_string("starting its units"))
            self.fault(fault)
            self.expect_steps(3, *on("n0", DOWN[1:]), *on("n1", UP))

    def test_start_is_not_abandoned_for_a_node_that_is_only_joining(self):
        for settings, fault in ({}, "leave"), (EXCLUSIVE, "reboot"), (EXCLUSIVE, "upgrade"):
            self.running(**UNITS, **settings, failback="manual", delay=0)
            self.fault(f"slow-start n1/{DB}:20s", f"{fault} n0", "latency 20ms")
            self.world.run(15)
            if self.world["n0"].node is None:
                self.world.start("n0")
            self.world.run(25)
            assert_that([one for one in self.steps.seen if "n1" in one], equal_to(on("n1", UP)))

    def test_release_does_not_wait_for_a_repair_that_hangs(self):
        for settings in ({}, EXCLUSIVE):
            self.running(**UNITS, **settings)
            self.fault(f"slow-start n0/{DB}:900s", f"crash-unit n0/{DB}")
            self.expect_steps(3)
            self.fault("drain n0")
            self.expect_steps(2, *on("n0", DOWN), *on("n1", UP))
            assert_that(self.world["n0"].beliefs.has_failures("ip"), equal_to(False))

    def test_start_goes_on_while_the_daemon_restarts(self):
        self.start(f"slow-start n0/{DB}:6s", **UNITS)
        self.fault("restart n0")
        self.expect_steps(6, *on("n0", UP))

    def test_vip_of_a_fenced_system_outlasts_a_short_outage_of_the_voters(self):
        self.running(**UNITS, exclusive=True, fence="watchdog")
        self.world.run(5)
        self.steps.seen.clear()
        for _ in range(6):  # at different moments between two renewals
            self.fault("cut n0")
            self.expect_steps(1.1)
            self.lift("cut n0")
            self.expect_steps(3.4)

    def test_guard_stops_the_units_of_a_dead_or_frozen_daemon(self):
        for fault in ("kill n0", "freeze n0"):
            self.running(**UNITS, **EXCLUSIVE)
            self.fault(fault)
            self.world.run(10)
            assert_that(self.steps.seen[3:], equal_to(on("n1", UP)))


class WatchingTests(ServiceCase):
    def test_failed_unit_is_restarted_and_then_fails_over(self):
        self.running(**UNITS)
        for _ in range(2):
            self.fault(f"crash-unit n0/{DB}")
            self.expect_steps(4, f"n0 +{DB}")
        self.fault(f"crash-unit n0/{DB}")
        self.world.run(4)
        assert_that(self.steps.seen[-3:], equal_to(on("n1", UP)))
        assert_that(self.world["n0"].eligibility_state("ip"), equal_to(EligibilityState.FAILING))

    def test_event_blames_the_unit_and_not_the_vip(self):
        self.running(**UNITS)
        self.fault(f"crash-unit n0/{DB}")
        self.world.run(4)
        (drift,) = (one for one in self.world["n0"].node.journal.events(100) if one.kind == "drift")
        assert_that(drift.text, contains_string(f"the service of {VIP} has failed"))
        assert_that(drift.text, contains_string(DB))

    def test_service_stays_while_systemd_refuses_or_ignores_queries(self):
        def refuse(arguments, reply, *_):
            reply((1, "Failed to connect to bus"))

        def kill(arguments, reply, *_):  # as the timeout of a verification does
            for end in list(self.world["n0"].hooks.running):
                end(False)

        for systemctl in (refuse, kill):
            self.running(**UNITS)
            self.patch(self.world["n0"].services, "systemctl", systemctl)
            self.expect_steps(8)

    def test_unit_that_cannot_be_restarted_fails_over(self):
        self.running(**UNITS, **EXCLUSIVE)
        self.fault(f"fail-start n0/{DB}", f"crash-unit n0/{DB}")
        self.expect_steps(10, "n0 -VIP", f"n0 -{MOUNT}", *on("n1", UP))

    def test_later_units_are_stopped_before_an_earlier_one_is_restarted(self):
        self.running(**UNITS)
        self.fault(f"crash-unit n0/{MOUNT}")
        self.expect_steps(3, f"n0 -{DB}", *on("n0", UP[:2]))

    def test_verify_check_restarts_a_hung_service_after_fall_failures(self):
        self.running(**UNITS, verify={"tcp": "127.0.0.1:5432", "interval": 1000, "fall": 3})
        self.fault(f"hang-unit n0/{DB}")
        self.expect_steps(1.9)
        self.expect_steps(2, *on("n0", DOWN[1:]), *on("n0", UP[:2]))

    def test_restart_is_not_repeated_because_the_vip_fails(self):
        # The fault also refuses renewals, so a leased VIP would expire.
        system = UNITS | {"config": {"interface": "eth0", "kernel_lease": False}}
        self.running(**system, verify={"tcp": "127.0.0.1:5432", "fall": 1}, alive_attempts=9)
        self.fault(f"hang-unit n0/{DB}", "fail-hook n0/alive")
        self.expect_steps(5, *on("n0", DOWN[1:]), *on("n0", UP[:2]))

    def test_verify_check_runs_alive_again_for_hooks(self):
        self.running(**HOOKS, verify={"http": "http://127.0.0.1/", "fall": 1})
        self.fault("hang-unit n0")
        self.expect_steps(5, f"n0 +{VIP}")

    def test_stray_unit_is_stopped_at_once_only_at_startup(self):
        self.start(f"start-unit n1/{DB}", **UNITS)
        assert_that(f"n1 -{DB}", is_in(self.steps.seen))
        self.steps.seen.clear()
        self.fault(f"start-unit n1/{DB}")
        self.expect_steps(5, f"n1 +{DB}")

    def test_graceful_restart_leaves_the_service_alone(self):
        self.running(**UNITS)
        node = self.world["n0"].node
        self.fault("upgrade n0")
        self.expect_steps(5)
        assert self.world["n0"].node not in (None, node)

    def test_graceful_restart_does_not_run_the_alive_hook_of_a_service(self):
        self.running(**HOOKS)
        started = []
        self.world.observers.hook_started.append(lambda _, call: started.append(call.hook.name))
        self.fault("upgrade n0")
        self.expect_steps(5)
        assert_that(started, equal_to(["address"]))


def renamed(description):
    systems = description["cluster"]["system"]
    systems["new"] = systems.pop("ip")
    for server in description["servers"].values():
        server["systems"] = ["new"]


def edited(**settings):
    return lambda description: next(iter(description["cluster"]["system"].values())).update(
        settings
    )


SHORTER, READDRESSED = edited(units=[MOUNT]), edited(data=["192.0.2.21"])
EDITS = (
    (renamed, SHORTER),
    (READDRESSED, SHORTER),
    (renamed,),
    (READDRESSED,),
    (SHORTER,),
    (edited(units=[DB, MOUNT, "pool.service"]),),
)
CHANGES = list(product((Method.APPLY, Method.RESTART), EDITS, ({}, EXCLUSIVE), ("n0", "n1")))


class ReviewTests(ServiceCase):
    def agreed(self, description, *faults):
        self.world = self.cluster(description)
        self.world.agree(description)
        self.fault(*faults)
        self.world.start()
        self.world.run(8)

    def failing(self):
        states = {id: one.eligibility_state("ip") for id, one in self.world.machines.items()}
        return [id for id, state in states.items() if state is EligibilityState.FAILING]

    def preview(self, description, part):
        return " ".join(apply(self.world, "n2", description, dry=True)[part])

    def test_hook_timeout_limits_hooks_beside_the_provider_but_not_units(self):
        for service, doubted in ((HOOKS, True), (UNITS, False)):
            self.world = world = self.cluster(described(**service))
            world.agree(described(**service))
            for machine in world.machines.values():
                machine.hooks.duration = Uniform(1, 1)
            world.start()
            world.run(5)
            doubts = self.preview(described(**service, hook_timeout=200), "doubts")
            assert_that("would be killed" in doubts, equal_to(doubted), doubts)

    def test_unit_that_no_node_could_serve_under_its_new_name_is_an_outage(self):
        self.agreed(described(units=[DB], data=["old"]))
        for machine in self.world.machines.values():
            machine.faults.checks.fails.add("ip")
        unfit = {"check": {"tcp": "127.0.0.1:80"}, "all_unfit": "release"}
        refusals = self.preview(described(units=[DB], data=["new"], **unfit), "refusals")
        assert_that(refusals, contains_string("no node could serve new"))

    def test_new_verify_check_ends_only_the_quarantine_that_it_may_have_caused(self):
        before, after = (
            described(**UNITS, verify={"tcp": f"127.0.0.1:{port}", "fall": 1, "interval": 2000})
            for port in (1, 5432)
        )
        self.agreed(before)
        for _ in range(3):
            self.fault("hang-unit n0", "fail-start n1")
            self.world.run(2)
        self.world.run(4)
        assert_that(self.failing(), equal_to(["n0", "n1"]))
        apply(self.world, "n2", after)
        self.world.run(1)
        assert_that(self.failing(), equal_to(["n1"]))


class ChangeTests(ServiceCase):
    """The invariants judge the order and the exclusivity of the units."""

    @sampled([*CHANGES[::3], *CHANGES[1:8], CHANGES[17]], [CHANGES[n] for n in (0, 2, 5, 7, 17)])
    def test_slow_release_precedes_the_acquisition_under_the_new_settings(self, changes):
        for change in changes:
            self.change(*change)

    def test_node_that_lost_its_disk_waits_for_the_former_data_point(self):
        before, after = described(**UNITS), described(**UNITS, order=["n1"])
        READDRESSED(after)
        self.world = world = self.cluster(before)
        world.agree(before)
        world.start()
        world.run(3)
        self.steps = Steps(world)
        self.fault(f"slow-stop n0/{DB}:8s")
        apply(world, "n2", after)
        world.agree(after)
        self.fault("restart-empty n1")
        self.expect_steps(12, *on("n0", DOWN), *on("n1", UP))

    def change(self, method, edits, settings, owner):
        before = described(**UNITS, **settings)
        after = copy.deepcopy(before)
        for edit in (*edits, edited(order=[owner])):
            edit(after)
        self.world = world = World(before, 1, {"after": after})
        self.addCleanup(world.close)
        Invariants(world)
        world.agree(before)
        world.start()
        world.run_until(lambda: POINT in world["n0"].resources.addressed, 15)
        self.fault(f"slow-stop n0/{DB}:0.9s")
        world.change(method, "after")
        ((name, system),) = after["cluster"]["system"].items()
        point = name, system["data"][0]
        world.run(1.5)
        world.run_until(lambda: not world.changing and world[owner].resources.whole(point), 60)
        world.run(2)
        running = {
            (id, unit.name)
            for id, machine in world.machines.items()
            for unit in machine.services.units.values()
            if unit.runs
        }
        assert_that(running, equal_to({(owner, unit) for unit in system["units"]}))
