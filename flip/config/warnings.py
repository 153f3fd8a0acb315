"""What is allowed, and probably not meant: the warnings."""

from __future__ import annotations

import math
import os
import re
import stat
from collections import Counter
from collections.abc import Callable, Collection, Iterator, Mapping
from dataclasses import dataclass
from ipaddress import ip_address
from itertools import islice
from pathlib import Path
from typing import Any

from flip.config import data_warnings
from flip.config.address_settings import sweep
from flip.config.declarations import ONE_OWNER
from flip.config.insecure_keys import everybody_knows
from flip.config.locations import JsonPath, ValidationIssue, shown
from flip.config.redaction import redact_urls
from flip.config.routes import outliving
from flip.config.values import Config, Problem, System

MOST_TOLD = 50  # warnings of one kind
SHORT_KEY = 16  # characters; 32 bytes in base64 have 44
RECORD_SIZE = 200  # bytes of a packet with one record, without the five ids and the systems
SHORT_HOOK = 0.1  # seconds; Python alone takes 0.02
SEARCH = 5e-9  # seconds that the kernel needs for an address, for each other one on its interface
RENEWALS, BUSY = 3, 0.1  # within a lease, and how much of it they may take
SWEEPING = 0.15  # of the lease of an exclusive system, for the removal of its addresses
SHORT_PING = 0.01  # seconds; a probe is six pings
IN_MEMORY = {"tmpfs", "ramfs"}  # kinds of file systems
FIRST_FINAL = 200  # the least status of HTTP with which an answer ends
NOT_MODIFIED = 304  # only for who says what he has already

_EXPANDED = re.compile(r"/(?P<what>~[^/]*|[^/]*(\$\w|\$\{|%[a-zA-Z])[^/]*)(/|$)")


@dataclass(frozen=True, slots=True)
class Host:
    """What the rules see of this host.

    :ivar interfaces: the names of its network interfaces.
    :ivar mode: the permission bits of the configuration file.
    :ivar encoding: of the names of files and the arguments of programs, by this process's locale.
    :ivar mounts: the kind of file system by where it is mounted.
    :ivar promoting: the interfaces with `promote_secondaries`; "all" stands for each.
    """

    interfaces: Collection[str]
    mode: int
    encoding: str
    mounts: Mapping[str, str]
    promoting: Collection[str] = ()


Doubt = Callable[[Config, Host], Iterator[ValidationIssue]]


def warnings(config: Config, host: Host) -> tuple[Problem, ...]:
    """Everything that an operator should think about once more, but not a million times."""
    told: list[ValidationIssue] = []
    for doubt in DOUBTS:
        faults = doubt(config, host)
        told += islice(faults, MOST_TOLD)
        left = sum(1 for _ in faults)
        if left:
            told.append(ValidationIssue(told[-1].path[:-1], f"{left} more like these"))
    return tuple(fault.problem for fault in told)


def quorum(config: Config, host: Host) -> Iterator[ValidationIssue]:
    count, needed = len(config.servers), config.quorum
    if config.joining:
        return  # the others know how many there are
    if count == 1:
        yield ValidationIssue(
            ("servers",), "there is one server only: when it is down, so is everything"
        )
    elif needed == count and config.witness is None:
        cure = "add an arbiter, a third server without systems, or a witness that both can ping"
        if count > 2:
            cure = f"lower the quorum to {count // 2 + 1}, a majority"
        message = f"{needed} of {count} can never be reached when one server is down, so nothing"
        yield ValidationIssue(("quorum",), f"{message} would be taken over: {cure}")
    elif 2 * needed <= count:
        message = f"{needed} of {count} is no majority: the two halves of a partition would both"
        yield ValidationIssue(
            ("quorum",), f"{message} take everything over (split brain); use {count // 2 + 1}"
        )


def witness(config: Config, host: Host) -> Iterator[ValidationIssue]:
    count, enough = len(config.servers), config.quorum - 1
    if config.witness is None or config.joining:
        return
    if count == 1:
        yield ValidationIssue(
            ("witness",), "a single server agrees with itself: it needs no witness"
        )
    elif count > 2 and 2 * enough <= count:
        message = f"with it {enough} of {count} are enough: if the cluster is cut in two, and both"
        cure = "remove it: an odd number needs none"
        if count % 2 == 0:
            cure = "an arbiter, one more server without systems, does better"
        message = f"{message} sides reach it, both take everything over (split brain); {cure}"
        yield ValidationIssue(("witness",), message)


