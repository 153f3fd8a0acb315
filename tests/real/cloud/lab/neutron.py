"""OpenStack: Debian's real Neutron server, without agents, behind a stand-in for Keystone.

One server, in a network namespace of its own, serves all tests of a process. Each test has its own
project, in which flip is an ordinary member.
"""

from __future__ import annotations

import atexit
import json
import shutil
import tempfile
from collections.abc import Iterable, Mapping
from contextlib import closing
from functools import cache
from http.client import HTTPConnection
from itertools import count
from pathlib import Path
from typing import Any

from tests.real.cloud.lab.gateway import HttpRequest, HttpResponse, Kind, Refusal, json_response
from tests.real.cloud.lab.network import entered
from tests.support.launcher import Process, tail
from tests.support.waiting import SELDOM, wait_until

PORT = 9696
CREDENTIAL = {"id": "lab-credential", "secret": "LabCredentialSecret".ljust(40, "7")}
TOKEN = "LabKeystoneToken".ljust(40, "3")
PUBLIC = "198.51.100.0/24"

SETTINGS = """
[DEFAULT]
bind_host = 127.0.0.1
api_workers = 0
rpc_workers = 0
rpc_state_report_workers = 0
api_paste_config = {root}/paste.ini
state_path = {root}
transport_url = fake:/
core_plugin = ml2
service_plugins = router
dhcp_agent_notification = false
notify_nova_on_port_status_changes = false
notify_nova_on_port_data_changes = false
[database]
connection = sqlite:///{root}/neutron.db
sqlite_synchronous = false
[oslo_concurrency]
lock_path = {root}
[quotas]
quota_floatingip = -1
"""
# The gateway has checked the token, and names the user in headers.
PIPELINE = """
[composite:neutron]
use = egg:Paste#urlmap
/: versions
/v2.0: checked
[pipeline:checked]
pipeline = context extensions api
[filter:context]
paste.filter_factory = neutron.auth:NeutronKeystoneContext.factory
[filter:extensions]
paste.filter_factory = neutron.api.extensions:plugin_aware_extension_middleware_factory
[app:versions]
paste.app_factory = neutron.pecan_wsgi.app:versions_factory
[app:api]
paste.app_factory = neutron.api.v2.router:APIRouter.factory
"""
SERVER = """
import sys
from neutron.cmd.eventlet.server import main
from neutron.db.migration.models import head
from sqlalchemy import create_engine
head.get_metadata().create_all(create_engine("sqlite:///neutron.db"))
sys.argv[1:] = ["--config-file", "neutron.conf"]
main()
"""

_REFUSALS = {
    "down": (503, "The service is unavailable."),
    "throttled": (429, "Too many requests."),
    "unauthorized": (401, "The request you have made requires authentication."),
    "read-only": (403, "rule:update_floatingip is disallowed by policy"),
}
_projects = count(1)


