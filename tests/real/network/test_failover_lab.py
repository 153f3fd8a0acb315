"""The instruments of the lab in benchmarks/failover measure correctly."""

from __future__ import annotations

import socket
import subprocess
import time
from collections.abc import Sequence
from pathlib import Path

from hamcrest import assert_that, close_to, empty, equal_to, greater_than, has_length, less_than
from twisted.trial.unittest import TestCase

from benchmarks.failover.datagrams import ANSWER, NUMBER, Echo, udp
from benchmarks.failover.lab import InstrumentFailed, Lab
from benchmarks.failover.network import INTERFACE
from benchmarks.failover.programs import Program
from tests.real.network.namespaces import unavailable

BUSY = 30.0  # seconds by which a busy machine may be late
ANNOUNCE = """
import socket, sys, time
link = socket.socket(socket.AF_PACKET, socket.SOCK_RAW)
link.bind((sys.argv[1], 0x806))
mac, ip = link.getsockname()[4], socket.inet_aton(sys.argv[2])
link.send(b"\\xff" * 6 + mac + b"\\x08\\x06\\0\\1\\x08\\0\\6\\4\\0\\1" + mac + ip + bytes(6) + ip)
"""


class Static(Program):
    """Adds each address to one node at the start, and never moves it."""

    def configure(self) -> None:
        """Write no files."""

    def command(self, node: int) -> Sequence[str]:
        mine = [one for n, one in enumerate(self.addresses) if n % len(self.network.nodes) == node]
        adds = [f"ip addr add {one}/32 dev {INTERFACE}" for one in mine]
        return ["sh", "-c", "; ".join([*adds, "exec sleep 1000"])]


class LabTests(TestCase):
    """A real lab, and addresses that are moved by hand."""

    skip = unavailable()

    def test_client_and_kernels_measure_the_same_gap(self) -> None:
        """Other addresses have no gap."""
        with Lab(Static, Path(self.mktemp()), 3, 2) as lab:
            lab.start()
            old, new = lab.network.nodes
            one, other, third = lab.addresses
            begin = time.monotonic()
            old.run("ip", "addr", "del", f"{one}/32", "dev", INTERFACE)
            time.sleep(0.3)
            new.run("ip", "addr", "add", f"{one}/32", "dev", INTERFACE)
            new.run("python3", "-c", ANNOUNCE, INTERFACE, one)
            assert_that(lab.await_stable(0, 20), equal_to(True))
            silences = lab.finish()
            removed, added = [event for event in lab.events if event.at > begin]
        assert_that((removed.node, removed.present), equal_to((0, False)))
        assert_that((added.node, added.present), equal_to((1, True)))
        ((lost, restored),) = [silence for silence in silences[one] if silence[0] > begin]
        assert restored is not None
        assert_that(lost, close_to(removed.at, BUSY))
        assert_that(restored - lost, greater_than(added.at - removed.at - 0.2))
        assert_that(restored - lost, less_than(added.at - removed.at + BUSY))
        assert_that(
            [lost for lost, _ in silences[other] + silences[third] if lost > begin], empty()
        )

    def test_crashed_node_serves_nothing_until_it_boots(self) -> None:
        with Lab(Static, Path(self.mktemp()), 2, 2) as lab:
            lab.start()
            lab.crash(0)
            assert_that(lab.owners(), equal_to({lab.addresses[0]: set(), lab.addresses[1]: {1}}))
            assert_that(lab.usage()[0].rss, equal_to(0))
            assert_that(lab.await_stable(0, 0.5), equal_to(False))
            lab.boot(0)
            assert_that(lab.await_stable(0, 20), equal_to(True))
            silences = lab.finish()
        # One outage before the program had started, and one while the node was off.
        assert_that([one for one in silences[lab.addresses[0]] if one[1] is None], empty())
        assert_that(silences[lab.addresses[0]], has_length(greater_than(0)))

    def test_node_without_a_route_to_the_client_does_not_answer(self) -> None:
        with Lab(Static, Path(self.mktemp()), 1, 1) as lab:
            lab.start()
            lab.network.nodes[0].run("ip", "route", "flush", "dev", INTERFACE)
            deadline = time.monotonic() + BUSY
            while lab.await_stable(0, 0.5, quiet=0.1):
                assert_that(time.monotonic(), less_than(deadline))

    def test_dead_prober_is_an_error_instead_of_a_hang(self) -> None:
        with Lab(Static, Path(self.mktemp()), 1, 1) as lab:
            lab.start()
            lab._prober.kill()
            lab._prober.wait(10)
            with self.assertRaises(InstrumentFailed):
                lab.await_stable(1, 5)
            with self.assertRaises(InstrumentFailed):
                lab.finish()

    def test_namespaces_are_removed_after_an_exception(self) -> None:
        with self.assertRaises(ZeroDivisionError), Lab(Static, Path(self.mktemp()), 1, 1) as lab:
            namespace = lab.network.nodes[0].namespace
            raise ZeroDivisionError
        left = subprocess.run(["ip", "netns", "list"], check=True, text=True, capture_output=True)
        assert_that([line for line in left.stdout.split() if line == namespace], empty())


class EchoTests(TestCase):
    """The responder on loopback, where every address is local."""

    def test_early_request_is_answered_from_its_destination_address(self) -> None:
        with udp(0, asked=True) as server, socket.socket(type=socket.SOCK_DGRAM) as client:
            client.settimeout(10)
            client.sendto(NUMBER.pack(7), ("127.0.0.2", server.getsockname()[1]))
            Echo(server, 3).answer()
            data, (address, _) = client.recvfrom(16)
        assert_that((address, *ANSWER.unpack(data)), equal_to(("127.0.0.2", 7, 3)))
