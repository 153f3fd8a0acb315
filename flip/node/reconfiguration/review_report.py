"""Lists the refusals, the warnings and the changes of servers that the review of a change reports.

A refusal prevents the change unless it is forced; a warning does not. `current` is the committed
revision, and `wanted` the proposed one. A revision's `members` have joined the cluster, whereas its
own `wanted` lists the servers of its file, including those that are only invited.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping

from flip.cluster.consensus.objections import Objection
from flip.cluster.consensus.revision import Revision
from flip.cluster.consensus.service import ConsensusService, complaints
from flip.cluster.consensus.voters import awaits_leases
from flip.cluster.leases.lease import LeaseTerms
from flip.cluster.membership.service import Membership
from flip.cluster.wire.messages import ConsensusResponse
from flip.config import Config
from flip.config.changes.description import describe
from flip.config.resources import exclusive_slots
from flip.config.validation.insecure_keys import is_weak
from flip.node.reconfiguration import effects
from flip.node.reconfiguration.peer_state import responsive_peers
from flip.node.reconfiguration.prediction import PredictedRelease, Prediction
from flip.node.reconfiguration.summary import unit_change_line
from flip.reconciler.local.acquisitions import appended_units


def review_refusals(
    membership: Membership,
    consensus: ConsensusService,
    change: effects.Proposal,
    current: Revision,
    wanted: Revision,
    outages: list[str],
) -> list[str]:
    """Return all reasons why a change needs to be forced, including the predicted `outages`."""
    answers = change.answers
    informed = {id for id, answer in answers.items() if answer.in_force >= consensus.number}
    behind = [id for id in consensus.behind() if id not in informed]
    staying = [id for id in change.present if id in change.final.servers]
    voters = len(change.before.servers)
    own_reasons = [
        *outages,
        *effects.partitions(change),
        *effects.stragglers(
            responsive_peers(membership, staying), answers, voters, membership.protocol.second_path
        ),
        *effects.unfenced(wanted, answers),
        *effects.lockouts(current, wanted, behind),
    ]
    return [*complaints(answers), *map(Objection, own_reasons)]


def risks_old_leases(
    refusals: list[str], wanted: Revision, answers: Mapping[str, ConsensusResponse]
) -> bool:
    """Return whether forcing a change could leave an old lease in use beside a new one."""
    return any(map(awaits_leases, refusals)) or any(effects.unfenced(wanted, answers))


def review_warnings(change: effects.Proposal, prediction: Prediction) -> list[str]:
    """Return the warnings about a new file, and its effect on the hosts."""
    existing = change.before.warnings
    warnings = [str(warning) for warning in change.final.warnings if warning not in existing]
    warnings += effects.degradations(change) + prediction.warnings
    return [*warnings, *_kill_warnings(change.before, change.final)]


def _kill_warnings(before: Config, after: Config) -> Iterator[str]:
    """Warn of each lease that a change ends, if that limits the stop of units (E18)."""
    vacated = exclusive_slots(before.systems) - exclusive_slots(after.systems)
    for name in sorted({slot.system for slot in vacated}):
        system = before.systems[name]
        if system.units and system.fence is None and not system.disabled:
            yield (
                f"{name}: this change ends a lease, so a service that takes more than"
                f" {LeaseTerms.of(system).stop_time:.0f} s to stop may be killed; to give it any"
                f" time, first run 'flip disable {name}'"
            )


def key_warnings(current: Revision, wanted: Revision) -> list[str]:
    """Return a warning if a change makes the previous key current again, or leaves a weak one."""
    has_rotated = current.sealing and current.old_key
    if has_rotated and wanted.old_key != current.old_key and current.old_key in wanted.keys:
        return ["key: this is the previous key, so the last rotation is undone"]
    if wanted.old_key not in ("", current.old_key) and is_weak(wanted.old_key):
        return [
            "key: the weak key stays accepted, which is unsafe, until no server needs it or you run"
            " 'flip key --drop'"
        ]
    return []


def order_changes(before: Config, after: Config) -> list[str]:
    """Say for each system whose `vip_first` changes that a running service does not notice."""
    return [
        f"{name}: vip_first restarts nothing; it takes effect at the next start or stop"
        for name, system in after.systems.items()
        if name in before.systems and system.vip_first != before.systems[name].vip_first
    ]


def unit_changes(before: Config, after: Config, releases: Iterable[PredictedRelease]) -> list[str]:
    """Say for each system whose `units` change which of them its owners start or stop."""
    released = {release.system for release in releases}
    lines = []
    for name in sorted(before.systems.keys() & after.systems.keys()):
        former = before.systems[name]
        system = after.systems[name]
        if name in released and appended_units(former.units, system.units):
            continue  # something else causes a release, which the review lists
        if line := unit_change_line(former, system):
            lines.append(line)
    return lines


def server_changes(current: Revision, wanted: Revision) -> list[str]:
    """Describe the servers that a change invites, drops or removes, and the lost ones."""
    waiting = [id for id in wanted.wanted if id not in current.members]
    lost = [id for id in waiting if id in current.lost and id in current.wanted]
    joining = [id for id in waiting if id not in lost]
    dropped = [id for id in current.wanted if id not in current.members and id not in wanted.wanted]
    advice = "is still listed; remove it, or it rejoins when it starts"
    return [
        *(f"servers: {id} joins when it starts" for id in joining),
        *describe(
            {id: current.wanted.get(id, {}) for id in waiting},
            {id: wanted.wanted[id] for id in waiting},
            ("servers",),
        ),
        *(f"servers: {id} is lost and has no vote, but {advice}" for id in lost),
        *(
            f"servers: {id} is lost, and is no longer listed"
            for id in dropped
            if id in current.lost
        ),
        *(f"servers: {id} is no longer invited" for id in dropped if id not in current.lost),
        *(f"servers: {id} releases its data points, then leaves" for id in wanted.leaving),
    ]
