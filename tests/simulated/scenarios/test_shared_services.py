"""Changes of the VIPs of a system whose hooks control one service for all of them."""

from hamcrest import assert_that, contains_inanyorder, empty, equal_to, has_item, is_not

from flip.cluster.wire.claims import Phase
from flip.simulation.distributions import Uniform
from flip.simulation.observer import WorldObserver
from flip.simulation.services import UnitState
from tests.simulated.laws.changes import apply
from tests.simulated.scenarios.case import kinds
from tests.simulated.scenarios.service_case import DB, PROVIDER, ServiceCase, described
from tests.support.marks import first_tier
from tests.unit.node.reconfiguration.case import renamed

MARKS = [first_tier]

A, B, C, D = (f"192.0.2.{number}" for number in range(30, 34))
HOOKS = {"alive": "start", "down": "stop", "hook_timeout": 3000, **PROVIDER}
VARIANTS = (
    {},
    {"type": "replicate"},
    {"vip_first": True},
    {"verify": "probe", "check_interval": 1000},
    {"exclusive": True, "hook_timeout": 1000},
    {"exclusive": True, "fence": "watchdog", "vip_first": True},
)


class SharedService(WorldObserver):
    """One service on n0, which each `alive` starts at once, and each `down` stops as it ends."""

    def __init__(self, world):
        self.runs = False
        self.calls = []
        world.observe(self)

    def hook_started(self, machine, call):
        if machine.id == "n0" and call.event == "alive" and not call.hook.provided:
            self.runs = True
            self.calls.append(f"start {call.datum}")

    def hook_ended(self, machine, call, good):
        if machine.id == "n0" and call.event == "down" and not call.hook.provided:
            self.runs = False
            self.calls.append(f"stop {call.datum}" if good else f"failed {call.datum}")


class SharedServiceCase(ServiceCase):
    def begin(self, *data, **settings):
        """Start a cluster in which n0 serves the data points."""
        self.settings = HOOKS | settings
        self.launch(self.file(*data))

    def launch(self, file):
        self.world = self.cluster(file)
        self.owner = self.world["n0"]
        self.service = SharedService(self.world)
        self.world.agree(file)
        self.world.start()
        self.world.run_until(lambda: self.owner.resources.addressed, 60)
        self.world.run(3)
        self.service.calls.clear()

    def file(self, *data):
        settings = {name: value for name, value in self.settings.items() if value is not None}
        return described(data=[*data], **settings)

    def change(self, *data):
        self.commit(self.file(*data))

    def commit(self, file):
        assert_that(apply(self.world, "n2", file, force=True)["outcome"], equal_to("decided"))
        self.world.run(0.2)  # n0 applies it

    def await_call(self, call):
        self.world.run_until(lambda: call in self.service.calls, 20)

    def expect(self, *calls, seconds=10):
        """Expect exactly these calls on n0, since the last expected ones."""
        self.world.run(seconds)
        assert_that(self.service.calls, equal_to([*calls]), "\n".join(self.world.history))
        self.service.calls.clear()

    def expect_service(self, seconds=20):
        self.world.run(seconds)
        assert_that(self.service.runs, equal_to(True), f"{self.settings} {self.service.calls}")


class RemovalTests(SharedServiceCase):
    def test_service_starts_again_after_the_down_of_a_removed_vip(self):
        for settings in VARIANTS:
            self.begin(A, B, **settings)
            self.fault(f"slow-hook n0/down/{B}")
            self.change(A)
            self.expect(f"stop {B}", f"start {A}")

    def test_remaining_vips_start_once_after_the_last_down(self):
        self.begin(A, B, C)
        self.fault(f"slow-hook n0/down/{B}")
        self.change(A)
        self.expect(f"stop {C}", f"stop {B}", f"start {A}")

    def test_removed_group_counts_like_a_vip(self):
        self.begin(A, [B, C])
        self.change(A)
        self.expect(f"stop {B}", f"start {A}")

    def test_service_runs_after_a_group_has_lost_a_member(self):
        for remaining in (B, C):
            self.begin(A, [B, C])
            self.change(A, [remaining])
            self.world.run(10)
            first, *others = self.service.calls
            assert_that(first, equal_to(f"stop {B}"))
            assert_that(others, contains_inanyorder(f"start {A}", f"start {remaining}"))

    def test_start_that_was_running_during_the_down_is_repeated(self):
        self.begin(A, B)
        self.fault(f"slow-hook n0/alive/{A}", f"slow-hook n0/down/{B}")
        self.change([A, C])
        self.expect(f"stop {A}", f"start {A}", f"stop {B}", f"start {A}")

    def test_reannouncement_that_is_running_does_not_count_as_the_start(self):
        self.begin(A, B)
        self.fault(f"slow-hook n0/alive/{A}")
        self.settings["alive"] = "other"
        self.change(A)
        self.expect(f"start {A}", f"stop {B}", f"start {A}")

    def test_service_starts_when_a_failing_down_has_succeeded(self):
        self.begin(A, B)
        self.fault(f"fail-hook n0/down/{B}")
        self.change(A)
        self.world.run(5)
        assert_that(self.service.calls, is_not(has_item(f"start {A}")))
        self.lift(f"fail-hook n0/down/{B}")
        self.expect_service()

    def test_service_starts_after_the_hook_of_a_forced_release(self):
        self.begin(A, B)
        self.fault(f"slow-hook n0/down/{B}")
        self.change(A)
        self.world.run(0.5)
        self.owner.node.parts.reconciler.force_release("ip", B)
        self.expect(f"stop {B}", f"start {A}")

    def test_service_runs_if_the_system_is_also_renamed(self):
        self.begin(A, B)
        self.fault(f"slow-hook n0/down/{B}")
        self.commit(renamed(self.file(A)))
        self.expect(f"stop {A}", f"start {A}", f"stop {B}", f"start {A}")

    def test_service_runs_if_the_down_hook_is_also_replaced(self):
        self.begin(A, B)
        self.fault(f"slow-hook n0/down/{B}")
        self.settings["down"] = "other"
        self.change(A)
        self.expect(f"stop {B}", f"start {A}")


