"""A mock of the servers and floating IPs in Hetzner Cloud's API, after its OpenAPI description.

As a program, it prints its endpoint when it is ready::

    python -m tests.real.cloud.lab.hetzner --listen 10.0.0.1:8000 --route \\
        --server 10.0.0.11 --server 10.0.0.12 --floating-ip 203.0.113.7

`tests.real.cloud.lab.gateway` describes how to switch faults.
"""

from __future__ import annotations

import argparse
import json
import re
import signal
import time
from collections.abc import Iterable
from itertools import count
from typing import Any
from urllib.parse import parse_qsl, urlsplit

from tests.real.cloud.lab.gateway import (
    Gateway,
    HttpRequest,
    HttpResponse,
    Kind,
    Refusal,
    json_response,
)
from tests.real.cloud.lab.router import Router

TOKEN = "LabTokenReadWrite".ljust(64, "7")
READ_ONLY_TOKEN = "LabTokenReadOnly".ljust(64, "3")
CREATED = "2026-01-01T00:00:00+00:00"
DEFAULT_PAGE = 25
LARGEST_PAGE = 50

_KINDS: dict[str, Kind] = {"GET": "read", "PUT": "rehearse"}
_REFUSALS = {
    "down": (503, "unavailable", "the service is not available"),
    "throttled": (429, "rate_limit_exceeded", "limit of 3600 requests per hour reached"),
    "unauthorized": (401, "unauthorized", "unable to authenticate"),
    "read-only": (403, "token_readonly", "the token may only read"),
}


class HetznerApi:
    """An `Api` for one project. A test may change the entries, which are as the API sends them.

    :param hosts: the private address of each server.
    :param vips: the floating IPs, unassigned; an IPv6 one is a /64.
    :ivar action_time: the seconds for which an assignment locks its floating IP and its server.
    """

    cloud = "hetzner"
    translates = False
    secrets: tuple[str, ...] = (TOKEN,)

    def __init__(self, hosts: Iterable[str], vips: Iterable[str]) -> None:
        self.action_time = 0.0
        self.servers: list[dict[str, Any]] = []
        self.floating_ips: list[dict[str, Any]] = []
        self._ids = count(4711)
        self._locked_until: dict[int, float] = {}
        for host in hosts:
            self.add_server(host)
        for vip in vips:
            self.add_floating_ip(vip)

    @staticmethod
    def environment(url: str) -> dict[str, str]:
        return {"HCLOUD_ENDPOINT": f"{url}/v1", "HCLOUD_TOKEN": TOKEN}

    def add_server(
        self, private: str | None, public: str | None = None, mac: str = "86:00:00:00:00:01"
    ) -> dict[str, Any]:
        """Add a server; `public` is an IPv4 address or an IPv6 /64."""
        id = next(self._ids)
        public_net = {"ipv4": None, "ipv6": None, "floating_ips": [], "firewalls": []}
        if public is not None:
            public_net[_version(public)] = {"id": id, "ip": public, "blocked": False}
        network = {"network": 1, "ip": private, "alias_ips": [], "mac_address": mac}
        server = {
            **_resource(id),
            "status": "running",
            "locked": False,
            "location": _location(),
            "public_net": public_net,
            "private_net": [network] if private else [],
        }
        self.servers.append(server)
        return server

    def add_floating_ip(self, ip: str) -> dict[str, Any]:
        floating_ip = {
            **_resource(next(self._ids)),
            "description": None,
            "ip": ip,
            "type": _version(ip),
            "server": None,
            "dns_ptr": [],
            "home_location": _location(),
            "blocked": False,
        }
        self.floating_ips.append(floating_ip)
        return floating_ip

    def describe(self, request: HttpRequest) -> tuple[Kind, str]:
        path = re.sub(r"/\d+", "/{id}", urlsplit(request.path).path.removeprefix("/v1"))
        return _KINDS.get(request.method, "assign"), f"{request.method} {path}"

    def answer(self, request: HttpRequest) -> HttpResponse:
        token = request.headers.get("Authorization", "").removeprefix("Bearer ")
        if token not in (TOKEN, READ_ONLY_TOKEN):
            return self.refuse("unauthorized")
        if token == READ_ONLY_TOKEN and request.method != "GET":
            return self.refuse("read-only")
        url = urlsplit(request.path)
        _, name = self.describe(request)
        if name in ("GET /servers", "GET /floating_ips"):
            kind = name.removeprefix("GET /")
            return _page(kind, getattr(self, kind), dict(parse_qsl(url.query)))
        ids = [int(id) for id in re.findall(r"/(\d+)", url.path)]
        floating_ip = next((entry for entry in self.floating_ips if [entry["id"]] == ids), None)
        try:
            body = json.loads(request.body)
        except ValueError:
            return _error(400, "json_error", "invalid JSON")
        if floating_ip and name == "PUT /floating_ips/{id}":
            floating_ip |= {key: body[key] for key in body.keys() & {"name", "description"}}
            return json_response(200, {"floating_ip": floating_ip})
        if floating_ip and name == "POST /floating_ips/{id}/actions/assign":
            return self._assign(floating_ip, body.get("server"))
        return _error(404, "not_found", "not found")

    def refuse(self, refusal: Refusal) -> HttpResponse:
        return _error(*_REFUSALS[refusal])

    def targets(self) -> dict[str, str | None]:
        hosts = {server["id"]: _address(server) for server in self.servers}
        return {entry["ip"]: hosts.get(entry["server"]) for entry in self.floating_ips}

    def move(self, vip: str, host: str) -> None:
        (floating_ip,) = (entry for entry in self.floating_ips if entry["ip"] == vip)
        floating_ip["server"] = next(s["id"] for s in self.servers if _address(s) == host)

    def _assign(self, floating_ip: dict[str, Any], id: object) -> HttpResponse:
        server = next((server for server in self.servers if server["id"] == id), None)
        if server is None:
            return _error(422, "invalid_input", "invalid input in field 'server'")
        if server["location"]["network_zone"] != floating_ip["home_location"]["network_zone"]:
            return _error(422, "invalid_input", "the server is in a different network zone")
        now = time.monotonic()
        resources = {floating_ip["id"]: "floating_ip", server["id"]: "server"}
        if any(now < self._locked_until.get(id, now) for id in resources):
            return _error(423, "locked", "an action is already running")
        if floating_ip["server"] == server["id"]:
            return _error(422, "floating_ip_assigned", "the floating IP is already assigned")
        self._locked_until |= dict.fromkeys(resources, now + self.action_time)
        floating_ip["server"] = server["id"]
        action = {
            "id": next(self._ids),
            "command": "assign_floating_ip",
            "status": "running",
            "progress": 0,
            "started": CREATED,
            "finished": None,
            "resources": [{"id": id, "type": kind} for id, kind in resources.items()],
            "error": None,
        }
        return json_response(201, {"action": action})


