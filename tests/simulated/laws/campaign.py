"""Runs a property test on many seeds, and forks simulations for comparison."""

import argparse
import os
import pickle
import traceback
from functools import partial
from multiprocessing import Pool

from hamcrest import assert_that, empty
from twisted.logger import globalLogBeginner


def forked(function, *arguments):
    """Return the result of a call in a child process, which leaves this process unchanged."""
    reading, writing = os.pipe()
    if (pid := os.fork()) == 0:
        try:
            try:
                outcome = function(*arguments), None
            except BaseException:  # noqa: BLE001
                outcome = None, traceback.format_exc()
            with open(writing, "wb") as pipe:
                pickle.dump(outcome, pipe)
        finally:
            os._exit(0)
    os.close(writing)
    with open(reading, "rb") as pipe:
        result, error = pickle.load(pipe)
    os.waitpid(pid, 0)
    assert error is None, error
    return result


def check(play, seeds):
    """Assert that `play`, which returns a list of faults, finds none for these seeds."""
    for seed in seeds:
        assert_that(play(seed), empty(), f"seed {seed}")


def _play_or_report(play, seed):
    """Return an exception as text, because a pool hangs on one that cannot be unpickled."""
    try:
        return play(seed)
    except Exception:  # noqa: BLE001
        return [traceback.format_exc()]


def main(play, description, count=3000):
    """Run `play` on the seeds that the command line names, and return the exit status."""
    parser = argparse.ArgumentParser(description=description)
    parser.add_argument("--first", type=int, default=0)
    parser.add_argument("--count", type=int, default=count)
    parser.add_argument("--jobs", type=int, help="the number of processes")
    options = parser.parse_args()
    globalLogBeginner.beginLoggingTo([], redirectStandardIO=False)  # discard the nodes' logs
    seeds, failed = range(options.first, options.first + options.count), 0
    with Pool(options.jobs) as pool:
        results = pool.imap(partial(_play_or_report, play), seeds)
        for seed, faults in zip(seeds, results, strict=True):
            if faults:
                failed += 1
                print(f"seed {seed}:", *faults, sep="\n    ", flush=True)
    print(f"seeds {seeds[0]} to {seeds[-1]}: {len(seeds) - failed} passed, {failed} failed")
    return int(failed > 0)
