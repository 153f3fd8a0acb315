"""`flip pause` and `flip resume`, on simulated nodes."""

from __future__ import annotations

import copy

from hamcrest import assert_that, close_to, contains_string, empty, equal_to, has_items
from twisted.internet.defer import Deferred

from flip.errors import CannotRestart
from flip.monitoring.reports.status import status
from flip.reconciler.local.hook_state import Activity
from flip.simulation.distributions import Uniform
from flip.simulation.faults import read
from flip.simulation.schedules.schedule import Schedule
from tests.simulated.laws.changes import apply
from tests.simulated.oracles.play import play
from tests.simulated.scenarios.case import holdings, larger
from tests.simulated.scenarios.command_line_case import CommandLineCase
from tests.support.marks import first_tier, quick

MARKS = [first_tier]

VIP = "192.0.2.20"
UNIT = "db.service"
POINT = "ip", VIP
CHECK = {"tcp": "127.0.0.1:80", "interval": 1000, "fall": 3, "rise": 1}
JOB = {"alive": "start", "down": "stop", "verify": "test", "check_interval": 1000}
ADDRESS = {"provider": "address", "config": {"interface": "eth0"}}


def described(**settings):
    description = larger(3, 0)
    description["cluster"]["system"]["ip"] = {"type": "failover", "data": [VIP]} | settings
    return description


class PauseCase(CommandLineCase):
    def begin(self, **settings):
        self.launch(described(**settings))
        self.owner = self.world["n0"]

    def pause(self, options=""):
        assert_that(self.on("n0", f"pause {options}"), equal_to(0), self.err.getvalue())
        self.owner.faults.checks.paused["ip"] = "ip"
        self.began = self.world.now

    def resume(self):
        assert_that(self.on("n0", "resume"), equal_to(0))
        self.owner.faults.checks.paused.clear()

    def status(self, id="n0"):
        return status(self.world[id].running_node.parts)

    def holders(self):
        return [id for id, held in holdings(self.world).items() if held]

    def started(self):
        return {one[0] for one in self.hooks_since(self.began) if one[1] == "alive"}


