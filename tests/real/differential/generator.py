"""Seeded keepalived configurations for pairs and triples, with the mistakes that real ones have."""

import random
from dataclasses import dataclass, field
from pathlib import Path

GATEWAY = "10.77.0.9"
SCRIPTS = ("check_web", "check_db")
WEIGHTS = (-60, -30, -20, -10, -5, 2, 15, 20, 50)
NOTIFY = ("notify", "notify_master", "notify_backup", "notify_fault", "notify_stop")
# A script fails while its host has the interface NAME-broken, which a test can create.
PROGRAM = '#!/bin/sh\ntest ! -e "/sys/class/net/${0##*_}-broken"\n'


def address(id):
    return f"10.77.0.{'abc'.index(id) + 1}"


@dataclass
class Block:
    """A block of the file. A line is a string, a block, or a dict with a string for some hosts."""

    head: str
    lines: list = field(default_factory=list)
    mistaken: bool = False


@dataclass
class Case:
    """The files of a cluster.

    :ivar files: the file of each host.
    :ivar lines: the top-level block and the text of each line, by path and number.
    :ivar mistaken: the heads of the blocks that have a mistake.
    """

    seed: int | str
    directory: Path
    files: dict[str, Path]
    lines: dict[tuple[str, int], tuple[str, str]]
    mistaken: set[str]
    script_users: bool


def generate(seed, directory, *, live=False):
    """Write the files of a seed.

    :param live: use only timers that a test can wait for, and no process checks, because
        keepalived gets no process events if it is started in a network namespace.
    """
    directory.mkdir(mode=0o755)
    for name in (*SCRIPTS, "notify_all"):
        (directory / name).write_text(PROGRAM)
        (directory / name).chmod(0o755)
    author = _Author(random.Random(f"import {seed} {live}"), directory, live)
    blocks = author.blocks()
    case = Case(seed, directory, {}, {}, set(), not live and author.chance(0.9))
    case.mistaken = {block.head for block in blocks if block.mistaken}
    shared, split = author.chance(0.3), author.chance(0.25)
    for id in author.ids:
        host = None if shared else id
        path = case.files[id] = directory / f"{host or 'all'}.conf"
        lines = [(block.head, text) for block in blocks for text in _render(block, host)]
        if split:
            at = next(n for n, (head, _) in enumerate(lines) if head.startswith("vrrp_instance"))
            _write(case, path.with_suffix(".d") / "instances.conf", lines[at:])
            lines[at:] = [("", f"include {path.stem}.d/*.conf")]
        _write(case, path, lines)
    return case


def write_pair(name, directory, blocks):
    """Write the files of the hosts a and b from given blocks; `name` stands for the seed."""
    case = Case(name, directory, {}, {}, set(), script_users=False)
    for id in "ab":
        case.files[id] = directory / f"{id}.conf"
        lines = [(block.head, text) for block in blocks for text in _render(block, id)]
        _write(case, case.files[id], lines)
    return case


def _write(case, path, lines):
    path.parent.mkdir(exist_ok=True)
    path.write_text("".join(f"{text}\n" for _, text in lines))
    case.lines |= {(str(path), n): (head, text.strip()) for n, (head, text) in enumerate(lines, 1)}


def _render(line, host, indent=""):
    """Yield the text for one host, or with `@ID` lines for all if `host` is None."""
    if isinstance(line, Block):
        yield f"{indent}{line.head} {{"
        for inner in line.lines:
            yield from _render(inner, host, f"{indent}    ")
        yield f"{indent}}}"
    elif isinstance(line, str):
        yield indent + line
    elif host is None:
        yield from (f"@{id} {text}" for id, text in line.items())
    elif host in line:
        yield indent + line[host]


