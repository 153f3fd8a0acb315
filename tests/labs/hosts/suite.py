"""Finds all tests on hosts, and divides them into shares of similar duration.

`trial tests.labs.hosts.suite` runs all of them, unless HOSTS_SHARE is the number of a share, or
``today``. Consecutive days have consecutive shares, so a nightly run reaches every test.

A module states in `MINUTES` how long all of its tests take on 2 cores, if that was measured.
"""

import os
import pkgutil
from collections import Counter
from datetime import UTC, datetime
from importlib import import_module

from twisted.trial.runner import TestLoader

from tests.labs import hosts
from tests.suites import flatten

SHARE_VARIABLE = "HOSTS_SHARE"
SHARE_MINUTES = 15
TEST_MINUTES = 1.25  # assumed for each test of a module without `MINUTES`


def discover():
    """Return every test with its minutes. A module that cannot be imported fails every share."""
    found = {}
    for entry in pkgutil.iter_modules(hosts.__path__, f"{hosts.__name__}."):
        if entry.name == __name__:
            continue
        module = import_module(entry.name)
        tests = list(flatten(TestLoader().loadModule(module)))
        minutes = getattr(module, "MINUTES", TEST_MINUTES * len(tests))
        found |= {test: minutes / len(tests) for test in tests}
    return found


def divide(minutes):
    """Return the shares of some tests. Neighbours stay together, because they use the same hosts.

    :param minutes: the duration of each test.
    """
    total = sum(minutes.values())
    count = max(1, round(total / SHARE_MINUTES))
    shares = [[] for _ in range(count)]
    elapsed = 0
    for test, duration in minutes.items():
        middle = elapsed + duration / 2
        shares[int(middle / total * count)].append(test)
        elapsed += duration
    return shares


def share_number(choice, count, today):
    """Return the number, from 1, of the share that HOSTS_SHARE selects.

    :raises ValueError: there is no such share.
    """
    if choice == "today":
        return today.toordinal() % count + 1
    if choice.isdecimal() and 1 <= int(choice) <= count:
        return int(choice)
    raise ValueError(f"{SHARE_VARIABLE} must be 'today' or from 1 to {count}, not {choice!r}")


def testSuite():
    """Return the tests that trial runs for this module, and print which share they are."""
    minutes = discover()
    choice = os.environ.get(SHARE_VARIABLE)
    if not choice:
        return TestLoader().suiteFactory(minutes)
    shares = divide(minutes)
    number = share_number(choice, len(shares), datetime.now(UTC).date())
    share = shares[number - 1]
    duration = sum(minutes[test] for test in share)
    modules = Counter(type(test).__module__.rpartition(".")[2] for test in share)
    print(
        f"== share {number} of {len(shares)} of the tests on hosts, about {duration:.0f} minutes:",
        ", ".join(f"{count} of {name}" for name, count in modules.items()),
        flush=True,
    )
    return TestLoader().suiteFactory(share)
