"""Reads one node's configuration into its instances and sync groups, as keepalived runs them.

`read` interprets a parsed file, and accounts for each directive in the ledger. The result has
keepalived's defaults and corrections applied: what keepalived ignores is reported and left out.
`Block.take` removes a directive from its block. In a strict instance, with `strict_mode` or
`vrrp_strict`, keepalived ignores settings that VRRP does not define.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import replace
from itertools import takewhile

from flip.migration.importer import notify
from flip.migration.importer.keepalived import (
    corrections,
    link_delays,
    resources,
    trackers,
    vocabulary,
)
from flip.migration.importer.keepalived.global_defs import GlobalDefs
from flip.migration.importer.keepalived.instances import (
    DEFAULT_PRIORITY,
    MISSED_ADVERTS,
    OWNER,
    Election,
    Group,
    Instance,
    NodeFile,
)
from flip.migration.importer.keepalived.ledger import Block, Ledger, quoted
from flip.migration.importer.keepalived.link_delays import LinkDelay
from flip.migration.importer.keepalived.network import NetworkReader
from flip.migration.importer.keepalived.resources import InstanceLink
from flip.migration.importer.keepalived.routing import RouteReader, VirtualRoute
from flip.migration.importer.keepalived.trackers import Command, Tracker
from flip.migration.importer.model import Disposition
from flip.migration.importer.syntax import Directive, KeepalivedFile

MAX_INSTANCES = 512  # of one node

_DAY = 86400  # seconds
_ON = ("on", "true", "yes")
_OFF = ("off", "false", "no")
_PREEMPTS_ANYWAY = (
    f"keepalived ignores this with state MASTER or priority {OWNER}, so the addresses move back."
    ' To change that, set "failback".'
)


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
    """Fills a `NodeFile` from the top-level blocks of its file."""

    def __init__(self, ledger: Ledger, node: NodeFile, defaults: GlobalDefs, on_node: bool) -> None:
        self._on_node = on_node
        self._ledger = ledger
        self._node = node
        self._routes = RouteReader(ledger)
        # The scripts and processes so far, by the keyword that tracks them and their name.
        self._definitions: dict[tuple[str, str], Tracker] = {}
        self._defaults = defaults
        self._network = NetworkReader(ledger, defaults)

    def read(self, top: Block) -> None:
        groups = []
        for directive in self._named_blocks(top):
            if directive.keyword == "vrrp_sync_group":
                groups.append(self._group(directive))
            elif directive.keyword == "vrrp_instance":
                if len(self._node.instances) == MAX_INSTANCES:
                    self._ledger.refuse(directive.location, f"more than {MAX_INSTANCES} instances")
                    break
                self._node.instances.append(self._instance(directive))
            elif directive.keyword == "vrrp_script":
                if script := trackers.read_script(
                    self._ledger, directive, self._defaults.script_user
                ):
                    self._definitions["track_script", script.name] = script
            elif process := trackers.read_process(self._ledger, directive):
                self._definitions["track_process", process.name] = process
        delays = link_delays.read(self._ledger, top)
        top.finish(vocabulary.TOP)
        # The order matters: the next two steps need the groups, and a script that they drop must
        # not be shared.
        for group in groups:
            self._join(group)
        self._node.instances = [*map(self._without_ignored_weights, self._node.instances)]
        self._node.instances = [*map(self._without_group_trackers, self._node.instances)]
        self._share_delays(delays)
        self._share_stopping_scripts()

    def _share_delays(self, delays: dict[str, LinkDelay]) -> None:
        """Give each instance the link delays of the whole node, as its instances limit them."""
        instances = self._node.instances
        for instance in instances:
            if delay := delays.get(instance.link.interface):
                election = instance.election
                delays[instance.link.interface] = delay.limited(election.interval, election.missed)
        self._node.instances = [replace(instance, delays=delays) for instance in instances]

    def _share_stopping_scripts(self) -> None:
        """Make every instance track the scripts that stop keepalived, which ends them all."""
        instances = self._node.instances
        scripts = [script for instance in instances for script in _stopping_scripts(instance)]
        weighted = {script.name for script in scripts if script.weight}
        shared = {
            script.name: replace(script, weight=0, tolerates_timeout=script.name in weighted)
            for script in scripts
        }
        for at, instance in enumerate(instances):
            tracked = {script.name for script in _stopping_scripts(instance)}
            added = (script for name, script in shared.items() if name not in tracked)
            instances[at] = replace(instance, trackers=(*instance.trackers, *added))

    def _named_blocks(self, top: Block) -> Iterator[Directive]:
        """Take the scripts, processes, groups and instances; yield the well-formed ones."""
        seen: dict[tuple[str, ...], Directive] = {}
        for directive in top.take(
            "vrrp_script", "vrrp_track_process", "vrrp_sync_group", "vrrp_instance"
        ):
            first = seen.setdefault(directive.words[:2], directive)
            # keepalived skips an instance or group that has further words after its name.
            surplus = directive.words[2:] and directive.keyword in (
                "vrrp_instance",
                "vrrp_sync_group",
            )
            has_name = len(directive.words) > 1 and directive.words[1] != ""
            if not has_name or directive.block is None or surplus:
                self._ledger.refuse(
                    directive.location, f"expected {directive.keyword} NAME {{ ... }}"
                )
            elif first is not directive:
                problem = f"{quoted(directive.words[1])} is already defined at {first.location}"
                self._ledger.refuse(directive.location, f"{problem}; rename or remove one")
            else:
                yield directive

    def _inherited(
        self, block: Block, keyword: str, least: int, most: int
    ) -> tuple[float | None, Directive | None]:
        """Take a number for which global_defs has a default."""
        line = block.last(keyword) or self._defaults.line(f"vrrp_{keyword}")
        if line is None:
            return None, None
        return self._ledger.number(line, line.words[1], least, most), line

    def _group(self, directive: Directive) -> Group:
        block = Block(self._ledger, directive.block)
        member_lists = [line for line in block.remaining if line.keyword == "group"]
        for later in member_lists[1:]:
            problem = (
                "keepalived ignores a second group block; merge it with the first or remove it"
            )
            self._ledger.refuse(later.location, problem)
        members = {name: entry for entry in block.items("group") for name in entry.words}
        flag = block.last("sync_group_tracking_weight", "global_tracking", values=0)
        if flag:
            self._ledger.converted(flag, "the weights of the instances count")
        tracked = tuple(self._tracked(block))
        group = Group(
            directive=directive,
            name=directive.words[1],
            members=members,
            trackers=tracked,
            commands=self._commands(block),
            member_weights=bool(flag),
        )
        block.finish(vocabulary.GROUP)
        return group

    def _tracked(self, block: Block) -> Iterator[Tracker]:
        """Take the `track_*` lists, and yield the trackers that keepalived does not disable."""
        for tracker in trackers.read_tracked(self._ledger, block, self._definitions):
            if tracker.command is None or self._runs(tracker.command, tracker.directive):
                yield tracker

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
        """Attach a sync group to each of its instances."""
        instances = self._node.instances
        if any(
            instance.name in group.members and instance.election.priority == OWNER
            for instance in instances
        ):
            # With an owner among the members, any failure that the group tracks means FAULT.
            group = replace(
                group, trackers=tuple(replace(tracker, weight=0) for tracker in group.trackers)
            )
        positions = {instance.name: at for at, instance in enumerate(instances)}
        for name, entry in group.members.items():
            if name not in positions:
                problem = f"there is no instance {quoted(name)}; correct the name or remove it"
                self._ledger.refuse(entry.location, problem)
            elif earlier_group := instances[positions[name]].group:
                self._ledger.disagree(
                    entry, earlier_group.members[name], f"the group of {quoted(name)}"
                )
            else:
                instances[positions[name]] = replace(instances[positions[name]], group=group)
                self._ledger.converted(entry, "moves with the group")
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
            is_ignored = tracker.weight and (is_owner or tracker.command)
            if not is_ignored:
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
        for tracker in instance.trackers:
            if tracker.weight and tracker.check in shared.get(tracker.name, ()):
                self._ledger.not_needed(
                    tracker.directive, "the entry of the sync group replaces it"
                )
                continue
            kept.append(tracker)
            if tracker.command and tracker.name in awaited:
                self._ledger.action(
                    "sync groups that never start",
                    "The sync group tracks this script too, so keepalived waits forever for a"
                    " second result and never adds the group's addresses. flip will add them;"
                    " confirm that they are not in use elsewhere.",
                    tracker.directive,
                )
        return replace(instance, trackers=tuple(kept))

    def _instance(self, directive: Directive) -> Instance:
        ledger = self._ledger
        block = Block(ledger, directive.block)
        interface = block.last("interface")
        strict_line = self._strict_mode(block)
        strict = strict_line is not None
        link = self._network.link(block, directive, interface, strict)
        version = self._version(block, link, strict)
        election = self._election(block, strict, version)
        self._read_accept_mode(block, strict_line, version, election.priority)
        source = self._network.source(block, link)
        peers = self._network.peers(block, link)
        group = self._network.multicast_group(block, link)
        if not peers:
            self._network.claim_router(directive, link, group)
        # Without unicast peers, the nodes must also agree on the multicast group.
        election = replace(election, dialect=(*election.dialect, None if peers else group))
        listed = (
            *self._network.advertised(block, link),
            *block.items("virtual_ipaddress_excluded"),
        )
        addresses = resources.read_addresses(ledger, listed, link)
        routes = {
            setting: self._routes.read(block.items(f"virtual_{setting}"), setting, link)
            for setting in ("routes", "rules")
        }
        tracked = self._instance_trackers(block, link)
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
                ip: replace(address, tracked=False)
                if address.interface == link.interface
                else address
                for ip, address in addresses.items()
            }
        elif interface:
            tracked.append(trackers.link(link.interface, interface))
        tracked += _route_links(routes)
        instance = Instance(
            directive=directive,
            name=directive.words[1],
            link=link,
            election=election,
            source=source,
            peers=peers,
            addresses=addresses,
            routes=routes,
            announce=self._announce(block),
            trackers=tuple(tracked),
            commands=self._commands(block),
        )
        block.finish(vocabulary.INSTANCE)
        return instance

    def _instance_trackers(self, block: Block, link: InstanceLink) -> list[Tracker]:
        """Take what an instance tracks, with real interfaces, and without its own interface."""
        listed = [*self._tracked(block)]
        kept = []
        for tracker in listed:
            if "link" not in tracker.check:
                kept.append(tracker)
            elif link.real(tracker.name) == link.interface:
                reason = "keepalived ignores it for the instance's interface"
                self._ledger.not_needed(tracker.directive, reason)
            else:
                kept.append(replace(tracker, check={"link": link.real(tracker.name)}))
        return kept

    def _version(self, block: Block, link: InstanceLink, strict: bool) -> int:
        """Take the VRRP version of an instance."""
        above = takewhile(lambda line: line.keyword != "version", block.remaining)
        # An IPv6 address above the line has already ruled out version 2.
        decided = strict or corrections.ip_version(above) == 6
        line = block.last("version", first=True)
        if line:
            self._ledger.not_needed(line, "decides only how advert_int is rounded")
        configured = self._known_version(line)
        default = self._known_version(self._defaults.line("vrrp_version"))
        if link.ip_version == 6 and (decided or not configured):
            return 3
        return configured or default or 2

    def _known_version(self, line: Directive | None) -> int | None:
        if line is None:
            return None
        if line.words[1] in ("2", "3"):
            return int(line.words[1])
        self._ledger.unsupported(line, "keepalived ignores a version other than 2 or 3.")
        return None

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
        if line is None:
            cause = strict
        elif line.keyword == "no_accept":
            cause = line
        else:  # strict mode overrides `accept` in VRRP 2
            cause = strict if version == 2 else None
        if cause and priority != OWNER:
            self._ledger.difference(
                "packets to the VIPs",
                "keepalived drops packets addressed to the VIPs unless its priority is 255. With"
                " flip the host accepts them; add a firewall rule if it must not.",
                cause,
            )

    def _election(self, block: Block, strict: bool, version: int) -> Election:
        """Take the directives that decide when an instance becomes master."""
        auth_type, password = self._read_authentication(block)
        uses_ah = version == 2 and auth_type == "AH"
        priority, master = self._priority(block, strict, uses_ah)
        interval = self._interval(block, version)
        missed = self._missed_adverts(block, strict)
        delay = self._delay(block, master, strict, priority)
        dialect: tuple[object, ...] = (version,)
        if version == 2:  # it also compares the interval and the authentication
            authentication = ("", None) if strict else (auth_type, password)
            dialect = (version, interval, authentication)
        return Election(priority, master, delay, interval, missed, dialect)

    def _priority(self, block: Block, strict: bool, uses_ah: bool) -> tuple[int, bool]:
        """Take `state` and `priority`; return the priority, and whether it starts as MASTER.

        :param uses_ah: whether the instance authenticates with an IPsec authentication header.
        """
        ledger = self._ledger
        # Once it is MASTER, keepalived ignores a later BACKUP.
        state = block.last("state", preferred="MASTER")
        master = state is not None and state.words[1] == "MASTER"
        given, line = block.number("priority", 1, OWNER)
        default = OWNER if master else DEFAULT_PRIORITY
        priority = int(given or default)
        if line:
            ledger.converted(line, '"order"')
        if state and master and not line:
            ledger.converted(state, f'"order"; it implies priority {OWNER}')
        elif state:
            ledger.not_needed(state, "the priorities decide")
        if priority == OWNER:
            master = master or strict or state is None
        elif strict or uses_ah:
            master = False
        return priority, master

    def _interval(self, block: Block, version: int) -> float:
        """Take `advert_int`, and return the seconds that keepalived makes of it."""
        given, line = block.number("advert_int", least=0.01, most=255, whole=False)
        used = corrections.advert_interval(given or 1, version)
        if line:
            rounded = f"; VRRP {version} makes it {used:g} s" if used != given else ""
            self._ledger.converted(line, f'"gossip_interval" and "ping_timeout"{rounded}')
        return used

    def _missed_adverts(self, block: Block, strict: bool) -> int:
        """Take `down_timer_adverts`, and return the number that keepalived uses."""
        missed, line = self._inherited(block, "down_timer_adverts", least=1, most=100)
        if line and strict:
            self._ledger.not_needed(line, "keepalived ignores it in strict mode")
        elif line:
            self._ledger.converted(line, '"ping_timeout"')
        return int(missed) if missed and not strict else MISSED_ADVERTS

    def _delay(self, block: Block, master: bool, strict: bool, priority: int) -> float | None:
        """Take the directives on preemption, and return the delay; None means never."""
        ledger = self._ledger
        never = self._never_preempts(block, master, priority)
        delay, line = block.number("preempt_delay", least=0, most=1000, whole=False)
        if line and master:
            ledger.unsupported(line, _PREEMPTS_ANYWAY)
        elif line and (never or strict):
            ledger.not_needed(line, "keepalived ignores it with nopreempt or in strict mode")
        elif line:
            ledger.converted(line, '"failback"')
        if never:
            return None
        if master or strict:
            return 0
        return delay or 0

    def _never_preempts(self, block: Block, master: bool, priority: int) -> bool:
        """Take `preempt` and `nopreempt`, and return whether `nopreempt` is in effect."""
        mode = block.last("preempt", "nopreempt", values=0)
        if mode is None:
            return False
        never = mode.keyword == "nopreempt"
        if never and (master or priority == OWNER):
            self._ledger.unsupported(mode, _PREEMPTS_ANYWAY)
            return False
        self._ledger.converted(mode, '"failback"')
        return never

    def _read_authentication(self, block: Block) -> tuple[str, int | None]:
        """Take the authentication, and return its type and the hash of its password, if valid."""
        auth_type = ""
        password = None
        for section in block.take("authentication"):
            reason = "flip encrypts its traffic with a new cluster key"
            self._ledger.enter(section.location, section.keyword, Disposition.NOT_NEEDED, reason)
            for line in section.block or ():
                if line.keyword in vocabulary.KEYWORDS:
                    problem = f"{line.keyword} is inside authentication; check the braces"
                    self._ledger.refuse(line.location, problem)
                elif line.block is not None:
                    problem = "authentication contains no blocks; check the braces"
                    self._ledger.refuse(line.location, problem)
                name = line.keyword if line.keyword in ("auth_type", "auth_pass") else "..."
                self._ledger.enter(line.location, name, Disposition.NOT_NEEDED)
                if name == "auth_type":
                    auth_type = line.words[-1]
                elif name == "auth_pass":
                    password = line.password_hash
        is_valid = auth_type in ("PASS", "AH") and password is not None
        return (auth_type, password) if is_valid else ("", None)

    def _announce(self, block: Block) -> dict[str, int]:
        """Take the `garp_master_*` directives, and return flip's `announce` setting."""
        delay, delay_line = self._inherited(block, "garp_master_delay", least=0, most=_DAY)
        refresh, refresh_line = self._inherited(block, "garp_master_refresh", least=0, most=_DAY)
        for line in filter(None, (delay_line, refresh_line)):
            self._ledger.converted(line, '"announce"')
        announce = {}
        if delay is not None:
            announce = {"interval": int(delay * 1000)} if delay else {"count": 1}
        if refresh:
            announce["repeat"] = int(refresh * 1000)
        return announce

    def _commands(self, block: Block) -> dict[str, Command]:
        """Take the notify scripts, and return those that keepalived runs, by keyword."""
        commands = {}
        for keyword in notify.DIRECTIVES:
            line = block.last(keyword, first=True)
            user = self._defaults.script_user
            command = trackers.read_command(self._ledger, line, user) if line else None
            if command and self._runs(command, command.directive):
                commands[keyword] = command
        return commands


def _stopping_scripts(instance: Instance) -> list[Tracker]:
    """Return the scripts that an instance or its group tracks, and that stop keepalived."""
    group_trackers = instance.group.trackers if instance.group else ()
    return [tracker for tracker in (*instance.trackers, *group_trackers) if tracker.stops]


def _route_links(routes: Mapping[str, tuple[VirtualRoute, ...]]) -> Iterator[Tracker]:
    """Yield a tracker for each interface that keepalived watches because of a route or rule."""
    for route in routes["routes"]:
        if route.words.get("dev") and "no_track" not in route.directive.words:
            yield trackers.link(str(route.words["dev"]), route.directive)
    for rule in routes["rules"]:
        for device in ("iif", "oif"):
            if (
                rule.words.get(device) not in (None, "lo")
                and "no_track" not in rule.directive.words
            ):
                yield trackers.link(str(rule.words[device]), rule.directive)
