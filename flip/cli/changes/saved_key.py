"""Writes the cluster key to the place from which a node reads it: its key file, or its own file.

`flip key --save` calls this, often as root. In a configuration file, only the value of `key` is
replaced, so that comments and layout stay.
"""

from __future__ import annotations

import json
import os
import stat
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from flip.base.container import Remedy, in_container
from flip.cli.installation import private_files
from flip.cli.installation.private_files import Account
from flip.config.loading import read_document
from flip.config.parsing.encoding import plain
from flip.config.parsing.rewriting import ItemSpan, items_at
from flip.config.sections import key_file
from flip.errors import NotWritten


def save(file: Path, keys: Sequence[str], reader: Account | None, loaded: str | None) -> Path:
    """Replace the key of the node that `file` configures, and return the path that has it.

    :param reader: the account that the node runs as.
    :param loaded: the key file of the running node, if it has one.
    :raises ConfigError: the configuration file cannot be parsed.
    :raises NotWritten: nothing has changed.
    """
    settings = read_document(file).value
    try:
        if "servers" not in settings:
            raise ValueError('it has no "servers"; specify the node\'s file with -c')
        if key_file.SETTING in settings:
            path = key_file_of(file, settings[key_file.SETTING], loaded)
            if key_file.is_misplaced_key(settings[key_file.SETTING], path, keys):
                raise ValueError(f"key_file: {key_file.MISPLACED_KEY}")
            # A leftover "key" beside it would keep the node from starting.
            text, _ = _text(file)
            if _key_members(text):
                raise ValueError('it has both "key" and "key_file"; remove one of the two')
            content = key_file.text(keys).encode()
        else:
            path = file
            content = _with_key(file, keys)
        check_redirections(file, path)
        private_files.replace(path, content, reader)
    except ValueError as error:
        raise NotWritten(f"Cannot save the key for {file}: {error}.") from None
    except OSError as error:
        has_remedy = isinstance(error, PermissionError) or in_container()
        advice = f"; {Remedy.WRITE_FILE}" if has_remedy else ""
        raise NotWritten(f"Cannot save the key for {file}: {error}{advice}.") from error
    return path


def key_file_of(file: Path, setting: Any, loaded: str | None) -> Path:
    """Return the path that the `key_file` setting of a configuration file refers to."""
    if not isinstance(setting, str) or not setting:
        raise ValueError('"key_file" is not a path')
    if setting.split("/")[0] != "~":
        return key_file.location(setting, file.parent)
    # The home directory is that of the node's user, who may not be the one that runs this.
    # The path that the running node has loaded can be used if it matches the rest of the setting.
    if loaded is None or not loaded.endswith(setting.removeprefix("~")):
        raise ValueError('"key_file" depends on the user; replace the ~ with the directory')
    return Path(loaded)


def check_redirections(file: Path, path: Path) -> None:
    """Refuse a write that an unprivileged user could have redirected to a different user's file.

    The configuration `file` names `path`, and symbolic links may lead on from there. Each of them
    must belong to root, to this user, or to the owner of the target.
    """
    target = Path(os.path.realpath(path))
    target_stat = (target if target.exists() else target.parent).stat()
    if target.exists() and not stat.S_ISREG(target_stat.st_mode):
        raise ValueError(f"{path} is not a regular file")
    links = {link: link.lstat().st_uid for link in (path, *path.parents) if link.is_symlink()}
    owners = {file: file.stat().st_uid} | links
    for step, owner in owners.items():
        if owner not in (0, os.geteuid(), target_stat.st_uid):
            raise ValueError(
                f"{step} belongs to user {owner}, but {target} does not; use one owner"
            )


def _text(file: Path) -> tuple[str, str]:
    """Return the text of a file with its own line endings, and its encoding."""
    content = file.read_bytes()
    encoding = json.detect_encoding(content)
    return content.decode(encoding), encoding


def _with_key(file: Path, keys: Sequence[str]) -> bytes:
    """Return the content of a configuration file with a different `key`, and all else as it is."""
    text, encoding = _text(file)
    spans = [(member.value_start, member.end) for member in _key_members(text)]
    if len(spans) != 1:
        raise ValueError('it needs exactly one "key" or "key_file"')
    ((start, end),) = spans
    value = json.dumps(keys[0] if len(keys) == 1 else [*keys])
    return f"{text[:start]}{value}{text[end:]}".encode(encoding)


def _key_members(text: str) -> list[ItemSpan]:
    """Return the top-level members of a valid document that are called `key`."""
    # Comments become whitespace, so offsets in the result are valid in `text` too.
    bare = plain(text.replace("\r", "\n"))
    return [member for member in items_at(bare, bare.index("{")) if member.name == "key"]
