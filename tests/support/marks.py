"""Marks, with which a test states what it needs and when it runs.

A mark decorates a class or a method. A module or a package lists its marks in `MARKS`::

    MARKS = [needs_lan, first_tier]

    @needs_quiet_cpu
    class LeaseTests(TestCase): ...

A test has the marks of its method, class, module and packages. A subclass inherits the needs of its
bases, whose fixtures it uses. It does not inherit `slow`, `quick` or `first_tier`, which depend on
the cost of each class. `tests.suites` derives a test's suite from its marks, and a test without any
runs in `make test`.
"""

import sys
from dataclasses import dataclass
from itertools import accumulate


@dataclass(frozen=True)
class Mark:
    """A decorator that states one fact about a test."""

    name: str
    inherited: bool = False

    def __call__(self, test):
        test.MARKS = [*_own_marks(test), self]
        return test


# Takes too much CPU time for `make test`, as whole simulated clusters, searches through many states
# and tests of tools or sizes do. `make slowest` shows the candidates.
slow = Mark("slow")
# Runs in `make test` although its class, module or package is `slow` or `needs_nodes`. Each main
# feature has one such simulated cluster.
quick = Mark("quick")
# Runs in `.ci/run` with its whole sample, even if `make test` leaves it out. That must take at most
# 30 minutes on 2 cores. It has the tests of the safety rules, the guarantees, the manual and
# earlier releases, and then those that cover the most behaviour per second.
first_tier = Mark("first_tier")

# Waits for real processes, so `make test` runs it after the tests that keep the CPUs busy.
needs_processes = Mark("needs_processes", inherited=True)
# Runs real daemons on the loopback interface. Nothing that keeps the CPUs busy runs beside them.
needs_nodes = Mark("needs_nodes", inherited=True)
# Uses network namespaces or other programs' servers. Only one process at a time may have a LAN.
needs_lan = Mark("needs_lan", inherited=True)
# Has short timers, or a deadline in real time.
needs_quiet_cpu = Mark("needs_quiet_cpu", inherited=True)
# A node must return within the grace period of `flip restart`, which no setting extends.
needs_prompt_restart = Mark("needs_prompt_restart", inherited=True)


def marks_of(test):
    """Return the set of a test case's marks."""
    case = type(test)
    method = test.id().rpartition(".")[2]
    marks = _marks_in_class(case, method)
    for base in case.__mro__[1:]:
        marks |= {mark for mark in _marks_in_class(base, method) if mark.inherited}
    for module in accumulate(case.__module__.split("."), "{}.{}".format):
        marks.update(_own_marks(sys.modules[module]))
    return marks


def _marks_in_class(case, method):
    """Return the marks that a class statement gives to the class and to one method."""
    return {*_own_marks(case), *_own_marks(vars(case).get(method))}


def _own_marks(holder):
    return getattr(holder, "__dict__", {}).get("MARKS", [])
