"""`vip_first` in simulated clusters."""

from hamcrest import assert_that, contains_string, empty, equal_to, has_item
from twisted.internet.defer import fail

from flip.cluster.wire.claims import Phase
from flip.errors import HookFailed
from flip.monitoring.reports.status import status
from flip.simulation.distributions import Uniform
from flip.simulation.observer import WorldObserver
from flip.simulation.world import World
from tests.simulated.laws.changes import apply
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
from tests.support.marks import first_tier

MARKS = [first_tier]

PLAIN = {**UNITS, "vip_first": True}
EXPIRING = {**PLAIN, "config": {"interface": "eth0", "kernel_lease": 3000}}
LEASED = {**PLAIN, **EXCLUSIVE}
FENCED = {**PLAIN, "exclusive": True, "fence": "watchdog"}
HOOKS = {"alive": "start", "down": "stop", "hook_timeout": 60_000, "vip_first": True, **PROVIDER}
FENCED_HOOKS = {**HOOKS, "exclusive": True, "fence": "watchdog"}
START = [f"+{MOUNT}", f"+{DB}"]
STOP = [f"-{DB}", f"-{MOUNT}"]
UP = ["+VIP", *START]
PLANNED = [*STOP, "-VIP"]
UNPLANNED = ["-VIP", *STOP]


class VipFirstCase(ServiceCase):
    def agreed(self, settings, **top):
        """Start a cluster in which n0 serves the data point."""
        file = described(**settings) | top
        self.world = self.cluster(file)
        self.world.agree(file)
        self.world.start()
        self.await_owner("n0")
        self.world.run(2)
        self.steps = Steps(self.world)

    def await_owner(self, id):
        self.world.run_until(lambda: self.world[id].beliefs.claim(POINT) is Phase.HELD, 60)

    def await_failure(self, id):
        self.world.run_until(lambda: self.world[id].beliefs.has_failures("ip"), 5)

    def change(self, settings):
        file = described(**settings)
        assert_that(apply(self.world, "n2", file, force=True)["outcome"], equal_to("decided"))

    def expect(self, id, seconds, *steps):
        """Expect exactly these steps of one node, since its last expected ones."""
        self.world.run(seconds)
        own = [step for step in self.steps.seen if step.startswith(id)]
        self.steps.seen = [step for step in self.steps.seen if step not in own]
        assert_that(own, equal_to([f"{id} {step}" for step in steps]))

    def stopping(self, settings, seconds=40):
        """Let n0 begin a slow planned stop."""
        self.agreed(settings)
        self.fault(f"slow-stop n0/{DB}:{seconds}s", "drain n0")
        self.expect("n0", 1)

    def starting(self, settings, seconds=8, **top):
        """Let n1 begin a slow start."""
        self.agreed(settings, **top)
        self.fault(f"slow-start n1/{DB}:{seconds}s", "drain n0")
        if "units" not in settings:
            self.slow_hooks_under_vip("n1", seconds)
        self.expect("n1", 1, *UP[: 2 if "units" in settings else 1])

    def slow_hooks_under_vip(self, id, seconds):
        self.world.run_until(lambda: self.world[id].resources.addressed, 10)
        self.world[id].hooks.duration = Uniform(seconds, seconds)

    def lapse(self, owner):
        """Let the lease of a node run out, although it keeps its quorum."""
        for id in self.world.machines:
            self.patch(self.parts(id).lease_server, "_ignores", lambda *arguments: True)
        self.world.run_until(lambda: self.parts(owner).lease_client.permits["ip"].lapsed(VIP), 10)

    def parts(self, id):
        return self.world[id].running_node.parts


class Unarmed(WorldObserver):
    """Records the hosts on which a VIP comes or goes without an armed watchdog device."""

    def __init__(self):
        self.hosts = []

    def addressed_changed(self, machine, point, has):
        if not machine.watchdog.armed:
            self.hosts.append((machine.id, has))


