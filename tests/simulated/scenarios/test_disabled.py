"""What nodes and the other commands do with a disabled system."""

from hamcrest import (
    assert_that,
    contains_string,
    empty,
    equal_to,
    has_entries,
    has_length,
    not_,
    only_contains,
)

from flip.allocation import plan
from flip.simulation.distributions import Uniform
from flip.simulation.host import validated
from tests.simulated.scenarios.service_case import DB, PROVIDER, UNITS, VIP, Steps, described
from tests.support.marks import first_tier
from tests.unit.control.requests import ask
from tests.unit.node.reconfiguration.case import with_system
from tests.unit.node.reconfiguration.disable_case import FENCED, DisableCase

MARKS = [first_tier]  # guarantees


class NodeTests(DisableCase):
    def test_only_true_changes_the_digest(self):
        flags = {}, {"disabled": False}, {"disabled": True}
        absent, false, true = (validated(described(**UNITS, **flag)).digest for flag in flags)
        assert_that(false, equal_to(absent))
        assert_that(true, not_(equal_to(absent)))

    def test_owner_that_was_away_starts_nothing(self):
        self.service()
        self.fault("reboot n0", 10)
        self.disable()
        steps = Steps(self.world)
        self.world.start("n0")
        self.world.run(15)
        assert_that(steps.seen, empty())

    def restore(self, settings):
        self.service(settings)
        self.disable()
        self.fault(f"start-unit n0/{DB}", 1)
        unit = self.world["n0"].services.units[DB]
        self.reload("n0", with_system(self.file, delay=70))
        former = self.node()
        self.fault("upgrade n0", 10)
        assert_that(self.node(), not_(equal_to(former)))
        assert_that(unit.runs)
        self.restart("n0")
        assert_that(not unit.runs)

    def test_only_a_new_start_of_flip_stops_a_unit_that_was_started_by_hand(self):
        self.restore(UNITS)

    def test_only_a_new_start_of_flip_stops_such_a_fenced_unit(self):
        self.restore(FENCED)

    def test_cleanup_without_a_claim_is_awaited(self):
        self.running()
        self.disable()
        self.world["n2"].hooks.duration = Uniform(8, 8)
        self.restart("n2")
        assert_that(self.node("n2").parts.reconciler.claims(), empty())
        request = self.commit(True)
        assert_that(self.follow(request, limit=0), has_entries(text="n2: stopping"))
        assert_that(self.follow(request), has_entries(state="stopped"))

    def test_notify_script_gets_backup_and_is_awaited(self):
        self.service({**PROVIDER, "keepalived_notify": [{"name": "VI", "notify": "notify"}]})
        self.world["n0"].hooks.duration = Uniform(3, 3)
        request = self.commit(True)
        assert_that(self.follow(request, limit=1), has_entries(state="moving"))
        assert_that(self.follow(request), has_entries(state="stopped"))
        assert_that(self.world["n0"].hooks.script_calls[-1], contains_string("BACKUP"))

    def test_failing_state_hook_fails_the_stop(self):
        self.service({**PROVIDER, "on_release": "demote"})
        self.world["n0"].faults.failing_hooks.add(("release", VIP))
        assert_that(self.disable(), has_entries(state="failed"))


class CommandTests(DisableCase):
    def setUp(self):
        super().setUp()
        self.service()
        self.fault(f"slow-stop n0/{DB}:5s")
        self.request = self.commit(True)
        self.world.run(1)

    def test_move_is_refused(self):
        moving = self.node().parts.move_command.commit({"name": "ip", "target": "n2"})
        assert_that(self.refused(self.result, moving), contains_string("flip enable ip"))

    def test_plan_has_no_owner_and_no_outage(self):
        answer = self.result(self.node().parts.plan_command.plan({"scenarios": [[], ["n1", "n2"]]}))
        nothing = has_entries(owners={"ip": {}}, unserved={"ip": {}})
        assert_that(answer["outcomes"], only_contains(nothing))
        assert_that(plan(self.node().config)["ip"].values(), only_contains(has_length(0)))

    def test_drain_waits_only_for_the_stop(self):
        self.fault("drain n0,n1,n2", 1)
        assert_that(ask(self.world, "n0", "drain-progress"), has_entries(state="moving"))
        self.follow(self.request)
        done = has_entries(state="served", text="ip is disabled")
        assert_that(ask(self.world, "n0", "drain-progress"), done)
