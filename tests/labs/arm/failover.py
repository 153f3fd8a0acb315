"""VIPs fail over between an x86-64 node and an emulated arm64 one, as a client sees it."""

from __future__ import annotations

import re
import sys
from pathlib import Path

from hamcrest import assert_that, contains_string, equal_to, has_item, none
from twisted.trial.unittest import SynchronousTestCase

from flip.cli.demo.workspace import TRACEBACK
from tests.labs.arm import tree
from tests.real.network.addresses import FOUR, SIX, AddressLan
from tests.real.network.namespaces import unavailable
from tests.support.launcher import node_command
from tests.support.waiting import SELDOM

X86, ARM = PAIR = ("flip", "flip1")
VIPS = (FOUR[0], SIX[0])
EM_X86_64, EM_AARCH64 = 62, 183  # e_machine in an ELF header
SERVE = """
import socket, sys
server = socket.create_server(("", 7), family=socket.AF_INET6, dualstack_ipv6=True)
while True:
    with server.accept()[0] as client:
        client.send(sys.argv[1].encode())
"""
ASK = """
import socket, sys
print(socket.create_connection((sys.argv[1], 7), timeout=1).recv(99).decode(), end="")
"""


def elf_machine(path):
    with Path(path).open("rb") as file:
        return int.from_bytes(file.read(20)[18:], "little")


class MixedPair(AddressLan):
    """Two hosts that answer clients with their names. The client is also their witness."""

    def __init__(self):
        super().__init__(VIPS, system={"type": "failover", "failback": "manual"})
        del self.servers["flip2"]
        self.configuration["witness"] = {"ping": [self.client.address]}

    def prepare(self):
        self.client.pin_neighbours()  # so that it follows a VIP only after an announcement
        for id in PAIR:
            self.hosts[id].popen(sys.executable, "-c", SERVE, id)

    def start(self, *ids):
        for id in ids or PAIR:
            if id == ARM:
                twistd = tree.twistd("aarch64")
                command = self.hosts[id].command(*node_command(self.write(), id, runner=twistd))
                self.nodes[id] = self.spawn(command, self.workspace.log(id))
            else:
                super().start(id)

    def await_answers(self, owner):
        """Wait until the client reaches `owner` on each VIP."""

        def answers():
            ask = (sys.executable, "-c", ASK)
            return [self.client.run(*ask, vip, check=False).stdout for vip in VIPS]

        self.wait(lambda: set(answers()) == {owner}, 2, lambda: f"{owner}, not {answers()}", SELDOM)


class MixedPairTests(SynchronousTestCase):
    """This fails rather than skips, because it is the only test of its target."""

    def setUp(self):
        assert_that(unavailable(), none())
        self.pair = self.enterContext(MixedPair())

    def assert_machine(self, id, expected):
        """Check the interpreter and the extension modules in the memory of a running node."""
        maps = Path(f"/proc/{self.pair.nodes[id].pid}/maps").read_text()
        files = set(re.findall(r"(?m) (/.*(?:\.so|/python[\d.]+))$", maps))
        for name in ("/bin/python", "/cryptography/", "/msgspec/"):
            assert_that(files, has_item(contains_string(name)))
        assert_that({elf_machine(file) for file in files}, equal_to({expected}))

    def test_vips_fail_over_in_both_directions(self):
        pair = self.pair
        first, second = PAIR if pair.addresses(X86) else reversed(PAIR)
        for owner, standby in ((first, second), (second, first)):
            self.assert_machine(X86, EM_X86_64)
            self.assert_machine(ARM, EM_AARCH64)
            pair.await_answers(owner)

            pair.kill(owner)
            pair.lan.unplug(pair.hosts[owner])
            pair.await_answers(standby)

            pair.lan.unplug(pair.hosts[owner], False)
            pair.start(owner)
            pair.await_settled({owner: set(), standby: set(VIPS)})
        pair.await_answers(first)
        for id in PAIR:
            self.assertNotIn(TRACEBACK, pair.logged(id))
