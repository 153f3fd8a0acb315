"""The measurements of a contender, and the targets that flip must meet."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from statistics import median

FLIP, PACEMAKER = "flip", "pacemaker"
LEASES = 1.105  # the longest wait of the next owner, in leases
START = 1.0  # seconds for starting the service and adding the VIP


@dataclass
class Results:
    """Everything that was measured for one contender.

    :ivar samples: the valid measurements, by row.
    :ivar lease: the seconds of the owner's lease, if it has one.
    :ivar loads: this machine's load average after each trial.
    :ivar starts: the number of starts of the service.
    :ivar overlaps: the number of those during which it was running on another host.
    :ivar invalid: the reason for each invalid trial.
    """

    versions: str = "version unknown"
    samples: dict[str, list[float]] = field(default_factory=dict)
    lease: float | None = None
    loads: list[float] = field(default_factory=list)
    starts: int = 0
    overlaps: int = 0
    invalid: list[str] = field(default_factory=list)


def failures(results: Mapping[str, Results]) -> list[str]:
    """Return the invalid trials, the overlaps and the missed targets, one message each."""
    messages = []
    for name, measured in results.items():
        messages += [f"{name}: invalid trial: {reason}" for reason in measured.invalid]
        if measured.overlaps:
            messages.append(f"{name}: the service ran on two hosts")
    flip = results.get(FLIP, Results())
    pacemaker = results.get(PACEMAKER, Results())
    return messages + _power_off_misses(flip) + _cpu_misses(flip, pacemaker)


def _power_off_misses(flip: Results) -> list[str]:
    outages = flip.samples.get("power-off")
    if not outages or flip.lease is None:
        return []
    limit = LEASES * flip.lease + START
    if max(outages) <= limit:
        return []
    return [f"flip: a power-off cost {max(outages):.2f} s; the target is at most {limit:.2f} s"]


def _cpu_misses(flip: Results, pacemaker: Results) -> list[str]:
    own = flip.samples.get("owner-cpu")
    other = pacemaker.samples.get("owner-cpu")
    if not own or not other or median(own) < median(other):
        return []
    return [
        f"flip: the idle owner used {median(own):.2f} % of a core; "
        f"the target is less than Pacemaker's {median(other):.2f} %"
    ]
