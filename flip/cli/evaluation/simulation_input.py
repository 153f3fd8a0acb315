"""Validation of the ``flip simulate`` options, and their conversion to a schedule.

A *schedule* is all that determines a run: the cluster's settings, the seed, the duration and the
faults.

`settings` is always the JSON value of a configuration. `simulated` returns a copy in which each
server has its own machine, and `configured` loads one into a `Config`, as a node would.
"""

from __future__ import annotations

import argparse
import os
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Any

from flip.base.plurals import quantity
from flip.cli.arguments import load_placed
from flip.config import Config, load_cluster
from flip.config.locations import shown, suggestion
from flip.config.paths import default_file
from flip.errors import BadFault, UnusableOption
from flip.simulation.distributions import Distribution, Uniform
from flip.simulation.faults import Fault, check, notation, parse
from flip.simulation.faults.changes import Apply
from flip.simulation.placement import interfaces, uplink
from flip.simulation.playback import Play, record_run, replay
from flip.simulation.rollout import follow
from flip.simulation.scaling import configured, scaled, simulated
from flip.simulation.schedules import Schedule

SEED = 1
CALM = 30.0  # seconds to simulate after the last fault
SHORTEST = 60.0  # seconds to simulate at least, without --duration
MOST_WORK = 1e9  # servers x (seconds + data points) x runs: at least two weeks of CPU time
MOST_NODES = 5000
NO_INTERFACE = "none"
PICTURES = (".svg", ".html")
# The options that a schedule file replaces: the attribute of each, and its name in messages.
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
    """A schedule and the function that runs it.

    :ivar source: a settings of the placement used; None for a schedule file.
    """

    schedule: Schedule
    play: Play
    source: str | None = None


def read_input(args: argparse.Namespace) -> SimulationInput:
    """Build the simulation input from the command-line options.

    :raises ConfigError: the configuration is invalid.
    :raises BadFault: a fault cannot be parsed, or does not apply to this cluster.
    :raises BadSchedule: the schedule file is invalid.
    :raises UnusableOption: any other option is invalid.
    """
    _check_numbers(args)
    _check_picture(args.picture)
    if args.schedule is not None:
        return _from_schedule(args)
    if args.config is None and os.path.exists(default_file()):
        args.config = str(default_file())
    if args.config is None:
        raise UnusableOption("specify a configuration (-c FILE) or a schedule (--schedule FILE)")
    return _from_options(args)


def _from_options(args: argparse.Namespace) -> SimulationInput:
    """Build the input from the configuration of ``-c`` and the faults on the command line."""
    # The file's node ID and this host's capabilities do not matter in a simulation.
    # With --nodes, the committed placement would not fit the servers.
    loaded, settings, source, _committed = load_placed(args, file_only=args.nodes is not None)
    if args.nodes is not None:
        settings = _grown(settings, args.nodes)
    settings = simulated(settings)
    faults = _faults(args.faults or ())
    files = _files(faults, loaded, settings["servers"], args.nodes)
    duration = _duration(args.duration, faults)
    config = configured(settings)
    applied_configs = {name: configured(file) for name, file in files.items()}
    check(faults, config, duration, applied_configs)  # that each fault fits the cluster and the run
    seed = SEED if args.seed is None else args.seed
    default_owners = {name: system.homes for name, system in loaded.systems.items() if system.homes}
    schedule = Schedule(
        settings, seed, duration, tuple(map(str, faults)), files=files, homes=default_owners
    )
    for stage in (config, *applied_configs.values()):
        _check_work(schedule, stage, args.repeat or 1)
    gossip_interface = _uplink(args.gossip_interface, loaded)
    play = partial(record_run, hook_time=_hook_time(args.hook_time), uplink=gossip_interface)
    return SimulationInput(schedule, play, source)


def _grown(settings: Mapping[str, Any], nodes: int) -> Mapping[str, Any]:
    """Return the settings of the cluster with servers added, up to a total of `nodes`."""
    servers = len(settings["servers"])
    if not servers <= nodes <= MOST_NODES:
        raise UnusableOption(
            f"--nodes {nodes}: expected a number from {servers} (the configured"
            f" servers) to {MOST_NODES}"
        )
    return scaled(settings, nodes)


