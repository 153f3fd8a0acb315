"""Reloads as a three-way merge: only the file's edits since its base are submitted.

`flip.cluster.consensus.base` describes the base. This node's file may be behind the cluster, so
submitting all of it would undo changes made through other nodes. An edit conflicts if the cluster
has changed the same value, or a command has undone it since. A file without a "cluster" setting is
that of an invitation, with which a new node joins.

The versions of the cluster-wide settings are:

- `wanted`: those in the file now.
- `loaded`: those in the file at the last start or reload.
- `committed`: those of the latest revision.
- The base. It follows the file without a reload once a peer has committed the file's edits.
  `AcceptorState.reloaded` then keeps `loaded` as JSON.

That last case can hide an edit that has been undone: a deployment adds a VIP to every file, a peer
reloads, the base here follows, and an operator removes the VIP from the cluster. A reload here
would now find no edit, although the file is not in effect. `_uncover_undone` reports that as a
conflict. If a different file has undone the edit, it moves the base back instead, so that the
reload commits it.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

import msgspec

from flip.base.abbreviation import few
from flip.base.log import Logger
from flip.base.missing_votes import missing_votes
from flip.cluster.consensus.acceptor_store import AcceptorState
from flip.cluster.consensus.active_config import configure
from flip.cluster.consensus.base import (
    base_for,
    base_of,
    undone_by_commands,
    with_saved_key,
    withdrawn_since_base,
)
from flip.cluster.consensus.host import HostAccess
from flip.cluster.consensus.proposer import Outcome
from flip.cluster.consensus.replaced_files import was_replaced
from flip.cluster.consensus.revision import Values, decode, file_digest, shared
from flip.cluster.consensus.service import ConsensusService
from flip.cluster.consensus.unsafe_setups import exposed_secrets, file_setups
from flip.config import Config
from flip.config.changes.canonical import equivalent
from flip.config.changes.disabled import describe_kept, kept_disabled, with_kept_flags
from flip.config.changes.merge import MergeConflict, merge
from flip.config.changes.rules import differences, own_obstacles
from flip.config.changes.server_references import restricted
from flip.config.changes.withdrawn import restored
from flip.config.locations import place
from flip.config.unsafe import UnsafeSetup
from flip.config.validation.unsafe_rules import issue_of, unaccepted
from flip.errors import (
    CannotAgree,
    ConfigError,
    EditConflict,
    FlipError,
    NoFirstRevision,
    OutcomeUnknown,
    PartlyReloaded,
    ReplacedFile,
)
from flip.node.reconfiguration.config_commands import (
    IN_FORCE,
    OVERTAKEN,
    Answer,
    ConfigCommands,
    refusal,
)
from flip.node.reconfiguration.reload import Reload
from flip.node.reconfiguration.summary import release_lines

LISTED = 10  # differences or conflicts in one message
RESOLVE = (
    "To make the file match the cluster, run 'flip config --save --force', or update your template"
    " if a tool deploys the file. To make the cluster match the file, run 'flip apply FILE'."
)

_log = Logger()


class FileEdits:
    """Commits the edits in a node's file."""

    def __init__(self, reloader: Reload, config_commands: ConfigCommands) -> None:
        self._reloader = reloader
        self._config_commands = config_commands

    @property
    def _consensus(self) -> ConsensusService:
        return self._config_commands.consensus

    async def reload(self, file: Values) -> list[str]:
        """Commit the cluster-wide edits in a valid file, then activate its node-local settings.

        :returns: the lines of a report.
        :raises FlipError: it is not in effect. Nothing has changed, except with `PartlyReloaded`,
            perhaps with `OutcomeUnknown`, or if the first revision has overtaken a local reload.
        """
        reloader = self._reloader
        consensus = self._consensus
        wanted = shared(file)
        await self._uncover_undone(shared(reloader.loaded.file), wanted)
        with reloader.staging(file):  # the edits may need the file's node-local settings
            config = await reloader.parse(file)
            problems = [*own_obstacles(reloader.loaded.config, config)]
            problems += map(issue_of, await self._exposed_secrets(config))
            if problems:
                raise ConfigError(reloader.host.path, tuple(issue.problem for issue in problems))
            try:
                report = await self.commit(wanted)
            except NoFirstRevision as error:
                return await self._reload_locally(file, error)
            try:
                local_changes = await reloader.take(file)  # activates the node-local settings
            except FlipError as error:
                if report:
                    raise PartlyReloaded(str(error)) from error
                raise
        # `commit` stores no base for an unedited file. Doing so here also clears `reloaded`.
        if not consensus.number or consensus.state.reloaded:
            await consensus.accept(wanted)
        return [*report, *(change for change in local_changes if change not in report)]

    async def _exposed_secrets(self, config: Config) -> list[UnsafeSetup]:
        """Return the set-ups of the secrets that have become readable, unless that is accepted."""
        reloader = self._reloader
        setups = await reloader.in_thread(file_setups, reloader.host, config)
        # The file may be behind the cluster, and lack its `accept_unsafe`.
        return [*unaccepted(exposed_secrets(self._consensus.state, setups), reloader.loaded.config)]

    async def _uncover_undone(self, loaded: Values, wanted: Values) -> None:
        """Deal with the edits since the last reload that the cluster has undone.

        The base follows a file whose edits a peer has committed, so it no longer shows them.

        :raises EditConflict: a command has undone one.
        """
        consensus = self._consensus
        in_thread = self._reloader.in_thread
        if consensus.state.reloaded:  # a restart has perhaps loaded the file since
            loaded = msgspec.json.decode(consensus.state.reloaded, type=dict)
        if not (consensus.number and await in_thread(_undone, loaded, wanted, consensus.state)):
            return
        await consensus.confirm()  # a later revision may have made the edit again
        if conflicts := await in_thread(_undone, loaded, wanted, consensus.state):
            reloads = decode(consensus.state.document).reloads
            if any(conflict.undone not in reloads for conflict in conflicts):
                raise _conflict(conflicts)
            await consensus.accept(loaded)

    async def commit(self, wanted: Values, *, force: bool = False) -> list[str]:
        """Commit the edits in a file's cluster-wide settings, and make these the base.

        :param force: let the edits win conflicts, except those that the cluster has undone.
        :returns: the lines of a report; none if the file has no edits.
        :raises FlipError: they are not known to be committed.
        """
        consensus = self._consensus
        if "cluster" not in self._reloader.shared:
            return []  # a node that is still joining has nothing to change but its own file
        if await self._reloader.in_thread(_is_unedited, consensus.base, wanted):
            return []
        if not consensus.number:
            await consensus.confirm()  # a node that has lost its state learns the revision here
        try:
            answer = await self._submit(wanted, force)
        except EditConflict:
            number = consensus.number  # the conflict may be with an outdated revision
            await consensus.confirm()
            if consensus.number == number:
                raise
            answer = await self._submit(wanted, force)
        _require_committed(answer)
        await consensus.accept(wanted)
        for change in answer["changes"]:
            _log.info("committed from this node's file: {change}", change=change)
        done = "already committed" if answer["outcome"] == IN_FORCE else "committed for all nodes"
        warnings = [f"warning: {warning}" for warning in answer["doubts"]]
        releases = release_lines(answer["releases"])
        committed = self._config_commands.config({})["file"]
        notes = map(describe_kept, kept_disabled(wanted, committed))
        return [
            *answer["changes"],
            *notes,
            *warnings,
            *releases,
            f"{done}: revision {answer['revision']}",
        ]

    async def _submit(self, wanted: Values, win_conflicts: bool) -> Answer:
        """Submit the file's edits, merged into whichever revision is the latest."""

        def target(committed: Values) -> Values:
            # The base is looked up late, because learning a revision can invalidate it.
            state = self._consensus.state
            withdrawn = undone_by_commands(state)
            result = edited(base_for(wanted, state), wanted, committed, win_conflicts, withdrawn)
            refuse_replaced(state, wanted, committed, result)
            is_mixture = result is not wanted and result is not committed  # those two are valid
            if is_mixture:
                _check_combination(self._reloader.host, result)
            return result

        return await self._config_commands.submit(target, is_reload=True)

    async def review_local(self, wanted: Values) -> None:
        """Check cluster-wide settings that only this node is about to activate.

        :raises CannotAgree: a resource would be unserved, or exclusive on two nodes.
        """
        try:
            review = await self._config_commands.review(wanted)
        except ConfigError:
            return  # `take` applies the rules for a local reload
        if review.outages:
            raise refusal(review.outages, review.answer["risks_two_owners"])

    async def _reload_locally(self, file: Values, error: NoFirstRevision) -> list[str]:
        """Activate a file on this node alone, because `error` prevents a first revision."""
        if issues := await self._reloader.unusable_alerts(await self._reloader.parse(file)):
            raise ConfigError(self._reloader.host.path, tuple(issue.problem for issue in issues))
        await self.review_local(shared(file))
        # The `config_version` with which this file outranks those that the peers still run.
        precedence = self._reloader.precedence_for(file)
        changes = await self._reloader.take(file, precedence=precedence)
        if self._consensus.number:
            raise CannotAgree("The first revision was committed in the meantime; reload again.")
        await self._consensus.accept(shared(file), precedence)
        config = self._reloader.loaded.config
        servers = [id for id in config.servers if id != config.id]
        answers = await self._consensus.poll(filter(self._consensus.acceptor_set.present, servers))
        if all(
            id in answers and answers[id].running == self._reloader.fingerprint for id in servers
        ):
            return [*changes, "applied; all nodes run this file now"]
        why, _, _ = str(error).partition("\n")  # the rest is advice for a command that has failed
        _log.warn("the file was applied to this node only: {why}", why=why)
        return [*changes, f"applied to this node only; reload the other nodes as well. {why}"]