class _Author:
    def __init__(self, rng, directory, live):
        self.rng, self.directory, self.live = rng, directory, live
        self.pick = rng.choice
        self.ids = "abc" if self.chance(0.35) else "ab"
        self.unicast = self.chance(0.3)
        self.defined = {"track_script": [], "track_process": []}

    def chance(self, share):
        return self.rng.random() < share

    def some(self, *options):
        """Return each line with the probability that precedes it."""
        return [line for share, line in options if self.chance(share)]

    def on_one(self, text):
        return {self.pick(self.ids): text}

    def blocks(self):
        scripts = [self.script(name) for name in SCRIPTS[: self.pick((0, 1, 1, 1, 2))]]
        processes = [self.process()] if not self.live and self.chance(0.2) else []
        count = self.pick((1, 1, 2, 2, 3))
        grouped = 2 if count > 1 and self.chance(0.45) else 0
        common = self.election()
        instances = [
            self.instance(n, common if n < grouped else self.election()) for n in range(count)
        ]
        groups = [self.group(grouped)] if grouped else []
        blocks = [self.global_defs(), *scripts, *processes, *groups, *instances]
        for _ in range(self.pick((0, 0, 1, 1, 2))):
            block = self.pick([*blocks, *instances])
            block.lines.insert(self.pick((0, len(block.lines))), self.mistake(block))
            block.mistaken = True
        if scripts and self.chance(0.04):  # defined below its use
            blocks.append(blocks.pop(1))
        if not self.live and self.chance(0.12):
            delays = f"{self.pick(('eth0', 'eth1', 'svc'))} {self.pick(('1', '0.5 4', '5 1'))}"
            blocks.insert(1, Block("interface_up_down_delays", [delays]))
        return blocks

    def global_defs(self):
        lines = self.some(
            (0.4, f"script_user {self.pick(('root', 'root', 'nobody'))}"),
            (0.2, "enable_script_security"),
            (0.15, "vrrp_version 3"),
            (0.1, "vrrp_garp_master_refresh 60"),
            (0.1, "vrrp_garp_master_delay 2"),
            (0.1, "vrrp_skip_check_adv_addr"),
        )
        return Block("global_defs", [{id: f"router_id {id}" for id in self.ids}, *lines])

    def script(self, name):
        self.defined["track_script"].append(name)
        path = self.directory / name
        commands = [path, f'"{path} --quiet"', f"\"{path} 'a b'\""]
        if not self.live:
            commands += (f'"/usr/bin/killall -0 {name}d"', f'"/usr/bin/pidof {name}d"')
        lines = self.some(
            (0.7, f"interval {1 if self.live else self.pick((1, 2, 5))}"),
            (0.3, f"timeout {self.pick((2, 3))}"),
            (0.4, f"rise {self.pick((1, 2))}"),
            (0.4, f"fall {self.pick((1, 2, 3))}"),
            (0.35, self.weight()),
            (0.15, f"user {self.pick(('root', 'nobody', 'nobody daemon'))}"),
            (0.1, "init_fail"),
        )
        return Block(f"vrrp_script {name}", [f"script {self.pick(commands)}", *lines])

    def process(self):
        self.defined["track_process"].append("proxy")
        lines = self.some((0.4, self.weight()), (0.1, "quorum 1"), (0.4, "delay 2"))
        lines += self.some((0.3, "terminate_delay 7.5"), (0.3, "fork_delay 4"))
        return Block("vrrp_track_process proxy", ["process proxyd", *lines])

    def weight(self):
        weight = self.pick(WEIGHTS)
        return f"weight {weight}{' reverse' * (not self.live and self.chance(0.1))}"

    def election(self):
        priorities = self.pick(
            [(150, 100, 50), (110, 100, 90), (101, 100, 99), (200, 190, 180), (254, 250, 10)] * 3
            + [(100, 100, 100), (255, 100, 50), (20, 10, 5)]
        )
        ids = self.rng.sample(self.ids, len(self.ids)) if self.chance(0.3) else self.ids
        lines = [{id: f"priority {one}" for id, one in zip(ids, priorities, strict=False)}]
        masters = self.pick((ids[0], ids[0], ids[0], "", "", "", ids, ids[1]))
        lines += self.some(
            (0.85, {id: f"state {'MASTER' if id in masters else 'BACKUP'}" for id in ids}),
            (0.2, self.pick(("nopreempt", "nopreempt", {ids[0]: "nopreempt"}))),
            (0.12, f"preempt_delay {1 if self.live else self.pick((5, 30, 300))}"),
            (0.6, f"advert_int {1 if self.live else self.pick((1, 1, 1, 1, 1, 2, 0.5))}"),
        )
        return lines

    def tracking(self, share):
        for keyword, names in (*self.defined.items(), ("track_interface", ["svc", "eth1"])):
            chosen = share / 4 if keyword == "track_interface" else share
            entries = [
                f"{name} {self.weight()}" if self.chance(0.2) else name
                for name in names
                if self.chance(chosen)
            ]
            if entries:
                yield Block(keyword, [self.on_one(e) if self.chance(0.05) else e for e in entries])

    def notify(self, share):
        for keyword in NOTIFY:
            if self.chance(share):
                user = self.pick(("", "", "", " root", " nobody"))
                yield f'{keyword} "{self.directory}/notify_all {keyword[7:] or "any"}"{user}'

    def group(self, size):
        lines = [Block("group", [f"VI_{n}" for n in range(size)])]
        lines += self.some((0.15, "sync_group_tracking_weight"))
        return Block("vrrp_sync_group G", [*lines, *self.tracking(0.4), *self.notify(0.1)])

    def instance(self, n, election):
        ipv6, vmac = self.chance(0.15), self.chance(0.12)
        first = 100 + 10 * n
        lines = ["interface eth0", f"virtual_router_id {51 + n}", *election]
        lines += self.some(
            (0.07, "dont_track_primary"),
            (0.4 * (not ipv6), Block("authentication", ["auth_type PASS", "auth_pass s3cret"])),
            (0.08, "garp_master_delay 10"),
            (0.08, "garp_master_refresh 30"),
        )
        if vmac:
            lines += (self.pick(("use_vmac", f"use_vmac vmac{n}")), "vmac_xmit_base")
        if self.unicast and not ipv6:
            lines += self.some((0.8, {id: f"unicast_src_ip {address(id)}" for id in self.ids}))
            peers = [{id: address(to) for id in self.ids if id != to} for to in self.ids]
            lines.append(Block("unicast_peer", peers))
        vips = [self.vip(first + at, ipv6, vmac) for at in range(self.pick((1, 1, 2, 3)))]
        lines.append(Block("virtual_ipaddress", vips))
        if self.chance(0.12):
            excluded = self.vip(first + 5, self.chance(0.5), vmac)
            lines.append(Block("virtual_ipaddress_excluded", [excluded]))
        if self.chance(0.25):
            lines.append(Block("virtual_routes", self.routes(n, ipv6)))
        if self.chance(0.15):
            source = vips[0].split()[0].partition("/")[0]
            rules = (f"from {source} table 10{n}", f"to 10.9{n}.0.0/16 table 10{n} priority 90{n}")
            lines.append(Block("virtual_rules", self.rng.sample(rules, self.pick((1, 2)))))
        return Block(f"vrrp_instance VI_{n}", [*lines, *self.tracking(0.7), *self.notify(0.1)])

    def vip(self, number, ipv6, vmac):
        other = self.chance(0.15)
        net, interface = (78, "eth1") if other else (77, "eth0")
        text = f"fd{net}::{number}" if ipv6 else f"10.{net}.0.{number}"
        text += self.pick(("", "/64" if ipv6 else "/24"))
        if other or (not vmac and self.chance(0.3)):
            text += f" dev {interface}"
        if not ipv6 and not vmac and self.chance(0.2):
            text += f" label {interface}:{number}"
        return text + " no_track" * self.chance(0.15 if other else 0.03)

    def routes(self, n, ipv6):
        routes = [
            f"10.9{n}.1.0/24 via {GATEWAY}",
            f"10.9{n}.2.0/24 via {GATEWAY} dev eth0 metric 50",
            f"default via {GATEWAY} dev eth0 table 10{n}",
            f"10.9{n}.3.0/24 via 10.78.0.9 dev eth1",
            f"10.9{n}.4.0/24 dev eth1 no_track",
            f"blackhole 10.9{n}.5.0/24",
        ]
        if ipv6:
            routes = [f"fd9{n}:1::/64 via fd77::9 dev eth0", f"fd9{n}:2::/64 dev eth1 metric 5"]
        return self.rng.sample(routes, self.pick((1, 2)))

    def mistake(self, block):
        """Return a repeated, misplaced, misspelled or out-of-range line for a block."""
        kind = block.head.split()[0]
        text = self.pick(MISTAKES[kind] + (() if self.live else SLOW_MISTAKES.get(kind, ())))
        if isinstance(text, Block):
            return text
        return self.on_one(text) if kind == "vrrp_instance" and self.chance(0.4) else text


