"""The base class of tests of the state database."""

from pathlib import Path
from shutil import copytree

from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.journal.disk import StateDirectory
from flip.cluster.journal.journal import Journal
from flip.cluster.journal.store import Held
from flip.cluster.wire.claims import Phase

ONE = Held(
    "ip", "192.168.0.1", Phase.HELD, ("/usr/bin/ip_down",), '{"interface": "lo0"}', ("192.168.0.1",)
)
TWO = Held("ip", "192.168.0.2", Phase.TAKING, ("/usr/bin/ip_down",), "{}", ("192.168.0.2",))
NOON = 1_700_049_600.0  # 2023-11-15, 12:00:00 UTC


class JournalTestCase(SynchronousTestCase):
    """State databases in real directories, with a clock that the test controls."""

    def setUp(self) -> None:
        self.directory = Path(self.mktemp())
        self.now = NOON
        self.opened: list[Journal] = []
        self.addCleanup(self.close_all)

    def close_all(self) -> None:
        for journal in self.opened:
            journal.close()

    def journal(self, directory: Path | None = None) -> Journal:
        """Return an open journal."""
        journal = Journal(StateDirectory(directory or self.directory), now=lambda: self.now)
        journal.open()
        self.opened.append(journal)
        return journal

    def after_crash(self) -> Journal:
        """Return the journal that the next process would find if the node were killed now."""
        return self.journal(Path(copytree(self.directory, self.mktemp())))
