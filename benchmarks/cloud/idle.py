"""The calls and the memory of three idle nodes with default settings."""

from __future__ import annotations

import re
import time
from pathlib import Path

from tests.real.cloud.lab.cluster import CloudCluster
from tests.real.cloud.lab.network import ApiClass

COUNTS = (1, 20)  # of VIPs
# In seconds. Reads are frequent after a start. The window holds a whole number of cycles of eight
# reads and a rehearsal, also where a read takes two calls.
WARM_UP = 150
WINDOW = 560


class IdleCluster(CloudCluster):
    """A context manager, whose window begins by itself."""

    def __init__(self, api_class: ApiClass, count: int) -> None:
        super().__init__(api_class, [f"198.51.100.{number}" for number in range(1, count + 1)])

    def prepare(self) -> None:
        super().prepare()
        api = self.network.api
        if api.translates:
            for index, host in enumerate(self.hosts.values()):
                for number in range(1, len(self.data)):
                    private = f"10.77.0.{50 * (index + 1) + number}"
                    api.add_private(host.address, private)  # type: ignore[attr-defined]
                    host.run("ip", "address", "add", f"{private}/32", "dev", "eth0")

    def await_start(self) -> None:
        self.await_settled()
        for id in self.hosts:
            self.await_health(id, "OK")
        self._begin = time.monotonic() + WARM_UP

    def calls_per_hour(self) -> float:
        """Wait for the end of the window, and return its rate."""
        end = self._begin + WINDOW
        time.sleep(max(0.0, end - time.monotonic()))
        calls = [call for call in self.network.gateway.calls if self._begin <= call.time < end]
        assert all(call.kind != "assign" for call in calls), "the cluster was not idle"
        for id in self.hosts:
            verdict = self.health(id)
            assert verdict[0] == "OK", f"{id} is not healthy: {verdict}"
        return len(calls) * 3600 / WINDOW

    def worker_memory(self) -> float:
        """Return the largest RSS of a worker, in MB."""
        texts = (Path(f"/proc/{self.worker_of(id)}/status").read_text() for id in self.hosts)
        return max(int(re.findall(r"VmRSS:\s+(\d+)", text)[0]) for text in texts) / 1024