MISTAKES = {
    "global_defs": ("vrrp_strict", "nopreempt", "script_user no_such_user", "vrrp_version 4"),
    "vrrp_script": (
        "weight 300", "weight -254", "weight 0", "weight -20", "rise 0", "fall 0", "fall 2",
        "intervall 5", "interval 0", "timeout 0", "user no_such_user", "priority 10",
    ),
    "vrrp_track_process": ("weight 300", "weight 10", "quorum 2", "interval 2"),
    "vrrp_sync_group": (
        "nopreempt", "priority 120", "global_tracking", Block("track_script", ["undefined"]),
    ),
    "vrrp_instance": (
        "priority 120", "priority 0", "priority 300", "state master", "state MASTER",
        "state BACKUP", "nopreempt", "no_preempt", "preempt", "preempt_delay 2000", "weight -20",
        "preempt_delay 1", "advert_int 0", "interval 2", "smtp_alert", "garp_master_delay 0",
        "interface eth0", "version 3",
        Block("track_script", ["undefined"]),
        Block("track_script", ["check_web weight 300"]),
        Block("track_script", ["check_web weight -20", "check_web"]),
        Block("track_interface", ["eth0"]),
        Block("track_interface", ["eth0 weight -20"]),
        Block("track_interface", ["svc", "svc weight 10"]),
    ),
}  # fmt: skip
SLOW_MISTAKES = {
    "vrrp_script": ("interval 0.5", "interval 10"),
    "vrrp_instance": ("advert_int 3", "advert_int 1.5", "advert_int 300", "down_timer_adverts 5"),
}
