"""The order and the alarms of state hooks, notify scripts and notify programs, in the simulator.

The tests compare what the programs did last with what the simulated machines serve.
"""

import copy
import json
import random
from collections import defaultdict
from dataclasses import astuple, dataclass

from hamcrest import assert_that, contains_string, empty, equal_to, has_entries
from twisted.internet.defer import Deferred, succeed
from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.wire.eligibility import EligibilityState
from flip.cluster.wire.impairments import reported
from flip.errors import BadRequest, HookFailed
from flip.monitoring.history.membership_log import MembershipLogger
from flip.monitoring.history.notify import Notifier
from flip.process.programs.call import Hook, HookResult
from flip.process.programs.listing import ResourceListing
from flip.reconciler.candidacy.eligibility import Eligibility
from flip.simulation.distributions import Uniform
from flip.simulation.faults import read
from flip.simulation.faults.fault import schedule_faults
from flip.simulation.hooks import SimulatedHooks
from flip.simulation.world import World
from tests.simulated.scenarios.case import EXAMPLE_CONFIG, FLIP1_DOWN, TWO, ClusterTestCase
from tests.simulated.steps import await_end, await_served
from tests.support.marks import first_tier
from tests.unit.control.requests import ask

MARKS = [first_tier]

OWNER, STANDBY = NODES = "flip1", "flip"
ADDRESSES = X, Y, Z = "192.0.2.1", "192.0.2.2", "192.0.2.3"
ALARMS = {"hook": "state-hook-failed", "script": "notify-script-failed", "notify": "notify-failed"}
HOOK, SCRIPT, NOTIFY = KINDS = tuple(ALARMS)
RESTARTS = "upgrade", "leave", "kill"


@dataclass
class Service:
    """A system, whose scripts control the same service under any name."""

    name: str
    data: list
    nodes: tuple = NODES


@dataclass(eq=False)
class Call:
    """One run of a program.

    :ivar wants: for each address or service, whether the call turns it on.
    :ivar good: None while it runs.
    """

    node: str
    kind: str
    system: str
    event: str
    wants: dict
    good: bool | None = None


class Programs:
    """The programs of one machine."""

    def __init__(self, cluster, id):
        self.cluster, self.id = cluster, id

    def tell(self, invocation):
        cluster, variables, kind = self.cluster, invocation.variables, invocation.hook.name
        if kind == SCRIPT:
            wants = {invocation.words[0]: invocation.event == "master"}
        else:
            on = invocation.event == "acquire" or variables.get("FLIP_TO") == self.id
            mine = self.id in (variables.get("FLIP_FROM"), variables.get("FLIP_TO"))
            moved = kind == HOOK or (mine and invocation.event in ("taken", "released"))
            wants = dict.fromkeys(variables["FLIP_ADDRESSES"].split() if moved else (), on)
        call = Call(self.id, kind, variables["FLIP_SYSTEM"], invocation.event, wants)
        for other in cluster.calls:
            if (other.node, other.kind, other.good) == (self.id, kind, None):
                cluster.overlaps += [(other, call) for _ in other.wants.keys() & wants.keys()]
        cluster.calls.append(call)

        def end(good):
            call.good = good
            cluster.last[self.id, kind] |= dict.fromkeys(wants, call)
            done.callback(HookResult(0)) if good else done.errback(HookFailed("broken"))

        def kill(_):
            timer.cancel()
            end(False)

        done, good = Deferred(kill), not cluster.fails(call)
        timer = cluster.reactor(self.id).callLater(cluster.duration(call), end, good)
        return done

    def end_all(self):
        return succeed(None)


