"""R7: the time for a rollout delays new data points, but never a failover."""

from __future__ import annotations

from itertools import product

from hamcrest import assert_that, empty, equal_to, less_than

from flip.cluster.wire.claims import Phase
from flip.reconciler.cluster.mismatch import ROLLOUT, VACANCY
from tests.simulated.scenarios.case import DETECTION, holdings, larger
from tests.simulated.scenarios.command_line_case import CommandLineCase
from tests.simulated.scenarios.lagging import CHECK
from tests.support.samples import sampled

LOSSES = ("leave n0", "kill n0", "fail-check n0", "cut n0")
DISTURBANCES = (None, "restart n1", "upgrade n1", "drain n1")  # of the stand-in
CASES = list(product(LOSSES, DISTURBANCES, (False, True)))
ENDS = ("kill", {}), ("reboot", {}), ("reboot", {"failback": "manual"})
RESTART_CASES = list(product(("n0", "n1"), (0.5, 2 * ROLLOUT), ENDS))
EARLIER_FAULTS = (None, "kill n3", "fail-check n3", "drain n3", "fail-check n0,n1,n2,n3,n4")


class StandInCase(CommandLineCase):
    def found(self, count=3, data=6, top=(), **settings):
        self.file = larger(count, data, **dict(top))
        self.system = self.file["cluster"]["system"]["ip"]
        self.system |= {"check": [CHECK], **settings}
        self.data = set(self.system["data"])
        self.ids = list(self.file["servers"])
        self.launch(self.file)
        self.file["ping_timeout"] = 1400
        self.commit(15)

    def commit(self, seconds):
        self.request("n0", "apply", file=self.file, force=True, timeout=120)
        self.world.run(seconds)

    def leave_behind(self, id, seconds):
        """Commit a revision that a node cannot activate, and that assigns everything to it."""
        self.outdate(id)
        self.file["servers"][id]["weight"] = 100
        self.commit(seconds)

    def served_by(self, *ids):
        held = holdings(self.world)
        return set().union(*(held[id] for id in ids))


class LossTests(StandInCase):
    @sampled(CASES, small=[*CASES[::8], CASES[18]])
    def test_failover_does_not_wait_for_the_end_of_a_rollout(self, cases):
        for loss, disturbance, exclusive in cases:
            self.found(**{"exclusive": True, "lease": 4000} if exclusive else {})
            self.leave_behind("n2", 0.5)
            if disturbance:
                self.fault(disturbance, 2)
            self.fault(loss, 0)
            took = self.world.run_until(lambda: self.served_by("n1", "n2") == self.data, 30)
            bound = DETECTION + 4 * exclusive
            assert_that(took, less_than(bound), str((loss, disturbance, exclusive)))

    @sampled(RESTART_CASES, small=[RESTART_CASES[n] for n in (0, 2, 5, 7, 9)])
    def test_holder_that_restarts_before_it_is_detected_leaves_no_gap(self, cases):
        for id, after, (end, settings) in cases:
            self.found(**settings)
            self.file["servers"]["n1" if id == "n0" else "n0"]["weight"] = 10  # the stand-in
            self.leave_behind("n2", after)
            getattr(self.world[id], end)()
            self.world.start(id)
            self.world.run(DETECTION)
            claims = [self.world[one].running_node.parts.reconciler.claims() for one in self.ids]
            held = [
                datum for one in claims for datum, p in one.get("ip", {}).items() if p is Phase.HELD
            ]
            assert_that(sorted(held), equal_to(sorted(self.data)), str((id, after, end)))

    def test_share_of_a_removed_server_does_not_wait_for_the_end_of_a_rollout(self):
        self.found(5)
        del self.file["servers"]["n0"]
        self.outdate("n2")
        self.file["servers"]["n2"]["weight"] = 100
        self.request("n1", "apply", file=self.file, force=True, timeout=120)
        self.world.run(VACANCY / 2)  # an ordinary rollout ends in this time, and needs no stand-in
        assert_that("d0" in self.served_by("n1", "n2", "n3", "n4"), equal_to(False))
        self.world.run(VACANCY)
        assert_that(self.served_by("n1", "n2", "n3", "n4"), equal_to(self.data))

    def test_stand_in_that_has_just_started_does_not_wait(self):
        """The holder's time for the rollout has long ended, so it releases at once."""
        self.found()
        self.fault("leave n1")
        self.leave_behind("n2", 2 * ROLLOUT)
        self.fault("fail-check n0")
        self.world.start("n1")
        took = self.world.run_until(lambda: self.served_by("n1", "n2") == self.data, 30)
        assert_that(took, less_than(DETECTION))

    def test_broken_holder_releases_only_for_a_stand_in_that_it_can_reach(self):
        for partition, serving in (("n1", ("n0", "n2")), ("n0/n1", ("n1", "n2"))):
            self.found()
            self.leave_behind("n2", 0.5)
            self.fault(f"cut {partition}", 5)
            self.fault("fail-check n0", DETECTION)
            assert_that(self.served_by(*serving), equal_to(self.data), partition)

    def test_pair_with_a_witness_serves_everything(self):
        for loss in LOSSES[:3]:
            self.found(2, top={"witness": {"ping": ["10.0.9.9"]}})
            self.leave_behind("n1", 0.5)
            self.fault(loss, 2 * DETECTION)
            serving = ("n0", "n1") if loss == "fail-check n0" else ("n1",)
            assert_that(self.served_by(*serving), equal_to(self.data), loss)

    def test_addresses_are_released_at_the_pace_of_the_stand_in(self):
        data = [f"10.1.{number // 200}.{number % 200 + 1}" for number in range(450)]
        self.file = larger(3, 0)
        self.system = {"provider": "address", "type": "failover", "check": [CHECK], "data": data}
        self.file["cluster"]["system"]["ip"] = self.system | {"config": {"interface": "eth0"}}
        self.launch(self.file)
        self.file["ping_timeout"] = 1400
        self.commit(15)
        self.outdate("n2")
        self.file["servers"]["n2"]["priority"] = -1
        self.commit(2 * ROLLOUT)
        self.fault("latency 20ms", 0)
        self.fault("fail-check n0", 0)
        unserved = []

        def done():
            unserved.append(len(data) - len(self.served_by("n0", "n1")))
            return len(self.served_by("n1")) == len(data)

        self.world.run_until(done, 10)
        assert_that(max(unserved), less_than(101))


class RolloutTests(StandInCase):
    @sampled(EARLIER_FAULTS, small=[EARLIER_FAULTS[n] for n in (1, 3, 4)])
    def test_only_the_loss_of_a_holder_ends_the_time_for_a_rollout(self, faults):
        """A new data point would otherwise start on a stand-in, and move again."""
        for earlier in faults:
            self.found(5, all_unfit="divide", delay=10000)  # makes the invariant Served patient
            self.world.run(15)
            self.file["servers"]["n0"]["weight"] = 2
            self.commit(15)  # n3 is a holder during this rollout
            if earlier:
                self.fault(earlier, 15)
            self.system["data"] = [*self.system["data"], "new"]
            self.leave_behind("n2", ROLLOUT / 2)
            assert_that(self.served_by(*self.world.machines) - self.data, empty(), str(earlier))
