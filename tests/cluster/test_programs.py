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

from flip.errors import BadRequest, HookFailed
from flip.monitoring.membership_log import MembershipLogger
from flip.monitoring.notify import Notifier
from flip.programs.call import Hook, HookResult
from flip.programs.listing import ResourceListing
from flip.reconciler.eligibility import Eligibility
from flip.simulation.distributions import Uniform
from flip.simulation.faults import read
from flip.simulation.faults.schedule import schedule_faults
from flip.simulation.hooks import SimulatedHooks
from flip.simulation.world import World
from flip.wire.eligibility import EligibilityState
from flip.wire.impairments import reported
from tests.cluster.case import FLIP1_DOWN, STORY, TWO, ClusterTestCase
from tests.control.test_commands import ask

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

    def __init__(self, lab, id):
        self.lab, self.id = lab, id

    def tell(self, told):
        lab, variables, kind = self.lab, told.variables, told.hook.name
        if kind == SCRIPT:
            wants = {told.words[0]: told.event == "master"}
        else:
            on = told.event == "acquire" or variables.get("FLIP_TO") == self.id
            mine = self.id in (variables.get("FLIP_FROM"), variables.get("FLIP_TO"))
            moved = kind == HOOK or (mine and told.event in ("taken", "released"))
            wants = dict.fromkeys(variables["FLIP_ADDRESSES"].split() if moved else (), on)
        call = Call(self.id, kind, variables["FLIP_SYSTEM"], told.event, wants)
        for other in lab.calls:
            if (other.node, other.kind, other.good) == (self.id, kind, None):
                lab.overlaps += [(other, call) for _ in other.wants.keys() & wants.keys()]
        lab.calls.append(call)

        def end(good):
            call.good = good
            lab.last[self.id, kind] |= dict.fromkeys(wants, call)
            done.callback(HookResult(0)) if good else done.errback(HookFailed("broken"))

        def kill(_):
            timer.cancel()
            end(False)

        done, good = Deferred(kill), not lab.fails(call)
        timer = lab.reactor(self.id).callLater(lab.duration(call), end, good)
        return done

    def end_all(self):
        return succeed(None)


class Lab:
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
        found = copy.deepcopy(STORY)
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
            world.await_end(machine, 30)
            machine.start()
        world.run_until(lambda: machine.node not in (None, node), 60)
        self.notifiers[id] = self.notifier(id)

    def rename(self, service="web", name="vip"):
        self.services[service].name = name
        self.apply()

    def alarms(self, id=OWNER):
        active = self.world[id].running_node.parts.alarms.active()
        return {one.code: one.message for one in active if one.code in ALARMS.values()}

    def told(self, kind, since=0, id=OWNER):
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
            for point in machine.served
            if machine.has(point, one) or machine.has(point, f"{one}/24")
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


class LabTestCase(SynchronousTestCase):
    def setUp(self):
        self.lab = Lab(self, {"web": Service("ip", [X]), "db": Service("db", [Y, Z])})
        self.world, self.since = self.lab.world, len(self.lab.calls)

    def converge(self, seconds=10):
        self.world.run(seconds)
        assert_that(list(self.lab.mismatches()), empty())
        assert_that(self.lab.overlaps, empty())

    def fail_over(self, kind, event):
        """Move `ip` to the standby, where one kind of call fails."""
        self.lab.fails = lambda call: (call.node, call.kind, call.event) == (STANDBY, kind, event)
        ask(self.world, OWNER, "drain", system="ip")
        self.world.run(5)


