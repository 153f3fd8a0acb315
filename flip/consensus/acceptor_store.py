"""What a node has said about revisions, and which one it goes by: on disk before it is told."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import msgspec
from twisted.internet.defer import Deferred

from flip.consensus.revision import file_digest
from flip.journal.grant_store import Elsewhere, GroupCommit
from flip.log import Logger
from flip.wire.messages import Ballot

AGREEMENT = "agreement.json"  # the file's name
CHECKSUM = "checksum"
NO_BALLOT = Ballot(0, 0, "")

_log = Logger()


class AcceptorState(msgspec.Struct, frozen=True):
    """All of it.

    :ivar disk: names this disk; a node that has lost its own is another one to the others.
    :ivar number: of the revision in force, 0 while there is none; `document` is that revision.
    :ivar former: the one before, for whoever wants to go back.
    :ivar own_file: written by earlier versions, which kept only a digest of the base.
    :ivar base: the cluster-wide settings of this node's file when it last accepted that file, as
        JSON; empty if they are unknown.
    :ivar promised: about the next revision, as `accepted` and `proposal`.
    """

    disk: str
    number: int = 0
    document: bytes = b""
    former: bytes = b""
    promised: Ballot = NO_BALLOT
    accepted: Ballot | None = None
    proposal: bytes = b""
    own_file: str = ""
    base: bytes = b""


class AcceptorStore:
    """One node's page.

    :param save: replaces what is on disk, and waits until that would survive a power cut.
    :param elsewhere: waits for the disk, and does what takes long, without holding up the node.
    :param now: the time in seconds.
    :param keep: is told of each revision that is in force from now on: its number and bytes.
    """

    def __init__(
        self,
        page: AcceptorState,
        save: Callable[[bytes], None],
        elsewhere: Elsewhere,
        now: Callable[[], float],
        keep: Callable[[int, bytes], None] = lambda number, document: None,
    ) -> None:
        self.page = page
        self.keep = keep
        self.elsewhere = elsewhere
        self._save = save
        self._commits = GroupCommit(self._prepare, elsewhere, now)

    def write(self, **changes: object) -> Deferred[None]:
        """Change the page at once; fires when that is durable, and fails if it never will be."""
        self.page = msgspec.structs.replace(self.page, **changes)
        return self._commits.wait()

    def _prepare(self) -> Callable[[], None]:
        page = self.page
        return lambda: self._save(serialized(page))


def serialized(page: AcceptorState) -> bytes:
    """Return the content of the file, with a checksum over all fields."""
    fields = msgspec.to_builtins(page)
    return msgspec.json.encode(fields | {CHECKSUM: file_digest(fields)})


def read(content: bytes | None, fresh: Callable[[], str]) -> AcceptorState:
    """What is on disk, or the first page of a new disk.

    :param fresh: makes its name.
    :raises ValueError: it is damaged: whatever was promised there nobody knows.
    """
    if content is None:
        return AcceptorState(fresh())
    fields = msgspec.json.decode(content, type=dict[str, Any])
    checksum = fields.pop(CHECKSUM, None)  # earlier versions wrote none
    if checksum is not None and checksum != file_digest(fields):
        raise ValueError("its checksum does not match")
    return msgspec.convert(fields, AcceptorState)
