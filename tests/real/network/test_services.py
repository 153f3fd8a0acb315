"""A real service that hooks run beside the address provider, in an exclusive system."""

import contextlib
import os
import signal
import sys

from hamcrest import assert_that, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.cli.demo.scenario import IDS
from tests.real.end_to_end.cluster import QUICK_GOSSIP
from tests.real.network.addresses import FOUR, AddressLan
from tests.real.network.namespaces import unavailable

VIP = FOUR[0]
# Logs each call with the number of VIPs that the host has at that moment.
HOOK = """#!/bin/sh
cd "$(dirname "$0")"
echo "$FLIP_NODE $FLIP_EVENT $(ip -o address show to {vip} | wc -l)" >> calls
[ ! -s "$FLIP_NODE.service" ] || kill "$(cat "$FLIP_NODE.service")"
rm -f "$FLIP_NODE.service"
[ "$FLIP_EVENT" = alive ] || exit 0
setsid {python} -IS -m http.server -b 127.0.0.1 8099 >/dev/null 2>&1 &
echo $! > "$FLIP_NODE.service"
until ss -Hltn sport 8099 | grep -q .; do sleep 0.1; done
"""


class ServiceLan(AddressLan):
    def __init__(self):
        super().__init__([VIP], **QUICK_GOSSIP)
        hook = self.root / "service"
        hook.write_text(HOOK.format(vip=VIP, python=sys.executable))
        hook.chmod(0o755)
        system = self.system
        system |= {
            "type": "failover",
            "exclusive": True,
            "alive": str(hook),
            "down": str(hook),
            "hook_timeout": 8000,
            "lease": 20000,
            "verify": {"http": "http://127.0.0.1:8099/", "interval": 200, "timeout": 8000},
        }

    def calls(self, id):
        lines = (line.split() for line in (self.root / "calls").read_text().splitlines())
        return [f"{event} {vips}" for node, event, vips in lines if node == id]

    def kill_service(self, id):
        with contextlib.suppress(OSError, ValueError):
            os.kill(int((self.root / f"{id}.service").read_text()), signal.SIGKILL)

    def close(self):
        for id in IDS:
            self.kill_service(id)
        super().close()


class ServiceTests(SynchronousTestCase):
    skip = unavailable()

    def test_service_is_verified_restarted_and_moved_with_its_vip(self):
        cluster = ServiceLan().__enter__()
        self.addCleanup(cluster.close)
        (owner,) = (id for id in IDS if cluster.addresses(id))
        (peer,) = {"flip", "flip1"} - {owner}
        assert_that(cluster.calls(owner), equal_to(["down 0", "alive 0"]))

        cluster.kill_service(owner)
        cluster.wait(lambda: cluster.calls(owner)[-1] == "alive 1", 20, "the service is restarted")
        cluster.nodes[owner].send(signal.SIGTERM)
        cluster.await_on(peer, {VIP})
        assert_that(cluster.calls(owner)[-1], equal_to("down 0"))
        assert_that(cluster.calls(peer), equal_to(["down 0", "alive 0"]))

        cluster.kill(peer)
        stopped = cluster.root / f"{peer}.service"
        cluster.wait(lambda: not stopped.exists(), 20, "the guard stops the service")
        cluster.await_on(peer, set(), 30)