class ProgramCluster:
    """A cluster whose systems have all three kinds of program.

    :ivar last: by node and kind, the call about each address or service that ended last.
    """

    def __init__(self, case, services, seed=1):
        self.services = services
        self.calls, self.overlaps, self.last = [], [], defaultdict(dict)
        self.fails, self.duration = (lambda call: False), (lambda call: 0.01)
        self.world = world = World(self.description(), seed)
        case.addCleanup(world.close)
        case.patch(
            SimulatedHooks, "tell", lambda hooks, call: Programs(self, hooks._machine.id).tell(call)
        )
        world.start()
        world.run_until(lambda: all(world[id].node for id in NODES), 5)
        self.notifiers = {id: self.notifier(id) for id in NODES}
        world.run(6)

    def reactor(self, id):
        return self.world[id].running_node.reactor

    def notified(self, id):
        systems = self.world[id].config.me.systems
        return {name: Hook(NOTIFY, (NOTIFY,), (name,)) for name in systems}

    def notifier(self, id):
        parts = self.world[id].running_node.parts
        notifier = Notifier(
            parts.clock,
            Programs(self, id),
            id,
            self.notified(id),
            lambda: parts.events,
            parts.alarms.set,
        )
        notifier.startService()
        notifier.resume(parts.journal, ResourceListing.of(parts.config))
        parts.notifiers.append(notifier)
        return notifier

    def description(self):
        found = copy.deepcopy(EXAMPLE_CONFIG)
        for id in NODES:
            names = [one.name for one in self.services.values() if id in one.nodes]
            found["servers"][id]["systems"] = names
        found["cluster"]["system"] = {
            one.name: {
                "type": "failover",
                "alive": "up",
                "down": f"down-{one.name}",  # so that nothing else orders the two names
                "data": one.data,
                "on_acquire": HOOK,
                "on_release": HOOK,
                "keepalived_notify": [{"name": "VI", "notify": [SCRIPT, service]}],
            }
            for service, one in self.services.items()
        }
        return json.loads(json.dumps(found))

    def apply(self):
        base = self.world.configure(self.description())
        for id in self.world.machines:
            self.world.reload(id, base)
        for id, notifier in self.notifiers.items():
            notifier.switch(self.notified(id), ResourceListing.of(self.world[id].config))

    def restart(self, id, how):
        """End a node's process in one of the `RESTARTS`, and return as soon as it runs again."""
        world, machine = self.world, self.world[id]
        node = machine.running_node
        if how == "upgrade":
            schedule_faults(world, [read(f"upgrade {id}@{round(world.now + 0.1, 3)}")])
        else:
            getattr(machine, how)()
            await_end(world, machine, 30)
            machine.start()
        world.run_until(lambda: machine.node not in (None, node), 60)
        self.notifiers[id] = self.notifier(id)

    def rename(self, service="web", name="vip"):
        self.services[service].name = name
        self.apply()

    def alarms(self, id=OWNER):
        active = self.world[id].running_node.parts.alarms.active()
        return {one.code: one.message for one in active if one.code in ALARMS.values()}

    def calls_of(self, kind, since=0, id=OWNER):
        calls = self.calls[since:]
        return [f"{one.system} {one.event}" for one in calls if (one.node, one.kind) == (id, kind)]

    def serves(self, id, kind):
        """Return the addresses or services that a machine really serves."""
        machine = self.world[id]
        if kind == SCRIPT:
            return {key for key, one in self.services.items() if machine.held(one.name)}
        return {
            one
            for one in ADDRESSES
            for point in machine.resources.served
            if machine.resources.has(point, one) or machine.resources.has(point, f"{one}/24")
        }

    def mismatches(self):
        """Yield each last call that does not match what its machine serves."""
        for id in NODES:
            for kind in KINDS:
                last, served = self.last[id, kind], self.serves(id, kind)
                for one in sorted(served | last.keys()):
                    if one not in last or last[one].wants[one] != (one in served):
                        yield f"{id} {kind} {one}: served is {one in served}, but {last.get(one)}"

    def failed(self, id, kind):
        """Return whether the last call about any address or service has failed."""
        return not all(call.good for call in self.last[id, kind].values())


class ProgramTestCase(SynchronousTestCase):
    def setUp(self):
        self.cluster = ProgramCluster(
            self, {"web": Service("ip", [X]), "db": Service("db", [Y, Z])}
        )
        self.world, self.since = self.cluster.world, len(self.cluster.calls)

    def converge(self, seconds=10):
        self.world.run(seconds)
        assert_that(list(self.cluster.mismatches()), empty())
        assert_that(self.cluster.overlaps, empty())

    def fail_over(self, kind, event):
        """Move `ip` to the standby, where one kind of call fails."""
        self.cluster.fails = lambda call: (
            (call.node, call.kind, call.event) == (STANDBY, kind, event)
        )
        ask(self.world, OWNER, "drain", system="ip")
        self.world.run(5)


