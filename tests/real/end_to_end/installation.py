"""flip's files as pip installs them, and what running nodes must do while pip replaces them."""

import shutil
from signal import SIGTERM

from hamcrest import assert_that, equal_to

from flip.cli.demo.scenario import IDS
from tests.real.end_to_end import late_imports
from tests.real.end_to_end.releases import install


class Installation:
    """A directory with flip, whose daemons record their late imports.

    :ivar environ: makes a node run this installation.
    """

    def __init__(self, source, directory):
        self._directory = install(source, directory)
        self._record = directory / late_imports.RECORD
        self.environ = {"PYTHONPATH": str(directory)}
        shutil.copy(late_imports.__file__, directory / "sitecustomize.py")

    def record(self):
        """Count every import from now on as late."""
        self._record.touch()

    def replace(self, source):
        """Install different code, and `record`."""
        self.record()
        install(source, self._directory)

    def remove(self):
        """Delete the code, as pip does first, and `record`."""
        self.record()
        shutil.rmtree(self._directory / "flip")

    def late_imports(self):
        """Return the names of the modules that the daemons have looked for since then."""
        return sorted(set(self._record.read_text().split()))


def drain_fail_over_and_stop(cluster):
    """Take three serving nodes through a drain, a crash, and the stop of the other two."""
    drained, killed, _ = IDS

    def run(*command):
        socket = str(cluster.workspace.control(drained))
        ended = cluster.flip(*command, "--socket", socket, limit=60)
        assert_that(ended.returncode, equal_to(0), ended.stdout + ended.stderr)

    run("drain", "--wait")
    cluster.await_settled({drained: set()})
    run("undrain")
    cluster.wait(lambda: cluster.served(drained), 20, f"{drained} serves again")
    cluster.await_settled()
    cluster.kill(killed)
    cluster.await_settled(killed=[killed])
    cluster.wait(lambda: not cluster.served(killed), 20, f"{killed} serves nothing")
    for id in IDS:
        if id != killed:
            cluster.nodes[id].send(SIGTERM)
            assert_that(cluster.nodes[id].wait(20), equal_to(-SIGTERM), cluster.logged(id))
            assert_that(cluster.served(id), equal_to(set()))
