"""The idle cost of holding addresses, by their number; all labs run concurrently."""

from __future__ import annotations

import tempfile
import time
from contextlib import ExitStack
from functools import partial
from pathlib import Path

from benchmarks.failover.contenders import LEASE
from benchmarks.failover.flip_program import Flip, provider_system
from benchmarks.failover.lab import MEGABYTE, Lab, NotStable, rates

WARM_UP = 630.0  # seconds until the last announcement of 10,000 addresses
MEASURED = 60.0  # seconds
STAGGER = 4.0  # seconds between the starts of two labs
SYSTEMS = (
    ("shared_lease", provider_system(kernel_lease=LEASE, shared_lease=True), (10_000, 1000, 1)),
    ("kernel_lease", provider_system(kernel_lease=LEASE), (1000, 1)),
    (
        "exclusive, shared_lease",
        {**provider_system(shared_lease=True), "exclusive": True},
        (1000, 1),
    ),
    ("exclusive", {**provider_system(), "exclusive": True}, (1000,)),
)


def show() -> None:
    """Print the table.

    :raises NotStable: the first node of a lab does not have all addresses.
    """
    labs = []
    with ExitStack() as stack:
        for title, system, counts in SYSTEMS:
            for count in counts:
                directory = stack.enter_context(tempfile.TemporaryDirectory(prefix="flip-lab-"))
                lab = Lab(partial(Flip, system=system), Path(directory), count)
                lab.program.one_owner = True
                labs.append((title, stack.enter_context(lab)))
                for node in range(len(lab.network.nodes)):
                    lab.program.start(node)
                time.sleep(STAGGER)
        print(f"the owner, {WARM_UP:.0f} s after its start, for {MEASURED:.0f} s\n", flush=True)
        time.sleep(WARM_UP)
        print(f"{'':24}{'addresses':>10}{'% of a core':>12}{'MB':>6}{'octets/s':>9}", flush=True)
        before = [(lab.usage(), lab.network.traffic()) for _, lab in labs]
        time.sleep(MEASURED)
        for (title, lab), (used, sent) in zip(labs, before, strict=True):
            usage, octets = lab.usage(), lab.network.traffic()[0][1] - sent[0][1]
            if any(nodes != {0} for nodes in lab.owners().values()):
                raise NotStable(lab.describe())
            print(
                f"{title:24}{len(lab.addresses):10}{rates(used, usage, MEASURED)[0]:12.2f}"
                f"{usage[0].rss / MEGABYTE:6.0f}{octets / MEASURED:9.0f}"
            )