class AlarmTests(LabTestCase):
    def test_script(self):
        """A failed script is an alarm until `flip retry` has run it, and it alone, with success."""
        self.fail_over(SCRIPT, "master")
        expected = {"notify-script-failed": contains_string("MASTER failed")}
        for _ in range(2):
            assert_that(self.lab.alarms(STANDBY), has_entries(expected))
            ask(self.world, STANDBY, "retry")
            ask(self.world, STANDBY, "retry", system="ip")
            self.lab.duration, self.lab.fails = (lambda call: 1), (lambda call: False)
            self.world.run(0.5)
        self.converge(2)
        assert_that(self.lab.alarms(STANDBY), empty())
        assert_that(self.lab.told(SCRIPT, self.since, STANDBY), equal_to(["ip master"] * 2))

    def test_superseded(self):
        """A later transition ends the alarm before its own call ends, and nothing is replayed."""
        for kind, event in (SCRIPT, "master"), (HOOK, "acquire"):
            self.fail_over(kind, event)
            assert_that(list(self.lab.alarms(STANDBY)), equal_to([ALARMS[kind]]))
            self.lab.duration = lambda call: 4 if call.event in ("backup", "release") else 0.01
            ask(self.world, OWNER, "undrain")
            self.world.run(2)
            assert_that(self.lab.alarms(STANDBY), empty())
            since = len(self.lab.calls)
            ask(self.world, STANDBY, "retry")
            self.converge(5)
            assert_that(self.lab.told(kind, since, STANDBY), empty())

    def test_superseded_while_running(self):
        """A script that fails after the next transition has been queued raises no alarm."""
        self.lab.duration = lambda call: 8 if call.kind == SCRIPT else 0.01
        self.fail_over(SCRIPT, "master")
        ask(self.world, OWNER, "undrain")
        self.world.run(5)
        assert_that(self.lab.alarms(STANDBY), empty())

    def test_notify(self):
        """`flip retry` clears a failed notification, and does not repeat it."""
        self.fail_over(NOTIFY, "taken")
        assert_that(list(self.lab.alarms(STANDBY)), equal_to(["notify-failed"]))
        since = len(self.lab.calls)
        ask(self.world, STANDBY, "retry", system="db")
        assert_that(list(self.lab.alarms(STANDBY)), equal_to(["notify-failed"]))
        ask(self.world, STANDBY, "retry", system="ip")
        self.world.run(3)
        assert_that((self.lab.alarms(STANDBY), self.lab.calls[since:]), equal_to(({}, [])))

    def test_former_name(self):
        """The new name supersedes a failed FAULT of the old; a retry would stop the service."""
        self.lab.fails = lambda call: call.event == "fault"
        self.lab.rename()
        self.converge()
        assert_that(self.lab.alarms(), empty())

    def test_removed_system(self):
        """Its failed script can be retried by name, or abandoned."""
        self.lab.fails = lambda call: call.event == "fault"
        del self.lab.services["web"]
        self.lab.apply()
        self.world.run(5)
        ask(self.world, OWNER, "retry", system="ip")
        self.world.run(1)
        assert_that(self.lab.told(SCRIPT, self.since), equal_to(["ip fault"] * 2))
        assert_that(list(self.lab.alarms()), equal_to(["notify-script-failed"]))
        ask(self.world, OWNER, "release", system="ip", datum=X, force=True)
        assert_that(self.lab.alarms(), empty())
        self.assertRaises(BadRequest, ask, self.world, OWNER, "retry", system="ip")


class RestartTests(LabTestCase):
    """A restart does not end the alarm of a failed program, not even for a moment."""

    def expect_lasting(self, id, alarms, seconds=4):
        def changed():
            return self.lab.alarms(id) != alarms

        end = self.world.now + seconds
        self.world.run_until(lambda: changed() or self.world.now >= end, seconds)
        assert_that(self.lab.alarms(id), equal_to(alarms))

    def take_system(self):
        """Take `ip` from its owner, where every program then fails; return the alarms."""
        self.lab.fails = lambda call: (call.node, call.system) == (OWNER, "ip")
        self.lab.services["web"].nodes = (STANDBY,)
        self.lab.apply()
        self.world.run(4)
        assert_that(sorted(self.lab.alarms()), equal_to(sorted(ALARMS.values())))
        return self.lab.alarms()

    def test_held(self):
        self.lab.fails = lambda call: (call.node, call.system) == (STANDBY, "ip")
        ask(self.world, OWNER, "drain", system="ip")
        self.world.run(3)
        alarms = self.lab.alarms(STANDBY)
        assert_that(sorted(alarms), equal_to(sorted(ALARMS.values())))
        self.lab.restart(STANDBY, "upgrade")
        self.expect_lasting(STANDBY, alarms)

    def test_taken_from_node(self):
        """The alarms outlast any restart, and peers know at once; `flip retry` ends them."""
        alarms = self.take_system()
        for how in RESTARTS:
            self.lab.restart(OWNER, how)
            record = self.world[OWNER].running_node.parts.membership.own.record
            assert_that(reported(record, ()).failed_program, how)
            self.expect_lasting(OWNER, alarms)
        self.lab.fails, since = (lambda call: False), len(self.lab.calls)
        ask(self.world, OWNER, "retry", system="ip")
        self.world.run(1)
        told = [self.lab.told(kind, since) for kind in KINDS]
        assert_that(told, equal_to([["ip release"], ["ip fault"], []]))
        assert_that(self.lab.alarms(), empty())
        self.lab.restart(OWNER, "kill")
        assert_that(self.lab.alarms(), empty())

    def test_program_removed(self):
        """A program that was removed while the node was down leaves no alarm."""
        self.lab.fails = lambda call: (call.node, call.system) == (STANDBY, "ip")
        ask(self.world, OWNER, "drain", system="ip")
        self.world.run(3)
        description = self.lab.description()
        for setting in "on_acquire", "on_release", "keepalived_notify":
            del description["cluster"]["system"]["ip"][setting]
        self.world[STANDBY].adopt(
            self.world.configuration_of(STANDBY, self.world.configure(description))
        )
        self.lab.notified = lambda id: {}
        self.lab.restart(STANDBY, "kill")
        assert_that(self.lab.alarms(STANDBY), empty())

    def test_former_role(self):
        """`flip retry` does not run the failed MASTER script of a run that was killed."""
        self.fail_over(SCRIPT, "master")
        self.patch(Eligibility, "standing", lambda *_: EligibilityState.UNKNOWN)
        self.lab.restart(STANDBY, "kill")
        since = len(self.lab.calls)
        ask(self.world, STANDBY, "retry")
        self.world.run(0.5)
        assert_that(self.lab.told(SCRIPT, since, STANDBY), empty())
        assert_that(list(self.lab.alarms(STANDBY)), equal_to([ALARMS[SCRIPT]]))


