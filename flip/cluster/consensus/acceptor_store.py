"""Durable storage for a node's Paxos acceptor state and committed revision."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import msgspec
from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorTime

from flip.cluster.consensus.revision import file_digest
from flip.cluster.journal import disk
from flip.cluster.journal.grant_store import BLOCKED, STUCK, GroupCommit, InThread
from flip.cluster.wire.messages import Ballot

AGREEMENT = disk.AGREEMENT  # the name of the file in the state directory
CHECKSUM = "checksum"
NO_BALLOT = Ballot(0, 0, "")  # lower than every real ballot


class AcceptorState(msgspec.Struct, frozen=True):
    """The content of the acceptor's state file.

    Paxos:

    :ivar disk: the identity of this storage. A node that loses it counts as a different acceptor.
    :ivar number: the number of the committed revision, or 0 before the first one.
    :ivar document: the committed revision, encoded.
    :ivar former: the last revision with a different file, for `flip revert`.
    :ivar promised: the highest ballot promised for the next revision.
    :ivar accepted: the ballot with which `proposal` was accepted as the next revision, if any.

    Reloads. A reload commits only the differences between the node's file and its base; see
    `flip.cluster.consensus.base`.

    :ivar base: the cluster-wide settings of the base, as JSON; empty if they are unknown.
    :ivar base_revision: the latest revision whose change is reflected in `base`.
    :ivar own_file: written by earlier versions, which kept only a digest of the base.
    :ivar reloaded: usually empty. If the file is edited to say what the cluster already runs, it
        becomes the base without a reload. This then has the settings that were last loaded, as
        JSON, so that the next reload can tell whether the cluster has undone that edit since.
    :ivar replaced: identifies the files that ``flip config --save`` has replaced, and that have not
        been the base since; see `flip.cluster.consensus.replaced_files`.

    Before the first revision; see `flip.cluster.consensus.bootstrap`:

    :ivar founders: the storage identity of each node, if all have run one file together. After the
        first revision, only this node's entry remains.
    :ivar founded: the fingerprint of that file.
    :ivar precedence: the lowest `config_version` that the node uses. A reload that cannot be
        committed applies to this node alone, and sets this so that its file outranks the peers'.

    Unsafe set-ups:

    :ivar unadmitted: whether the node began without state, and has not been allowed to serve since;
        see `flip.monitoring.admission`.
    :ivar lacks_witness: whether the node is known to run without a witness. The base cannot tell,
        because the setting is node-local.
    :ivar had_private_key: whether the node is known to have run without the set-up `readable-key`
        since its last start. That set-up is then new, even if it has its alarm already.
    :ivar had_private_secrets: the same for `readable-secret`.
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
    base_revision: int = 0
    founders: dict[str, str] = {}
    founded: str = ""
    precedence: int = 0
    reloaded: bytes = b""
    replaced: tuple[str, ...] = ()
    unadmitted: bool = False
    lacks_witness: bool = False
    had_private_key: bool = False
    had_private_secrets: bool = False


class AcceptorStore:
    """Holds a node's `AcceptorState` and writes changes to disk.

    One write runs at a time, and the next serves all callers that have come meanwhile. Each has its
    own Deferred, so a timeout affects no other. `keep` and `in_thread` are public because the other
    parts of the consensus use them too.

    :param save: replaces the file, and blocks until the new content is durable.
    :param in_thread: runs disk I/O and other slow work in a thread.
    :param now: returns the time in seconds.
    :param keep: called with the number and bytes of each newly committed revision.
    :param clock: with it, a write fails after `STUCK` seconds; otherwise a frozen file system
        would block a change indefinitely.
    """

    def __init__(
        self,
        state: AcceptorState,
        save: Callable[[bytes], None],
        in_thread: InThread,
        now: Callable[[], float],
        keep: Callable[[int, bytes], None] = lambda number, document: None,
        clock: IReactorTime | None = None,
    ) -> None:
        self.state = state
        self.keep = keep
        self.in_thread = in_thread
        self._save = save
        self._commits = GroupCommit(self._prepare, in_thread, now)
        self._clock = clock

    def write(self, **changes: object) -> Deferred[None]:
        """Update the state in memory at once; fires when it is durable, or fails on error."""
        self.state = msgspec.structs.replace(self.state, **changes)
        written = self._commits.wait()
        if self._clock is None or written.called:
            return written
        return written.addTimeout(STUCK, self._clock, _blocked)

    def _prepare(self) -> Callable[[], None]:
        """Snapshot the state, and return the function that `GroupCommit` runs in a thread."""
        state = self.state
        return lambda: self._save(serialized(state))


def _blocked(cancellation: object, seconds: float) -> None:
    """Report the timeout of a write as an `OSError`, like any other failure of the disk."""
    raise TimeoutError(BLOCKED)


def serialized(state: AcceptorState) -> bytes:
    """Return the content of the file, with a checksum over all fields."""
    fields = msgspec.to_builtins(state)
    return msgspec.json.encode(fields | {CHECKSUM: file_digest(fields)})


def read(content: bytes | None, fresh: Callable[[], str]) -> AcceptorState:
    """Parse the state file, or return the initial state if there is no file.

    :param fresh: returns the identity of new storage.
    :raises ValueError: the file is damaged, so the promises in it are unknown.
    """
    if content is None:
        return AcceptorState(fresh())
    fields = msgspec.json.decode(content, type=dict[str, Any])
    checksum = fields.pop(CHECKSUM, None)  # earlier versions wrote none
    if checksum is not None and checksum != file_digest(fields):
        raise ValueError("its checksum does not match")
    return msgspec.convert(fields, AcceptorState)