class AlarmTests(ProgramTestCase):
    def test_failed_script_is_an_alarm_until_a_retry_succeeds(self):
        """`flip retry` runs only that script."""
        self.fail_over(SCRIPT, "master")
        expected = {"notify-script-failed": contains_string("MASTER failed")}
        for _ in range(2):
            assert_that(self.cluster.alarms(STANDBY), has_entries(expected))
            ask(self.world, STANDBY, "retry")
            ask(self.world, STANDBY, "retry", system="ip")
            self.cluster.duration, self.cluster.fails = (lambda call: 1), (lambda call: False)
            self.world.run(0.5)
        self.converge(2)
        assert_that(self.cluster.alarms(STANDBY), empty())
        assert_that(self.cluster.calls_of(SCRIPT, self.since, STANDBY), equal_to(["ip master"] * 2))

    def test_later_transition_clears_the_alarm_and_nothing_is_replayed(self):
        """The alarm clears before the later call has ended."""
        for kind, event in (SCRIPT, "master"), (HOOK, "acquire"):
            self.fail_over(kind, event)
            assert_that(list(self.cluster.alarms(STANDBY)), equal_to([ALARMS[kind]]))
            self.cluster.duration = lambda call: 4 if call.event in ("backup", "release") else 0.01
            ask(self.world, OWNER, "undrain")
            self.world.run(2)
            assert_that(self.cluster.alarms(STANDBY), empty())
            since = len(self.cluster.calls)
            ask(self.world, STANDBY, "retry")
            self.converge(5)
            assert_that(self.cluster.calls_of(kind, since, STANDBY), empty())

    def test_script_that_fails_after_being_superseded_raises_no_alarm(self):
        self.cluster.duration = lambda call: 8 if call.kind == SCRIPT else 0.01
        self.fail_over(SCRIPT, "master")
        ask(self.world, OWNER, "undrain")
        self.world.run(5)
        assert_that(self.cluster.alarms(STANDBY), empty())

    def test_retry_clears_a_failed_notification_without_repeating_it(self):
        self.fail_over(NOTIFY, "taken")
        assert_that(list(self.cluster.alarms(STANDBY)), equal_to(["notify-failed"]))
        since = len(self.cluster.calls)
        ask(self.world, STANDBY, "retry", system="db")
        assert_that(list(self.cluster.alarms(STANDBY)), equal_to(["notify-failed"]))
        ask(self.world, STANDBY, "retry", system="ip")
        self.world.run(3)
        assert_that((self.cluster.alarms(STANDBY), self.cluster.calls[since:]), equal_to(({}, [])))

    def test_new_system_name_supersedes_a_failed_fault_script(self):
        """A retry under the former name would stop the service."""
        self.cluster.fails = lambda call: call.event == "fault"
        self.cluster.rename()
        self.converge()
        assert_that(self.cluster.alarms(), empty())

    def test_failed_script_of_a_removed_system_can_be_retried_or_abandoned(self):
        self.cluster.fails = lambda call: call.event == "fault"
        del self.cluster.services["web"]
        self.cluster.apply()
        self.world.run(5)
        ask(self.world, OWNER, "retry", system="ip")
        self.world.run(1)
        assert_that(self.cluster.calls_of(SCRIPT, self.since), equal_to(["ip fault"] * 2))
        assert_that(list(self.cluster.alarms()), equal_to(["notify-script-failed"]))
        ask(self.world, OWNER, "release", system="ip", datum=X, force=True)
        assert_that(self.cluster.alarms(), empty())
        self.assertRaises(BadRequest, ask, self.world, OWNER, "retry", system="ip")


