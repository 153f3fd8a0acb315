"""The user's side of ``flip edit``: the editor, the questions, and the signals that end them."""

from __future__ import annotations

import os
import shlex
import shutil
import signal
import subprocess
import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager, suppress
from pathlib import Path

from flip.base.container import Remedy
from flip.errors import CannotEdit

VARIABLES = ("VISUAL", "EDITOR")
# sudo removes those variables. `editor` is the administrator's choice on Debian.
DEFAULT_EDITORS = ("editor", "nano", "vim", "vi")
EXIT_TIMEOUT = 5.0  # seconds for a terminated editor to save its buffer and restore the terminal


def find_editor() -> list[str]:
    """Return the editor's command line.

    :raises CannotEdit: there is no terminal, or no such program.
    """
    if not all(stream is not None and stream.isatty() for stream in (sys.stdin, sys.stdout)):
        raise _unavailable("Standard input and output must be a terminal")
    for variable in VARIABLES:
        try:
            words = [*map(os.path.expanduser, shlex.split(os.environ.get(variable, "")))]
        except ValueError as error:
            raise _unavailable(f"{variable} is not a valid command: {error}") from None
        if not words:
            continue
        if shutil.which(words[0]) is None:
            raise _unavailable(f"{variable} names {words[0]!r}, which is not an installed program")
        return words
    for name in filter(shutil.which, DEFAULT_EDITORS):
        return [name]
    raise _unavailable(str(Remedy.NO_EDITOR))


def _unavailable(reason: str) -> CannotEdit:
    return CannotEdit(
        f"{reason}.\nWithout an editor, change the output of 'flip config', and pass it to"
        f" {Remedy.APPLY_INPUT}."
    )


def run_editor(editor: Sequence[str], path: Path) -> None:
    """Open a file in the editor, and wait until that exits.

    :raises CannotEdit: it cannot be started, or reports a failure, as after vim's ``:cq``.
    """
    # These keys are meant for the editor. Unlike SIG_IGN, a handler is not inherited.
    with _handling((signal.SIGINT, signal.SIGQUIT), lambda number, frame: None):
        try:
            # The umask also protects the backups that an editor keeps in other directories.
            # Unlike `run_command`, this leaves the terminal to the editor, with no time limit.
            process = subprocess.Popen([*editor, path], umask=0o077)  # noqa: TID251
        except OSError as error:
            raise _unavailable(f"{editor[0]} cannot be started: {error.strerror}") from None
        try:
            status = process.wait()
        except SystemExit:
            process.terminate()
            with suppress(subprocess.TimeoutExpired):
                process.wait(EXIT_TIMEOUT)
            raise
    if status:
        ending = f"exited with status {status}" if status > 0 else f"was killed by signal {-status}"
        raise CannotEdit(f"{editor[0]} {ending}.")


def choose(question: str, answers: Sequence[str], default: str) -> str | None:
    """Ask until the user types the start of an answer; return None at the end of the input."""
    while True:
        try:
            typed = input(f"{question} ").strip().lower() or default
        except EOFError:
            print()
            return None
        for answer in answers:
            if answer.startswith(typed):
                return answer


def exiting_on_signals() -> AbstractContextManager[None]:
    """Turn SIGHUP and SIGTERM into `SystemExit`, with the status that a shell would report."""
    return _handling((signal.SIGHUP, signal.SIGTERM), lambda number, frame: sys.exit(128 + number))


@contextmanager
def _handling(numbers: Sequence[int], react: Callable[[int, object], None]) -> Iterator[None]:
    with ExitStack() as restore:
        for number in numbers:
            restore.callback(signal.signal, number, signal.signal(number, react))
        yield
