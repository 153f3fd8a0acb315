"""The floating IPs of Hetzner Cloud.

The SDK's models change between its versions, so this uses its plain calls.
"""

from __future__ import annotations

import os
import re
from collections.abc import Callable, Iterable, Iterator
from functools import cached_property
from ipaddress import ip_address, ip_network
from itertools import chain, count
from typing import Any

import hcloud

from flip.cloud.worker.credentials import FILE
from flip.cloud.worker.driver import CONNECT_TIMEOUT, DENIED
from flip.cloud.worker.host import held_by_strangers, host_identity, own_entry
from flip.cloud.worker.messages import Access, CloudReply
from flip.errors import CloudError

PAGE = 50  # the most entries that the API returns at once
LASTING = (*DENIED, 404, 422)  # the last is for invalid input
ALREADY_ASSIGNED = "(floating_ip_assigned)"


class Hetzner:
    """A `CloudDriver`. An IPv6 VIP stands for the floating /64 that contains it."""

    def __init__(self, access: Access) -> None:
        token = os.environ.get("HCLOUD_TOKEN", "").strip()
        if not re.fullmatch("[!-~]+", token):
            problem = "the token has an invalid character" if token else "there is no token"
            place = os.path.join(access.directory, FILE)
            raise CloudError(f"{problem}; put HCLOUD_TOKEN=... in {place}", is_lasting=True)
        endpoint = os.environ.get("HCLOUD_ENDPOINT")
        self._access = access
        self._ids: dict[str, int] = {}  # of the floating IPs, by VIP
        self._client: Any = hcloud.Client(token, *([endpoint] if endpoint else []))
        # A repeated write could arrive after a later owner's. There is no public setting for this.
        self._client._client._retry_max_retries = 0

    def read(self) -> CloudReply:
        """See `CloudDriver.read`."""
        server = self._server
        pages = list(self._pages("floating_ips"))
        floating_ips = self._by_address(chain.from_iterable(pages))
        routed = []
        faults = {}
        for address in self._access.addresses:
            entry = floating_ips.get(address)
            if entry is None:
                faults[address] = "the project has no such floating IP"
                continue
            self._ids[address] = entry["id"]
            if fault := _fault(entry, server):
                faults[address] = fault
            elif entry["server"] == server["id"]:
                routed.append(address)
        return CloudReply(routed=routed, faults=faults, calls=len(pages))

    def assign(self, address: str, confirm: Callable[[], None]) -> None:
        """See `CloudDriver.assign`."""
        path = f"{self._path(address)}/actions/assign"
        body = {"server": self._server["id"]}
        confirm()
        try:
            action = self._request("POST", path, json=body)["action"]
        except CloudError as error:
            if error.details.endswith(ALREADY_ASSIGNED):  # the next read shows to which server
                return
            raise
        if action["status"] == "error":
            raise CloudError(action["error"]["message"])

    def rehearse(self, address: str) -> None:
        """Send an update that changes nothing."""
        self._request("PUT", self._path(address), json={})

    def strangers(self) -> dict[str, str]:
        """See `CloudDriver.strangers`."""
        floating_ips = self._by_address(self._entries("floating_ips"))
        servers = list(self._entries("servers"))
        names = {server["id"]: f"the server {server['name']}" for server in servers}
        holders = {
            address: names[entry["server"]]
            for address, entry in floating_ips.items()
            if entry["server"] in names
        }
        nodes = self._access.servers
        hosts = {ip: names[server["id"]] for server in servers for ip in _ips(server, nodes)}
        return held_by_strangers(holders, hosts, self._access)

    def explain(self, error: Exception) -> CloudError | None:
        """See `CloudDriver.explain`."""
        is_not_json = isinstance(error, hcloud.APIException)
        return CloudError("the answer is not JSON") if is_not_json else None

    def secrets(self) -> Iterable[str]:
        """Return nothing, because the token is in the environment."""
        return ()

    @cached_property
    def _server(self) -> Any:
        host = host_identity(self._access)
        entries = (
            (server, _ips(server, host.ips), [net["mac_address"] for net in server["private_net"]])
            for server in self._entries("servers")
        )
        return own_entry(host, entries, "server")

    def _path(self, address: str) -> str:
        if address not in self._ids and (fault := self.read().faults.get(address)):
            raise CloudError(fault, is_lasting=True)
        return f"/floating_ips/{self._ids[address]}"

    def _by_address(self, floating_ips: Iterable[Any]) -> dict[str, Any]:
        """Return the floating IP of each VIP that has one."""
        networks = {ip_network(entry["ip"]): entry for entry in floating_ips}
        return {
            address: entry
            for address in self._access.addresses
            for network, entry in networks.items()
            if ip_address(address) in network
        }

    def _entries(self, kind: str) -> Iterator[Any]:
        return chain.from_iterable(self._pages(kind))

    def _pages(self, kind: str) -> Iterator[list[Any]]:
        for page in count(1):
            answer = self._request("GET", f"/{kind}", params={"page": page, "per_page": PAGE})
            yield answer[kind]
            if not answer.get("meta", {}).get("pagination", {}).get("next_page"):
                return

    def _request(self, method: str, path: str, **options: object) -> Any:
        timeout = CONNECT_TIMEOUT, self._access.timeout
        hooks = {"response": _raise_refusal}
        return self._client.request(method, path, timeout=timeout, hooks=hooks, **options)


def _raise_refusal(response: Any, **_: object) -> None:
    """Raise an error with its HTTP status, which the SDK's own errors lack."""
    if response.ok:
        return
    try:
        text = "{message} ({code})".format_map(response.json()["error"])
    except ValueError, LookupError, TypeError:
        text = f"{response.reason} ({response.status_code})"
    raise CloudError(text, is_lasting=response.status_code in LASTING)


def _ips(server: Any, candidates: Iterable[str]) -> list[str]:
    """Return a server's private addresses, and its public ones among the `candidates`."""
    public = (server["public_net"].get(version) for version in ("ipv4", "ipv6"))
    networks = [ip_network(entry["ip"]) for entry in public if entry]
    own = [ip for ip in candidates if any(ip_address(ip) in network for network in networks)]
    return [*own, *(net["ip"] for net in server["private_net"])]


def _fault(floating_ip: Any, server: Any) -> str | None:
    location = server.get("location") or server["datacenter"]["location"]
    zone = floating_ip["home_location"]["network_zone"]
    if zone != location["network_zone"]:
        return f"it is in the network zone {zone}, but this server in {location['network_zone']}"
    return "Hetzner has blocked it" if floating_ip["blocked"] else None
