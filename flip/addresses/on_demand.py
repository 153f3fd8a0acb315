"""Builds the address provider only for a node that needs it, because it is slow to import."""

from __future__ import annotations

import random
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING

from twisted.internet.interfaces import IReactorTime

from flip.addresses.managed import with_addresses
from flip.alarms import ReportAlarm
from flip.config import Config
from flip.journal.journal import Journal
from flip.kernel.interface import Kernel
from flip.programs.hooks import Hook

if TYPE_CHECKING:
    from flip.addresses.service import AddressService


def address_service(
    clock: IReactorTime,
    kernel: Callable[[], Kernel] | None,
    rng: random.Random,
    journal: Journal,
    note: Callable[[str, str], None],
    ended: Callable[[str, str], None],
    trouble: ReportAlarm,
    config: Config,
    hooks: Mapping[str, Mapping[str, Hook]],
) -> AddressService | None:
    """Return the provider, or None if no system uses it and no previous run has left addresses."""
    held, systems = journal.held(), with_addresses(config, hooks)
    provided = {one.config for one in held if Hook.of_record(one.down).provided}
    if kernel is None or not (systems or provided):
        return None
    from flip.addresses.service import AddressService

    return AddressService(
        clock,
        kernel(),
        systems,
        {(one.system, one.datum) for one in held},
        rng=rng,
        together=journal.batch,
        note=note,
        ended=ended,
        trouble=trouble,
        configs=provided,
    )