class PlannedTests(VipFirstCase):
    def test_units_start_and_stop_under_the_vip(self):
        for settings in (PLAIN, LEASED):
            self.agreed(settings)
            self.fault("drain n0")
            self.expect("n0", 2, *PLANNED)
            self.expect("n1", 0, *UP)

    def test_hooks_have_the_same_order(self):
        for settings in (HOOKS, FENCED_HOOKS):
            self.agreed(settings)
            self.fault("drain n0")
            self.expect_steps(2, f"n0 -{VIP}", "n0 -VIP", "n1 +VIP", f"n1 +{VIP}")

    def test_fence_is_armed_for_as_long_as_the_vip_is_present(self):
        self.agreed(FENCED)
        self.world.observe(unarmed := Unarmed())
        self.fault("drain n0")
        self.expect("n0", 2, *PLANNED)
        self.expect("n1", 0, *UP)
        assert_that((unarmed.hosts, self.world["n0"].watchdog.armed), equal_to(([], False)))

    def test_vip_is_renewed_without_an_alarm_during_a_slow_move(self):
        for settings in (EXPIRING, FENCED):
            self.stopping(settings, 15)
            self.fault(f"slow-start n1/{DB}:15s")
            for _ in range(16):
                self.world.run(2)
                for id in ("n0", "n1"):
                    codes = [trouble["code"] for trouble in status(self.parts(id))["troubles"]]
                    assert_that([code for code in codes if code != "unserved"], empty())
            self.expect("n0", 0, *PLANNED)
            self.expect("n1", 0, *UP)

    def test_shutdown_is_planned(self):
        for settings in (PLAIN, FENCED):
            self.agreed(settings)
            self.fault(f"slow-stop n0/{DB}:8s")
            self.world["n0"].leave()
            self.expect("n0", 10, *PLANNED)

    def test_changes_are_planned(self):
        for settings in (PLAIN, LEASED, FENCED):
            for change in ({"disabled": True}, {"data": []}, {"order": ["n1"]}):
                self.agreed(settings)
                self.fault(f"slow-stop n0/{DB}:0.5s")
                self.change(settings | change)
                self.expect("n0", 3, *PLANNED)

    def test_removal_of_the_system_is_planned(self):
        for settings in (PLAIN, LEASED, FENCED):
            self.agreed(settings)
            file = described(**settings)
            file["cluster"]["system"] = {"other": {"type": "failover", "data": [], **PROVIDER}}
            for server in file["servers"].values():
                server["systems"] = ["other"]
            self.fault(f"slow-stop n0/{DB}:0.5s")
            apply(self.world, "n2", file, force=True)
            self.expect("n0", 3, *PLANNED)

    def test_claim_of_a_next_owner_that_waits_does_not_end_a_planned_stop(self):
        self.agreed(PLAIN)
        self.fault(f"slow-stop n0/{DB}:3s", "latency 20-40ms")
        apply(self.world, "n1", described(**PLAIN, order=["n1"]))
        self.world.run(1)
        self.expect_claim("n1", Phase.TAKING)
        self.expect("n0", 4, *PLANNED)

    def test_changing_the_setting_restarts_nothing_and_orders_the_next_stop(self):
        for before, after, steps in ((UNITS, PLAIN, PLANNED), (PLAIN, UNITS, UNPLANNED)):
            self.agreed(before)
            preview = apply(self.world, "n2", described(**after), dry=True)
            assert_that(preview["changes"], has_item(contains_string("at the next start")))
            self.change(after)
            self.expect_steps(3)
            self.fault("drain n0")
            self.expect("n0", 2, *steps)

    def test_graceful_restart_keeps_the_service_and_the_order(self):
        self.agreed(EXPIRING)
        self.fault("upgrade n0")
        self.expect_steps(8)
        self.fault("drain n0")
        self.expect("n0", 2, *PLANNED)

    def test_graceful_restart_of_an_exclusive_owner_is_planned(self):
        self.agreed(LEASED | {"failback": "manual"})
        self.fault("upgrade n0")
        self.await_owner("n1")
        self.expect("n0", 0, *PLANNED)


