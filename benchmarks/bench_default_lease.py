"""Whether the default kernel lease keeps thousands of VIPs on a busy host.

One of three nodes holds all VIPs, from a file without `kernel_lease`, beside busy loops. The
benchmark fails if Linux removes a VIP, or if a VIP has no lifetime. Needs root.
"""

from __future__ import annotations

import argparse
import re
import sys
import time
from ipaddress import ip_address

from tests.real.network.addresses import AddressLan
from tests.real.network.namespaces import unavailable

OWNER = "flip1"
FIRST = {4: ip_address("10.78.0.1"), 6: ip_address("fd78::1")}
SAMPLE_PAUSE = 2.0  # seconds


class ManyVips(AddressLan):
    """A cluster that records only removals, because renewals would flood the log."""

    def boot(self) -> None:
        self.removals = self.root / "removals"
        command = "ip -o monitor address | grep --line-buffered ^Deleted"
        self.spawn(self.hosts[OWNER].command("sh", "-c", command), self.removals)
        self.start()
        self.await_on(OWNER, set(self.data), limit=30)

    def lifetimes(self) -> list[int]:
        """Return the remaining seconds of each leased address on the owner."""
        listing = self.hosts[OWNER].run("ip", "-o", "address", "show", "eth0").stdout
        return [int(seconds) for seconds in re.findall(r"valid_lft (\d+)sec", listing)]

    def removed(self) -> int:
        """Return how often Linux has removed a VIP from the owner."""
        ips = re.findall(r"inet6? (\S+)/", self.removals.read_text())
        return sum(ip in self.data for ip in ips)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--vips", type=int, default=5000)
    parser.add_argument("--busy", type=int, default=3, help="the number of busy loops")
    parser.add_argument("--seconds", type=float, default=600)
    parser.add_argument("--ip-version", type=int, choices=sorted(FIRST), default=4)
    args = parser.parse_args()
    if reason := unavailable():
        print(f"skipped: {reason}")
        return 0
    vips = [str(FIRST[args.ip_version] + number) for number in range(args.vips)]
    with ManyVips(vips, system={"type": "failover"}) as cluster:
        for _ in range(args.busy):
            cluster.spawn([sys.executable, "-c", "while True: pass"], cluster.root / "busy.log")
        samples = []
        end = time.monotonic() + args.seconds
        while time.monotonic() < end:
            samples.append(cluster.lifetimes())
            time.sleep(SAMPLE_PAUSE)
        removed = cluster.removed()
    fewest = min(map(len, samples))
    lifetimes = [seconds for sample in samples for seconds in sample] or [0]
    print(
        f"{args.vips} VIPs beside {args.busy} busy loops for {args.seconds:g} s: {removed} removed,"
        f" at least {fewest} leased, {min(lifetimes)} to {max(lifetimes)} s of lifetime left"
    )
    return 1 if removed or fewest < args.vips else 0


if __name__ == "__main__":
    sys.exit(main())
