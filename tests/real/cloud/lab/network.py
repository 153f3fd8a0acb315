"""A cloud of network namespaces: hosts with /32 addresses, a router with the API, and a client."""

from __future__ import annotations

import ctypes
import json
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from itertools import groupby, pairwise
from typing import NamedTuple

from tests.real.cloud.lab.gateway import Api, Gateway
from tests.real.cloud.lab.router import Router
from tests.real.network import echo
from tests.real.network.namespaces import Host, Lan

HOSTS = ("10.77.0.1", "10.77.0.2", "10.77.0.3")
PORT = "7"
IN_FLIGHT = 0.25  # seconds; the client's last requests may still be on their way
ECHO = (sys.executable, "-IS", echo.__file__)
CLONE_NEWNET = 0x40000000

ApiClass = Callable[[Sequence[str], Sequence[str]], Api]  # takes the hosts and the VIPs

_setns = getattr(ctypes.CDLL(None), "setns", None)


class Outage(NamedTuple):
    """What a client saw.

    :ivar seconds: the sum of the periods whose requests were lost.
    :ivar servers: the hosts that answered, in order.
    """

    seconds: float
    servers: list[str]


class CloudNetwork:
    """No host can reach another except through the router, which has no way out.

    :ivar hosts: those with the addresses `HOSTS`.
    :ivar gateway: the API, from `open` on.
    """

    def __init__(self, api_class: ApiClass, vips: Sequence[str]) -> None:
        self.api = api_class(HOSTS, vips)
        self.lan = Lan(len(HOSTS) + 2)
        *self.hosts, self.client, self.router = self.lan.hosts
        self.gateway: Gateway

    def open(self) -> None:
        """Turn the LAN, which has been built, into a cloud."""
        self.lan.isolate([*self.hosts, self.client])
        for host in (*self.hosts, self.client):
            script = (
                f"ip -4 address flush dev eth0; ip address add {host.address}/32 dev eth0;"
                f" ip route add {self.router.address} dev eth0;"
                f" ip route add default via {self.router.address}"
            )
            host.run("sh", "-ec", script)
        settings = {
            "ip_forward": 1,
            "conf.all.send_redirects": 0,
            "conf.eth0.send_redirects": 0,
            "conf.eth0.proxy_arp_pvlan": 1,  # a cloud answers for any address
        }
        self.router.run("sysctl", *(f"net.ipv4.{key}={value}" for key, value in settings.items()))
        router = Router(self.router.command(), translates=self.api.translates)
        with entered(f"/run/netns/{self.router.namespace}"):
            self.gateway = Gateway(self.api, (self.router.address, 0), router)
        self.gateway.start()

    def close(self) -> None:
        if hasattr(self, "gateway"):
            self.gateway.close()
        self.lan.close()

    def environment(self) -> dict[str, str]:
        """Return the SDK's variables."""
        return self.api.environment(self.gateway.url)

    def power(self, host: Host, *, is_on: bool) -> None:
        """Silence a host, or let it back in."""
        self.lan.unplug(host, not is_on)
        if is_on:
            self.lan.isolate([host])

    def cut(self, host: Host | None) -> None:
        """Separate a host from the others, but not from the API or the client; None ends that."""
        rules = ""
        if host is not None:
            others = ", ".join(address for address in HOSTS if address != host.address)
            rules += f"ip saddr {host.address} ip daddr {{ {others} }} drop; "
            rules += f"ip daddr {host.address} ip saddr {{ {others} }} drop; "
        chain = f"chain cut {{ type filter hook forward priority 0; {rules} }}"
        self.router.run("nft", f"add table ip cut; flush table ip cut; table ip cut {{ {chain}; }}")

    def serve(self, hosts: Mapping[str, Host]) -> None:
        """Have hosts answer the client, each with its name."""
        for name, host in hosts.items():
            host.popen(*ECHO, "answer", name, PORT)

    def server_of(self, vip: str) -> str:
        """Return the name of the host that answers the client; "" if none does within a second."""
        return self.client.run(*ECHO, "owner", vip, PORT).stdout.strip()

    @contextmanager
    def measuring(self, vip: str) -> Iterator[list[Outage]]:
        """Send 200 requests per second during the context; the list then has the result."""
        result: list[Outage] = []
        client = self.client.popen(*ECHO, "ask", vip, PORT, stdout=subprocess.PIPE)
        assert client.stdout is not None
        client.stdout.readline()
        time.sleep(10 * echo.PERIOD)  # so that the first server shows
        try:
            yield result
            time.sleep(10 * echo.PERIOD)  # and the last one
            end = time.monotonic()
            time.sleep(IN_FLIGHT)
        finally:
            client.terminate()
            output, _ = client.communicate()
        result.append(_outage([request for request in json.loads(output) if request[0] < end]))


def _outage(requests: Sequence[tuple[float, float | None, str | None]]) -> Outage:
    lost = sum(later[0] - sent for (sent, _, name), later in pairwise(requests) if name is None)
    return Outage(lost, [name for name, _ in groupby(name for _, _, name in requests if name)])


@contextmanager
def entered(namespace: str) -> Iterator[None]:
    """Create this thread's sockets in the network namespace at a path."""
    assert _setns is not None
    with open("/proc/thread-self/ns/net") as home, open(namespace) as target:
        assert _setns(target.fileno(), CLONE_NEWNET) == 0
        try:
            yield
        finally:
            assert _setns(home.fileno(), CLONE_NEWNET) == 0
