"""The arithmetic of quorum and failure verdicts, in numbers of servers.

A witness cannot tell the two sides of a partition apart, and answers both. It therefore only breaks
an exact tie: it lets half of the servers act, and never fewer.
"""

from __future__ import annotations

# Pseudo-voters. They cannot collide with members because server IDs contain no slash.
WITNESS = "/witness"  # breaks a tie; added by a voter that could reach a witness
OPERATOR = "/operator"  # an operator confirmed that the member is down: a quorum by itself


def can_tie(servers: int, quorum: int) -> bool:
    """Return whether a witness can decide anything: half of the servers, plus one, suffice."""
    return servers % 2 == 0 and quorum <= servers // 2 + 1


def nodes_needed(servers: int, quorum: int, *, witnessed: bool | None) -> int:
    """Return how many nodes, including itself, a node must reach to have quorum.

    A node that has a witness needs half of the servers in a tie, and otherwise at least a
    majority, even if `quorum` is lower.

    :param witnessed: whether the witness responds; None if the node has none.
    """
    if witnessed is None:
        return quorum
    if witnessed and can_tie(servers, quorum):
        return servers // 2
    return max(quorum, servers // 2 + 1)


def smallest_quorum(servers: int, quorum: int, *, has_witness: bool) -> int:
    """Return how many nodes have quorum together, if any witness responds."""
    return nodes_needed(servers, quorum, witnessed=True if has_witness else None)


def can_be_replaced(servers: int, quorum: int, *, has_witness: bool) -> bool:
    """Return whether a node can be without quorum while the other servers have one."""
    needed_alone = nodes_needed(servers, quorum, witnessed=False if has_witness else None)
    return needed_alone > 1 and smallest_quorum(servers, quorum, has_witness=has_witness) < servers


def votes_needed(servers: int, quorum: int, *, witnessed: bool) -> int:
    """Return how many nodes must vote against a member to mark it down.

    :param witnessed: whether any of the voters reached a witness.
    """
    return min(quorum, servers // 2) if witnessed and can_tie(servers, quorum) else quorum
