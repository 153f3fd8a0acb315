"""Measure what a drain and a crash cost a client in each cloud, and what idle nodes cost.

flip with default settings runs beside keepalived, whose notify script uses the same SDK.
Requires root, the environment of `make cloud`, and: apt install keepalived nftables python3-neutron
"""

from __future__ import annotations

import argparse
import sys
import tempfile
import time
from collections.abc import Sequence
from contextlib import ExitStack, closing
from pathlib import Path

from benchmarks.cloud.contenders import CONTENDERS, PROVIDERS, Contender, Provider
from benchmarks.cloud.idle import COUNTS, IdleCluster
from benchmarks.cloud.results import LARGEST_RATIOS, Figures, misses, table
from benchmarks.failover.programs import missing
from benchmarks.failover.signals import install_signal_handlers
from tests.real.cloud.lab.cluster import FIRST, SECOND
from tests.real.network.namespaces import unavailable
from tests.support.waiting import SELDOM, wait_until

REST = 2.0  # seconds before a move, in which a restarted node or a script finishes its work


def main(arguments: Sequence[str] | None = None) -> int:
    """Print the table; return 1 if a target is missed, and 2 if the benchmark cannot run."""
    parser = argparse.ArgumentParser(prog="python -m benchmarks.cloud", description=__doc__)
    parser.add_argument("--clouds", nargs="+", choices=PROVIDERS, default=list(PROVIDERS))
    parser.add_argument("--rounds", type=int, default=8, help="moves of each kind (8)")
    parser.add_argument("--no-idle", action="store_true", help="omit the calls and the memory")
    args = parser.parse_args(arguments)
    if args.rounds < 1:
        parser.error("--rounds must be at least 1")
    if lacking := missing(["ip", "bridge", "nft", "keepalived"]) or unavailable():
        print(f"benchmarks.cloud: {lacking}", file=sys.stderr)
        return 2
    install_signal_handlers()
    results = run(args.clouds, args.rounds, () if args.no_idle else COUNTS)
    missed = [f"MISSED: {text}" for text in misses(results)]
    print(*table(results), *missed, sep="\n")
    return 1 if missed else 0


def run(clouds: Sequence[str], rounds: int, counts: Sequence[int]) -> dict[str, Figures]:
    """Make the moves while the idle clusters run."""
    results = {cloud: Figures() for cloud in clouds}
    with ExitStack() as stack:
        idle = {
            (cloud, count): stack.enter_context(IdleCluster(PROVIDERS[cloud].idle_class, count))
            for cloud in clouds
            for count in counts
        }
        for cloud, figures in results.items():
            _compare(PROVIDERS[cloud], rounds, figures)
        for (cloud, count), cluster in idle.items():
            results[cloud].calls[count] = cluster.calls_per_hour()
            results[cloud].memory[count] = cluster.worker_memory()
    return results


def _compare(provider: Provider, rounds: int, figures: Figures) -> None:
    """Let the programs take turns, so that both meet the same load."""
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="flip-lab-")))
        contenders = {}
        for name, build in CONTENDERS.items():
            contenders[name] = stack.enter_context(closing(build(provider, directory)))
            contenders[name].open()
        for number in range(rounds):
            for move in LARGEST_RATIOS:
                for name, contender in contenders.items():
                    # The rounds cover the second between two probes or advertisements.
                    time.sleep(REST + number / rounds)
                    figures.outages[move, name].append(_measure(contender, move, provider.vip))
                    contender.recover()


def _measure(contender: Contender, move: str, vip: str) -> float:
    network = contender.network
    with network.measuring(vip) as result:
        getattr(contender, move)()
        wait_until(lambda: network.server_of(vip) == SECOND, f"the {move} ends", interval=SELDOM)
    (outage,) = result
    assert outage.servers == [FIRST, SECOND], f"the {move} went from and to {outage.servers}"
    return outage.seconds


if __name__ == "__main__":
    sys.exit(main())
