"""The settings of the compared detectors, and the timeouts and counts derived from them.

Sources: Das, Gupta, Motivala, "SWIM" (2002); Dadgar, Phillips, Currey, "Lifeguard" (arXiv
1707.00788); the LAN defaults of HashiCorp's memberlist.
"""

from __future__ import annotations

import math
from dataclasses import dataclass

SMALL = 32  # members up to which states are exchanged at `push_pull_interval`


@dataclass(frozen=True)
class Settings:
    """One memberlist-style detector; times are in seconds.

    :ivar suspicion_mult: the minimum suspicion timeout, in log10(members) probe intervals.
    :ivar suspicion_max_mult: the maximum timeout, as a multiple of the minimum.
    :ivar confirmations: the additional accusers that reduce the timeout to its minimum.
    :ivar awareness_max: the maximum factor by which an unhealthy member slows its probes.
    :ivar nacks: whether helpers report that they got no answer either.
    :ivar nack_after: the delay of that report, in probe timeouts.
    :ivar scaled_timeout: whether an unhealthy member also waits longer for the direct answer.
    :ivar buddy: whether a probe of a suspect carries the suspicion.
    """

    probe_interval: float = 1.0
    probe_timeout: float = 0.5
    indirect_checks: int = 3
    suspicion_mult: int = 4
    suspicion_max_mult: int = 6
    confirmations: int = 2
    retransmit_mult: int = 4
    gossip_interval: float = 0.2
    gossip_nodes: int = 3
    gossip_to_the_dead: float = 30.0
    push_pull_interval: float = 30.0
    stream_timeout: float = 10.0
    awareness_max: int = 8
    nacks: bool = True
    nack_after: float = 1.0
    scaled_timeout: bool = False
    buddy: bool = True
    packet: int = 1400

    def least_suspicion(self, members: int) -> float:
        """Return the suspicion timeout with enough confirmations."""
        return self.suspicion_mult * max(1.0, math.log10(max(1, members))) * self.probe_interval

    def most_suspicion(self, members: int) -> float:
        """Return the suspicion timeout without confirmations."""
        return self.suspicion_max_mult * self.least_suspicion(members)

    def confirmations_of(self, members: int) -> int:
        """Return `confirmations`, or 0 if there are too few members to provide them."""
        return self.confirmations if members - 2 >= self.confirmations else 0

    def transmissions(self, members: int) -> int:
        """Return the number of times that one member sends each update."""
        return self.retransmit_mult * math.ceil(math.log10(members + 1))

    def push_pull_pause(self, members: int) -> float:
        """Return the seconds between the state exchanges that one member starts."""
        if members <= SMALL:
            return self.push_pull_interval
        doublings = math.ceil(math.log2(members) - math.log2(SMALL))
        return self.push_pull_interval * (1 + doublings)


# memberlist's DefaultLANConfig.
LIFEGUARD = Settings()
# The same without Lifeguard's extensions.
SWIM = Settings(suspicion_max_mult=1, confirmations=0, awareness_max=1, nacks=False, buddy=False)
# As the paper describes and tunes Lifeguard: alpha 5, beta 6, K 3, nacks at 80 %.
PAPER = Settings(suspicion_mult=5, confirmations=3, nack_after=0.8, scaled_timeout=True)