class RestartTests(ProgramTestCase):
    """A restart does not end the alarm of a failed program, not even for a moment."""

    def expect_lasting(self, id, alarms, seconds=4):
        def changed():
            return self.cluster.alarms(id) != alarms

        end = self.world.now + seconds
        self.world.run_until(lambda: changed() or self.world.now >= end, seconds)
        assert_that(self.cluster.alarms(id), equal_to(alarms))

    def take_system(self):
        """Take `ip` from its owner, where every program then fails; return the alarms."""
        self.cluster.fails = lambda call: (call.node, call.system) == (OWNER, "ip")
        self.cluster.services["web"].nodes = (STANDBY,)
        self.cluster.apply()
        self.world.run(4)
        assert_that(sorted(self.cluster.alarms()), equal_to(sorted(ALARMS.values())))
        return self.cluster.alarms()

    def test_alarms_of_a_held_system_survive_a_graceful_restart(self):
        self.cluster.fails = lambda call: (call.node, call.system) == (STANDBY, "ip")
        ask(self.world, OWNER, "drain", system="ip")
        self.world.run(3)
        alarms = self.cluster.alarms(STANDBY)
        assert_that(sorted(alarms), equal_to(sorted(ALARMS.values())))
        self.cluster.restart(STANDBY, "upgrade")
        self.expect_lasting(STANDBY, alarms)

    def test_alarms_of_a_lost_system_survive_any_restart_until_retry(self):
        """The node's record reports the failure as soon as it starts."""
        alarms = self.take_system()
        for how in RESTARTS:
            self.cluster.restart(OWNER, how)
            record = self.world[OWNER].running_node.parts.membership.own.record
            assert_that(reported(record, ()).failed_program, how)
            self.expect_lasting(OWNER, alarms)
        self.cluster.fails, since = (lambda call: False), len(self.cluster.calls)
        ask(self.world, OWNER, "retry", system="ip")
        self.world.run(1)
        invocation = [self.cluster.calls_of(kind, since) for kind in KINDS]
        assert_that(invocation, equal_to([["ip release"], ["ip fault"], []]))
        assert_that(self.cluster.alarms(), empty())
        self.cluster.restart(OWNER, "kill")
        assert_that(self.cluster.alarms(), empty())

    def test_program_removed_while_the_node_was_down_leaves_no_alarm(self):
        self.cluster.fails = lambda call: (call.node, call.system) == (STANDBY, "ip")
        ask(self.world, OWNER, "drain", system="ip")
        self.world.run(3)
        description = self.cluster.description()
        for setting in "on_acquire", "on_release", "keepalived_notify":
            del description["cluster"]["system"]["ip"][setting]
        self.world[STANDBY].adopt(
            self.world.configuration_of(STANDBY, self.world.configure(description))
        )
        self.cluster.notified = lambda id: {}
        self.cluster.restart(STANDBY, "kill")
        assert_that(self.cluster.alarms(STANDBY), empty())

    def test_retry_does_not_run_the_master_script_of_a_killed_run(self):
        self.fail_over(SCRIPT, "master")
        self.patch(Eligibility, "state", lambda *_: EligibilityState.UNKNOWN)
        self.cluster.restart(STANDBY, "kill")
        since = len(self.cluster.calls)
        ask(self.world, STANDBY, "retry")
        self.world.run(0.5)
        assert_that(self.cluster.calls_of(SCRIPT, since, STANDBY), empty())
        assert_that(list(self.cluster.alarms(STANDBY)), equal_to([ALARMS[SCRIPT]]))