class ReplacementTests(SharedServiceCase):
    def test_new_vip_starts_after_the_down_of_the_old_one(self):
        for settings in VARIANTS:
            self.begin(A, **settings)
            self.fault(f"slow-hook n0/down/{A}")
            self.change(B)
            self.expect_service()
            calls = [call for call in self.service.calls if call != f"stop {B}"]  # not a cleanup
            assert_that(calls, equal_to([f"stop {A}", f"start {B}"]), str(settings))

    def test_group_with_only_new_members_does_not_wait_for_itself(self):
        self.begin({"id": "web", "members": [A]})
        self.change({"id": "web", "members": [B]})
        self.expect("stop web", "start web")

    def test_wait_outlasts_a_further_change(self):
        self.begin(A)
        self.fault(f"slow-hook n0/down/{A}")
        self.change(B)
        self.settings["check_interval"] = 3000
        self.change(B)
        self.expect(f"stop {A}", f"start {B}")

    def test_failing_down_does_not_keep_the_new_vip_waiting(self):
        self.begin(A)
        self.fault(f"fail-hook n0/down/{A}")
        self.change(B)
        self.world.run(3)
        assert_that(self.owner.beliefs.claim(("ip", B)), equal_to(Phase.HELD))
        self.lift(f"fail-hook n0/down/{A}")
        self.expect_service()


class VerificationTests(SharedServiceCase):
    def crash(self):
        self.owner.services.set(self.owner.services[A], UnitState.FAILED)

    def crash_repeatedly(self):
        for _ in range(4):
            self.crash()
            self.world.run(3)

    def test_losses_during_the_down_begin_no_quarantine(self):
        self.begin(A, B, verify="probe", check_interval=1000, hook_timeout=20_000)
        self.fault(f"slow-hook n0/down/{B}")
        self.change(A)
        self.crash_repeatedly()
        assert_that(self.owner.beliefs.claim(("ip", A)), equal_to(Phase.HELD))
        self.expect_service()
        self.crash_repeatedly()
        assert_that(self.owner.beliefs.claim(("ip", A)), equal_to(None))

    def test_losses_count_again_if_units_replace_the_hooks_during_the_down(self):
        self.begin(A, B)
        self.fault(f"slow-hook n0/down/{B}")
        self.change(A)
        self.settings |= {"alive": None, "down": None, "hook_timeout": None, "units": [DB]}
        self.change(A)
        self.world.run(5)
        for _ in range(3):
            self.fault(f"crash-unit n0/{DB}")
            self.world.run(3)
        assert_that(self.owner.beliefs.claim(("ip", A)), equal_to(None))

    def test_verification_from_before_the_start_is_discarded(self):
        self.begin(A, B, verify="probe", check_interval=5000)
        self.fault(f"slow-hook n0/down/{B}")
        self.change(A)
        self.owner.hooks.duration = Uniform(2.5, 2.5)
        self.crash()
        self.await_call(f"stop {B}")
        self.owner.hooks.duration = Uniform(0.01, 0.01)
        self.expect(f"stop {B}", f"start {A}", seconds=0.1)
        self.expect()
        assert_that(kinds(self.owner), is_not(has_item("drift")))


