"""From a listener to a dead port, with a kernel and a systemd that the test controls."""

import errno
from dataclasses import replace

from hamcrest import assert_that, empty, equal_to, has_length
from twisted.internet.defer import Deferred, maybeDeferred, succeed
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from flip.config.sections.checks import Port, watched_port
from flip.reconciler.candidacy.eligibility import Eligibility
from flip.reconciler.checks import dead_ports
from flip.reconciler.checks.check import HealthCheck
from flip.reconciler.checks.dead_ports import (
    ABSENCE,
    LOOK_INTERVAL,
    RENEW_INTERVAL,
    STOP_GRACE,
    STOP_QUERIES,
    DeadPorts,
)
from flip.reconciler.checks.prober import PortDeath
from flip.reconciler.local.hook_queue import PassScheduler
from tests.support.configuration import config, system
from tests.unit.reconciler.checks.case import ProbeCase, check
from tests.unit.reconciler.checks.fakes import Prober
from tests.unit.reconciler.fakes import FakeMembership

WEB = Port("127.0.0.1", 80)
NGINX = "nginx.service"
PATHS = {
    1: f"/system.slice/{NGINX}",
    2: "/system.slice/haproxy.service",
    3: "/init.scope",
    4: "/system.slice/containerd.service/web.scope",
}


class FakeSystemd:
    """Both the queries and the signals."""

    def __init__(self):
        self.is_reachable = True
        self.asked = []
        self.queries = []
        self.stopped = True
        self.watched = set()
        self.renewals = 0

    def unit_of(self, path):
        self.asked.append(path)
        return succeed(path.rpartition("/")[2] if self.is_reachable else None)

    def crash_of(self, unit):
        self.queries.append(Deferred())
        return self.queries[-1]

    async def is_stopped(self, unit):
        self.asked.append(unit)
        return self.stopped

    def listen(self, failed, stopping):
        self.signal = failed
        self.signal_job = stopping
        return self

    def watch(self, services):
        self.watched = services
        self.renewals += 1


class Case(ProbeCase):
    def setUp(self):
        super().setUp()
        self.listeners = {WEB: 1}
        self.patch(dead_ports, "listener_group", lambda *address: self.listeners.get(address))
        self.patch(dead_ports, "group_path", PATHS.get)
        self.systemd = systemd = FakeSystemd()
        self.died = []
        self.ports = DeadPorts(
            self.reactor,
            maybeDeferred,
            lambda: systemd,
            systemd.listen,
            self.died.append,
        )

    def watch(self, *ports, stops=()):
        self.ports.watch({*ports}, stops)
        self.reactor.advance(0)


class DeadPortTests(Case):
    def fail_unit(self, answer):
        self.systemd.signal(NGINX, "signal")
        self.systemd.queries.pop().callback(answer)

    def test_refusal_after_a_crash_is_reported(self):
        self.watch(WEB)
        del self.listeners[WEB]
        self.reactor.advance(LOOK_INTERVAL)
        assert_that(self.systemd.watched, equal_to({NGINX}))
        self.fail_unit("core-dump")
        assert_that(self.died, empty())
        self.refuse()
        reason = "nginx.service has crashed (core-dump), and port 80 refuses connections"
        assert_that(self.died, equal_to([PortDeath(WEB, reason)]))

    def test_signal_only_prompts_a_query(self):
        self.watch(WEB)
        self.fail_unit(None)
        assert_that(self.reactor.tcpClients, empty())

    def test_port_that_a_process_still_serves_is_not_dead(self):
        self.watch(WEB)
        self.fail_unit("signal")
        assert_that(self.connect().disconnecting)
        assert_that(self.died, empty())

    def test_only_a_refusal_counts(self):
        self.watch(WEB)
        self.fail_unit("signal")
        self.refuse(errno.EADDRNOTAVAIL)
        assert_that(self.died, empty())

    def test_only_the_ports_of_the_crashed_unit_are_tried(self):
        other = Port("127.0.0.1", 81)
        self.listeners[other] = 2
        self.watch(WEB, other)
        self.fail_unit("signal")
        assert_that([client[:2] for client in self.reactor.tcpClients], equal_to([WEB]))

    def test_localhost_stands_for_either_family(self):
        self.listeners = {("::1", 80): 1}
        self.watch(Port("LocalHost", 80))
        assert_that(self.systemd.watched, equal_to({NGINX}))

    def test_another_unit_can_take_the_port_over(self):
        self.watch(WEB)
        for group, expected in ((2, {"haproxy.service"}), (3, set()), (1, {NGINX}), (4, set())):
            self.listeners[WEB] = group
            self.reactor.advance(LOOK_INTERVAL)
            assert_that(self.systemd.watched, equal_to(expected))

    def test_unit_is_forgotten_only_if_the_port_stays_without_a_listener(self):
        self.watch(WEB)
        self.listeners = {}
        self.reactor.advance(LOOK_INTERVAL)
        self.listeners = {WEB: 1}
        self.reactor.pump([LOOK_INTERVAL, ABSENCE])
        assert_that(self.systemd.renewals, equal_to(1))
        self.listeners = {}  # the port may be forwarded now
        self.reactor.pump([LOOK_INTERVAL, ABSENCE])
        assert_that(self.systemd.watched, empty())

    def test_listener_outside_a_service_needs_no_bus(self):
        self.listeners[WEB] = 3  # as with socket activation
        self.watch(WEB)
        self.reactor.advance(RENEW_INTERVAL)
        assert_that((self.systemd.asked, self.systemd.renewals), equal_to(([], 0)))

    def test_idle_watch_only_renews_its_subscription(self):
        self.watch(WEB)
        self.reactor.pump([1] * round(RENEW_INTERVAL))
        assert_that(self.systemd.asked, has_length(1))
        assert_that(self.systemd.renewals, equal_to(2))

    def test_unanswered_question_is_repeated(self):
        self.systemd.is_reachable = False
        self.watch(WEB)
        self.systemd.is_reachable = True
        self.reactor.pump([RENEW_INTERVAL, LOOK_INTERVAL])
        assert_that(self.systemd.watched, equal_to({NGINX}))

    def test_stop_ends_the_subscription_the_timers_and_the_reports(self):
        self.watch(WEB)
        self.fail_unit("signal")
        self.watch()
        self.refuse()
        left = (self.systemd.watched, self.reactor.getDelayedCalls(), self.died)
        assert_that(left, equal_to((set(), [], [])))

    def test_answer_after_the_stop_subscribes_to_nothing(self):
        answer = Deferred()
        self.systemd.unit_of = lambda path: answer
        self.watch(WEB)
        self.watch()
        answer.callback(NGINX)
        assert_that(self.systemd.watched, empty())


