"""Finds the cluster-wide settings in a file that nodes of an earlier release do not support.

Each generation lists what its releases accept, and that list never changes once it is released. A
new setting, or a new form of an existing one, belongs to a generation that no release advertises.
"""

from __future__ import annotations

import enum
from collections.abc import Iterable, Iterator, Mapping, Set
from typing import NamedTuple

from flip.config.locations import JsonPath, place
from flip.config.sections import per_server, routes
from flip.config.sections.address_settings import CONFIG
from flip.config.validation.partial import PartialDocument, Section, listed

# What `Generation.FIRST` accepts in each kind of section. `POINT` has not changed since.
PROGRAMS = ("alive", "down", "verify", "notify")
TOP = frozenset({
    "quorum", "gossip_interval", "key", "ping_per_interval", "ping_timeout", "config_version",
    "max_packet", "servers", "cluster",
})  # fmt: skip
SERVER = {"ip", "port", "systems", "system", "priority", "weight"}
SYSTEM = {
    *PROGRAMS, "provider", "type", "config", "data", "delay", "hook_timeout", "hook_concurrency",
    "remove_on_start", "on_isolation", "alive_attempts", "retry_after", "check", "all_unfit",
    "failback", "check_interval", "exclusive", "lease", "voters",
}  # fmt: skip
CHECK = {"run", "tcp", "http", "expect", "send", "interval", "timeout", "rise", "fall"}
POINT = {"id", "members", "prefer", "config"}
ADDRESSES = {
    "interface", "prefix", "label", "kernel_lease", "wait_for_lease", "shared_lease", "announce",
    "on_conflict", "reset_connections", "routes", "rules",
}  # fmt: skip
# An entry of `keepalived_notify`, as `Generation.RESTARTS` has introduced it.
NOTIFY_ENTRY = frozenset({
    "name", "type", "priority", "servers", "notify_master", "notify_backup", "notify_fault",
    "notify_stop", "notify",
})  # fmt: skip


class Generation(enum.IntEnum):
    """The releases that accept the same settings, named after a feature that their nodes show."""

    FIRST = 0
    RESTARTS = 1
    SERVICES = 2
    ROLE_ANSWERS = 3
    EXCLUSIVE_HOLD = 4
    MAINTENANCE = 5
    ALERTS = 6


class Form(enum.Flag):
    """The forms of existing settings that `Generation.FIRST` does not accept."""

    ARGUMENT_LISTS = enum.auto()
    CHECK_LISTS = enum.auto()
    PER_SERVER_CONFIG = enum.auto()
    OMITTED_INTERFACE = enum.auto()
    ROUTE_EXTENSIONS = enum.auto()
    VERIFY_CHECKS = enum.auto()
    HOOKS_BESIDE_PROVIDER = enum.auto()
    NO_LABEL = enum.auto()
    EXCLUSIVE_HOLD = enum.auto()


class AcceptedSettings(NamedTuple):
    """The names that a generation accepts in each kind of section, and the forms."""

    server: set[str]
    system: set[str]
    check: set[str]
    addresses: set[str]
    forms: Form
    notify_entry: Set[str] = NOTIFY_ENTRY
    top: Set[str] = TOP  # without the node-local settings


