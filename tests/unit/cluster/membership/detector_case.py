"""The base class of tests of the failure detector, and its fake network."""

from __future__ import annotations

import random
from collections.abc import Iterable
from types import SimpleNamespace

from flip.cluster.membership.detector import Detector
from flip.cluster.membership.dissemination import SMALL
from flip.cluster.membership.health import LocalHealth
from flip.cluster.membership.probe import Probe
from flip.cluster.membership.quorum import STARTUP_GAP, QuorumTracker
from flip.cluster.wire.messages import Update
from tests.unit.cluster.membership.samples import FIVE, ClockTestCase, record, roster

INTERVAL, TIMEOUT, LATENCY = 1.0, 1.5, 0.002


class Network:
    """A fake network that answers probes after `LATENCY`, except for the members in `dead`."""

    def __init__(self, test: DetectorTestCase) -> None:
        self.test = test
        self.dead: set[str] = set()
        self.cannot_help: set[str] = set()
        self.indirect_only: set[str] = set()  # reached through helpers only
        self.pings: list[str] = []
        self.requests: list[tuple[str, str]] = []
        self.forgotten: list[Probe] = []

    def ping(self, probe: Probe) -> None:
        self.pings.append(probe.target)
        sent = self.test.clock.seconds()
        if probe.target not in self.dead | self.indirect_only:
            self.test.clock.callLater(LATENCY, self.answer, probe, sent)

    def ping_req(self, probe: Probe, helpers: Iterable[str]) -> None:
        sent = self.test.clock.seconds()
        for helper in helpers:
            self.requests.append((helper, probe.target))
            if helper not in self.dead | self.indirect_only | self.cannot_help:
                self.test.clock.callLater(LATENCY, self.help, probe, helper, sent)

    def answer(self, probe: Probe, sent: float) -> None:
        self.test.quorum_tracker.acked(probe.target, sent)
        self.test.judge()
        probe.answered()

    def help(self, probe: Probe, helper: str, sent: float) -> None:
        self.test.quorum_tracker.replied(helper, sent)
        probe.helped.add(helper)
        if probe.target not in self.dead:
            self.test.quorum_tracker.mark_reachable(probe.target, sent)
            probe.answered()

    def forget(self, probe: Probe) -> None:
        self.forgotten.append(probe)


class DetectorTestCase(ClockTestCase):
    """Node a."""

    never_seen: tuple[str, ...] = ()  # members that have never been started

    def prepare(
        self, servers: tuple[str, ...] = FIVE, per_interval: int = 3, seed: int = 1
    ) -> Detector:
        """Create a detector without starting it."""
        self.roster = roster("a", servers)
        self.quorum_tracker = QuorumTracker(self.roster, TIMEOUT, self.clock.seconds)
        self.health = LocalHealth(self.clock.seconds)
        self.network = Network(self)
        self.detector = Detector(
            self.clock,
            random.Random(seed),
            self.roster,
            self.quorum_tracker,
            self.health,
            self.network,
            config=SimpleNamespace(
                current=SimpleNamespace(
                    gossip_interval=INTERVAL,
                    ping_per_interval=per_interval,
                    ping_timeout=TIMEOUT,
                    servers={},
                )
            ),
            judged=self.judge,
        )
        for member in servers:
            if member not in self.never_seen:
                self.roster.merge((Update(member, record(member)),), member)
        self.network.dead.update(self.never_seen)
        self.addCleanup(self.finish)
        return self.detector

    def start(
        self, servers: tuple[str, ...] = FIVE, per_interval: int = 3, seed: int = 1
    ) -> Detector:
        """Start a detector and let it reach all peers."""
        detector = self.prepare(servers, per_interval, seed)
        if len(servers) > SMALL + 1:
            self.clock.advance(STARTUP_GAP * TIMEOUT)  # no more members are expected
        detector.start()
        self.run_for(0.5)
        self.network.pings.clear()
        return detector

    def judge(self) -> None:
        before = self.quorum_tracker.has_quorum
        self.quorum_tracker.judge()
        if self.quorum_tracker.has_quorum and not before:
            self.detector.probe_unacknowledged()

    def finish(self) -> None:
        self.detector.stop()
        self.clock.advance(LATENCY)  # deliver the packets in flight

    def voters(self, suspect: str) -> frozenset[str]:
        return self.roster[suspect].votes