def _check_numbers(args: argparse.Namespace) -> None:
    for option, value, least, most in (
        ("--repeat", args.repeat, 1, 1_000_000),
        ("--workers", args.workers, 1, 1024),
        ("--seed", args.seed, 0, 2**63),
    ):
        if value is not None and not least <= value <= most:
            raise UnusableOption(f"{option} {value}: expected a number from {least} to {most}")
    if args.duration is not None and not 0 < args.duration <= notation.LONGEST:
        raise UnusableOption(
            f"--duration {args.duration:g}: expected more than 0 and at most"
            f" {notation.LONGEST:.0f} seconds"
        )


def _check_picture(path: Path | None) -> None:
    """Validate the ``--picture`` path up front, because a run can take a long time."""
    if path is None:
        return
    if path.suffix not in PICTURES:
        raise UnusableOption(f"--picture {path}: expected a name that ends with .svg or .html")
    if path.is_dir() or not os.access(path if path.exists() else path.parent, os.W_OK):
        raise UnusableOption(f"--picture {path}: cannot be written")


def _from_schedule(args: argparse.Namespace) -> SimulationInput:
    for name, option in NOT_WITH_SCHEDULE.items():
        if getattr(args, name) is not None:
            raise UnusableOption(f"{option} cannot be used with --schedule")
    schedule = Schedule.load(args.schedule)
    config = configured(schedule.config)
    files = {name: configured(file) for name, file in schedule.files.items()}
    check(schedule.parsed, config, schedule.duration, files)
    _check_work(schedule, config, args.repeat or 1)
    if args.seed is not None:
        schedule = replace(schedule, seed=args.seed)
    return SimulationInput(schedule, replay)


def _uplink(option: str | None, config: Config) -> str | None:
    """Return the interface that carries both gossip and VIPs, or None."""
    if option is None:
        return uplink(config)
    names = interfaces(config)
    if option not in (*names, NO_INTERFACE):
        hint = suggestion(option, [*names, NO_INTERFACE])
        raise UnusableOption(f"--gossip-interface: flip sets no address on {shown(option)}{hint}")
    return option if option in names else None


def _faults(texts: Sequence[str]) -> list[Fault]:
    """Parse all faults, reporting every invalid one in a single `BadFault`."""
    faults = []
    mistakes = []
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
    """Load the files of the ``--apply`` faults in time order, and return them by name.

    :param before: the configuration at the start of the run.
    :param servers: its servers, whose simulated addresses the files must keep.
    :param nodes: the value of ``--nodes``.
    :raises ConfigError: a file is invalid, or is not a permitted change from the previous one.
    """
    applied = [fault for fault in faults if isinstance(fault, Apply)]
    if applied and nodes is not None:
        raise UnusableOption("--apply cannot be used with --nodes: its file lacks the new nodes")
    files: dict[str, Mapping[str, Any]] = {}
    seen_servers = dict(servers)  # of all files so far; each keeps its first simulated address
    for fault in sorted(applied, key=lambda fault: fault.span.begin):
        if not Path(fault.file).exists():
            raise UnusableOption(f"--{fault}: there is no file {shown(fault.file)}")
        after, settings = load_cluster(fault.file, environ={})
        # `follow` raises if the change needs a restart. A new key needs none, so it is left out.
        follow(replace(before, keys=after.keys), after)
        before = after
        files[fault.file] = simulated(settings, seen_servers)
        seen_servers = files[fault.file]["servers"] | seen_servers
    return files


def _duration(option: float | None, faults: Sequence[Fault]) -> float:
    if option is not None:
        return option
    calm_ends = [fault.span.last + CALM for fault in faults]
    needed = max([SHORTEST, *calm_ends])
    return min(needed, notation.LONGEST)


def _check_work(schedule: Schedule, config: Config, runs: int) -> None:
    """Reject a simulation that would take weeks to run."""
    servers = len(config.servers)
    data = sum(len(system.data) for system in config.systems.values())
    if runs * servers * (schedule.duration + data) > MOST_WORK:
        times = f" {runs:,} times" if runs > 1 else ""
        raise UnusableOption(
            f"{quantity(servers, 'server')} with {quantity(data, 'data point')} for"
            f" {schedule.duration:,.0f} s{times}"
            " would take weeks; use fewer runs, a shorter duration or fewer servers"
        )


def _hook_time(text: str | None) -> Distribution | None:
    """Return the hook durations of ``--hook-time``, in seconds; None selects the default."""
    if text is None:
        return None
    try:
        least, most = notation.milliseconds(text)
    except BadFault as error:
        raise UnusableOption(f"--hook-time: {error.details}") from None
    return Uniform(least / 1000, most / 1000)
