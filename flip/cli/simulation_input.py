"""From the options of ``flip simulate`` to what is to be played."""

from __future__ import annotations

import argparse
import os
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Any

from flip.cli.arguments import load_placed
from flip.config import Config, load_cluster
from flip.config.locations import meant, shown
from flip.errors import BadFault, UnusableOption
from flip.simulation.distributions import Distribution, Uniform
from flip.simulation.faults import Fault, check, notation, parse
from flip.simulation.faults.changes import Apply
from flip.simulation.placement import interfaces, uplink
from flip.simulation.playback import Play, rehearse, replay
from flip.simulation.rollout import follow
from flip.simulation.scaling import configured, scaled, simulated
from flip.simulation.schedules import Schedule

SEED = 1
CALM = 30.0  # seconds to watch after the last fault
SHORTEST = 60.0
MOST_WORK = 1e9  # servers x (seconds + data points) x runs: two weeks of one processor, or more
MOST_NODES = 5000
NO_INTERFACE = "none"
PICTURES = (".svg", ".html")
NOT_WITH_SCHEDULE = {
    "config": "-c",
    "faults": "faults",
    "nodes": "--nodes",
    "duration": "--duration",
    "hook_time": "--hook-time",
    "gossip_interface": "--gossip-interface",
}


@dataclass(frozen=True)
class SimulationInput:
    """What to play, and how.

    :ivar source: says which placement is used; None for a schedule file.
    """

    schedule: Schedule
    play: Play
    source: str | None = None


def read_input(args: argparse.Namespace) -> SimulationInput:
    """What the options ask for.

    :raises ConfigError: the configuration cannot be used.
    :raises BadFault: a fault cannot be read, or befall this cluster.
    :raises BadSchedule: the file of a schedule cannot be used.
    :raises UnusableOption: another option is wrong.
    """
    _check_numbers(args)
    _check_picture(args.picture)
    if args.schedule is not None:
        return _from_schedule(args)
    if args.config is None:
        raise UnusableOption("name the cluster, -c FILE, or a schedule, --schedule FILE")
    # Which of its servers the file is for does not matter, nor what this host lacks.
    given, description, source = load_placed(args, file_only=args.nodes is not None)
    servers = len(description["servers"])
    if args.nodes is not None:
        if not servers <= args.nodes <= MOST_NODES:
            raise UnusableOption(
                f"--nodes {args.nodes}: expected from {servers}, the servers of the"
                f" configuration, to {MOST_NODES}"
            )
        description = scaled(description, args.nodes)
    description = simulated(description)
    faults = _faults(args.faults or ())
    files = _files(faults, given, description["servers"], args.nodes)
    duration = _duration(args.duration, faults)
    config, later = configured(description), {name: configured(one) for name, one in files.items()}
    check(faults, config, duration, later)
    seed = SEED if args.seed is None else args.seed
    homes = {name: system.homes for name, system in given.systems.items() if system.homes}
    schedule = Schedule(
        description, seed, duration, tuple(map(str, faults)), files=files, homes=homes
    )
    for one in (config, *later.values()):
        _check_work(schedule, one, args.repeat or 1)
    carrier = _uplink(args.gossip_interface, given)
    play = partial(rehearse, hook_time=_hook_time(args.hook_time), uplink=carrier)
    return SimulationInput(schedule, play, source)


def _check_numbers(args: argparse.Namespace) -> None:
    for option, value, most in (
        ("--repeat", args.repeat, 1_000_000),
        ("--workers", args.workers, 1024),
        ("--seed", args.seed, 2**63),
    ):
        least = 0 if option == "--seed" else 1
        if value is not None and not least <= value <= most:
            raise UnusableOption(f"{option} {value}: expected a number from {least} to {most}")
    if args.duration is not None and not 0 < args.duration <= notation.LONGEST:
        raise UnusableOption(
            f"--duration {args.duration:g}: expected more than 0 and at most"
            f" {notation.LONGEST:.0f} seconds"
        )


