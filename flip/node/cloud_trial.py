"""``python -m flip.node.cloud_trial FILE [ID]``: whether a node could fail over in its cloud.

It reads and rehearses through the daemon's worker, and moves no address, so the node may be
running. It prints a `ServiceTrial` as JSON. Its `problems` need an operator: those at `data` are
the cloud's own verdict on an address. Its `failures` are calls that may pass later.
"""

from __future__ import annotations

import os
import random
import sys
from collections.abc import Callable, Sequence
from typing import Any

import msgspec
from twisted.internet import defer, task
from twisted.internet.interfaces import IReactorTime

from flip.cloud.access import CloudLink, systems_by_cloud, vips_of
from flip.cloud.examination import examine, trial_access
from flip.cloud.link import WorkerLink
from flip.cloud.worker.messages import Access
from flip.cluster.membership.ping import Pinger
from flip.cluster.membership.witness import Echo
from flip.config import Config, Problem, System, load
from flip.config.locations import ValidationIssue
from flip.errors import ConfigError
from flip.units.service_trial import CHECK_LIMIT, FailedCheck, ServiceTrial, own_user

PINGS = 6
PING_INTERVAL = 0.5  # seconds


class CloudTrial:
    """Collects what is wrong with the clouds of one node, and with its witness."""

    def __init__(self, clock: IReactorTime, config: Config) -> None:
        self._clock = clock
        self._config = config
        self._problems: list[Problem] = []
        self._failures: list[FailedCheck] = []

    async def run(self, connect: Callable[[Access], CloudLink], echo: Echo) -> ServiceTrial:
        """Try everything at once, for at most `CHECK_LIMIT`."""
        trials = [defer.ensureDeferred(self._try_witness(echo))]
        for key, systems in systems_by_cloud(self._config).items():
            link = connect(trial_access(self._config, key, systems))
            trials.append(defer.ensureDeferred(self._try_in_time(link, systems)))
        await defer.gatherResults(trials)
        return ServiceTrial(tuple(self._problems), tuple(self._failures), own_user())

    async def _try_in_time(self, link: CloudLink, systems: Sequence[System]) -> None:
        trial = defer.ensureDeferred(self._try_api(link, systems))
        try:
            await trial.addTimeout(CHECK_LIMIT, self._clock)
        except defer.TimeoutError:
            reason = f"the cloud's API has given no result within {CHECK_LIMIT:g} s"
            self._failures.append(FailedCheck(systems[0].name, "", reason))
        finally:
            link.close()

    async def _try_api(self, link: CloudLink, systems: Sequence[System]) -> None:
        vips = vips_of(systems)
        async for finding in examine(link, self._config, vips, new=vips.keys()):
            if finding.is_lasting:
                self._problems.append(finding.problem)
            else:
                self._failures.append(FailedCheck(finding.system, "", finding.text))

    async def _try_witness(self, echo: Echo) -> None:
        """Ping the witness, because the gateways of many clouds do not answer."""
        witness = self._config.witness
        if witness is None or not self._config.witness_counts:
            return
        answers = []
        echo.start(lambda address, nonce: answers.append(address))
        for nonce in range(PINGS):
            for address in witness.addresses:
                echo.ask(address, nonce)
            await task.deferLater(self._clock, PING_INTERVAL)
            if answers:
                break
        else:
            cause = f" ({echo.trouble})" if echo.trouble else ""
            text = (
                f"this host gets no answer to pings from {', '.join(witness.addresses)}"
                f"{cause}, so this pair cannot fail over; add an arbiter, which is a third host"
                " that only votes, or choose a witness that answers"
            )
            self._problems.append(ValidationIssue(("witness", "ping"), text).problem)
        echo.stop()


async def _main(reactor: Any, config: Config) -> None:
    trial = CloudTrial(reactor, config)
    echo = Pinger(reactor, random.Random())
    result = await trial.run(lambda access: WorkerLink(reactor, os.environ, access), echo)
    print(msgspec.json.encode(result).decode(), flush=True)


if __name__ == "__main__":
    from flip.process.reactor import daemon_reactor

    file, *ids = sys.argv[1:]
    try:
        loaded = load(file, id=next(iter(ids), None))
    except ConfigError as error:
        sys.exit(str(error.problems[0]))
    task.react(_main, [loaded], daemon_reactor())