def voters(config: Config, host: Host) -> Iterator[ValidationIssue]:
    for name, system in config.systems.items():
        count = len(system.voters)
        if system.exclusive and count % 2 == 0:
            bears = "the loss of none" if count == 2 else f"no more losses than {count - 1}"
            message = f"an even number of voters, {count}, bears {bears}: make it {count + 1}"
            yield ValidationIssue(("cluster", "system", name, "voters"), message)


def key(config: Config, host: Host) -> Iterator[ValidationIssue]:
    weak = False
    for number, key in enumerate(config.keys):
        reason = everybody_knows(key)
        message = f"everybody knows this key: {reason}; take what flip keygen prints"
        if reason is None:
            if len(key) >= SHORT_KEY:
                continue
            message = f"a short key can be guessed: take one of {SHORT_KEY} characters or more,"
            message += " best from flip keygen"
        weak = True
        yield ValidationIssue(("key",) if len(config.keys) == 1 else ("key", number), message)
    if not weak and host.mode & stat.S_IROTH:
        message = f"every user of this host can read it: chmod o-r {config.key_file or config.path}"
        yield ValidationIssue(("key",), message)


def interfaces(config: Config, host: Host) -> Iterator[ValidationIssue]:
    for name in config.me.systems:
        system = config.systems[name]
        path: JsonPath = ("cluster", "system", name)
        places: list[tuple[Mapping[str, Any], JsonPath]] = [(system.config, path)]
        places += [
            (system.special[id].config, (*path, "data", at))
            for at, id in enumerate(system.data)
            if id in system.special
        ]
        told: set[str] = set()
        for settings, where in places:
            interface = settings.get("interface")
            if isinstance(interface, str) and interface not in (*host.interfaces, *told):
                told.add(interface)
                message = _no_interface(interface, host)
                if system.provider is not None:
                    message += ". Until it appears this node gets nothing of the system"
                yield ValidationIssue((*where, "config", "interface"), message)


def routes(config: Config, host: Host) -> Iterator[ValidationIssue]:
    """Those that leave by another interface than that of their addresses."""
    for name in config.me.systems:
        addressing = config.systems[name].addressing
        for at, one in enumerate(addressing.companions if addressing is not None else ()):
            dev = one.words.get("dev")
            known = (*host.interfaces, *(interface for interface, _ in one.spots))
            if dev is not None and dev not in known:
                path: JsonPath = ("cluster", "system", name, "config", "routes", at)
                yield ValidationIssue(path, _no_interface(dev, host))


def lasting_routes(config: Config, host: Host) -> Iterator[ValidationIssue]:
    """Warn of routes that outlive a lease and then give packets a source that has moved away."""
    for name, system in config.systems.items():
        addressing = system.addressing
        if addressing is not None and (addressing.kernel_lease or system.exclusive):
            for at in outliving(addressing.companions):
                yield ValidationIssue(
                    ("cluster", "system", name, "config", "routes", at),
                    "Linux removes a route with its src address only from table main. If flip is"
                    " killed, this route outlives the lease and the host keeps sending from that"
                    ' address: use table main, or only rules "from" an address of the system',
                )


def _no_interface(name: str, host: Host) -> str:
    known = ", ".join(host.interfaces) or "none"
    return f"this host has no interface {shown(name)}; it has {known}"


def loopback(config: Config, host: Host) -> Iterator[ValidationIssue]:
    inside = [id for id, server in config.servers.items() if ip_address(server.ip).is_loopback]
    if inside and len(inside) < len(config.servers):
        for id in inside:
            message = f"{config.servers[id].ip} is this host itself: servers elsewhere cannot"
            yield ValidationIssue(("servers", id, "ip"), f"{message} reach it")


