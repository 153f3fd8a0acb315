"""How the command of flip-handover.service finds its node, and what the units must say."""

import os
import re
import socket
import subprocess
import sys
from pathlib import Path
from tempfile import TemporaryDirectory

from hamcrest import assert_that, close_to, contains_string, empty, equal_to, greater_than, none
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from flip.control import socket_discovery, stop_command
from flip.control.early_handover import EarlyHandover
from tests.support.checkout import ROOT
from tests.support.heavy_imports import HEAVY

ETC = ROOT / "etc"
UNITS = {"flip.service": "flip-handover.service", "flip@%i.service": "flip-handover@%i.service"}
# Lines of `systemctl list-jobs`.
STOP = "412 flip.service    stop  waiting"
RESTART = "412 flip.service restart waiting"
SHUTDOWN = "380 shutdown.target start waiting"


def unit_text(name):
    return (ETC / name.replace("%i", "")).read_text()


class WaitTests(SynchronousTestCase):
    """tests.simulated.scenarios.test_early_handover has the waits for real answers."""

    def wait(self, *answers):
        """Return the seconds of a wait in which each answer lasts 4 s, and the last one stays."""
        clock = Clock()

        def ask(waited):
            state, steps = answers[min(int(clock.seconds() // 4), len(answers) - 1)]
            return EarlyHandover(state, "it", steps, allowance=5)._asdict()

        self.outcome = stop_command.wait_for_handover(ask, clock.seconds, clock.advance)
        return clock.seconds()

    def test_move_without_progress_ends_the_wait(self):
        assert_that(self.wait(("moving", 2)), close_to(5, 0.3))
        assert_that(self.outcome, equal_to("gave up waiting for it"))

    def test_each_step_has_its_own_allowance(self):
        assert_that(self.wait(("moving", 3), ("moving", 2), ("moving", 1)), close_to(13, 0.3))

    def test_release_without_progress_ends_the_wait(self):
        assert_that(self.wait(("releasing", 2)), close_to(5, 0.3))

    def test_move_after_a_release_starts_afresh(self):
        assert_that(self.wait(("releasing", 1), ("moving", 2)), close_to(9, 0.3))

    def test_further_move_starts_afresh(self):
        assert_that(
            self.wait(("moving", 1), ("draining", 0), ("moving", 2), ("moving", 1)),
            close_to(17, 0.3),
        )


class JobTests(SynchronousTestCase):
    """What systemd's jobs mean. Each request is answered with "draining", and changes the jobs."""

    def hand_over(self, *jobs, state="active"):
        """Return the outcome, and whether each request has said that the host is stopping."""
        jobs = list(jobs)
        requests = []

        def systemctl(verb, *arguments):
            if "--property=After" in arguments:
                return [r'job.timer "srv-a\\x2db.mount"']
            return [f"ActiveState={state}", "MainPID=7"] if verb == "show" else jobs[0]

        def request(path, command, *, timeout, host, ordered, waited):
            assert_that(ordered, equal_to(["job.timer", r"srv-a\x2db.mount"] if host else []))
            requests.append(host)
            del jobs[0]
            return EarlyHandover("draining" if jobs else "done", "moved")._asdict()

        self.patch(stop_command, "_systemctl", systemctl)
        self.patch(stop_command, "control_socket", {7: Path("socket")}.get)
        self.patch(stop_command.client, "request", request)
        return stop_command.hand_over("flip.service"), requests

    def test_stop_or_restart_of_the_unit(self):
        for job in (STOP, RESTART):
            assert_that(self.hand_over([job]), equal_to(("moved", [False])))

    def test_reboot_that_begins_during_the_wait(self):
        assert_that(self.hand_over([STOP], [STOP, SHUTDOWN]), equal_to(("moved", [False, True])))

    def test_cancelled_stop(self):
        outcome, _ = self.hand_over([STOP], [])
        assert_that(outcome, contains_string("cancelled"))

    def test_nothing_happens_without_a_stop_or_after_a_crash(self):
        assert_that(self.hand_over([]), equal_to((None, [])))
        assert_that(self.hand_over([RESTART], state="activating"), equal_to((None, [])))

    def test_command_imports_nothing_heavy(self):
        script = f"import sys, {stop_command.__name__}; print(*sys.modules)"
        printed = subprocess.check_output([sys.executable, "-c", script], cwd=ETC.parent, text=True)
        assert_that(HEAVY.intersection(printed.split()), empty())


class SocketTests(SynchronousTestCase):
    def test_only_the_socket_of_the_process_is_chosen(self):
        directory = self.enterContext(TemporaryDirectory())
        self.patch(os, "environ", {socket_discovery.VARIABLE: directory})
        path = Path(directory, "a.sock")
        listener = self.enterContext(socket.socket(socket.AF_UNIX))
        listener.bind(str(path))
        listener.listen()
        assert_that(stop_command.control_socket(os.getpid()), equal_to(path))
        assert_that(stop_command.control_socket(os.getppid()), none())


class UnitFileTests(SynchronousTestCase):
    """tests.labs.hosts.reboots runs them."""

    def test_each_service_has_a_handover_that_stops_before_it_and_the_enabled_services(self):
        for service, handover in UNITS.items():
            assert_that(unit_text(service), contains_string(f"\nWants={handover}\n"))
            text = unit_text(handover)
            assert_that(text, contains_string(f"\nPartOf={service}\n"))
            assert_that(text, contains_string(f"\nAfter={service} multi-user.target "))
            assert_that(text, contains_string(f" {stop_command.__name__} {service}\n"))

    def test_systemd_waits_for_longer_than_the_command(self):
        longest = stop_command.LIMIT + 2 * stop_command.ANSWER_LIMIT
        for handover in UNITS.values():
            (seconds,) = re.findall(r"^TimeoutStopSec=(\d+)$", unit_text(handover), re.M)
            assert_that(int(seconds), greater_than(longest))
