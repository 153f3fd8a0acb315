"""The base class of tests of a lease voter, and its fake grant store."""

from collections.abc import Iterable, Mapping
from typing import Any

from twisted.trial.unittest import SynchronousTestCase

from flip.base.points import Point
from flip.cluster.journal.grant_store import Grant
from flip.cluster.leases.lease import voters_hash
from flip.cluster.leases.voter import PendingGrant, Reply, Voter
from flip.cluster.wire.messages import ClaimNumber, GrantRequest
from tests.support.configuration import config, system

VOTERS = ("flip1", "flip2", "me")
LEASE = 5.0
PATIENCE = 1.5
ONE, TWO, THREE = (ClaimNumber(7, count) for count in (1, 2, 3))


class Disk:
    """A fake grant store; no write is durable while `full` is set."""

    def __init__(self, grants: Mapping[Point, Grant] = {}) -> None:
        self.kept = dict(grants)
        self.full = False
        self.doubtful: set[Point] = set()
        self.writes: list[dict[Point, Grant]] = []

    def grants(self) -> Mapping[Point, Grant]:
        return self.kept

    def grant(self, awards: Iterable[PendingGrant]) -> bool:
        """Store the grants, and return whether they are durable."""
        grants = {award.point: award.grant for award in awards}
        self.kept.update(grants)
        if not self.full and grants:
            self.writes.append(grants)
        return not self.full

    def revoke(self, points: Iterable[Point]) -> None:
        for point in points:
            del self.kept[point]

    def shorten(self, points: Iterable[Point], lease: int) -> None:
        for point in points:
            self.kept[point] = Grant(self.kept[point].node, self.kept[point].number, lease)


class VoterTestCase(SynchronousTestCase):
    """The voter "me" of three."""

    def setUp(self) -> None:
        self.now = 1000.0
        self.nonce = 0
        self.unleased: list[str] = []
        self.start(Disk())

    def start(self, disk: Disk, hold_down: float = 0.0) -> None:
        """Start a voter with the grants on `disk`."""
        self.disk = disk
        exclusive = system(data="abc", exclusive=True, lease=LEASE, voters=VOTERS)
        other = system("job", data="xyz", exclusive=True, lease=LEASE, voters=("flip1", "flip2"))
        ordinary = system("www", data="123")
        servers = {"me": ["www"], "flip1": ["ip", "job"], "flip2": ["ip", "www"], "flip3": ["job"]}
        self.voter = Voter(
            config(exclusive, other, ordinary, servers=servers),
            disk,
            timeout=PATIENCE,
            now=self.now,
            hold_down_until=self.now + hold_down,
            unleased=lambda point: self.unleased,
        )

    def request(
        self, sender: str, number: ClaimNumber, data: str = "a", **options: Any
    ) -> Reply | None:
        """Call `ask`, store the new grants, and return the combined reply."""
        reply = self.ask(sender, number, data, **options)
        if reply is not None:
            awards, reply.awards = self.keep(reply.awards), []
            reply.granted += [(award.point[1], award.grant.number) for award in awards]
        return reply

    def ask(
        self,
        sender: str,
        number: ClaimNumber,
        data: str = "a",
        *,
        system: str = "ip",
        voters: Iterable[str] = VOTERS,
        lease: float = LEASE,
    ) -> Reply | None:
        """Send a request with a fresh nonce, and return the reply before any write."""
        self.nonce += 1
        points = tuple((datum, number) for datum in data)
        return self.voter.request(
            sender,
            GrantRequest(0, 0, self.nonce, system, voters_hash(voters), int(lease * 1000), points),
            self.now,
        )

    def keep(self, awards: list[PendingGrant]) -> list[PendingGrant]:
        """Write new grants, and return those that may be sent."""
        durable = self.disk.grant(awards)
        wanted = self.voter.settle(awards, self.now)
        return wanted if durable else []

    def granted(self, sender: str, number: ClaimNumber, data: str = "a") -> bool:
        """Return whether all of the request is granted."""
        reply = self.request(sender, number, data)
        assert reply is not None
        return reply.granted == [(datum, number) for datum in data]

    def release(self, sender: str, number: ClaimNumber, data: str = "a") -> list[PendingGrant]:
        points = tuple((datum, number) for datum in data)
        return self.keep(self.voter.release(sender, "ip", points, self.now))

    def holder(self, datum: str = "a") -> tuple[str, ClaimNumber] | None:
        """Return the node and claim number of the stored grant, if any."""
        grant = self.disk.kept.get(("ip", datum))
        return (grant.node, grant.number) if grant is not None else None
