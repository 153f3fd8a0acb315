"""Nodes with the address provider that run an `Installation`."""

from tests.real.end_to_end.cluster import QUICK_GOSSIP
from tests.real.end_to_end.installation import Installation
from tests.real.network.addresses import AddressLan


class InstalledLan(AddressLan):
    """The VIPs of a killed node expire, and the connections of a drained one drain.

    :param source: the directory with the code that the nodes start with.
    """

    def __init__(self, source):
        config = {"kernel_lease": 10_000, "connection_draining": 30_000}
        super().__init__(config=config, **QUICK_GOSSIP)
        self._source = source

    def prepare(self):
        self.installation = Installation(self._source, self.root / "installed")

    def start(self, *ids):
        super().start(*ids, environ=self.installation.environ)
