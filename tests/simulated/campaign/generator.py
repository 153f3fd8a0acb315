"""The random schedule generator: a seed determines a cluster and its faults.

Faults are texts of the form ``KIND TARGET@BEGIN-END``; `flip.simulation.faults` defines them. Each
million seeds has its own kind of schedule (see `generate`). A seed must keep its schedule, so the
order of the random draws must not change; later additions use a separate `random.Random`.

Every cluster has the servers n0, n1 and so on, and a system named "s". Its *holders* are the
servers that list it. Settings are in milliseconds, and faults in seconds. A literal probability,
weight or range only tunes how often a case occurs.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import Any

from flip.config.sections.points import id_of
from flip.simulation.faults import Fault, Span
from flip.simulation.scaling import configured
from flip.simulation.schedules.schedule import Schedule
from tests.simulated.campaign.alerts import with_alerts
from tests.simulated.campaign.changing import changing, tolerable, with_changes
from tests.simulated.campaign.claim_races import claim_race
from tests.simulated.campaign.clouds import CLOUD_CHANGES, SECOND, cloud_cluster, cloud_faults
from tests.simulated.campaign.clusters import (
    INTERFACE,
    PROBED,
    SMALL,
    UPLINK,
    add_checks,
    cluster,
    crowded,
    share_lease,
)
from tests.simulated.campaign.fenced_changes import with_fenced_changes
from tests.simulated.campaign.hold_changes import with_hold_changes
from tests.simulated.campaign.lease_faults import (
    alone,
    blackout,
    orphaned,
    siege,
    slow_guards,
    stuck,
)
from tests.simulated.campaign.lost_quorum import with_lost_quorum
from tests.simulated.campaign.maintenance import MaintenancePlan, service_cluster
from tests.simulated.campaign.outdated import with_outdated_nodes
from tests.simulated.campaign.overloads import with_overload
from tests.simulated.campaign.roles import role_faults, with_roles
from tests.simulated.campaign.services import add_service, fence_faults, kill_faults, service_faults
from tests.simulated.campaign.silence import SilentService, add_silent_role
from tests.simulated.campaign.two_networks import with_two_networks

SHORTEST = 3.0  # minimum seconds during which faults occur
LONGEST = 7.0  # maximum seconds during which faults occur
FEWEST = 2  # minimum number of faults
MOST = 9  # maximum number of faults
NEAR = 0.4  # seconds; faults that nearly coincide expose more bugs
ORPHANS = 0.3  # share of kernel lease schedules: an owner fails and its lease expires
STOPS = 0.04  # share of non-exclusive schedules: `down` fails during a graceful shutdown
ISOLATIONS = 0.15  # share of `on_isolation` schedules: one node is isolated for a long time
BLACKOUTS = 0.06  # share of non-siege schedules: a power failure, with one node slow to return
CLAIM_RACES = 0.15  # share of non-exclusive schedules: a claim race
SLOW_GUARDS = 0.3  # share of schedules with guards: some guards are starved of CPU
CROWDS = 0.05  # share of address schedules: hundreds of addresses
SIEGES = 0.4  # share of exclusive schedules: a siege, which targets the lease protocol
HOLDS = 0.3  # share of exclusive schedules: `on_isolation` is "hold"
DEMOTIONS = 0.5  # share of schedules with penalties: one node stays demoted after the other faults
UNDISTURBED = 0.4  # share of schedules with planned work: nothing fails
DEMOTED = 15.0  # seconds; longer than the cluster may take to move its data points

# The first seed of each kind of schedule; the basic kind begins at 0.
_SEEDS_PER_KIND = 1_000_000
CHANGING = 1_000_000  # configuration changes
CONSENSUS = 2_000_000  # changes that go through consensus
RESTARTS = 3_000_000  # graceful restarts
PENALTIES = 4_000_000  # several checks and penalties
SERVICES = 5_000_000  # units, roles, pauses and watchdogs
SILENCE = 6_000_000  # primaries that are silent or slow to boot
HUNG_DISKS = 7_000_000  # disks that hang
OUTDATED = 8_000_000  # nodes that stay on an older configuration
FENCED_CHANGES = 9_000_000  # changes and faults while a change stops a fenced resource
HOLD_CHANGES = 10_000_000  # changes and removals while an owner with `hold` is cut off
PLANNED_WORK = 11_000_000  # `flip disable`, shutdowns and `vip_first`, with changes and removals
ALERTS = 12_000_000  # `alert`, with lasting faults, relapses and faults of deliveries
CLOUDS = 13_000_000  # `cloud`, with faults of its API and foreign assignments
OVERLOADS = 14_000_000  # services that fail under their owner's load
TWO_NETWORKS = 15_000_000  # separate LANs for gossip and the VIPs, with dead ports


def generate(seed: int, servers: int | None = None) -> Schedule:
    """Return the schedule for a seed; odd seeds have an exclusive system.

    From seed `CHANGING` on, the configuration also changes: by node-by-node file rollout, or from
    seed `CONSENSUS` on by consensus. From seed `RESTARTS` on, nodes also restart gracefully, and
    only a quarter of the schedules have changes. From seed `PENALTIES` on, the system has several
    checks. From seed `SERVICES` on, it has a service instead, and from seed `SILENCE` on a primary.
    From seed `HUNG_DISKS` on, disks hang in a schedule of any earlier kind. From seed `OUTDATED`
    on, nodes stay on an older configuration for minutes. From seed `FENCED_CHANGES` on, a change
    slowly stops a fenced resource, and from seed `HOLD_CHANGES` on, changes meet an owner that is
    cut off and keeps its lease. From seed `PLANNED_WORK` on, a service is disabled and its cluster
    is shut down. From seed `ALERTS` on, the cluster sends alerts about faults that last. From seed
    `CLOUDS` on, a cloud routes its VIPs. From seed `OVERLOADS` on, a service fails under its load.
    From seed `TWO_NETWORKS` on, gossip and the VIPs have LANs that fail separately.

    :param servers: the cluster size; by default, two to five at random.
    """
    generators: dict[int, Callable[[int, int | None], Schedule]] = {
        TWO_NETWORKS: lambda seed, servers: _with_hold(with_two_networks(seed, servers)),
        OVERLOADS: with_overload,
        CLOUDS: lambda seed, servers: _with_hold(_with_cloud(seed, servers)),
        ALERTS: with_alerts,
        PLANNED_WORK: _with_planned_work,
        HOLD_CHANGES: with_hold_changes,
        FENCED_CHANGES: with_fenced_changes,
    }
    for first_seed, generator in generators.items():
        if seed >= first_seed:
            return generator(seed, servers)
    if seed >= OUTDATED:
        return _with_hold(with_outdated_nodes(seed, servers))
    if seed >= HUNG_DISKS:
        return _with_hung_disks(seed, servers)
    if seed >= SILENCE:
        return with_lost_quorum(_with_hold(_with_silence(seed, servers)))
    if seed >= SERVICES:
        return with_lost_quorum(_with_hold(_with_service(seed, servers)))
    return _with_hold(_extended_basic_schedule(seed, servers))


def _with_hold(schedule: Schedule) -> Schedule:
    """Sometimes make the exclusive systems of all files hold on isolation, in place."""
    if random.Random(f"{schedule.seed} hold").random() < HOLDS:
        for file in (schedule.config, *schedule.files.values()):
            for system in file["cluster"]["system"].values():
                if system.get("exclusive"):
                    system.setdefault("on_isolation", "hold")
    return schedule


def _extended_basic_schedule(seed: int, servers: int | None) -> Schedule:
    """Return the basic schedule with the additions that a seed below `SERVICES` calls for."""
    schedule = _with_guard_faults(seed, servers)
    settings = schedule.config["cluster"]["system"]["s"]
    if "provider" in settings:
        share_lease(random.Random(f"{seed} anchors"), settings)
    if "provider" in settings and random.Random(f"{seed} crowd").random() < CROWDS:
        schedule = replace(schedule, config=crowded(schedule.config))
    if seed >= PENALTIES:
        schedule = _with_penalties(random.Random(f"{seed} penalties"), schedule)
    if seed >= RESTARTS:
        schedule = _with_restarts(random.Random(f"{seed} restarts"), schedule)
    in_changing_quarter = seed % 8 <= 1  # one ordinary and one exclusive schedule in eight
    if seed < CHANGING or (seed >= RESTARTS and not in_changing_quarter):
        return schedule
    changed = changing(random.Random(f"{seed} changes"), schedule, consensus=seed >= CONSENSUS)
    return replace(changed, faults=tuple(sorted(changed.faults, key=_begin)))


def _with_service(seed: int, servers: int | None) -> Schedule:
    """Return a schedule with a service, and perhaps a fence, a role check or changes."""
    rng = random.Random(seed)
    exclusive = bool(seed % 2)
    addresses = rng.random() < 0.6
    config = cluster(rng, exclusive=exclusive, servers=servers, addresses=addresses, sizes=SMALL)
    add_service(rng, config)
    duration = round(rng.uniform(SHORTEST, LONGEST), 1)
    draw = _Draw(rng, config, duration, _kinds(config))
    faults = [draw.fault() for _ in range(rng.randint(1, 4))]
    if exclusive and rng.random() < SIEGES:
        faults += draw.siege()
    if "fence" in config["cluster"]["system"]["s"]:
        faults += fence_faults(rng, config, duration)
    faults += service_faults(rng, config, duration, map(_begin, faults))
    commands = {draw.upgrade: 0.25, draw.pause: 0.3, draw.move: 0.1}
    faults += [command() for command, share in commands.items() if rng.random() < share]
    settings = config["cluster"]["system"]["s"]
    if exclusive and "units" in settings and "fence" not in settings:
        faults += kill_faults(random.Random(f"{seed} kills"), config, duration)
    schedule = Schedule(config, seed, duration, tuple(faults))
    if rng.random() < 0.4:
        schedule = with_roles(rng, schedule)
    if rng.random() < 0.15:
        schedule = changing(rng, schedule, consensus=True, services=True)
    if exclusive and rng.random() < 0.8:  # let the first leases be granted
        schedule = _delayed(schedule, config["cluster"]["system"]["s"]["lease"] / 1000)
    return replace(schedule, faults=tuple(sorted(schedule.faults, key=_begin)))


def _with_planned_work(seed: int, servers: int | None) -> Schedule:
    """Return a schedule with planned work on a service, and mostly with faults close to it."""
    rng = random.Random(seed)
    config = service_cluster(rng, seed, servers)
    plan = MaintenancePlan(rng, config)
    duration = plan.duration
    draw = _Draw(rng, config, duration, _kinds(config), plan.moments)
    commands = {draw.upgrade: 0.15, draw.pause: 0.1, draw.move: 0.1, draw.drain: 0.1}
    faults = plan.faults + [
        command() for command, share in commands.items() if rng.random() < share
    ]
    if rng.random() >= UNDISTURBED:
        faults += [draw.fault() for _ in range(rng.randint(1, 3))]
        if rng.random() < 0.4:
            faults.append(draw.isolate())
        if rng.random() < 0.4:
            faults += service_faults(rng, config, duration, plan.moments)
    fitting = tolerable(faults, (config, *plan.files.values()))
    return Schedule(config, seed, duration, tuple(sorted(fitting, key=_begin)), files=plan.files)


def _with_cloud(seed: int, servers: int | None) -> Schedule:
    """Return a schedule with faults of a cloud, around other faults, commands and changes."""
    rng = random.Random(seed)
    config = cloud_cluster(rng, servers, exclusive=seed % 4 == 1)
    system = config["cluster"]["system"]["s"]
    duration = round(rng.uniform(20, 40) + 1.5 * system["cloud"]["interval"] / 1000, 1)
    moments = [rng.uniform(8, duration - 5) for _ in range(2)]
    kinds = _kinds(config)
    del kinds[_Draw.conflict]  # a cloud's network answers for any address
    draw = _Draw(rng, config, duration, kinds, moments)
    faults = [draw.fault() for _ in range(rng.randint(0, 3))]
    commands = {draw.upgrade: 0.3, draw.move: 0.1, draw.drain: 0.3, draw.disable: 0.05}
    commands |= {draw.long_absence: 0.5, draw.long_partition: 0.3}
    faults += [command() for command, share in commands.items() if rng.random() < share]
    faults += cloud_faults(rng, config, duration, [*moments, *map(_begin, faults)])
    if SECOND in config["cluster"]["system"]:  # which is ordinary, even beside an exclusive one
        faults = [*tolerable(faults, [config])]
    schedule = Schedule(config, seed, duration, tuple(faults))
    if configured(config).systems["s"].role_check:
        holders = configured(config).servers_of("s")
        faults = [fault for fault in faults if not fault.startswith("disable")]
        schedule = replace(schedule, faults=(*faults, *role_faults(rng, holders, "s", duration)))
    elif rng.random() < 0.25:
        schedule = with_changes(rng, schedule, CLOUD_CHANGES, moments)
    return replace(schedule, faults=tuple(sorted(schedule.faults, key=_begin)))


def _with_silence(seed: int, servers: int | None) -> Schedule:
    """Return a schedule whose primary is silent or slow to boot, among unrelated faults."""
    rng = random.Random(seed)
    config = cluster(rng, exclusive=bool(seed % 2), servers=servers, sizes=SMALL)
    add_silent_role(rng, config["cluster"]["system"]["s"])
    settings = configured(config)
    system = settings.systems["s"]
    service = SilentService(rng, settings.servers_of("s"), system.lease if system.exclusive else 0)
    for _ in range(rng.randint(1, 2)):
        service.add_episode()
    duration = round(service.now, 1)
    draw = _Draw(rng, config, duration, _kinds(config))
    faults = service.faults + [draw.fault() for _ in range(rng.randint(0, 2))]
    commands = {draw.upgrade: 0.25, draw.pause: 0.1, draw.move: 0.1}
    faults += [command() for command, share in commands.items() if rng.random() < share]
    return Schedule(config, seed, duration, tuple(sorted(faults, key=_begin)))


def _with_hung_disks(seed: int, servers: int | None) -> Schedule:
    """Return a schedule in which disks hang, briefly or for long, from just before other faults."""
    rng = random.Random(seed)
    # Reuse the schedule at the same position in an earlier million; 0 is the basic kind.
    first_seed = rng.choice((0, 0, CONSENSUS, RESTARTS, SERVICES, SILENCE))
    schedule = generate(first_seed + seed % _SEEDS_PER_KIND, servers)
    ids = list(schedule.config["servers"])
    faults = list(schedule.faults)
    duration = schedule.duration
    for _ in range(rng.randint(1, 3)):
        hosts = rng.sample(ids, rng.randint(1, len(ids)))
        begin = max(0.0, _begin(rng.choice(schedule.faults)) - rng.uniform(0, NEAR))
        end = round(begin + rng.uniform(0.1, rng.choice((1, 6, 20))), 3)
        faults.append(f"hang-disk {','.join(hosts)}@{begin:.3f}-{end}")
        duration = max(duration, end)
    return replace(schedule, seed=seed, duration=duration, faults=tuple(sorted(faults, key=_begin)))


def _delayed(schedule: Schedule, seconds: float) -> Schedule:
    """Return the schedule with all its faults `seconds` later."""

    def later(fault: Fault) -> str:
        begin = fault.span.begin
        end = fault.span.end
        if end:
            end = round(end + seconds, 3)
        span = Span(round(begin + seconds, 3), end)
        return str(replace(fault, span=span))

    duration = round(schedule.duration + seconds, 3)
    return replace(schedule, duration=duration, faults=tuple(map(later, schedule.parsed)))


def _with_penalties(rng: random.Random, schedule: Schedule) -> Schedule:
    """Give the system several checks, and add faults of single ones."""
    add_checks(rng, schedule.config["cluster"]["system"]["s"])
    kinds: Kinds = {_Draw.named_check: 3, _Draw.uplink: 1}
    draw = _Draw(rng, dict(schedule.config), schedule.duration, kinds)
    faults = (*schedule.faults, *(draw.fault() for _ in range(rng.randint(2, 6))))
    duration = schedule.duration
    if rng.random() < DEMOTIONS:
        duration += DEMOTED
        faults += (f"fail-check n1/s/minor@{schedule.duration}-{duration}",)
    return replace(schedule, duration=duration, faults=tuple(sorted(faults, key=_begin)))


def _with_restarts(rng: random.Random, schedule: Schedule) -> Schedule:
    """Add graceful restarts, some of them slower than the grace period."""
    duration = schedule.duration + rng.choice((0.0, 4.0, 14.0))
    draw = _Draw(rng, dict(schedule.config), duration, {_Draw.upgrade: 1})
    faults = (*schedule.faults, *(draw.fault() for _ in range(rng.randint(1, 3))))
    return replace(schedule, duration=duration, faults=tuple(sorted(faults, key=_begin)))


def _with_guard_faults(seed: int, servers: int | None) -> Schedule:
    """Return the basic schedule; if it has guards, sometimes starve them of CPU."""
    schedule = _basic_schedule(seed, servers)
    settings = schedule.config["cluster"]["system"]["s"]
    # Use a separate generator, so that these faults do not affect the choice of the others.
    rng = random.Random(f"{seed} guards")
    if not settings.get("exclusive") or "provider" in settings or rng.random() >= SLOW_GUARDS:
        return schedule
    slow = slow_guards(rng, schedule.config, schedule.duration)
    return replace(schedule, faults=tuple(sorted((*schedule.faults, *slow), key=_begin)))


def _basic_schedule(seed: int, servers: int | None) -> Schedule:
    """Return random faults; sometimes a targeted scenario replaces most or all of them."""
    rng = random.Random(seed)
    exclusive = bool(seed % 2)
    config = cluster(rng, exclusive=exclusive, servers=servers)
    settings = config["cluster"]["system"]["s"]
    if exclusive and rng.random() < SIEGES:
        return _siege_schedule(rng, config, seed)
    duration = round(rng.uniform(SHORTEST, LONGEST), 1)
    draw = _Draw(rng, config, duration, _kinds(config))
    faults = [draw.fault() for _ in range(rng.randint(FEWEST, MOST))]
    # A scenario keeps only the first few faults so far; a claim race keeps none.
    lease = settings.get("config", {}).get("kernel_lease")
    if lease is not None and rng.random() < ORPHANS:
        end, orphaning = orphaned(rng, config, lease / 1000)
        duration = max(duration, end)
        faults = [*faults[:3], orphaning]
    if not exclusive and rng.random() < STOPS and _Draw.fail_hook in _kinds(config):
        end, stopping = stuck(rng, config)
        duration = max(duration, end)
        faults = [*faults[:2], *stopping]
    if settings.get("on_isolation") == "release" and rng.random() < ISOLATIONS:
        end, cut = alone(rng, config)
        duration = max(duration, end)
        faults = [*faults[:2], cut]
    if exclusive:
        faults += draw.siege()
    if rng.random() < BLACKOUTS:
        end, outage = blackout(rng, config)
        duration = max(duration, end)
        faults = [*faults[:2], *outage]
    if not exclusive and rng.random() < CLAIM_RACES:
        duration, faults = claim_race(rng, config)
    return Schedule(config, seed, duration, tuple(sorted(faults, key=_begin)))


def _siege_schedule(rng: random.Random, config: dict[str, Any], seed: int) -> Schedule:
    """Return a siege (see `tests.simulated.campaign.lease_faults`) with up to two other faults."""
    duration, faults = siege(rng, config)
    draw = _Draw(rng, config, duration, _kinds(config))
    faults += [draw.fault() for _ in range(rng.choice((0, 0, 1, 2)))]
    return Schedule(config, seed, duration, tuple(sorted(faults, key=_begin)))


def _begin(fault: str) -> float:
    """Return a fault's start time; its span follows the last ``@`` or space."""
    return Span.parse(fault.replace("@", " ").rpartition(" ")[2]).begin


