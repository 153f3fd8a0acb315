"""The exchange of states between the commands of two hosts, without a network."""

import socket

from hamcrest import assert_that, empty, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.migration.cutover.peers import CutoverPeers, CutoverState
from tests.unit.migration.cutover.fakes import MemorySocket

IPS = {"a": "10.0.0.1", "b": "10.0.0.2"}


def command(id, keys=("key",)):
    others = {one: ip for one, ip in IPS.items() if one != id}
    return CutoverPeers(CutoverState(id, "plan", owner=False), (IPS[id], 2201), others, keys)


def deliver(datagrams, receiver):
    receiver.sock.queue += datagrams
    receiver.exchange()


def meet(first, second):
    for sender, receiver in [(first, second), (second, first)] * 2:
        sender.publish(sender.own.step)
        deliver(sender.sock.sent[-1:], receiver)


class PeersTests(SynchronousTestCase):
    def setUp(self):
        self.patch(socket, "socket", MemorySocket)
        self.a, self.b = command("a"), command("b")

    def test_latest_state_counts_in_any_order_of_arrival(self):
        meet(self.a, self.b)
        self.b.publish(1)
        self.b.publish(2, "it failed")
        deliver(self.b.sock.sent[::-1], self.a)
        state = self.a.states["b"]
        assert_that([state.step, state.failure, self.a.silent()], equal_to([2, "it failed", []]))

    def test_garbage_and_datagrams_with_a_different_key_are_ignored(self):
        meet(self.a, command("b", ["other"]))
        deliver([b"", b"x" * 100], self.a)
        assert_that(self.a.silent(), equal_to(["b"]))

    def test_datagrams_of_an_earlier_cutover_are_ignored(self):
        meet(self.a, self.b)
        later = command("a")
        deliver(self.b.sock.sent, later)
        assert_that(later.states, empty())

    def test_peer_command_is_replaceable_only_before_the_cutover_begins(self):
        meet(self.a, self.b)
        second = command("b")
        meet(self.a, second)
        self.a.publish(1)
        meet(self.a, command("b"))
        assert_that(self.a.states["b"].run, equal_to(second.own.run))