class StopTests(Case):
    def begin_job(self, stops=(WEB,)):
        self.watch(WEB, stops=stops)
        self.systemd.asked.clear()
        self.systemd.signal_job(NGINX)

    def test_refusal_after_a_stop_is_reported(self):
        self.begin_job()
        self.reactor.advance(STOP_GRACE)
        self.refuse()
        reason = "nginx.service was stopped, and port 80 refuses connections"
        assert_that(self.died, equal_to([PortDeath(WEB, reason, is_stop=True)]))

    def test_restart_or_prompt_start_is_not(self):
        self.begin_job()
        self.reactor.advance(0.9 * STOP_GRACE)
        self.systemd.stopped = False
        self.reactor.pump([STOP_GRACE] * 3)
        assert_that((self.systemd.asked, self.reactor.tcpClients), equal_to(([NGINX], [])))

    def test_slow_stop_is_reported_once_its_port_has_closed(self):
        self.begin_job()
        self.reactor.advance(STOP_GRACE)
        self.connect()
        assert_that(self.died, empty())
        self.reactor.advance(STOP_GRACE)
        self.refuse()
        assert_that(self.died, has_length(1))

    def test_port_that_stays_open_is_left_to_the_probes(self):
        self.begin_job()
        for _ in range(STOP_QUERIES):
            self.reactor.advance(STOP_GRACE)
            self.connect()
        self.reactor.advance(STOP_GRACE)
        assert_that(self.systemd.asked, has_length(STOP_QUERIES))

    def test_stop_prompts_nothing_unless_it_was_asked_for(self):
        self.begin_job(stops=())
        self.reactor.advance(STOP_GRACE)
        assert_that(self.systemd.asked, empty())

    def test_change_of_the_configuration_ends_the_report(self):
        self.begin_job()
        self.reactor.advance(STOP_GRACE)
        self.watch(WEB)
        self.refuse()
        assert_that(self.died, empty())


class CountingTests(SynchronousTestCase):
    """What a dead port means to a check.

    tests.simulated.scenarios.test_dead_service has whole nodes.
    """

    def test_probe_that_passed_before_the_crash_does_not_undo_it(self):
        clock = Clock()
        prober = Prober()
        scheduler = PassScheduler(clock, lambda: None)
        eligibility = Eligibility(clock, scheduler, FakeMembership(config(system())), ("ip",))
        runner = HealthCheck(
            "ip",
            replace(check("http", "http://127.0.0.1/"), rise=1),
            clock,
            prober,
            eligibility,
            stalled=lambda since: False,
            note=lambda *event: None,
        )
        runner.start_assuming()
        clock.advance(0.01)
        runner.port_died(PortDeath(WEB, "it has crashed"))
        prober.pending.pop().callback(None)
        assert_that(runner.condition.fit, equal_to(False))
        clock.advance(1)
        prober.pending.pop().callback(None)
        assert_that(runner.condition.fit, equal_to(True))

    def test_role_check_and_program_have_no_watched_port(self):
        checks = [check("tcp", "127.0.0.1:80", role=True), check("run", "127.0.0.1:80")]
        assert_that([*map(watched_port, checks)], equal_to([None, None]))
