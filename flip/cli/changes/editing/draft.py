"""The private directory of one edit, which also gets the editor's swap files and backups.

It has numbered pairs of a copy and its base, of which the last one counts. A merge adds a pair
instead of rewriting the copy: an editor that saved its old buffer over a newer base would undo the
merged changes.
"""

from __future__ import annotations

import fcntl
import os
import shutil
import stat
import tempfile
from collections.abc import Iterator
from contextlib import closing, suppress
from pathlib import Path

from flip.base.atomic_files import write_atomically
from flip.base.service_files import open_file
from flip.errors import CannotEdit

PARENT = "/var/tmp"  # unlike /tmp, it outlasts a reboot
PREFIX = "flip-edit-"


class Draft:
    """An existing directory, locked against other commands until `close`.

    :raises CannotEdit: it is missing, in use, or not private to this user.
    """

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self._lock = _lock(directory)
        self._number = 0
        while self._path("edit", self._number + 1).exists():
            self._number += 1

    @property
    def copy(self) -> Path:
        """The file that the user edits."""
        return self._path("edit", self._number)

    @property
    def base(self) -> Path:
        """The copy without the user's edits."""
        return self._path("base", self._number)

    def add(self, base: str, copy: str) -> None:
        """Continue with a new pair of files.

        :raises CannotEdit: they cannot be written, so that the former pair still counts.
        """
        try:
            self._write(self._path("base", self._number + 1), base)
            self._write(self._path("edit", self._number + 1), copy)
        except OSError as error:
            raise _unwritable(self.directory, error) from None
        self._number += 1

    def read(self) -> bytes:
        """Return the content of the copy; empty if the editor has deleted it.

        :raises CannotEdit: it cannot be read.
        """
        try:
            return self.copy.read_bytes()
        except FileNotFoundError:
            return b""
        except OSError as error:
            raise CannotEdit(f"{self.copy}: {error.strerror}.") from None

    def recovery_files(self) -> list[Path]:
        """Return the editor's own files, except backups; they may have text that was not saved."""
        own = {*self.directory.glob("edit-*.jsonc"), *self.directory.glob("base-*.jsonc")}
        return sorted({*self.directory.glob("*[!~]")} - own)

    def is_untouched(self) -> bool:
        """Return whether the directory certainly has nothing that the user has typed."""
        if not self._number:
            return True
        with suppress(OSError):
            return not self.recovery_files() and self.copy.read_bytes() == self.base.read_bytes()
        return False

    def remove(self) -> None:
        """Delete the directory."""
        shutil.rmtree(self.directory, ignore_errors=True)

    def close(self) -> None:
        """Release the lock."""
        os.close(self._lock)

    def _path(self, kind: str, number: int) -> Path:
        return self.directory / f"{kind}-{number}.jsonc"

    def _write(self, path: Path, text: str) -> None:
        write_atomically(path, text.encode(), opener=open_file, durable=True)


def new_draft() -> Draft:
    """Create a draft without files.

    :raises CannotEdit: that is not possible.
    """
    try:
        return Draft(Path(tempfile.mkdtemp(prefix=PREFIX, dir=_parent())))
    except OSError as error:
        raise _unwritable(_parent(), error) from None


def kept_draft(directory: Path) -> Draft:
    """Open the draft of an earlier command.

    :raises CannotEdit: as with `Draft`, or the directory is not a draft.
    """
    draft = Draft(Path(os.path.abspath(directory)))
    # The name counts too, because the whole directory is deleted after the commit.
    if not (draft.directory.name.startswith(PREFIX) and draft.base.exists()):
        draft.close()
        raise CannotEdit(f"{directory} is not a directory in which 'flip edit' has kept an edit.")
    return draft


def kept_directories() -> Iterator[Path]:
    """Yield this user's drafts that have work in them, and are not in use."""
    for directory in sorted(_parent().glob(f"{PREFIX}*")):
        with suppress(CannotEdit), closing(kept_draft(directory)) as draft:
            if not draft.is_untouched():
                yield directory


def _parent() -> Path:
    default = PARENT if os.access(PARENT, os.W_OK) else "/tmp"
    return Path(os.environ.get("TMPDIR") or default).absolute()


def _lock(directory: Path) -> int:
    """Lock a private directory, and return the descriptor that holds the lock."""
    try:
        descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW)
    except OSError as error:
        raise CannotEdit(f"{directory}: {error.strerror}.") from None
    status = os.fstat(descriptor)
    if status.st_uid != os.geteuid() or status.st_mode & (stat.S_IRWXG | stat.S_IRWXO):
        os.close(descriptor)
        raise CannotEdit(f"{directory} must belong to this user, and have the mode 700.")
    with suppress(OSError):  # some network file systems cannot lock a directory
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            os.close(descriptor)
            raise CannotEdit(f"{directory} is in use by another 'flip edit'.") from None
    return descriptor


def _unwritable(directory: Path, error: OSError) -> CannotEdit:
    return CannotEdit(
        f"Cannot write to {directory}: {error.strerror}. TMPDIR selects a different directory."
    )