class OrderTests(LabTestCase):
    def test_rename(self):
        """The slow calls under the old name end before those under the new one start."""
        self.lab.duration = lambda call: 2 if call.system == "ip" else 0.01
        self.lab.rename()
        self.converge()
        expected = ["ip fault", "vip backup", "vip master"]
        assert_that(self.lab.told(SCRIPT, self.since), equal_to(expected))

    def test_late_release(self):
        """The old name may be released after the new one has been acquired."""
        machine = self.world[OWNER]
        usual, machine.hook_time = machine.hook_time, Uniform(4, 4)
        self.lab.rename()
        self.world.run_until(lambda: bool(machine.running_hooks), 1)
        machine.hook_time = usual
        self.converge(15)

    def test_stuck_release(self):
        """While the node holds a resource under its old name, the new name does not stop it."""
        self.world[OWNER].failing.add(("down", X))
        ask(self.world, OWNER, "drain", system="db")
        self.lab.services["web"].nodes = (STANDBY,)
        self.lab.apply()
        self.world[OWNER].failing.add(("alive", X))
        self.lab.services["web"].nodes = NODES
        self.lab.rename()
        self.world.run(5)
        wants = [
            self.lab.last[OWNER, kind][one].wants for kind, one in ((HOOK, X), (SCRIPT, "web"))
        ]
        assert_that(wants, equal_to([{X: True}, {"web": True}]))

    def test_taken_from_node(self):
        self.lab.services["web"].nodes = (STANDBY,)
        self.lab.apply()
        self.converge()
        assert_that(self.lab.serves(OWNER, NOTIFY), equal_to({Y, Z}))

    def test_independent(self):
        """A slow program delays no other kind, and no other system."""
        self.lab.duration = lambda call: 25 if (call.kind, call.system) == (HOOK, "ip") else 0.01
        ask(self.world, OWNER, "drain")
        self.world.run(4)
        waiting = [" ".join(one.split()[:3]) for one in self.lab.mismatches()]
        assert_that(waiting, equal_to([f"{id} hook {X}:" for id in NODES]))


class StopTests(LabTestCase):
    def stop(self, programs):
        stopped, began = Deferred.fromCoroutine(programs.stop()), self.world.now
        pending = programs.pending
        self.world.run_until(lambda: stopped.called, 100)
        self.successResultOf(stopped)
        return pending, self.world.now - began

    def test_slow_release(self):
        """Without a limit, a stop waits for the final calls, and retries none."""
        self.lab.duration, self.lab.fails = (lambda call: 20), (lambda call: call.system == "db")
        pending, seconds = self.stop(self.world[OWNER].running_node.parts.state_hooks)
        assert_that(sorted(pending), equal_to([f"db: on_release {Y}, {Z}", f"ip: on_release {X}"]))
        assert_that(round(seconds), equal_to(20))
        assert_that(sorted(self.lab.told(HOOK, self.since)), equal_to(["db release", "ip release"]))

    def test_backlog(self):
        """The running script ends, and the transitions between it and STOP are skipped."""
        self.lab.duration = lambda call: 20 if call.kind == SCRIPT else 0.01
        for command in "drain", "undrain":
            ask(self.world, OWNER, command, system="ip")
            self.world.run(2)
        pending, _ = self.stop(self.world[OWNER].running_node.parts.notifiers[0])
        assert_that(
            pending[:2], equal_to([f"ip: keepalived_notify {one}" for one in ("BACKUP", "MASTER")])
        )
        assert_that(
            self.lab.told(SCRIPT, self.since), equal_to(["ip backup", "db stop", "ip stop"])
        )
        assert_that(all(call.good for call in self.lab.calls if call.node == OWNER))

    def test_removed_system(self):
        """A node that stops before it has released a removed system still reports FAULT."""
        self.world[OWNER].hook_time = Uniform(2, 2)
        self.lab.services["web"].nodes = (STANDBY,)
        self.lab.apply()
        self.world[OWNER].leave()
        self.world.await_end(self.world[OWNER], 30)
        assert_that(self.lab.told(SCRIPT, self.since), equal_to(["ip fault", "db stop"]))


