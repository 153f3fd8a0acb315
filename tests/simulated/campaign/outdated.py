"""Schedules in which nodes stay on an older configuration for minutes, among other faults.

Each schedule has one of the `REASONS` for a node to miss a change from `BEGIN` on, and some
`DISTURBANCES` while it is behind. An *edit* is a function that modifies a configuration file;
`tests.simulated.campaign.changing` defines most of them. The tables of reasons, disturbances and
edits are at the end of this module.

The fault `force` commits a file as a revision even if a node cannot receive it, and `rollout`
reloads it node by node without a revision. `unusable` keeps a node from activating a change.
A seed must keep its schedule, so the order of the random draws must not change.
"""

from __future__ import annotations

import random
from collections.abc import Mapping

from flip.cluster.membership.sync import TIME_LIMIT
from flip.config.changes.rules import moved_exclusive
from flip.simulation.faults import read
from flip.simulation.scaling import configured
from flip.simulation.schedules.schedule import Schedule
from tests.simulated.campaign.changing import (
    BY_CONSENSUS,
    CHANGES,
    Edit,
    Settings,
    random_change,
)
from tests.simulated.campaign.clusters import STATE_HOOKS, WITNESS, cluster
from tests.simulated.campaign.services import RENAMED, SERVICE_CHANGES, add_service, main_system

# Servers, arbiters and data points. Only a system that is not exclusive runs on a pair.
SIZES = [*[(3, 1, 2)] * 5, *[(3, 0, 3)] * 4, (4, 1, 3)]
PAIRS = [(2, 0, 2)] * 2
SHORTEST = 120  # minimum seconds for which a node stays behind
LONGEST = 125  # maximum seconds for which a node stays behind
FOUNDED = 3.0  # when the first revision is committed, if that precedes the lag
BEGIN = 12.0  # when a node falls behind; the first leases have been granted by then
SERVICES = 0.2  # share of the clusters with units, or with hooks beside the provider
BLACKOUTS = 0.25  # share of the changes during which all nodes crash
COMMIT = 0.06  # seconds within which an undisturbed change is reviewed, committed and activated
FIRST = "0-first"  # the name of the file with which the cluster starts


def with_outdated_nodes(seed: int, servers: int | None = None) -> Schedule:
    """Return a schedule with one reason for a node to stay behind, and faults in the meantime.

    Only every fourth seed starts with an exclusive system, because renewals are costly to simulate.
    """
    rng = random.Random(seed)
    config = _cluster(rng, exclusive=seed % 4 == 1, servers=servers)
    builder = _ScheduleBuilder(rng, config)
    rng.choice(REASONS)(builder)
    for _ in range(rng.randint(2, 5)):
        builder.disturb()
    faults = sorted(builder.faults, key=lambda fault: read(fault).span.begin)
    return Schedule(config, seed, builder.end, tuple(faults), files=builder.files)


def _cluster(rng: random.Random, *, exclusive: bool, servers: int | None) -> Settings:
    """Return a cluster whose timers are slow, so that minutes are cheap to simulate."""
    sizes = SIZES if exclusive else SIZES + PAIRS
    config = cluster(rng, exclusive=exclusive, servers=servers, sizes=sizes)
    if len(config["servers"]) == 2:
        config["witness"] = {"ping": [WITNESS]}
    if rng.random() < SERVICES:
        add_service(rng, config)
    config["gossip_interval"] = 5000
    system = main_system(config)
    system["check"] = {"tcp": "127.0.0.1:5432", "interval": 5000, "timeout": 500}
    system["check"] |= {"rise": 1, "fall": 1}
    if "check_interval" in system:
        system["check_interval"] = 8000
    if exclusive:
        system["lease"] = 9000
    for setting in STATE_HOOKS:
        system.pop(setting, None)
    if system["type"] == "shard" and rng.random() < 0.3:
        system["type"] = "failover" if exclusive else rng.choice(("failover", "replicate"))
        system["data"] = [_without_preference(point) for point in system["data"]]
    return config


def _without_preference(point: object) -> object:
    return point["id"] if isinstance(point, dict) else point


