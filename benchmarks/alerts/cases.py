"""The incidents with their repairs, and the procedures. All durations are seconds."""

from __future__ import annotations

import os
import signal
import time
from collections.abc import Callable, Sequence
from functools import partial

from benchmarks.alerts.receivers import OUTAGES, Inboxes
from benchmarks.alerts.site import OWNER, STANDBY, Site
from benchmarks.failover.network import others

WARM_UP = 10.0
HOLD = 25.0  # until a fault is repaired, or a procedure is undone
CUT = 12.0
RESTART_DELAY = 1.0  # as in flip.service
RECEIVER_OUTAGE = 50.0  # outlasts the timeout of the first attempt
REPORT_LIMIT = 150.0
AFTERMATH = 30.0  # in which further messages still count

Case = Callable[[Site], None]


def _crash(site: Site) -> None:
    site.lab.crash(OWNER)
    site.sleep(HOLD)
    site.lab.boot(OWNER)


def _kill(site: Site) -> None:
    program = site.lab.program
    os.kill(program.pid(OWNER), signal.SIGKILL)
    program.ended(OWNER)
    site.sleep(RESTART_DELAY)
    program.start(OWNER)


def _interrupt_service(site: Site, nodes: Sequence[int] = (OWNER,)) -> None:
    for node in nodes:
        site.kill_service(node)
    site.sleep(HOLD)
    for node in nodes:
        site.start_service(node)


def _cut_off(site: Site) -> None:
    network = site.lab.network
    owner = network.nodes[OWNER]
    rest = [*others(network.nodes, owner), network.client]
    network.drop([owner], rest)
    network.drop(rest, [owner])
    site.sleep(CUT)
    network.heal()


def _crash_during(outage: str, site: Site) -> None:
    with site.receivers.outage(outage):
        site.began = time.time()
        site.lab.crash(OWNER)
        site.sleep(RECEIVER_OUTAGE)
    site.wait(lambda: all(site.inboxes().values()), REPORT_LIMIT)
    site.lab.boot(OWNER)


def _drain(site: Site) -> None:
    site.flip("drain", "--wait")
    site.sleep(HOLD)
    site.flip("undrain")


def _stop(site: Site) -> None:
    site.lab.program.stop(OWNER)
    site.sleep(HOLD)
    site.lab.program.start(OWNER)


def _pause(site: Site) -> None:
    site.flip("pause")
    _interrupt_service(site)
    site.flip("resume")


INCIDENTS: dict[str, Case] = {
    "crash": _crash,
    "kill": _kill,
    "service": _interrupt_service,
    "cut-off": _cut_off,
    "all-services": lambda site: _interrupt_service(site, site.nodes),
}
RECEIVER_FAULTS: dict[str, Case] = {
    f"receivers-{outage}": partial(_crash_during, outage) for outage in OUTAGES
}
PROCEDURES: dict[str, Case] = {
    "drain": _drain,
    "stop": _stop,
    "restart": lambda site: site.flip("restart"),
    "move": lambda site: site.flip("move", "ip", site.lab.program.name(STANDBY)),
    "pause": _pause,
}
CASES = RECEIVER_FAULTS | INCIDENTS | PROCEDURES  # the longest first


def perform(case: str, site: Site) -> Inboxes:
    """Run one of the `CASES`, and return all messages that the site has sent."""

    def has_ended() -> bool:
        return all(inbox and inbox[-1].severity == "ok" for inbox in site.inboxes().values())

    site.sleep(WARM_UP)
    site.began = time.time()
    CASES[case](site)
    site.await_health()
    if case not in PROCEDURES:
        site.wait(has_ended, REPORT_LIMIT)
    site.sleep(AFTERMATH)
    return site.inboxes()