class GeneratedTests(SynchronousTestCase):
    """Random transitions, failures, reconfigurations and retries."""

    SEEDS = range(6)

    def test_sequences(self):
        for seed in self.SEEDS:
            self.play(seed)

    def play(self, seed):
        rng, broken, steps = random.Random(seed), set(), []
        lab = Lab(self, {"web": Service("s0", [X]), "db": Service("t0", [Y, Z])}, seed)
        lab.fails = lambda call: (call.node, call.kind) in broken
        lab.duration = lambda call: rng.choice((0.01, 0.01, 0.3, 1.5))
        for number in range(1, 13):
            steps.append(self.step(lab, rng, broken, number))
            lab.world.run(rng.choice((0.02, 0.2, 1, 3)))
        story = "\n".join((f"seed {seed}", *steps))
        lab.duration = lambda call: 0.01
        lab.world.run(12)
        assert_that(lab.overlaps, empty(), story)
        for id in NODES:
            for kind in (HOOK, SCRIPT):
                if lab.failed(id, kind):
                    assert_that(ALARMS[kind] in lab.alarms(id), f"no {kind} alarm on {id}; {story}")
        broken.clear()
        since = len(lab.calls)
        for id in NODES:
            ask(lab.world, id, "retry")
        lab.world.run(2)
        assert_that(list(lab.mismatches()), empty(), story)
        for id in NODES:
            assert_that(lab.alarms(id), empty(), story)
            assert_that(lab.told(NOTIFY, since, id), empty(), story)
            assert_that(not (lab.failed(id, HOOK) or lab.failed(id, SCRIPT)), story)

    def step(self, lab, rng, broken, number):
        id, kind = rng.choice(NODES), rng.choice(KINDS)
        key, other = rng.sample(sorted(lab.services), 2)
        service, members = lab.services[key], lambda one: flat(lab.services[one].data)
        step = rng.choice(("drain", "break", "retry", "rename", "regroup", "move", "take", "slow"))
        if step == "drain" and lab.world[id].running_node.parts.reconciler.systems:
            ask(lab.world, id, rng.choice(("drain", "undrain")))
        elif step == "break":
            broken ^= {(id, kind)}
        elif step == "retry":
            ask(lab.world, id, "retry")
        elif step == "slow":
            lab.world[id].hook_time = Uniform(0.01, 2)
        elif step == "rename":
            service.name = f"{service.name[0]}{rng.choice((0, number))}"
        elif step == "regroup":
            plain = [one.partition("/")[0] + rng.choice(("", "/24")) for one in members(key)]
            service.data = rng.choice((plain, [plain]))
        elif step == "move" and len(members(key)) > 1:
            moved, *service.data = members(key)
            lab.services[other].data = [*members(other), moved]
        elif step == "take":
            service.nodes = rng.choice((NODES, (OWNER,), (STANDBY,)))
        if step in ("rename", "regroup", "move", "take"):
            lab.apply()
        return f"{step} {id} {kind} {[astuple(one) for one in lab.services.values()]}"


def flat(data):
    return [member for one in data for member in ([one] if isinstance(one, str) else one)]


class SubscriberTests(ClusterTestCase):
    def test_broken_logger(self):
        """A node fails over although its membership log raises at every change."""
        for method in "_changed", "_quorum_changed":
            self.patch(MembershipLogger, method, lambda *arguments: 1 / 0)
        world = self.story()
        world["flip1"].leave()
        self.await_holdings(world, FLIP1_DOWN)
        assert_that(bool(self.flushLoggedErrors(ZeroDivisionError)))

    def break_logger(self):
        for method in "warn", "note":
            original = getattr(MembershipLogger, method)

            def log(logger, kind, *rest, original=original):
                return original(logger, kind, *rest) if kind == "started" else 1 / 0

            self.patch(MembershipLogger, method, log)

    def test_leases(self):
        """A node releases and regains its leases although it cannot log why."""
        self.break_logger()
        world = self.story(exclusive=True)
        world["flip1"].wall_offset += 60
        world.fault("step flip1:+60s")
        world.await_served("flip1", set(), 1)
        world.await_served("flip1", {TWO}, 2)
        assert_that(bool(self.flushLoggedErrors(ZeroDivisionError)))
