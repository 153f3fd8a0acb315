"""The steps that every partial fault has."""

from __future__ import annotations

from abc import ABC, abstractmethod
from contextlib import ExitStack

from benchmarks.failover.lab import Lab
from benchmarks.failover.partial.network import TwoLans

OWNER = 0  # the node that both programs prefer


class InvalidTrial(Exception):
    """A trial shows nothing, because its fault was not in effect or the host disturbed it."""


def require(condition: object, problem: str) -> None:
    """Check a condition of the trial.

    :raises InvalidTrial: it does not hold.
    """
    if not condition:
        raise InvalidTrial(problem)


class PartialFault(ABC):
    """One fault in one lab. A trial calls the methods in the order of their definition."""

    def __init__(self, lab: Lab) -> None:
        assert isinstance(lab.network, TwoLans)
        self.lab = lab
        self.network = lab.network
        self.nodes = range(len(lab.network.nodes))

    def install(self, cleanup: ExitStack) -> None:
        """Set up what must exist before the daemons start."""
        return

    def prepare(self) -> None:
        """Bring the running cluster into the state in which the fault hits it."""
        return

    @abstractmethod
    def begin(self) -> None:
        """Inject the fault."""

    @abstractmethod
    def prove(self) -> str:
        """Return evidence that the fault is in effect.

        :raises InvalidTrial: there is none.
        """

    @abstractmethod
    def end(self) -> None:
        """Undo the fault."""
