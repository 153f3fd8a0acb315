"""Targeted schedules for lease expiry and other cases that random faults rarely reach.

A siege has an owner, a rival that considers all its peers dead and requests grants continuously,
and a moment from which the owner stops renewing its lease, or its grants and releases are delayed.
Around that moment voters restart, with or without their disks, and clock drift and the duration of
`down` are at their allowed limits. Only the rules of docs/internals/leases.md, not luck, then
prevent two owners.

The fault `mistrust` makes a node such a rival. `kept(lease)` is the time for which a voter keeps a
grant. `config` is the JSON of a file whose system is named "s"; its durations are in milliseconds.
A seed must keep its schedule, so the order of the random draws must not change.
"""

from __future__ import annotations

import random
from collections.abc import Mapping
from typing import Any, NamedTuple

from flip.cluster.leases.lease import kept

STARTING = (0.5, 1.5)  # seconds from the end of the initial hold-down until the rival appears
CONTEST = 8.0  # seconds during which two nodes compete for the same data points
WAYS = ("cut", "freeze", "late", "stall", "heard")  # ways in which the owner fails to renew
WAYS_LONG = ("freeze", "freeze", "stall")  # the ways that use a long lease up to its end
SLOW = (0.3, 8.0)  # seconds for which a guard is starved of CPU
STOPPED = 13.0  # seconds by which a graceful shutdown with the default `hook_timeout` has given up
ISOLATION = (14.0, 18.0)  # seconds of isolation; enough to detect it with lengthened probes
BOOTING = (0.2, 2.0)  # seconds without power for most nodes
REPAIR = (8.0, 12.0)  # additional seconds for the last node, so that the others must take over
LATENCIES = (300, 800, 1500)  # maximum latencies, in ms
LATE = ("1000-1900", "1600-1900")  # latency ranges for delayed responses, in ms
LAST_ANSWERS = 2.0  # seconds from the owner's last request until it has all responses
LONG_TIMEOUT = 4000  # `ping_timeout` in ms; with less, the owner would lose quorum and release
AGEING = 0.2  # share of the sieges with hooks in which responses are delayed
_AFTER_EXPIRY = 1.5  # seconds that a siege lasts after the last grant has expired
LONG_LEASE = 6.0  # seconds; 5 % of a shorter lease is below the guard's resolution


class _Siege(NamedTuple):
    """The nodes and times, in seconds, of a siege in which the owner stops renewing.

    :ivar others: all servers except the owner.
    :ivar last_renewal: when the owner renews its lease for the last time.
    """

    owner: str
    others: list[str]
    lease: float
    begin: float
    last_renewal: float
    end: float

    @property
    def whole(self) -> str:
        """The time span of the siege, as a fault states it."""
        return f"{self.begin:.2f}-{self.end}"

    @property
    def unrenewed(self) -> str:
        """The time span from the last renewal to the end, as a fault states it."""
        return f"{self.last_renewal:.2f}-{self.end}"


def siege(rng: random.Random, config: dict[str, Any]) -> tuple[float, list[str]]:
    """Return the duration in seconds and the unordered faults of a siege; may modify `config`."""
    settings = config["cluster"]["system"]["s"]
    # In an ageing siege, grants arrive late, and so have aged by the time the owner has them.
    ageing = "hook_timeout" in settings and rng.random() < AGEING
    if ageing:
        config["ping_timeout"] = LONG_TIMEOUT
        settings["lease"] = LONG_TIMEOUT + 2 * settings["hook_timeout"]
    lease: float = settings["lease"] / 1000
    # New voters start in hold-down, and no data point has an owner until it ends.
    begin = kept(lease) + rng.uniform(*STARTING)
    ids = list(config["servers"])
    owner, rival = rng.sample([id for id in ids if "systems" in config["servers"][id]], 2)
    if ageing:
        return _ageing(rng, owner, rival, begin, lease)
    if rng.random() < 0.25:
        return _contest(rng, owner, rival, begin)
    return _stopped_renewals(rng, owner, rival, ids, begin, settings)