class _ScheduleBuilder:
    """Collects the files and faults of one schedule.

    :ivar end: when the outdated node can catch up, and all other faults have ended.
    """

    def __init__(self, rng: random.Random, config: Settings) -> None:
        self.faults: list[str] = []
        self.files: dict[str, Settings] = {}
        self.end = BEGIN + rng.randint(SHORTEST, LONGEST)
        self._rng = rng
        self._first = config
        self._latest = config  # the file from which the next change is derived
        self._ids: list[str] = [*config["servers"]]
        self._holders = [id for id in self._ids if "systems" in config["servers"][id]]
        # The node that misses the changes; mostly a holder, which is a server with the system.
        self._behind = rng.choice(self._holders if rng.random() < 0.85 else self._ids)

    def without_tcp(self) -> None:
        """Let a node miss changes behind a firewall."""
        self._cut_off("no-tcp")

    def with_stalling_transfers(self) -> None:
        """Let a node miss changes behind an MTU black hole."""
        self._cut_off("stall-tcp")

    def _cut_off(self, kind: str) -> None:
        """Let a node miss changes because of a TCP fault of this kind."""
        self._commit_first_revision()
        if len(self._ids) == 2:
            # A pair commits only what both nodes have accepted, so TCP fails after the commit.
            self.faults.append(f"unusable {self._behind}@{BEGIN - 1}-{self.end}")
            self.faults.append(f"{kind} {self._behind}@{BEGIN + 2 * COMMIT}-{self.end}")
            self._change("force", BEGIN, EDITS)
            return
        self.faults.append(f"{kind} {self._behind}@{BEGIN - 1}-{self.end}")
        if self._rng.random() < 0.5:
            # The node is present, so each review waits for it until the TCP exchange times out.
            self._force_changes(review=TIME_LIMIT)
        else:
            # The node is absent during the first change, and cannot fetch it on its return.
            absence = self._rng.choice(("leave", "kill", "reboot"))
            self.faults.append(f"{absence} {self._behind}@{BEGIN - 6}-{BEGIN + 3}")
            self._force_changes()

    def with_unusable_revision(self) -> None:
        """Let one node, or all that are not arbiters, fail to activate the changes."""
        self._commit_first_revision()
        has_arbiter = self._holders != self._ids
        behind = self._holders if has_arbiter and self._rng.random() < 0.4 else [self._behind]
        self.faults.append(f"unusable {','.join(behind)}@{BEGIN - 1}-{self.end}")
        self._force_changes()

    def with_unfinished_rollout(self) -> None:
        """Let a node keep its file while the others reload, in a cluster without revisions."""
        self.faults.append(f"unusable {self._behind}@{BEGIN - 1}-{self.end}")
        self._change("rollout", BEGIN, OF_FILES)

    def with_different_file(self) -> None:
        """Install some hosts with a different file; often only the digests order the two."""
        name = self._edit(OF_FILES)
        if self._rng.random() < 0.6:
            self.files[name].pop("config_version", None)
        last = self._ids[-1]  # the arbiter, if there is one
        hosts = self._rng.choice(([last], self._ids[:-1], [self._behind]))
        begin = self._rng.choice((0.001, BEGIN))
        self.faults.append(f"reinstall {','.join(hosts)}/{name}@{begin}-{self.end}")

    def with_empty_state(self) -> None:
        """Let a node lose its revisions, and return with the first file and no way to fetch any."""
        self.files[FIRST] = self._first
        self._change("force", FOUNDED, EDITS)
        kind = self._rng.choice(("no-tcp", "stall-tcp", "unusable"))
        self.faults.append(f"{kind} {self._behind}@{BEGIN - 1}-{self.end}")
        self.faults.append(f"reinstall {self._behind}/{FIRST}@{BEGIN}-{self.end}")

    def _commit_first_revision(self) -> None:
        if self._rng.random() < 0.8:  # otherwise the node misses even the first revision
            self.faults.append(f"force {self._edit(HARMLESS)}@{FOUNDED}")

    def _force_changes(self, review: float = 0.0) -> None:
        """Add a change, and sometimes a later one that leaves the node further behind."""
        self._change("force", BEGIN, EDITS, review)
        if self._rng.random() < 0.3:
            self._change("force", BEGIN + self._rng.randint(1, 60), EDITS, review)

    def _change(
        self, method: str, at: float, edits: Mapping[str, Edit], review: float = 0.0
    ) -> None:
        """Add a change, and sometimes a crash of all nodes in the middle of it.

        :param review: the seconds for which the review waits for a node that does not answer.
        """
        rng = self._rng
        self.faults.append(f"{method} {self._edit(edits)}@{at}")
        if rng.random() < BLACKOUTS:
            crash = at + review + rng.uniform(0.001, rng.choice((COMMIT, COMMIT, 1.0)))
            span = f"{crash:.3f}-{crash + rng.choice((0.1, 2.0)):.3f}"
            self.faults.append(f"{rng.choice(('kill', 'reboot'))} {','.join(self._ids)}@{span}")

    def _edit(self, edits: Mapping[str, Edit]) -> str:
        """Derive a file from the latest one, and return its name.

        The edits `OF_FILES` are applied without a revision. They must therefore not move a resource
        between exclusive data points, because only a revision can fence the old lease.
        """
        uses_revisions = edits is not OF_FILES
        before = configured(self._latest)
        while True:
            change = random_change(self._rng, self._latest, before, edits)
            if change is None:
                continue
            kind, file, after = change
            needs_revision = any(moved_exclusive(before, after))
            if uses_revisions or not needs_revision:
                break
        name = f"{len(self.files) + 1}-{kind}"
        self.files[name] = file
        self._latest = file
        return name

    def disturb(self) -> None:
        """Add a fault that often leaves an outdated node as the only one that can serve."""
        rng = self._rng
        kind = rng.choice(DISTURBANCES)
        others = [id for id in self._holders if id != self._behind]
        if kind in ("fail-check", "drain"):
            hosts = rng.choice((others, [rng.choice(self._holders)]))
        elif kind in ("kill", "reboot") and rng.random() < 0.15:
            hosts = self._ids
        else:
            hosts = [rng.choice(others if rng.random() < 0.6 else self._ids)]
        begin = rng.uniform(BEGIN, self.end - 20)
        lasting = rng.choice((0.3, 5.0, 30.0, 45.0)) * rng.uniform(0.8, 1.2)
        span = f"{begin:.3f}"
        if kind != "upgrade":
            span += f"-{min(begin + lasting, self.end):.3f}"
        self.faults.append(f"{kind} {','.join(hosts)}@{span}")


