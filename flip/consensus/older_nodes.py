"""Keeps settings out of a cluster while one of its members does not support them.

Such a member could never activate the configuration, so no option overrides the refusal. A
`Generation` stands for the releases that support the same settings; a peer's feature bits show
which one it runs. Oldest first:

    generation     evidence
    FIRST          a record, and none of the following
    RESTARTS       its record supports restarts, or its response names the file that it runs
    SERVICES       the feature bit `SERVICES`
    ROLE_ANSWERS   that bit, and the bit `ROLE_ANSWERS`
    EXCLUSIVE_HOLD those bits, and the bit `EXCLUSIVE_HOLD`
    MAINTENANCE    those bits, and the bit `MAINTENANCE`
    ALERTS         those bits, and the bit `ALERTS`
"""

from __future__ import annotations

from collections.abc import Container, Iterator, Mapping
from types import MappingProxyType

from flip.abbreviation import few
from flip.config.changes.additions import Generation, additions, introduced
from flip.config.locations import ValidationIssue
from flip.consensus.revision import Values
from flip.membership.roster import Roster
from flip.wire.messages import (
    ALERTS,
    EXCLUSIVE_HOLD,
    MAINTENANCE,
    ROLE_ANSWERS,
    SERVICES,
    ConsensusResponse,
    RestartState,
)

Answers = Mapping[str, ConsensusResponse]
NO_ANSWERS: Answers = MappingProxyType({})


def generations(roster: Roster, answers: Answers = NO_ANSWERS) -> dict[str, Generation]:
    """Return the generation of each peer that has been heard of.

    :param answers: the peers' direct responses. They supplement the records, because an older node
        that relays a record drops the fields that it does not know, including the feature bits.
    """
    by_peer = {}
    for id in roster.others:
        member = roster[id]
        answer = answers.get(id)
        features = member.features | (answer.features if answer else 0)
        if features & SERVICES:
            by_peer[id] = _by_features(features)
        elif answer and answer.running:  # `Generation.FIRST` does not send this field
            by_peer[id] = Generation.RESTARTS
        elif member.record is not None:
            restarts = member.record.restart != RestartState.UNSUPPORTED
            by_peer[id] = Generation.RESTARTS if restarts else Generation.FIRST
    return by_peer


def _by_features(features: int) -> Generation:
    """Return the generation of a peer whose feature bits include `SERVICES`."""
    if not features & ROLE_ANSWERS:
        return Generation.SERVICES
    if not features & EXCLUSIVE_HOLD:
        return Generation.ROLE_ANSWERS
    if not features & MAINTENANCE:
        return Generation.EXCLUSIVE_HOLD
    if not features & ALERTS:
        return Generation.MAINTENANCE
    return Generation.ALERTS


def older_members(
    roster: Roster, than: Generation = Generation.RESTARTS, answers: Answers = NO_ANSWERS
) -> list[str]:
    """Return the peers that last ran a release before `than`; by default, those of `FIRST`."""
    return [id for id, generation in generations(roster, answers).items() if generation < than]


def refusals(
    roster: Roster,
    before: Values,
    after: Values,
    current: Container[str] = (),
    answers: Answers = NO_ANSWERS,
) -> Iterator[ValidationIssue]:
    """Yield an error for each setting that a change introduces and a member does not support.

    A member that is down counts, because it will return, unless the change removes it.

    :param before: the cluster-wide settings before the change, and `after` those after it.
    :param current: the IDs of peers to exempt, whatever their generation appears to be.
    """
    if not older_members(roster, than=max(Generation), answers=answers):
        return  # all peers run the newest generation
    for addition in introduced(before, after):
        older = [id for id in older_members(roster, addition.since, answers) if id not in current]
        running = [id for id in older if roster.present(id)]
        absent = [id for id in older if id not in running and id in after.get("servers", ())]
        if running:
            yield ValidationIssue(
                addition.path,
                f"the flip version on {few(running)} does not support {addition.what}; upgrade flip"
                " there first",
            )
        if absent:
            yield ValidationIssue(
                addition.path,
                f"the flip version last seen on {few(absent)} does not support {addition.what};"
                " upgrade and start flip there first, or remove the server",
            )


def unseen(
    roster: Roster, before: Values, after: Values, answers: Answers = NO_ANSWERS
) -> list[str]:
    """Return the peers of unknown version, if a change has settings that they may not support."""
    known = generations(roster, answers)
    unknown = [id for id in roster.others if id not in known and id in after.get("servers", ())]
    return unknown if unknown and introduced(before, after) else []


def outdated(roster: Roster, settings: Values) -> Iterator[tuple[str, str]]:
    """Yield each running peer that does not support the active settings, with a message.

    What is outdated here is the peer's release, not its configuration as in R7.
    """
    running = {
        id: generation
        for id, generation in generations(roster).items()
        if generation < max(Generation) and roster.present(id)
    }
    used = additions(settings) if running else []
    for id, generation in running.items():
        if lacking := [addition for addition in used if addition.since > generation]:
            yield id, f"{id} runs an older flip version, which does not support {few(lacking, 3)}"
