"""The systems that cannot have `connection_draining`.

While connections drain, two hosts serve a VIP. The setting is refused where that would be wrong,
and where the old owner could not serve.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from flip.config.declarations import TYPES
from flip.config.hosts import host
from flip.config.locations import JsonPath, ValidationIssue, place, shown
from flip.config.sections.points import members_at, written_points
from flip.config.sections.units import has_service
from flip.config.validation.partial import Section

SETTING = "connection_draining"
LOOPBACK = "lo"
IPV4_LINK_LOCAL = bytes((169, 254))


def faults(
    system: Section, config: Section, places: Mapping[str, JsonPath], path: JsonPath
) -> Iterator[ValidationIssue]:
    """Yield an error for each reason why the connections of the system at `path` cannot drain.

    :param config: its merged `config`, whose values are valid and are written at `places`.
    """
    if not config.get(SETTING):
        return
    where = places[SETTING]
    own = (*path, "config", SETTING)
    remedy = "remove this setting" if where == own else f"set {place(own)} to false"
    for reason in _system_conflicts(system):
        yield ValidationIssue(where, f"not allowed {reason}; {remedy}", usable=True)
    for name, reason in _config_conflicts(config):
        message = f"not allowed with {reason}; {remedy}, or remove {place(places[name])}"
        yield ValidationIssue(where, message, usable=True)
    if unfit := next(_unfit_vips(system, config), None):
        message = f"not allowed with {unfit}; {remedy}, or move such VIPs to a separate system"
        yield ValidationIssue(where, message, usable=True)


def _system_conflicts(system: Section) -> Iterator[str]:
    if system.get("exclusive"):  # which `fence` requires
        yield "in an exclusive system, because two hosts serve while connections drain"
    if TYPES.get(system.get("type", "")) == "replicate":
        yield "in a replicate system, whose VIPs do not move"
    given = system.get("check", [])
    checks = given if isinstance(given, list) else [given]
    if any(check.get("role") for check in checks):
        yield "with a role check, because clients would stay connected to the former primary"
    if has_service(system):
        service = "units" if "units" in system else "the hooks alive and down"
        yield f"with {service}, because the service stops on the old owner at a move"


def _config_conflicts(config: Section) -> Iterator[tuple[str, str]]:
    """Yield the name of each conflicting setting, and the reason."""
    if config.get("wait_for_lease"):
        yield "wait_for_lease", "wait_for_lease, because two hosts serve while connections drain"
    if config.get("reset_connections") is False:
        yield "reset_connections", '"reset_connections": false, because draining ends with resets'
    for name in ("routes", "rules"):
        if config.get(name):
            yield name, f"{name}, which leave the old owner although its replies may need them"


def _unfit_vips(system: Section, config: Section) -> Iterator[str]:
    """Describe each VIP whose connections cannot drain, with the reason."""
    for _, written in written_points(system):
        point_config = written.get("config", {}) if isinstance(written, Mapping) else {}
        interface = point_config.get("interface", config.get("interface"))
        prefix = point_config.get("prefix", config.get("prefix"))
        for _, member in members_at(written):
            address = host(member)
            if address is None:
                continue  # an error by itself
            is_ipv4 = len(address.packed) == 4
            if address.is_link_local or (is_ipv4 and address.packed.startswith(IPV4_LINK_LOCAL)):
                yield f"the link-local VIP {shown(member)}, which works only on its own interface"
            elif interface == LOOPBACK:
                yield f"{shown(member)} on lo, where the new owner cannot forward connections"
            elif not is_ipv4 and (address.prefix or prefix) not in (None, 128):
                yield (
                    f"the IPv6 VIP {shown(member)} unless its prefix length is 128, because the new"
                    " owner would use it as a source address, and could not reach the old owner"
                )