class Comparison(NamedTuple):
    """The relation of a file to the base and to the committed revision.

    :ivar outstanding: the file's edits that are not committed.
    :ivar behind: all differences between the file and the committed settings.
    :ivar is_base: whether the file is the base.
    :ivar is_earlier: whether the base is unknown, and an earlier revision had this file.
    :ivar is_replaced: whether ``flip config --save`` has replaced this file.
    """

    outstanding: list[str]
    behind: list[str]
    is_base: bool
    is_earlier: bool
    is_replaced: bool = False


def compare(file: Values, state: AcceptorState) -> Comparison:
    """Compare the cluster-wide settings of a valid file with a node's state; may block."""
    base = base_of(state)
    revision = decode(state.document)
    try:
        withdrawn = undone_by_commands(state)
        merged = edited(base_for(file, state), file, revision.file, withdrawn=withdrawn)
        outstanding = differences(revision.file, merged)
    except EditConflict as conflict:
        outstanding = [*conflict.places]
    behind = (
        differences(with_kept_flags(file, revision.file), revision.file)
        if "cluster" in file
        else []
    )
    is_earlier = base is None and file_digest(file) in revision.files
    return Comparison(
        outstanding, behind, base == file, is_earlier, was_replaced(state.replaced, file)
    )


def refuse_replaced(
    state: AcceptorState, wanted: Values, committed: Values, merged: Values
) -> None:
    """Raise `ReplacedFile` if a file that a save has replaced would change the cluster.

    :param merged: the result of `edited`.
    """
    if was_replaced(state.replaced, wanted) and (changes := differences(committed, merged)):
        lines = [f"  {change}" for change in changes[:LISTED]]
        heading = "It would undo the saved changes on all nodes:"
        raise ReplacedFile("\n".join((heading, *lines, RESOLVE)), tuple(changes))


