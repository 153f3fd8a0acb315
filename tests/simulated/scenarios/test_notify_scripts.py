"""keepalived's notify scripts, in the simulator."""

from hamcrest import assert_that, contains_exactly, empty, equal_to, has_key, has_length, not_

from flip.reconciler.supervision.notify_scripts import MOST_WAITING
from flip.simulation.distributions import Uniform
from flip.simulation.faults import read
from flip.simulation.faults.fault import schedule_faults
from tests.simulated.scenarios.case import CHECK, ONE, ClusterTestCase, system
from tests.simulated.scenarios.state_hooks import alarms, reconfigure
from tests.support.marks import first_tier, quick
from tests.unit.control.requests import ask

MARKS = [first_tier]

MASTER, STANDBY = "flip1", "flip"
ENTRY = {"name": "VI_1", "priority": {MASTER: 150}, "notify": "notify"}


def description(*entries, **settings):
    return system(type="failover", check=CHECK, keepalived_notify=list(entries), **settings)


class ScriptTestCase(ClusterTestCase):
    def begin(self, *entries, unhealthy=()):
        self.world = self.cluster(description(*entries))
        self.seen = {}
        for id in unhealthy:
            self.set_health(id, False)
        self.world.start()
        return self.world

    def calls(self, id):
        """Return the command lines that a machine has run since the last call."""
        found = self.world[id].hooks.script_calls
        before, self.seen[id] = self.seen.get(id, 0), len(found)
        return found[before:]

    def expect_states(self, master, standby, seconds=10):
        self.world.run(seconds)
        found = [" ".join(call.split()[3] for call in self.calls(id)) for id in (MASTER, STANDBY)]
        assert_that(found, equal_to([master, standby]))

    def set_health(self, id, healthy):
        fails = self.world[id].faults.checks.fails
        (fails.discard if healthy else fails.add)("ip")
        self.world.fault(f"checks fail on {id}", began=not healthy)


@quick
class StartTests(ScriptTestCase):
    def test_scripts_get_the_arguments_that_keepalived_passes(self):
        """Only `notify` gets arguments appended, and each entry runs on its own servers."""
        group = {"name": "G", "type": "group", "servers": [STANDBY], "notify": ["g", "x y"]}
        self.begin(ENTRY | {"notify_master": ["up", "1"], "notify_backup": "off"}, group).run(10)
        assert_that(
            self.calls(MASTER),
            contains_exactly(
                "off", "notify INSTANCE VI_1 BACKUP 150", "up 1", "notify INSTANCE VI_1 MASTER 150"
            ),
        )
        assert_that(
            self.calls(STANDBY),
            contains_exactly("off", "notify INSTANCE VI_1 BACKUP 100", "g x y GROUP G BACKUP 0"),
        )
        assert_that(self.calls("flip2"), empty())

    def test_node_whose_first_check_fails_starts_in_fault(self):
        self.begin(ENTRY, unhealthy=[MASTER])
        self.expect_states("FAULT", "BACKUP MASTER")

    def test_failed_script_is_not_retried_automatically(self):
        world = self.begin(ENTRY)
        world[MASTER].faults.failing_hooks |= {("backup", "notify"), ("master", "notify")}
        self.expect_states("BACKUP MASTER", "BACKUP", seconds=60)

    def test_retry_runs_only_the_failed_scripts_as_now_configured(self):
        world = self.begin(ENTRY | {"notify_master": "typo"})
        world[MASTER].faults.failing_hooks.add(("master", "typo"))
        world.run(10)
        self.calls(MASTER)
        reconfigure(world, description(ENTRY | {"notify_master": "fixed"}))
        ask(world, MASTER, "retry")
        world.run(1)
        assert_that(self.calls(MASTER), contains_exactly("fixed"))
        assert_that(alarms(world[MASTER]), not_(has_key("notify-script-failed")))

    def test_script_added_on_the_owner_gets_master_without_backup(self):
        """BACKUP would stop the service."""
        self.begin().run(10)
        reconfigure(self.world, description(ENTRY))
        self.expect_states("MASTER", "BACKUP")


