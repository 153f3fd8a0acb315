"""The thread between the logger and its destination."""

from __future__ import annotations

import io
import json
import os
import sys
import threading
import warnings
from collections.abc import Callable
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from typing import Any

from hamcrest import assert_that, contains_string, equal_to, has_length
from twisted.internet.protocol import DatagramProtocol, Factory
from twisted.logger import (
    FileLogObserver,
    FilteringLogObserver,
    ILogObserver,
    LegacyLogObserverWrapper,
    LogBeginner,
    Logger,
    LogPublisher,
    globalLogPublisher,
    textFileLogObserver,
)
from twisted.python.failure import Failure
from twisted.python.log import LogPublisher as LegacyPublisher
from twisted.python.logfile import LogFile
from twisted.python.syslog import SyslogObserver
from twisted.trial.unittest import SynchronousTestCase

from flip.process.output import Output
from flip.process.spool import LIMIT

LONG = 30.0  # seconds; a timeout that is never reached
CONTROLS = "{x}\x1b[2J\x9b\r\0"


class OutputTests(SynchronousTestCase):
    """The observers that twistd can pass to its log beginner."""

    def setUp(self) -> None:
        self.publisher = LogPublisher()
        stdio: Any = SimpleNamespace(stdout=io.StringIO(), stderr=io.StringIO())
        self.beginner = LogBeginner(self.publisher, io.StringIO(), stdio, warnings)
        self.patch(warnings, "showwarning", warnings.showwarning)
        self.log = Logger("test", observer=self.publisher)
        self.output = Output(self.beginner)

    def begin(self, make: Callable[[], ILogObserver]) -> None:
        """Start logging in the same order as twistd."""
        self.output.intercept()
        self.beginner.beginLoggingTo([make()])
        self.output.start()

    def standard_output(self, encoding: str) -> int:
        """Make standard output a pipe, and return its read end."""
        read_end, write_end = os.pipe()
        self.addCleanup(os.close, read_end)
        file = io.TextIOWrapper(os.fdopen(write_end, "wb"), encoding=encoding)
        self.addCleanup(file.close)
        self.patch(sys, "stdout", file)
        return read_end

    def test_logfile_keeps_the_format_and_escapes_surrogates(self) -> None:
        path = Path(self.mktemp()).resolve()
        self.begin(lambda: textFileLogObserver(LogFile.fromFullPath(str(path))))
        self.log.info("grün, and {odd}", odd="\udcff")
        self.output.finish()
        assert_that(path.read_text(), contains_string("[test#info] grün, and \\udcff\n"))

    def written(self, encoding: str) -> str:
        """Log a line with non-ASCII characters, and return the output."""
        read_end = self.standard_output(encoding)
        self.begin(lambda: textFileLogObserver(sys.stdout))
        self.log.info("ü →")
        self.output.finish()
        return os.read(read_end, 4096).decode(encoding)

    def test_latin_1_output_escapes_other_characters(self) -> None:
        assert_that(self.written("latin-1"), contains_string("ü \\u2192"))

    def test_ascii_output_escapes_other_characters(self) -> None:
        """This is the C locale, if Python does not coerce it to UTF-8."""
        assert_that(self.written("ascii"), contains_string("\\xfc \\u2192"))

    def test_full_pipe_does_not_block_and_dropped_lines_are_counted(self) -> None:
        read_end = self.standard_output("utf-8")
        self.begin(lambda: textFileLogObserver(sys.stdout))
        for number in range(3 * LIMIT):
            self.log.info("line {number}", number=number)
        text = b""
        while b"log lines were dropped" not in text:
            text += os.read(read_end, 1 << 16)
        lines = text.decode().splitlines()
        dropped = int(lines[-1].partition("#warn] ")[2].split()[0])
        assert_that(dropped + len(lines) - 1, equal_to(3 * LIMIT))
        self.output.finish()

    def test_slow_or_failing_observer_does_not_block_logging(self) -> None:
        """Such observers come from ``--syslog``, ``--logger`` and twist."""
        events: list[Any] = []
        unblocked = threading.Event()
        self.addCleanup(unblocked.set)

        def observe(event: Any) -> None:
            unblocked.wait(LONG)
            if event["log_format"] == "fails":
                raise KeyError
            events.append(event)

        observer: Any = observe
        self.begin(lambda: FilteringLogObserver(observer, []))
        for text in ("one", "fails", "\udcff"):
            self.log.info(text)
        assert_that(events, has_length(0))
        unblocked.set()
        self.output.finish()
        assert_that([event["log_format"] for event in events], equal_to(["one", "\\udcff"]))

    def log_controls(self) -> None:
        """Log control characters in a string, in an object and in a traceback."""
        self.log.info("{name} {path}", name=CONTROLS, path=Path(CONTROLS))
        self.log.failure("failed", Failure(ValueError(CONTROLS)))
        self.output.finish()

    def assert_escaped(self, text: str) -> None:
        assert_that(text.count(r"{x}\x1b[2J\x9b\r\x00"), equal_to(3), text)
        assert_that(text.replace("\n", "").replace("\t", "").isprintable(), repr(text))

    def test_control_characters_are_escaped_in_a_stream(self) -> None:
        read_end = self.standard_output("utf-8")
        self.begin(lambda: textFileLogObserver(sys.stdout))
        self.log_controls()
        self.assert_escaped(os.read(read_end, 4096).decode())

    def test_control_characters_are_escaped_in_syslog(self) -> None:
        lines = []
        self.patch(SyslogObserver, "openlog", lambda *_: None)
        self.patch(SyslogObserver, "syslog", lambda _, priority, line: lines.append(line))
        self.begin(lambda: LegacyLogObserverWrapper(SyslogObserver("flip").emit))
        self.log_controls()
        self.assert_escaped("\n".join(lines))

    def test_syslog_drops_only_known_routine_messages_at_info_level(self) -> None:
        lines = []
        self.patch(SyslogObserver, "openlog", lambda *_: None)
        self.patch(SyslogObserver, "syslog", lambda _, priority, line: lines.append(line))
        self.begin(lambda: LegacyLogObserverWrapper(SyslogObserver("flip").emit))
        legacy = LegacyPublisher(LogPublisher(), self.publisher)
        globalLogPublisher.addObserver(self.publisher)
        self.addCleanup(globalLogPublisher.removeObserver, self.publisher)
        for noisy in (Factory(), DatagramProtocol()):
            noisy.doStart()
            noisy.doStop()
        self.log.info("Main loop terminated.")
        legacy.msg("(UDP Port 2200 Closed)")
        legacy.msg(format="Unable to write to plugin cache %(path)s: error number 30", path="/a")
        legacy.msg("TLSMemoryBIOFactory (TLS) starting on 2280")
        kept = (
            (self.log.warn, "Main loop terminated."),
            (partial(legacy.msg, isError=True), "(UDP Port 2200 Closed)"),
            (self.log.info, "EMFILE encountered; releasing reserved file descriptor."),
            (self.log.info, "nginx starting on 80"),
            (legacy.msg, "Warning: No permission to delete pid file"),
            (legacy.msg, "set uid/gid 100/100"),
        )
        for emit, text in kept:
            emit(text)
        self.output.finish()
        texts = [line.partition("] ")[2] for line in lines]
        assert_that(texts, equal_to([text for _, text in kept]))

    def test_control_characters_are_escaped_for_other_observers(self) -> None:
        file = io.StringIO()
        self.begin(lambda: FilteringLogObserver(textFileLogObserver(file), []))
        self.log_controls()
        self.assert_escaped(file.getvalue())

    def test_json_preserves_control_characters(self) -> None:
        """JSON has its own escapes, so programs get the exact text."""
        read_end = self.standard_output("utf-8")
        self.output.json = True
        self.begin(lambda: textFileLogObserver(sys.stdout))
        self.log_controls()
        line = os.read(read_end, 4096).decode().split("\n")[0]
        assert_that(line.isprintable())
        assert_that(json.loads(line)["text"], equal_to(f"{CONTROLS} {CONTROLS}"))

    def test_output_may_start_before_logging_begins(self) -> None:
        """twist starts the services before the log."""
        path = Path(self.mktemp()).resolve()
        self.output.intercept()
        self.output.start()
        self.beginner.beginLoggingTo([textFileLogObserver(LogFile.fromFullPath(str(path)))])
        self.log.info("here")
        self.output.finish()
        assert_that(path.read_text(), contains_string("here"))

    def test_file_observer_without_its_private_attribute_still_logs(self) -> None:
        """A later version of Twisted may rename `_outFile`."""
        events: list[Any] = []

        class Renamed(FileLogObserver):
            def __call__(self, event: Any) -> None:
                events.append(event)

        observer = Renamed(io.StringIO(), str)
        del observer._outFile
        self.begin(lambda: observer)
        self.log.info("here")
        self.output.finish()
        assert_that([event["log_format"] for event in events], equal_to(["here"]))
