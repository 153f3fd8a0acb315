"""The part of a review that concerns disabled systems, whichever command has made the change.

A change wakes such a system by enabling it, or by giving its resources to an enabled one.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence

from flip.base.abbreviation import few
from flip.cluster.consensus.revision import Revision, Values
from flip.cluster.consensus.service import ConsensusService
from flip.cluster.membership.roster import Roster
from flip.cluster.wire.activity import SystemActivity
from flip.config import Config, System
from flip.config.changes.disabled import DISABLED, flags_of
from flip.config.changes.withdrawn import withdrawn_in
from flip.config.resources import lost_slots, resources_by_system, sources
from flip.errors import CannotAgree
from flip.monitoring.assessment.failed_stops import blames_mount, stop_remedy
from flip.units.findings import name_strays, stray_remedy


def unasked_switches(
    before: Config, after: Config, current: Revision, file: Values
) -> Iterator[str]:
    """Yield a refusal for each system that a file may start or stop by accident.

    A flag that the cluster has had and given up suggests a file from before that change.
    """
    flags = flags_of(file)
    for origin, name in _switches(before, after):
        flag = flags[name]
        keeps_flag = name in before.systems and before.systems[name].disabled == flag
        verb, effect = ("disable", "stop") if flag else ("enable", "start")
        command = f"'flip {verb} {origin}'"
        path = ("cluster", "system", name, DISABLED)
        if flag is None or keeps_flag:
            yield f"{name}: this would {effect} resources of {origin}; run {command} first"
        elif number := withdrawn_in(path, flag, current.withdrawn):
            yield (
                f"{name}: the file would {verb} it again, which revision {number} has undone;"
                f' remove "{DISABLED}" from the file, or run {command} first'
            )


def _switches(before: Config, after: Config) -> Iterator[tuple[str, str]]:
    """Yield the old and the new system of the resources that get a different flag."""
    gaining = {
        name: system
        for name, system in after.systems.items()
        if lost_slots(system, before.systems.get(name))  # in reverse, those that it gains
    }
    old = resources_by_system(before.systems) if gaining else {}
    origins = sources(old, resources_by_system(gaining), among=old)
    for name in after.systems:
        for origin in dict.fromkeys((name, *origins.get(name, ()))):
            former = before.systems.get(origin)
            if former is not None and former.disabled != after.systems[name].disabled:
                yield origin, name


async def start_refusals(
    consensus: ConsensusService, roster: Roster, before: Config, after: Config
) -> list[str]:
    """Ask the hosts what runs of the disabled systems that a change wakes; return the refusals.

    :raises CannotAgree: a stray unit runs. No option overrides that, so that forcing a change past
        a dead host cannot also start a service beside a restore.
    """
    switched = (before.systems[origin] for origin, _ in _switches(before, after))
    names = sorted({system.name for system in switched if system.disabled})
    if not names:
        return []
    refusals = []
    strays = []
    for name, answers in (await ask_activity(consensus, roster, names)).items():
        system = before.systems[name]
        for id in before.servers_of(name):
            activity = answers.get(id)
            if activity is not None and activity.strays:
                strays.append(f"{id}: {describe_strays(activity.strays)}")
            elif id not in roster.confirmed and (reason := _doubt(system, id, activity)):
                refusals.append(f"{name}: {reason}")
    if strays:
        raise CannotAgree("\n  ".join((f"Enabling {few(names)} could run it twice:", *strays)))
    return refusals


def _doubt(system: System, id: str, activity: SystemActivity | None) -> str | None:
    """Return why a system may run on a host that has reported no stray."""
    failure = activity.failure if activity is not None and activity.unreleased else ""
    # After a failed unmount, the service has stopped, and the host's claim keeps the others away.
    if failure and not blames_mount(system, failure):
        return _describe_failed_stop(system, id, failure)
    if activity is not None and activity.unmanaged:
        return f"{id} has {few(activity.unmanaged)}, which flip did not add; remove it there"
    if not system.units:
        return None
    if activity is None:
        return (
            f"{id} does not answer, so a unit may run there; start flip there, which stops it,"
            f" or run 'flip confirm-down {id}' if its host is off"
        )
    if activity.strays is None:
        return f"systemd does not answer on {id}, so a unit may run there; see 'flip status' there"
    if activity.unreleased and not failure:
        return f"{id} has not stopped it yet; wait for that, or see 'flip status' there"
    return None


def _describe_failed_stop(system: System, id: str, error: str) -> str:
    text = f"the stop has failed on {id} ({error})"
    if system.units:
        return f"{text}. {stop_remedy(system, id, datum=None, record=None, error=error)}"
    return (
        f"{text}; repair it, and run 'flip retry {system.name}' there, or start it again with"
        f" 'flip enable {system.name} --force'"
    )


async def ask_activity(
    consensus: ConsensusService, roster: Roster, names: Sequence[str]
) -> dict[str, Mapping[str, SystemActivity]]:
    """Ask all present members about some systems; return the answers by system and node."""
    present = [roster.me, *filter(roster.present, roster.others)]
    answers = (await consensus.poll(present, tuple(names))).items()
    return {
        name: {id: answer.activity[name] for id, answer in answers if name in answer.activity}
        for name in names
    }


def describe_strays(units: Sequence[str]) -> str:
    """Describe a host's stray units, which are in start order, with the remedy."""
    command = stray_remedy(units)
    return f"it runs {name_strays(units)} outside flip's control. Run there as root: {command}"
