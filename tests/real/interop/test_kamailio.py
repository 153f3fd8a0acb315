"""Kamailio binds the addresses that its host has when it starts, and so needs `vip_first`."""

import os
import signal
import sys

from hamcrest import assert_that, equal_to
from twisted.trial.unittest import SynchronousTestCase

from tests.real.end_to_end.cluster import QUICK_GOSSIP
from tests.real.interop import sip_client
from tests.real.network.addresses import FOUR, AddressLan
from tests.real.network.namespaces import unavailable
from tests.support.required import require

VIP = FOUR[0]
# Like Debian's file, this has no `listen`. Each response names its node.
KAMAILIO_CFG = """
children=1
auto_aliases=no
disable_tcp=yes
loadmodule "pv.so"
loadmodule "sl.so"
request_route {
    sl_send_reply("200", "$env(FLIP_NODE)");
}
"""
HOOK = """
cd "$(dirname "$0")/.."
listens() { ss -Hlun sport 5060 | grep -q .; }
case $FLIP_EVENT in
check) listens ;;
alive) listens || kamailio -f kamailio.cfg -m 8 -Y "$PWD" -P "$PWD/$FLIP_NODE.sip" ;;
down)
    ! listens || kill "$(cat "$FLIP_NODE.sip")"
    while listens; do sleep 0.1; done
    ;;
esac
"""


class SipLan(AddressLan):
    def __init__(self, **settings):
        super().__init__([VIP], system=settings, **QUICK_GOSSIP)
        (self.root / "kamailio.cfg").write_text(KAMAILIO_CFG)
        hook = self.hook("sip", HOOK)
        self.system.update(type="failover", order=["flip", "flip1"], alive=hook, down=hook)
        self.system.update(verify={"run": [hook], "interval": 500, "timeout": 8000})

    def ask(self, address):
        return self.client.run(sys.executable, "-IS", sip_client.__file__, address).stdout.strip()

    def await_answer(self, answer, address=VIP):
        self.wait(
            lambda: self.ask(address) == answer,
            30,
            lambda: f"{answer!r} at {address}, but {self.ask(address)!r}",
        )

    def kill_kamailio(self, id):
        pid_file = self.root / f"{id}.sip"
        pid = int(pid_file.read_text())
        pid_file.unlink()  # as systemd does
        os.killpg(os.getpgid(pid), signal.SIGKILL)

    def power_off(self, id):
        self.lan.unplug(self.hosts[id])
        self.kill(id)
        self.kill_kamailio(id)


class KamailioTests(SynchronousTestCase):
    skip = unavailable()

    def setUp(self):
        require("kamailio")

    def test_it_answers_on_the_vip_after_a_start_a_move_and_crashes(self):
        cluster = self.enterContext(SipLan(vip_first=True))
        cluster.await_answer("flip")

        moved = cluster.flip("move", VIP, "flip1", "-c", str(cluster.write()), "--id", "flip")
        assert_that(moved.returncode, equal_to(0), moved.stderr)
        cluster.await_answer("flip1")
        cluster.await_answer("refused", cluster.hosts["flip"].address)

        cluster.kill_kamailio("flip1")
        cluster.await_answer("flip1")

        cluster.await_settled({"flip1": {VIP}})
        cluster.power_off("flip1")
        cluster.await_answer("flip")

    def test_without_vip_first_it_answers_only_on_the_address_of_its_host(self):
        cluster = self.enterContext(SipLan())
        cluster.await_answer("flip", cluster.hosts["flip"].address)
        cluster.await_answer("refused")