class UnplannedTests(VipFirstCase):
    def test_vip_goes_first_without_quorum(self):
        for settings in (PLAIN | {"on_isolation": "release"}, LEASED):
            self.agreed(settings)
            self.fault("cut n0")
            self.expect("n0", 10, *UNPLANNED)

    def test_vip_goes_first_after_a_failed_check(self):
        self.agreed(PLAIN | {"check": {"run": "healthy"}})
        self.fault("fail-check n0/ip")
        self.expect("n0", 10, *UNPLANNED)

    def test_lost_quorum_ends_a_planned_stop(self):
        self.stopping(PLAIN)
        self.fault("cut n0")
        self.world.run_until(lambda: not self.world["n0"].beliefs.has_quorum, 10)
        self.expect("n0", 0.1, "-VIP")

    def test_lost_quorum_ends_the_planned_stop_of_a_shutdown(self):
        self.agreed(PLAIN)
        self.fault(f"slow-stop n0/{DB}:40s")
        self.world["n0"].leave()
        self.expect("n0", 1)
        self.fault("cut n0")
        self.world.run_until(lambda: not self.world["n0"].beliefs.has_quorum, 10)
        self.expect("n0", 0.1, "-VIP")

    def test_lapsed_lease_ends_a_planned_stop_but_leaves_the_fence_armed(self):
        self.stopping(FENCED)
        # Silent voters also make it ineligible, which would have the same effect.
        self.patch(self.parts("n0").reconciler.eligibility, "is_faultless", lambda system: True)
        self.lapse("n0")
        self.expect("n0", 0.1, "-VIP")
        assert_that(self.world["n0"].watchdog.armed)
        # If it had only expired, a late grant would restore it.
        assert_that(self.parts("n0").addresses.status(*POINT), equal_to(None))

    def test_vip_goes_first_if_a_peer_has_taken_it(self):
        for start in (1, 40):  # the peer holds it, or is still starting
            self.agreed(PLAIN | {"failback": "manual", "on_isolation": "hold"})
            self.fault(f"slow-stop n0/{DB}:40s", f"slow-start n1/{DB}:{start}s", "cut n0")
            self.expect("n0", 8)
            self.fault("drain n0")
            self.lift("cut n0")
            self.expect("n0", 5, "-VIP")

    def test_vip_goes_first_if_the_service_has_failed(self):
        self.agreed(PLAIN)
        self.parts("n0").reconciler.systems["ip"].crashed(VIP, "exit status 1")
        self.world["n0"].leave()
        self.expect("n0", 2, *UNPLANNED)

    def test_taking_peer_ends_a_planned_stop_once_this_node_was_voted_down(self):
        self.agreed(PLAIN)
        self.fault(f"slow-stop n0/{DB}:9s", "latency 20-40ms")
        apply(self.world, "n1", described(**PLAIN, order=["n1"]))
        self.expect("n0", 1)
        self.parts("n0").reconciler._voted_down()
        self.expect("n0", 0.1, "-VIP")

    def test_proof_of_a_peer_ends_a_planned_stop(self):
        self.stopping(PLAIN)
        reconciler = self.parts("n0").reconciler
        reconciler.cluster_view.yielded.add(POINT)
        reconciler.reconsider()
        self.expect("n0", 0.1, "-VIP")

    def test_failed_stop_removes_the_vip_before_its_retry(self):
        for settings in (PLAIN, FENCED):
            self.agreed(settings)
            self.fault(f"fail-stop n0/{DB}", "drain n0")
            self.await_failure("n0")
            self.expect("n0", 0, "-VIP")
            assert_that(self.world["n0"].watchdog.armed, equal_to("fence" in settings))

    def test_forced_release_ends_a_planned_stop(self):
        self.cluster = lambda file: World(file, seed=1)  # the override breaks the invariants
        self.stopping(PLAIN)
        self.addCleanup(self.world.close)
        self.parts("n0").reconciler.force_release(*POINT)
        self.expect("n0", 0.001, "-VIP")

    def test_reconciler_that_stops_leaves_no_vip_under_a_hook(self):
        self.stopping(PLAIN)
        self.parts("n0").reconciler.stop()
        self.expect("n0", 0.05, "-VIP")

    def test_leftover_has_the_default_order(self):
        self.agreed(LEASED)
        self.fault(f"slow-stop n0/{DB}:0.5s")
        self.world["n0"].kill()
        self.world["n0"].processes.kill_guard()
        self.world["n0"].start()
        self.world.run(2)
        assert_that(self.steps.seen[0], equal_to("n0 -VIP"))

    def test_guard_disarms_the_fence_if_the_daemon_dies_in_a_planned_stop(self):
        self.stopping(FENCED, 2)
        self.world["n0"].kill()
        self.world.run(1.5)
        assert_that(self.world["n0"].watchdog.armed, equal_to(False))
        self.await_owner("n1")