class CheckTests(PauseCase):
    def test_failing_check_moves_nothing_until_it_fails_after_the_pause(self):
        self.begin(**JOB, check=CHECK)
        self.pause()
        self.fault("fail-check n0", 10)
        self.resume()
        self.world.run(1.5)
        assert_that(self.holders(), equal_to(["n0"]))
        self.world.run(4)
        assert_that(self.holders(), equal_to(["n1"]))

    def test_probe_that_began_in_the_pause_does_not_count(self):
        self.begin(**JOB, check=CHECK | {"fall": 1, "timeout": 900})
        self.pause()
        self.fault("hang-check n0", 3)
        check = self.owner.node.parts.health._checks["ip"][0]
        self.world.run_until(lambda: check.memory().due is None, 2)
        self.world.run(0.001)
        self.owner.faults.checks.hangs.clear()
        self.resume()
        self.world.run(3)
        assert_that(self.started(), empty())

    def test_failures_before_the_pause_do_not_add_to_those_after_it(self):
        self.begin(**JOB, check=CHECK)
        self.fault("fail-check n0", 0)
        self.world.run_until(lambda: self.status()["systems"]["ip"]["check"]["failures"] == 2, 3)
        self.pause()
        self.world.run(2)
        self.resume()
        self.world.run(1.9)
        assert_that(self.started(), empty())

    def test_probe_that_is_stuck_counts_only_after_the_pause(self):
        self.begin(**JOB, check=CHECK | {"fall": 1})
        self.pause()
        self.patch(self.owner.node.parts.health._prober, "probe", lambda *_: Deferred())
        self.world.run(8)
        assert_that(self.started(), empty())
        self.resume()
        self.world.run_until(lambda: self.holders() == ["n1"], 4)

    def test_run_that_adopts_nothing_keeps_the_pause_and_takes_a_first_result(self):
        self.begin(**JOB, check=CHECK)
        self.pause()
        self.patch(self.world["n0"].node.parts.membership.roster, "older", lambda: ["n2"])
        self.world.run(1)
        self.fault("upgrade n0", 8)
        shown = self.status()
        assert_that((shown["adopted"], self.holders()), equal_to((False, ["n0"])))
        assert_that(shown["systems"]["ip"]["paused"], close_to(3591, 1))

    def test_preview_keeps_the_results_too(self):
        self.begin(**JOB, check=CHECK)
        self.pause()
        self.fault("fail-check n0", 1)
        changed = described(**JOB, check=CHECK | {"timeout": 700})
        assert_that(apply(self.world, "n1", changed)["moves"], empty())
        changed["cluster"]["system"] = {"db": changed["cluster"]["system"]["ip"]}
        for server in changed["servers"].values():
            server["systems"] = ["db"]
        self.owner.faults.checks.fails.add("db")
        moves = apply(self.world, "n1", changed, dry=True)["moves"]
        assert_that({one["target"] for one in moves}, equal_to({None, "n0"}))
        assert_that(self.holders(), equal_to(["n0"]))

    def test_pause_on_a_node_that_serves_nothing_warns(self):
        self.begin(**JOB)
        self.pause()
        assert_that("Warning" in self.out.getvalue(), equal_to(False))
        assert_that(self.on("n1", "pause ip"), equal_to(0))
        assert_that(self.out.getvalue(), contains_string("run the command there"))

    def test_link_check_still_counts(self):
        self.begin(**JOB, check={"link": "eth1"})
        self.pause()
        self.fault("link n0/eth1", 2)
        assert_that(self.holders(), equal_to(["n1"]))

    def test_pause_is_reported_everywhere_survives_a_restart_and_expires(self):
        self.begin(**JOB, check=CHECK)
        self.pause("ip --for 30s")
        self.fault("fail-check n0", 1)
        for id in self.world.machines:
            troubles = [(one["code"], one["severity"]) for one in self.status(id)["troubles"]]
            assert_that(troubles, equal_to([("paused", "warning")]))
        assert_that(self.on("n0", "status"), equal_to(0))
        assert_that(self.out.getvalue(), contains_string("ip: PAUSED"))
        self.fault("upgrade n0", 9)
        assert_that(self.status()["systems"]["ip"]["paused"], close_to(20, 0.1))
        self.world.run(19.99)
        assert_that(self.started(), empty())
        self.owner.node.parts.reconciler.pauses.on_change(self.owner.faults.checks.paused.clear)
        self.world.run_until(lambda: self.holders() == ["n1"], 5)
        kinds = [event.kind for event in self.owner.node.journal.events(100)]
        assert_that(kinds, has_items("paused", "resumed"))

    def test_pause_lasts_an_hour_and_bad_input_is_refused(self):
        self.begin(**JOB)
        lines = "pause --for 0", "pause --for 8d", "pause db", "resume db", "pause --for soon"
        assert_that([self.on("n0", line) for line in lines], equal_to([1, 1, 1, 1, 2]))
        self.pause()
        assert_that(self.status()["systems"]["ip"]["paused"], close_to(3600, 1))