def lone_servers(config: Config, host: Host) -> Iterator[ValidationIssue]:
    if not (config.systems or config.joining):
        yield ValidationIssue(
            ("cluster", "system"), "there is no system: this cluster holds nothing"
        )
    if len(config.servers) == 1:
        return
    for name, system in config.systems.items():
        servers = config.servers_of(name)
        if system.type in ONE_OWNER and len(servers) == 1:
            message = f"only {servers[0]} lists it: nobody takes over when that is down"
            yield ValidationIssue(("cluster", "system", name), message)


def groups(config: Config, host: Host) -> Iterator[ValidationIssue]:
    for name, system in config.systems.items():
        place = ("cluster", "system", name, "data")
        if system.hook_timeout < SHORT_HOOK and system.provider is None:
            message = f"{system.hook_timeout * 1000:g} ms are over before most hooks have begun"
            yield ValidationIssue((*place[:-1], "hook_timeout"), f"{message}: raise that")
            continue
        for at, id in enumerate(system.data if system.special else ()):
            point = system.special.get(id)
            count = 1 if point is None else len(point.members)
            each = system.hook_timeout / count
            if count > 1 and each < SHORT_HOOK and system.provider is None:
                message = f"each of the {count} hooks of {id} has {each * 1000:.0f} ms"
                yield ValidationIssue((*place, at), f"{message} of hook_timeout: raise that")


def preferences(config: Config, host: Host) -> Iterator[ValidationIssue]:
    for name, system in config.systems.items():
        found = Counter(point.prefer for point in system.special.values() if point.prefer)
        weights = {id: config.servers[id].weight for id in config.servers_of(name)}
        for id, count in found.items():
            share = math.ceil(len(system.data) * weights[id] / sum(weights.values()))
            if count > share:
                message = f"{count} data points prefer {id}, whose fair share of"
                message += f" {len(system.data)} is {share}: it has {count} of them"
                yield ValidationIssue(("cluster", "system", name, "data"), message)


def checks(config: Config, host: Host) -> Iterator[ValidationIssue]:
    """Checks that see less than they seem to, or whose result is known beforehand."""
    for name, system in config.systems.items():
        check, path = system.check, ("cluster", "system", name, "check")
        if check is None:
            continue
        if check.kind == "http" and (check.expect < FIRST_FINAL or check.expect == NOT_MODIFIED):
            message = f"no GET ends with the status {check.expect}, so this check always fails"
            yield ValidationIssue((*path, "expect"), f"{message}; 200 says that all is well")
        elif check.kind == "tcp" and check.answer is None:
            message = "a service that hangs passes, since the kernel accepts connections for it:"
            message += ' add "expect": "" (any answer will do) or what it says, or ask it by http'
            yield ValidationIssue((*path, "tcp"), message)
        elif check.send and not check.send.endswith((b"\n", b"\0")) and check.send.isascii():
            message = "most services answer only when a line has ended: does it lack"
            yield ValidationIssue((*path, "send"), rf"{message} \r\n?")


def paths(config: Config, host: Host) -> Iterator[ValidationIssue]:
    """What a shell or systemd would replace."""
    own = ("hook_dir", "state_dir", "control")
    given: list[tuple[JsonPath, str]] = [
        ((name,), str(getattr(config, name) or "")) for name in own
    ]
    given.append((("notify",), f"/{config.notify or ''}"))
    for name in config.me.systems:
        system = config.systems[name]
        for event in ("alive", "down", "verify", "notify", "on_acquire", "on_release"):
            given.append((("cluster", "system", name, event), f"/{getattr(system, event) or ''}"))
        if system.check is not None and system.check.kind == "run":
            given.append((("cluster", "system", name, "check", "run"), f"/{system.check.target}"))
    for path, text in given:
        found = _EXPANDED.search(redact_urls(text))
        if found:
            cure = "write the whole path"
            if path[0] in own:
                cure += ", or begin it with ~/"
            yield ValidationIssue(path, f"{shown(found['what'])} is taken as it stands; {cure}")


