"""Explains why too few nodes have voted on a change, for the node and for commands."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from flip.base.advice import command

WITHOUT_VOTE = (
    "{}: its state directory is new, so it cannot vote until a majority of the other nodes is"
    " online and has admitted it."
)
NEEDS_MAJORITY = (
    "A change needs more than half of all servers, so both of a pair; a witness has no vote."
)


def missing_votes(answer: Mapping[str, Any]) -> Iterator[str]:
    """Yield the reason of each node that is missing in the answer to a change, and the remedy."""
    complaints: Mapping[str, str] = answer.get("complaints", {})
    silent = []
    for id in answer.get("missing", ()):
        if id in complaints:
            yield f"{id}: {complaints[id]}"
        elif id in answer.get("without_vote", ()):
            yield WITHOUT_VOTE.format(id)
        else:
            silent.append(id)
    if silent and answer["outcome"] == "unchanged":
        yield NEEDS_MAJORITY
        yield urgent_change(silent)


def urgent_change(absent: Sequence[str]) -> str:
    """Return how to make a change without some nodes."""
    names = ", ".join(absent)
    return (
        f"If the change cannot wait for {names}, make sure that flip does not run there, run"
        f" '{command('flip', 'confirm-down', *absent)}' (with --force if there is no terminal), and"
        " repeat the change. A node that returns takes it over."
    )
