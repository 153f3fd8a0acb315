"""The rounds of an edit: open the editor, validate, merge, preview, ask and commit."""

from __future__ import annotations

import argparse
import shlex
import sys
import time
from collections.abc import Sequence
from contextlib import closing, suppress
from pathlib import Path
from typing import Any, NamedTuple

from flip.cli.arguments import control_socket
from flip.cli.changes.apply import OVERTAKEN, REFUSED, preview_and_commit, report_outcome
from flip.cli.changes.edit_commands import TRIES
from flip.cli.changes.editing import terminal
from flip.cli.changes.editing.conflicts import merge_or_ask
from flip.cli.changes.editing.content import comments_in, completed, editable, load_copy, text_of
from flip.cli.changes.editing.draft import Draft, kept_directories, kept_draft, new_draft
from flip.cli.local_nodes import explained
from flip.config.changes.canonical import Values, equivalent
from flip.control import client
from flip.errors import BAD_CONFIGURATION, CannotEdit, ConfigError, FlipError, RequestRefused

QUICKEST_USER = 0.5  # seconds; an editor that exits sooner has probably only opened a window
COMMENTS = "warning: comments are not committed; keep them in the nodes' files"
SAVE = "To update a host's file, run 'flip config --save' there, or update your template."


class _Result(NamedTuple):
    """The end of a round: the exit status, unless the user corrects the edit."""

    status: int
    is_correctable: bool = False


def edit(args: argparse.Namespace) -> int:
    """Run ``flip edit``."""
    editor = terminal.find_editor()
    command = _resume_command(args)
    args.socket = control_socket(args)  # once, so that all requests go to the same node
    committed = _fetch(args)["file"]
    draft = new_draft() if args.resume is None else kept_draft(args.resume)
    with closing(draft), terminal.exiting_on_signals():
        return _Dialogue(args, editor, draft, command).run(committed)


def _resume_command(args: argparse.Namespace) -> str:
    """Return the command that resumes an edit on the same node, up to the draft's directory."""
    words = ["flip", "edit"]
    for option, path in (("-c", args.config), ("--socket", args.socket)):
        if path is not None:
            words += (option, str(Path(path).absolute()))
    if args.id is not None:
        words += ("--id", args.id)
    return shlex.join((*words, "--resume"))


def _fetch(args: argparse.Namespace) -> dict[str, Any]:
    """Return the committed `file`, with its `revision` and the token `seen`."""
    answer: dict[str, Any] = client.request(args.socket, "config")
    if "cluster" not in answer["file"]:
        raise CannotEdit("This node has not joined its cluster yet; use a different node.")
    return answer


def _report(message: object) -> None:
    print(f"flip edit: {message}", file=sys.stderr)


class _Dialogue:
    """One run of the command. However it ends, it keeps a draft that has uncommitted work."""

    def __init__(
        self, args: argparse.Namespace, editor: Sequence[str], draft: Draft, resume_command: str
    ) -> None:
        self._args = args
        self._editor = editor
        self._draft = draft
        self._resume_command = resume_command
        self._editor_may_be_open = False

    def run(self, committed: Values) -> int:
        """Repeat rounds for as long as the user wants, and return the exit status."""
        try:
            if self._args.resume is None:
                self._write_first_copy(committed)
            while True:
                status, is_correctable = self._round()
                if not is_correctable:
                    return status
                if terminal.choose("Edit again? [Y/n]", ("yes", "no"), default="yes") != "yes":
                    return status
        except FlipError as error:
            _report(explained(error))
            return REFUSED
        finally:
            self._finish()

    def _write_first_copy(self, committed: Values) -> None:
        # After a hangup, the user has never seen how to resume.
        notes = [f"An earlier edit is kept: {self._resuming(path)}" for path in kept_directories()]
        for note in notes:
            print(note, file=sys.stderr)
        text = text_of(editable(committed), committed, notes)
        self._draft.add(base=text, copy=text)

    def _round(self) -> _Result:
        began = time.monotonic()
        terminal.run_editor(self._editor, self._draft.copy)
        if time.monotonic() - began < QUICKEST_USER and self._draft.is_untouched():
            self._editor_may_be_open = True
            raise CannotEdit(
                f"{self._editor[0]} returned at once. If it opens a window, make it wait, as in"
                " VISUAL='code --wait'."
            )
        if not self._draft.read().strip():
            self._draft.remove()
            raise CannotEdit("The file is empty, so the edit is discarded.")
        try:
            for _ in range(TRIES):
                if (result := self._propose()) is not None:
                    return result
        except ConfigError as error:
            print(error, file=sys.stderr)
            return _Result(BAD_CONFIGURATION, is_correctable=True)
        except RequestRefused as error:
            _report(error)
            return _Result(REFUSED, is_correctable=True)
        print("Nothing was changed: other changes keep being committed first.")
        return _Result(OVERTAKEN)

    def _propose(self) -> _Result | None:
        """Propose the edit on top of the latest revision; return None if that was overtaken."""
        draft = self._draft
        latest = _fetch(self._args)
        committed = latest["file"]
        edited = load_copy(draft.copy, committed)
        base = load_copy(draft.base, committed)
        has_comments = comments_in(draft.read()) - comments_in(draft.base.read_bytes())
        if has_comments:
            _report(COMMENTS)
        if equivalent(edited, base):
            print("Nothing was changed: no setting was edited.")
            if has_comments or draft.recovery_files():
                return _Result(REFUSED)
            draft.remove()
            return _Result(0)
        current = editable(committed)
        if not equivalent(base, current):
            print("The configuration has changed since you began; merging your edit into it.")
            merged = merge_or_ask(base, edited, current)
            if merged is None:
                print("Nothing was changed.")
                return _Result(OVERTAKEN)
            draft.add(base=text_of(current, committed), copy=text_of(merged, committed))
            edited = load_copy(draft.copy, committed)  # two valid changes may not fit together
        return self._commit(completed(edited, committed), latest["seen"])

    def _commit(self, file: Values, seen: str) -> _Result | None:
        proposed = self._draft.read()
        answer = preview_and_commit(self._args, "apply", {"file": file}, seen)
        if answer is None:
            return _Result(REFUSED, is_correctable=True)
        if answer["outcome"] == "overtaken":
            print("A different change was committed first.")
            return None
        status = report_outcome(self._args, answer)
        if answer["outcome"] == "decided":
            print(SAVE)
        if answer["outcome"] in ("decided", "in force"):
            if self._draft.read() == proposed:
                self._draft.remove()
            else:
                _report("warning: what you saved after the preview is not committed")
        return _Result(status)

    def _finish(self) -> None:
        """Remove a draft without work, or say how to resume it."""
        directory = self._draft.directory
        if self._draft.is_untouched() and not self._editor_may_be_open:
            self._draft.remove()
        elif directory.exists():
            with suppress(OSError):  # the terminal has hung up
                print(file=sys.stderr)  # a question may have left its line open
                for path in self._draft.recovery_files():
                    print(f"Your editor may have unsaved text in {path}.", file=sys.stderr)
                print("Your edit is kept. To continue:", file=sys.stderr)
                print(f"  {self._resuming(directory)}", file=sys.stderr)

    def _resuming(self, directory: Path) -> str:
        return f"{self._resume_command} {shlex.quote(str(directory))}"
