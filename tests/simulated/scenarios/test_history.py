"""Drains, failback and quarantine across configuration changes and restarts."""

import json

from hamcrest import assert_that, close_to, empty, equal_to, has_entries
from msgspec.structs import replace
from twisted.internet.task import deferLater

from flip.cluster.journal.disk import REGISTER
from flip.cluster.wire.eligibility import EligibilityState
from flip.node.reconfiguration.reload import Reload
from flip.reconciler.candidacy.quarantine_states import PROVEN
from flip.simulation.faults import read, schedule_faults
from flip.simulation.method import Method
from flip.simulation.world import World
from tests.simulated.oracles.invariants import Invariants
from tests.simulated.scenarios.case import ClusterTestCase, larger
from tests.support.marks import quick
from tests.unit.control.requests import ask

FIT, RETURNED, DRAINED, FAILING = list(EligibilityState)[:4]
IP, WEB, BOTH = {"ip": ["x"]}, {"web": ["x"]}, {"ip": ["x"], "db": ["y"]}


def file(systems=IP, arbiter=None, **settings):
    """Return three servers, of which n0 is the default owner of everything."""
    description = larger(3, 0)
    template = description["cluster"]["system"].pop("ip") | {"type": "failover", **settings}
    for name, data in systems.items():
        description["cluster"]["system"][name] = template | {"data": data}
    for priority, (id, server) in enumerate(description["servers"].items()):
        server |= {"priority": priority, "systems": [] if id == arbiter else [*systems]}
    return description


def after(seconds):
    return {"after": seconds * 1000}


class HistoryCase(ClusterTestCase):
    def begin(self, description, *later):
        """Start a cluster; `change` applies the later files in turn."""
        self.files = {f"file{n}": one for n, one in enumerate(later)}
        self.world = world = World(description, 1, dict(self.files))
        world.agree(description)
        Invariants(world)
        self.addCleanup(world.close)
        world.start()
        world.run(4)
        self.node = world["n0"]
        return world

    def change(self, method=Method.APPLY):
        name = next(iter(self.files))
        del self.files[name]
        self.world.change(method, name)
        self.world.run_until(lambda: not self.world.changing, 30)
        self.world.run(0.5)

    def restart(self):
        before = self.node.running_node
        schedule_faults(self.world, [read(f"upgrade n0@{round(self.world.now + 0.01, 3)}")])
        self.world.run_until(lambda: self.node.node not in (None, before), 10)
        self.world.run(1)

    def reboot(self):
        self.node.kill()
        self.world.run(4)
        self.node.start()
        self.world.run(1)

    @property
    def reconciler(self):
        return self.node.running_node.parts.reconciler

    def eligibility_states(self):
        return {name: self.node.eligibility_state(name) for name in self.node.config.me.systems}

    def owner(self, datum="x"):
        machines = self.world.machines.values()
        (owner,) = (
            one.id for one in machines if datum in {held for _, held in one.resources.served}
        )
        return owner

    def eligible_at(self, limit=60):
        self.world.run_until(lambda: set(self.eligibility_states().values()) == {FIT}, limit)
        return self.world.now


