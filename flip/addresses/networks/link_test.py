"""Tests one link: sends the requests that `NeighbourEvidence` chooses, and asks the peers."""

from __future__ import annotations

import math
from collections.abc import Callable, Sequence
from functools import lru_cache
from random import Random
from typing import NamedTuple

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorTime

from flip.addresses.networks.link_evidence import LinkStage, NeighbourEvidence, Sighting
from flip.addresses.networks.vip_links import VipLink
from flip.addresses.peers.peer_probes import running
from flip.addresses.peers.resolution import UNHEARD, control_for, source_for
from flip.addresses.vips.view import ViewHolder
from flip.base.log import Logger
from flip.cluster.membership.probe import TRIES
from flip.cluster.membership.roster import Roster
from flip.cluster.wire.messages import ProbeReport, ProbeRequest
from flip.config import Config
from flip.errors import AddressError
from flip.kernel.interface import Address, Kernel, Neighbour
from flip.kernel.netlink.rtnetlink import pack

SHORTEST_STEP = 0.25  # seconds; the turns of a port then need 4 of its 10 frames per second
PEERS = 3  # the most that are asked in one round, and that are listed as neighbours
GATEWAY_ASKERS = 3  # nodes at rest; the replies to a fourth would exceed the limit of its port
SPARE = 5  # frames that a second request leaves, or one announcement would delay the verdict
RELIST = 5.0  # seconds after which a link without a reply gets a new list of neighbours

_log = Logger()


def step_length(config: Config) -> float:
    """Return the seconds between two steps; `TRIES` of them make a link count as cut."""
    return max(SHORTEST_STEP, config.ping_timeout / TRIES)


class Surroundings(NamedTuple):
    """What the tests of all links use.

    :ivar send: sends a message to a peer.
    """

    clock: IReactorTime
    kernel: Kernel
    rng: Random
    view: ViewHolder
    roster: Roster
    send: Callable[[str, ProbeRequest], None]


class _Question(NamedTuple):
    peer: str
    ip: str
    round: int


