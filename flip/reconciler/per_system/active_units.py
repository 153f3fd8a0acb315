"""Finds the data points whose units are all active, with one query of systemd per system.

The hook that checks the units of a data point costs an interpreter and a `systemctl`. A periodic
verification skips it if the query has found those units active. The query never causes a repair:
the hook decides about every unit that is inactive or unreadable, and about all if the query fails.
"""

from __future__ import annotations

from collections.abc import Callable, Container, Sequence

from twisted.internet.defer import Deferred, maybeDeferred
from twisted.python.failure import Failure

from flip.base.log import Logger
from flip.base.unit_names import instance
from flip.cluster.wire.claims import Phase
from flip.reconciler.local.resource_table import ResourceTable

# Takes names of units, and fires with those that are known to be active.
UnitQuery = Callable[[Sequence[str]], Deferred[frozenset[str]]]

_log = Logger()


class ActiveUnits:
    """The answer to the latest query about one system's units.

    :param query: asks systemd. Without it, no unit is ever known to be active.
    """

    def __init__(self, resource_table: ResourceTable, query: UnitQuery | None) -> None:
        self._resource_table = resource_table
        self._query = query
        self._is_waiting = False  # for the answer to a query
        self._active: frozenset[str] = frozenset()  # the units, with templates instantiated
        # The data points for which the answer counts, each with the start time of its last `alive`
        # before the query. A different time shows that a hook has run since.
        self._last_hooks: dict[str, float] = {}

    async def refresh(self, excepted: Container[str]) -> None:
        """Query systemd, if this node watches any units of the system.

        While a query is unanswered, this returns at once, and the answer before it stays. Hooks
        would wait for the same systemd, and only add to its load.

        :param excepted: the data points for which the answer must not count.
        """
        if self._query is None or self._is_waiting:
            return
        last_hooks = self._idle_points(excepted)
        if not last_hooks:
            self._last_hooks = {}
            return
        self._is_waiting = True
        units = self._resource_table.system.units
        names = [instance(unit, datum) for datum in last_hooks for unit in units]
        self._active = await maybeDeferred(self._query, names).addErrback(_query_failed)
        self._is_waiting = False
        self._last_hooks = last_hooks

    def covers(self, datum: str) -> bool:
        """Return whether a data point's units were all active, and no hook has run for it since."""
        table = self._resource_table
        if self._last_hooks.get(datum) != table.holdings[datum].hook.began:
            return False
        return all(instance(unit, datum) in self._active for unit in table.system.units)

    def _idle_points(self, excepted: Container[str]) -> dict[str, float]:
        """Return the watched data points without a running hook, and when their last one began."""
        table = self._resource_table
        if table.paused or not table.system.units:
            return {}
        return {
            datum: holding.hook.began
            for datum, holding in table.holdings.items()
            if holding.phase is Phase.HELD and not holding.hook.is_acting and datum not in excepted
        }


def _query_failed(failure: Failure) -> frozenset[str]:
    _log.failure("unexpected error while querying the units", failure)
    return frozenset()