def orphaned(rng: random.Random, config: dict[str, Any], lease: float) -> tuple[float, str]:
    """Return an end time and a fault that kills or freezes an owner past its kernel lease."""
    owner = rng.choice([id for id, server in config["servers"].items() if "systems" in server])
    begin = round(rng.uniform(0.5, 4.0), 2)
    end = round(begin + lease + rng.uniform(2.0, 5.0), 2)
    kind = rng.choice(("kill", "freeze"))
    return end, f"{kind} {owner}@{begin}-{end}"


def slow_guards(rng: random.Random, config: Mapping[str, Any], duration: float) -> list[str]:
    """Return faults that starve guards of CPU, and kill some so that successors start slowly."""
    holders = [id for id, server in config["servers"].items() if "systems" in server]
    faults = []
    for holder in rng.sample(holders, rng.randint(1, len(holders))):
        begin = round(rng.uniform(0.5, 0.8 * duration), 2)
        end = round(min(begin + rng.uniform(*SLOW), duration), 2)
        faults.append(f"slow-guard {holder}@{begin}-{end}")
        if rng.random() < 0.5:
            faults.append(f"kill-guard {holder}@{round(rng.uniform(begin, end), 2)}")
    return faults


def stuck(rng: random.Random, config: dict[str, Any]) -> tuple[float, list[str]]:
    """Return an end time and the faults of a graceful shutdown in which `down` fails or hangs."""
    holder = rng.choice([id for id, server in config["servers"].items() if "systems" in server])
    at = rng.uniform(2.0, 5.0)
    end = round(at + STOPPED, 2)
    kind = rng.choice(("fail-hook", "hang-hook"))
    return end, [f"{kind} {holder}/down@{at - 0.5:.2f}-{end}", f"leave {holder}@{at:.2f}-{end}"]


def alone(rng: random.Random, config: dict[str, Any]) -> tuple[float, str]:
    """Return an end time and a partition long enough to trigger an `on_isolation` release."""
    begin = rng.uniform(2.0, 5.0)
    end = round(begin + rng.uniform(*ISOLATION), 2)
    return end, f"cut {rng.choice(list(config['servers']))}@{begin:.2f}-{end}"


def blackout(rng: random.Random, config: dict[str, Any]) -> tuple[float, list[str]]:
    """Return an end time and a power failure of one or more nodes; one returns much later."""
    servers = list(config["servers"])
    ids = rng.sample(servers, rng.choice((1, len(servers), rng.randint(1, len(servers)))))
    begin = round(rng.uniform(1.0, 4.0), 2)
    ends = [round(begin + rng.uniform(*BOOTING), 2) for _ in ids]
    ends[0] = round(max(ends) + rng.uniform(*REPAIR), 2)
    return ends[0], [f"reboot {id}@{begin}-{end}" for id, end in zip(ids, ends, strict=True)]


def _contest(rng: random.Random, owner: str, rival: str, begin: float) -> tuple[float, list[str]]:
    """Make two nodes claim and withdraw repeatedly while their releases are delayed."""
    end = round(begin + CONTEST, 2)
    whole = f"{begin:.2f}-{end}"
    faults = [f"mistrust {owner},{rival}@{whole}", f"latency 1-{rng.choice(LATENCIES)}ms@{whole}"]
    if rng.random() < 0.5:
        faults.append(f"reorder 30%@{whole}")
    if rng.random() < 0.5:
        faults.append(f"cut {owner}/{rival}@{whole}")
    return end, faults


