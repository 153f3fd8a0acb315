"""The disturbances, and the measurement of one trial."""

from __future__ import annotations

import random
import time
from collections.abc import Callable

from benchmarks.pacemaker.client import Client
from benchmarks.pacemaker.contender import Contender
from benchmarks.pacemaker.lab import UNIT
from tests.labs.hosts.machines import Host
from tests.support.waiting import wait_until

SPREAD = 4.0  # seconds over which a fault may fall; checks and renewals have shorter periods
FAULTS = ("power-off", "crash")


def _power_off(contender: Contender, owner: Host) -> None:
    owner.cut_power()
    _await_other_owner(contender, owner)


def _move(contender: Contender, owner: Host) -> None:
    target = random.choice(contender.lab.standbys())
    contender.move(owner, target)
    wait_until(lambda: contender.lab.owner() is target, f"the service starts on {target.name}")


def _drain(contender: Contender, owner: Host) -> None:
    contender.drain(owner)
    _await_other_owner(contender, owner)


def _crash(contender: Contender, owner: Host) -> None:
    starts = contender.lab.starts()
    owner.run(f"systemctl kill --signal=KILL {UNIT}")
    wait_until(lambda: contender.lab.starts() != starts, "the service starts again")


def _restart(contender: Contender, owner: Host) -> None:
    contender.restart(owner)
    contender.settle()  # a failback is part of the restart


def _restart_in_maintenance(contender: Contender, owner: Host) -> None:
    contender.restart_in_maintenance(owner)
    contender.settle()


def _await_other_owner(contender: Contender, owner: Host) -> None:
    wait_until(lambda: contender.lab.owner() is not owner, f"the service leaves {owner.name}")


DISTURBANCES: dict[str, Callable[[Contender, Host], None]] = {
    "power-off": _power_off,
    "move": _move,
    "drain": _drain,
    "crash": _crash,
    "restart": _restart,
    "maintenance": _restart_in_maintenance,
}


def measure_outage(contender: Contender, row: str) -> float:
    """Disturb the owner of a settled cluster, and return the seconds of outage.

    :raises InvalidTrial: the client's record is unusable.
    :raises AssertionError: a command failed, or had no effect.
    """
    client = Client(contender.lab.network)
    client.await_answers()
    if row in FAULTS:
        time.sleep(random.uniform(0, SPREAD))
    begin = time.monotonic()
    DISTURBANCES[row](contender, contender.lab.owner())
    client.await_answers()
    return client.finish(begin)


def restore(contender: Contender, former_owner: Host) -> None:
    """Undo a disturbance, and wait until the cluster has settled."""
    if former_owner.nspawn is None:
        former_owner.power_on()
        former_owner.wait_until_booted()
    contender.readmit(former_owner)
    contender.settle()
