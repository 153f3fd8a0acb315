"""The three kinds of address that move in an AWS VPC: secondary, Elastic and routed ones."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterable
from functools import cached_property, partial
from http import HTTPStatus
from ipaddress import ip_address, ip_network
from typing import Any, NamedTuple

import boto3
import botocore.session
from botocore.config import Config
from botocore.exceptions import BotoCoreError, ClientError
from botocore.utils import IMDSRegionProvider

from flip.cloud.worker.credentials import FILE
from flip.cloud.worker.driver import CONNECT_TIMEOUT, DENIED
from flip.cloud.worker.host import (
    ROLE_FAULT,
    held_by_strangers,
    host_identity,
    lacks_private_address,
    own_entry,
    private_addresses,
    unconfigured,
)
from flip.cloud.worker.messages import Access, CloudReply
from flip.errors import CloudError

REFUSED = ("AuthFailure", "UnauthorizedOperation", "Blocked", "RequestExpired")
LASTING = (*REFUSED, "PrivateIpAddressLimitExceeded")
# A rehearsal makes a call for each route table. This many count as a further call of each read.
TABLES_PER_CALL = 5
RESERVED = (0, 1, 2, 3, -1)  # the places in a subnet whose addresses AWS keeps for itself


class _Kinds(NamedTuple):
    """The VIPs that the cloud knows.

    :ivar secondary: those in the subnet of this host's interface.
    :ivar elastic: the Elastic IPs, each with its allocation ID.
    :ivar tables: for each routed one, the IDs of the route tables that have a route for it.
    :ivar faults: why some cannot move to any host. They are of none of the three kinds.
    """

    secondary: frozenset[str]
    elastic: dict[str, str]
    tables: dict[str, list[str]]
    faults: dict[str, str]

    def knows(self, address: str) -> bool:
        return (
            address in self.secondary or address in self.elastic or bool(self.tables.get(address))
        )


class Aws:
    """A `CloudDriver`. The kind of each VIP follows from where the cloud has it."""

    def __init__(self, access: Access) -> None:
        self._access = access
        self._known: _Kinds | None = None
        core = botocore.session.get_session()
        try:
            session = boto3.Session(botocore_session=core)
            region = os.environ.get("AWS_REGION") or session.region_name
            self._credentials = session.get_credentials()
        except BotoCoreError as error:
            raise self._missing(f"{error}; correct that, or put the AWS_ variables") from None
        region = region or IMDSRegionProvider(core).provide()
        if not region:
            raise self._missing("no region is known; put AWS_REGION=...")
        if self._credentials is None:
            raise self._missing(
                "there are no credentials; give the instance a role, or put AWS_ACCESS_KEY_ID=..."
                " and AWS_SECRET_ACCESS_KEY=..."
            )
        config = Config(
            connect_timeout=CONNECT_TIMEOUT,
            read_timeout=access.timeout,
            retries={"total_max_attempts": 1},
        )
        try:
            self._ec2 = session.client("ec2", region, config=config)
        except ValueError as error:
            cause = str(error).removesuffix(".")
            raise self._missing(f"{cause}; correct the region or the endpoint") from None

    def read(self) -> CloudReply:
        """Describe this host's interface, and the route tables if any VIP is routed."""
        addresses = self._access.addresses
        kinds = self._kinds(addresses)
        interface = self._describe_interface()
        attached = _attached(interface)
        chosen = private_addresses(kinds.elastic, attached, host_identity(self._access))
        routes = self._routes(list(kinds.tables))
        kinds.tables.update({address: list(by_table) for address, by_table in routes.items()})
        found = {address: self._fault(address, kinds, interface, chosen) for address in addresses}
        faults = {address: fault for address, fault in found.items() if fault}
        here = {
            *attached,
            *(address for address, private in chosen.items() if attached[private] == address),
            *(address for address in routes if {*routes[address].values()} == {self._id}),
        }
        routed = [address for address in addresses if address in here and address not in faults]
        tables = max(map(len, routes.values()), default=0)
        calls = 2 + tables // TABLES_PER_CALL if routes else 1
        return CloudReply(routed=routed, faults=faults, calls=calls)

    def assign(self, address: str, confirm: Callable[[], None]) -> None:
        """See `CloudDriver.assign`."""
        kinds = self._kinds([address])
        if address in kinds.secondary:
            writes = [partial(self._assign_secondary, address, AllowReassignment=True)]
        else:
            writes = self._writes(address, kinds)
        for write in writes:
            confirm()
            write()

    def rehearse(self, address: str) -> None:
        """Make a dry run.

        The call for secondary addresses has none, so it names the primary one. AWS objects to
        that, with an undocumented code, only after it has checked the permission.
        """
        kinds = self._kinds([address])
        if address in kinds.secondary:
            writes = [partial(self._assign_secondary, self._interface["PrivateIpAddress"])]
        else:
            writes = self._writes(address, kinds, is_dry=True)
        for write in writes:
            try:
                write()
            except ClientError as error:
                code = error.response["Error"].get("Code")
                is_objection = _status(error) == HTTPStatus.BAD_REQUEST and code not in REFUSED
                if code != "DryRunOperation" and not (is_objection and address in kinds.secondary):
                    raise

    def strangers(self) -> dict[str, str]:
        """See `CloudDriver.strangers`. A route always has a target, so that proves no mistake."""
        access = self._access
        kinds = self._kinds(access.addresses)
        vpc = _filter("vpc-id", [self._interface["VpcId"]])
        hosts = {
            ip: _host_name(interface.get("Attachment", {}) | interface)
            for interface in self._interfaces_with([*access.servers, *kinds.secondary], vpc)
            for ip in _attached(interface)
        }
        holders = {address: hosts[address] for address in kinds.secondary & hosts.keys()}
        for entry in self._elastic_ips(kinds.elastic):
            if entry.get("NetworkInterfaceId"):
                holders[entry["PublicIp"]] = _host_name(entry)
        return held_by_strangers(holders, hosts, access)

    def explain(self, error: Exception) -> CloudError | None:
        """See `CloudDriver.explain`."""
        if not isinstance(error, ClientError):
            return None
        code = error.response["Error"].get("Code", "")
        if code.endswith(".NotFound"):  # it may have been created again, with a new ID
            self._known = None
        message = error.response["Error"].get("Message", "").partition(" Encoded authorization")[0]
        text = f"ec2:{error.operation_name}: {message} ({code})"
        return CloudError(text, is_lasting=code in LASTING or _status(error) in DENIED)

    def secrets(self) -> Iterable[str]:
        """See `CloudDriver.secrets`; this does not refresh those of a role."""
        names = ("access_key", "secret_key", "token")
        fields = vars(self._credentials).items()
        return [value for name, value in fields if name.lstrip("_") in names and value]

    def _missing(self, advice: str) -> CloudError:
        place = os.path.join(self._access.directory, FILE)
        return CloudError(f"{advice} in {place}", is_lasting=True)

    def _fault(
        self, address: str, kinds: _Kinds, interface: Any, chosen: dict[str, str]
    ) -> str | None:
        if address in kinds.secondary or address in kinds.faults:
            return kinds.faults.get(address)
        if address in kinds.elastic:
            if address in self._access.role_addresses:
                return ROLE_FAULT
            if address in chosen:
                return None
            access = self._access
            unused = unconfigured(_attached(interface), host_identity(access), access.vips)
            return lacks_private_address(self._id, unused)
        if not kinds.knows(address):
            return (
                f"it is not in the subnet of {self._id}, is no Elastic IP of this region, and no"
                f" route table of the VPC has a route for {ip_network(address)}"
            )
        if interface.get("SourceDestCheck"):
            return f"its route needs the source/destination check of {self._id} turned off"
        return None

    def _assign_secondary(self, address: str, **options: bool) -> None:
        self._ec2.assign_private_ip_addresses(
            NetworkInterfaceId=self._id, PrivateIpAddresses=[address], **options
        )

    def _writes(self, address: str, kinds: _Kinds, *, is_dry: bool = False) -> list[partial[None]]:
        """Return the calls that move an Elastic IP or a route."""
        target = {"NetworkInterfaceId": self._id, **({"DryRun": True} if is_dry else {})}
        if tables := kinds.tables.get(address):
            route = {_destination_field(address): str(ip_network(address)), **target}
            return [partial(self._ec2.replace_route, RouteTableId=id, **route) for id in tables]
        # Read afresh, because the call displaces any address that it finds, and may be billed.
        interface = self._describe_interface()
        attached = _attached(interface)
        chosen = private_addresses(kinds.elastic, attached, host_identity(self._access))
        if fault := self._fault(address, kinds, interface, chosen):
            raise CloudError(fault, is_lasting=True)
        if attached[chosen[address]] == address and not is_dry:
            return []
        association = {
            "AllocationId": kinds.elastic[address],
            "PrivateIpAddress": chosen[address],
            "AllowReassociation": True,
        }
        return [partial(self._ec2.associate_address, **association, **target)]

    @cached_property
    def _interface(self) -> Any:
        host = host_identity(self._access)
        entries = (
            (interface, _attached(interface), [interface.get("MacAddress")])
            for interface in self._interfaces_with(host.ips, [])
        )
        return own_entry(host, entries, "network interface")

    @property
    def _id(self) -> str:
        return str(self._interface["NetworkInterfaceId"])

    def _describe_interface(self) -> Any:
        found = self._ec2.describe_network_interfaces(NetworkInterfaceIds=[self._id])
        return found["NetworkInterfaces"][0]

    def _interfaces_with(self, ips: Iterable[str], filters: list[dict[str, object]]) -> Any:
        """Describe the interfaces that have one of some private IPv4 addresses."""
        if not (ipv4 := _ipv4(ips)):
            return []
        filters = [*_filter("addresses.private-ip-address", ipv4), *filters]
        return self._ec2.describe_network_interfaces(Filters=filters)["NetworkInterfaces"]

    def _elastic_ips(self, addresses: Iterable[str]) -> Any:
        """Describe those of some addresses that are Elastic IPs."""
        if not (ipv4 := _ipv4(addresses)):
            return []
        return self._ec2.describe_addresses(Filters=_filter("public-ip", ipv4))["Addresses"]

    def _kinds(self, needed: Iterable[str]) -> _Kinds:
        """Return the kinds of all VIPs; look them up unless that of each `needed` one is known."""
        known = self._known
        if known is None or not all(map(known.knows, needed)):
            known = self._known = self._look_up()
        return known

    def _look_up(self) -> _Kinds:
        subnets = self._ec2.describe_subnets(SubnetIds=[self._interface["SubnetId"]])["Subnets"]
        subnet = ip_network(subnets[0]["CidrBlock"])
        addresses = self._access.addresses
        local = [address for address in addresses if ip_address(address) in subnet]
        faults = self._primary_addresses(local)
        for place in RESERVED:
            faults[str(subnet[place])] = f"AWS reserves that address of {subnet}; choose a free one"
        secondary = frozenset(local).difference(faults)
        others = [address for address in addresses if address not in local]
        elastic = {}
        for entry in self._elastic_ips(others):
            if (private := entry.get("PrivateIpAddress")) in secondary:
                faults[entry["PublicIp"]] = f"it follows the VIP {private} anyway; omit it"
            else:
                elastic[entry["PublicIp"]] = entry["AllocationId"]
        routes = self._routes([address for address in others if address not in elastic | faults])
        tables = {address: list(by_table) for address, by_table in routes.items() if by_table}
        return _Kinds(secondary, elastic, tables, faults)

    def _primary_addresses(self, addresses: list[str]) -> dict[str, str]:
        """Return a fault for each of these that is the primary address of an interface."""
        subnet = _filter("subnet-id", [self._interface["SubnetId"]])
        found = self._interfaces_with(addresses, subnet)
        owners = {entry["PrivateIpAddress"]: entry["NetworkInterfaceId"] for entry in found}
        return {
            address: f"it is the primary address of {id}, which cannot move; choose a free one"
            for address, id in owners.items()
        }

    def _routes(self, addresses: list[str]) -> dict[str, dict[str, str | None]]:
        """Return the interface to which each route table of the VPC sends each address."""
        if not addresses:
            return {}
        found = self._ec2.describe_route_tables(
            Filters=_filter("vpc-id", [self._interface["VpcId"]])
        )
        return {
            address: {
                table["RouteTableId"]: route.get("NetworkInterfaceId")
                for table in found["RouteTables"]
                for route in table["Routes"]
                if route.get(_destination_field(address)) == str(ip_network(address))
            }
            for address in addresses
        }


def _status(error: ClientError) -> object:
    return error.response.get("ResponseMetadata", {}).get("HTTPStatusCode")


def _filter(name: str, values: list[str]) -> list[dict[str, object]]:
    return [{"Name": name, "Values": values}]


def _ipv4(addresses: Iterable[str]) -> list[str]:
    return sorted(address for address in addresses if ":" not in address)


def _host_name(entry: Any) -> str:
    return str(entry.get("InstanceId") or entry["NetworkInterfaceId"])


def _destination_field(address: str) -> str:
    return "DestinationIpv6CidrBlock" if ":" in address else "DestinationCidrBlock"


def _attached(interface: Any) -> dict[str, str | None]:
    """Return the private addresses of an interface, the primary last, each with its public one."""
    entries = sorted(
        interface["PrivateIpAddresses"],
        key=lambda entry: (bool(entry.get("Primary")), entry["PrivateIpAddress"]),
    )
    return {
        entry["PrivateIpAddress"]: entry.get("Association", {}).get("PublicIp") for entry in entries
    }