_FIRST = AcceptedSettings(SERVER, SYSTEM, CHECK, ADDRESSES, Form(0))
_RESTARTS = AcceptedSettings(
    server=SERVER | {"config", "system_config"},
    system=SYSTEM | {"order", "on_acquire", "on_release", "keepalived_notify"},
    check=CHECK | {"name", "link", "penalty", "host", "server_name", "ca_file", "verify"},
    addresses=ADDRESSES | {"virtual_mac"},
    forms=Form.ARGUMENT_LISTS
    | Form.CHECK_LISTS
    | Form.PER_SERVER_CONFIG
    | Form.OMITTED_INTERFACE
    | Form.ROUTE_EXTENSIONS,
)
_SERVICES = AcceptedSettings(
    server=_RESTARTS.server,
    system=_RESTARTS.system | {"units", "fence"},
    check=_RESTARTS.check | {"user", "role", "rise_after", "fall_after", "rise_on_start"},
    addresses=_RESTARTS.addresses | {"peer_probes", "unwatched_links"},
    forms=_RESTARTS.forms | Form.VERIFY_CHECKS | Form.HOOKS_BESIDE_PROVIDER | Form.NO_LABEL,
    notify_entry=NOTIFY_ENTRY | {"user"},
)
_ROLE_ANSWERS = _SERVICES._replace(check=_SERVICES.check | {"standby", "timeout_penalty"})
_EXCLUSIVE_HOLD = _ROLE_ANSWERS._replace(
    check=_ROLE_ANSWERS.check | {"shared"}, forms=_ROLE_ANSWERS.forms | Form.EXCLUSIVE_HOLD
)
_MAINTENANCE = _EXCLUSIVE_HOLD._replace(
    system=_EXCLUSIVE_HOLD.system | {"disabled", "vip_first"},
    addresses=_EXCLUSIVE_HOLD.addresses | {"connection_draining"},
)
# What the latest generation accepts.
CURRENT = _MAINTENANCE._replace(top=TOP | {"alert"})

# Newest first, so that an addition is attributed to the last generation that lacks it.
RELEASES = {
    Generation.MAINTENANCE: _MAINTENANCE,  # released at commit e2217122
    Generation.EXCLUSIVE_HOLD: _EXCLUSIVE_HOLD,  # released at commit 2358fcfe
    Generation.ROLE_ANSWERS: _ROLE_ANSWERS,  # released at commit 61165770
    Generation.SERVICES: _SERVICES,  # released at commit f0a11edb
    Generation.RESTARTS: _RESTARTS,  # released at commit 7c2254b
    Generation.FIRST: _FIRST,
}


class Addition(NamedTuple):
    """A use of something that older nodes do not support.

    :ivar what: its name in a sentence. Values are left out, because they may be secret.
    :ivar since: the first releases that support it; `additions` fills this in.
    """

    path: JsonPath
    what: str = "this setting"
    since: Generation = Generation.RESTARTS

    def __str__(self) -> str:
        return place(self.path)

    @property
    def key(self) -> tuple[object, ...]:
        """Its identity, which does not change when the items of a list move."""
        return (*(step for step in self.path if isinstance(step, str)), self.what)


def additions(file: Section) -> list[Addition]:
    """Return what older nodes do not support in a valid file; each kind once per system."""
    by_key: dict[object, Addition] = {}
    parts = PartialDocument(file)
    # The newest release comes first, so the first one that lacks something is the last that did.
    for generation, release in RELEASES.items():
        for addition in _unsupported(parts, release):
            next_generation = Generation(generation + 1)
            by_key.setdefault(addition.key, addition._replace(since=next_generation))
    return [*by_key.values()]


def introduced(before: Section, after: Section) -> list[Addition]:
    """Return the `additions` of a valid file that the previous one does not have."""
    former_keys = {addition.key for addition in additions(before)}
    return [addition for addition in additions(after) if addition.key not in former_keys]


def _unsupported(parts: PartialDocument, release: AcceptedSettings) -> Iterator[Addition]:
    """Yield what a release does not support."""
    cluster_wide = {name: value for name, value in parts.top.items() if name in CURRENT.top}
    yield from _unknown_names((), cluster_wide, release.top)
    for id, server in parts.servers.items():
        yield from _unknown_names(("servers", id), server, release.server)
    for name in parts.systems:
        yield from _unsupported_in_system(parts, name, release)


def _unsupported_in_system(
    parts: PartialDocument, name: str, release: AcceptedSettings
) -> Iterator[Addition]:
    system = parts.systems[name]
    path: JsonPath = ("cluster", "system", name)
    yield from _unknown_names(path, system, release.system)
    if Form.ARGUMENT_LISTS not in release.forms:
        yield from _argument_lists(path, system, PROGRAMS)
    yield from _unsupported_in_checks((*path, "check"), system.get("check", {}), release)
    for at, written in enumerate(system["data"]):
        if isinstance(written, dict):
            yield from _unknown_names((*path, "data", at), written, POINT)
    for at, entry in enumerate(system.get("keepalived_notify", ())):
        yield from _unknown_names((*path, "keepalived_notify", at), entry, release.notify_entry)
    if isinstance(system.get("verify"), dict):
        yield from _unsupported_in_verify((*path, "verify"), system["verify"], release)
    exclusive_hold = system.get("exclusive") and system.get("on_isolation") == "hold"
    if exclusive_hold and Form.EXCLUSIVE_HOLD not in release.forms:
        yield Addition((*path, "on_isolation"), '"hold" in an exclusive system')
    if "provider" in system:
        if Form.HOOKS_BESIDE_PROVIDER not in release.forms:
            yield from _hooks_beside_provider(path, system)
        yield from _unsupported_in_provider(parts, name, release)


