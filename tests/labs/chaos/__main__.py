"""Run seeded faults and commands against real nodes, and judge flip's guarantees from outside.

Exit status: 0 all rounds passed, 1 a promise was broken, 2 no verdict, 130 interrupted.
"""

from __future__ import annotations

import argparse
import os
import shutil
import signal
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import Future, ProcessPoolExecutor, wait
from contextlib import closing, suppress
from functools import partial
from multiprocessing import get_context
from pathlib import Path
from unittest import SkipTest

from benchmarks.failover.signals import install_signal_handlers
from tests.labs.chaos import report
from tests.labs.chaos.installation import DEFECTS, Versions, install
from tests.labs.chaos.lab import interrupted
from tests.labs.chaos.rounds import Result, play
from tests.labs.chaos.stories import PROGRAMME
from tests.real.end_to_end.releases import LAST_RELEASE, installed_release
from tests.real.network.namespaces import unavailable
from tests.support.required import require

JOBS_PER_CPU = 3  # a round mostly waits; with 6, the nodes wait for a CPU a quarter of the time
STAGGER = 2.0  # seconds between the starts of two rounds, which need the most CPU time


def main() -> int:
    options = _parse_arguments()
    try:
        _check_machine()
        # An old node would lack the planted defect, and could hide it. A focus is on this version.
        old = None if options.plant or options.focus else installed_release(LAST_RELEASE)
    except SkipTest as reason:
        print(f"make chaos cannot run: {reason}", file=sys.stderr)
        return 2
    install_signal_handlers()
    if signal.getsignal(signal.SIGHUP) is signal.SIG_DFL:  # not under nohup
        signal.signal(signal.SIGHUP, signal.getsignal(signal.SIGTERM))
    directory = Path(tempfile.mkdtemp(prefix="flip-chaos-"))
    print(f"{options.rounds} rounds of 1 to 3 minutes, {options.jobs} at a time", flush=True)
    results: list[Result] = []
    with suppress(KeyboardInterrupt):
        versions = Versions(install(directory / "code", DEFECTS.get(options.plant)), old)
        seeds = range(options.seed, options.seed + options.rounds)
        play_round = partial(play, versions=versions, parent=directory, focus=options.focus)
        with closing(_play_all(seeds, options.jobs, play_round)) as finished:
            for result in finished:
                results.append(result)
                lines = "\n".join(report.describe(result))
                print(f"[{len(results)}/{options.rounds}] {lines}", flush=True)
    failed = [result for result in results if not result.has_passed]
    _keep_only(failed, directory)
    print("", *report.summary(results), sep="\n")
    for result in failed:
        print("", *report.failure(result, options.plant, options.focus), sep="\n")
    return report.exit_status(results, options.rounds)


def _parse_arguments() -> argparse.Namespace:
    jobs = JOBS_PER_CPU * min(os.cpu_count() or 1, 4)
    parser = argparse.ArgumentParser(prog="python -m tests.labs.chaos", description=__doc__)
    parser.add_argument("--rounds", type=int, default=len(PROGRAMME), help="the number of rounds")
    parser.add_argument("--seed", type=int, default=0, help="the seed of the first round")
    parser.add_argument("--jobs", type=int, default=jobs, help="rounds that run side by side")
    parser.add_argument("--plant", choices=DEFECTS, help="run a copy of flip with this defect")
    group = parser.add_mutually_exclusive_group()
    focus = partial(group.add_argument, dest="focus", action="store_const", default="")
    focus("--draining", const="draining", help="drain connections in all rounds")
    focus("--services", const="services", help="play only disable, shutdowns and vip_first")
    options = parser.parse_args()
    if min(options.rounds, options.jobs) < 1:
        parser.error("--rounds and --jobs must be at least 1")
    return options


def _check_machine() -> None:
    require("nft", "cc", "bash")
    if reason := unavailable():
        raise SkipTest(reason)


def _play_all(seeds: range, jobs: int, play_round: Callable[[int], Result]) -> Iterator[Result]:
    """Yield the result of each round when it ends.

    The workers have sessions of their own, so that Ctrl-C cannot interrupt their cleanup.
    """
    waiting = list(seeds)
    playing: set[Future[Result]] = set()
    with ProcessPoolExecutor(jobs, get_context("fork"), initializer=os.setsid) as workers:
        try:
            while waiting or playing:
                if waiting and len(playing) < jobs:
                    playing.add(workers.submit(play_round, waiting.pop(0)))
                time.sleep(STAGGER)
                done, playing = wait(playing, timeout=0)
                yield from (future.result() for future in done)
        finally:
            interrupted.set()
            if playing:
                print(f"Interrupted; removing {len(playing)} labs.", flush=True)


def _keep_only(failed: Sequence[Result], directory: Path) -> None:
    for path in set(directory.iterdir()) - {result.directory for result in failed}:
        shutil.rmtree(path)
    if not failed:
        directory.rmdir()


if __name__ == "__main__":
    sys.exit(main())