class TransitionTests(ScriptTestCase):
    def setUp(self):
        self.begin(ENTRY)
        self.expect_states("BACKUP MASTER", "BACKUP")

    def test_unhealthy_master_enters_fault_and_the_standby_master(self):
        self.set_health(MASTER, False)
        self.expect_states("FAULT", "MASTER")
        self.set_health(MASTER, True)
        self.expect_states("BACKUP MASTER", "BACKUP")

    def test_unhealthy_standby_enters_fault_and_returns_to_backup(self):
        self.set_health(STANDBY, False)
        self.expect_states("", "FAULT")
        self.set_health(STANDBY, True)
        self.expect_states("", "BACKUP")

    def test_stopping_master_enters_stop_and_the_standby_master(self):
        self.world[MASTER].leave()
        self.expect_states("STOP", "MASTER")

    def test_crashed_master_restarts_through_backup(self):
        self.world[MASTER].kill()
        self.expect_states("", "MASTER")
        self.world[MASTER].start()
        self.expect_states("BACKUP MASTER", "BACKUP")

    def test_reannouncement_runs_no_script(self):
        self.world[MASTER].running_node.parts.reconciler.reannounce()
        self.expect_states("", "")

    def test_graceful_restart_runs_no_script_in_any_role(self):
        self.set_health(STANDBY, False)
        self.expect_states("", "FAULT")
        for id in (MASTER, STANDBY):
            node = self.world[id].running_node
            schedule_faults(self.world, [read(f"upgrade {id}@{round(self.world.now + 0.1, 3)}")])
            self.expect_states("", "")
            self.assertIsNot(self.world[id].running_node, node)

    def test_changed_scripts_run_only_at_the_next_transition(self):
        reconfigure(self.world, description(ENTRY | {"notify": "other"}, data=[ONE, "third"]))
        self.expect_states("", "")
        self.world[MASTER].leave()
        self.world.run(10)
        assert_that(self.calls(MASTER), contains_exactly("other INSTANCE VI_1 STOP 150"))

    def test_removed_scripts_never_run_again(self):
        reconfigure(self.world, description())
        self.world.run(10)
        self.world[MASTER].leave()
        self.expect_states("", "")

    def test_master_enters_fault_when_it_loses_the_system(self):
        changed = description(ENTRY)
        changed["servers"][MASTER]["systems"] = []
        reconfigure(self.world, changed)
        self.expect_states("FAULT", "MASTER")
        self.world[MASTER].leave()
        self.expect_states("", "")

    def flap_standby(self, times):
        for healthy in (False, True) * times:
            self.set_health(STANDBY, healthy)
            self.world.run(2.5)

    def test_transitions_queue_in_order_behind_a_slow_script(self):
        self.world[STANDBY].hooks.duration = Uniform(20, 20)
        self.flap_standby(2)
        self.expect_states("", "FAULT", seconds=1)
        self.expect_states("", "BACKUP FAULT BACKUP", seconds=80)

    def test_full_backlog_drops_the_oldest_transitions(self):
        """The last call therefore has the current role."""
        machine = self.world[STANDBY]
        usual, machine.hooks.duration = machine.hooks.duration, Uniform(100, 100)
        self.flap_standby(MOST_WAITING)
        machine.hooks.duration = usual
        self.world.run(100)
        calls = self.calls(STANDBY)
        assert_that(calls, has_length(1 + MOST_WAITING))
        assert_that(calls[-1], equal_to("notify INSTANCE VI_1 BACKUP 100"))

    def test_stop_waits_for_the_running_script_and_skips_the_queue(self):
        self.world[STANDBY].hooks.duration = Uniform(25, 25)
        self.flap_standby(1)
        self.world[STANDBY].leave()
        self.expect_states("", "FAULT STOP", seconds=55)
        self.assertIsNone(self.world[STANDBY].node)