def _resource(id: int) -> dict[str, Any]:
    protection = {"delete": False}
    return {"id": id, "name": f"n{id}", "created": CREATED, "labels": {}, "protection": protection}


def _location() -> dict[str, Any]:
    return {"id": 1, "name": "fsn1", "country": "DE", "network_zone": "eu-central"}


def _version(ip: str) -> str:
    return "ipv6" if ":" in ip else "ipv4"


def _address(server: dict[str, Any]) -> str:
    public = server["public_net"]
    return str(next(filter(None, [*server["private_net"], public["ipv4"], public["ipv6"]]))["ip"])


def _page(kind: str, entries: list[dict[str, Any]], query: dict[str, str]) -> HttpResponse:
    page = int(query.get("page", 1))
    size = min(int(query.get("per_page", DEFAULT_PAGE)), LARGEST_PAGE)
    last = max(1, -(-len(entries) // size))
    pagination = {
        "page": page,
        "per_page": size,
        "previous_page": page - 1 or None,
        "next_page": page + 1 if page < last else None,
        "last_page": last,
        "total_entries": len(entries),
    }
    shown = entries[(page - 1) * size : page * size]
    return json_response(200, {kind: shown, "meta": {"pagination": pagination}})


def _error(status: int, code: str, message: str) -> HttpResponse:
    return json_response(status, {"error": {"code": code, "message": message}})


def main() -> None:
    """Serve until a signal ends the process."""
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--listen", required=True, metavar="IP:PORT")
    parser.add_argument("--server", action="append", default=[], metavar="PRIVATE_IP")
    parser.add_argument("--floating-ip", action="append", default=[], metavar="VIP")
    parser.add_argument("--route", action="store_true", help="change this namespace's routes")
    args = parser.parse_args()
    ip, _, port = args.listen.rpartition(":")
    api = HetznerApi(args.server, args.floating_ip)
    gateway = Gateway(api, (ip, int(port)), Router() if args.route else None)
    gateway.start()
    print(f"{gateway.url}/v1", flush=True)
    signal.pause()


if __name__ == "__main__":
    main()
