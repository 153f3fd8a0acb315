"""Replaces a file in one step, so that a reader finds either its old or its new content."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress

from flip.base.service_files import AnyPath

Opener = Callable[[str, int], int]  # as `open` takes it


def write_atomically(
    path: AnyPath, content: bytes, *, opener: Opener | None = None, durable: bool = False
) -> None:
    """Create or replace a file that has one writer at a time.

    The temporary file has a fixed name, so that killed processes leave at most one behind.

    :param opener: decides the file's owner and mode; by default, the umask does.
    :param durable: whether to block until the file would survive a power loss.
    :raises OSError: it cannot be written, and is unchanged unless only the final sync has failed.
    """
    directory, name = os.path.split(path)
    temporary = os.path.join(directory, f".{name}.new")
    with staged(temporary, content, opener=opener, durable=durable):
        os.replace(temporary, path)
    if durable:
        sync(directory or os.curdir)


@contextmanager
def staged(
    temporary: AnyPath, content: bytes, *, opener: Opener | None, durable: bool
) -> Iterator[None]:
    """Write a file that the context gives its final name, and remove it if either step fails."""
    try:
        with open(temporary, "wb", opener=opener) as file:
            file.write(content)
            if durable:
                file.flush()
                os.fsync(file.fileno())
        yield
    except BaseException:
        with suppress(OSError):
            os.unlink(temporary)  # free the space, because the disk may be full
        raise


def sync(path: AnyPath) -> None:
    """Block until a file or a directory is durable."""
    descriptor = os.open(path, os.O_RDONLY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)
