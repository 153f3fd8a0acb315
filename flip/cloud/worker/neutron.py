"""The floating IPs of OpenStack's network service."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterable
from functools import cached_property
from http import HTTPStatus
from typing import Any, NamedTuple

import openstack
from keystoneauth1.exceptions import AuthPluginException, HttpError
from openstack.exceptions import ConfigException, HttpException, raise_from_response
from yaml import YAMLError

from flip.cloud.worker.credentials import FILE
from flip.cloud.worker.driver import DENIED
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

LASTING = (*DENIED, 400, 404)  # Neutron also answers 404 if no router leads to a port
NEVER_MET = {"If-Match": f"revision_number={2**31 - 1}"}


class _Inventory(NamedTuple):
    """The project's floating IPs, and the private address on this host for each VIP; by address.

    :ivar unused: the port's private addresses that this host lacks.
    """

    floating_ips: dict[str, Any]
    chosen: dict[str, str]
    unused: list[str]


class Neutron:
    """A `CloudDriver`."""

    def __init__(self, access: Access) -> None:
        self._access = access
        self._last: _Inventory | None = None
        try:
            self._connection: Any = openstack.connect(api_timeout=access.timeout)
        except (AuthPluginException, ConfigException) as error:
            place = os.path.join(access.directory, FILE)
            text = f"{error}; put the OS_ variables of an application credential in {place}"
            raise CloudError(text, is_lasting=True) from None
        except YAMLError:  # its text may quote a password
            raise CloudError("clouds.yaml is not valid YAML", is_lasting=True) from None

    def read(self) -> CloudReply:
        """See `CloudDriver.read`."""
        inventory = self._take_inventory()
        found = {address: self._fault(address, inventory) for address in self._access.addresses}
        routed = [
            address
            for address, fault in found.items()
            if fault is None
            and self._is_here(inventory.floating_ips[address], inventory.chosen[address])
        ]
        faults = {address: fault for address, fault in found.items() if fault}
        return CloudReply(routed=routed, faults=faults)

    def assign(self, address: str, confirm: Callable[[], None]) -> None:
        """See `CloudDriver.assign`. Neutron never displaces an address, so no read comes first."""
        inventory = self._usable(address)
        target = {"port_id": self._port.id, "fixed_ip_address": inventory.chosen[address]}
        confirm()
        self._update(inventory.floating_ips[address].id, target)

    def rehearse(self, address: str) -> None:
        """Write the description again, on a condition that fails.

        An empty update would detach the address. Neutron checks the permission first. It then
        objects to the condition, or to a port with several addresses, and changes nothing.
        """
        known = self._usable(address).floating_ips[address]
        try:
            self._update(known.id, {"description": known.description or ""}, NEVER_MET)
        except HttpException as error:
            if error.status_code not in (HTTPStatus.BAD_REQUEST, HTTPStatus.PRECONDITION_FAILED):
                raise

    def strangers(self) -> dict[str, str]:
        """See `CloudDriver.strangers`."""
        network = self._connection.network
        holders = {
            ip.floating_ip_address: ip.port_id
            for ip in network.ips()
            if ip.port_id and ip.floating_ip_address in self._access.addresses
        }
        if not holders:
            return {}
        names = {port.id: _host_name(port) for port in network.ports(id=[*{*holders.values()}])}
        hosts = {
            ip: _host_name(port)
            for port in self._ports_with(self._access.servers)
            for ip in _fixed_ips(port)
        }
        known = {address: names[id] for address, id in holders.items() if id in names}
        return held_by_strangers(known, hosts, self._access)

    def explain(self, error: Exception) -> CloudError | None:
        """See `CloudDriver.explain`."""
        if isinstance(error, HttpException):
            status, text = error.status_code, error.details or error.message
        elif isinstance(error, HttpError):
            status, text = error.http_status, error.message
        else:
            return None
        return CloudError(f"{text} ({status})", is_lasting=status in LASTING)

    def secrets(self) -> Iterable[str]:
        """Return those of clouds.yaml, and the token for which Keystone has exchanged them."""
        config = self._connection.config
        login = getattr(config.get_auth(), "auth_ref", None)
        given = {**config.get_auth_args(), "issued": login and login.auth_token}
        names = ("password", "token", "application_credential_secret", "issued")
        return [str(given[name]) for name in names if given.get(name)]

    def _update(
        self, id: str, fields: dict[str, str], headers: dict[str, str] | None = None
    ) -> None:
        """Write once, because a repeated write could arrive after that of a later owner."""
        body = {"floatingip": fields}
        response = self._connection.network.put(
            f"/floatingips/{id}", json=body, headers=dict(headers or {}), connect_retries=0
        )
        raise_from_response(response)

    @cached_property
    def _port(self) -> Any:
        host = host_identity(self._access)
        ports = self._ports_with(host.ips)
        entries = ((port, _fixed_ips(port), [port.mac_address]) for port in ports)
        return own_entry(host, entries, "port")

    def _ports_with(self, ips: Iterable[str]) -> Any:
        return self._connection.network.ports(fixed_ips=[f"ip_address={ip}" for ip in sorted(ips)])

    def _take_inventory(self) -> _Inventory:
        host = host_identity(self._access)
        if self._last is not None and self._has_fault(self._last):
            self._port = self._connection.network.get_port(self._port.id)  # for a new fixed IP
        port = self._port
        floating_ips = {ip.floating_ip_address: ip for ip in self._connection.network.ips()}
        public = {
            ip.fixed_ip_address: address
            for address, ip in floating_ips.items()
            if ip.port_id == port.id
        }
        # The node's own address comes last, because a floating IP changes its outgoing traffic.
        private = sorted(_fixed_ips(port), key=lambda ip: (ip == self._access.ip, ip))
        existing = floating_ips.keys() & self._access.addresses
        attached = {ip: public.get(ip) for ip in private}
        chosen = private_addresses(existing, attached, host)
        unused = unconfigured(attached, host, self._access.vips)
        self._last = inventory = _Inventory(floating_ips, chosen, unused)
        return inventory

    def _has_fault(self, inventory: _Inventory) -> bool:
        return any(self._fault(address, inventory) for address in self._access.addresses)

    def _fault(self, address: str, inventory: _Inventory) -> str | None:
        if address not in inventory.floating_ips:
            return "the project has no such floating IP"
        if address in self._access.role_addresses:
            return ROLE_FAULT
        if address in inventory.chosen:
            return None
        return lacks_private_address(f"port {self._port.id}", inventory.unused)

    def _usable(self, address: str) -> _Inventory:
        """Return the last inventory, or raise the fault of an address."""
        inventory = self._last or self._take_inventory()
        if fault := self._fault(address, inventory):
            raise CloudError(fault, is_lasting=True)
        return inventory

    def _is_here(self, floating_ip: Any, private: str) -> bool:
        # Not every backend sets the status ACTIVE.
        target = floating_ip.port_id, floating_ip.fixed_ip_address
        return target == (self._port.id, private) and floating_ip.status != "ERROR"


def _host_name(port: Any) -> str:
    return f"the server {port.device_id}" if port.device_id else f"the port {port.id}"


def _fixed_ips(port: Any) -> list[str]:
    return [entry["ip_address"] for entry in port.fixed_ips]
