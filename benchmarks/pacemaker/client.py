"""The client: the failover lab's prober, which sends a datagram to the VIP every 5 ms."""

from __future__ import annotations

import json
import subprocess
import sys
import time

from benchmarks.failover import prober
from benchmarks.pacemaker.lab import VIP
from benchmarks.pacemaker.outage import InvalidTrial, outage
from tests.labs.hosts.machines import Network
from tests.support.checkout import ROOT

STEADY = 1.0  # seconds of answers before and after a trial
LIMIT = 60.0  # seconds to wait for them


class Client:
    """Probes the VIP from its creation until `finish`."""

    def __init__(self, network: Network) -> None:
        command = [sys.executable, "-m", prober.__name__, "1", "1", str(prober.PERIOD)]
        self._prober = network.spawn(
            *command, cwd=ROOT, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=1
        )
        self._prober.stdin.write(f"{VIP}\n\n")

    def await_answers(self) -> None:
        """Wait until the service has answered for `STEADY` seconds from now on.

        :raises InvalidTrial: it does not, or the prober has exited.
        """
        began = answered_since = time.monotonic()
        # Earlier reports are read at once, so they do not count towards the time.
        for line in self._prober.stdout:
            now = time.monotonic()
            if line != "0\n":
                answered_since = now
            if now >= answered_since + STEADY:
                return
            if now >= began + LIMIT:
                raise InvalidTrial(f"the service did not answer within {LIMIT:.0f} s")
        raise InvalidTrial("the prober has exited")

    def finish(self, begin: float) -> float:
        """Stop probing, and return the seconds of outage since a time of the monotonic clock.

        :raises InvalidTrial: see `outage`.
        """
        printed, _ = self._prober.communicate()
        report = json.loads(printed.splitlines()[-1])
        return outage(report["silences"][VIP], report["late"], begin)
