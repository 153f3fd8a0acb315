"""Parsing of faults, and their validation against a cluster's configuration."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence

from flip.config import Config
from flip.config.locations import shown, suggestion
from flip.errors import BadFault
from flip.simulation.faults import (
    changes,
    clocks,
    cloud,
    deliveries,
    detector,
    hooks,
    lans,
    links,
    network,
    operators,
    processes,
    roles,
    units,
    watchdogs,
)
from flip.simulation.faults.fault import Fault
from flip.simulation.faults.notation import number

NO_FILES: Mapping[str, Config] = {}

# In the order shown in the help.
KINDS: dict[str, type[Fault]] = {
    cls.kind: cls
    for cls in (
        processes.Sigkill,
        processes.Restart,
        processes.RestartEmpty,
        processes.Reboot,
        processes.Leave,
        processes.PowerOff,
        processes.Upgrade,
        processes.Freeze,
        processes.KillGuard,
        processes.FreezeGuard,
        processes.SlowGuard,
        watchdogs.NoWatchdog,
        detector.BlindDetector,
        network.Cut,
        network.CutOneWay,
        network.Loss,
        network.Duplicate,
        network.Reorder,
        network.Latency,
        network.BlockTCP,
        network.NoTCP,
        network.StallTCP,
        hooks.FailHook,
        hooks.HangHook,
        hooks.SlowHook,
        hooks.FailCheck,
        hooks.HangCheck,
        hooks.OverloadCheck,
        hooks.FlapCheck,
        roles.Promote,
        roles.Demote,
        units.CrashUnit,
        units.HangUnit,
        units.StartUnit,
        units.FailStart,
        units.FailStop,
        units.SlowStart,
        units.SlowStop,
        links.LinkDown,
        links.Unplug,
        links.Vanish,
        links.Overrun,
        links.Conflict,
        lans.DeadSwitchPort,
        lans.ClusterLinkDown,
        lans.NoSecondPath,
        cloud.FailApi,
        cloud.SlowApi,
        cloud.ReadOnlyApi,
        cloud.SlowAssign,
        cloud.Reassign,
        operators.Drain,
        operators.Pause,
        operators.ConfirmDown,
        operators.NoWitness,
        changes.Apply,
        changes.MoveTo,
        changes.DisableSystem,
        changes.ForcedApply,
        changes.ReloadAll,
        changes.Redeploy,
        changes.Rotate,
        changes.FileByFile,
        changes.Reinstall,
        changes.Unusable,
        clocks.Slow,
        clocks.SlowDisk,
        clocks.HangDisk,
        clocks.Drift,
        clocks.ClockStep,
        deliveries.FailAlert,
        deliveries.HangAlert,
    )
}


def read(text: str) -> Fault:
    """Parse a complete fault, including its kind, as formatted by `str`.

    :raises BadFault: the kind is unknown or its arguments are invalid.
    """
    kind, _, rest = text.partition(" ")
    return parse(kind, rest)


def parse(kind: str, text: str) -> Fault:
    """Parse the arguments of a fault of the given kind.

    :raises BadFault: the kind is unknown or its arguments are invalid.
    """
    if kind not in KINDS:
        raise BadFault(f"unknown fault kind {shown(kind)}{suggestion(kind, KINDS)}")
    expected = KINDS[kind]
    try:
        return expected.parse(text)
    except BadFault as error:
        raise BadFault(
            f"{shown(f'{kind} {text}')}: {error.details};"
            f" expected {expected.form}, such as {expected.example}"
        ) from None


def check(
    faults: Sequence[Fault], config: Config, duration: float, files: Mapping[str, Config] = NO_FILES
) -> None:
    """Check that the faults apply to the cluster and fit within `duration` seconds.

    :param files: later configurations, by the file name that `apply` faults use.
    :raises BadFault: at least one fault is invalid; the error lists all of them.
    """
    errors = [
        f"{shown(str(fault))}: there is no such file"
        for fault in faults
        if isinstance(fault, changes.Apply | changes.Reinstall) and fault.file not in files
    ]
    applied = [
        fault for fault in faults if isinstance(fault, changes.Apply) and fault.file in files
    ]
    applied.sort(key=lambda change: change.span.begin)
    for fault in faults:
        current = config  # the configuration when the fault begins
        for change in applied:
            if change.span.begin < fault.span.begin:
                current = files[change.file]
        for problem in _problems(fault, current, duration):
            errors.append(f"{shown(str(fault))}: {problem}")
    if errors:
        raise BadFault("; ".join(errors))


def _problems(fault: Fault, config: Config, duration: float) -> Iterator[str]:
    unknown = [name for name in fault.named if name not in config.servers]
    for name in unknown:
        yield f"there is no server {shown(name)}{suggestion(name, config.servers)}"
    last = fault.span.last
    if last > duration:
        yield (
            f"{number(last)} s is after the end of the simulation, {number(duration)} s;"
            " increase the duration"
        )
    if not unknown:
        yield from fault.problems(config)
