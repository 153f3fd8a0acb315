"""Following a primary (R11), as a pure state machine.

A role check shows that a service considers itself primary, not that it has the latest data. Of
several nodes that pass, the one that acquired last has received the clients' writes. Each change
of owner therefore begins a numbered *term*, and every other node defers to the owner of the latest
one. A node that has deferred for `OVERLAP` seconds has diverged from it. It is then *barred*, if it
is ready, and has either served or sees that primary pass too.

A `Term` is ordered by (number, appointed, owner). It is *appointed* if an operator has named its
owner, which has not acquired anything yet; that lifts the owner's bar. A node is a stale primary if
it has served, and the latest term is a different node's.

A check that gets no answer (`silent`) says nothing about the role, so it neither demotes nor bars.
The owner keeps what it holds until a peer is promoted, or until it could no longer learn of that.

`flip.reconciler.candidacy.roles` builds the `RoleView`, and applies the result.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

import msgspec
from msgspec.structs import replace

from flip.cluster.wire.messages import INCARNATIONS
from flip.cluster.wire.roles import ServiceRole, Term

OVERLAP = 30.0  # seconds for which a switchover may have two primaries
STEPPED_DOWN = (ServiceRole.STANDBY, ServiceRole.BARRED)


class RoleState(msgspec.Struct, frozen=True, omit_defaults=True):
    """One node's state in one system. A demotion clears all but `term`.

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

    :ivar passes: the state of its role check; None without an answer.
    :ivar ready: false without quorum, during a sync, and on being voted down.
    :ivar silent: whether the check has run, and got no answer.
    :ivar conclusive: whether a check that does not pass proves a standby. Otherwise the service may
        be a primary that is stopped or starting.
    :ivar isolated: whether it has been without quorum for longer than a stall or restart explains.
    :ivar awaited: the peers that may have replaced it; see `flip.reconciler.candidacy.peer_waits`.
    """

    me: str
    now: float
    passes: bool | None
    holds: bool
    ready: bool
    peers: Mapping[str, RolePeer]
    silent: bool = False
    conclusive: bool = True
    isolated: bool = False
    awaited: tuple[str, ...] = ()


def step(state: RoleState, view: RoleView) -> RoleState:
    """Return the state that follows from a situation.

    The node learns the latest term, and then the first case that applies decides:

    1. Its service has become a standby: it forgets all else.
    2. It is barred, or its check does not pass: nothing else changes.
    3. It holds, and has no rival: it is the owner, in a new term unless it already was.
    4. It has no rival, or the latest term is its own: it defers to nobody.
    5. It defers to its rival, and may be barred.
    """
    state = replace(state, interrupted=view.holds and (state.interrupted or not view.ready))
    term = _latest_term(state, view)
    if _is_demoted(state, view):
        return RoleState(term)
    appointed = term.appointed and term.owner == view.me
    state = replace(state, term=term, barred=state.barred and not appointed)
    if state.barred or not view.passes:
        return state
    primary = rival(state, view)
    if primary is None and view.holds:
        if term.owner != view.me or appointed:  # acquiring completes an appointment
            term = next_term(term, view.me)
        return replace(state, term=term, served=True, since=None)
    if primary is None or term.owner == view.me:
        return replace(state, since=None)
    return _defer(state, view, primary)


def _defer(state: RoleState, view: RoleView, primary: str) -> RoleState:
    """Measure for how long this node passes beside a different primary; bar it after `OVERLAP`."""
    # A time from before a reboot only shortens the measured overlap.
    since = view.now if state.since is None else min(state.since, view.now)
    # An owner that is silent but not voted down may have crashed, and this node been promoted.
    peer = view.peers.get(primary)
    overlaps = peer is not None and peer.responds and peer.role.passes
    certain = view.ready and (state.served or overlaps)
    return replace(state, since=since, barred=certain and view.now >= since + OVERLAP)


def _is_demoted(state: RoleState, view: RoleView) -> bool:
    """Return whether a node's service has become a standby.

    A check that fails while a peer serves as primary always shows that. Without such a primary, it
    must be conclusive, and the node must lack no writes: Sentinel and Patroni make a node that
    lacks them the standby of a dead primary, and then promote it.
    """
    if view.passes is not False:
        return False
    serving = (peer for peer in view.peers.values() if peer.holds and peer.responds)
    has_primary = view.ready and any(peer.role is ServiceRole.PRIMARY for peer in serving)
    # A node that is not ready, or waits for a peer, may have yet to learn that it was replaced.
    is_informed = view.ready and not view.awaited
    is_latest = is_informed and _latest_term(state, view).owner == view.me
    lacks_writes = state.barred or (state.served and not is_latest)
    return has_primary or (view.conclusive and not lacks_writes)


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
        return state.term  # that owner has not returned with the greater term
    if peer.holds:
        return latest
    return next_term(latest, view.me)  # outbid it


def next_term(term: Term, owner: str, *, appointed: bool = False) -> Term:
    """Return the term that follows one."""
    number = min(term.number + 1, INCARNATIONS - 1)  # peers accept no greater one
    return Term(number, appointed, owner)


def rival(state: RoleState, view: RoleView) -> str | None:
    """Return the peer to which a node defers if its own check passes, or None.

    The first of these that applies is the rival:

    1. The owner of the latest term, while it counts as the primary.
    2. Unless this node holds or is appointed: a peer that holds, and has neither stepped down nor
       been replaced by this node, or, for a stale node, any present primary.
    3. For a stale node, the owner of the latest term, even if that has been removed from the
       configuration: this node lacks its writes.
    """
    term = state.term
    peers = {id: peer for id, peer in view.peers.items() if peer.listed}
    if _owner_remains(state, peers.get(term.owner)):
        return term.owner
    stale = is_stale(state, view.me)
    replaced_by = term.owner if stale else None
    if view.holds or (term.appointed and term.owner == view.me):
        return replaced_by
    for id, peer in peers.items():
        is_replaced = peer.role is ServiceRole.STALE and term.owner == view.me
        if peer.holds and peer.role not in STEPPED_DOWN and not is_replaced:
            return id
        if stale and peer.present and peer.role is ServiceRole.PRIMARY:
            return id
    return replaced_by


def is_stale(state: RoleState, me: str) -> bool:
    """Return whether a node has served, and a different one has been the owner since."""
    return state.served and state.term.owner != me


def _owner_remains(state: RoleState, owner: RolePeer | None) -> bool:
    """Return whether the peer that owns the latest term still counts as the primary.

    A promoted standby replaces an absent owner. A former owner does not, because it lacks writes.
    """
    if owner is None or not (owner.present or state.served):
        return False
    stepped_down = owner.role in STEPPED_DOWN and owner.term >= state.term  # not an older report
    return not stepped_down


def successor(state: RoleState, view: RoleView) -> str | None:
    """Return the promoted peer to which a silent owner yields, or None.

    A former owner that returns reports itself as primary until it has learned of the latest term.
    """
    for id, peer in view.peers.items():
        promoted = peer.role is ServiceRole.PRIMARY and peer.term >= state.term
        if promoted and peer.listed and peer.present:
            return id
    return None


def excluded(state: RoleState, view: RoleView) -> bool:
    """Return whether a node must not serve, for any reason except that it is a standby."""
    if state.barred:
        return True
    if view.silent:
        replaced = rival(state, view) is not None or successor(state, view) is not None
        return replaced or view.isolated or not view.holds
    return view.passes is True and (rival(state, view) is not None or bool(view.awaited))


def role_of(state: RoleState, view: RoleView) -> ServiceRole:
    """Return the role that a node reports."""
    if view.silent:
        # Peers of every version replace a present owner only when it reports a standby.
        yields = state.term.owner == view.me and successor(state, view) is not None
        return ServiceRole.STANDBY if yields else ServiceRole.UNKNOWN
    if state.barred and view.passes is not False:
        return ServiceRole.BARRED
    if view.passes is None:
        return ServiceRole.UNKNOWN
    if not view.passes:
        return ServiceRole.STANDBY
    if is_stale(state, view.me):
        return ServiceRole.STALE
    return ServiceRole.PRIMARY


def inherit(origins: list[RoleState]) -> RoleState:
    """Return a system's state after a change, given those of the systems that it continues."""
    latest = max(origins, key=lambda state: state.term, default=RoleState())
    return replace(latest, barred=any(state.barred for state in origins))
