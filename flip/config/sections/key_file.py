"""The `key_file` setting, which keeps the cluster key out of the configuration file."""

from __future__ import annotations

import os
import re
import stat
from collections.abc import Sequence
from pathlib import Path

from flip.base.container import Remedy
from flip.config.changes.disclosure import HIDDEN, public_key_path
from flip.config.locations import ValidationIssue, is_text
from flip.config.parsing.document import Document
from flip.config.parsing.encoding import decode

SETTING = "key_file"
MAX_SIZE = 64 * 1024  # bytes
MISPLACED_KEY = 'the value is a key, not a path; write "key_file": "flip.key"'
MISSING_REMEDY = "give its absolute path, or create it with 'flip key --save'"

_GENERATED_KEY = re.compile(r"[A-Za-z0-9+/]{43}=")  # as `flip keygen` prints it


def location(setting: str, directory: Path) -> Path:
    """Return the absolute path of a key file, resolving a relative one against `directory`."""
    return Path(os.path.abspath(directory / os.path.expanduser(setting)))


def with_key(document: Document, directory: Path) -> Document:
    """Return the document with `key` read from its key file, or with an error if that fails."""
    setting = document.value.get(SETTING)
    if not isinstance(setting, str) or not setting or "\0" in setting or not is_text(setting):
        return document  # the schema reports an invalid value
    if "key" in document.value:
        return _failed(document, '"key" is set as well; remove one of the two')
    path = location(setting, directory)
    if is_misplaced_key(setting, path):
        return _failed(document, MISPLACED_KEY)
    name = public_key_path(setting, path)
    if name == HIDDEN:
        name = f"the name, relative to {directory}, may be a key {HIDDEN}"
    try:
        keys = _read(path)
    except OSError as error:
        message = f"{name}: {error.strerror} (user {os.geteuid()}){Remedy.READ_KEY}"
        if isinstance(error, FileNotFoundError):
            message += f"; {MISSING_REMEDY}"
        return _failed(document, message)
    except ValueError as error:
        return _failed(document, f"{name}: {error}")
    value = {**document.value, "key": keys[0] if len(keys) == 1 else keys}
    return Document(value, document.faults)


def is_misplaced_key(setting: str, path: Path, known_keys: Sequence[str] = ()) -> bool:
    """Return whether the setting, which resolves to `path`, has a key in place of a file's name."""
    is_key = setting in known_keys or _GENERATED_KEY.fullmatch(setting) is not None
    return is_key and not os.path.exists(path)


def _read(path: Path) -> list[str]:
    """Return the keys in a file, one per line."""
    # O_NONBLOCK, because opening a FIFO would otherwise wait for a writer.
    descriptor = os.open(path, os.O_RDONLY | os.O_NONBLOCK)
    try:
        if not stat.S_ISREG(os.fstat(descriptor).st_mode):
            raise ValueError("not a regular file")
        content = os.read(descriptor, MAX_SIZE + 1)
    finally:
        os.close(descriptor)
    return parse(content)


def parse(content: bytes) -> list[str]:
    """Return the keys in the content of a key file.

    :raises ValueError: it is not text, or is empty or too large.
    """
    if len(content) > MAX_SIZE:
        raise ValueError(f"larger than {MAX_SIZE // 1024} KiB; expected one key per line")
    if content and not any(content):  # which would otherwise be a key that anyone can guess
        raise ValueError("contains only NUL bytes, probably after a crash; restore the file")
    lines = (line.strip() for line in decode(content).split("\n"))
    keys = list(dict.fromkeys(line for line in lines if line))  # without duplicates
    if not keys:
        raise ValueError("the file is empty; write the output of 'flip keygen' to it")
    return keys


def _can_hold(keys: Sequence[str]) -> bool:
    """Return whether a key file would give back exactly these keys."""
    try:
        return parse("".join(f"{key}\n" for key in keys).encode()) == [*keys]
    except ValueError:
        return False


def text(keys: Sequence[str]) -> str:
    """Return the content of a key file.

    :raises ValueError: it cannot hold one of the keys.
    """
    if not _can_hold(keys):
        raise ValueError("a key file cannot hold a key with line breaks or outer spaces; rotate it")
    return "".join(f"{key}\n" for key in keys)


def listed(key: str | Sequence[str]) -> list[str]:
    """Return the keys in a value of the setting `key`."""
    return [key] if isinstance(key, str) else [*key]


def _failed(document: Document, message: str) -> Document:
    fault = ValidationIssue((SETTING,), message, usable=True)
    return Document(document.value, (*document.faults, fault))