def encoding(config: Config, host: Host) -> Iterator[ValidationIssue]:
    if host.encoding == "utf-8":
        return
    for name in config.me.systems:
        system = config.systems[name]
        for at, id in enumerate(system.data):
            if not id.isascii():
                message = f"hooks get {shown(id)} in {host.encoding} from this process, in UTF-8"
                cure = "from others: set LC_ALL=C.UTF-8, or PYTHONUTF8=1"
                yield ValidationIssue(("cluster", "system", name, "data", at), f"{message} {cure}")
                return


def timing(config: Config, host: Host) -> Iterator[ValidationIssue]:
    each = config.ping_timeout / 6
    if each < SHORT_PING:
        message = f"each of the six pings of a probe has {each * 1000:.1f} ms"
        yield ValidationIssue(("ping_timeout",), f"{message}: a busy host is easily late")


def leases(config: Config, host: Host) -> Iterator[ValidationIssue]:
    """The kernel looks for each address that it renews among all of its interface."""
    for name in config.me.systems:
        system = config.systems[name]
        if system.addressing is None:
            continue
        word = "lease" if system.exclusive else "kernel_lease"
        lease = system.lease if system.exclusive else system.addressing.kernel_lease
        place = ("cluster", "system", name, *((word,) if system.exclusive else ("config", word)))
        count, shared = len(system.data), system.addressing.shared_lease
        if shared and (hindrance := _against_sharing(system, host)):
            message = f"each address has a lifetime of its own here, for {hindrance}"
            yield ValidationIssue(("cluster", "system", name, "config", "shared_lease"), message)
        elif shared:
            count = sum(":" in datum for datum in system.data)
        taken, removing = SEARCH * count**2, sweep(len(system.data))
        if system.exclusive and removing > SWEEPING * lease:
            message = f"to remove {len(system.data)} addresses takes the kernel {removing:.1f} s"
            least = math.ceil(removing / SWEEPING)
            yield ValidationIssue(
                place, f"{message}, which is taken off: take {1000 * least} or more"
            )
        if lease and RENEWALS * taken > BUSY * lease:
            least = math.ceil(RENEWALS * taken / BUSY)
            message = f"to renew {count} addresses takes the kernel {taken:.1f} s each"
            cure = f"time, and they may end while this node lives: take {1000 * least} or more"
            yield ValidationIssue(
                place, f"{message} {cure}" + ("" if shared else ", or set shared_lease")
            )


def _against_sharing(system: System, host: Host) -> str | None:
    for config in (system.config, *(point.config for point in system.special.values())):
        for name in ("all", config.get("interface")):
            if name in host.promoting:
                setting = f"net/ipv4/conf/{name}/promote_secondaries"
                return f"Linux would keep it without its anchor: sysctl -w {setting}=0"
    return None


def heads(config: Config, host: Host) -> Iterator[ValidationIssue]:
    """A member's record must fit a datagram also when it can take nothing of any system."""
    id = max(len(id.encode()) for id in config.servers)
    names = max(
        sum(len(name.encode()) + 2 for name in server.systems) for server in config.servers.values()
    )
    needed = RECORD_SIZE + 5 * id + names
    if needed > config.max_packet:
        message = f"the names of a server's systems need up to {needed} bytes of a packet; set it"
        yield ValidationIssue(
            ("max_packet",), f"{message} so high, or news of failed hooks comes late"
        )


def memory(config: Config, host: Host) -> Iterator[ValidationIssue]:
    """What all servers agree on, and who has what, must outlive a power cut."""
    state = Path(os.path.realpath(config.state_dir))
    around = [one for one in host.mounts if state.is_relative_to(one)]
    if around and host.mounts[max(around, key=len)] in IN_MEMORY:
        message = f"{config.state_dir} is in memory, and lost when this host restarts. If that"
        cure = "happens to all servers at once they go back to their files, whatever 'flip apply'"
        yield ValidationIssue(("state_dir",), f"{message} {cure} has changed since")


DOUBTS: tuple[Doubt, ...] = (
    quorum,
    witness,
    voters,
    key,
    interfaces,
    routes,
    lasting_routes,
    loopback,
    lone_servers,
    lambda config, host: data_warnings.faults(config),
    lambda config, host: data_warnings.names(config),
    checks,
    paths,
    encoding,
    groups,
    preferences,
    timing,
    leases,
    heads,
    memory,
)