class OrderTests(ProgramTestCase):
    def test_calls_under_the_old_name_end_before_those_under_the_new(self):
        self.cluster.duration = lambda call: 2 if call.system == "ip" else 0.01
        self.cluster.rename()
        self.converge()
        expected = ["ip fault", "vip backup", "vip master"]
        assert_that(self.cluster.calls_of(SCRIPT, self.since), equal_to(expected))

    def test_programs_converge_if_the_old_name_is_released_last(self):
        machine = self.world[OWNER]
        usual, machine.hooks.duration = machine.hooks.duration, Uniform(4, 4)
        self.cluster.rename()
        self.world.run_until(lambda: bool(machine.hooks.running), 1)
        machine.hooks.duration = usual
        self.converge(15)

    def test_new_name_does_not_stop_a_resource_held_under_the_old_one(self):
        self.world[OWNER].faults.failing_hooks.add(("down", X))
        ask(self.world, OWNER, "drain", system="db")
        self.cluster.services["web"].nodes = (STANDBY,)
        self.cluster.apply()
        self.world[OWNER].faults.failing_hooks.add(("alive", X))
        self.cluster.services["web"].nodes = NODES
        self.cluster.rename()
        self.world.run(5)
        wants = [
            self.cluster.last[OWNER, kind][one].wants for kind, one in ((HOOK, X), (SCRIPT, "web"))
        ]
        assert_that(wants, equal_to([{X: True}, {"web": True}]))

    def test_programs_report_a_system_that_is_taken_from_the_node(self):
        self.cluster.services["web"].nodes = (STANDBY,)
        self.cluster.apply()
        self.converge()
        assert_that(self.cluster.serves(OWNER, NOTIFY), equal_to({Y, Z}))

    def test_slow_program_delays_no_other_kind_or_system(self):
        self.cluster.duration = lambda call: (
            25 if (call.kind, call.system) == (HOOK, "ip") else 0.01
        )
        ask(self.world, OWNER, "drain")
        self.world.run(4)
        waiting = [" ".join(one.split()[:3]) for one in self.cluster.mismatches()]
        assert_that(waiting, equal_to([f"{id} hook {X}:" for id in NODES]))


class PendingTests(ProgramTestCase):
    def test_calls_are_found_by_their_system_whatever_their_description(self):
        self.cluster.duration = lambda call: 20
        ask(self.world, OWNER, "drain")
        self.world.run(2)
        parts = self.world[OWNER].running_node.parts
        everything = (parts.state_hooks, *parts.notifiers)
        for programs in everything:
            self.patch(programs, "describe", lambda jobs: f"calls of {jobs[0].subject}")
        found = [programs.pending_in(["db", "notify"]) for programs in everything]
        assert_that({call for calls in found for call in calls}, equal_to({"calls of db"}))
        assert_that(sum(map(bool, found)), equal_to(2))


class StopTests(ProgramTestCase):
    def stop(self, programs):
        stopped, began = Deferred.fromCoroutine(programs.finish()), self.world.now
        pending = programs.pending
        self.world.run_until(lambda: stopped.called, 100)
        self.successResultOf(stopped)
        return pending, self.world.now - began

    def test_stop_waits_for_the_final_calls_and_retries_none(self):
        self.cluster.duration, self.cluster.fails = (
            (lambda call: 20),
            (lambda call: call.system == "db"),
        )
        pending, seconds = self.stop(self.world[OWNER].running_node.parts.state_hooks)
        assert_that(sorted(pending), equal_to([f"db: on_release {Y}, {Z}", f"ip: on_release {X}"]))
        assert_that(round(seconds), equal_to(20))
        assert_that(
            sorted(self.cluster.calls_of(HOOK, self.since)),
            equal_to(["db release", "ip release"]),
        )

    def test_stop_finishes_the_running_script_and_skips_the_backlog(self):
        self.cluster.duration = lambda call: 20 if call.kind == SCRIPT else 0.01
        for command in "drain", "undrain":
            ask(self.world, OWNER, command, system="ip")
            self.world.run(2)
        pending, _ = self.stop(self.world[OWNER].running_node.parts.notifiers[0])
        assert_that(
            pending[:2], equal_to([f"ip: keepalived_notify {one}" for one in ("BACKUP", "MASTER")])
        )
        assert_that(
            self.cluster.calls_of(SCRIPT, self.since),
            equal_to(["ip backup", "db stop", "ip stop"]),
        )
        assert_that(all(call.good for call in self.cluster.calls if call.node == OWNER))

    def test_stopping_node_reports_fault_for_an_unreleased_removed_system(self):
        self.world[OWNER].hooks.duration = Uniform(2, 2)
        self.cluster.services["web"].nodes = (STANDBY,)
        self.cluster.apply()
        self.world[OWNER].leave()
        await_end(self.world, self.world[OWNER], 30)
        assert_that(self.cluster.calls_of(SCRIPT, self.since), equal_to(["ip fault", "db stop"]))