@quick
class DrainTests(HistoryCase):
    def test_node_drain_covers_added_and_renamed_systems(self):
        world = self.begin(file(), file(BOTH), file({"web": ["x"], "db": ["y"], "job": ["z"]}))
        ask(world, "n0", "drain")
        world.run(1)
        self.node.hooks.runs.clear()
        self.change()
        self.reboot()
        self.change()
        self.restart()
        assert_that(
            self.eligibility_states(), equal_to(dict.fromkeys(("db", "job", "web"), DRAINED))
        )
        assert_that([run for run in self.node.hooks.runs if "alive" in run], empty())
        assert_that(ask(world, "n0", "status"), has_entries(drained=True))
        ask(world, "n0", "undrain")
        world.run(1)
        assert_that({self.owner(one) for one in "xyz"}, equal_to({"n0"}))

    def test_drained_arbiter_stays_drained_when_it_gets_systems(self):
        world = self.begin(file(arbiter="n0"), file())
        ask(world, "n0", "drain")
        self.reboot()
        self.change()
        assert_that([self.eligibility_states(), self.owner()], equal_to([{"ip": DRAINED}, "n1"]))

    def test_system_drain_follows_a_rename_and_covers_nothing_else(self):
        """This also holds if the node is stopped while its file is edited."""
        for method in (Method.APPLY, Method.RESTART):
            world = self.begin(file(), file({"web": ["x"], "db": ["y"]}))
            ask(world, "n0", "drain", system="ip")
            self.change(method)
            assert_that(self.eligibility_states(), equal_to({"web": DRAINED, "db": FIT}))

    def test_undrained_system_of_a_drained_node_survives_a_rename(self):
        world = self.begin(file(BOTH), file({"web": ["x"], "db": ["y"], "job": ["z"]}))
        ask(world, "n0", "drain")
        ask(world, "n0", "undrain", system="ip")
        self.change()
        assert_that(
            self.eligibility_states(), equal_to({"web": FIT, "db": DRAINED, "job": DRAINED})
        )

    def test_drain_state_is_compatible_with_earlier_versions(self):
        """Those read the list of systems, and a complete list of theirs means a drained node."""
        world = self.begin(file(), file(BOTH), file(BOTH | {"job": ["z"]}))
        ask(world, "n0", "drain")
        self.change()
        self.node.kill()
        written = json.loads(self.node.disk.saved[REGISTER])
        assert_that(written, has_entries(drained=["db", "ip"]))
        del written["drain_scope"], written["checksum"]
        self.node.disk.saved[REGISTER] = json.dumps(written).encode()
        self.node.start()
        self.change()
        assert_that(
            self.eligibility_states(), equal_to(dict.fromkeys(("db", "ip", "job"), DRAINED))
        )


class FailbackTests(HistoryCase):
    def wait(self, failback, *later):
        """Reboot n0, and return the time at which it rejoined."""
        self.begin(file(failback=failback), *later)
        self.reboot()
        assert_that([self.eligibility_states(), self.owner()], equal_to([{"ip": RETURNED}, "n1"]))
        return self.reconciler.failback.states["ip"].since

    def test_new_failback_delay_counts_from_the_return(self):
        for old, new in ((after(8), 14), (after(50), 8), ("manual", 8)):
            returned = self.wait(old, file(failback=after(new)))
            self.change()
            assert_that(self.eligible_at(), close_to(returned + new, 0.01))

    def test_change_to_manual_cancels_a_delayed_failback(self):
        self.wait(after(8), file(failback="manual"))
        self.change()
        self.world.run(10)
        assert_that(self.owner(), equal_to("n1"))

    def test_change_to_auto_or_an_elapsed_delay_fails_back_at_once(self):
        for new in ("auto", after(1)):
            self.wait("manual", file(failback=new))
            self.world.run(1)
            self.change()
            assert_that(self.owner(), equal_to("n0"))

    def test_policy_changed_during_an_absence_applies_on_return(self):
        """The node starts with the old revision, whose policy and systems no longer count."""
        manual = file({"web": ["x"], "db": ["y"]}, failback="manual")
        world = self.begin(file(), file(delay=60), manual)
        self.change()
        self.node.kill()
        world.run(4)
        world.change(Method.APPLY, "file1")
        world.run(5)
        self.node.start()
        world.run(5)
        assert_that(self.eligibility_states(), equal_to({"web": RETURNED, "db": RETURNED}))
        assert_that([self.owner("x"), self.owner("y")], equal_to(["n1", "n1"]))

    def test_node_ready_before_catching_up_obeys_the_new_policy(self):
        """Its old setting, which requires no wait, must not decide."""
        world = self.begin(file(), file(failback="manual"))
        self.node.reboot()
        world.run(5)
        world.change(Method.APPLY, "file0")
        world.run(5)
        follow = Reload.follow

        async def slowly(reload, revision):
            await deferLater(self.node.reactor, 0.04)
            await follow(reload, revision)

        self.patch(Reload, "follow", slowly)
        self.node.start()
        world.run(5)
        assert_that([self.eligibility_states(), self.owner()], equal_to([{"ip": RETURNED}, "n1"]))

    def test_wait_survives_a_rename_and_a_restart(self):
        returned = self.wait(after(15), file(WEB, failback=after(15)))
        self.change()
        self.restart()
        assert_that(self.reconciler.failback.states["web"].incumbents, equal_to({"n1"}))
        assert_that(self.eligible_at(), close_to(returned + 15, 0.01))

    def test_a_change_is_not_a_return(self):
        """Every node is eligible for an added or renamed system, also after its first check."""
        for settings in ({}, {"check": {"tcp": "127.0.0.1:80"}}):
            settings |= {"failback": "manual", "type": "shard"}
            changed = file({"web": ["x"], "db": ["a", "b", "c"]}, **settings)
            world = self.begin(file(**settings), changed)
            self.change()
            world.run(2)
            found = {
                one.eligibility_state(name)
                for one in world.machines.values()
                for name in changed["cluster"]["system"]
            }
            assert_that(found, equal_to({FIT}))
            assert_that({self.owner(one) for one in "abc"}, equal_to({"n0", "n1", "n2"}))


