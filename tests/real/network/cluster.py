"""The base class of clusters whose nodes run in network namespaces."""

from __future__ import annotations

from typing import Any, Self

from flip.cli.demo.scenario import IDS
from tests.real.end_to_end.cluster import Cluster
from tests.real.network.namespaces import Lan


class NamespaceCluster(Cluster):
    """Three nodes and a client on a LAN, which is built on entering the context.

    :ivar hosts: the namespace of each node.
    :ivar client: a host without a node.
    """

    def __init__(self, **settings: Any) -> None:
        super().__init__(**settings)
        self.lan = Lan(len(IDS) + 1)
        *hosts, self.client = self.lan.hosts
        self.hosts = dict(zip(IDS, hosts, strict=True))
        for id, host in self.hosts.items():
            self.servers[id] |= {"ip": host.address, "port": 2200}

    def __enter__(self) -> Self:
        try:
            self.lan.__enter__()
            self.boot()
        except BaseException:
            self.close()
            raise
        return self

    def boot(self) -> None:
        """Start everything that runs on the hosts."""
        self.start()

    def prefix(self, id: str) -> list[str]:
        return self.hosts[id].command()

    def close(self) -> None:
        super().close()
        self.lan.close()
