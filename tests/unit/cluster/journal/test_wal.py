"""Damage to any part of a killed node's write-ahead log is detected."""

from __future__ import annotations

import os
import random
import sqlite3
from pathlib import Path
from shutil import copytree

from hamcrest import assert_that, contains_string, equal_to

from flip.cluster.journal.wal import FRAME, HEADER
from tests.unit.cluster.journal.case import ONE, TWO, JournalTestCase

LENGTH = FRAME + 4096
BITS = 60  # the number of single-bit flips to test


class DamagedLogTests(JournalTestCase):
    """A journal that may have lost writes must not report itself as clean."""

    def setUp(self) -> None:
        super().setUp()
        journal = self.journal()
        for held in (ONE, TWO):
            journal.hold(held)
            journal.note_event("kind", held.datum)
        journal.forget(ONE.system, ONE.datum)
        self.content = (self.directory / "journal.sqlite-wal").read_bytes()

    def clean(self, content: bytes, *, index: bool = True) -> bool:
        """Return whether the next process trusts this log; if so, assert that nothing was lost."""
        directory = Path(copytree(self.directory, self.mktemp()))
        (directory / "journal.sqlite-wal").write_bytes(content)
        if not index:
            (directory / "journal.sqlite-shm").unlink()
        journal = self.journal(directory)
        if journal.clean:
            assert_that(journal.held(), equal_to([TWO]))
        else:
            texts = [event.text for event in journal.events(1)]
            assert_that(texts[0], contains_string("damaged"))
        journal.close()
        return journal.clean

    def test_intact_log_is_trusted_with_or_without_its_index(self) -> None:
        assert_that(
            [self.clean(self.content, index=i) for i in (True, False)], equal_to([True] * 2)
        )

    def test_any_flipped_bit_is_detected(self) -> None:
        """The bit may be in the file header, a frame header or a page."""
        rng = random.Random(5)
        places = [*range(0, HEADER, 5), len(self.content) - 1]
        places += range(len(self.content) - LENGTH, len(self.content) - LENGTH + FRAME, 5)
        while len(places) < BITS:
            places.append(rng.randrange(len(self.content)))
        for place in places:
            content = bytearray(self.content)
            content[place] ^= 1 << rng.randrange(8)
            assert_that(self.clean(bytes(content), index=False), equal_to(False), f"byte {place}")

    def test_truncation_within_or_between_frames_is_detected(self) -> None:
        for size in (0, 7, len(self.content) - LENGTH, len(self.content) - 5):
            assert_that(self.clean(self.content[:size]), equal_to(False), f"{size} bytes")

    def test_unfinished_transaction_is_not_damage(self) -> None:
        before = Path(copytree(self.directory, self.mktemp()))
        database = sqlite3.connect(self.directory / "journal.sqlite")
        with database:
            database.execute("CREATE TABLE large AS SELECT randomblob(9999)")
        longer = (self.directory / "journal.sqlite-wal").read_bytes()
        database.close()
        self.directory = before
        assert_that(self.clean(longer[: len(self.content) + LENGTH]), equal_to(True))

    def test_log_reused_after_a_checkpoint_is_still_verified(self) -> None:
        """After a checkpoint the log restarts, and old frames follow the new ones."""
        database = sqlite3.connect(self.directory / "journal.sqlite")
        database.execute("PRAGMA wal_checkpoint(RESTART)")
        database.close()
        self.opened[0].note_event("kind", "one more")
        content = (self.directory / "journal.sqlite-wal").read_bytes()
        assert_that(len(content), equal_to(len(self.content)))
        assert_that(self.clean(content), equal_to(True))
        damaged = bytearray(content)
        damaged[HEADER + LENGTH - 1] ^= 1
        assert_that(self.clean(bytes(damaged), index=False), equal_to(False))

    def test_shortened_log_from_before_a_reboot_is_trusted(self) -> None:
        """A power failure loses the last writes, but also the resources that they describe."""
        path = self.directory / "journal.sqlite-wal"
        path.write_bytes(self.content[:-LENGTH])
        os.utime(path, (1.0, 1.0))  # before this host booted
        copy = Path(copytree(self.directory, self.mktemp()))  # preserves the modification times
        assert_that(self.journal(copy).clean, equal_to(True))
