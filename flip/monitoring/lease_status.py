"""What a node says of exclusive systems: who has granted what to whom, and for how long."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

from flip.alarms import Alarm, AlarmCode
from flip.exclusive.lease import kept
from flip.exclusive.lease_permit import LeasePermit
from flip.monitoring.parts import NodeParts


def claimed(node: NodeParts, system: str) -> dict[str, Any] | None:
    """This node's rights in one system; None where nobody has to be asked.

    `points` has, by data point, the `number` of the claim, how long ago each voter that `granted`
    it was asked, what is `left` of the lease, and in how many seconds this node `lets_go` unless
    it is renewed; both are None without a quorum of grants.
    """
    right = node.grants.rights.get(system)
    if right is None:
        return None
    terms = right.claimant.terms
    return {
        "voters": list(terms.voters),
        "quorum": terms.quorum,
        "lease": terms.lease,
        "points": {
            datum: point
            for datum in node.config.systems[system].data
            if (point := _point(right, datum, node.clock.seconds())) is not None
        },
    }


def _point(right: LeasePermit, datum: str, now: float) -> dict[str, Any] | None:
    claimant = right.claimant
    number, deadline = claimant.number(datum), claimant.deadline(datum)
    if number is None:
        return None
    return {
        "number": list(number),
        "granted": {
            id: round(now - asked, 3) for id, asked in sorted(claimant.grants(datum).items())
        },
        "permitted": claimant.permitted(datum, now),
        "left": None if deadline is None else round(deadline + claimant.terms.margin - now, 3),
        "lets_go": None if deadline is None else round(deadline - now, 3),
    }


def why_waiting(node: NodeParts, system: str, datum: str) -> str:
    """Why this node does not serve yet what it has claimed and nobody else does."""
    right = node.grants.rights.get(system)
    if right is None or right.permitted(datum):
        return "its turn comes"
    terms, granted = right.claimant.terms, right.claimant.grants(datum)
    missing = [id for id in terms.voters if id not in granted]
    return (
        f"{len(granted)} of the {terms.quorum} voters that it needs have granted it; it has asked"
        f" {', '.join(missing)}"
    )


def voting(node: NodeParts) -> dict[str, Any]:
    """What this node, as a voter, has granted, by system and data point.

    `silent`: for how many more seconds it grants nothing; `answered`: how long ago; `kept`: for
    how many more seconds nobody else can get it.
    """
    now, lease_server = node.clock.seconds(), node.lease_server.voter.granted()
    granted: dict[str, dict[str, Any]] = {name: {} for name in node.lease_server.voter.systems}
    for (system, datum), (grant, answered) in sorted(lease_server.items()):
        granted[system][datum] = {
            "to": grant.node,
            "number": list(grant.number),
            "answered": round(now - answered, 3),
            "kept": max(0.0, round(answered + kept(grant.lease / 1000) - now, 3)),
        }
    return {"silent": max(0.0, round(node.silence.until - now, 3)), "granted": granted}


def alarms(node: NodeParts) -> Iterator[Alarm]:
    """Yield the alarms about lease voters."""
    if node.silence.alarm:
        yield Alarm(AlarmCode.VOTER_HOLD_DOWN, node.silence.alarm)
    now = node.clock.seconds()
    for name, right in node.grants.rights.items():
        silent, terms = right.claimant.silent(now), right.claimant.terms
        if silent:
            left = len(terms.voters) - len(silent)
            message = (
                f"{name}: this node is granted nothing by {_told(silent)}; {left} of"
                f" {len(terms.voters)} voters are left, and {terms.quorum} are needed"
            )
            yield Alarm(AlarmCode.VOTERS_UNREACHABLE, message, name, name)


def _told(silent: Mapping[str, float]) -> str:
    return ", ".join(f"{id} (silent for {seconds:.0f} s)" for id, seconds in silent.items())