def _is_unedited(base: Values | None, wanted: Values) -> bool:
    return base is not None and equivalent(base, wanted)


def edited(
    base: Values | None,
    wanted: Values,
    committed: Values,
    force: bool = False,
    withdrawn: Mapping[str, int] = frozendict(),
) -> Values:
    """Return the committed settings with the edits between `base` and `wanted`.

    The result may be the very object `wanted` or `committed`, because `merge` returns an argument
    to which its result is equivalent.

    :param force: let the edits win conflicts, except with `withdrawn` values.
    :param withdrawn: the values that commands have given up since the base.
    :raises EditConflict: the cluster has changed the same values, or the base is unknown.
    """
    wanted = with_kept_flags(wanted, committed)
    # An invitation is no base for a complete file, nor the reverse.
    if base is not None and ("cluster" in base) == ("cluster" in wanted):
        base = with_kept_flags(base, committed)
        theirs = committed  # the cluster's side of the merge
        removed = base["servers"].keys() - wanted["servers"].keys()
        if not removed.isdisjoint(committed["servers"]):
            # The file cannot remove references to a server that only the cluster has.
            base = restricted(base, base["servers"].keys() - removed)
            theirs = restricted(theirs, theirs["servers"].keys() - removed)
        merged = merge(base, wanted, theirs)
        conflicts = () if force else merged.conflicts
        if withdrawn and not conflicts and merged.file is not theirs:
            conflicts = tuple(restored(merged.file, theirs, withdrawn))
        if conflicts:
            raise _conflict(conflicts)
        return merged.file
    differing = differences(committed, wanted)
    if not differing:
        return committed
    lines = [f"  {line}" for line in differing[:LISTED]]
    unknown = "This node has no earlier version of the file, so any difference may be outdated:"
    raise EditConflict("\n".join((unknown, *lines, RESOLVE)), tuple(differing))


