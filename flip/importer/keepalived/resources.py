"""Reading of the addresses of an instance."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from ipaddress import ip_address
from typing import Literal

from flip.config.hosts import host, never_of_one
from flip.config.sections.address_provider import label_fits
from flip.importer.keepalived.ledger import Ledger, quoted
from flip.importer.syntax import Directive

_WITH_VALUE = ("dev", "label", "brd", "broadcast", "scope", "peer", "preferred_lft", "track_group")
_FLAGS = ("use_vmac", "no_track", "home", "-nodad", "mngtmpaddr", "noprefixroute", "autojoin")
_HARMLESS = {("scope", "global"), ("no_track", ""), ("preferred_lft", "forever")}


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

    :ivar macvlan: the name of keepalived's interface for `mac`, if the instance has `use_vmac`.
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
        """Return the interface that remains of `name` when keepalived is gone."""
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
    found: dict[str, VirtualAddress] = {}
    for item in items:
        address = _address(ledger, item, link)
        if address is None:
            continue
        first = found.setdefault(address.ip, address)
        if first is address:
            ledger.converted(item, f'"data", on {address.interface}')
        elif (first.prefix, first.interface) != (address.prefix, address.interface):
            ledger.disagree(item, first.directive, f"the prefix or interface of {address.ip}")
        else:
            ledger.not_needed(item, f"repeats {first.directive.location}, which the kernel keeps")
    return found


def _address(ledger: Ledger, item: Directive, link: InstanceLink) -> VirtualAddress | None:
    options = _options(ledger, item)
    if options is None:
        return None
    text = options.pop("")
    bare, _, mask = text.partition("/")
    if "." in mask:
        text = bare
        ledger.unsupported(
            item,
            "keepalived ignores a dotted netmask and adds a single address, as flip does. For a"
            " subnet, write the prefix length and import again.",
        )
    parsed = host(text)
    if parsed is None or parsed.prefix == 0 or never_of_one(parsed.packed):
        ledger.refuse(item.location, f"expected an IPv4 or IPv6 host address, not {quoted(text)}")
        return None
    ip = ip_address(parsed.packed)
    device = options.pop("dev", None)
    interface = link.real(ledger.interface(item, device) if device else link.interface)
    primary = interface == link.interface and ip.version == link.ip_version
    on_macvlan = link.macvlan is not None and (primary or device == link.macvlan)
    requested = options.pop("use_vmac", None) is not None and device is not None
    if requested:
        report_virtual_mac(ledger, item)
    mac = None
    if on_macvlan or requested or (link.everywhere and not primary):
        version = link.ip_version if on_macvlan else ip.version
        mac = link.mac or f"00:00:5e:00:0{1 if version == 4 else 2}:{link.router:02x}"
    label: str | Literal[False] = False
    if ip.version == 4 and "label" in options:
        owner, _, label = options["label"].partition(":")
        if label and link.real(owner) == interface and label_fits(interface, label):
            del options["label"]
        else:
            label = False
    if lost := [word for word, value in options.items() if (word, value) not in _HARMLESS]:
        advice = 'If you need that, use "alive" and "down" hooks instead of the address provider.'
        if lost == ["label"]:
            advice = 'Its labels have the form INTERFACE:NAME, and only IPv4 has any; see "label".'
        ledger.unsupported(item, f"flip adds the address without {', '.join(lost)}. {advice}")
    prefix = None if parsed.prefix == ip.max_prefixlen else parsed.prefix
    return VirtualAddress(item, str(ip), prefix, interface, label, mac, "no_track" not in options)


def _options(ledger: Ledger, item: Directive) -> dict[str, str] | None:
    """Split an address line into its options; the key "" holds the address."""
    options: dict[str, str] = {}
    words = iter(item.words)
    for word in words:
        if word in _WITH_VALUE:
            options[word] = next(words, "")
            if not options[word]:
                ledger.refuse(item.location, f"{word} needs a value")
                return None
        elif word in _FLAGS:
            options[word] = ""
        elif "" not in options:
            options[""] = word
        else:
            problem = f"{quoted(word)} is not an option of an address; write one address per line"
            ledger.refuse(item.location, problem)
            return None
    return {"": ""} | options