class PauseTests(SharedServiceCase):
    def test_service_starts_only_when_the_pause_ends(self):
        """The operator may have stopped it, and the pause keeps the health from being OK."""
        for faults in ((), ("upgrade n0",)):
            self.begin(A, B)
            self.fault("pause n0")
            self.change(A)
            self.expect(f"stop {B}")
            self.fault(*faults)
            self.expect()
            self.lift("pause n0")
            self.expect(f"start {A}")

    def test_start_does_not_delay_an_announcement_that_is_due(self):
        self.begin(A, B)
        self.fault("pause n0")
        self.change(A)
        self.expect(f"stop {B}")
        self.owner.hooks.runs.clear()
        reconciler = self.owner.node.parts.reconciler
        reconciler.systems["ip"].announce((A,))
        reconciler.pauses.end()
        self.await_call(f"start {A}")
        assert_that([event for _, event, _ in self.owner.hooks.runs], equal_to(["alive", "alive"]))

    def test_service_that_has_moved_away_is_not_started(self):
        self.begin(A, B)
        self.fault("pause n0")
        self.change(A)
        self.fault("drain n0")
        self.expect(f"stop {B}", f"stop {A}")
        self.lift("pause n0")
        self.expect()


class RestartTests(SharedServiceCase):
    def test_graceful_restart_during_the_down_does_not_lose_the_start(self):
        self.begin(A, B)
        self.fault(f"slow-hook n0/down/{B}")
        self.change(A)
        self.fault("upgrade n0")
        self.expect(f"stop {B}", f"start {A}", seconds=20)

    def test_graceful_restart_does_not_lose_a_failing_start(self):
        self.begin(A, B, alive_attempts=20)
        self.fault(f"fail-hook n0/alive/{A}")
        self.change(A)
        self.world.run(4)
        self.fault("upgrade n0")
        self.world.run(1)
        self.service.calls.clear()
        self.lift(f"fail-hook n0/alive/{A}")
        self.expect(f"start {A}", seconds=20)

    def test_graceful_restart_alone_starts_nothing(self):
        self.begin(A, B)
        self.change(A)
        self.expect(f"stop {B}", f"start {A}")
        self.fault("upgrade n0")
        self.expect()

    def test_service_runs_after_a_crash_during_the_down(self):
        self.begin(A, B)
        self.fault(f"slow-hook n0/down/{B}")
        self.change(A)
        self.owner.kill()
        self.owner.start()
        self.world.run(1)
        self.service.calls.clear()
        self.expect(f"stop {B}", f"start {A}", seconds=15)

    def test_failing_orphan_does_not_delay_the_start_after_another(self):
        self.begin(A, B, C)
        self.fault(f"hang-hook n0/down/{B}", f"slow-hook n0/down/{C}")
        self.change(A)
        self.owner.kill()
        self.owner.start()
        self.await_call(f"stop {C}")
        self.service.calls.clear()
        self.await_call(f"failed {B}")
        self.expect(f"failed {B}", f"start {A}", seconds=0.1)


class UnaffectedTests(SharedServiceCase):
    def test_added_vip_repeats_nothing(self):
        self.begin(A)
        self.change(A, B)
        self.expect(f"start {B}")

    def test_hooks_without_the_provider_are_neither_repeated_nor_delayed(self):
        self.begin(A, B, provider=None)
        self.fault(f"slow-hook n0/down/{B}")
        self.change(A, C)
        self.expect(f"start {C}", f"stop {B}")

    def test_template_units_are_not_delayed(self):
        self.begin(A, B, alive=None, down=None, hook_timeout=None, units=["web@.service"])
        self.fault(f"slow-stop n0/web@{B}.service:3s")
        self.change(A, C)
        self.expect(f"start {C}", f"stop {B}")

    def test_handover_repeats_nothing(self):
        self.begin(A, B, C, type="shard")
        self.fault("drain n2")
        self.expect(f"start {C}")
        self.lift("drain n2")
        self.expect(f"stop {C}")

    def test_failover_does_not_wait_for_the_down(self):
        self.begin(A, B, C, D, type="shard", hook_timeout=30_000)
        self.fault(f"slow-hook n0/down/{D}")
        self.change(A, B, C)
        self.world["n1"].reboot()
        self.expect(f"start {B}")

    def test_other_system_with_the_same_hooks_is_left_alone(self):
        def with_other(file):
            systems = file["cluster"]["system"]
            systems["other"] = systems["ip"] | {"data": [D]}
            for server in file["servers"].values():
                server["systems"] = ["ip", "other"]
            return file

        self.settings = HOOKS
        self.launch(with_other(self.file(A, B)))
        self.commit(with_other(self.file(A)))
        self.expect(f"stop {B}", f"start {A}")

    def test_new_system_with_different_hooks_does_not_wait(self):
        self.begin(A)
        self.fault(f"slow-hook n0/down/{A}")
        self.settings["down"] = "other"
        self.commit(renamed(self.file(B)))
        self.expect(f"start {B}", f"stop {A}")

    def test_removal_of_the_last_vip_starts_nothing(self):
        self.begin(A)
        self.change()
        self.expect(f"stop {A}")
        assert_that(self.owner.resources.served, empty())
