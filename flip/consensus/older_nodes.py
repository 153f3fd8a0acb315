"""Keeps settings out of a cluster while one of its members does not support them.

Such a member could never activate the configuration, so no option overrides the refusal.
"""

from __future__ import annotations

from collections.abc import Container, Iterator

from flip.config.changes.additions import additions, introduced
from flip.config.locations import ValidationIssue
from flip.consensus.revision import Values
from flip.log import few
from flip.membership.roster import Roster
from flip.wire.messages import RestartState


def older_members(roster: Roster) -> list[str]:
    """Return the peers whose last record came from a release without `additions`.

    Those releases are the ones that do not announce graceful restarts.
    """
    records = ((id, roster[id].record) for id in roster.others)
    return [id for id, one in records if one and one.restart == RestartState.UNSUPPORTED]


def refusals(
    roster: Roster, before: Values, after: Values, current: Container[str] = ()
) -> Iterator[ValidationIssue]:
    """Yield an error for each setting that a change introduces and a member does not support.

    A member that is down counts, because it will return, unless the change removes it.

    :param current: the peers that have just shown that they are not older. An older node truncates
        the records that it relays.
    """
    older = [id for id in older_members(roster) if id not in current]
    running = [id for id in older if roster.present(id)]
    absent = [id for id in older if id not in running and id in after.get("servers", ())]
    for one in introduced(before, after) if running or absent else ():
        if running:
            yield ValidationIssue(
                one.path,
                f"the flip version on {few(running)} does not support {one.what}; upgrade flip"
                " there first",
            )
        if absent:
            yield ValidationIssue(
                one.path,
                f"the flip version last seen on {few(absent)} does not support {one.what}; upgrade"
                " and start flip there first, or remove the server",
            )


def unseen(roster: Roster, before: Values, after: Values) -> list[str]:
    """Return the peers of unknown version, if a change has settings that they may not support."""
    found = [
        id for id in roster.others if roster[id].record is None and id in after.get("servers", ())
    ]
    return found if found and introduced(before, after) else []


def outdated(roster: Roster, settings: Values) -> Iterator[tuple[str, str]]:
    """Yield each running peer that does not support the active settings, with a message."""
    running = [*filter(roster.present, older_members(roster))]
    if used := running and additions(settings):
        for id in running:
            yield id, f"{id} runs an older flip version, which does not support {few(used, 3)}"