def _undone(loaded: Values, wanted: Values, state: AcceptorState) -> tuple[MergeConflict, ...]:
    """Return the edits since `loaded` that the base has absorbed and the cluster has given up."""
    base = base_of(state)
    withdrawn = withdrawn_since_base(state)
    if base is None or not withdrawn:
        return ()
    if any("cluster" not in file for file in (loaded, base, wanted)):  # that of an invitation
        return ()
    if equivalent(loaded, base):
        return ()
    loaded = with_saved_key(loaded, wanted, state)
    committed = decode(state.document).file
    wanted = with_kept_flags(wanted, committed)
    return tuple(restored(merge(loaded, wanted, committed).file, committed, withdrawn))


def _conflict(conflicts: tuple[MergeConflict, ...]) -> EditConflict:
    lines = [f"  {conflict}" for conflict in conflicts[:LISTED]]
    places = tuple(place(conflict.path) for conflict in conflicts)
    return EditConflict("\n".join(("", *lines, RESOLVE)), places)


def _check_combination(host: HostAccess, merged: Values) -> None:
    """Validate the merge of the file's edits with the cluster's changes.

    :raises EditConflict: the merged configuration is invalid.
    """
    try:
        configure(host, merged)
    except ConfigError as error:
        lines = [f"  {line}" for line in error.lines]
        places = tuple(problem.place for problem in error.problems)
        message = "\n".join(("The merged configuration is invalid:", *lines, RESOLVE))
        raise EditConflict(message, places) from None


def _require_committed(answer: Answer) -> None:
    """Check the result of `ConfigCommands.submit`.

    :raises CannotAgree: the change is not known to be committed.
    """
    outcome = answer["outcome"]
    if outcome in (IN_FORCE, Outcome.DECIDED.value):
        return
    if outcome == OVERTAKEN:
        raise CannotAgree("It kept conflicting with concurrent changes; reload again.")
    error = OutcomeUnknown if outcome == Outcome.UNKNOWN.value else CannotAgree
    if not answer["missing"]:
        raise error("Concurrent changes got in its way; reload again.")
    cause = f"Too few nodes responded (missing: {few(answer['missing'])}); reload again later."
    raise error("\n".join((cause, *missing_votes(answer))))
