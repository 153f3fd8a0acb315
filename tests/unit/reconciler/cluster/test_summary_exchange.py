"""Tests for `flip.reconciler.cluster.summary_exchange`: one sender and one fetcher."""

from hamcrest import assert_that, contains_string, equal_to, less_than_or_equal_to, none
from msgspec.structs import replace
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.wire.messages import INCARNATIONS, SummaryPart, encode
from flip.cluster.wire.seal import Seal
from flip.reconciler.cluster import summary_exchange
from flip.reconciler.cluster.cluster_view import ClusterView
from flip.reconciler.cluster.summary_exchange import (
    PART_OVERHEAD,
    REFRESH,
    SummaryFetcher,
    SummarySender,
)
from tests.support.configuration import config, system
from tests.unit.reconciler.fakes import FakePeers, roster_of

SERVERS = {"me": ("ip",), "arbiter": ()}
NEWEST = {"digest": b"newest!!", "config_version": 2}


class Outbox:
    """The part of `GossipProtocol` that higher layers use."""

    def __init__(self):
        self.answers = {}
        self.sent = []

    def send(self, peer, message):
        self.sent.append(message)

    def deliver(self, sender, message):
        self.answers[type(message)](sender, message)


class ExchangeTests(SynchronousTestCase):
    def setUp(self):
        self.patch(summary_exchange, "LARGEST_PART", 16)
        own = config(system(data="ab"), servers=SERVERS)
        self.clock = Clock()
        self.here = Outbox()
        self.there = Outbox()
        self.awaited = {}
        roster = roster_of(own)
        view = ClusterView(own, roster, {})
        self.caretaking = view.caretaking
        self.newest = view.newest
        roster.subscribe(view.learn)
        FakePeers(own, roster).publish("arbiter", **NEWEST)
        view.ranks.mismatch_persists = True
        newest = config(system(data="abc"), servers=SERVERS, id="arbiter", **NEWEST)
        SummarySender(newest, self.there, lambda: self.awaited)
        self.fetcher = SummaryFetcher(self.clock, self.here, roster, view, 1, lambda: None)
        self.fetcher.update()

    def next_part(self):
        self.there.deliver("me", self.here.sent.pop(0))
        return self.there.sent.pop()

    def finish(self):
        """Answer all requests; return their number."""
        requests = 0
        while self.here.sent:
            self.here.deliver("arbiter", self.next_part())
            requests += 1
        return requests

    def unchanged(self):
        return self.caretaking.duty("ip").data

    def test_duplicate_part_is_ignored(self):
        part = self.next_part()
        for _ in range(2):
            self.here.deliver("arbiter", part)
        self.finish()
        assert_that(self.unchanged(), equal_to({"a", "b"}))

    def test_summary_that_changes_meanwhile_is_fetched_from_its_start(self):
        part = self.next_part()
        for _ in range(part.size // len(part.content) - 1):
            self.here.deliver("arbiter", part)
            part = self.next_part()
        self.here.deliver("arbiter", replace(part, content=part.content[:-1]))
        self.awaited = {"ip": ("a",)}
        self.finish()
        assert_that(self.unchanged(), equal_to({"b"}))

    def test_refresh_costs_one_request_unless_a_former_holder_has_released(self):
        self.awaited = {"ip": ("a",)}
        self.finish()
        self.clock.advance(REFRESH)
        assert_that(self.finish(), equal_to(1))
        self.awaited = {}
        self.clock.advance(REFRESH)
        self.finish()
        assert_that(self.unchanged(), equal_to({"a", "b"}))

    def test_invalid_summary_is_reported_and_fetched_again_later(self):
        for damage in ({"size": 3, "content": b"bad"}, {"content": b""}):
            self.setUp()
            self.here.deliver("arbiter", replace(self.next_part(), **damage))
            assert_that(self.newest.received, none())
            assert_that(self.newest.hindrance(), contains_string("invalid summary"))
            assert_that(self.finish(), equal_to(0))
            self.clock.advance(REFRESH)
            self.finish()
            assert_that(self.newest.hindrance(), equal_to(""))

    def test_stop_leaves_no_timer(self):
        self.fetcher.stop()
        self.fetcher.update()
        assert_that(self.clock.getDelayedCalls(), equal_to([]))

    def test_part_fits_a_datagram(self):
        most = INCARNATIONS - 1
        part = SummaryPart(most, 2**64 - 1, 2**63, bytes(8), most, bytes(1024))
        seal = Seal((bytes(32),), "n" * 64, 1, ())
        overhead = len(encode(part)) - len(part.content) + seal.overhead
        assert_that(overhead, less_than_or_equal_to(PART_OVERHEAD))