def _ageing(
    rng: random.Random, owner: str, rival: str, begin: float, lease: float
) -> tuple[float, list[str]]:
    """Delay the responses to an owner with a long timeout, to test how it dates its grants."""
    last_renewal = begin + rng.uniform(1.0, 2.0) * lease
    end = round(last_renewal + kept(lease) + _AFTER_EXPIRY, 2)
    late = f"{begin + 1:.2f}-{last_renewal + LAST_ANSWERS:.2f}"
    unrenewed = f"{last_renewal:.2f}-{end}"
    return end, [
        f"mistrust {rival}@{begin:.2f}-{end}",
        f"latency {rng.choice(LATE)}ms@{late}",
        f"cut-one-way {owner}@{unrenewed}",
        f"slow-hook {owner}/down@{unrenewed}",
    ]


def _stopped_renewals(
    rng: random.Random,
    owner: str,
    rival: str,
    ids: list[str],
    begin: float,
    settings: dict[str, Any],
) -> tuple[float, list[str]]:
    """Stop the owner's renewals at a moment when its lease is still valid."""
    lease: float = settings["lease"] / 1000
    others = [id for id in ids if id != owner]
    # The rival's own grant to the owner is either still binding or has just expired.
    last_renewal = begin + rng.choice((0.3, 1.2 * kept(lease))) * rng.uniform(0.8, 1.2)
    end = round(last_renewal + kept(lease) + _AFTER_EXPIRY, 2)
    plan = _Siege(owner, others, lease, begin, last_renewal, end)
    faults = [f"mistrust {rival}@{plan.whole}", f"cut {owner}/{rival}@{plan.whole}"]
    has_provider = "provider" in settings  # then the kernel ends the lease, not a `down` hook
    # Such a siege lets the lease run to its very end, with the clocks as far apart as allowed.
    runs_to_limit = lease >= LONG_LEASE or (has_provider and rng.random() < 0.7)
    way = rng.choice(WAYS_LONG if runs_to_limit else WAYS)
    faults += _renewal_faults(rng, way, plan)
    if way == "heard" or (not runs_to_limit and rng.random() < 0.4):
        voters = [id for id in others if id != rival]
        faults.append(_voter_restart(rng, voters, last_renewal, lease))
    if not has_provider and (runs_to_limit or rng.random() < 0.5):
        faults.append(f"slow-hook {owner}/down@{plan.whole}")
    if runs_to_limit or rng.random() < 0.3:
        faults += [f"drift {owner}:-5%@0.1-{end}", f"drift {','.join(others)}:+5%@0.1-{end}"]
    return end, faults


def _renewal_faults(rng: random.Random, way: str, plan: _Siege) -> list[str]:
    """Return the faults that stop the owner's renewals in one of the `WAYS`."""
    owner = plan.owner
    peers = ",".join(plan.others)
    if way == "cut":
        return [f"cut {owner}/{peers}@{plan.unrenewed}"]
    if way == "freeze":
        # Only the guard acts, at the deadline; an isolated daemon would release earlier.
        return [f"freeze {owner}@{plan.unrenewed}"]
    if way == "late":
        return [
            f"latency 1-{rng.choice(LATENCIES)}ms@{plan.whole}",
            f"cut-one-way {owner}/{peers}@{plan.unrenewed}",
        ]
    if way == "stall":
        # Grants that arrive during the stall are queued until the owner resumes.
        resumes = plan.last_renewal + rng.uniform(0.1, 0.9) * plan.lease
        return [
            f"latency 1-{rng.choice(LATENCIES)}ms@{plan.whole}",
            f"freeze {owner}@{plan.last_renewal:.2f}-{resumes:.2f}",
            f"cut {owner}/{peers}@{plan.last_renewal + 0.3:.2f}-{plan.end}",
        ]
    return []  # "heard": the owner still reaches the voters, which restart instead


def _voter_restart(rng: random.Random, voters: list[str], last_renewal: float, lease: float) -> str:
    """Return a restart of the voters, with or without their disks, near the last renewal."""
    kind = rng.choice(("restart", "restart-empty"))
    moment = last_renewal + rng.uniform(-0.1, 0.4) * min(lease, 1.0)
    return f"{kind} {','.join(voters)}@{moment:.2f}"
