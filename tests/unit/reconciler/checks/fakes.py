"""Fakes for testing checks: a prober, a source of link states and a receiver of lookups."""

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IAddress, IHostResolution, IResolutionReceiver
from zope.interface import implementer

from flip.kernel.interface import Link


class Prober:
    """Probes that the test completes."""

    def __init__(self) -> None:
        self.pending: list[Deferred[None]] = []
        self.begun = 0
        self.cancelled = 0
        self.error: Exception | None = None

    def probe(self, system: str, name: str = "") -> Deferred[None]:
        assert not self.pending, "two checks at once"
        self.begun += 1
        if self.error is not None:
            raise self.error
        probe: Deferred[None] = Deferred(self._cancel)
        self.pending.append(probe)
        return probe

    def _cancel(self, probe: Deferred[None]) -> None:
        self.cancelled += 1
        self.pending.remove(probe)


class Source:
    """A host whose only interface is eth1, and whose start the test completes."""

    def __init__(self):
        self.started = Deferred()
        self.stopped = False

    def start(self):
        return self.started

    def stop(self):
        self.stopped = True

    def links(self):
        return {"eth1": Link(2, "eth1", b"", up=True, announces=True)}

    def observe(self, observer):
        pass


@implementer(IResolutionReceiver)
class Receiver:
    """Records the results of a lookup."""

    def __init__(self) -> None:
        self.addresses: list[IAddress] = []
        self.name = ""
        self.complete = False

    def resolutionBegan(self, resolution: IHostResolution) -> None:
        self.name = resolution.name

    def addressResolved(self, address: IAddress) -> None:
        self.addresses.append(address)

    def resolutionComplete(self) -> None:
        self.complete = True
