"""What an operator reads about a disabled system."""

import io
from contextlib import redirect_stdout

from hamcrest import (
    assert_that,
    contains_exactly,
    contains_string,
    empty,
    ends_with,
    equal_to,
    has_entries,
    has_item,
    is_not,
)
from twisted.internet.task import deferLater

from flip.base.alarms import AlarmCode
from flip.base.steps import at_once
from flip.cli.inspection.overview import show
from flip.cli.inspection.owners import show_owners
from flip.cli.page import Page
from flip.monitoring.movement import handovers
from flip.monitoring.reports.ownership import where
from flip.monitoring.reports.status import status
from flip.monitoring.reports.systemd_reporter import StartupProgress, status_line
from flip.node.node import Node
from flip.reconciler.checks.states import routine
from flip.simulation.distributions import Uniform
from flip.simulation.faults import read
from flip.simulation.services import UnitState
from tests.simulated.scenarios.case import CHECK, holdings
from tests.simulated.scenarios.lagging import LaggingCase
from tests.simulated.scenarios.log_case import FILES
from tests.simulated.scenarios.quiet_case import PAUSE, QuietCase
from tests.simulated.scenarios.service_case import DB, VIP
from tests.simulated.scenarios.verdict_case import codes
from tests.unit.control.web.sites import scrape
from tests.unit.node.reconfiguration.case import with_servers, with_system

IDS = "n0", "n1", "n2"
ALL = ",".join(IDS)
CYCLE = {("released", "disabled"), ("taken", "enabled")}
REPLICAS = with_servers(with_system(FILES["hooks"], type="replicate"), n2={"systems": []})
THREE = [VIP, "192.0.2.21", "192.0.2.22"]


class DisabledReportCase(QuietCase):
    def serving(self, kind, **settings):
        """Start without invariants, which know nothing of stray units."""
        file = with_system(FILES[kind], **settings)
        self.begin(self.unchecked(file), file)
        self.logs.clear()

    def change(self, *, disabled, then=0):
        self.apply(with_system(self.file, disabled=disabled), "n1", force=True)
        self.world.run(then)

    def health(self, id):
        document = status(self.node(id).parts)
        return document["headline"]

    def expect_health(self, text, ids=IDS):
        for id in ids:
            assert_that(self.health(id), contains_string(text))

    def moves(self, id):
        """Return the kinds and reasons of the moves since the system was disabled."""
        events = self.node(id).journal.events(999)
        first = [event.kind for event in events].index("disabled")
        return {(event.kind, event.about.reason) for event in events[first:] if event.about.reason}

    def mailed(self, id):
        return [mail["text"] for mail in self.mails(id)]


