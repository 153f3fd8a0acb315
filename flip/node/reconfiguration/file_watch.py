"""Tracks whether a node's file is in effect, and commits a file that all nodes restarted with.

`flip.cluster.consensus.base` describes the file's base. A file counts as requested once a start or
a reload has asked for it; an alarm then lasts until it is in effect. A file that is merely behind
the cluster gets only a note in the status. Before the first revision there is nothing committed to
compare with, so the node compares its file with those of its peers.

A *pending file* is one with which the node has started, although it still runs the settings from
before its edits; `Reload.pending` is then its fingerprint, and otherwise empty. The file of an
invitation has no "cluster" setting, only what a new node needs to join.

`shared(file)` is the cluster-wide part of a file, and `local(file)` the rest. `loaded.file` is the
file of the last start or reload, whereas `loaded.shared` has the cluster-wide settings that the
node runs. `consensus.number` is the latest revision, or 0; `consensus.accept` stores a new base.

===============  ==========  ===========================================================
state            entered by  each check
===============  ==========  ===========================================================
in effect        `_settle`   notes whether the file is behind; raises no alarm about it
requested        `_reload`,  raises the alarm, until the file is found to be in effect
                 `start`
also pending     `start`     also tries to commit the file, once all nodes have restarted
                             with it; before the first revision, may apply it locally
===============  ==========  ===========================================================

The checks of the key (`_check_key`, `_check_key_need`) are independent of these states.
"""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

from twisted.internet.defer import Deferred, DeferredLock
from twisted.internet.interfaces import IReactorTime
from twisted.python.failure import Failure

from flip.base.abbreviation import few
from flip.base.alarms import AlarmCode
from flip.base.log import Logger
from flip.base.raised_alarm import ReportAlarm
from flip.base.timers import Timers
from flip.cluster.consensus.active_config import ActiveConfig
from flip.cluster.consensus.base import legacy_base
from flip.cluster.consensus.replaced_files import Marks, was_replaced
from flip.cluster.consensus.revision import Values, encode, fingerprint, local, shared
from flip.cluster.consensus.service import ConsensusService
from flip.cluster.leases.lease import majority
from flip.cluster.membership.service import Membership
from flip.cluster.wire.files import FileReport, encode_files, encode_key_report
from flip.config.hosts import host
from flip.config.sections import key_file
from flip.errors import (
    ConfigError,
    EditConflict,
    FlipError,
    InvalidDocument,
    LeasesPending,
    NoFirstRevision,
    NoMajority,
    NotAccepted,
    ReplacedFile,
    StopInProgress,
)
from flip.node.reconfiguration.config_commands import ConfigCommands
from flip.node.reconfiguration.edits import RESOLVE, Comparison, FileEdits, compare
from flip.node.reconfiguration.key_need import KeyNeedCheck
from flip.node.reconfiguration.peer_files import not_restarted
from flip.node.reconfiguration.reload import Reload
from flip.process.part import Part
from flip.reconciler.local.local_ownership import LocalOwnership

PAUSE = 1.0  # seconds between checks while a requested file is not in effect
SLOW_PAUSE = 3.0  # while the file merely differs from the committed configuration
KEY_PAUSE = 30.0  # while only a deployment could bring back a revoked key
RETRY = 10.0  # seconds before a refused commit or a failed check is tried again
LISTED = 3  # differences in an alarm or a note
LOCKED_OUT = "this node would be locked out if it lost its state"
UNDOES_SAVE = "is not in effect, because it would undo what 'flip config --save' has saved"
MAY_BE_WAITING = "A reload that is still waiting commits by itself; otherwise run 'flip reload'"

_log = Logger()


