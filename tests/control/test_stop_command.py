"""How the command of flip-handover.service finds its node, and what the units must say."""

import os
import re
import socket
from pathlib import Path
from tempfile import TemporaryDirectory

from hamcrest import assert_that, close_to, contains_string, equal_to, greater_than, none
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from flip.control import socket_discovery, stop_command
from flip.control.early_handover import EarlyHandover
from flip.process.host_shutdown import QUERY_LIMIT

ETC = Path(__file__).parents[2] / "etc"
UNITS = {"flip.service": "flip-handover.service", "flip@%i.service": "flip-handover@%i.service"}


def unit_text(name):
    return (ETC / name.replace("%i", "")).read_text()


class WaitTests(SynchronousTestCase):
    """tests.cluster.test_early_handover has the waits for real answers."""

    def wait(self, *answers):
        """Return the seconds of a wait in which each answer lasts 4 s, and the last one stays."""
        clock = Clock()

        def ask():
            state, steps = answers[min(int(clock.seconds() // 4), len(answers) - 1)]
            return EarlyHandover(state, "it", steps, allowance=5)._asdict()

        self.outcome = stop_command.wait_for_handover(ask, clock.seconds, clock.advance)
        return clock.seconds()

    def test_move_without_progress_ends_the_wait(self):
        assert_that(self.wait(("moving", 2)), close_to(5, 0.3))
        assert_that(self.outcome, equal_to("gave up waiting for it"))

    def test_each_step_has_its_own_allowance(self):
        assert_that(self.wait(("moving", 3), ("moving", 2), ("moving", 1)), close_to(13, 0.3))

    def test_further_move_starts_afresh(self):
        assert_that(
            self.wait(("moving", 1), ("draining", 0), ("moving", 2), ("moving", 1)),
            close_to(17, 0.3),
        )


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
    """tests.hosts.reboots runs them."""

    def test_each_service_has_a_handover_that_stops_before_it_and_the_enabled_services(self):
        for service, handover in UNITS.items():
            assert_that(unit_text(service), contains_string(f"\nWants={handover}\n"))
            text = unit_text(handover)
            assert_that(text, contains_string(f"\nPartOf={service}\n"))
            assert_that(text, contains_string(f"\nAfter={service} multi-user.target "))
            assert_that(text, contains_string(f'{stop_command.__name__} "$$1"\' sh {service}\n'))

    def test_systemd_waits_for_longer_than_the_command(self):
        longest = stop_command.LIMIT + stop_command.ANSWER_LIMIT + QUERY_LIMIT
        for handover in UNITS.values():
            (seconds,) = re.findall(r"^TimeoutStopSec=(\d+)$", unit_text(handover), re.M)
            assert_that(int(seconds), greater_than(longest))
