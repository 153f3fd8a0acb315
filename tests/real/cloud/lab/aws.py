"""EC2's API from moto, with a class for each way in which a VIP can move.

This corrects moto where it differs from AWS's documentation:

- It checks no credentials, and carries `ReplaceRoute` out despite `DryRun`.
- It leaves a reassigned secondary address on both interfaces, and accepts a primary one.
- It knows only one Elastic IP per interface, and a second one does not displace the first.
- It describes each Elastic IP as attached to the primary address.
- Its filter for the private addresses of an interface sees only the primary one.

The gateway also serves an instance role and a region, as the metadata service would.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterable
from functools import partial
from ipaddress import ip_network
from itertools import cycle
from typing import Any
from urllib.parse import parse_qsl

from tests.real.cloud.lab.gateway import HttpRequest, HttpResponse, Kind, Refusal, json_response

KEY_ID = "AKIALABACCESSKEYID77"
SECRET = "LabSecretAccessKey/".ljust(40, "7")
SESSION_TOKEN = "LabSessionToken".ljust(40, "3")
SUBNET = "10.77.0.0/24"

# moto's state is global, so each cloud takes the next region.
_regions = cycle(("eu-west-1", "eu-west-2", "eu-west-3", "eu-north-1", "eu-central-1"))
_REFUSALS = {
    "down": (503, "Unavailable", "The service is unavailable."),
    "throttled": (503, "RequestLimitExceeded", "Request limit exceeded."),
    "unauthorized": (401, "AuthFailure", f"The credentials of {KEY_ID} are not valid."),
    "read-only": (403, "UnauthorizedOperation", "Not authorized. Encoded authorization: XYZ"),
}
_ATTACHMENT = r"<(privateIpAddress|networkInterfaceId)(/>|>[^<]*</\1>)"
_METADATA = {
    "/latest/api/token": "metadata-token",
    "/latest/meta-data/placement/availability-zone/": "{region}a",
    "/latest/meta-data/iam/security-credentials/": "role",
}
_ROLE = {
    "Code": "Success",
    "AccessKeyId": KEY_ID,
    "SecretAccessKey": SECRET,
    "Token": SESSION_TOKEN,
    "Expiration": "2099-01-01T00:00:00Z",
}


class AwsApi:
    """An `Api` for one VPC. There can be five at a time.

    :ivar backend: moto's state.
    :ivar interfaces: moto's, by their primary address.
    """

    cloud = "aws"
    translates = False
    secrets: tuple[str, ...] = (KEY_ID, SECRET)

    def __init__(self, hosts: Iterable[str], vips: Iterable[str]) -> None:
        os.environ["MOTO_EC2_LOAD_DEFAULT_AMIS"] = "false"
        from moto.core import DEFAULT_ACCOUNT_ID
        from moto.ec2.models import ec2_backends
        from moto.moto_server.werkzeug_app import create_backend_app

        self._region = next(_regions)
        self.backend = ec2_backends[DEFAULT_ACCOUNT_ID][self._region]
        self.backend.reset()
        describe = self.backend.get_all_network_interfaces
        self.backend.get_all_network_interfaces = partial(_with_secondary_addresses, describe)
        self._moto = create_backend_app("ec2").test_client()
        self._subnet = self.add_subnet()
        self.interfaces = {host: self.add_interface(self._subnet, host) for host in hosts}
        self.vips = list(vips)
        for vip in self.vips:
            self.add_vip(vip)

    def add_subnet(self) -> Any:
        """Add a VPC with `SUBNET`."""
        return self.backend.create_subnet(self.backend.create_vpc("10.77.0.0/16").id, SUBNET)

    def add_interface(self, subnet: Any, address: str) -> Any:
        interface = self.backend.create_network_interface(subnet, address)
        interface.source_dest_check = False
        return interface

    def attach(self, *interfaces: Any) -> None:
        """Attach some interfaces to a new instance."""
        options = {"is_instance_type_default": True, "instance_type": "t3.nano"}
        (instance,) = self.backend.run_instances("ami-1", 1, None, [], **options).instances
        for index, interface in enumerate(interfaces, 1):
            instance.attach_eni(interface, index)

    def add_vip(self, vip: str) -> None:
        """Create what the operator has to."""

    def add_private(self, host: str, address: str) -> None:
        """Give a host a secondary address, which any other loses."""
        entry = {"Primary": False, "PrivateIpAddress": address}
        for interface in self.interfaces.values():
            for former in _entries(interface, address):
                interface.private_ip_addresses.remove(entry := former)
        self.interfaces[host].private_ip_addresses.append(entry)

    def add_elastic_ip(self, public: str) -> None:
        self.backend.allocate_address("vpc", public)

    def associate(self, public: str, private: str) -> None:
        """Attach a public address to a private one, whose former one is detached."""
        for entry in self._all_entries():
            if entry["PrivateIpAddress"] == private:
                entry["Association"] = {"PublicIp": public}
            elif entry.get("Association") == {"PublicIp": public}:
                del entry["Association"]

    def associations(self) -> dict[str, str]:
        """Return the private address of each public one."""
        attached = (entry for entry in self._all_entries() if "Association" in entry)
        return {entry["Association"]["PublicIp"]: entry["PrivateIpAddress"] for entry in attached}

    def environment(self, url: str) -> dict[str, str]:
        return {
            "AWS_ENDPOINT_URL": url,
            "AWS_EC2_METADATA_SERVICE_ENDPOINT": f"{url}/",
            "AWS_EC2_METADATA_DISABLED": "true",
            "AWS_CONFIG_FILE": os.devnull,
            "AWS_SHARED_CREDENTIALS_FILE": os.devnull,
            "AWS_REGION": self._region,
            "AWS_ACCESS_KEY_ID": KEY_ID,
            "AWS_SECRET_ACCESS_KEY": SECRET,
        }

    def describe(self, request: HttpRequest) -> tuple[Kind, str]:
        fields = dict(parse_qsl(request.body.decode()))
        name = fields.get("Action", request.path)
        if name.startswith(("Describe", "/")):
            return "read", name
        is_primary = fields.get("PrivateIpAddress.1") in self.interfaces
        return "rehearse" if is_primary or fields.get("DryRun") == "true" else "assign", name

    def answer(self, request: HttpRequest) -> HttpResponse:
        if request.path.startswith("/latest/"):
            text = _METADATA.get(request.path, "").format(region=self._region)
            return HttpResponse(200, text.encode(), ()) if text else json_response(200, _ROLE)
        if f"Credential={KEY_ID}/" not in request.headers.get("Authorization", ""):
            return self.refuse("unauthorized")
        fields = dict(parse_qsl(request.body.decode()))
        if fields.get("DryRun") == "true":
            return _error(412, "DryRunOperation", "Request would have succeeded.")
        if fields["Action"] == "AssignPrivateIpAddresses" and (error := self._reassign(fields)):
            return error
        response = self._moto.post("/", data=request.body, headers=dict(request.headers))
        if fields["Action"] == "AssociateAddress" and response.status_code == 200:
            (elastic,) = self.backend.address_by_allocation([fields["AllocationId"]])
            elastic.eni.public_ip = None
            self.associate(elastic.public_ip, fields["PrivateIpAddress"])
        body = response.data
        if fields["Action"] == "DescribeAddresses":
            body = self._with_private_addresses(body.decode()).encode()
        return HttpResponse(response.status_code, body, ())

    def _with_private_addresses(self, description: str) -> str:
        description = re.sub(_ATTACHMENT, "", description)
        for public, private in self.associations().items():
            element = f"<publicIp>{public}</publicIp>"
            (id,) = (entry.id for entry in self.interfaces.values() if _entries(entry, private))
            added = f"<privateIpAddress>{private}</privateIpAddress>"
            added += f"<networkInterfaceId>{id}</networkInterfaceId>"
            description = description.replace(element, element + added)
        return description

    def refuse(self, refusal: Refusal) -> HttpResponse:
        return _error(*_REFUSALS[refusal])

    def _reassign(self, fields: dict[str, str]) -> HttpResponse | None:
        address = fields["PrivateIpAddress.1"]
        is_taken = any(entry["PrivateIpAddress"] == address for entry in self._all_entries())
        if address in self.interfaces or (is_taken and fields.get("AllowReassignment") != "true"):
            return _error(400, "InvalidParameterValue", f"{address} is assigned, and cannot move.")
        interface = self.backend.get_network_interface(fields["NetworkInterfaceId"])
        self.add_private(interface.private_ip_address, address)
        return None

    def _all_entries(self) -> list[dict[str, Any]]:
        interfaces = self.interfaces.values()
        return [entry for interface in interfaces for entry in interface.private_ip_addresses]


class SecondaryIps(AwsApi):
    """The VIPs are in `SUBNET`."""

    def targets(self) -> dict[str, str | None]:
        hosts = self.interfaces.items()
        return {
            vip: next((host for host, interface in hosts if _entries(interface, vip)), None)
            for vip in self.vips
        }

    def move(self, vip: str, host: str) -> None:
        self.add_private(host, vip)


class ElasticIps(AwsApi):
    translates = True
    add_vip = AwsApi.add_elastic_ip
    move = AwsApi.associate

    def targets(self) -> dict[str, str | None]:
        return {vip: self.associations().get(vip) for vip in self.vips}


class Routes(AwsApi):
    """Each VIP has a route in two tables. The client uses the first."""

    def add_vip(self, vip: str) -> None:
        if not hasattr(self, "tables"):
            self.tables = [self.backend.create_route_table(self._subnet.vpc_id) for _ in range(2)]
            self._unused = self.add_interface(self._subnet, "10.77.0.99")
        for table in self.tables:
            self.backend.create_route(table.id, *_destinations(vip), interface_id=self._unused.id)

    def targets(self) -> dict[str, str | None]:
        hosts = {interface.id: host for host, interface in self.interfaces.items()}
        return {vip: hosts.get(self.route(self.tables[0], vip).interface.id) for vip in self.vips}

    def move(self, vip: str, host: str) -> None:
        for table in self.tables:
            self.route(table, vip).interface = self.interfaces[host]

    def route(self, table: Any, vip: str) -> Any:
        """Return moto's route."""
        return next(
            route
            for route in table._routes.values()
            if (route.destination_cidr_block, route.destination_ipv6_cidr_block)
            == _destinations(vip)
        )


def _destinations(vip: str) -> tuple[str | None, str | None]:
    network = str(ip_network(vip))
    return (None, network) if ":" in vip else (network, None)


def _entries(interface: Any, address: str) -> list[dict[str, Any]]:
    entries = interface.private_ip_addresses
    return [entry for entry in entries if entry["PrivateIpAddress"] == address]


def _with_secondary_addresses(describe: Any, ids: Any = None, filters: Any = None) -> list[Any]:
    """Call moto's search for interfaces, but let any private address match."""
    others = dict(filters or {})
    wanted = others.pop("addresses.private-ip-address", None)
    return [
        interface
        for interface in describe(ids, others)
        if wanted is None or any(_entries(interface, address) for address in wanted)
    ]


def error_body(code: str, message: str) -> str:
    error = f"<Error><Code>{code}</Code><Message>{message}</Message></Error>"
    return f"<Response><Errors>{error}</Errors></Response>"


def _error(status: int, code: str, message: str) -> HttpResponse:
    return HttpResponse(status, error_body(code, message).encode(), ())
