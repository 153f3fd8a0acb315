"""Between the log and whatever takes it, so that nothing that takes it can stop the node.

twistd has many ways to choose who observes the log (``--logfile``, ``--syslog``, ``--logger``, a
component of the application), and ``twist`` has its own. All of them end in one call of
`twisted.logger.globalLogBeginner`: there a thread comes between each observer and the log.
"""

from __future__ import annotations

import atexit
import io
import os
import sys
import threading
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from pathlib import Path
from typing import Any, Generic, TypeVar, cast

from twisted.logger import (
    FileLogObserver,
    ILogObserver,
    LogBeginner,
    LogEvent,
    Logger,
    LogPublisher,
    globalLogBeginner,
)
from twisted.python import logfile
from zope.interface import implementer

from flip.escaping import escape_text
from flip.process.log_format import as_object, escaped, is_journal, with_severity
from flip.process.sinks import LogFile, SharedStream
from flip.process.spool import Spool

PATIENCE = 3.0  # seconds that the end of the process waits for who reads the log

T = TypeVar("T")


class Output:
    """All that takes this process's log.

    :param beginner: what twistd, or twist, gives its observers to.
    :ivar files: those that this process writes itself.
    :ivar json: whether their lines are JSON objects from now on.
    """

    def __init__(self, beginner: LogBeginner = globalLogBeginner) -> None:
        self._beginner = beginner
        self._spools: list[Spool[Any]] = []
        self.files: list[SharedStream] = []
        self.json = False
        self._started = False
        self._leaving = threading.Event()

    def intercept(self) -> None:
        """Be there when the log begins."""
        if isinstance(sys.stdout, io.TextIOWrapper):
            # What a locale has no signs for is escaped: else the whole line would be lost.
            sys.stdout.reconfigure(errors="backslashreplace")

        def begin(observers: Iterable[ILogObserver], *args: Any, **options: Any) -> None:
            del self._beginner.beginLoggingTo  # what is left is the class's
            self._beginner.beginLoggingTo(map(self._spooled, observers), *args, **options)
            atexit.register(self.finish)

        self._beginner.beginLoggingTo = begin  # type: ignore[method-assign]

    def start(self) -> None:
        """Begin to write what was logged by now; not before the fork of a daemon."""
        self._started = True
        for spool in self._spools:
            spool.start()

    def finish(self, patience: float = PATIENCE) -> None:
        """The process ends: wait a little for who reads the log, now and after each line."""
        self._leaving.set()
        for spool in self._spools:
            spool.finish(patience)

    def renew(self) -> None:
        """Have the next line open anew what was renamed; may be called anywhere."""
        for sink in self.files:
            sink.renew()

    def _spooled(self, observer: ILogObserver) -> ILogObserver:
        if isinstance(observer, FileLogObserver):
            file: Any = observer._outFile
            if isinstance(file, logfile.LogFile):
                file.close()
                length, kept = file.rotateLength, file.maxRotatedFiles
                sink = LogFile(Path(file.path), length, kept, self._leaving)
                return self._written(observer, sink, "utf-8")
            if file is not None and file in (sys.stdout, sys.stderr):
                stream = SharedStream(file.fileno(), self._leaving)
                journal = is_journal(file.fileno(), os.environ)
                return self._written(observer, stream, file.encoding, journal=journal)
        # Somebody else's: even what it does with an event may take for ever.
        publisher = LogPublisher(observer)  # takes care of its exceptions
        return self._add(Spool(partial(_publish, publisher), _gap), escaped)

    def _written(
        self,
        observer: FileLogObserver,
        sink: SharedStream,
        encoding: str,
        *,
        journal: bool = False,
    ) -> ILogObserver:
        """Make the text here and now, as events may change, and have only that written."""

        def write(lines: Sequence[str]) -> None:
            sink.write("".join(lines).encode(encoding, "backslashreplace"))

        def made(event: LogEvent) -> str:
            text = as_object(event) if self.json else escape_text(observer.formatEvent(event) or "")
            return with_severity(text, event) if text and journal else text

        self.files.append(sink)
        return self._add(Spool(write, lambda *gap: made(_gap(*gap))), made)

    def _add(self, spool: Spool[T], make: Callable[[LogEvent], T | None]) -> ILogObserver:
        self._spools.append(spool)
        if self._started:  # twist starts the services first
            spool.start()
        return _Spooled(spool, make)


@implementer(ILogObserver)
class _Spooled(Generic[T]):
    """An observer that never waits."""

    def __init__(self, spool: Spool[T], make: Callable[[LogEvent], T | None]) -> None:
        self._spool = spool
        self._make = make

    def __call__(self, event: LogEvent) -> None:
        item = self._make(event)
        if item:
            self._spool.put(item)


def _publish(publisher: LogPublisher, events: Sequence[LogEvent]) -> None:
    for event in events:
        publisher(event)


def _gap(count: int, seconds: float) -> LogEvent:
    """What the log says in place of lines that it has lost."""
    made: list[LogEvent] = []
    Logger("flip.log", observer=cast(ILogObserver, made.append)).warn(
        "{count} lines are missing here: what takes this log took nothing for {seconds:.0f} s",
        count=count,
        seconds=seconds,
    )
    return made[0]
