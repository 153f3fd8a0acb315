"""Reads the `virtual_ipaddress` entries of an instance, for `reading`.

With `use_vmac`, keepalived puts addresses on a macvlan interface that it creates itself. An address
is recorded with the real interface below that, and with the virtual MAC address.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from ipaddress import ip_address
from typing import Literal

from flip.config.hosts import HostAddress, host, never_of_one
from flip.config.sections.address_provider import label_fits
from flip.migration.importer.keepalived.ledger import Ledger, quoted
from flip.migration.importer.syntax import Directive

_WITH_VALUE = ("dev", "label", "brd", "broadcast", "scope", "peer", "preferred_lft", "track_group")
_FLAGS = ("use_vmac", "no_track", "home", "-nodad", "mngtmpaddr", "noprefixroute", "autojoin")
# The options, with their values, that flip can omit without changing the address.
_HARMLESS = {("scope", "global"), ("no_track", ""), ("preferred_lft", "forever")}
_ADDRESS = ""  # the key of the address itself among the options of its line


@dataclass(frozen=True, slots=True)
class VirtualAddress:
    """A VIP.

    :ivar prefix: None for a single address.
    :ivar label: what follows "INTERFACE:", or False.
    :ivar tracked: whether it makes keepalived watch its interface.
    """

    directive: Directive
    ip: str
    prefix: int | None
    interface: str
    label: str | Literal[False]
    virtual_mac: str | None
    tracked: bool = True


@dataclass(frozen=True, slots=True)
class InstanceLink:
    """Where an instance puts its addresses.

    :ivar router: the `virtual_router_id`.
    :ivar macvlan: the name of the interface that keepalived creates for `use_vmac`, or None.
    :ivar mac: the virtual MAC address, if `use_vmac` sets one.
    :ivar everywhere: whether the instance has `use_vmac_addr`.
    """

    interface: str
    router: int
    macvlan: str | None = None
    mac: str | None = None
    everywhere: bool = False
    ip_version: int = 4

    def real(self, name: str) -> str:
        """Return the interface below the macvlan if `name` is the macvlan, and otherwise `name`."""
        return self.interface if name == self.macvlan else name


def report_virtual_mac(ledger: Ledger, directive: Directive) -> None:
    """Account for a directive that makes keepalived create a macvlan."""
    ledger.converted(directive, '"virtual_mac"')
    ledger.action(
        "virtual MAC",
        "flip keeps the MAC address, but names its macvlan differently. Adapt firewall rules,"
        " sysctls and scripts that name keepalived's; see docs/guides/virtual-ips.md.",
        directive,
    )


def read_addresses(
    ledger: Ledger, items: Iterable[Directive], link: InstanceLink
) -> dict[str, VirtualAddress]:
    """Read the entries of `virtual_ipaddress` and then `virtual_ipaddress_excluded`, by IP."""
    addresses: dict[str, VirtualAddress] = {}
    for entry in items:
        address = _address(ledger, entry, link)
        if address is None:
            continue
        first = addresses.setdefault(address.ip, address)
        if first is address:
            ledger.converted(entry, f'"data", on {address.interface}')
        elif (first.prefix, first.interface) != (address.prefix, address.interface):
            ledger.disagree(entry, first.directive, f"the prefix or interface of {address.ip}")
        else:
            ledger.not_needed(entry, f"repeats {first.directive.location}, which the kernel keeps")
    return addresses


def _address(ledger: Ledger, entry: Directive, link: InstanceLink) -> VirtualAddress | None:
    """Read one address line; return None if it is refused."""
    options = _options(ledger, entry)
    if options is None:
        return None
    parsed = _host_address(ledger, entry, options.pop(_ADDRESS))
    if parsed is None:
        return None
    ip = ip_address(parsed.packed)
    device = options.pop("dev", None)
    interface = link.real(ledger.interface(entry, device) if device else link.interface)
    # Each step removes the options that it converts, so that the rest can be reported.
    requests_mac = options.pop("use_vmac", None) is not None and device is not None
    if requests_mac:
        report_virtual_mac(ledger, entry)
    mac = _mac_for(link, device, interface, ip.version, requests_mac=requests_mac)
    label = _take_label(options, link, interface) if ip.version == 4 else False
    _report_lost_options(ledger, entry, options)
    prefix = None if parsed.prefix == ip.max_prefixlen else parsed.prefix
    return VirtualAddress(
        directive=entry,
        ip=str(ip),
        prefix=prefix,
        interface=interface,
        label=label,
        virtual_mac=mac,
        tracked="no_track" not in options,
    )


def _mac_for(
    link: InstanceLink, device: str | None, interface: str, ip_version: int, *, requests_mac: bool
) -> str | None:
    """Return the virtual MAC address of a VIP, or None if it has none.

    The instance's own macvlan gets the addresses of its interface and IP version. The others get
    a virtual MAC only through their own `use_vmac`, or through `use_vmac_addr`.

    :param device: the `dev` of the address as written, which can name the macvlan.
    :param interface: the real interface of the address.
    :param requests_mac: whether the address has both `use_vmac` and a `dev`.
    """
    is_primary = interface == link.interface and ip_version == link.ip_version
    if link.macvlan is not None and (is_primary or device == link.macvlan):
        return _virtual_mac(link, link.ip_version)
    has_use_vmac_addr = link.everywhere
    if requests_mac or (has_use_vmac_addr and not is_primary):
        return _virtual_mac(link, ip_version)
    return None


def _host_address(ledger: Ledger, entry: Directive, text: str) -> HostAddress | None:
    """Parse an address with an optional prefix length, or refuse it and return None."""
    bare, _, mask = text.partition("/")
    if "." in mask:
        text = bare
        ledger.unsupported(
            entry,
            "keepalived ignores a dotted netmask and adds a single address, as flip does. For a"
            " subnet, write the prefix length and import again.",
        )
    parsed = host(text)
    if parsed is None or parsed.prefix == 0 or never_of_one(parsed.packed):
        ledger.refuse(entry.location, f"expected an IPv4 or IPv6 host address, not {quoted(text)}")
        return None
    return parsed


def _virtual_mac(link: InstanceLink, ip_version: int) -> str:
    """Return the configured MAC address, or else VRRP's standard one for the virtual router."""
    prefix = "00:00:5e:00:01" if ip_version == 4 else "00:00:5e:00:02"
    return link.mac or f"{prefix}:{link.router:02x}"


