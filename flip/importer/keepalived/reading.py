"""Reading of one node's configuration: its instances and sync groups, as keepalived runs them."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, replace
from functools import cached_property
from ipaddress import ip_address
from itertools import takewhile

from flip.config.sections.route_syntax import normal
from flip.importer import notify
from flip.importer.keepalived import corrections, link_delays, resources, trackers, vocabulary
from flip.importer.keepalived.global_defs import GlobalDefs
from flip.importer.keepalived.ledger import Block, Ledger, quoted
from flip.importer.keepalived.link_delays import LinkDelay
from flip.importer.keepalived.resources import InstanceLink, VirtualAddress
from flip.importer.keepalived.routing import RouteReader, VirtualRoute
from flip.importer.keepalived.trackers import Command, Tracker
from flip.importer.model import Disposition
from flip.importer.syntax import Directive, KeepalivedFile

OWNER = 255  # the priority of the owner of an address, which nothing lowers
DEFAULT_PRIORITY = 100
MISSED_ADVERTS = 3  # after which a backup takes over
MAX_INSTANCES = 512  # of one node

_ON = ("on", "true", "yes")
_OFF = ("off", "false", "no")
_MULTICAST_GROUPS = {4: "224.0.0.18", 6: "ff02::12"}
_PREEMPTS_ANYWAY = (
    f"keepalived ignores this with state MASTER or priority {OWNER}, so the addresses move back."
    ' To change that, set "failback".'
)


@dataclass(frozen=True, eq=False)
class Group:
    """A `vrrp_sync_group`.

    :ivar member_weights: whether the weights of its instances count.
    """

    directive: Directive
    name: str
    members: Mapping[str, Directive]
    trackers: tuple[Tracker, ...]
    commands: Mapping[str, Command]
    member_weights: bool

    @cached_property
    def checks(self) -> Mapping[str, list[object]]:
        """The checks of its trackers, by name."""
        found: dict[str, list[object]] = {}
        for tracker in self.trackers:
            found.setdefault(tracker.name, []).append(tracker.check)
        return found

    @cached_property
    def unweighted_scripts(self) -> frozenset[str]:
        """The names of the scripts whose first result its instances wait for."""
        return frozenset(it.name for it in self.trackers if it.command and not it.weight)


@dataclass(frozen=True, slots=True)
class Election:
    """How an instance becomes master.

    :ivar master: whether its initial state is MASTER.
    :ivar delay: the seconds before it preempts; None if it never does.
    :ivar interval: the seconds between its advertisements.
    :ivar missed: the number of missed advertisements after which it takes over.
    :ivar dialect: what must be equal for a node to accept the advertisements of another.
    """

    priority: int
    master: bool
    delay: float | None
    interval: float
    missed: int
    dialect: tuple[object, ...] = field(default=(), repr=False)


@dataclass(frozen=True, slots=True, eq=False)
class Instance:
    """A `vrrp_instance` on one node.

    :ivar source: the node's own address and its line, if the instance names it.
    :ivar peers: the line of each unicast peer, by address.
    :ivar routes: its routes and rules, by the name of flip's setting.
    :ivar announce: the value of flip's setting; empty for the default.
    :ivar commands: its notify scripts, by keyword.
    :ivar delays: those of its node, by interface.
    """

    directive: Directive
    name: str
    link: InstanceLink
    election: Election
    source: tuple[str, Directive] | None
    peers: Mapping[str, Directive]
    addresses: Mapping[str, VirtualAddress]
    routes: Mapping[str, tuple[VirtualRoute, ...]]
    announce: Mapping[str, int]
    trackers: tuple[Tracker, ...]
    commands: Mapping[str, Command]
    group: Group | None = None
    delays: Mapping[str, LinkDelay] = field(default_factory=dict)


@dataclass(slots=True, eq=False)
class NodeFile:
    """The configuration of one node.

    :ivar host: its ID in the `@ID` lines of the file, if there are any.
    :ivar realtime: its real-time priority, or 0.
    """

    path: str
    host: str | None
    router_id: str | None = None
    realtime: int = 0
    instances: list[Instance] = field(default_factory=list)

    def __str__(self) -> str:
        return self.path if self.host is None else f"{self.path} as @{self.host}"


def read(
    ledger: Ledger, path: str, host: str | None, parsed: KeepalivedFile, *, on_node: bool = False
) -> NodeFile:
    """Interpret a parsed file. Mistakes are recorded in the ledger as obstacles.

    :param on_node: whether this host is a node, so that its accounts and files are keepalived's.
    """
    for line in parsed.consumed:
        outcome = Disposition.NOT_NEEDED if line.skipped else Disposition.CONVERTED
        ledger.enter(line.location, line.text, outcome, line.outcome)
        if line.assumed:
            cause = Directive(line.location, (line.text,))
            ledger.action("confirm", f"{line.text}: {line.outcome}.", cause)
    top = Block(ledger, parsed.directives, is_file=True)
    defaults = GlobalDefs(ledger, top, on_node=on_node)
    node = NodeFile(path, host, defaults.value("router_id"), defaults.realtime)
    _NodeReader(ledger, node, defaults, on_node).read(top)
    return node


class _NodeReader:
    def __init__(self, ledger: Ledger, node: NodeFile, defaults: GlobalDefs, on_node: bool) -> None:
        self._on_node = on_node
        self._ledger = ledger
        self._node = node
        self._routes = RouteReader(ledger)
        self._definitions: dict[tuple[str, str], Tracker] = {}
        self._defaults = defaults
        self._routers: dict[tuple[str, int, str], Directive] = {}  # by interface, ID and group

    def read(self, top: Block) -> None:
        groups = []
        for one in self._named_blocks(top):
            if one.keyword == "vrrp_sync_group":
                groups.append(self._group(one))
            elif one.keyword == "vrrp_instance":
                if len(self._node.instances) == MAX_INSTANCES:
                    self._ledger.refuse(one.location, f"more than {MAX_INSTANCES} instances")
                    break
                self._node.instances.append(self._instance(one))
            elif one.keyword == "vrrp_script":
                if script := trackers.read_script(self._ledger, one, self._defaults.script_user):
                    self._definitions["track_script", script.name] = script
            elif process := trackers.read_process(self._ledger, one):
                self._definitions["track_process", process.name] = process
        delays = link_delays.read(self._ledger, top)
        top.finish(vocabulary.TOP)
        for group in groups:
            self._join(group)
        self._node.instances = [*map(self._without_ignored_weights, self._node.instances)]
        self._node.instances = [*map(self._without_group_trackers, self._node.instances)]
        self._share(delays)

    def _share(self, delays: dict[str, LinkDelay]) -> None:
        """Give each instance what acts on the whole node: delays, and scripts that stop it."""
        instances = self._node.instances
        for one in instances:
            if delay := delays.get(one.link.interface):
                election = one.election
                delays[one.link.interface] = delay.limited(election.interval, election.missed)
        tracked = [(*it.trackers, *(it.group.trackers if it.group else ())) for it in instances]
        scripts = [tracker for own in tracked for tracker in own if tracker.stops]
        weighted = {script.name for script in scripts if script.weight}
        stopping = {
            script.name: replace(script, weight=0, tolerates_timeout=script.name in weighted)
            for script in scripts
        }
        for at, (one, own) in enumerate(zip(instances, tracked, strict=True)):
            names = {it.name for it in own if it.stops}
            added = (it for name, it in stopping.items() if name not in names)
            instances[at] = replace(one, trackers=(*one.trackers, *added), delays=delays)

    def _named_blocks(self, top: Block) -> Iterator[Directive]:
        seen: dict[tuple[str, ...], Directive] = {}
        for one in top.take(
            "vrrp_script", "vrrp_track_process", "vrrp_sync_group", "vrrp_instance"
        ):
            first = seen.setdefault(one.words[:2], one)
            # keepalived skips an instance or group that has further words after its name.
            surplus = one.words[2:] and one.keyword in ("vrrp_instance", "vrrp_sync_group")
            if len(one.words) < 2 or not one.words[1] or one.block is None or surplus:
                self._ledger.refuse(one.location, f"expected {one.keyword} NAME {{ ... }}")
            elif first is not one:
                problem = f"{quoted(one.words[1])} is already defined at {first.location}"
                self._ledger.refuse(one.location, f"{problem}; rename or remove one")
            else:
                yield one

    def _inherited(
        self, block: Block, keyword: str, least: int, most: int
    ) -> tuple[float | None, Directive | None]:
        """Take a number for which global_defs has a default."""
        line = block.last(keyword) or self._defaults.line(f"vrrp_{keyword}")
        return self._ledger.number(line, line.words[1], least, most) if line else None, line

    def _group(self, directive: Directive) -> Group:
        block = Block(self._ledger, directive.block)
        for later in [one for one in block.remaining if one.keyword == "group"][1:]:
            problem = (
                "keepalived ignores a second group block; merge it with the first or remove it"
            )
            self._ledger.refuse(later.location, problem)
        members = {name: item for item in block.items("group") for name in item.words}
        flag = block.last("sync_group_tracking_weight", "global_tracking", values=0)
        if flag:
            self._ledger.converted(flag, "the weights of the instances count")
        tracked = tuple(self._tracked(block))
        group = Group(
            directive, directive.words[1], members, tracked, self._commands(block), bool(flag)
        )
        block.finish(vocabulary.GROUP)
        return group

    def _tracked(self, block: Block) -> Iterator[Tracker]:
        for one in trackers.read_tracked(self._ledger, block, self._definitions):
            if one.command is None or self._runs(one.command, one.directive):
                yield one

    def _runs(self, command: Command, use: Directive) -> bool:
        """Return whether keepalived runs a script, and report it if not."""
        security = self._defaults.line("enable_script_security")
        reason = corrections.why_disabled(command.argv[0], command.user, secure=bool(security))
        if self._on_node and reason:
            self._ledger.unsupported(
                use,
                f"keepalived disables this script on this host, because {reason}, so flip does not"
                " run it on any node. To use it, correct that and import again.",
            )
            return False
        if security and not self._on_node:
            self._ledger.action(
                "confirm that the scripts run",
                "keepalived disables a script whose account (by default keepalived_script) is"
                " missing, or that runs as root while others can modify it. flip will run these."
                " To leave out the disabled ones, import on a node, with --node.",
                command.directive,
            )
        return True

    def _join(self, group: Group) -> None:
        instances = self._node.instances
        if any(one.name in group.members and one.election.priority == OWNER for one in instances):
            # With an owner among the members, any failure that the group tracks means FAULT.
            group = replace(group, trackers=tuple(replace(it, weight=0) for it in group.trackers))
        positions = {instance.name: at for at, instance in enumerate(instances)}
        for name, item in group.members.items():
            if name not in positions:
                problem = f"there is no instance {quoted(name)}; correct the name or remove it"
                self._ledger.refuse(item.location, problem)
            elif other := instances[positions[name]].group:
                self._ledger.disagree(item, other.members[name], f"the group of {quoted(name)}")
            else:
                instances[positions[name]] = replace(instances[positions[name]], group=group)
                self._ledger.converted(item, "moves with the group")
        if not group.members:
            problem = "this group has no instances; add them or remove it"
            self._ledger.refuse(group.directive.location, problem)

    def _without_ignored_weights(self, instance: Instance) -> Instance:
        """Apply keepalived's restrictions on weights in sync groups and at priority 255."""
        grouped = instance.group is not None and not instance.group.member_weights
        is_owner = instance.election.priority == OWNER
        if not (grouped or is_owner):
            return instance
        kept = []
        for tracker in instance.trackers:
            # In a group, keepalived claims to ignore the weight of a link too, but applies it.
            if not tracker.weight or not (is_owner or tracker.command):
                kept.append(tracker)
            else:
                where = f"at priority {OWNER}" if is_owner else "on an instance of a sync group"
                self._ledger.unsupported(
                    tracker.directive,
                    f"keepalived ignores this, with its weight, {where}, so flip does not run it."
                    " To make a failure move the addresses, remove the weight and import again.",
                )
        return replace(instance, trackers=tuple(kept))

    def _without_group_trackers(self, instance: Instance) -> Instance:
        """Drop the weights that the group's entry for the same tracker replaces."""
        kept = []
        shared = instance.group.checks if instance.group else {}
        awaited = instance.group.unweighted_scripts if instance.group else ()
        for it in instance.trackers:
            if it.weight and it.check in shared.get(it.name, ()):
                self._ledger.not_needed(it.directive, "the entry of the sync group replaces it")
                continue
            kept.append(it)
            if it.command and it.name in awaited:
                self._ledger.action(
                    "sync groups that never start",
                    "The sync group tracks this script too, so keepalived waits forever for a"
                    " second result and never adds the group's addresses. flip will add them;"
                    " confirm that they are not in use elsewhere.",
                    it.directive,
                )
        return replace(instance, trackers=tuple(kept))

    def _instance(self, directive: Directive) -> Instance:
        ledger = self._ledger
        block = Block(ledger, directive.block)
        interface = block.last("interface")
        strict_line = self._strict_mode(block)
        strict = strict_line is not None
        link = self._link(block, directive, interface, strict)
        version = self._version(block, link, strict)
        election = self._election(block, strict, version)
        self._read_accept_mode(block, strict_line, version, election.priority)
        source = self._source(block, link)
        peers = self._peers(block, link)
        group = self._multicast_group(block, link)
        if not peers:
            self._claim_router(directive, link, group)
        election = replace(election, dialect=(*election.dialect, None if peers else group))
        listed = (*self._advertised(block, link), *block.items("virtual_ipaddress_excluded"))
        addresses = resources.read_addresses(ledger, listed, link)
        routes = {
            setting: self._routes.read(block.items(f"virtual_{setting}"), setting, link)
            for setting in ("routes", "rules")
        }
        tracked = [
            replace(one, check={"link": link.real(one.name)}) if "link" in one.check else one
            for one in self._tracked(block)
        ]
        for own in [one for one in tracked if one.check.get("link") == link.interface]:
            ledger.not_needed(own.directive, "keepalived ignores it for the instance's interface")
            tracked.remove(own)
        if untracked := block.last("dont_track_primary", values=0):
            ledger.converted(untracked, "no link check for the interface")
            ledger.difference(
                "owner after a failed link",
                "If the nodes lose contact with this link, each is master in keepalived, and the"
                " higher priority wins when it returns. In flip, a node without quorum acquires"
                " nothing, and returns as it does after a crash.",
                untracked,
            )
            addresses = {
                ip: replace(one, tracked=False) if one.interface == link.interface else one
                for ip, one in addresses.items()
            }
        elif interface:
            tracked.append(trackers.link(link.interface, interface))
        tracked += (
            trackers.link(str(route.words["dev"]), route.directive)
            for route in routes["routes"]
            if route.words.get("dev") and "no_track" not in route.directive.words
        )
        tracked += (
            trackers.link(str(rule.words[device]), rule.directive)
            for rule in routes["rules"]
            for device in ("iif", "oif")
            if rule.words.get(device) not in (None, "lo") and "no_track" not in rule.directive.words
        )
        instance = Instance(
            directive,
            directive.words[1],
            link,
            election,
            source,
            peers,
            addresses,
            routes,
            self._announce(block),
            tuple(tracked),
            self._commands(block),
        )
        block.finish(vocabulary.INSTANCE)
        return instance

    def _advertised(self, block: Block, link: InstanceLink) -> Iterator[Directive]:
        """Take `virtual_ipaddress`, and yield the entries that keepalived accepts."""
        for item in block.items("virtual_ipaddress"):
            if (":" in item.keyword) == (link.ip_version == 6):
                yield item
            else:
                self._ledger.unsupported(
                    item,
                    f"The instance uses IPv{link.ip_version}, so keepalived ignores this address,"
                    " as flip does. To use it, move it to virtual_ipaddress_excluded.",
                )

    def _version(self, block: Block, link: InstanceLink, strict: bool) -> int:
        """Take the VRRP version of an instance."""
        above = takewhile(lambda one: one.keyword != "version", block.remaining)
        # An IPv6 address above the line has already ruled out version 2.
        decided = strict or corrections.ip_version(above) == 6
        line = block.last("version", first=True)
        if line:
            self._ledger.not_needed(line, "decides only how advert_int is rounded")
        own, default = map(self._known_version, (line, self._defaults.line("vrrp_version")))
        if link.ip_version == 6 and (decided or not own):
            return 3
        return own or default or 2

    def _known_version(self, line: Directive | None) -> int | None:
        if line is None:
            return None
        if line.words[1] in ("2", "3"):
            return int(line.words[1])
        self._ledger.unsupported(line, "keepalived ignores a version other than 2 or 3.")
        return None

    def _link(
        self, block: Block, instance: Directive, interface: Directive | None, strict: bool
    ) -> InstanceLink:
        ledger = self._ledger
        router, line = block.number("virtual_router_id", 1, 255)
        if line is None:
            ledger.refuse(instance.location, "this instance has no virtual_router_id; add it")
        else:
            ledger.not_needed(line, "used only to match the instances of the nodes")
        named = interface or self._defaults.line("default_interface")
        if named:
            ledger.converted(named, '"interface"')
        link = InstanceLink(
            ledger.interface(named, named.words[1]) if named else "eth0",
            int(router or 0),
            ip_version=corrections.ip_version(instance.block or ()),
        )
        if interface is None:
            ledger.action(
                "confirm the interface",
                "Without interface, keepalived 2 refuses a multicast instance, and drops the"
                f" addresses without dev of a unicast one. flip puts them on {link.interface}.",
                instance,
            )
        everywhere = block.last("use_vmac_addr", values=0)
        vmac = block.last("use_vmac", values=0)
        for line in filter(None, (everywhere, vmac)):
            resources.report_virtual_mac(ledger, line)
        link = replace(link, everywhere=everywhere is not None)
        if vmac is None:
            return link
        name = f"{self._defaults.value('vmac_prefix') or 'vrrp'}.{link.router}"
        mac = None
        for word in vmac.words[1:3]:
            if ":" not in word:
                name = word
            elif strict or not (mac := corrections.virtual_mac(word, link.router)):
                ledger.unsupported(
                    vmac,
                    "keepalived ignores a MAC address that is malformed, multicast or reserved for"
                    " VRRP, and any in strict mode. flip also uses the standard one; see"
                    ' "virtual_mac".',
                )
        return replace(link, macvlan=name, mac=mac)

    def _strict_mode(self, block: Block) -> Directive | None:
        """Take `strict_mode`, and return the directive that makes an instance strict."""
        line = block.last("strict_mode", values=0)
        if line is None:
            return self._defaults.line("vrrp_strict")
        self._ledger.not_needed(line, "flip does not use VRRP")
        value = line.words[1] if line.words[1:] else "on"
        if value not in (*_ON, *_OFF):
            self._ledger.refuse(line.location, f"expected on or off, not {quoted(value)}")
        return line if value in _ON else None

    def _read_accept_mode(
        self, block: Block, strict: Directive | None, version: int, priority: int
    ) -> None:
        """Take `accept` and `no_accept`, and report it if keepalived drops packets to the VIPs."""
        line = block.last("accept", "no_accept", values=0)
        if line:
            self._ledger.not_needed(line, "flip installs no firewall rules")
        cause = line or strict
        if line and line.keyword == "accept":
            cause = strict if version == 2 else None
        if cause and priority != OWNER:
            self._ledger.difference(
                "packets to the VIPs",
                "keepalived drops packets addressed to the VIPs unless its priority is 255. With"
                " flip the host accepts them; add a firewall rule if it must not.",
                cause,
            )

    def _election(self, block: Block, strict: bool, version: int) -> Election:
        ledger = self._ledger
        auth_type, password = self._read_authentication(block)
        # Once it is MASTER, keepalived ignores a later BACKUP.
        state = block.last("state", preferred="MASTER")
        master = state is not None and state.words[1] == "MASTER"
        given, line = block.number("priority", 1, OWNER)
        priority = int(given or (OWNER if master else DEFAULT_PRIORITY))
        if line:
            ledger.converted(line, '"order"')
        if state and master and not line:
            ledger.converted(state, f'"order"; it implies priority {OWNER}')
        elif state:
            ledger.not_needed(state, "the priorities decide")
        if priority == OWNER:
            master = master or strict or state is None
        elif strict or (version, auth_type) == (2, "AH"):
            master = False
        interval, line = block.number("advert_int", 0.01, 255, whole=False)
        used = corrections.advert_interval(interval or 1, version)
        if line:
            rounded = f"; VRRP {version} makes it {used:g} s" if used != interval else ""
            ledger.converted(line, f'"gossip_interval" and "ping_timeout"{rounded}')
        missed, line = self._inherited(block, "down_timer_adverts", 1, 100)
        if line and strict:
            ledger.not_needed(line, "keepalived ignores it in strict mode")
        elif line:
            ledger.converted(line, '"ping_timeout"')
        adverts = int(missed) if missed and not strict else MISSED_ADVERTS
        delay = self._delay(block, master, strict, priority)
        dialect = (
            (2, used, ("", None) if strict else (auth_type, password)) if version == 2 else (3,)
        )
        return Election(priority, master, delay, used, adverts, dialect)

    def _delay(self, block: Block, master: bool, strict: bool, priority: int) -> float | None:
        """Take the directives on preemption, and return the delay; None means never."""
        ledger = self._ledger
        mode = block.last("preempt", "nopreempt", values=0)
        never = mode is not None and mode.keyword == "nopreempt"
        if mode and never and (master or priority == OWNER):
            ledger.unsupported(mode, _PREEMPTS_ANYWAY)
            never = False
        elif mode:
            ledger.converted(mode, '"failback"')
        delay, line = block.number("preempt_delay", 0, 1000, whole=False)
        if line and master:
            ledger.unsupported(line, _PREEMPTS_ANYWAY)
        elif line and (never or strict):
            ledger.not_needed(line, "keepalived ignores it with nopreempt or in strict mode")
        elif line:
            ledger.converted(line, '"failback"')
        if never:
            return None
        return 0 if master or strict else delay or 0

    def _read_authentication(self, block: Block) -> tuple[str, int | None]:
        """Take the authentication, and return its type and the hash of its password, if valid."""
        auth_type = ""
        password = None
        for section in block.take("authentication"):
            reason = "flip encrypts its traffic with a new cluster key"
            self._ledger.enter(section.location, section.keyword, Disposition.NOT_NEEDED, reason)
            for one in section.block or ():
                if one.keyword in vocabulary.KEYWORDS:
                    problem = f"{one.keyword} is inside authentication; check the braces"
                    self._ledger.refuse(one.location, problem)
                elif one.block is not None:
                    problem = "authentication contains no blocks; check the braces"
                    self._ledger.refuse(one.location, problem)
                name = one.keyword if one.keyword in ("auth_type", "auth_pass") else "..."
                self._ledger.enter(one.location, name, Disposition.NOT_NEEDED)
                if name == "auth_type":
                    auth_type = one.words[-1]
                elif name == "auth_pass":
                    password = one.password_hash
        is_valid = auth_type in ("PASS", "AH") and password is not None
        return (auth_type, password) if is_valid else ("", None)

    def _source(self, block: Block, link: InstanceLink) -> tuple[str, Directive] | None:
        line = block.last("unicast_src_ip", "mcast_src_ip")
        ip = line and self._ip(line, line.words[1], link)
        return (ip, line) if ip and line else None

    def _peers(self, block: Block, link: InstanceLink) -> dict[str, Directive]:
        peers = {}
        for item in block.items("unicast_peer"):
            if not {*item.words[1::2]} <= {"min_ttl", "max_ttl"}:
                self._ledger.refuse(item.location, "write one peer per line")
            elif ip := self._ip(item, item.keyword, link):
                peers[ip] = item
        if guard := block.last("unicast_fault_no_peer", values=0):
            self._ledger.not_needed(guard, "the instance has peers")
            if not peers:
                problem = "without a unicast_peer, this keeps the instance in FAULT; add the peers"
                self._ledger.refuse(guard.location, problem)
        return peers

    def _ip(self, directive: Directive, word: str, link: InstanceLink) -> str | None:
        """Return the address of a node, unless it is refused or keepalived ignores it."""
        self._ledger.not_needed(directive, "flip uses one address for each node")
        try:
            ip = ip_address(word.partition("/")[0])  # keepalived ignores a prefix length
        except ValueError:
            self._ledger.refuse(directive.location, f"expected an IP address, not {quoted(word)}")
            return None
        if ip.version != link.ip_version:
            advice = f"The instance uses IPv{link.ip_version}, so keepalived ignores this address."
            self._ledger.unsupported(directive, f"{advice} If it is a node's, name it with --node.")
            return None
        return str(ip)

    def _multicast_group(self, block: Block, link: InstanceLink) -> str:
        """Take `mcast_dst_ip`, and return where an instance without peers advertises."""
        if line := block.last("mcast_dst_ip"):
            self._ledger.not_needed(line, "flip does not use multicast")
        default = self._defaults.value(f"vrrp_mcast_group{link.ip_version}")
        group = line.words[1] if line else default or _MULTICAST_GROUPS[link.ip_version]
        return normal(group) or group

    def _claim_router(self, instance: Directive, link: InstanceLink, group: str) -> None:
        """Report a multicast instance whose advertisements look like those of an earlier one."""
        first = self._routers.setdefault((link.interface, link.router, group), instance)
        if first is not instance:
            self._ledger.action(
                "confirm the file",
                "keepalived does not start with two instances that have the same virtual_router_id"
                " on one interface, so it may be running a different file. flip serves both.",
                first,
                instance,
            )

    def _announce(self, block: Block) -> dict[str, int]:
        delay, delay_line = self._inherited(block, "garp_master_delay", 0, 86400)
        refresh, refresh_line = self._inherited(block, "garp_master_refresh", 0, 86400)
        for line in filter(None, (delay_line, refresh_line)):
            self._ledger.converted(line, '"announce"')
        announce = {}
        if delay is not None:
            announce = {"interval": int(delay * 1000)} if delay else {"count": 1}
        if refresh:
            announce["repeat"] = int(refresh * 1000)
        return announce

    def _commands(self, block: Block) -> dict[str, Command]:
        commands = {}
        for keyword in notify.DIRECTIVES:
            line = block.last(keyword, first=True)
            user = self._defaults.script_user
            if line and (command := trackers.read_command(self._ledger, line, user)):
                if not self._runs(command, line):
                    continue
                commands[keyword] = command
        return commands