class FileWatch(Part):
    """The entry point for reloads, and the source of alarms and notes about the file.

    It is idle while the file matches the committed configuration, unless a key has been rotated. It
    never submits an edit on its own unless every member that the file keeps was restarted with it.
    """

    def __init__(
        self,
        clock: IReactorTime,
        reloader: Reload,
        config_commands: ConfigCommands,
        membership: Membership,
        ownership: LocalOwnership,
        alarm: ReportAlarm,
        *,
        has_consensus: bool,
    ) -> None:
        self._clock = clock
        self._membership = membership
        self._has_consensus = has_consensus
        self._ownership = ownership
        self._set_alarm = alarm
        self._reloader = reloader
        self._config_commands = config_commands
        self._edits = FileEdits(reloader, config_commands)
        self._key_need = KeyNeedCheck(reloader)
        self._lock = DeferredLock()
        self._timers = Timers(clock)
        self._requested = False  # a start or reload has asked for a file that is not in effect
        self._locked_out = False  # whether the file's key would not let the node rejoin
        self._last_failure = ""  # why the last reload or commit failed; empty once settled
        self._remedy: str | None = None  # for that failure, in place of the usual one
        self._retry_at = 0.0  # the earliest time for the next attempt
        self._compared: tuple[object, Comparison] | None = None  # the last inputs, and the result
        self._replaced = ""  # the fingerprint of the file before a local reload
        self._unreloaded: list[str] = []  # the peers that may still run that file
        self._last_outdated: str | None = None  # the last peer that had not restarted with the file
        self._approved = False  # whether this host was found able to serve under the pending file
        self._logged_error: type[BaseException] | None = None  # of the last check, if that failed
        reloader.on_followed(lambda: self._schedule(0))

    @property
    def _consensus(self) -> ConsensusService:
        return self._config_commands.consensus

    def start(self) -> None:
        """Compare the file that the node started with against the base, and start watching."""
        if not self._has_consensus:
            return
        self._reloader.start()
        loaded = self._reloader.loaded
        consensus = self._consensus
        file = shared(loaded.file)
        if loaded.invalid is not None:  # the node runs the revision, and has ignored its file
            self._requested = True
        else:
            base = consensus.base
            if consensus.number:
                base = self._adopt_base(file)
                self._requested = base != file
            else:
                # The node runs its file, or the previous one if it was edited since the last run.
                if base != loaded.shared:
                    consensus.accept(loaded.shared)
                self._requested = file != loaded.shared
            # Without a known base, the file's differences need not be edits. Nor are those of a
            # file that a save has replaced.
            has_edits = base is not None and not was_replaced(consensus.state.replaced, file)
            if self._requested and has_edits:
                self._reloader.pending = fingerprint(file)
        self._reloader.on_programs(self._publish)
        self._publish()
        self._schedule(0)

    def _adopt_base(self, file: Values) -> Values | None:
        """Return the base of a node that starts with a revision, and store it if it is new."""
        consensus = self._consensus
        base = consensus.base
        if "cluster" not in file:  # the file of an invitation has no edits
            base = file
        elif base is None:
            base = legacy_base(consensus.state, file)
        if base is not None and base != consensus.base:
            consensus.accept(base)  # a start does not wait for the write, which logs its failure
        return base

    def stop(self) -> None:
        """Stop watching the file."""
        self._timers.stop()

    def reload(self) -> Deferred[list[str]]:
        """Reload the file; fires with the lines of a report.

        :raises FlipError: the file is not in effect.
        """
        return self._lock.run(self._reload)

    async def _reload(self) -> list[str]:
        if not self._has_consensus:
            return await self._reloader.reload()
        before = self._reloader.fingerprint
        try:
            report = await self._edits.reload(await self._reloader.read())
        except FlipError as error:
            self._requested = True
            self._note_failure(error)
            self._schedule(0)
            raise
        applied_locally = not self._consensus.number and self._reloader.fingerprint != before
        if applied_locally:
            self._replaced = before
            self._unreloaded = [*self._membership.roster.others]
        self._settle()
        self._schedule(0)
        if self._consensus.number:
            self._note((await self._compare(self._reloader.loaded.file)).behind)
        behind = self._consensus.file_note
        if not report:
            _log.info("reloaded {path}: no changes", path=self._reloader.host.path)
        return [*report, behind] if behind else report

    def accept_saved(self, number: int, verify: Callable[[Values], Marks]) -> Deferred[None]:
        """Load a file that was saved from revision `number`, except for its node-local settings.

        :param verify: raises an error unless a file has that revision's settings. Returns the
            marks of the file that it has replaced.
        """
        return self._lock.run(self._accept_saved, number, verify)

    async def _accept_saved(self, number: int, verify: Callable[[Values], Marks]) -> None:
        reloader = self._reloader
        file = await reloader.read()
        replaced = verify(file)
        await reloader.take(shared(file) | local(reloader.loaded.file))
        reloader.pending = ""
        self._publish()
        try:
            await self._consensus.accept_saved(shared(file), number, replaced)
        except OSError as error:
            raise NotAccepted(f"It cannot write to its state directory: {error}.") from None
        await self._check_file()

    def _schedule(self, delay: float) -> None:
        """Schedule the next check, in place of one that is already scheduled."""
        self._timers.start(delay, self._start_check)

    def _start_check(self) -> None:
        self._lock.run(self._check_file).addErrback(self._check_failed)

    def _check_failed(self, failure: Failure) -> None:
        """Schedule the next check after an unexpected error, and log that unless it is repeated."""
        self._timers.ensure(RETRY, self._start_check)
        if failure.type is not self._logged_error:
            self._logged_error = failure.type
            _log.failure("cannot check the configuration file", failure)

    async def _check_file(self) -> None:
        """Update the alarms about the file, and schedule the next check if one is needed."""
        if self._timers.stopped:
            return
        try:
            if self._consensus.number:
                check_again = await self._compare_with_revision()
            else:
                check_again = await self._compare_with_peers()
        except ConfigError as error:
            check_again = True
            await self._check_key_need(None)
            if self._requested:
                self._alarm(f"cannot be used: {_in_brief(error)}")
            for problem in error.problems:
                if problem.place == key_file.SETTING and self._consensus.number:
                    self._report_key(alarm=f"its key file cannot be used ({problem.message})")
        self._logged_error = None
        revision = self._consensus.revision
        # Unlike `_schedule`, `ensure` keeps a check that was scheduled during this one.
        if check_again or self._locked_out or self._key_need.report is not None:
            self._timers.ensure(PAUSE if self._requested else SLOW_PAUSE, self._start_check)
        elif revision is not None and revision.revoked:
            self._timers.ensure(KEY_PAUSE, self._start_check)

    def _check_key(self, file: Values) -> None:
        """Report whether the peers would reject a node that has nothing but this file.

        A configuration file may be behind the cluster in any setting, so only a key file raises an
        alarm.
        """
        revision = self._consensus.revision
        path = self._reloader.host.path
        # The node would encrypt with the first key that the file lists.
        if revision is None or key_file.listed(file["key"])[0] in revision.keys:
            self._report_key()
        elif key_file.SETTING in file:
            place = key_file.location(file[key_file.SETTING], Path(path).parent)
            self._report_key(alarm=f"the cluster does not accept the key in {place}")
        else:
            self._report_key(note=f"the cluster does not accept the key in {path}")

    async def _check_key_need(self, file: Values | None) -> None:
        """Tell the peers whether this node needs the previous key; see `KeyNeedCheck.update`."""
        await self._key_need.update(self._consensus, file)
        if not self._timers.stopped:
            self._publish()

    def _report_key(self, *, alarm: str | None = None, note: str | None = None) -> None:
        """Report a rejected key as an alarm or as a note; with neither, clear both."""
        self._locked_out = bool(alarm or note)
        code = AlarmCode.KEY_OUTDATED
        if alarm:
            alarm = f"{LOCKED_OUT}: {alarm}"
        self._set_alarm(code, alarm)
        if note:
            note = f"{LOCKED_OUT}: {note}. {code.remedy}"
        if note and note != self._consensus.key_note:
            _log.warn("{note}", note=note)
        self._consensus.key_note = note

    async def _compare_with_revision(self) -> bool:
        """Advance the base if the file's edits are committed; return whether to check again."""
        consensus = self._consensus
        loaded = self._reloader.loaded
        # `_compare_with_peers` may have raised it before the first revision.
        self._set_alarm(AlarmCode.CONFIG_MISMATCH, None, detail="file")
        await self._accept_invitation(loaded)
        file = await self._reloader.read()
        self._check_key(file)
        await self._check_key_need(file)
        comparison = await self._compare(file)
        is_loaded = file == loaded.file  # it has not changed since the last start or reload
        base_lags = not comparison.outstanding and not comparison.is_base
        if base_lags:
            # This node's revision may be outdated until it has heard from a quorum.
            if not self._knows_latest_revision():
                self._schedule(PAUSE)  # sooner than the caller would
                return True
            await self._advance_base(file, loaded.file)
        # Without a base, the file of an earlier revision is taken to be merely outdated, unless an
        # attempt to commit it has failed.
        merely_outdated = comparison.is_earlier and not self._last_failure
        if not comparison.outstanding or merely_outdated:
            return self._report_committed(file, loaded.file, comparison.behind)
        # An edit that nobody has asked for yet raises no alarm. A loaded file without a base does.
        if self._requested and comparison.is_replaced:
            self._report_replaced(comparison.outstanding)
        elif self._requested or (is_loaded and not consensus.has_base):
            self._alarm(f"has edits that are not committed ({few(comparison.outstanding, LISTED)})")
            if is_loaded and self._is_due() and await self._all_restarted(file):
                await self._attempt(shared(file))
        return True

    def _report_replaced(self, changes: list[str]) -> None:
        message = f"{self._reloader.host.path} {UNDOES_SAVE} ({few(changes, LISTED)})"
        action = RESOLVE.removesuffix(".")
        self._set_alarm(AlarmCode.CONFIG_UNCOMMITTED, message, action=action)

    async def _advance_base(self, file: Values, loaded_file: Values) -> None:
        """Make a file the base, because the cluster has committed all of its edits.

        If the base moves without a reload, remember what was loaded, so that the next reload can
        tell whether the cluster has undone an edit since. An earlier such record stays.
        """
        consensus = self._consensus
        last_loaded = b"" if file == loaded_file else encode(shared(loaded_file))
        await consensus.accept(shared(file), reloaded=consensus.state.reloaded or last_loaded)

    def _knows_latest_revision(self) -> bool:
        return self._membership.ready and self._consensus.acceptor_set.is_latest()

    async def _accept_invitation(self, loaded: ActiveConfig) -> None:
        """Make the file of an invitation the base, because it has no edits."""
        is_invitation = loaded.invalid is None and "cluster" not in loaded.file
        if is_invitation and not self._consensus.has_base:
            await self._consensus.accept(shared(loaded.file))

    def _report_committed(self, file: Values, active: Values, behind: list[str]) -> bool:
        """Report on a file without outstanding edits; return whether to check again."""
        if self._requested and local(file) != local(active):
            self._alarm("has node-local settings that are not active")
            return True
        self._settle()
        self._note(behind)
        has_former_address = self._report_former_address(file)
        return bool(behind) or has_former_address

    def _report_former_address(self, file: Values) -> bool:
        """Report and return whether the next start depends on an address that the node gave up."""
        config = self._reloader.loaded.config
        written = file["servers"].get(config.id, {}).get("ip", config.me.ip)
        has_changed = host(written) != host(config.me.ip)
        message = None
        if has_changed and self._reloader.host.finds_id_by_address(config.id, file):
            message = (
                f"this node now uses {config.me.ip}, but cannot start without {written}, by which"
                f" it finds its ID in {self._reloader.host.path}"
            )
        self._set_alarm(AlarmCode.SERVER_ADDRESS_OUTDATED, message)
        return message is not None

    async def _compare(self, file: Values) -> Comparison:
        """Compare a file with the base and the revision, unless none of them has changed."""
        state = self._consensus.state
        inputs = file, state.base, state.document
        if self._compared is not None:
            last_inputs, last_comparison = self._compared
            if last_inputs == inputs:
                return last_comparison
        comparison: Comparison = await self._reloader.in_thread(compare, shared(file), state)
        self._compared = inputs, comparison
        return comparison

    async def _compare_with_peers(self) -> bool:
        """Before the first revision, compare with the peers; return whether to check again."""
        reloader = self._reloader
        if reloader.pending:
            await self._resolve_restart()
        elif self._requested and await reloader.read() != reloader.loaded.file:
            self._alarm("was not reloaded")
        else:
            self._settle()
        await self._report_unreloaded()
        return self._requested or bool(self._unreloaded)

    async def _report_unreloaded(self) -> None:
        """Raise an alarm while peers still run the file that a local reload has replaced here."""
        present = filter(self._consensus.acceptor_set.present, self._unreloaded)
        answers = await self._consensus.poll(present)
        stale = [id for id, answer in answers.items() if answer.running == self._replaced]
        self._unreloaded = [id for id in self._unreloaded if id in stale or id not in answers]
        message = f"{few(stale)} still runs the previous file" if stale else None
        self._set_alarm(AlarmCode.CONFIG_MISMATCH, message, detail="file")

    async def _resolve_restart(self) -> None:
        """Apply the startup file, unless a peer that lacks it still runs the previous one.

        It is committed if every peer has answered that the same file is pending there. Otherwise it
        is applied to this node only.
        """
        reloader = self._reloader
        roster = self._membership.roster
        peers = roster.others
        present = [*filter(self._consensus.acceptor_set.present, peers)]
        # No poll is needed if gossip already shows a peer to wait for.
        answers = {} if self._not_restarted() else await self._consensus.poll(present)
        if self._consensus.number:  # the poll has brought a revision
            return
        lacking_file = {
            id: answer for id, answer in answers.items() if answer.pending != reloader.pending
        }
        not_restarted_yet = [
            id for id, answer in lacking_file.items() if answer.running == reloader.fingerprint
        ]
        if not not_restarted_yet:
            not_restarted_yet = self._not_restarted()  # records may have arrived during the poll
        if not_restarted_yet:
            self._alarm(f"has edits that {few(not_restarted_yet)} did not restart with")
        elif not self._is_due():
            self._alarm("has edits that are not committed")
        else:
            file = shared(reloader.loaded.file)
            silent = {*present} - answers.keys()
            if any(map(self._consensus.acceptor_set.present, silent)):
                # That peer cannot ask this node to review the file either, so gossip the result.
                self._approved = await self._config_commands.suits_host(file)
                self._publish()
            all_restarted = not lacking_file and len(answers) == len(peers)
            await self._attempt(file, locally=not all_restarted)

    def _not_restarted(self) -> list[str]:
        """Return the peers that, according to gossip, have yet to restart with the pending file."""
        reloader = self._reloader
        return not_restarted(self._membership, reloader.fingerprint, reloader.pending)

    def _publish(self) -> None:
        """Gossip this node's files until it runs a revision, then its need for a previous key."""
        reloader = self._reloader
        files = b""
        if not reloader.loaded.config.revision:
            files = encode_files(FileReport(reloader.fingerprint, reloader.pending, self._approved))
        elif self._key_need.report is not None:
            files = encode_key_report(self._key_need.report)
        self._membership.own.amend(files=files)

    def _is_due(self) -> bool:
        """Return whether the startup file is pending, and may be tried now."""
        now = self._clock.seconds()
        return bool(self._reloader.pending) and now >= self._retry_at

    async def _all_restarted(self, file: Values) -> bool:
        """Return whether all members that the file keeps were restarted with this file."""
        consensus = self._consensus
        revision = consensus.revision
        if revision is None or not self._membership.ready:
            return False
        members = [id for id in revision.members if id in file["servers"]]
        if len(members) < majority(len(revision.members)):
            return False  # too few of the current members to speak for the cluster
        # Ask one at a time, starting with the last that disagreed: one request is usually enough.
        for id in sorted(members, key=lambda id: id != self._last_outdated):
            answers = await consensus.poll([id] if consensus.acceptor_set.present(id) else [])
            if id not in answers or answers[id].pending != self._reloader.pending:
                self._last_outdated = id
                return False
        return True

    async def _attempt(self, file: Values, *, locally: bool = False) -> None:
        """Commit the startup file, or apply it locally if no first revision is possible.

        A failure is only noted, for the alarm and for a retry.

        :param locally: do not try to commit it.
        """
        try:
            committed = not locally and await self._commit(file)
            in_effect = committed or await self._apply_locally(file)
        except FlipError as error:
            self._note_failure(error)
            self._retry_at = self._clock.seconds() + RETRY
            return
        if in_effect:
            self._settle()

    async def _commit(self, file: Values) -> bool:
        """Commit the startup file; return False if it cannot become the first revision.

        Its edits win conflicts, because the nodes were all restarted with it.

        :raises FlipError: it failed for a different reason, or there is a revision already.
        """
        try:
            await self._edits.commit(file, force=True)
        except NoFirstRevision, NoMajority, ConfigError:
            if self._consensus.number:
                raise
            return False
        return True

    async def _apply_locally(self, file: Values) -> bool:
        """Activate the startup file on this node alone; return whether it is now the base."""
        may_serve = self._membership.has_quorum or self._ownership.held
        if may_serve:  # otherwise the file can cause no outage here
            await self._edits.review_local(file)
        await self._reloader.take(self._reloader.loaded.file, restarting=True)
        if self._consensus.number:  # a revision arrived meanwhile, and takes precedence
            return False
        await self._consensus.accept(file)
        return True

    def _settle(self) -> None:
        """Note that the file is in effect, and clear its alarm."""
        self._requested = False
        self._last_failure = ""
        self._remedy = None
        self._reloader.pending = ""
        self._publish()
        self._set_alarm(AlarmCode.CONFIG_UNCOMMITTED, None)

    def _note_failure(self, error: FlipError) -> None:
        """Remember an error for the alarm. Only the caller knows whether it will try again."""
        self._remedy = MAY_BE_WAITING
        if isinstance(error, StopInProgress) and error.patience:
            self._last_failure = f"it had to wait for {error.awaited}"
        elif isinstance(error, LeasesPending):
            self._last_failure = "it had to wait for the earlier leases to end"
        else:
            self._last_failure = _in_brief(error)
            self._remedy = None

    def _alarm(self, condition: str) -> None:
        reason = f". Last attempt: {self._last_failure}" if self._last_failure else ""
        message = f"{self._reloader.host.path} {condition}{reason}"
        self._set_alarm(AlarmCode.CONFIG_UNCOMMITTED, message, action=self._remedy)

    def _note(self, behind: list[str]) -> None:
        """Set the status note that lists how the file is behind the cluster, or clear it."""
        self._consensus.file_note = None
        if behind:
            self._consensus.file_note = (
                f"{self._reloader.host.path} is behind the cluster ({few(behind, LISTED)});"
                " run 'flip config --save', or update your template if a tool deploys the file"
            )


def _in_brief(error: FlipError) -> str:
    """Describe an error for an alarm, which has no room for excerpts and advice."""
    if isinstance(error, InvalidDocument):
        places = [problem.place for problem in error.problems if problem.place]
        if places:
            return f"error at {few(places, LISTED, error.omitted)}; 'flip reload' shows the details"
    if isinstance(error, ConfigError):
        return few(error.problems, LISTED, error.omitted)
    return summary(error)


def summary(error: FlipError) -> str:
    """Describe a failed reload in one line, without the values of a conflict."""
    if isinstance(error, ReplacedFile):
        return f"the file {UNDOES_SAVE}; 'flip apply FILE' commits it anyway"
    if isinstance(error, EditConflict):
        return f"conflict at {few(error.places, LISTED)}; 'flip reload' shows the details"
    return " ".join(str(error).split())
