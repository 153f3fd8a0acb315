"""Tests for `flip.cluster.journal.journal`."""

from __future__ import annotations

import os
import signal
import sqlite3
import stat
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from contextlib import closing
from functools import partial
from pathlib import Path
from unittest import SkipTest

from hamcrest import (
    assert_that,
    calling,
    contains_inanyorder,
    contains_string,
    empty,
    equal_to,
    has_length,
    less_than,
    none,
    not_none,
)
from msgspec.structs import replace
from twisted.logger import capturedLogs

from flip.cluster.journal.disk import StateDirectory
from flip.cluster.journal.journal import Journal
from flip.cluster.journal.store import (
    AT_ONCE,
    DOWNS_KEPT,
    EVENTS_KEPT,
    REPEATS_KEPT,
    EventDetails,
    Held,
    ProgramFailure,
    Store,
)
from flip.cluster.journal.writer import REPORT, RETRY
from flip.cluster.wire.claims import Phase
from flip.errors import StateDirectoryInUse
from tests.support.matchers import raises
from tests.unit.cluster.journal.case import NOON, ONE, TWO, JournalTestCase

LEAVING = replace(ONE, phase=Phase.RELEASING)


class PersistenceTests(JournalTestCase):
    """The state that survives a restart."""

    def test_new_journal_is_empty_and_not_clean(self) -> None:
        journal = self.journal()
        assert_that(journal.clean, equal_to(False))
        assert_that(journal.error, none())
        assert_that([journal.held(), journal.incarnation, journal.events(9)], equal_to([[], 0, []]))

    def test_journal_is_readable_only_by_its_owner(self) -> None:
        """Hook configurations can contain secrets."""
        journal = self.journal()
        assert_that(stat.S_IMODE(self.directory.stat().st_mode), equal_to(0o700))
        assert_that(stat.S_IMODE(Path(journal.path).stat().st_mode), equal_to(0o600))

    def test_every_write_survives_a_kill(self) -> None:
        journal = self.journal()
        steps: list[tuple[Callable[[], None], list[Held]]] = [
            (partial(journal.hold, ONE), [ONE]),
            (partial(journal.hold, TWO), [ONE, TWO]),
            (partial(journal.hold, LEAVING), [LEAVING, TWO]),
            (partial(journal.forget, "ip", ONE.datum), [TWO]),
            (partial(journal.forget, "ip", "unheard of"), [TWO]),
        ]
        for step, expected in steps:
            step()
            reopened = self.after_crash()
            assert_that(reopened.held(), contains_inanyorder(*expected))
            assert_that(journal.held(), contains_inanyorder(*expected))
            assert_that(reopened.clean, equal_to(True))
        journal.remember_incarnation(2**61)
        assert_that(self.after_crash().incarnation, equal_to(2**61))

    def test_each_of_many_similar_records_keeps_its_own_values(self) -> None:
        differences = [
            {"system": "web"},
            {"phase": Phase.UNSURE},
            {"down": ("address",)},
            {"config": "{}"},
            {"members": ("a", "b")},
            *[{}] * (2 * AT_ONCE + 1),
        ]
        records = [
            replace(replace(ONE, datum=f"0{n}", members=(f"0{n}",)), **different)
            for n, different in enumerate(differences)
        ]
        journal = self.journal()
        with journal.batch():
            for record in records:
                journal.hold(record)
        assert_that(set(self.after_crash().held()), equal_to(set(records)))

    def test_program_failures_survive_with_arbitrary_characters(self) -> None:
        failure = ProgramFailure("ip", "FAULT", "exit 1", ("a",), (("FAULT", ("\0", "/\udcff")),))
        journal = self.journal()
        journal.remember_failures("one", [failure])
        reopened = self.after_crash()
        assert_that(
            [reopened.failures("one"), reopened.failures("two")], equal_to([(failure,), ()])
        )

    def test_killed_process_leaves_a_readable_unlocked_journal(self) -> None:
        script = (
            "import os, signal, sys; from pathlib import Path\n"
            "from flip.cluster.journal.disk import StateDirectory\n"
            "from flip.cluster.journal.journal import Journal\n"
            "disk = StateDirectory(Path(sys.argv[1]))\n"
            "journal = Journal(disk, now=lambda: 0.0); journal.open()\n"
            "journal.remember_incarnation(7); os.kill(os.getpid(), signal.SIGKILL)\n"
        )
        environ = {**os.environ, "PYTHONPATH": os.pathsep.join(sys.path)}
        ended = subprocess.run([sys.executable, "-c", script, self.directory], env=environ)
        assert_that(ended.returncode, equal_to(-signal.SIGKILL))
        assert_that(self.journal().incarnation, equal_to(7))

    def test_journal_is_not_clean_until_held_resources_are_recorded(self) -> None:
        journal = self.journal()
        journal.remember_incarnation(1)
        journal.note_event("start", "")
        assert_that(self.after_crash().clean, equal_to(False))
        journal.forget("ip", "192.168.0.1")
        assert_that(self.after_crash().clean, equal_to(True))

    def test_closed_journal_is_complete_unlocked_and_ignores_writes(self) -> None:
        journal = self.journal()
        journal.hold(ONE)
        journal.close()
        reopened = self.journal()
        assert_that([reopened.held(), reopened.clean], equal_to([[ONE], True]))
        journal.note_event("late", "never written")
        assert_that(reopened.events(1), empty())

    def test_batch_is_written_atomically(self) -> None:
        journal = self.journal()
        with journal.batch():
            journal.hold(ONE)
            journal.hold(TWO)
            assert_that(journal.held(), has_length(2))
            assert_that(self.after_crash().held(), empty())
        assert_that(self.after_crash().held(), has_length(2))

    def test_deferred_deletion_is_visible_at_once_and_written_later(self):
        journal = self.journal()
        journal.hold(ONE)
        journal.forget(ONE.system, ONE.datum, defer=True)
        assert_that((journal.held(), self.after_crash().held()), equal_to(([], [ONE])))
        with journal.batch():
            pass
        assert_that(self.after_crash().held(), empty())

    def test_disk_and_memory_agree_after_an_exception_in_a_batch(self) -> None:
        journal = self.journal()
        with self.assertRaises(ZeroDivisionError), journal.batch():
            journal.hold(ONE)
            raise ZeroDivisionError
        assert_that(self.after_crash().held(), equal_to(journal.held()))
        journal.hold(TWO)
        assert_that(self.after_crash().held(), has_length(2))

    def test_events_survive_and_are_returned_oldest_first(self) -> None:
        journal = self.journal()
        for number in range(3):
            self.now = NOON + number
            journal.note_event("down", f"number {number}")
        expected = [(NOON + 1, "down", "number 1"), (NOON + 2, "down", "number 2")]
        assert_that([event[:3] for event in journal.events(2)], equal_to(expected))
        assert_that([event[:3] for event in self.after_crash().events(2)], equal_to(expected))

    def test_event_ids_always_increase(self) -> None:
        """This holds if the clock is set back, or the journal is lost or from an old version."""
        journal = self.journal()
        database = sqlite3.connect(journal.path, isolation_level=None)
        database.execute("INSERT INTO events VALUES (1.0, 'kind', 'of an older version')")
        database.close()
        ids = []
        for now in (NOON, NOON, NOON - 100, NOON + 1):
            self.now = now
            journal.note_event("kind", "text")
            ids.append(journal.newest_event)
        journal = self.after_crash()
        self.now = NOON - 100
        journal.note_event("kind", "text")
        ids.append(journal.newest_event)
        self.now = NOON + 2
        journal = self.journal(Path(self.mktemp()))
        journal.note_event("kind", "text")
        ids.append(journal.newest_event)
        assert_that(ids, equal_to(sorted(set(ids))))

    def test_event_details_survive_and_expire_with_their_event(self) -> None:
        journal = self.journal()
        about = EventDetails(
            "ip", ("a", "b"), source="one", target="two", reason="down", unserved=2.5
        )
        journal.note_event("taken", "text", about)
        journal.note_event("other", "text")
        assert_that([event.about for event in journal.events(2)], equal_to([about, EventDetails()]))
        reopened = self.after_crash()
        first, second = reopened.events_after(0, 9)
        assert_that([first.about, second.about], equal_to([about, EventDetails()]))
        assert_that(reopened.events_after(first.id, 9), equal_to([second]))
        with reopened.batch():
            for _ in range(EVENTS_KEPT):
                reopened.note_event("kind", "text")
        with closing(sqlite3.connect(reopened.path)) as database:
            (count,) = database.execute("SELECT count(*) FROM about").fetchone()
        assert_that(count, equal_to(0))

    def test_unencodable_event_text_is_escaped(self) -> None:
        journal = self.journal()
        journal.note_event("hook", "\udcff")
        assert_that(journal.events(1)[0].text, equal_to("\\udcff"))

    def test_only_the_newest_events_are_kept(self) -> None:
        journal = self.journal()
        with journal.batch():
            for number in range(EVENTS_KEPT):
                journal.note_event("down", str(number))
        journal.note_event("down", "last")
        kept = journal.events(2 * EVENTS_KEPT)
        assert_that(kept, has_length(EVENTS_KEPT))
        assert_that([kept[0].text, kept[-1].text], equal_to(["1", "last"]))

    def test_repeated_events_displace_only_each_other(self) -> None:
        journal = self.journal()
        journal.note_event("down", "first")
        for _ in range(2):
            with journal.batch():
                for _ in range(REPEATS_KEPT + 100):
                    journal.note_event("taken", "again", EventDetails(repeated=True))
            texts = [event.text for event in journal.events(50, repeats=1)]
            assert_that(texts, equal_to(["first", "again"]))
            journal.close()
            journal = self.journal()
        assert_that(journal.events_after(0, 1)[0].text, equal_to("first"))
        with closing(sqlite3.connect(journal.path)) as database:
            (count,) = database.execute("SELECT count(*) FROM events").fetchone()
            assert_that(count, equal_to(REPEATS_KEPT + 1))
        for _ in range(2):
            with journal.batch():
                for _ in range(EVENTS_KEPT // 2 + 1):
                    journal.note_event("down", "later")
        kept = self.after_crash().events(2 * EVENTS_KEPT)
        assert_that([event.text for event in kept], equal_to(["later"] * EVENTS_KEPT))

    def test_down_verdicts_are_counted_by_period_across_restarts(self) -> None:
        journal = self.journal()
        for incarnation, when in enumerate((0, 100, 500), 1):
            self.now = NOON + when
            journal.note_down(incarnation)
        for known in (journal, self.after_crash()):
            assert_that([known.downs_since(s) for s in (0, 450, 600)], equal_to([1, 2, 3]))
        for incarnation in range(4, 4 + 2 * DOWNS_KEPT):
            journal.note_down(incarnation)
        assert_that(journal.downs_since(600), equal_to(DOWNS_KEPT))
        assert_that(self.after_crash().downs_since(600), equal_to(DOWNS_KEPT))

    def test_damaged_down_records_do_not_affect_held_resources(self) -> None:
        journal = self.journal()
        journal.hold(ONE)
        journal.note_down(1)
        with sqlite3.connect(journal.path) as database:
            database.execute("INSERT INTO downs VALUES ('x'), (NULL)")
        database.close()
        reopened = self.after_crash()
        assert_that([reopened.held(), reopened.downs_since(9)], equal_to([[ONE], 1]))

    def test_down_verdict_is_recorded_once_per_incarnation(self) -> None:
        """Old votes that reach a later run are not counted again."""
        journal = self.journal()
        assert_that([journal.note_down(7) for _ in range(2)], equal_to([True, False]))
        later = self.after_crash()
        assert_that([later.note_down(at) for at in (7, 6, 8)], equal_to([False, False, True]))
        assert_that(later.downs_since(600), equal_to(2))


class UpgradeTests(JournalTestCase):
    """Journals of earlier versions of flip."""

    def test_older_schemas_are_read_and_upgraded(self) -> None:
        changes = {
            3: ["CREATE TABLE grants (system TEXT)"],
            2: ["ALTER TABLE held DROP COLUMN members"],
            1: ["DROP TABLE grants"],
        }
        older: list[str] = []
        for version, statements in changes.items():
            older += statements
            journal = self.journal(Path(self.mktemp()))
            journal.hold(ONE)
            journal.remember_incarnation(77)
            journal.close()
            database = sqlite3.connect(journal.path)
            with database:
                for statement in [*older, f"PRAGMA user_version = {version}"]:
                    database.execute(statement)
            database.close()
            for _ in range(2):
                reopened = self.journal(Path(journal.path).parent)
                assert_that(
                    [reopened.held(), reopened.incarnation], equal_to([[ONE], 77]), str(version)
                )
                assert_that([reopened.clean, reopened.error], equal_to([True, None]))
                reopened.close()


class LockTests(JournalTestCase):
    """Only one node can use a directory."""

    def test_second_journal_is_refused_with_the_pid_of_the_first(self) -> None:
        journal = self.journal()
        journal.hold(ONE)
        second = Journal(StateDirectory(self.directory), now=lambda: self.now)
        assert_that(
            calling(second.open), raises(StateDirectoryInUse, f"Process {os.getpid()} holds ")
        )
        assert_that(calling(second.open), raises(StateDirectoryInUse, str(self.directory)))
        journal.hold(TWO)
        assert_that(self.after_crash().held(), has_length(2))


class ReaderTests(JournalTestCase):
    def test_reopened_database_keeps_the_lock_on_its_shared_memory(self):
        """Without it, each reader truncates a file that the node has mapped."""
        self.journal().close()
        journal = self.journal()
        script = (
            "import fcntl, sys; fcntl.lockf(open(sys.argv[1], 'r+'), fcntl.LOCK_EX | fcntl.LOCK_NB)"
        )
        command = [sys.executable, "-S", "-c", script, f"{journal.path}-shm"]
        for _ in range(2):
            reader = subprocess.run(command, capture_output=True, text=True)
            assert_that(reader.stderr, contains_string("BlockingIOError"))
            journal.rewrite()


class DamageTests(JournalTestCase):
    """A database that cannot be read."""

    def setUp(self) -> None:
        super().setUp()
        journal = self.journal()
        with journal.batch():
            for number in range(500):
                journal.hold(Held("ip", str(number), Phase.HELD, ("down",), "{}", (str(number),)))
        journal.close()
        self.path = Path(journal.path)

    def assert_set_aside(self, words: str) -> None:
        """Assert that the file is set aside intact, the reason is logged, and a new one works."""
        content = self.path.read_bytes()
        with capturedLogs() as logs:
            journal = self.journal()
        (report,) = [event for event in logs if event["log_level"].name == "error"]
        assert_that(report["text"], contains_string(words))
        aside = self.path.with_name("journal.sqlite.unreadable-20231115T120000Z")
        assert_that(report["text"], contains_string(str(aside)))
        assert_that(aside.read_bytes()[100:], equal_to(content[100:]))
        assert_that([journal.clean, journal.error], equal_to([False, None]))
        assert_that(journal.events(1)[0].kind, equal_to("journal"))
        journal.hold(ONE)
        reopened = self.after_crash()
        assert_that([reopened.held(), reopened.clean], equal_to([[ONE], True]))

    def test_drain_survives_a_lost_grant_store_and_is_reported(self) -> None:
        journal = self.journal()
        journal.remember_drain(["ip", "job"], scope=None)
        journal.remember_drain(["ip"], scope=None)
        self.successResultOf(journal.durable())
        journal.close()
        for damage in (Path.unlink, lambda path: path.write_bytes(b"{")):
            damage(self.directory / "register.json")
            reopened = self.journal()
            assert_that(reopened.drained, equal_to({"ip"}))
            assert_that(reopened.events(1)[0].text, contains_string(": ip."))
            reopened.close()

    def test_damaged_event_rows_are_read_as_far_as_possible(self) -> None:
        journal = self.journal()
        database = sqlite3.connect(journal.path, isolation_level=None)
        for when, text in (("'x'", "CAST(x'ff41' AS TEXT)"), ("9e999", "NULL"), ("5", "'b'")):
            database.execute(f"INSERT INTO events VALUES ({when}, 'kind', {text})")
        database.close()
        journal = self.after_crash()
        expected = [(0.0, "kind", "\\xffA"), (0.0, "kind", ""), (5.0, "kind", "b")]
        assert_that([event[:3] for event in journal.events(9)], equal_to(expected))
        assert_that(journal.error, none())

    def test_unreadable_events_are_not_a_write_error(self) -> None:
        journal = self.journal()
        journal.note_event("kind", "text")
        self.patch(Store, "event_rows", _refuse)
        journal = self.after_crash()
        assert_that(journal.events(9)[0].text, contains_string("cannot read"))
        assert_that(journal.error, none())

    def test_file_that_is_not_a_database_is_set_aside(self) -> None:
        self.path.write_bytes(b"garbage" * 1000)
        self.assert_set_aside("not a database")

    def test_truncated_database_is_set_aside(self) -> None:
        os.truncate(self.path, self.path.stat().st_size // 2)
        self.assert_set_aside("malformed")

    def test_database_with_a_corrupt_page_is_set_aside(self) -> None:
        with self.path.open("r+b") as file:
            file.seek(self.path.stat().st_size // 2 & ~4095)
            file.write(b"\xa5" * 4096)
        self.assert_set_aside("")

    def test_database_with_an_unknown_phase_is_set_aside(self) -> None:
        self.execute("UPDATE held SET phase = 99 WHERE datum = '7'")
        self.assert_set_aside("99 is not a valid Phase")

    def test_database_with_an_unparsable_hook_is_set_aside(self) -> None:
        self.execute("UPDATE held SET down = '[' WHERE datum = '7'")
        self.assert_set_aside("Expecting value")

    def test_database_with_invalid_utf8_is_set_aside(self) -> None:
        self.execute("UPDATE held SET config = CAST(x'ff' AS TEXT) WHERE datum = '7'")
        self.assert_set_aside("UTF-8")

    def test_database_with_a_missing_table_is_set_aside(self) -> None:
        self.execute("DROP TABLE held")
        self.assert_set_aside("no such table")

    def test_database_with_a_newer_schema_is_set_aside(self) -> None:
        self.execute("PRAGMA user_version = 99")
        self.assert_set_aside("version 99")

    def test_empty_file_is_treated_as_a_new_journal(self) -> None:
        os.truncate(self.path, 0)
        journal = self.journal()
        assert_that([journal.held(), journal.clean, journal.error], equal_to([[], False, None]))

    def execute(self, statement: str) -> None:
        database = sqlite3.connect(self.path)
        with database:
            database.execute(statement)
        database.close()


class UnwritableTests(JournalTestCase):
    """A disk that rejects writes."""

    def fill(self, journal: Journal) -> None:
        """Stop the database from growing."""
        store = journal._writer._database.store
        assert store is not None
        store._database.execute("PRAGMA max_page_count = 1")  # clamped to the current size

    def error(self, journal: Journal) -> str:
        """Return the reason why the journal cannot be written."""
        assert journal.error is not None
        return journal.error

    def unmount(self) -> None:
        subprocess.run(["umount", "--lazy", self.directory], check=True)

    def hold_many(self, journal: Journal) -> None:
        for number in range(500):
            journal.hold(Held("ip", str(number), Phase.HELD, ("down",), "{}", (str(number),)))

    def test_full_disk_is_reported_once_and_memory_stays_correct(self) -> None:
        journal = self.journal()
        journal.hold(ONE)
        self.fill(journal)
        with capturedLogs() as logs:
            self.hold_many(journal)
        assert_that([event["text"] for event in logs], has_length(1))
        assert_that(logs[0]["text"], contains_string("full"))
        assert_that(self.error(journal), contains_string("full"))
        assert_that(journal.held(), has_length(501))
        assert_that(journal.events(9)[0].kind, equal_to("journal"))

    def test_journal_is_not_clean_after_a_kill_on_a_full_disk(self) -> None:
        journal = self.journal()
        journal.hold(ONE)
        self.fill(journal)
        self.hold_many(journal)
        reopened = self.after_crash()
        assert_that(reopened.clean, equal_to(False))
        reopened.note_event("start", "")
        reopened.close()
        # This holds even if that run ends before it records its resources.
        third = self.journal(Path(reopened.path).parent)
        assert_that(third.clean, equal_to(False))

    def test_journal_that_can_only_be_read_is_not_clean(self) -> None:
        """The previous run may have been unable to record its claims, or the stale mark."""

        def refuse(store, writes):
            raise sqlite3.OperationalError("attempt to write a readonly database")

        self.journal().hold(ONE)
        assert_that(self.after_crash().clean, equal_to(True))
        self.patch(Store, "apply", refuse)
        reopened = self.after_crash()
        assert_that([reopened.held(), reopened.clean], equal_to([[ONE], False]))

    def test_everything_is_written_once_there_is_space_again(self) -> None:
        journal = self.journal()
        journal.note_event("first", "")
        self.fill(journal)
        self.hold_many(journal)
        journal.forget("ip", "0")
        journal.note_event("second", "")
        self.now += RETRY
        with capturedLogs() as logs:
            journal.write_pending()
        assert_that(logs[0]["log_format"], contains_string("writable again"))
        assert_that(journal.error, none())
        reopened = self.after_crash()
        assert_that(reopened.held(), contains_inanyorder(*journal.held()))
        assert_that(reopened.held(), has_length(499))
        kinds = [event.kind for event in reopened.events(9)]
        assert_that(kinds, equal_to(["first", "journal", "second"]))
        assert_that(reopened.clean, equal_to(True))

    def test_database_is_not_opened_again_without_room_for_its_index(self) -> None:
        journal = self.journal()
        self.fill(journal)
        self.hold_many(journal)

        def open_full_file(dir):
            return Path("/dev/full").open("wb")

        self.patch(tempfile, "TemporaryFile", open_full_file)
        self.now += RETRY
        journal.write_pending()
        assert_that(self.error(journal), contains_string("under 64 KiB free"))
        assert_that(self.after_crash().error, none())  # a new run still reads it

    def test_batch_that_does_not_fit_is_kept_only_in_memory(self) -> None:
        journal = self.journal()
        journal.hold(ONE)
        self.fill(journal)
        with journal.batch():
            self.hold_many(journal)
        assert_that(journal.held(), has_length(501))
        assert_that(self.after_crash().held(), equal_to([ONE]))

    def test_persistent_write_error_is_logged_at_intervals(self) -> None:
        self.directory.write_text("in the way")
        with capturedLogs() as logs:
            journal = self.journal()
            while self.now < NOON + REPORT:
                assert_that(logs, has_length(1))
                self.now += RETRY
                journal.note_event("tick", "")
            assert_that(logs, has_length(2))

    def test_journal_works_in_memory_until_its_directory_can_be_created(self) -> None:
        self.directory.write_text("in the way")
        journal = self.journal()
        assert_that(self.error(journal), contains_string(str(self.directory)))
        assert_that(journal.clean, equal_to(False))
        journal.hold(ONE)
        assert_that(journal.held(), equal_to([ONE]))
        self.directory.unlink()
        self.now += RETRY
        journal.hold(TWO)
        assert_that(journal.error, none())
        assert_that(self.after_crash().held(), contains_inanyorder(ONE, TWO))

    def test_directory_locked_by_a_different_node_meanwhile_is_left_alone(self) -> None:
        self.directory.write_text("in the way")
        late = self.journal()
        self.directory.unlink()
        owner = self.journal()
        owner.hold(ONE)
        self.now += RETRY
        late.hold(TWO)
        assert_that(self.error(late), contains_string("in use"))
        reopened = self.after_crash()
        assert_that([reopened.held(), reopened.clean], equal_to([[ONE], True]))

    def test_unwritable_directory_sets_the_error(self) -> None:
        if os.geteuid() == 0:
            raise SkipTest("root may write everywhere")
        self.directory.mkdir(0o500)
        assert_that(self.journal().error, not_none())

    def test_read_only_file_system_is_written_after_a_remount(self) -> None:
        self.directory.mkdir()
        mount = ["mount", "-t", "tmpfs", "-o", "ro", "flip-test", str(self.directory)]
        if os.geteuid() != 0 or subprocess.run(mount, capture_output=True).returncode != 0:
            raise SkipTest("needs root, and the right to mount")
        self.addCleanup(self.unmount)
        journal = self.journal()
        assert_that(self.error(journal), contains_string("Read-only"))
        journal.hold(ONE)
        assert_that([journal.held(), journal.clean], equal_to([[ONE], False]))
        subprocess.run(["mount", "-o", "remount,rw", self.directory], check=True)
        self.now += RETRY
        journal.write_pending()
        assert_that(journal.error, none())
        assert_that(self.after_crash().held(), equal_to([ONE]))

    def test_unopenable_database_sets_an_error_that_names_it(self) -> None:
        (self.directory / "journal.sqlite").mkdir(parents=True)
        journal = self.journal()
        assert_that([journal.clean, journal.held()], equal_to([False, []]))
        assert_that(self.error(journal), contains_string("journal.sqlite"))

    def test_database_locked_by_a_shell_does_not_block_the_node(self) -> None:
        journal = self.journal()
        shell = sqlite3.connect(journal.path, isolation_level=None)
        self.addCleanup(shell.close)
        shell.execute("BEGIN IMMEDIATE")
        started = time.monotonic()
        self.hold_many(journal)
        assert_that(time.monotonic() - started, less_than(30))
        assert_that(self.error(journal), contains_string("locked"))
        shell.execute("COMMIT")
        self.now += RETRY
        journal.write_pending()
        assert_that(self.after_crash().held(), has_length(500))

    def test_journal_recovers_from_a_really_full_file_system(self) -> None:
        self.directory.mkdir()
        mount = ["mount", "-t", "tmpfs", "-o", "size=256k", "flip-test", str(self.directory)]
        if os.geteuid() != 0 or subprocess.run(mount, capture_output=True).returncode != 0:
            raise SkipTest("needs root, and the right to mount")
        self.addCleanup(self.unmount)
        journal = self.journal()
        journal.hold(ONE)
        ballast = self.directory / "ballast"
        with ballast.open("wb", buffering=0) as file, self.assertRaises(OSError):
            while True:
                file.write(bytes(4096))
        self.hold_many(journal)
        assert_that(journal.error, not_none())
        assert_that(journal.held(), has_length(501))
        assert_that((self.directory / "journal.stale").exists(), equal_to(True))
        ballast.unlink()
        self.now += RETRY
        journal.write_pending()
        assert_that(journal.error, none())
        reopened = self.after_crash()
        assert_that([len(reopened.held()), reopened.clean], equal_to([501, True]))


def _refuse(*_: object) -> None:
    raise sqlite3.DatabaseError("disk I/O error")