class ServiceTests(PauseCase):
    def test_stopped_service_is_left_alone_until_the_pause_ends(self):
        self.begin(**JOB)
        self.pause()
        self.fault("vanish n0", 10)
        self.owner.node.parts.reconciler.reannounce()
        self.fault("upgrade n0", 5)
        assert_that(self.started(), empty())
        self.resume()
        self.world.run(2)
        assert_that(self.holders(), equal_to(["n0"]))

    def test_running_verification_is_discarded(self):
        self.begin(**JOB)
        self.owner.hooks.duration = Uniform(0.5, 0.5)
        self.fault("vanish n0", 0)
        holding = self.owner.node.parts.reconciler.systems["ip"].holdings[VIP]
        self.world.run_until(lambda: holding.hook.activity is Activity.CHECK, 2)
        self.pause()
        self.world.run(2)
        assert_that(holding.verification.missing, equal_to(False))

    def test_repair_that_fails_in_the_pause_causes_no_quarantine(self):
        self.begin(**JOB, alive_attempts=1)
        self.fault("fail-hook n0/alive", 0)
        self.fault("vanish n0", 0)
        self.world.run_until(lambda: POINT in self.owner.resources.served, 2)
        self.pause()
        self.world.run(10)
        assert_that(self.status()["systems"]["ip"]["standing"], equal_to("fit"))

    def test_vip_is_still_restored(self):
        self.begin(**ADDRESS)
        self.pause()
        self.fault("vanish n0", 2)
        assert_that(self.holders(), equal_to(["n0"]))

    def test_restart_that_would_hand_over_a_stopped_service_is_refused(self):
        self.begin(**JOB, exclusive=True)
        self.pause()
        self.fault("vanish n0", 0)
        prepared = Deferred.fromCoroutine(self.owner.node.parts.restart.prepare())
        self.world.run(3)
        assert_that(str(self.failureResultOf(prepared, CannotRestart)), contains_string("resume"))
        assert_that(self.started(), empty())

    def test_pause_survives_a_restart_that_hands_over_a_running_service(self):
        self.begin(**JOB, exclusive=True)
        self.pause()
        before = self.owner.node
        self.fault("upgrade n0", 10)
        assert_that(self.owner.node is before, equal_to(False))
        assert_that(self.status()["systems"]["ip"]["paused"], close_to(3590, 1))


@quick
class UnitTests(PauseCase):
    def systemctl(self, verb):
        self.owner.services.systemctl((verb, "--", UNIT), lambda reply: None)

    def running_on(self):
        return [id for id, one in self.world.machines.items() if one.services[UNIT].runs]

    def test_stopped_unit_is_started_only_after_the_pause(self):
        """Not by its watch, a re-announcement, the repair of its VIP or a restart of flip."""
        for settings in ({}, ADDRESS):
            self.begin(units=[UNIT], **settings)
            self.pause()
            self.systemctl("stop")
            self.world.run(5)
            self.owner.node.parts.reconciler.reannounce()
            addresses = [*self.owner.placement.addresses_of(POINT)] if settings else []
            for address in addresses:
                self.owner.stack.remove(address)
            self.world.run(3)
            assert_that(POINT in self.owner.resources.addressed, equal_to(bool(settings)))
            self.fault("upgrade n0", 6)
            assert_that(self.running_on(), empty())
            self.resume()
            self.world.run(3)
            assert_that(self.running_on(), equal_to(["n0"]))

    def test_pause_ends_a_repair_that_keeps_failing(self):
        self.begin(units=[UNIT], **ADDRESS)
        self.owner.services.failing.add(("start", UNIT))
        self.systemctl("stop")
        self.world.run_until(lambda: self.status()["systems"]["ip"]["failed"], 5)
        self.pause()
        self.world.run(10)
        assert_that(self.status()["systems"]["ip"]["standing"], equal_to("fit"))

    def test_restart_by_hand_does_not_count_towards_quarantine(self):
        self.begin(units=[UNIT], exclusive=True, **ADDRESS)
        for _ in range(3):
            self.pause()
            self.systemctl("stop")
            self.world.run(3)
            self.systemctl("start")
            self.world.run(0.1)
            self.resume()
            self.world.run(2.5)
        kinds = {event.kind for event in self.owner.node.journal.events(100)}
        assert_that((self.running_on(), kinds & {"drift"}), equal_to((["n0"], set())))


class ScheduleTests(PauseCase):
    def test_pause_follows_a_rename_and_a_move_is_played(self):
        file = described(**JOB, check=CHECK)
        renamed = copy.deepcopy(file)
        renamed["cluster"]["system"] = {"db": file["cluster"]["system"]["ip"]}
        for server in renamed["servers"].values():
            server["systems"] = ["db"]
        faults = "pause n0/ip@6-20", "vanish n0@7", "fail-check n0@7-18", "apply renamed@14"
        worlds = []
        schedule = Schedule(file, 1, 25, (*faults, "move db/n2@22"), files={"renamed": renamed})
        play(schedule, worlds.append)
        assert_that(worlds[0].base.systems["db"].order, equal_to(("n2",)))
        assert_that(read("move 10.0.0.1/24/n1@3").name, equal_to("10.0.0.1/24"))