class StartTests(VipFirstCase):
    def test_failed_start_leaves_no_vip(self):
        for settings in (PLAIN, FENCED):
            self.agreed(settings)
            self.fault(f"fail-start n1/{DB}", "drain n0")
            self.await_failure("n1")
            self.expect("n1", 0, "+VIP", f"+{MOUNT}", "-VIP")
            self.await_owner("n2")

    def test_abandoned_start_leaves_no_vip(self):
        for settings in (PLAIN, FENCED):
            self.starting(settings, 40)
            self.fault("drain n1")
            self.expect("n1", 2, *UNPLANNED)

    def test_lapsed_lease_removes_the_vip(self):
        self.starting(FENCED, 40)
        self.lapse("n1")
        self.world.run(0.1)
        assert_that(self.steps.seen, has_item("n1 -VIP"))

    def test_owner_that_returns_during_a_start_leaves_one_vip(self):
        for failback, owner in (("manual", "n1"), ("auto", "n0")):
            self.agreed(HOOKS | {"failback": failback})
            self.fault("cut n0")
            self.slow_hooks_under_vip("n1", 40)
            self.expect("n1", 4, "+VIP")
            self.lift("cut n0")
            self.world.run(5)
            hosts = [
                id for id, machine in self.world.machines.items() if machine.resources.addressed
            ]
            assert_that(hosts, equal_to([owner]))

    def test_service_waits_for_a_vip_that_another_host_has(self):
        self.agreed(PLAIN | {"config": {"interface": "eth0", "on_conflict": "wait"}})
        self.fault(f"conflict {VIP}", "drain n0")
        self.expect("n1", 4)
        self.lift(f"conflict {VIP}")
        self.expect("n1", 6, *UP)

    def test_each_instance_of_a_template_has_its_own_vip(self):
        self.agreed(PLAIN | {"units": ["sip@.service"], "data": [VIP, "192.0.2.21"]})
        self.fault(f"slow-stop n0/sip@{VIP}.service:3s", "drain n0")
        self.expect("n0", 1, "-sip@192.0.2.21.service", "-VIP")
        self.expect("n0", 3, f"-sip@{VIP}.service", "-VIP")

    def test_unit_that_was_started_by_hand_is_restarted(self):
        self.agreed(PLAIN | {"units": [DB]})
        self.fault(f"start-unit n1/{DB}")
        self.world.run(1)
        self.fault("drain n0")
        self.await_owner("n1")
        assert_that(self.steps.seen[-2:], equal_to([f"n1 -{DB}", f"n1 +{DB}"]))

    def test_stray_service_of_hooks_is_restarted(self):
        self.agreed(HOOKS)
        self.world.fault(f"start-unit n1/{VIP}")
        self.world["n1"].services.systemctl(("start", "--", VIP), lambda _: None)
        self.expect("n1", 1, f"+{VIP}")
        self.fault("drain n0")
        self.expect("n1", 2, f"-{VIP}", "+VIP", f"+{VIP}")

    def test_failure_of_a_new_hook_leaves_a_working_service_its_vip(self):
        self.agreed(HOOKS)
        self.world["n0"].faults.hanging_hooks.add(("alive", VIP))
        self.change(HOOKS | {"alive": "other", "hook_timeout": 1000})
        self.await_failure("n0")
        self.expect("n0", 0)

    def test_isolation_removes_the_vip_until_quorum_returns(self):
        for settings in (PLAIN, HOOKS):
            self.starting(settings | {"on_isolation": "hold"}, 9)
            self.fault("cut n1")
            self.expect("n1", 6, "-VIP")
            self.expect("n1", 6, f"+{DB if 'units' in settings else VIP}")
            self.lift("cut n1")
            self.await_owner("n1")

    def test_units_restart_if_the_vip_vanishes(self):
        for settings in (PLAIN, FENCED):
            self.starting(settings, 3)
            self.fault(f"vanish n1/{VIP}")
            self.await_owner("n1")
            self.expect("n1", 0, "-VIP", "+VIP", f"+{DB}", "-VIP", "+VIP", *STOP, *START)

    def test_hooks_restart_if_the_vip_vanishes(self):
        for settings in (HOOKS, FENCED_HOOKS):
            self.starting(settings, 3)
            self.fault(f"vanish n1/{VIP}")
            self.await_owner("n1")
            self.expect("n1", 0, "-VIP", "+VIP", f"+{VIP}", "-VIP", f"-{VIP}", "+VIP", f"+{VIP}")

    def test_units_restart_if_the_vip_expires(self):
        self.starting(EXPIRING, ping_timeout=8000)
        self.fault("freeze n1")
        self.expect("n1", 4.5, "-VIP")
        self.lift("freeze n1")
        self.await_owner("n1")
        self.expect("n1", 0, f"+{DB}", "+VIP", *STOP, *START)

    def test_expired_vip_does_not_return_beside_a_peer(self):
        self.starting(EXPIRING, 3)
        self.fault("freeze n1")
        self.expect("n1", 8, f"+{DB}", "-VIP")
        self.lift("freeze n1")
        self.await_owner("n1")
        self.expect("n1", 0, *STOP, *UP)

    def test_service_does_not_start_without_a_usable_vip(self):
        self.agreed(PLAIN)
        tentative = HookFailed("address: it has not passed duplicate address detection")
        self.patch(self.parts("n1").addresses.provider, "_check", lambda call: fail(tentative))
        self.fault("drain n0")
        self.await_failure("n1")
        self.expect("n1", 0, "+VIP", "-VIP")

    def test_retry_without_quorum_leaves_no_vip(self):
        self.agreed(PLAIN | {"alive_attempts": 9})
        self.fault(f"fail-start n1/{DB}", "drain n0")
        self.await_failure("n1")
        self.fault("cut n1")
        self.world.run(10)
        assert_that(self.world["n1"].resources.addressed, empty())

    def test_service_does_not_start_if_a_release_is_due_once_the_vip_is_there(self):
        self.agreed(HOOKS | {"remove_on_start": False})
        self.fault("drain n0")
        self.world.run_until(lambda: self.world["n1"].beliefs.claim(POINT), 2)
        self.world.run_until(lambda: self.world["n1"].beliefs.is_running_hook(POINT), 2)
        self.world["n1"].leave()
        self.expect("n1", 1, "+VIP", "-VIP")

    def test_vip_stays_away_while_the_stop_of_a_restart_fails(self):
        self.starting(HOOKS | {"hook_timeout": 4000}, 3)
        self.fault(f"vanish n1/{VIP}", "hang-hook n1/down")
        self.expect("n1", 9, "-VIP", "+VIP", f"+{VIP}", "-VIP")

    def test_expiry_after_the_start_restarts_nothing(self):
        self.agreed(EXPIRING, ping_timeout=8000)
        self.fault("freeze n0")
        self.expect("n0", 4.5, "-VIP")
        self.lift("freeze n0")
        self.expect("n0", 5, "+VIP")

    def test_repair_keeps_the_vip(self):
        for settings in (PLAIN, FENCED):
            self.agreed(settings | {"verify": "works"})
            self.fault(f"hang-unit n0/{DB}")
            self.expect("n0", 4, *STOP, *START)

    def test_failed_repair_leaves_no_vip(self):
        self.agreed(PLAIN)
        self.fault(f"fail-start n0/{DB}", f"crash-unit n0/{DB}")
        self.await_failure("n0")
        assert_that(self.steps.seen, has_item("n0 -VIP"))

    def test_leftover_with_its_vip_is_not_restarted(self):
        for settings in (PLAIN, HOOKS):
            self.agreed(settings)
            self.world["n0"].kill()
            self.world["n0"].start()
            self.expect_steps(5)
            self.expect_claim("n0", Phase.HELD)
