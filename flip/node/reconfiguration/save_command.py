"""The node's side of ``flip config --save``, which brings the host's file up to date.

A node usually may not write its file, so the command does that between two requests:

1. `prepare` returns the committed settings, and the file's edits that they would overwrite.
2. `accept` makes the written file the base of the next reload (see `edits.py`). Otherwise the saved
   changes would count as the operator's edits, and conflict with later commands. The node also
   remembers the former file, so that restoring it undoes nothing (see `replaced_files.py`).

Neither commits anything, nor activates a node-local setting.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from twisted.internet.defer import Deferred
from twisted.internet.task import deferLater

from flip.base.abbreviation import few
from flip.cluster.consensus.acceptor_store import AcceptorState
from flip.cluster.consensus.base import base_for, base_of
from flip.cluster.consensus.proposer import Outcome
from flip.cluster.consensus.replaced_files import Marks, marks_for_save, was_replaced
from flip.cluster.consensus.revision import (
    Revision,
    Values,
    decode,
    file_digest,
    fingerprint,
    keyless_digest,
    local,
    shared,
)
from flip.config import Config
from flip.config.changes.disabled import flags_of, with_flags
from flip.config.changes.rules import differences
from flip.config.hosts import host
from flip.config.sections.key_file import listed
from flip.config.validation.unsafe_rules import unaccepted
from flip.errors import BadRequest, CannotAgree, ConfigError, EditConflict, NotAccepted, NotWritten
from flip.monitoring.parts import NodeParts
from flip.node.reconfiguration.config_commands import Answer, ConfigCommands
from flip.node.reconfiguration.edits import edited
from flip.node.reconfiguration.file_watch import FileWatch
from flip.node.reconfiguration.inspection import unreachable_bind
from flip.node.reconfiguration.reload import Reload

PATIENCE = 20.0  # seconds for a node to join, or to activate the latest revision
POLL = 0.1  # seconds between checks meanwhile


class SaveCommand:
    """Answers the requests "prepare-save" and "accept-save"."""

    def __init__(
        self,
        parts: NodeParts,
        reloader: Reload,
        config_commands: ConfigCommands,
        file_watch: FileWatch,
    ) -> None:
        self._parts = parts
        self._reloader = reloader
        self._config_commands = config_commands
        self._file_watch = file_watch
        self._replaced: Marks = ()  # of the outdated file that `prepare` has last seen

    def prepare(self, request: Mapping[str, Any]) -> Deferred[Answer]:
        """Compare the file with the latest revision.

        :returns: `file`, the settings to save, and their `fingerprint`; `revision`, `seen` and
            `key_file`, as for "config"; the `changes` to the file, and `warnings` about the result;
            the `errors` or `edits` that saving would drop; `has_base`, whether those are known to
            be edits; `is_replaced`, whether an earlier save has replaced this file; `inactive`, the
            file's node-local settings that await a reload; `examined`, the `keyless_digest` of the
            file; and `key_outdated`.
        :raises NotWritten: this node is not known to run the latest revision.
        :raises ConfigError: the file cannot be read, or would still be invalid.
        """
        return Deferred.fromCoroutine(self._prepare())

    async def _prepare(self) -> Answer:
        await self._catch_up()
        await self._confirm()
        await self._catch_up()
        revision = self._config_commands.predecessor()
        self._require_committed_address(revision)
        state = self._config_commands.consensus.state
        committed = self._config_commands.config({})
        comparison: Answer
        comparison, replaced = await self._reloader.in_thread(
            self._compare, committed["file"], state
        )
        if replaced:  # the repetition of an interrupted save finds the file already written
            self._replaced = replaced
        names = ("revision", "seen", "key_file")
        return comparison | {name: committed[name] for name in names}

    async def _catch_up(self) -> None:
        """Wait until this node has joined, and runs the latest revision that it knows."""
        clock = self._parts.clock
        deadline = clock.seconds() + PATIENCE
        while lag := self._lag():
            if clock.seconds() >= deadline:
                raise NotWritten(f"This node {lag}; 'flip health' shows why.")
            await deferLater(clock, POLL)

    def _lag(self) -> str | None:
        config = self._parts.config
        revision = self._config_commands.consensus.revision
        if revision is not None and config.id not in revision.wanted:
            raise NotWritten("This node was removed from the cluster, and could not use the file.")
        if config.joining or (revision is not None and config.id not in revision.members):
            return "has not joined the cluster yet"
        if revision is not None and config.revision != revision.number:
            return f"has not activated revision {revision.number}"
        if not self._parts.membership.ready:
            return "has no quorum, and may have missed a change"
        return None

    async def _confirm(self) -> None:
        try:
            decision = await self._config_commands.consensus.confirm()
        except CannotAgree as error:
            raise NotWritten(f"This node knows no revision to save. {error.details}") from None
        if decision.outcome is not Outcome.DECIDED:
            raise NotWritten(
                "No majority confirms that this node has the latest revision (missing:"
                f" {few(decision.missing) or 'none'}). Try again when those nodes are running."
            )

    def _require_committed_address(self, revision: Revision) -> None:
        """Refuse if the node can run only with the address in its file; see `renumbered`."""
        me = self._parts.config.me
        committed_ip = revision.wanted[me.id]["ip"]
        if host(committed_ip) != host(me.ip):
            raise NotWritten(
                f"This node runs on {me.ip} from its file, and could not start with the committed"
                f" address, {committed_ip}. Correct that with 'flip edit' first."
            )

    def _compare(self, committed: Values, state: AcceptorState) -> tuple[Answer, Marks]:
        """Return the fields of `prepare` that depend on the file, and its marks; may block."""
        loaded = self._reloader.loaded
        access = self._reloader.host
        document = access.read()
        file = document.value
        # The faults stay, because saving repairs neither a duplicate setting nor a lost key file.
        saved = document._replace(value={**committed, **local(file)})
        after = access.configure(saved, loaded.config.id)
        if after.bind != loaded.config.bind and (
            reason := unreachable_bind(after, access.has_address)
        ):
            raise NotWritten(f"With the committed address, {reason}. Correct or delete 'bind'.")
        self._require_private_secrets(after, saved.value)
        warnings = [str(warning) for warning in after.warnings]
        try:
            before = access.configure(document, loaded.config.id)
        except ConfigError as error:
            errors = error.lines
            wanted = _without_new_flags(committed, {})
            changes = []
            edits = []
        else:
            errors = []
            warnings += _former_address_warnings(before, after)
            wanted = _without_new_flags(committed, file)
            changes = differences(shared(file), wanted) if "cluster" in file else []
            edits = _uncommitted_edits(shared(file), shared(loaded.file), committed, state)
        node_local = local(file) | local(loaded.file)
        replaced = marks_for_save(None if errors else shared(file), base_of(state), wanted)
        fields = {
            "file": wanted,
            "fingerprint": fingerprint(wanted),
            "changes": changes,
            "warnings": warnings,
            "errors": errors,
            "edits": edits,
            "has_base": bool(state.base),
            "is_replaced": not errors and was_replaced(state.replaced, shared(file)),
            "inactive": [name for name in node_local if file.get(name) != loaded.file.get(name)],
            "examined": keyless_digest(file),
            "key_outdated": listed(file.get("key", [])) != listed(committed["key"]),
        }
        return fields, replaced if state.number else ()

    def _require_private_secrets(self, config: Config, content: Values) -> None:
        """Refuse to write the first secret into a file that every user can read; may block."""
        access = self._reloader.host
        exposed_files = {setup.subject for setup in access.readable_secrets(config)}
        for setup in unaccepted(access.readable_secrets(config, content), config):
            if setup.subject not in exposed_files:
                raise NotWritten(f"Afterwards, {setup.message} first.")

    def accept(self, request: Mapping[str, Any]) -> Deferred[None]:
        """Accept the file, given the `revision`, `seen` and `fingerprint` from `prepare`.

        The cluster may have moved on since. The file is then merely behind it.
        """
        number = request.get("revision")
        seen = request.get("seen")
        if not isinstance(number, int) or not isinstance(seen, str):
            raise BadRequest("'revision' and 'seen' must be those that 'prepare-save' returned.")

        def verify(file: Values) -> Marks:
            if fingerprint(shared(file)) != request.get("fingerprint"):
                raise NotAccepted("It was changed in the meantime.")
            if seen not in self._config_commands.predecessor().files:
                raise NotAccepted("The cluster has discarded that revision in the meantime.")
            return self._replaced

        def accepted(_: None) -> None:
            self._replaced = ()

        return self._file_watch.accept_saved(number, verify).addCallback(accepted)


def _former_address_warnings(before: Config, after: Config) -> list[str]:
    """Return a warning for each node-local setting with an address that the server has given up."""
    former = host(before.me.ip)
    if former == host(after.me.ip):
        return []
    addresses = {"bind": after.bind, "http.listen": after.http.host if after.http else None}
    return [
        f"{name}: {address} is this server's former address; change it, and run 'flip reload'"
        for name, address in addresses.items()
        if address is not None and host(address) == former
    ]


def _without_new_flags(committed: Values, file: Values) -> Values:
    """Omit `disabled` where the file does, so that ``flip enable`` does not outdate the file."""
    written = flags_of(file)
    disabled = [name for name, flag in flags_of(committed).items() if flag]
    return with_flags(committed, {name: None for name in disabled if written.get(name) is None})


def _uncommitted_edits(
    file: Values, loaded: Values, committed: Values, state: AcceptorState
) -> list[str]:
    """Describe what the operator may have changed in a file, and the cluster does not have.

    :param loaded: the file's settings at the last start or reload.
    """
    if not state.number:
        return differences(committed, file)
    base = base_for(file, state)
    if base is None and file_digest(loaded) in decode(state.document).files:
        base = loaded  # the node has lost its state, and started from an earlier revision's file
    try:
        return differences(committed, edited(base, file, committed, force=True))
    except EditConflict as conflict:  # without a base, any difference may be an edit
        return [*conflict.places]
