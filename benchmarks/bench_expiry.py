"""The delay until the kernel removes the VIPs of a killed daemon, against flip's assumed bound.

Each trial is one node with an IPv4 and an IPv6 VIP in a network namespace of its own, so that no
other address makes the kernel scan sooner. Lateness counts from the end of the last lifetime that
the kernel reported. Needs root.
"""

from __future__ import annotations

import argparse
import random
import statistics
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack

from flip.config.kernel_expiry import lateness
from tests.real.network.addresses import FOUR, SIX, AddressLan
from tests.real.network.namespaces import Lan, unavailable

LEASES = (3, 10, 20, 60)  # seconds
VIPS = {"IPv4": FOUR[0], "IPv6": SIX[0]}
NODE = "flip"


class SingleNode(AddressLan):
    """A cluster of one node, which holds both VIPs."""

    def __init__(self, lease: int) -> None:
        super().__init__(list(VIPS.values()), {"kernel_lease": lease * 1000}, quorum=1)
        self.lease = lease
        self.lan = Lan(1, alone=False)
        self.hosts = {NODE: self.lan.hosts[0]}
        self.configuration["servers"] = {NODE: self.servers[NODE] | {"ip": "127.0.0.1"}}

    def start(self, *ids: str, **options: object) -> None:
        super().start(NODE)

    def await_start(self) -> None:
        self.wait(lambda: {event.ip for event in self.events()} == self.data, 40, "it has its VIPs")

    def late(self, ip: str) -> float:
        """Return the seconds by which a VIP outlived its last lifetime."""
        *_, renewed, gone = (event for event in self.events() if event.ip == ip)
        return gone.time - renewed.time - self.lease

    def is_over(self) -> bool:
        return {event.ip for event in self.events() if not event.present} == self.data


def run(trials: int, stack: ExitStack) -> Iterator[SingleNode]:
    """Start and kill one node after the other; their VIPs expire meanwhile."""
    for lease in reversed(LEASES):
        for _ in range(trials):
            stack.enter_context(node := SingleNode(lease))
            time.sleep(random.random())
            node.kill(NODE)
            yield node


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--trials", type=int, default=20, help="per lease")
    trials = parser.parse_args().trials
    if reason := unavailable():
        print(f"skipped: {reason}")
        return 0
    missed = False
    with ExitStack() as stack:
        nodes = list(run(trials, stack))
        for node in nodes:
            while not node.is_over():
                time.sleep(node.lease)  # polling would wake the CPUs and their timers
        print("lease  family  trials  median late  latest  bound")
        for lease in LEASES:
            for family, ip in VIPS.items():
                late = [node.late(ip) for node in nodes if node.lease == lease]
                over = max(late) > lateness(lease)
                missed |= over
                print(
                    f"{lease:3} s  {family:6}  {len(late):6}  {statistics.median(late):9.2f} s"
                    f"  {max(late):4.2f} s  {lateness(lease):3.1f} s{'  MISSED' if over else ''}"
                )
    return int(missed)


if __name__ == "__main__":
    sys.exit(main())
