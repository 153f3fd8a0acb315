"""The interface through which a node reaches a cloud, and what it follows from in its file."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from ipaddress import ip_address
from typing import NamedTuple, Protocol

from twisted.internet.defer import Deferred

from flip.cloud.worker.messages import Access, CloudReply, Verb
from flip.config import Config, System
from flip.config.hosts import host
from flip.config.values import Program


class CloudLink(Protocol):
    """Makes the calls of a `flip.cloud.worker.driver.CloudDriver`."""

    def call(self, verb: Verb, address: str = "") -> Deferred[CloudReply]:
        """Fire later with the reply, also after an error.

        A cancellation withdraws the call, which the cloud may have received already.
        """

    def close(self) -> None:
        """Abandon all calls, whose Deferreds never fire."""


CloudLinkFactory = Callable[[Access], CloudLink]


class CloudKey(NamedTuple):
    """What the systems that share a worker have in common."""

    api: str | None
    run: Program | None
    interface: str | None


def systems_by_cloud(config: Config, *, disabled: bool = False) -> dict[CloudKey, list[System]]:
    """Return this node's systems that have the setting `cloud`.

    :param disabled: whether to include the disabled ones.
    """
    found: dict[CloudKey, list[System]] = {}
    for name in sorted(config.me.systems):
        system = config.systems[name]
        if system.cloud is not None and (disabled or not system.disabled):
            key = CloudKey(system.cloud.api, system.cloud.run, system.config.get("interface"))
            found.setdefault(key, []).append(system)
    return found


def addresses_of(system: System) -> Iterator[tuple[str, str, str]]:
    """Yield each VIP of a system in canonical form, with its data point and as it is written."""
    for datum, point in system.points.items():
        for member in point.members:
            if (parsed := host(member)) is not None:
                yield str(ip_address(parsed.packed)), datum, member


def vips_of(systems: Iterable[System]) -> dict[str, System]:
    """Return the system of each VIP, in canonical form."""
    return {address: system for system in systems for address, _, _ in addresses_of(system)}


def access_for(config: Config, key: CloudKey, systems: Sequence[System]) -> Access:
    """Return what the worker of an entry of `systems_by_cloud` has to know."""
    provided = [system for system in config.systems.values() if system.provider]
    bare_roles = [system for system in systems if system.role_check and not system.runs_programs]
    return Access(
        api=key.api,
        run=[key.run] if isinstance(key.run, str) else list(key.run or ()),
        timeout=max(system.cloud.timeout for system in systems if system.cloud),
        node=config.id,
        ip=config.me.ip,
        interface=key.interface,
        directory=str(config.path.parent),
        hook_dir=None if config.hook_dir is None else str(config.hook_dir),
        addresses=sorted(vips_of(systems)),
        role_addresses=sorted(vips_of(bare_roles)),
        vips=sorted(vips_of(provided)),
    )