class QuietDisablingTests(DisabledReportCase):
    def sample(self):
        super().sample()
        if self.step not in ("start_together", "restart_nodes"):  # those cost redundancy
            self.note(f"{id} reports {code}" for id in IDS for code in codes(self.world, id))

    def cycle(self, file, *steps):
        self.perform(file, self.start_together, self.disable, *steps, self.enable)
        for id in IDS:
            assert_that(self.moves(id), equal_to(CYCLE))
            assert_that(self.events(id, "taken")[-1], is_not(contains_string("without service")))
            assert_that(self.health(id), ends_with("served"))

    def disable(self):
        for machine in self.world.machines.values():
            if self.node().config.systems["ip"].units:
                machine.services.slow["stop", DB] = machine.services.slow["start", DB] = 15
            elif "alive" in self.file["cluster"]["system"]["ip"]:
                machine.hooks.duration = Uniform(7, 7)
        self.change(disabled=True, then=PAUSE + 3)
        self.expect_health("healthy: 3 of 3 nodes online; ip is disabled")

    def enable(self):
        self.change(disabled=False, then=PAUSE + 3)

    def restart_nodes(self):
        self.inject("upgrade n0", then=5)
        self.inject("leave n1", 3, then=PAUSE)
        self.inject(f"leave {ALL}", 5, then=PAUSE)
        for id in IDS:
            progress = StartupProgress(self.node(id).parts)
            self.world.run_until(lambda progress=progress: progress.check() is None, 5)

    def test_fenced(self):
        self.cycle(FILES["fenced"], self.restart_nodes)

    def test_hooks(self):
        self.cycle(FILES["hooks"])

    def test_sharded_vips(self):
        self.cycle(with_system(FILES["vip"], type="shard", data=THREE))

    def test_replicas_and_an_arbiter(self):
        self.cycle(REPLICAS, self.restart_nodes)

    def test_checks_and_links_fail_for_long(self):
        def fail():
            self.inject(f"link {ALL}", 5, then=3)
            self.inject(f"fail-check {ALL}", 25, then=4)

        self.patch(routine, "PLANNED_WORK", 10)
        self.cycle(with_system(FILES["vip"], check=CHECK, failback="manual"), fail)
        assert_that([self.events(id, "returned") for id in IDS], equal_to([[], [], []]))

    def test_penalty(self):
        def fail():
            self.inject("fail-check n0", 8, then=3)

        self.cycle(with_system(FILES["vip"], check=CHECK | {"penalty": 10}), fail)

    def test_restart_during_the_start(self):
        def restart_nodes():
            self.change(disabled=False)
            self.inject("upgrade n2", then=10)

        self.perform(REPLICAS, self.start_together, self.disable, restart_nodes)
        assert_that(self.moves("n2"), equal_to(CYCLE))

    def test_news_of_the_stop_and_start_overtakes_the_change(self):
        switch = Node._switch

        async def late(node, loaded):
            if loaded.config.id == "n2" and self.step == "toggle":
                await deferLater(self.node("n2").parts.clock, 1.5)
            await switch(node, loaded)

        def found():
            self.apply(self.file | {"ping_timeout": 1600})

        def toggle():
            for disabled in (True, False):
                self.change(disabled=disabled, then=5)

        self.patch(Node, "_switch", late)
        for file in (REPLICAS, FILES["hooks"]):
            self.perform(file, self.start_together, found, toggle)
        assert_that(self.moves("n2"), equal_to(CYCLE))

    def test_enabled_during_the_stop(self):
        def change_mind():
            self.inject(f"slow-stop n0/{DB}:10s")
            self.change(disabled=True, then=3)
            self.expect_health("ip is disabled, and still stopping on n0")

        self.perform(FILES["fenced"], self.start_together, change_mind, self.enable)
        assert_that(self.moves("n1"), equal_to({("taken", "enabled")}))


class DisabledOutputTests(DisabledReportCase):
    def test_every_output_names_it(self):
        self.serving("units")
        assert_that(scrape(self.world, "n0"), has_entries({'flip_disabled{system="ip"}': 0}))
        self.change(disabled=True, then=3)
        parts = self.node().parts
        document = status(parts)
        assert_that(document["data"]["ip"], has_entries(disabled=True, stopping={}, unserved=[]))
        assert_that(document["systems"]["ip"], has_entries(disabled=True, wanted=[], waiting={}))
        answer = at_once(where(parts, VIP))
        assert_that(answer["points"][0], has_entries(disabled=True, servers={}, next=None))
        assert_that(status_line(parts), ends_with("holds 0 resources; ip is disabled"))
        metrics = {'flip_disabled{system="ip"}': 1, 'flip_unserved{system="ip"}': 0}
        assert_that(scrape(self.world, "n0"), has_entries(metrics | {"flip_verdict": 0}))
        for printer, subject in ((show, document), (show_owners, answer)):
            with redirect_stdout(io.StringIO()) as output:
                printer(subject, Page())
            self.assertRegex(output.getvalue(), "DISABLED:? until 'flip enable ip'")


