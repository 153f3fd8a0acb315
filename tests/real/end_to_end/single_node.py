"""A real single-node cluster, for tests of the process itself."""

from __future__ import annotations

from tests.real.end_to_end.cluster import Cluster
from tests.support.launcher import BIN, Process, node_command

ID = "flip"


class SingleNode(Cluster):
    """The node `ID`, alone with the data points `data`."""

    def __init__(self, *data: str) -> None:
        super().__init__(quorum=1)
        del self.servers["flip1"], self.servers["flip2"]
        self.system["data"] = list(data)
        self.log = self.workspace.log(ID)

    def launch(self, *options: str, output: int | None = None, program: str = "twistd") -> Process:
        """Start the node with exactly these options of `program`; twistd needs -n."""
        command = node_command(self.write(), options=options, runner=[BIN / program])
        self.nodes[ID] = self.spawn(command, self.log, output=output)
        return self.nodes[ID]

    @property
    def held(self) -> frozenset[str]:
        """The data points that the node holds, according to its hooks."""
        return self.workspace.files(ID)

    def await_served(self) -> None:
        """Wait until the node holds all its data points, even if its process has detached."""
        self.wait(lambda: self.held == {*self.system["data"]}, 20, "the node holds its data points")