class GeneratedTests(SynchronousTestCase):
    """Random transitions, failures, reconfigurations and retries."""

    def test_programs_match_the_placement_after_random_sequences(self):
        for seed in range(6):
            self.play(seed)

    def play(self, seed):
        rng, broken, steps = random.Random(seed), set(), []
        cluster = ProgramCluster(
            self, {"web": Service("s0", [X]), "db": Service("t0", [Y, Z])}, seed
        )
        cluster.fails = lambda call: (call.node, call.kind) in broken
        cluster.duration = lambda call: rng.choice((0.01, 0.01, 0.3, 1.5))
        for number in range(1, 13):
            steps.append(self.step(cluster, rng, broken, number))
            cluster.world.run(rng.choice((0.02, 0.2, 1, 3)))
        trace = "\n".join((f"seed {seed}", *steps))
        cluster.duration = lambda call: 0.01
        cluster.world.run(12)
        assert_that(cluster.overlaps, empty(), trace)
        for id in NODES:
            for kind in (HOOK, SCRIPT):
                if cluster.failed(id, kind):
                    assert_that(
                        ALARMS[kind] in cluster.alarms(id), f"no {kind} alarm on {id}; {trace}"
                    )
        broken.clear()
        since = len(cluster.calls)
        for id in NODES:
            ask(cluster.world, id, "retry")
        cluster.world.run(2)
        assert_that(list(cluster.mismatches()), empty(), trace)
        for id in NODES:
            assert_that(cluster.alarms(id), empty(), trace)
            assert_that(cluster.calls_of(NOTIFY, since, id), empty(), trace)
            assert_that(not (cluster.failed(id, HOOK) or cluster.failed(id, SCRIPT)), trace)

    def step(self, cluster, rng, broken, number):
        id, kind = rng.choice(NODES), rng.choice(KINDS)
        key, other = rng.sample(sorted(cluster.services), 2)
        service, members = cluster.services[key], lambda one: flat(cluster.services[one].data)
        step = rng.choice(("drain", "break", "retry", "rename", "regroup", "move", "take", "slow"))
        if step == "drain" and cluster.world[id].running_node.parts.reconciler.systems:
            ask(cluster.world, id, rng.choice(("drain", "undrain")))
        elif step == "break":
            broken ^= {(id, kind)}
        elif step == "retry":
            ask(cluster.world, id, "retry")
        elif step == "slow":
            cluster.world[id].hooks.duration = Uniform(0.01, 2)
        elif step == "rename":
            service.name = f"{service.name[0]}{rng.choice((0, number))}"
        elif step == "regroup":
            plain = [one.partition("/")[0] + rng.choice(("", "/24")) for one in members(key)]
            service.data = rng.choice((plain, [plain]))
        elif step == "move" and len(members(key)) > 1:
            moved, *service.data = members(key)
            cluster.services[other].data = [*members(other), moved]
        elif step == "take":
            service.nodes = rng.choice((NODES, (OWNER,), (STANDBY,)))
        if step in ("rename", "regroup", "move", "take"):
            cluster.apply()
        return f"{step} {id} {kind} {[astuple(one) for one in cluster.services.values()]}"


def flat(data):
    return [member for one in data for member in ([one] if isinstance(one, str) else one)]


class SubscriberTests(ClusterTestCase):
    def test_failover_works_although_the_membership_logger_raises(self):
        for method in "_changed", "_quorum_changed":
            self.patch(MembershipLogger, method, lambda *arguments: 1 / 0)
        world = self.example_cluster()
        world["flip1"].leave()
        self.await_holdings(world, FLIP1_DOWN)
        assert_that(bool(self.flushLoggedErrors(ZeroDivisionError)))

    def break_logger(self):
        for method in "warn", "note":
            original = getattr(MembershipLogger, method)

            def log(logger, kind, *rest, original=original):
                return original(logger, kind, *rest) if kind == "started" else 1 / 0

            self.patch(MembershipLogger, method, log)

    def test_leases_are_released_and_regained_although_logging_raises(self):
        self.break_logger()
        world = self.example_cluster(exclusive=True)
        world["flip1"].faults.wall_offset += 60
        world.fault("step flip1:+60s")
        await_served(world, "flip1", set(), 1)
        await_served(world, "flip1", {TWO}, 2)
        assert_that(bool(self.flushLoggedErrors(ZeroDivisionError)))
