"""The rows of the table, and those in which flip is known to be worse than keepalived."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from benchmarks.failover.faults import LOSS
from benchmarks.failover.lab import Lab
from benchmarks.failover.partial import host_faults, network_faults
from benchmarks.failover.partial.fault import PartialFault
from benchmarks.failover.partial.measures import Limitation
from benchmarks.failover.prober import PERIOD

CLUSTERS = {3: "three nodes", 2: "witness pair"}


HANDOVER = Limitation("handover gap", 0.1)  # two handovers


@dataclass(frozen=True)
class Scenario:
    """A fault and its circumstances.

    :ivar settle: the seconds for which the owner has held its VIPs before the fault.
    :ivar crash: whether the owner loses power during the fault.
    :ivar period: the seconds between probes. Short ones show a handover, but load the host.
    """

    title: str
    fault: Callable[[Lab], PartialFault]
    limitation: Limitation | None = None
    settle: float = 6
    crash: bool = False
    period: float = 0.05


SCENARIOS = {
    "frozen-disk": Scenario("frozen disk", host_faults.FrozenDisk),
    "full-disk": Scenario("full disk", host_faults.FullDisk),
    "blocked-log": Scenario("blocked log", host_faults.BlockedLog),
    "slow-owner": Scenario(
        "slow check on the owner", host_faults.SlowOwnerCheck, HANDOVER, period=PERIOD
    ),
    "slow-all": Scenario("slow check on all", host_faults.SlowChecks, period=PERIOD),
    "second-lan": Scenario("second LAN lost", network_faults.SecondLanLost),
    "late-address": Scenario("late address", network_faults.LateAddress, HANDOVER, period=PERIOD),
    # flip announces a new VIP for a minute, which would win back the client.
    "heartbeats": Scenario("gossip or VRRP blocked", network_faults.HeartbeatsBlocked, settle=65),
    "arp-loss": Scenario(f"{LOSS} % ARP loss", network_faults.ArpLoss),
    "frozen-disk-crash": Scenario("frozen disk, then crash", host_faults.FrozenDisk, crash=True),
    "full-disk-crash": Scenario("full disk, then crash", host_faults.FullDisk, crash=True),
    "arp-loss-crash": Scenario(
        f"{LOSS} % ARP loss, then crash", network_faults.AnnouncementLoss, crash=True
    ),
}
