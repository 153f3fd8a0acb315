"""Finds out whether this node is cut off from a VIP's link that still has a carrier.

Gossip shows such a cut only for its own link. This *link watch* has a `LinkTest` for each link. In
each step, it gives a turn to one link of each physical port: to one that is being searched, or else
to the one that has waited longest. So a port carries the same traffic with any number of VLANs.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Mapping, Sequence
from typing import NamedTuple

from flip.addresses.networks.link_evidence import ROUND_TURNS, SEARCH_TURNS, LinkStage
from flip.addresses.networks.link_test import LinkTest, Surroundings, step_length
from flip.addresses.networks.link_verdicts import LinkVerdicts
from flip.addresses.networks.vip_links import VipLink
from flip.addresses.peers.verifier import own_addresses
from flip.base.timers import Timers
from flip.cluster.membership.probe import TRIES
from flip.cluster.wire.messages import ProbeReport
from flip.kernel.arp_ndp.budget import WINDOW, port_of
from flip.kernel.interface import Neighbour
from flip.process.memories import Memory
from flip.reconciler.candidacy.eligibility import Exclusion

SILENT_STEPS = 4  # from one turn of a silent link to the next
POLL = 0.01  # seconds between two looks for the reply of an awaited link


class _RememberedLink(NamedTuple):
    """See `LinkTest` and `NeighbourEvidence`."""

    interface: str
    first: str | None
    cut: str | None
    reached_at: float | None  # None if it has never worked
    awaited_until: float | None


class LinkWatchMemory(Memory, frozen=True):
    """What is known about the links.

    :ivar exclusions: each exclusion that is in force, with its message.
    """

    links: tuple[_RememberedLink, ...] = ()
    exclusions: tuple[tuple[Exclusion, str], ...] = ()


class LinkWatch:
    """Schedules the tests of the links, and passes their results to `verdicts`.

    :param announce: announces the held VIPs of an interface.
    """

    def __init__(
        self, surroundings: Surroundings, verdicts: LinkVerdicts, announce: Callable[[str], None]
    ) -> None:
        self.tests: dict[str, LinkTest] = {}  # by interface
        self._surroundings = surroundings
        self._clock = surroundings.clock
        self._kernel = surroundings.kernel
        self._view = surroundings.view
        self._verdicts = verdicts
        self._announce = announce
        self._acquired_at = -math.inf
        self._resting_until = -math.inf  # only searches have turns until then
        self._timers = Timers(self._clock)
        self._has_links = False  # whether `watch` has been called
        self._ports: list[list[LinkTest]] = []  # the tests that share a physical port
        self._remembered: dict[str, _RememberedLink] = {}  # of the previous run, until `watch`

    def watch(self, links: Mapping[str, VipLink], *, awaits: bool = False) -> None:
        """Test these links from now on.

        :param awaits: whether this node is ineligible until the new ones have answered.
        """
        self.tests = {name: test for name, test in self.tests.items() if name in links}
        self._has_links = True
        added = [name for name in links if name not in self.tests]
        self.tests |= {
            name: LinkTest(self._surroundings, name, links[name], self._resumed) for name in added
        }
        for name, vips in links.items():
            test = self.tests[name]
            test.vips = vips
            test.own = tuple(own_addresses(self._kernel, self._view, name))
        by_port: dict[str, list[LinkTest]] = {}
        for name, test in self.tests.items():
            by_port.setdefault(port_of(name, self._kernel.links()), []).append(test)
        self._ports = list(by_port.values())
        for name in added:
            self._restart(self.tests[name], awaits=awaits)
        self._apply_memory()
        self._conclude()

    def carrier_returned(self, interface: str) -> None:
        """Search a link. Call this before `LinkMonitor` ends its own exclusions for that link."""
        test = self.tests.get(interface)
        if test is None:
            return
        self._collect()  # the replies so far are from before the loss of the carrier
        self._restart(test, awaits=self._verdicts.has_lost_carrier(test))
        self._conclude()

    def _restart(self, test: LinkTest, *, awaits: bool) -> None:
        if awaits and test.is_up:
            # The limit matters only if searches have to wait for each other, or for the budget.
            longest = (SEARCH_TURNS + TRIES) * step_length(self._view.current.config)
            test.awaited_until = self._clock.seconds() + longest
            self._timers.ensure(POLL, self._poll)
        test.restart().addCallback(lambda _: self._begin_first_turn(test))

    def _begin_first_turn(self, test: LinkTest) -> None:
        if test.is_awaited and test.is_up and not self._timers.stopped:
            test.begin_turn()

    def acquired(self) -> None:
        """Note that this node has acquired VIPs, and announces them."""
        self._acquired_at = self._clock.seconds()

    def _resumed(self, interface: str, silent_since: float) -> None:
        """Announce VIPs again whose clients may have missed the acquisition."""
        if self._acquired_at >= silent_since - step_length(self._view.current.config):
            self._announce(interface)

    def step(self) -> None:
        """End the turns of the last step, and begin the next ones."""
        self._collect()
        for test in self.tests.values():
            if test.is_up:
                test.end_turn()
        self._conclude()
        for tests in self._ports:
            if (chosen := self._next_of(tests)) is not None:
                chosen.begin_turn()

    def reported(self, peer: str, report: ProbeReport) -> None:
        """Record a peer's report; the next step draws the conclusions."""
        for test in self.tests.values():
            test.reported(peer, report)

    def assisted(self, interface: str) -> None:
        """Leave the budget to the next questions of the peers, unless this node just has."""
        now = self._clock.seconds()
        if interface in self.tests and now >= self._resting_until + 2 * WINDOW:
            self._resting_until = now + ROUND_TURNS * step_length(self._view.current.config)

    def stop(self) -> None:
        """Cancel the timers."""
        self._timers.stop()

    def memory(self) -> LinkWatchMemory:
        """Return the current state."""
        links = {name: _remembered(test) for name, test in self.tests.items()} | self._remembered
        return LinkWatchMemory(tuple(links.values()), tuple(self._verdicts.exclusions.items()))

    def resume(self, memory: LinkWatchMemory) -> None:
        """Stay excluded until a neighbour replies, or the VIPs would return to a dead link."""
        self._remembered = {link.interface: link for link in memory.links}
        if self._has_links:
            self._apply_memory()
            self._conclude()
        else:  # the kernel has yet to list the links
            self._verdicts.restore(memory.exclusions)

    def _apply_memory(self) -> None:
        for name in self._remembered.keys() & self.tests.keys():
            test = self.tests[name]
            _, first, test.cut, reached_at, test.awaited_until = self._remembered[name]
            test.evidence.first = Neighbour(name, first) if first else None
            if reached_at is not None:
                test.evidence.has_worked = True
                test.reached_at = reached_at
        self._remembered.clear()

    def _next_of(self, tests: Sequence[LinkTest]) -> LinkTest | None:
        """Return the link of a port whose turn it is, if any."""
        usable = [test for test in tests if test.is_up]
        if len(usable) == 1 and usable[0].is_at_rest:  # the usual case
            return usable[0] if self._clock.seconds() >= self._resting_until else None
        # A search that can send nothing never ends, and so must not keep the others waiting.
        searched = [
            test for test in usable if test.evidence.stage is LinkStage.SEARCHING and test.can_send
        ]
        if searched:
            return max(searched, key=lambda test: test.evidence.misses)
        if self._clock.seconds() < self._resting_until:
            return None
        pause = (SILENT_STEPS - 0.5) * step_length(self._view.current.config)
        due = (
            test
            for test in usable
            if test.evidence.stage is LinkStage.ANSWERING
            or self._clock.seconds() - test.asked_at >= pause
        )
        return min(due, key=lambda test: test.asked_at, default=None)

    def _poll(self) -> None:
        self._collect()
        self._conclude()
        if any(test.is_awaited for test in self.tests.values()):
            self._timers.start(POLL, self._poll)

    def _collect(self) -> None:
        by_link: dict[str, list[Neighbour]] = {}
        for reply in self._kernel.neighbour_replies():
            by_link.setdefault(reply.interface, []).append(reply)
        for interface, replies in by_link.items():
            if interface in self.tests:
                self.tests[interface].answered(replies)

    def _conclude(self) -> None:
        now = self._clock.seconds()
        for test in self.tests.values():
            if test.awaited_until is not None and (not test.is_up or now >= test.awaited_until):
                test.awaited_until = None
        self._verdicts.update(self.tests.values())


def _remembered(test: LinkTest) -> _RememberedLink:
    evidence = test.evidence
    first = evidence.first.ip if evidence.first else None
    reached_at = test.reached_at if evidence.has_worked else None
    return _RememberedLink(test.interface, first, test.cut, reached_at, test.awaited_until)
