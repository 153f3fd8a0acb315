"""Forwards IPs to a MAC address as the user nobody, until it is killed: MAC IP..."""

import signal
import sys

from twisted.internet.task import react

from flip.kernel.draining.interface import Forward
from flip.kernel.linux import LinuxKernel
from tests.real.network.kernel_agent import become_nobody


async def main(reactor, mac, ips):
    kernel = LinuxKernel(reactor)
    draining = kernel.draining()  # the user nobody may be unable to import it
    become_nobody(["net_admin", "net_raw"])
    await kernel.start()
    draining.hide_copies("eth0")
    until = reactor.seconds() + 600
    draining.start_forwarding(
        [Forward(ip, "eth0", None, mac, frozenset([mac]), until) for ip in ips]
    )
    counts = await draining.count_connections(ips)
    print(sum(counts.values()), draining.interrupted(), flush=True)
    signal.pause()


if __name__ == "__main__":
    react(main, (bytes.fromhex(sys.argv[1]), sys.argv[2:]))
