"""Removes work that the test tools do for every test, and that no test needs."""

import argparse
import atexit
import gc
import os
import sys
from pathlib import Path

from hypothesis.configuration import set_hypothesis_home_dir
from hypothesis.internal.conjecture import providers
from twisted.logger import (
    FilteringLogObserver,
    LogLevel,
    LogLevelFilterPredicate,
    PredicateResult,
    globalLogPublisher,
)
from twisted.trial import _synctest

from tests.support.checkout import ROOT
from tests.support.samples import SMALL

GARBAGE = 100_000  # allocations between garbage collections; Python's default is 700
WITHIN_A_TEST = 10 * GARBAGE


def reduce_overhead():
    """Tune this process for running tests."""
    gc.set_threshold(WITHIN_A_TEST)
    atexit.register(gc.freeze)  # or the exit spends seconds on garbage
    # Each worker has a new working directory, in which it would compute the Unicode tables again.
    set_hypothesis_home_dir(ROOT / ".hypothesis")
    # trial resets every module's warning registry before each test. It also changes the warning
    # filters, which has had the same effect since Python 3.4.
    _synctest._setWarningRegistryToNone = lambda modules: collect_between_tests()
    argparse._ = lambda message: message  # it searches the disk for a translation of each one
    if SMALL:
        # Hypothesis parses every module that a test imports, for constants that it rarely draws.
        providers.constants_from_imports = lambda modules: providers._EMPTY_CONSTANTS
    if Path(sys.argv[0]).name == "workertrial.py":
        forward_only_errors()


def collect_between_tests():
    """Collect garbage while no simulated cluster is alive, so that none is scanned repeatedly."""
    if gc.get_count()[0] > GARBAGE:
        gc.collect(0)


def forward_only_errors():
    """Keep a worker from sending each log line to trial's main process, one request at a time.

    The observers that tests add, and trial's check for logged errors, still see every event. A
    forked child sends nothing, because the worker would get the answer and terminate.
    """
    worker = os.getpid()

    def own(event):
        return PredicateResult.maybe if os.getpid() == worker else PredicateResult.no

    errors = LogLevelFilterPredicate(LogLevel.error)
    for observer in list(globalLogPublisher._observers):
        globalLogPublisher.removeObserver(observer)
        globalLogPublisher.addObserver(FilteringLogObserver(observer, [own, errors]))
