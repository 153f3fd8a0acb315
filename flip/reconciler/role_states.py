"""Following a primary (R11), as a pure state machine.

A role check shows that a service considers itself primary, not that it has the latest data. Of
several nodes that pass, the one that acquired last has received the clients' writes. Each change
of owner therefore begins a numbered *term*, and every other node defers to the owner of the latest
one. A node that has deferred for `OVERLAP` seconds has diverged from it, and is *barred*.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

import msgspec
from msgspec.structs import replace

from flip.wire.messages import INCARNATIONS
from flip.wire.roles import ServiceRole, Term

OVERLAP = 30.0  # seconds for which a switchover may have two primaries
STEPPED_DOWN = (ServiceRole.STANDBY, ServiceRole.BARRED)


class RoleState(msgspec.Struct, frozen=True, omit_defaults=True):
    """One node's state in one system. A failure of its role check clears all but `term`.

    :ivar served: whether it has been the owner.
    :ivar since: when it began to defer to a different primary.
    :ivar interrupted: whether peers may have replaced it since it acquired what it holds.
    """

    term: Term = Term()
    served: bool = False
    since: float | None = None
    barred: bool = False
    interrupted: bool = False


class RolePeer(NamedTuple):
    """What is known of a peer; of an absent one, its last report.

    :ivar listed: whether it is a server of the system.
    :ivar responds: whether it is present and has answered the last probe.
    :ivar holds: whether it is present, and holds or is acquiring a data point.
    """

    role: ServiceRole
    term: Term
    listed: bool = True
    present: bool = True
    responds: bool = True
    holds: bool = False


class RoleView(NamedTuple):
    """The input: a node's present situation.

    :ivar passes: the state of its role check; None without a result.
    :ivar ready: false without quorum, during a sync, and on being voted down.
    """

    me: str
    now: float
    passes: bool | None
    holds: bool
    ready: bool
    peers: Mapping[str, RolePeer]


def step(state: RoleState, view: RoleView) -> RoleState:
    """Return the state that follows from a situation."""
    state = replace(state, interrupted=view.holds and (state.interrupted or not view.ready))
    term = _latest_term(state, view)
    if view.passes is False:
        return RoleState(term)
    appointed = term.appointed and term.owner == view.me
    state = replace(state, term=term, barred=state.barred and not appointed)
    if state.barred or view.passes is None:
        return state
    other = rival(state, view)
    if other is None and view.holds:
        own = term if term.owner == view.me and not appointed else next_term(term, view.me)
        return replace(state, term=own, served=True, since=None)
    if other is None or term.owner == view.me:
        return replace(state, since=None)
    # A time from before a reboot only shortens the measured overlap.
    since = view.now if state.since is None else min(state.since, view.now)
    # An owner that is silent but not voted down may have crashed, and this node been promoted.
    peer = view.peers[other]
    certain = view.ready and (state.served or (peer.responds and peer.role.passes))
    return replace(state, since=since, barred=certain and view.now >= since + OVERLAP)


def _latest_term(state: RoleState, view: RoleView) -> Term:
    """Return the greatest known term, unless this node knows that it is the latest owner.

    An uninterrupted owner can see a greater term if it acquired while that term's nodes were all
    absent. It then outbids that term's owner as soon as it returns.
    """
    latest = max((state.term, *(peer.term for peer in view.peers.values())))
    owns = view.holds and state.term.owner == view.me and not state.interrupted
    if not owns or latest.appointed or latest.owner == view.me:
        return latest
    peer = view.peers.get(latest.owner)
    if peer is None or not peer.present or peer.term != latest:
        return state.term
    return latest if peer.holds else next_term(latest, view.me)


def next_term(term: Term, owner: str, *, appointed: bool = False) -> Term:
    """Return the term that follows one."""
    return Term(min(term.number + 1, INCARNATIONS - 1), appointed, owner)


def rival(state: RoleState, view: RoleView) -> str | None:
    """Return the peer to which a node defers if its own check passes, or None.

    A node that was promoted replaces an absent owner. One that was the owner earlier, and has been
    primary ever since, lacks that owner's writes; it also gives way to a promoted node.
    """
    term, peers = state.term, {id: peer for id, peer in view.peers.items() if peer.listed}
    owner = peers.get(term.owner)
    if owner is not None and (owner.present or state.served):
        stepped_down = owner.role in STEPPED_DOWN and owner.term >= term  # not an older report
        if not stepped_down:
            return term.owner
    if view.holds or (term.appointed and term.owner == view.me):
        return None
    stale = state.served and term.owner != view.me
    for id, peer in peers.items():
        if peer.holds and peer.role not in STEPPED_DOWN:
            return id
        if stale and peer.present and peer.role is ServiceRole.PRIMARY:
            return id
    return None


def excluded(state: RoleState, view: RoleView) -> bool:
    """Return whether a node must not serve although its check has not failed."""
    return state.barred or (view.passes is True and rival(state, view) is not None)


def role_of(state: RoleState, view: RoleView) -> ServiceRole:
    """Return the role that a node reports."""
    if state.barred:
        return ServiceRole.BARRED
    if view.passes is None:
        return ServiceRole.UNKNOWN
    if not view.passes:
        return ServiceRole.STANDBY
    return (
        ServiceRole.STALE if state.served and state.term.owner != view.me else ServiceRole.PRIMARY
    )


def inherit(origins: list[RoleState]) -> RoleState:
    """Return a system's state after a change, given those of the systems that it continues."""
    latest = max(origins, key=lambda one: one.term, default=RoleState())
    return replace(latest, barred=any(one.barred for one in origins))
