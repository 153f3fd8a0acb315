"""The demo's nodes on a LAN of namespaces, with a client that uses their VIPs."""

from __future__ import annotations

import itertools
import json
import signal
import subprocess
import sys
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any, NamedTuple

from tests.real.network import echo
from tests.real.network.cluster import NamespaceCluster
from tests.support.waiting import LIMIT, SELDOM

# The VIP of which each node is the default owner.
DEFAULT_VIP = {"flip": "10.77.0.101", "flip1": "10.77.0.102"}
PORT = 7  # echo's
ECHO = str(Path(echo.__file__).resolve())


class Answer(NamedTuple):
    """A request and its reply, in seconds of the monotonic clock; None if there was no reply."""

    sent: float
    received: float | None
    owner: str | None


class Answers(list[Answer]):
    """The client's requests and their replies, in order."""

    def longest_outage(self, since: float, until: float = float("inf")) -> float:
        """Return the longest time in seconds without any reply, from `since` on."""
        received = [
            a.received for a in self if a.received is not None and since <= a.received < until
        ]
        times = [since, *sorted(received), min(until, self[-1].sent)]
        return max(later - earlier for earlier, later in itertools.pairwise(times))

    def since(self, when: float) -> list[tuple[float, str | None]]:
        """Return (seconds after `when`, owner) for each change of the answering host."""
        changes: list[tuple[float, str | None]] = []
        for answer in self:
            if answer.sent >= when and (not changes or changes[-1][1] != answer.owner):
                changes.append((round(answer.sent - when, 3), answer.owner))
        return changes

    def convergence_time(self, since: float, owner: str) -> float:
        """Return the seconds from `since` until `owner` answered every request."""
        wrong = [a.sent for a in self[:-IN_FLIGHT] if a.sent >= since and a.owner != owner]
        return max(wrong, default=since) - since


IN_FLIGHT = 20  # requests that may have been in flight when the client stopped


class LanCluster(NamespaceCluster):
    """Three nodes with the real hooks, and a client; a context manager.

    :ivar services: the echo service of each host.
    """

    def __init__(self, **settings: Any) -> None:
        self.services: dict[str, subprocess.Popen[Any]] = {}
        super().__init__(**settings)
        data = sorted(DEFAULT_VIP.values(), reverse=True)
        hooks = {"alive": "ip_up", "down": "ip_down"}
        config = {"interface": "eth0", "kernel_lease": False}  # which keeps the hooks
        self.system.update(**hooks, data=data, config=config)

    def boot(self) -> None:
        self.client.pin_neighbours()
        for id in self.hosts:
            self.serve(id)
        self.start()
        self.await_default_placement()

    def serve(self, id: str) -> None:
        """Start the service of a host, which answers for all its addresses."""
        args = (sys.executable, ECHO, "answer", id, str(PORT))
        self.services[id] = self.hosts[id].popen(*args)

    def addresses(self, id: str) -> set[str]:
        """Return the VIPs on a host's interface."""
        found = {address.split("/")[0] for address in self.hosts[id].addresses()}
        return found & set(DEFAULT_VIP.values())

    def await_addresses(self, expected: Mapping[str, set[str]], limit: float = 20) -> None:
        """Wait until hosts have exactly these VIPs."""
        self.wait(
            lambda: all(self.addresses(id) == held for id, held in expected.items()),
            limit,
            lambda: f"{expected}, but { ({id: self.addresses(id) for id in expected}) }",
        )

    def served(self, id: str) -> set[str]:
        return self.addresses(id)

    def await_default_placement(self) -> None:
        """Wait until the cluster has settled with every VIP on its default owner."""
        self.await_settled({id: {vip} for id, vip in DEFAULT_VIP.items()})

    def await_answer(self, address: str, owner: str) -> None:
        """Wait until `owner` answers the client, which learns of a move only by announcement."""
        args = (sys.executable, ECHO, "owner", address, str(PORT))
        self.wait(
            lambda: self.client.run(*args).stdout.strip() == owner,
            20,
            lambda: f"{owner} answers, but {self.client.run(*args).stdout!r}",
            SELDOM,
        )

    @contextmanager
    def probing(self, address: str) -> Iterator[Answers]:
        """Send requests to an address continuously; the results are available on exit."""
        args = (sys.executable, ECHO, "ask", address, str(PORT))
        asker = self.client.popen(*args, stdout=subprocess.PIPE)
        answers = Answers()
        try:
            assert asker.stdout is not None
            asker.stdout.readline()  # it has started
            yield answers
            time.sleep((IN_FLIGHT + 1) * echo.PERIOD)
        finally:
            asker.send_signal(signal.SIGTERM)
            printed, _ = asker.communicate(timeout=LIMIT)
        answers.extend(Answer(*one) for one in json.loads(printed))
