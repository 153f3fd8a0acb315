"""Two hosts with systemd and Debian's nginx and HAProxy, and a client on their bridge."""

from __future__ import annotations

import sys
import time
from bisect import bisect
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import NamedTuple

from benchmarks.dead_service import client
from benchmarks.dead_service.events import Event
from tests.labs.hosts.machines import RELEASE, Host, Network, build_tree
from tests.labs.hosts.traffic import Recording
from tests.support.waiting import wait_until

PACKAGES = ("nginx", "haproxy", "keepalived", "curl", "nftables")
VIP = "192.0.2.10"
ALERT_PORT = 8080
RECENT = 0.2  # seconds within which an answer shows who serves

NGINX = """\
pid /run/nginx.pid;
events {{ worker_connections 64; }}
http {{
    access_log off;
    keepalive_requests 1000000;
    server {{ listen {port}; return 200 $hostname; }}
}}
"""
HAPROXY = """\
frontend web
    mode http
    bind :80
    timeout client 10s
    http-request return status 200 content-type text/plain lf-string %[hostname]
"""
FORWARDED_PORT = 8000
FORWARDING = f"""\
table ip forwarding {{
    chain input {{
        type nat hook prerouting priority -100; tcp dport 80 redirect to {FORWARDED_PORT}
    }}
    chain output {{
        type nat hook output priority -100; tcp dport 80 redirect to {FORWARDED_PORT}
    }}
}}
"""


class Observation(NamedTuple):
    """A line of the client's output."""

    at: float
    kind: str
    server: str


class Lab:
    """The running hosts, with nginx on port 80.

    :param case: has `addCleanup`, which removes the lab.
    :ivar home: the host that has the VIP while both work.
    """

    def __init__(self, case: object, release: str = RELEASE) -> None:
        self.network = Network(case)
        tree = build_tree(PACKAGES, release)
        self.hosts: list[Host] = self.network.boot(2, [tree, tree])
        self.home = self.hosts[0]
        self._client: Recording | None = None
        self._read = 0  # bytes of the client's output
        self._observations: list[Observation] = []
        for host in self.hosts:
            host.write("/etc/haproxy/haproxy.cfg", HAPROXY)
            host.write("/etc/forwarding.nft", FORWARDING)
        self.prepare(Event(""))

    def everywhere(self, action: Callable[[Host], object]) -> None:
        """Apply a function to both hosts at once."""
        with ThreadPoolExecutor() as pool:
            list(pool.map(action, self.hosts))

    def prepare(self, event: Event) -> None:
        """Run the service as an event needs it."""
        port = FORWARDED_PORT if event.is_forwarded else 80
        forward = "nft -f /etc/forwarding.nft" if event.is_forwarded else ""
        unit = f"[Unit]\nStartLimitIntervalSec=0\n[Service]\n{event.settings}\n"
        for host in self.hosts:
            host.write("/etc/nginx/nginx.conf", NGINX.format(port=port))
            host.write(f"/etc/systemd/system/{event.service}.service.d/event.conf", unit)
            host.run(
                "systemctl stop nginx haproxy; systemctl daemon-reload; nft flush ruleset\n"
                f"{forward}\nsystemctl start {event.service}"
            )

    def start_client(self) -> None:
        """Start the client, and wait until `home` answers it."""
        command = (sys.executable, "-I", client.__file__, VIP, str(ALERT_PORT))
        self._client = Recording(self.network, *command)
        self.wait_until_home()

    def observations(self, since: float) -> list[Observation]:
        """Return what the client has seen after a time."""
        assert self._client is not None
        with self._client.path.open() as file:
            file.seek(self._read)
            lines = file.read().splitlines(keepends=True)
        for line in lines:
            if line.endswith("\n"):
                self._read += len(line)
                at, kind, server = line.split()
                self._observations.append(Observation(float(at), kind, server))
        first = bisect(self._observations, since, key=lambda observation: observation.at)
        return self._observations[first:]

    def server(self) -> str | None:
        """Return the name of the host that has just answered, if any has."""
        recent = self.observations(time.monotonic() - RECENT)
        return next((each.server for each in reversed(recent) if each.kind == client.ANSWER), None)

    def wait_until_home(self) -> None:
        """Wait until `home` serves."""
        wait_until(lambda: self.server() == self.home.name, f"{self.home} serves")
