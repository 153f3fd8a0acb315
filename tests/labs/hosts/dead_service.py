"""How the packaged flip tells a crash or a stop from a restart, on Debian 12 and 13."""

import math

from hamcrest import (
    assert_that,
    contains_string,
    equal_to,
    greater_than,
    is_not,
    less_than,
    string_contains_in_order,
)
from twisted.trial.unittest import SynchronousTestCase

from benchmarks.dead_service.contenders import CONTENDERS, DRAINING, FLIP
from benchmarks.dead_service.events import EXITS_143, HARM, KILL, LAUNCHER, OUTAGES, Event
from benchmarks.dead_service.lab import Lab
from benchmarks.dead_service.trials import TWO_INTERVALS, measure_outage
from tests.labs.hosts.cluster import report
from tests.labs.hosts.machines import NEXT_RELEASE, RELEASE

CRASHES = {
    "SIGKILL": OUTAGES["SIGKILL"],
    "SIGSEGV of the master": Event("kill -SEGV $(cat /run/nginx.pid)", is_final=True),
    "after systemd has restarted itself": Event(f"systemctl daemon-reexec; {KILL}", is_final=True),
}
STOPS = {
    "stop": OUTAGES["systemctl stop"],
    "stop with status 143": OUTAGES["systemctl stop"]._replace(settings=EXITS_143),
    "DNAT": HARM["SIGKILL behind DNAT"],
}
RESTARTS = {
    name: event for name, event in HARM.items() if not event.is_final and not event.is_borderline
}
STOP = OUTAGES["systemctl stop"]
# With connection draining, each of these moves the VIP at once.
PROMPT_STOPS = {
    "stop": STOP,
    "stop with status 143": STOPS["stop with status 143"],
    "stop of a launcher": STOP._replace(settings=LAUNCHER),
    "stop that closes the port late": STOP._replace(
        settings="ExecStop=\nExecStop=sleep 1\nExecStop=nginx -s quit\nExecStop=sleep 3"
    ),
}
WITHOUT_STOP = {name: event for name, event in RESTARTS.items() if "stop" not in event.script}


class Case(SynchronousTestCase):
    release = RELEASE
    contender = FLIP

    def setUp(self):
        self.lab = Lab(self, self.release)
        self.flip = CONTENDERS[self.contender](self.lab)
        self.lab.start_client()

    def outages(self, events):
        for name, event in events.items():
            self.lab.prepare(event)
            if event.is_forwarded:  # or it would still know the unit that had the port
                self.lab.home.run("flip restart")
            self.flip.recover()
            seconds = measure_outage(self.lab, self.flip, event)
            report(f"{name}: " + ("no move" if math.isinf(seconds) else f"{seconds:.2f} s"))
            yield name, seconds

    def journal(self):
        return self.lab.home.run("journalctl -u flip")


class Debian12Tests(Case):
    def test_crash_ends_the_wait(self):
        for name, seconds in self.outages(CRASHES):
            assert_that(seconds, less_than(TWO_INTERVALS), name)
        assert_that(
            self.journal().count("nginx.service has crashed"), greater_than(len(CRASHES) - 1)
        )

    def test_nothing_else_does(self):
        for name, seconds in self.outages(RESTARTS):
            assert_that(seconds, equal_to(math.inf), name)
        for name, seconds in self.outages(STOPS):
            assert_that(TWO_INTERVALS < seconds < math.inf, name)
        endings = self.lab.home.run("journalctl -u nginx")
        assert_that(endings, string_contains_in_order("status=143", "status=1/FAILURE"))
        assert_that(self.journal(), contains_string("port 80 belongs to haproxy.service"))
        assert_that(self.journal(), is_not(contains_string("has crashed")))


class Debian13Tests(Debian12Tests):
    release = NEXT_RELEASE


class DrainingDebian12Tests(Case):
    contender = DRAINING

    def test_stop_ends_the_wait_and_a_restart_moves_nothing(self):
        for name, seconds in self.outages(WITHOUT_STOP):
            assert_that(seconds, equal_to(math.inf), name)
        for name, seconds in self.outages(PROMPT_STOPS):
            assert_that(seconds, less_than(TWO_INTERVALS / 2), name)
        assert_that(self.journal(), contains_string("nginx.service was stopped"))


class DrainingDebian13Tests(DrainingDebian12Tests):
    release = NEXT_RELEASE