class LinkTest:
    """The requests on one link, and their results.

    :param resumed: called when the link works after a miss, with the interface and `reached_at`.
    :ivar own: the host's own addresses on the link.
    :ivar cut: why this host is cut off from the link, or None.
    :ivar awaited_until: how long this node waits for the first reply after a start or a return of
        the carrier; None if it does not wait.
    :ivar can_send: false if no request of the last turn could be sent.
    :ivar asked_at: when its last turn began.
    :ivar reached_at: when this host was last known to be reached on the link.
    """

    def __init__(
        self,
        surroundings: Surroundings,
        interface: str,
        vips: VipLink,
        resumed: Callable[[str, float], None],
    ) -> None:
        self._clock, self._kernel, self._rng, self._view, self._roster, self._send = surroundings
        self.interface = interface
        self.vips = vips
        self._resumed = resumed
        self.evidence = NeighbourEvidence(interface)
        self.own: tuple[Address, ...] = ()
        self.cut: str | None = None
        self.awaited_until: float | None = None
        self.can_send = True
        self.asked_at = -math.inf
        self.reached_at = self._clock.seconds()
        self._is_turn_open = False  # a request has been sent, and has had no reply yet
        self._listed_at = -math.inf
        self._questions: dict[int, _Question] = {}  # of the present round, by nonce

    @property
    def is_up(self) -> bool:
        """Whether the link has a carrier."""
        link = self._kernel.links().get(self.interface)
        return link is not None and link.up

    @property
    def is_awaited(self) -> bool:
        """Whether this node waits for the first reply."""
        return self.awaited_until is not None

    @property
    def is_at_rest(self) -> bool:
        """Whether the last turn has had a reply, so that nothing needs a verdict."""
        return self.evidence.stage is LinkStage.ANSWERING and not (self.cut or self.is_awaited)

    def restart(self) -> Deferred[None]:
        """Begin a search, because the link is new or has regained its carrier; fire once ready."""
        self.evidence.search()
        self._is_turn_open = False
        self.reached_at = self._clock.seconds()
        return self._list_neighbours()

    def begin_turn(self) -> None:
        """Send this turn's requests. Without room in the budget for any, there is no turn."""
        requests = self.evidence.requests()
        room = self._kernel.budget.room(self.interface)
        if not room:
            return
        self.asked_at = self._clock.seconds()
        affordable = requests if room > SPARE else requests[:1]
        sent = [self._ask(neighbour) for neighbour in affordable]
        self._is_turn_open = self.can_send = any(sent) or not requests

    def _ask(self, neighbour: Neighbour) -> bool:
        """Send a request; return whether that has succeeded."""
        try:
            self._kernel.ask_neighbour(neighbour, _source(neighbour.ip, self.own))
        except AddressError as error:
            _log.debug("cannot test {interface}: {error}", interface=self.interface, error=error)
            return False
        return True

    def answered(self, replies: Sequence[Neighbour]) -> None:
        """Record replies. That of a VIP counts, but a VIP may move, so it is never asked for."""
        vips = self._view.current.cluster_vips
        hosts = [reply for reply in replies if reply.ip not in vips]
        has_vip = len(hosts) < len(replies)  # which is on a peer
        if has_vip or self.evidence.accept(hosts, is_cut=self.cut is not None):
            self._count_replies(hosts)

    def _count_replies(self, replies: Sequence[Neighbour]) -> None:
        self._reached()
        self.evidence.answered(replies)
        self._is_turn_open = False

    def _reached(self) -> None:
        if self.evidence.misses or self.evidence.stage is LinkStage.SILENT or self.cut:
            self._resumed(self.interface, self.reached_at)
        self.reached_at = self._clock.seconds()
        self.cut = None
        self.awaited_until = None

    def end_turn(self) -> None:
        """Count a turn without a reply as a miss, and draw the conclusions."""
        if not self._is_turn_open:
            return
        self._is_turn_open = False
        if self._clock.seconds() - self._listed_at >= RELIST:
            self._list_neighbours()
        if self.evidence.missed():
            self._ask_peers()
        if (bystander := self.evidence.fallback) is not None:
            self._count_replies([bystander])
        elif (proof := self.evidence.proof) is not None:
            self.cut = self._describe(proof)
            self.evidence.end_search()
        if self.evidence.stage is LinkStage.SILENT:
            self.awaited_until = None

    def _describe(self, proof: Sighting) -> str:
        return (
            f"{self._view.current.config.id} reaches no neighbour on {self.interface}, but"
            f" {proof.peer} reaches {proof.ip} there"
        )

    def peers(self) -> dict[str, str]:
        """Return the running peers that have the link too, each with a system that is on it."""
        verifiers = self._view.current.verifiers
        systems = {peer: name for name in self.vips.places for peer in verifiers.get(name, ())}
        return {peer: systems[peer] for peer in running(self._roster, systems)}

    def _ask_peers(self) -> None:
        """Have some peers ask for a neighbour, and then for this host."""
        self._questions.clear()
        systems = self.peers()
        peers = self._rng.sample(list(systems), len(systems))
        peers.sort(key=self.evidence.has_seen_one, reverse=True)
        servers = self._view.current.config.servers
        for peer in peers[:PEERS]:
            ip = self.evidence.neighbour_for(peer, servers[peer].ip)
            if ip is None:
                continue
            nonce = self._rng.getrandbits(63)
            self._questions[nonce] = _Question(peer, ip, self.evidence.round)
            control = control_for(ip, self.own)
            request = ProbeRequest(  # `send` fills in the incarnation and the digest
                incarnation=0,
                digest=0,
                nonce=nonce,
                system=systems[peer],
                place=self.vips.places[systems[peer]],
                vips=(pack(ip),),
                control=pack(control) if control else b"",
            )
            self._send(peer, request)

    def reported(self, peer: str, report: ProbeReport) -> None:
        """Record a peer's report, if it answers a question about this link."""
        question = self._questions.pop(report.nonce, None)
        if question is None or question.peer != peer or not report.macs:
            return
        own_macs = {link.mac for link in self._kernel.links().values()} - {b""}
        if not own_macs.isdisjoint(report.macs):
            self.evidence.reached()
            self._reached()
            return
        # A host that has neither an address nor a reply so far may just be unable to ask.
        can_tell = bool(self.own) or self.evidence.has_worked
        if not can_tell or not report.macs[0] or UNHEARD in report.macs:
            return
        self.evidence.sighted(peer, question.ip, question.round)
        if self.evidence.stage is LinkStage.SILENT and self.cut is None:
            self.evidence.search()

    def _list_neighbours(self) -> Deferred[None]:
        self._listed_at = self._clock.seconds()
        return Deferred.fromCoroutine(self._rank()).addErrback(
            lambda failure: _log.failure("unexpected error while listing neighbours", failure)
        )

    async def _rank(self) -> None:
        """List the gateways, the peers and the hosts in the neighbour cache.

        A peer's address on this link is unknown, but by default Linux answers ARP for any of its
        addresses.
        """
        try:
            gateways = self._kernel.gateways_on(self.interface)
            cached = await self._kernel.neighbours_on(self.interface)
        except AddressError:
            return  # the last list stays
        view = self._view.current
        ids = {id: None for name in self.vips.places for id in view.verifiers.get(name, ())}
        peers = [ip for id in ids if _version(ip := view.config.servers[id].ip) == 4]

        def usable(ips: Sequence[str]) -> list[str]:
            wanted = (ip for ip in ips if _version(ip) in self.vips.versions)
            return [ip for ip in wanted if ip not in view.cluster_vips]

        others = usable(self._rng.sample(cached, len(cached)))
        if sum(id < view.config.id for id in ids) < GATEWAY_ASKERS:
            self.evidence.rank(usable([*gateways, *peers[:PEERS]]), others)
        else:
            self.evidence.rank(usable([*peers[:1], *gateways, *peers[1:PEERS]]), others)


@lru_cache(maxsize=256)
def _source(ip: str, own: tuple[Address, ...]) -> str | None:
    """Return the own address from which to ask for an IP, if there is any of its version."""
    alike = (address.ip for address in own if address.version == _version(ip))
    return source_for([ip], own) or next(alike, None)


def _version(ip: str) -> int:
    return 6 if ":" in ip else 4