class IsolationTests(HistoryCase):
    def test_isolation_time_survives_a_restart(self):
        world = self.begin(file())
        schedule_faults(world, [read("cut n0/n1,n2@4.01")])
        world.run_until(lambda: self.reconciler.readiness.isolated, 10)
        since = self.reconciler.readiness.state.since
        self.restart()
        state = self.reconciler.readiness.state
        assert_that([self.reconciler.readiness.isolated, state.since], equal_to([True, since]))


class DelayTests(HistoryCase):
    def test_new_delay_applies_to_a_placement_that_is_waiting(self):
        world = self.begin(file(delay=3000), file(delay=100))
        ask(world, "n0", "drain")
        self.change()
        assert_that(self.owner(), equal_to("n1"))


class QuarantineTests(HistoryCase):
    def quarantine(self, description, *later):
        """Make the hook fail on n0, which has been stable, and return the time of the release."""
        world = self.begin(description, *later)
        quarantine = self.reconciler.systems["ip"].quarantine
        quarantine.state = replace(quarantine.state, trust=PROVEN)
        quarantine.gave_up("x", "alive: failed")
        world.run(1)
        assert_that([self.eligibility_states(), self.owner()], equal_to([{"ip": FAILING}, "n1"]))
        return quarantine.state.stage.since

    def test_new_retry_after_counts_from_the_failure(self):
        for old, new in ((5, 12), (50, 8)):
            released = self.quarantine(file(retry_after=old * 1000), file(retry_after=new * 1000))
            self.change()
            assert_that(self.eligible_at(), close_to(released + new, 0.01))

    def test_quarantine_survives_unrelated_changes_and_a_restart(self):
        settings = {"retry_after": 20000, "hook_timeout": 900}
        changes = (
            file({"ip": ["x", ["y", "z"]]}, on_acquire="acquired", verify="verify", **settings),
            file(WEB, **settings),
            file(WEB, exclusive=True, **settings),
        )
        released = self.quarantine(file(**settings), *changes)
        for _ in changes:
            self.change()
            assert_that(set(self.eligibility_states().values()), equal_to({FAILING}))
        self.restart()
        assert_that(self.eligible_at(), close_to(released + 20, 0.01))

    def test_quarantine_ends_when_the_hook_config_or_type_changes(self):
        for change in ({"config": {"mode": "new"}}, {"type": "replicate"}):
            self.quarantine(file(), file(WEB, **change))
            self.change()
            assert_that(self.eligibility_states(), equal_to({"web": FIT}))