def _toggle_listing(rng: random.Random, description: Settings) -> None:
    """Add the system to a server's list, or remove it."""
    name = "s" if "s" in description["cluster"]["system"] else RENAMED
    server = rng.choice([*description["servers"].values()])
    listed = {*server.pop("systems", ())} ^ {name}
    if listed:
        server["systems"] = sorted(listed)


def _change_lease(rng: random.Random, description: Settings) -> None:
    system = main_system(description)
    if system.get("exclusive"):
        system["lease"] = rng.choice((6000, 9000, 12000))


def _nudge_timeout(rng: random.Random, description: Settings) -> None:
    """Make a change that is just enough for a new revision."""
    description["ping_timeout"] = description.get("ping_timeout", 1500) - 10


def _and_more(edit: Edit) -> Edit:
    """Also add a data point, because the digest does not cover what `edit` changes."""

    def both(rng: random.Random, description: Settings) -> None:
        edit(rng, description)
        CHANGES["more"](rng, description)

    return both


# The kinds of change that affect the digest, and those that the digest does not cover.
PLACEMENT = ("more", "front", "less", "priority", "type", "exclusive", "system")
UNDIGESTED = {
    name: (CHANGES | SERVICE_CHANGES)[name] for name in ("config", "hooks", "units", "fence")
}
# The edits for clusters that run files without consensus; `EDITS` has those for revisions.
OF_FILES: dict[str, Edit] = {
    **{name: CHANGES[name] for name in PLACEMENT},
    **UNDIGESTED,
    **{f"{name}+more": _and_more(edit) for name, edit in UNDIGESTED.items()},
    "readdress": SERVICE_CHANGES["readdress"],
    "rename": SERVICE_CHANGES["rename"],
    "regroup": BY_CONSENSUS["regroup"],
    "listing": _toggle_listing,
    "lease": _change_lease,
}
EDITS = OF_FILES | {"server": CHANGES["server"]}
HARMLESS: dict[str, Edit] = {"timeout": _nudge_timeout}
# Entries are repeated to weight the choice.
DISTURBANCES = (
    *("kill", "reboot", "leave", "fail-check") * 2,
    *("drain", "drain", "freeze", "cut", "upgrade"),
)
REASONS = (
    *(
        _ScheduleBuilder.without_tcp,
        _ScheduleBuilder.with_unusable_revision,
        _ScheduleBuilder.with_different_file,
    )
    * 2,
    _ScheduleBuilder.with_stalling_transfers,
    _ScheduleBuilder.with_unfinished_rollout,
    _ScheduleBuilder.with_empty_state,
)