def _take_label(
    options: dict[str, str], link: InstanceLink, interface: str
) -> str | Literal[False]:
    """Remove the label from `options` and return its suffix; False if flip cannot keep one."""
    labelled_interface, _, label = options.get("label", "").partition(":")
    if label and link.real(labelled_interface) == interface and label_fits(interface, label):
        del options["label"]
        return label
    return False


def _report_lost_options(ledger: Ledger, entry: Directive, options: dict[str, str]) -> None:
    if lost := [word for word, value in options.items() if (word, value) not in _HARMLESS]:
        advice = 'If you need that, use "alive" and "down" hooks instead of the address provider.'
        if lost == ["label"]:
            advice = 'Its labels have the form INTERFACE:NAME, and only IPv4 has any; see "label".'
        ledger.unsupported(entry, f"flip adds the address without {', '.join(lost)}. {advice}")


def _options(ledger: Ledger, entry: Directive) -> dict[str, str] | None:
    """Split an address line into its options; a flag has the value ""."""
    options: dict[str, str] = {}
    words = iter(entry.words)
    for word in words:
        if word in _WITH_VALUE:
            options[word] = next(words, "")
            if not options[word]:
                ledger.refuse(entry.location, f"{word} needs a value")
                return None
        elif word in _FLAGS:
            options[word] = ""
        elif _ADDRESS not in options:
            options[_ADDRESS] = word
        else:
            problem = f"{quoted(word)} is not an option of an address; write one address per line"
            ledger.refuse(entry.location, problem)
            return None
    return {_ADDRESS: ""} | options
