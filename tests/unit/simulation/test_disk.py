"""The in-memory disk behaves like a state directory."""

from __future__ import annotations

import random
from functools import partial

from hamcrest import assert_that, calling, equal_to, none, not_none
from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.journal.journal import Journal
from flip.cluster.journal.store import Held, Store
from flip.cluster.wire.claims import Phase
from flip.errors import StateDirectoryInUse
from flip.simulation.disk import MemoryDisk, Mount
from tests.support.matchers import raises

HELD = Held("ip", "192.168.0.1", Phase.HELD, ("down",), "{}", ("192.168.0.1",))


class MemoryDiskTests(SynchronousTestCase):
    """Successive processes that open the state database of one machine."""

    def setUp(self) -> None:
        self.disk = MemoryDisk("flip1")
        self.mount: Mount

    def journal(self) -> Journal:
        """Open the state database as a newly started process would."""
        self.mount = self.disk.mount()
        journal = Journal(self.mount, now=lambda: 0.0)
        journal.open()
        return journal

    def test_committed_writes_survive_a_kill_and_the_lock_is_freed(self) -> None:
        self.journal().hold(HELD)
        self.mount.vanish()
        restarted = self.journal()
        assert_that((restarted.held(), restarted.clean), equal_to(([HELD], True)))

    def test_kill_discards_an_uncommitted_transaction(self) -> None:
        self.journal().hold(HELD)
        database = self.disk.database()
        database.execute("BEGIN")
        database.execute("DELETE FROM held")
        self.mount.vanish()
        assert_that(self.journal().held(), equal_to([HELD]))

    def test_close_discards_an_uncommitted_transaction(self) -> None:
        self.journal().hold(HELD)
        database = self.disk.database()
        database.execute("BEGIN")
        database.execute("DELETE FROM held")
        database.close()
        self.mount.vanish()
        assert_that(self.journal().held(), equal_to([HELD]))

    def test_second_process_cannot_lock_the_disk(self) -> None:
        self.journal()
        first = self.mount
        assert_that(calling(self.journal), raises(StateDirectoryInUse, "flip1"))
        self.mount.vanish()  # the refused process ends; the first keeps its lock
        assert_that(first.locked, equal_to(True))

    def test_replaced_disk_is_empty_and_unclean(self) -> None:
        self.journal().hold(HELD)
        self.mount.vanish()
        self.disk.lose()
        assert_that(self.disk.recorded(), none())
        restarted = self.journal()
        assert_that((restarted.held(), restarted.clean), equal_to(([], False)))

    def test_full_disk_reports_an_error_and_is_marked_unclean(self) -> None:
        """Like a real full disk, it still accepts the empty marker file."""
        journal = self.journal()
        journal.hold(HELD)
        self.disk.writable = False
        journal.forget("ip", HELD.datum)
        assert_that(journal.error, not_none())
        assert_that(self.disk.recorded(), none())
        self.mount.vanish()
        self.disk.writable = True
        restarted = self.journal()
        assert_that((restarted.held(), restarted.clean), equal_to(([HELD], False)))

    def test_power_failure_may_lose_unsynced_writes(self) -> None:
        outcomes = set()
        for seed in range(20):
            self.disk = MemoryDisk("flip1")
            store = Store(self.disk.database())
            store.apply([partial(Store.hold, held={("ip", HELD.datum): HELD})])
            self.disk.save(b"")
            store.apply([partial(Store.hold, held={("ip", HELD.datum): None})])
            self.disk.lose_power(random.Random(seed))
            found = Store(self.disk.database()).found
            assert found is not None
            outcomes.add(len(found.held))
        assert_that(outcomes, equal_to({0, 1}))

    def test_synced_writes_survive_repeated_power_failures(self) -> None:
        store = Store(self.disk.database())
        store.apply([partial(Store.hold, held={("ip", HELD.datum): HELD})])
        self.disk.save(b"")
        for seed in range(20):
            self.disk.lose_power(random.Random(seed))
            found = Store(self.disk.database()).found
            assert found is not None
            assert_that(list(found.held), equal_to([("ip", HELD.datum)]))

    def test_recorded_lists_the_data_points_in_the_database(self) -> None:
        journal = self.journal()
        with journal.batch():
            journal.hold(HELD)
        assert_that(self.disk.recorded(), equal_to({("ip", HELD.datum)}))
        journal.forget("ip", HELD.datum)
        assert_that(self.disk.recorded(), equal_to(set()))