class DisabledAlarmTests(DisabledReportCase):
    def test_failed_stop(self):
        self.serving("hooks")
        self.inject("fail-hook n0/down")
        self.change(disabled=True, then=5)
        self.expect_health(f"ip is disabled, but n0 has failed to stop {VIP}")
        assert_that(self.mailed("n2"), has_item(contains_string("[disabled-active]")))

    def test_endless_stop_stays_an_alarm_after_a_restart(self):
        self.patch(handovers, "UNIT_JOB", 10)
        self.serving("units", units=[DB], hook_timeout=1000)
        self.inject(f"slow-stop n0/{DB}:50s")
        self.change(disabled=True, then=30)
        self.inject("upgrade n2", then=15)
        self.expect_health(f"n0 has not stopped {VIP} in time")
        self.world.run(10)
        self.expect_health("healthy")

    def test_stray_unit(self):
        self.serving("units")
        self.change(disabled=True, then=3)
        self.world["n0"].services[DB].state = UnitState.ACTIVE
        self.world.run(25)
        self.expect_health("although ip is disabled. Run as root: systemctl stop", ["n0"])
        self.expect_health(f"n0 runs a unit of {VIP}, whose system is disabled", ["n1", "n2"])

    def test_owner_is_cut_off(self):
        self.serving("hooks", on_isolation="hold")
        self.inject("cut n0", then=8)
        self.change(disabled=True, then=5)
        assert_that(holdings(self.world)["n0"], equal_to({VIP}))
        self.expect_health(f"n0 is down, and may still serve {VIP}", ["n1", "n2"])
        self.inject("reboot n0")
        self.inject("confirm-down n0", then=3)
        assert_that(codes(self.world, "n1"), is_not(has_item("disabled-unconfirmed")))

    def test_owner_whose_lease_has_ended_is_only_down(self):
        self.serving("exclusive")
        self.inject("cut n0", then=15)
        self.change(disabled=True, then=5)
        assert_that(codes(self.world, "n1"), equal_to({"node-down"}))

    def test_failures_that_remain_are_reported_when_it_is_enabled(self):
        self.serving("checked")
        self.change(disabled=True)
        self.inject("fail-check n1")
        self.inject("leave n1", 2, then=5)
        self.inject("link n2")
        self.node().parts.alarms.set(AlarmCode.HOST_SETTING, "ip: a flaw", "ip")
        self.world.run(10)
        assert_that(self.warnings(), empty())
        self.change(disabled=False, then=8)
        for text in ("this node is unhealthy", "eth0", "a flaw"):
            assert_that(self.warnings(), has_item(contains_string(text)))
        assert_that(self.mailed("n1"), contains_exactly(contains_string("unhealthy")))
        assert_that(codes(self.world, "n1"), has_item("check-failed"))

    def test_check_that_fails_everywhere_is_not_said_to_recover(self):
        self.serving("checked")
        self.inject(f"fail-check {ALL}", then=8)
        told = len(self.mails("n1"))
        self.change(disabled=True, then=8)
        self.expect_health("healthy: ")
        leads = [text.partition(":")[0] for text in self.mailed("n1")[told:]]
        assert_that(leads, equal_to(["alarm cleared because ip is disabled"] * 2))
        self.change(disabled=False, then=8)
        self.expect_health("[service-down]")

    def test_start_that_fails_after_enabling_is_an_outage(self):
        self.serving("hooks")
        self.change(disabled=True)
        self.inject(f"fail-hook {ALL}/alive")
        self.change(disabled=False, then=5)
        self.expect_health("[unserved]")

    def test_open_incident_ends_without_a_recovery_and_does_not_return(self):
        self.serving("hooks")
        failure = read(f"fail-hook {ALL}/alive@0")
        failure.impose(self.world)
        self.inject("leave n0", 2, then=40)
        told = len(self.mails("n1"))
        self.change(disabled=True, then=10)
        self.expect_health("healthy")
        first, *others = self.mailed("n1")[told:]
        assert_that(first, contains_string("ip is disabled, and is not served"))
        leads = {text.partition(":")[0] for text in others}
        assert_that(leads, equal_to({"alarm cleared because ip is disabled"}))
        failure.lift(self.world, ())
        self.logs.clear()
        self.change(disabled=False, then=10)
        assert_that(self.warnings(), empty())
        self.expect_health("served")


class OutdatedNodeTests(LaggingCase):
    def test_outdated_owner_is_an_alarm_on_its_peers(self):
        self.found()
        self.black_hole()
        self.commit(with_system(self.file, disabled=True), 15)
        assert_that(holdings(self.world)["n2"], is_not(empty()))
        text = "n2 runs an outdated configuration, and still serves"
        assert_that(self.problems("n0"), has_entries({"disabled-active": contains_string(text)}))

    def test_disabled_system_does_not_shorten_the_time_for_a_rollout(self):
        self.found()
        self.commit(with_system(self.file, disabled=True), 3)
        self.black_hole()
        self.commit(with_system(self.file, disabled=True, data=["d0"]), 4)
        assert_that(self.problems("n0"), is_not(has_item("config-mismatch")))

    def test_node_that_has_missed_the_enabling_accuses_no_peer(self):
        self.found()
        self.commit(with_system(self.file, disabled=True), 3)
        self.black_hole()
        self.commit(with_system(self.file, disabled=False), 15)
        assert_that(self.problems("n2"), is_not(has_item("disabled-active")))