def _check_picture(path: Path | None) -> None:
    """Before anything is played: a run may take long."""
    if path is None:
        return
    if path.suffix not in PICTURES:
        raise UnusableOption(f"--picture {path}: expected a name that ends with .svg or .html")
    if path.is_dir() or not os.access(path if path.exists() else path.parent, os.W_OK):
        raise UnusableOption(f"--picture {path}: cannot be written")


def _from_schedule(args: argparse.Namespace) -> SimulationInput:
    for name, option in NOT_WITH_SCHEDULE.items():
        if getattr(args, name) is not None:
            raise UnusableOption(f"{option} with --schedule: its file says that")
    schedule = Schedule.load(args.schedule)
    config = configured(schedule.config)
    files = {name: configured(one) for name, one in schedule.files.items()}
    check(schedule.parsed, config, schedule.duration, files)
    _check_work(schedule, config, args.repeat or 1)
    if args.seed is not None:
        schedule = replace(schedule, seed=args.seed)
    return SimulationInput(schedule, replay)


def _uplink(asked: str | None, config: Config) -> str | None:
    """The interface that the gossip goes over, where flip sets addresses on it as well."""
    if asked is None:
        return uplink(config)
    known = interfaces(config)
    if asked not in (*known, NO_INTERFACE):
        hint = meant(asked, [*known, NO_INTERFACE])
        raise UnusableOption(f"--gossip-interface: flip sets no address on {shown(asked)}{hint}")
    return asked if asked in known else None


def _faults(texts: Sequence[str]) -> list[Fault]:
    """All of them, or every mistake at once."""
    faults, mistakes = [], []
    for text in texts:
        kind, _, rest = text.partition(" ")
        try:
            faults.append(parse(kind, rest))
        except BadFault as error:
            mistakes.append(error.details)
    if mistakes:
        raise BadFault("\n  ".join(mistakes))
    return faults


def _files(
    faults: Sequence[Fault], before: Config, servers: Mapping[str, Any], nodes: int | None
) -> dict[str, Mapping[str, Any]]:
    """The files that the nodes are to take one after the other, by name.

    :raises ConfigError: one of them cannot be used, or could not follow the one before it.
    """
    applied = [fault for fault in faults if isinstance(fault, Apply)]
    if applied and nodes is not None:
        raise UnusableOption("--apply with --nodes: its file does not have the servers of --nodes")
    files: dict[str, Mapping[str, Any]] = {}
    known = dict(servers)
    for fault in sorted(applied, key=lambda fault: fault.span.begin):
        if not Path(fault.file).exists():
            raise UnusableOption(f"--{fault}: there is no file {shown(fault.file)}")
        after, description = load_cluster(fault.file, environ={})
        follow(replace(before, keys=after.keys), after)  # a revision rotates the key safely
        before = after
        files[fault.file] = simulated(description, known)
        known = files[fault.file]["servers"] | known
    return files


def _duration(asked: float | None, faults: Sequence[Fault]) -> float:
    if asked is not None:
        return asked
    return min(max([SHORTEST, *(fault.span.last + CALM for fault in faults)]), notation.LONGEST)


def _check_work(schedule: Schedule, config: Config, runs: int) -> None:
    """Refuse what would not end in anybody's patience."""
    servers, data = len(config.servers), sum(len(one.data) for one in config.systems.values())
    if runs * servers * (schedule.duration + data) > MOST_WORK:
        times = f" {runs:,} times" if runs > 1 else ""
        raise UnusableOption(
            f"{servers:,} servers with {data:,} data points for {schedule.duration:,.0f} s{times}"
            " would take weeks; ask for fewer runs, less time, or fewer servers"
        )


def _hook_time(text: str | None) -> Distribution | None:
    if text is None:
        return None
    try:
        least, most = notation.milliseconds(text)
    except BadFault as error:
        raise UnusableOption(f"--hook-time: {error.details}") from None
    return Uniform(least / 1000, most / 1000)