class NeutronApi:
    """An `Api` for one project, whose router leads from the hosts' network to `PUBLIC`.

    :ivar ports: the ID of each host's port, by its address.
    :ivar floating_ips: the ID of each, by its address.
    """

    cloud = "openstack"
    translates = True
    secrets: tuple[str, ...] = (CREDENTIAL["secret"],)

    def __init__(self, hosts: Iterable[str], vips: Iterable[str]) -> None:
        self._project = f"project{next(_projects)}"
        self._outside = self._create("network", **{"router:external": True})
        self._add_subnet(self._outside, PUBLIC)
        gateway = {"network_id": self._outside}
        gateway["external_fixed_ips"] = [{"ip_address": "198.51.100.250"}]
        router = self._create("router", external_gateway_info=gateway)
        self._inside, subnet = self.add_network()
        self.call("PUT", f"routers/{router}/add_router_interface", {"subnet_id": subnet})
        self.ports = {host: self.add_port(self._inside, host) for host in hosts}
        self.vips = list(vips)
        self.floating_ips: dict[str, str] = {}
        for vip in self.vips:
            self.add_floating_ip(vip)

    def add_network(self) -> tuple[str, str]:
        """Add a network like that of the hosts; return its ID and that of its subnet."""
        network = self._create("network")
        return network, self._add_subnet(network, "10.77.0.0/24")

    def add_port(self, network: str, address: str) -> str:
        return self._create("port", network_id=network, fixed_ips=[{"ip_address": address}])

    def add_floating_ip(self, public: str) -> None:
        self.floating_ips[public] = self._create(
            "floatingip", floating_network_id=self._outside, floating_ip_address=public
        )

    def add_private(self, host: str, address: str) -> None:
        """Give a host a further fixed IP."""
        path = f"ports/{self.ports[host]}"
        fixed_ips = [*self.call("GET", path)["port"]["fixed_ips"], {"ip_address": address}]
        self.call("PUT", path, {"port": {"fixed_ips": fixed_ips}})
        self.ports[address] = self.ports[host]

    def associations(self) -> dict[str, str]:
        """Return the private address of each attached floating IP."""
        found = self.call("GET", f"floatingips?project_id={self._project}")["floatingips"]
        return {ip["floating_ip_address"]: ip["fixed_ip_address"] for ip in found if ip["port_id"]}

    def call(self, method: str, path: str, content: Any = None) -> Any:
        """Use the API as an administrator."""
        body = json.dumps(content).encode() if content else b""
        response = self._forward(method, f"/v2.0/{path}", body, {"X-Roles": "admin"})
        assert response.status < 300, response.body
        return json.loads(response.body)

    def environment(self, url: str) -> dict[str, str]:
        return {
            "OS_AUTH_TYPE": "v3applicationcredential",
            "OS_AUTH_URL": f"{url}/identity/v3",
            "OS_APPLICATION_CREDENTIAL_ID": CREDENTIAL["id"],
            "OS_APPLICATION_CREDENTIAL_SECRET": CREDENTIAL["secret"],
        }

    def describe(self, request: HttpRequest) -> tuple[Kind, str]:
        parts = request.path.partition("?")[0].split("/")
        name = f"{request.method} {'/'.join('{id}' if '-' in part else part for part in parts)}"
        if request.method != "PUT":
            return "read", name
        return "assign" if b"port_id" in request.body else "rehearse", name

    def answer(self, request: HttpRequest) -> HttpResponse:
        if request.path.startswith("/identity"):
            return self._authenticate(request)
        if request.path != "/" and request.headers["X-Auth-Token"] != TOKEN:
            return self.refuse("unauthorized")
        headers = {"Host": request.headers["Host"], "X-Roles": "member,reader"}
        if condition := request.headers.get("If-Match"):
            headers["If-Match"] = condition
        return self._forward(request.method, request.path, request.body, headers)

    def refuse(self, refusal: Refusal) -> HttpResponse:
        status, message = _REFUSALS[refusal]
        return json_response(status, {"error": {"code": status, "message": message}})

    def targets(self) -> dict[str, str | None]:
        attached = self.associations()
        return {vip: attached.get(vip) for vip in self.vips}

    def move(self, vip: str, host: str) -> None:
        target = {"port_id": self.ports[host], "fixed_ip_address": host}
        self.call("PUT", f"floatingips/{self.floating_ips[vip]}", {"floatingip": target})

    def _authenticate(self, request: HttpRequest) -> HttpResponse:
        identity = json.loads(request.body or "{}").get("auth", {}).get("identity", {})
        if identity.get("application_credential") != CREDENTIAL:
            return self.refuse("unauthorized")
        url = f"http://{request.headers['Host']}"
        endpoint = {"id": "1", "interface": "public", "region": "one", "url": url}
        token = {
            "expires_at": "2099-01-01T00:00:00Z",
            "methods": ["application_credential"],
            "user": {"id": "flip"},
            "project": {"id": self._project},
            "catalog": [{"id": "1", "type": "network", "endpoints": [endpoint]}],
        }
        response = json_response(201, {"token": token})
        return response._replace(headers=(*response.headers, ("X-Subject-Token", TOKEN)))

    def _add_subnet(self, network: str, cidr: str) -> str:
        gateway = cidr.replace("0/24", "254")
        options = {"ip_version": 4, "enable_dhcp": False, "gateway_ip": gateway}
        return self._create("subnet", network_id=network, cidr=cidr, **options)

    def _create(self, kind: str, **fields: Any) -> str:
        return str(self.call("POST", f"{kind}s", {kind: fields})[kind]["id"])

    def _forward(
        self, method: str, path: str, body: bytes, headers: Mapping[str, str]
    ) -> HttpResponse:
        identity = {"X-User-Id": "flip", "X-Project-Id": self._project}
        with closing(HTTPConnection("127.0.0.1", PORT)) as connection:
            with entered(_namespace()):
                connection.connect()
            connection.request(
                method, path, body, {"Content-Type": "application/json", **identity, **headers}
            )
            response = connection.getresponse()
            return HttpResponse(response.status, response.read())


@cache
def _namespace() -> str:
    """Start the server, and return the path of its network namespace."""
    root = Path(tempfile.mkdtemp(prefix="flip-neutron-"))
    atexit.register(shutil.rmtree, root)
    (root / "neutron.conf").write_text(SETTINGS.format(root=root))
    (root / "paste.ini").write_text(PIPELINE)
    script = 'ip link set lo up && exec /usr/bin/python3 -I -c "$0"'
    server = Process(["unshare", "--net", "sh", "-c", script, SERVER], root / "log")
    atexit.register(server.close)

    def listens() -> bool:
        assert server.running, f"Neutron has ended; apt install python3-neutron\n{tail(server.log)}"
        return "wsgi starting up" in server.log.read_text()

    wait_until(listens, lambda: f"Neutron listens\n{tail(server.log)}", 300, SELDOM)
    return f"/proc/{server.pid}/ns/net"
