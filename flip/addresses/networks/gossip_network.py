"""Tests the second path of gossip, and judges a failure of the cluster's network.

While gossip takes the second path, no node is voted down. A node's backends or storage may be
behind the failed network, however. A node that alone has lost it is *stranded*, and hands its
resources over. Like a cut from a VIP's link, that needs evidence from both sides:

- A peer names the node in its record once the first path between the two is broken, and it has
  since reached a third node or a witness on that network for a whole `ping_timeout`.
- The node itself has no partner left there.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterator, Mapping, Sequence, Set
from typing import NamedTuple

from msgspec import field
from twisted.internet.interfaces import IReactorTime

from flip.addresses.neighbours.conflicts import ConditionLog
from flip.addresses.networks.link_test import step_length
from flip.addresses.networks.link_verdicts import SUBJECT
from flip.addresses.peers.peer_probes import running
from flip.addresses.vips.view import ViewHolder
from flip.cluster.membership.datagram import GossipProtocol
from flip.cluster.membership.member import Change
from flip.cluster.membership.roster import Roster
from flip.cluster.membership.second_path import Detour
from flip.cluster.wire.eligibility import ExclusionCause
from flip.cluster.wire.impairments import calls_stranded, has_lost_first_path
from flip.kernel.interface import Kernel
from flip.process.memories import Memory
from flip.reconciler.candidacy.eligibility import Eligibility

TEST_INTERVAL = 60.0  # seconds between two tests of the second path to a peer
TEST_RETRY = 2.0  # seconds until an unanswered test is repeated
NEW_PEER_DELAY = 1.0  # the most seconds until the first test
TEST_ATTEMPTS = 3  # unanswered tests after which the path does not work, at least one per link


class Partners(NamedTuple):
    """What the failure detector knows about the other hosts on the cluster's network.

    :ivar is_cut: returns whether a peer's last probe got no direct answer.
    :ivar witnesses: returns the send time of the newest ping that each witness has answered.
    :ivar rounds_began: returns the time from which the rounds of probes count, if they run.
    """

    is_cut: Callable[[str], bool] = lambda peer: False
    witnesses: Callable[[], Mapping[str, float]] = dict
    rounds_began: Callable[[], float | None] = lambda: None


class PathState(NamedTuple):
    """The second path to one peer.

    :ivar works: None until that is known.
    :ivar is_needed: whether the first path has failed.
    """

    interface: str
    works: bool | None
    is_needed: bool


class GossipNetworkMemory(Memory, frozen=True):
    """The failures of the cluster's network.

    :ivar detoured: by peer, the first and last time at which only the second path has worked.
    :ivar exclusion: the message, if this node is stranded.
    """

    detoured: dict[str, tuple[float, float]] = field(default_factory=dict)
    stranded_peers: frozenset[str] = frozenset()
    exclusion: str | None = None


class GossipNetwork:
    """Keeps `GossipProtocol.second_path` up to date, and makes a stranded node ineligible.

    :param held_systems: see `LinkVerdicts`.
    :param changed: called when `SecondPath.lost` or `stranded_peers` has changed.
    :ivar stranded_peers: those that this node names in its record.
    """

    def __init__(
        self,
        clock: IReactorTime,
        kernel: Kernel,
        view: ViewHolder,
        roster: Roster,
        protocol: GossipProtocol,
        eligibility: Eligibility,
        *,
        partners: Partners,
        held_systems: Callable[[], Set[str]],
        events: ConditionLog,
        changed: Callable[[], None],
    ) -> None:
        self.stranded_peers: frozenset[str] = frozenset()
        self._clock = clock
        self._kernel = kernel
        self._view = view
        self._roster = roster
        self._protocol = protocol
        self._path = protocol.second_path
        self._eligibility = eligibility
        self._partners = partners
        self._held_systems = held_systems
        self._events = events
        self._changed = changed
        self._interface: str | None = None  # of the cluster's network; None until `use`
        self._tested_at: dict[str, float] = {}  # by peer
        self._tests_due = -math.inf  # when to look for a due test again
        self._alone_since: dict[str, float] = {}  # since when others work, but not that peer
        self._exclusion: str | None = None

    def use(self, interface: str, network: str, detours: Sequence[Detour]) -> None:
        """Set the interface and the description of the cluster's network, and the other links."""
        self._interface = interface
        self._path.network = network
        self._path.detours = detours
        if not detours:
            self._path.keep_only(())
            self._tested_at.clear()
            self._publish(lost=frozenset(), stranded=frozenset())
            self._set_exclusion(None)

    @property
    def has_second_path(self) -> bool:
        """True if any link can carry the second path."""
        return bool(self._path.detours)

    def step(self) -> None:
        """Send a test if one is due, and judge the cluster's network."""
        if not self._path.detours:
            return
        if self._clock.seconds() >= self._tests_due:
            self._test_next(running(self._roster, self._roster.others))
        if self._has_doubts():
            self._judge(running(self._roster, self._roster.others))

    def _has_doubts(self) -> bool:
        """Return whether there may be anything to judge; this is the cost of an idle step."""
        if self._alone_since or self.stranded_peers or self._path.lost or self._exclusion:
            return True
        for peer in self._roster.others:
            record = self._roster[peer].record
            if self._path.peers[peer].detoured_since < math.inf or (record and record.impairments):
                return True
        return False

    def member_changed(self, change: Change) -> None:
        """Keep a starting node that a peer names from taking anything back before the next step.

        It is not judged at once, because the peer's word may be about an earlier run, and the copy
        on the first path may just be slower.
        """
        if not self._path.detours or not calls_stranded(change.record, self._roster.me):
            return
        has_contact = any(paths.heard_first > -math.inf for paths in self._path.peers.values())
        if has_contact or self._exclusion is not None:
            return
        if systems := sorted({*self._view.current.config.me.systems} - self._held_systems()):
            self._eligibility.add(
                ExclusionCause.UNCHECKED,
                systems,
                SUBJECT + "the cluster's network",
                message=f"no peer has answered on {self._path.network} yet",
                seconds=2 * step_length(self._view.current.config),
            )

    def _judge(self, peers: Sequence[str]) -> None:
        lost = frozenset(filter(self._is_lost, peers))
        me = self._roster.me
        broken = lost | {id for id in peers if has_lost_first_path(self._roster[id].record, me)}
        doubted = broken | {id for id in peers if self._path.peers[id].detoured_since < math.inf}
        self._alone_since = {id: self._alone_since.get(id, self._clock.seconds()) for id in doubted}
        if doubted or self.stranded_peers or self._path.lost or self._exclusion:
            last_contact = max(self._contacts(broken), default=-math.inf)
            self._publish(lost, self._find_stranded_peers(peers, broken, last_contact))
            self._judge_this_node(peers, last_contact)

    def state(self, peer: str) -> PathState | None:
        """Return the state of the second path to a peer, or None if this node has none."""
        if not self._path.detours:
            return None
        paths = self._path.peers[peer]
        is_needed = peer in self._path.lost
        works: bool | None = None
        if is_needed or (paths.has_passed and not self._has_failed(peer)):
            works = True
        elif self._has_failed(peer):
            works = False
        return PathState(self._path.detour_to(peer).interface, works, is_needed)

    def memory(self) -> GossipNetworkMemory:
        """Return the current state."""
        detoured = {
            peer: (paths.detoured_since, paths.heard_second)
            for peer, paths in self._path.peers.items()
            if paths.detoured_since < math.inf
        }
        return GossipNetworkMemory(detoured, self.stranded_peers, self._exclusion)

    def resume(self, memory: GossipNetworkMemory) -> None:
        """Go on using the second path, and stay excluded until the network works again."""
        if self._interface is not None and not self._path.detours:
            return
        peers = frozenset(self._roster.others)
        for peer in peers & memory.detoured.keys():
            paths = self._path.peers[peer]
            paths.detoured_since, paths.heard_second = memory.detoured[peer]
        self._publish(frozenset(filter(self._is_lost, peers)), memory.stranded_peers & peers)
        self._set_exclusion(memory.exclusion)

    def _test_next(self, peers: Sequence[str]) -> None:
        """Test the second path to the first peer that is due, on the next link after a failure."""
        now = self._clock.seconds()
        dues = [now + NEW_PEER_DELAY]
        for peer in peers:
            paths = self._path.peers[peer]
            is_retry = paths.failed_tests and not self._has_failed(peer)
            pause = TEST_RETRY if is_retry else TEST_INTERVAL
            dues.append(self._tested_at.get(peer, -math.inf) + pause)
            if now >= dues[-1]:
                if paths.failed_tests and not self._path.needs_copy(peer):
                    paths.place += 1
                paths.failed_tests += 1  # until the answer arrives
                self._tested_at[peer] = now
                self._protocol.test_second_path(peer)
                return
        self._tests_due = min(dues)

    def _has_failed(self, peer: str) -> bool:
        attempts = max(TEST_ATTEMPTS, len(self._path.detours))
        return self._path.peers[peer].failed_tests > attempts  # the last may be on its way

    def _is_lost(self, peer: str) -> bool:
        paths = self._path.peers[peer]
        return paths.heard_second - paths.detoured_since >= self._view.current.config.ping_timeout

    def _contacts(self, broken: frozenset[str]) -> Iterator[float]:
        """Yield the time of the last contact with each peer and witness on this network."""
        for peer, paths in self._path.peers.items():
            if peer not in broken and not self._partners.is_cut(peer):
                yield paths.heard_first
        link = self._kernel.links().get(self._interface or "")
        for address, sent in self._partners.witnesses().items():
            if link is not None and self._kernel.outgoing(address) == link.number:
                yield sent

    def _is_recent(self, time: float) -> bool:
        config = self._view.current.config
        return self._clock.seconds() - time <= config.ping_timeout + config.gossip_interval

    def _find_stranded_peers(
        self, peers: Sequence[str], broken: frozenset[str], last_contact: float
    ) -> frozenset[str]:
        """Return the peers to name. One that has stopped stays named, for its next start."""
        if not self._is_recent(last_contact):
            self._alone_since.clear()
            return frozenset()
        timeout = self._view.current.config.ping_timeout
        found = {peer for peer in broken if last_contact - self._alone_since[peer] >= timeout}
        kept = {
            peer
            for peer in self.stranded_peers.intersection(self._roster.others)
            if peer in broken or peer not in peers
        }
        return frozenset(found | kept)

    def _publish(self, lost: frozenset[str], stranded: frozenset[str]) -> None:
        if (lost, stranded) != (self._path.lost, self.stranded_peers):
            self._path.lost = lost
            self.stranded_peers = stranded
            self._changed()

    def _judge_this_node(self, peers: Sequence[str], last_contact: float) -> None:
        """Exclude this node if it is stranded; only a partner on the network ends that."""
        me = self._roster.me
        accusers = [id for id in peers if calls_stranded(self._roster[id].record, me)]
        if self._is_recent(last_contact):
            if self._exclusion is not None:
                self._events.note("link", f"this node reaches {self._path.network} again")
            self._set_exclusion(None)
        elif accusers and self._exclusion is None:
            message = f"{me} has lost {self._path.network}, which still works for {accusers[0]}"
            self._events.warn("link", message)
            self._set_exclusion(message)

    def _set_exclusion(self, message: str | None) -> None:
        if message == self._exclusion:
            return
        self._exclusion = message
        if message is None:
            self._eligibility.remove(ExclusionCause.STRANDED)
        else:
            self._eligibility.add(ExclusionCause.STRANDED, message=message)
