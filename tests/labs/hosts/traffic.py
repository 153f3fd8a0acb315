"""Recordings of client traffic and address removals while a test acts on hosts."""

import re
import sys
import time
from collections import defaultdict
from functools import partial
from itertools import pairwise
from pathlib import Path
from subprocess import PIPE, STDOUT
from tempfile import mkstemp

from tests.labs.hosts import connections, pinger
from tests.support.waiting import wait_until

REPLY = re.compile(r"^(\d+) ([\d.]+) ([\d.]+)\n", re.M)


class Recording:
    """A running program whose output goes to a file."""

    def __init__(self, network, *command, namespace=None):
        descriptor, name = mkstemp(dir=network.directory)
        self.path = Path(name)
        with open(descriptor, "w") as file:
            self.process = network.spawn(*command, namespace=namespace, stdout=file, stderr=STDOUT)

    def stop(self):
        """End the program, and return its output."""
        self.process.terminate()
        self.process.wait()
        return self.path.read_text()


class Pings:
    """A ping every 5 ms to each address. `stop` sets `answered`, `lost` and `outage` (seconds).

    :param program: the client's file and first arguments.
    """

    def __init__(self, network, addresses, program=(pinger.__file__,)):
        self.recordings = [
            Recording(network, sys.executable, "-I", *program, one) for one in addresses
        ]
        self._wait_for_replies()

    def stop(self):
        """Wait until every address answers, and evaluate the replies."""
        self._wait_for_replies()
        self.answered, self.lost, self.outage = 0, 0, 0.0
        for recording in self.recordings:
            replies = sorted({tuple(map(float, one)) for one in REPLY.findall(recording.stop())})
            self.answered += len(replies)
            for (first, before, _), (second, sent, arrived) in pairwise(replies):
                missing = max(0, int(second - first) - 1)
                self.lost += missing
                # A request that waited for ARP is late rather than lost.
                self.outage = max(self.outage, arrived - (before if missing else sent))

    def __str__(self):
        total = self.answered + self.lost
        return f"longest outage {self.outage * 1000:.0f} ms, {self.lost} of {total} pings lost"

    def _wait_for_replies(self):
        now = time.time()

        def answers(recording):
            replies = REPLY.findall(recording.path.read_text()[-1000:])
            return replies and float(replies[-1][1]) > now

        wait_until(lambda: all(map(answers, self.recordings)), "every address answers")


class Connections:
    """Open TCP connections, spread over addresses."""

    def __init__(self, network, hosts, addresses, count):
        for host in hosts:
            host.write("/srv/connections.py", Path(connections.__file__).read_text())
            host.run("systemd-run python3 /srv/connections.py serve")
            listening = f"ss -Hltn sport = {connections.PORT}"
            wait_until(lambda host=host, command=listening: host.run(command), f"{host} listens")
        command = [sys.executable, "-I", connections.__file__, "keep", str(count), *addresses]
        self.process = network.spawn(*command, stdin=PIPE, stdout=PIPE)
        assert self.process.stdout.readline() == "open\n"

    def stop(self):
        """Return how many connections broke."""
        return int(self.process.communicate()[0])


class Removals:
    """The addresses that are removed from hosts, however briefly."""

    def __init__(self, network, hosts):
        self.recordings = [
            Recording(network, "ip", "-4", "-o", "monitor", "address", namespace=host.namespace)
            for host in hosts
        ]
        for host, recording in zip(hosts, self.recordings, strict=True):
            wait_until(partial(self._listens, host, recording), "the address monitor listens")

    @staticmethod
    def _listens(host, recording):
        host.run("ip address replace 127.0.0.1/8 dev lo")
        return recording.path.read_text()

    def stop(self):
        """Return the removed addresses."""
        return [ip for recording in self.recordings for ip in self._lost(recording.stop())]

    @staticmethod
    def _lost(text):
        """Yield each deleted IP, unless the host has first added it in a different form."""
        forms = defaultdict(set)
        for deleted, ip, form in re.findall(r"^(Deleted )?.* inet ([\d.]+)(.*?) scope", text, re.M):
            if deleted:
                forms[ip].discard(form)
                if not forms[ip]:
                    yield ip
            else:
                forms[ip].add(form)