class _Draw:
    """A source of random faults that are valid for one cluster.

    Most public methods return one fault of the kind that they are named after. `fault` chooses
    among them by the weights in `kinds`.

    :param moments: the times near which half of the faults begin; by default, two at random.
    """

    def __init__(
        self,
        rng: random.Random,
        config: dict[str, Any],
        duration: float,
        kinds: Kinds,
        moments: Sequence[float] = (),
    ) -> None:
        self._rng = rng
        self._kinds = [kind for kind, weight in kinds.items() for _ in range(weight)]
        self._duration = duration
        self._ids: list[str] = list(config["servers"])
        self._data = [id_of(point) for point in config["cluster"]["system"]["s"]["data"]]
        self._holders: list[str] = [
            id for id, server in config["servers"].items() if "systems" in server
        ]
        self._moments = moments or [rng.uniform(0, duration) for _ in range(2)]

    def fault(self) -> str:
        """Return one random fault in text form."""
        kind = self._rng.choice(self._kinds)
        return kind(self)

    def siege(self) -> list[str]:
        """Return faults that stress the end of a lease.

        These are a rival that always claims everything, a partition between it and another node, a
        voter restart, and `down` hooks and clock drift at their allowed limits. They are added to
        other faults, whereas the function `siege` builds a whole schedule.
        """
        rng = self._rng
        whole = f"0.5-{self._duration}"
        faults = []
        if rng.random() < 0.6:
            owner, rival = rng.sample(self._holders, 2)
            faults.append(f"mistrust {rival}@{self._at()}-{self._duration}")
            if rng.random() < 0.7:
                kind = rng.choice(("cut", "cut-one-way"))
                faults.append(f"{kind} {owner}/{rival}@{self._at()}-{self._duration}")
            if rng.random() < 0.7:
                voter = rng.choice([id for id in self._ids if id != rival])
                kind = rng.choice(("restart", "restart-empty"))
                faults.append(f"{kind} {voter}@{self._at()}")
        if rng.random() < 0.3 and _Draw.slow_down in self._kinds:
            faults.append(f"slow-hook {','.join(self._holders)}/down@{whole}")
        if rng.random() < 0.3:
            slow = rng.sample(self._ids, len(self._ids) // 2)
            fast = [id for id in self._ids if id not in slow]
            faults += [f"drift {','.join(slow)}:-5%@{whole}", f"drift {','.join(fast)}:+5%@{whole}"]
        return faults

    def _at(self) -> float:
        """Return a random time, which half of the time is near one of the common moments."""
        if self._rng.random() < 0.5:
            at = self._rng.choice(self._moments) + self._rng.uniform(-NEAR, NEAR)
        else:
            at = self._rng.uniform(0, self._duration)
        return round(min(max(at, 0.001), self._duration - 0.001), 3)

    def _span(self) -> str:
        """Return a random time span, with a length from a wide range."""
        begin = self._at()
        lasting = self._rng.choice((0.1, 0.5, 2.0, 6.0)) * self._rng.uniform(0.5, 1.5)
        end = round(min(begin + lasting, self._duration), 3)
        return f"{begin}-{end}" if end > begin else f"{begin}-{self._duration}"

    def _node(self) -> str:
        return self._rng.choice(self._ids)

    def _some_nodes(self) -> str:
        if self._rng.random() < 0.8:
            return self._node()
        return ",".join(self._rng.sample(self._ids, self._rng.randint(1, len(self._ids))))

    def kill(self) -> str:
        return f"kill {self._some_nodes()}@{self._span()}"

    def reboot(self) -> str:
        return f"reboot {self._node()}@{self._span()}"

    def restart(self) -> str:
        return f"restart {self._some_nodes()}@{self._at()}"

    def restart_empty(self) -> str:
        return f"restart-empty {self._node()}@{self._at()}"

    def leave(self) -> str:
        return f"leave {self._node()}@{self._span()}"

    def upgrade(self) -> str:
        begin = self._at()
        end = round(self._rng.uniform(begin + 0.001, self._duration), 3)
        return f"upgrade {self._some_nodes()}@{begin}" + self._rng.choice(("", f"-{end}"))

    def freeze(self) -> str:
        return f"freeze {self._some_nodes()}@{self._span()}"

    def cut(self) -> str:
        ids = self._rng.sample(self._ids, len(self._ids))
        sides = self._rng.choice((1, 2, 2, len(ids)))
        if sides == 1:  # these nodes are cut off from all the others
            groups = [ids[: self._rng.randint(1, len(ids) - 1)]]
        else:
            groups = [ids[number::sides] for number in range(sides)]
        return f"cut {'/'.join(map(','.join, groups))}@{self._span()}"

    def isolate(self) -> str:
        """Return a partition that is long enough for a holder to notice its isolation."""
        begin = self._at()
        end = round(min(begin + self._rng.uniform(3, 9), self._duration), 3)
        return f"cut {self._holder()}@{begin}-{end}"

    def _long_span(self) -> str:
        begin = self._at()
        return f"{begin}-{round(min(begin + self._rng.uniform(5, 45), self._duration), 3)}"

    def long_absence(self) -> str:
        """Return the loss of a holder, mostly of the first, for long enough to fail over."""
        kind = self._rng.choice(("reboot", "kill", "leave", "poweroff", "freeze", "drain"))
        return f"{kind} {self._rng.choice((self._holders[0], self._holder()))}@{self._long_span()}"

    def long_partition(self) -> str:
        return f"cut {self._rng.choice((self._holders[0], self._holder()))}@{self._long_span()}"

    def disable(self) -> str:
        return f"disable s@{self._span()}"

    def cut_link(self) -> str:
        kind = self._rng.choice(("cut", "cut-one-way", "cut-one-way"))
        return f"{kind} {'/'.join(self._rng.sample(self._ids, 2))}@{self._span()}"

    def cut_one_way(self) -> str:
        return f"cut-one-way {self._node()}@{self._span()}"

    def loss(self) -> str:
        return f"loss {self._rng.choice((10, 30, 60))}%@{self._span()}"

    def duplicate(self) -> str:
        return f"duplicate 30%@{self._span()}"

    def reorder(self) -> str:
        return f"reorder 30%@{self._span()}"

    def latency(self) -> str:
        return f"latency 1-{self._rng.choice((30, 300, 3000, 8000))}ms@{self._span()}"

    def block_tcp(self) -> str:
        return f"block-tcp {self._span()}"

    def fail_hook(self) -> str:
        return self._hook(self._rng.choice(("fail-hook", "hang-hook")), ("alive", "down"))

    def fail_alive(self) -> str:
        # The exclusivity guarantee assumes that `down` succeeds.
        return self._hook(self._rng.choice(("fail-hook", "hang-hook")), ("alive",))

    def slow_hook(self) -> str:
        return self._hook("slow-hook", ("alive", "down"))

    def _hook(self, kind: str, events: tuple[str, ...]) -> str:
        event = self._rng.choice(events)
        datum = self._rng.choice((f"/{self._rng.choice(self._data)}", ""))
        return f"{kind} {self._rng.choice(self._holders)}/{event}{datum}@{self._span()}"

    def slow(self) -> str:
        return f"slow {self._node()}:{self._rng.choice((2, 10))}ms@{self._span()}"

    def slow_disk(self) -> str:
        return f"slow-disk {self._some_nodes()}:{self._rng.choice((5, 100, 1000))}ms@{self._span()}"

    def drift(self) -> str:
        return f"drift {self._node()}:{self._rng.choice(('+5', '-5'))}%@{self._span()}"

    def step(self) -> str:
        seconds = self._rng.choice(("-3600", "-2", "+2", "+3600"))
        return f"step {self._node()}:{seconds}s@{self._at()}"

    def mistrust(self) -> str:
        return f"mistrust {self._rng.choice(self._holders)}@{self._span()}"

    def slow_down(self) -> str:
        """Return a slow `down` hook."""
        return self._hook("slow-hook", ("down",))

    def _holder(self) -> str:
        return self._rng.choice(self._holders)

    def _holder_or_all(self) -> str:
        return ",".join(self._holders) if self._rng.random() < 0.2 else self._holder()

    def link(self) -> str:
        return f"link {self._holder_or_all()}@{self._span()}"

    def unplug(self) -> str:
        return f"unplug {self._holder_or_all()}/{INTERFACE}@{self._span()}"

    def vanish(self) -> str:
        datum = self._rng.choice((f"/{self._rng.choice(self._data)}", ""))
        return f"vanish {self._holder()}{datum}@{self._at()}"

    def overrun(self) -> str:
        return f"overrun {self._holder()}@{self._span()}"

    def conflict(self) -> str:
        return f"conflict {self._rng.choice(self._data)}@{self._span()}"

    def refuse(self) -> str:
        """Return a fault in which the kernel rejects changes of an address."""
        return self._hook("fail-hook", ("alive", "down"))

    def check(self, target: str = "s") -> str:
        kind = self._rng.choice(("fail-check", "fail-check", "hang-check", "flap-check"))
        span = self._span() if self._rng.random() < 0.5 else f"{self._at()}-{self._duration}"
        return f"{kind} {self._holder_or_all()}/{target}@{span}"

    def named_check(self) -> str:
        return self.check(f"s/{self._rng.choice(PROBED)}")

    def uplink(self) -> str:
        return f"link {self._holder_or_all()}/{UPLINK}@{self._span()}"

    def drain(self) -> str:
        return f"drain {self._holder()}/s@{self._span()}"

    def pause(self) -> str:
        span = self._span() if self._rng.random() < 0.5 else f"{self._at()}-{self._duration}"
        return f"pause {self._holder_or_all()}@{span}"

    def move(self) -> str:
        return f"move {self._rng.choice(('s', *self._data))}/{self._holder()}@{self._at()}"

    def no_witness(self) -> str:
        return f"no-witness {self._some_nodes()}@{self._span()}"

    def kill_guard(self) -> str:
        return f"kill-guard {self._node()}@{self._at()}"

    def freeze_guard(self) -> str:
        return f"freeze-guard {self._node()}@{self._span()}"


Kinds = dict[Callable[[_Draw], str], int]  # fault generators and their weights

# The kinds for every cluster; `_kinds` combines these tables. Their order affects the draws.
ANY: Kinds = {
    _Draw.kill: 4,
    _Draw.reboot: 3,
    _Draw.restart: 3,
    _Draw.restart_empty: 2,
    _Draw.leave: 2,
    _Draw.freeze: 4,
    _Draw.cut: 4,
    _Draw.cut_link: 3,
    _Draw.cut_one_way: 2,
    _Draw.loss: 2,
    _Draw.duplicate: 1,
    _Draw.reorder: 1,
    _Draw.latency: 2,
    _Draw.block_tcp: 1,
    _Draw.slow: 1,
    _Draw.drift: 1,
    _Draw.step: 1,
    _Draw.slow_hook: 2,
    _Draw.drain: 2,
}
ADDRESSES: Kinds = {
    _Draw.link: 4,
    _Draw.unplug: 2,
    _Draw.vanish: 4,
    _Draw.overrun: 1,
    _Draw.conflict: 1,
    _Draw.refuse: 3,
}
# The kinds that have no effect on a system without hooks, and little on one of VIPs alone.
BY_HOOKS = {_Draw.slow_hook, _Draw.slow_down, _Draw.fail_hook, _Draw.fail_alive}
OF_GUARD = {_Draw.kill_guard, _Draw.freeze_guard}
WITNESS: Kinds = {_Draw.no_witness: 4}
CHECKS: Kinds = {_Draw.check: 12}
ORDINARY: Kinds = ANY | {_Draw.fail_hook: 9}
EXCLUSIVE: Kinds = ANY | {
    _Draw.fail_alive: 2,
    _Draw.drift: 4,
    _Draw.latency: 5,
    _Draw.cut: 6,
    _Draw.slow_down: 2,
    _Draw.mistrust: 6,
    _Draw.restart_empty: 4,
    _Draw.slow_disk: 4,
    _Draw.kill_guard: 2,
    _Draw.freeze_guard: 2,
}


def _kinds(config: dict[str, Any]) -> Kinds:
    """Return the kinds of fault that apply to a cluster, with their weights."""
    system = config["cluster"]["system"]["s"]
    kinds = EXCLUSIVE if system.get("exclusive") else ORDINARY
    if "alive" not in system:
        useless = BY_HOOKS if "units" in system else BY_HOOKS | OF_GUARD
        kinds = {kind: weight for kind, weight in kinds.items() if kind not in useless}
    if "provider" in system:
        kinds = kinds | ADDRESSES
        if system.get("exclusive") and ("alive" in system or "units" in system):
            del kinds[_Draw.refuse]  # a service is not stopped under a VIP that remains
    if "witness" in config:
        kinds = kinds | WITNESS
    if "check" in system:
        kinds = kinds | CHECKS
    return kinds