def _hooks_beside_provider(path: JsonPath, system: Section) -> Iterator[Addition]:
    for hook in ("alive", "down", "verify"):
        if hook in system:
            yield Addition((*path, hook), "this setting beside a provider")


def _unsupported_in_verify(
    path: JsonPath, given: Section, release: AcceptedSettings
) -> Iterator[Addition]:
    if Form.VERIFY_CHECKS in release.forms:
        yield from _unsupported_in_checks(path, given, release)
    else:
        yield Addition(path, "a check here")


def _unsupported_in_checks(
    path: JsonPath, given: Section | list[Section], release: AcceptedSettings
) -> Iterator[Addition]:
    if not isinstance(given, list):
        yield from _unknown_names(path, given, release.check)
        if Form.ARGUMENT_LISTS not in release.forms:
            yield from _argument_lists(path, given, ("run",))
    elif Form.CHECK_LISTS in release.forms:
        for at, check in enumerate(given):
            yield from _unsupported_in_checks((*path, at), check, release)
    else:
        yield Addition(path, "a list of checks")


def _unsupported_in_provider(
    parts: PartialDocument, name: str, release: AcceptedSettings
) -> Iterator[Addition]:
    """Yield what a release does not support in the address provider's settings of a system."""
    path: JsonPath = ("cluster", "system", name)
    system = parts.systems[name]
    config = per_server.merged(parts, name)
    yield from _unsupported_in_config(config, release)
    if Form.PER_SERVER_CONFIG in release.forms:
        for id, server in parts.servers.items():
            if name in listed(server):
                yield from _unsupported_in_config(per_server.merged(parts, name, id), release)
    yield from _unsupported_in_point_configs(path, system, release)
    if Form.OMITTED_INTERFACE not in release.forms:
        for written in system["data"]:
            point_config = written.get("config", {}) if isinstance(written, dict) else {}
            if "interface" not in point_config and "interface" not in config.values:
                yield Addition((*path, "config", "interface"), "omitting this setting")
    if Form.ROUTE_EXTENSIONS not in release.forms:
        for setting, at, words in routes.extensions(system, config.values):
            yield Addition((*config.places[setting], at), f'"{words}" here')


def _unsupported_in_config(
    config: per_server.MergedConfig, release: AcceptedSettings
) -> Iterator[Addition]:
    # An older node would silently ignore these in `cluster.config`.
    for setting in CONFIG:
        if setting.name in config.values and setting.name not in release.addresses:
            yield Addition(config.places[setting.name])
    if config.values.get("label") is False and Form.NO_LABEL not in release.forms:
        yield Addition(config.places["label"], "the value false")


def _unsupported_in_point_configs(
    path: JsonPath, system: Section, release: AcceptedSettings
) -> Iterator[Addition]:
    """Yield what a release does not support in the `config` of a system's data points."""
    for at, written in enumerate(system["data"]):
        point_config = written.get("config", {}) if isinstance(written, dict) else {}
        yield from _unknown_names((*path, "data", at, "config"), point_config, release.addresses)
        if point_config.get("label") is False and Form.NO_LABEL not in release.forms:
            yield Addition((*path, "data", at, "config", "label"), "the value false")


def _unknown_names(
    path: JsonPath, section: Mapping[str, object], known: Set[str]
) -> Iterator[Addition]:
    return (Addition((*path, name)) for name in section if name not in known)


def _argument_lists(path: JsonPath, section: Section, names: Iterable[str]) -> Iterator[Addition]:
    """Yield an addition for each of the named programs that is written as a list."""
    for name in names:
        if isinstance(section.get(name), list):
            yield Addition((*path, name), "an argument list")
