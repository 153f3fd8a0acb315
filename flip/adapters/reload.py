"""The released methods that relate a node's file to the committed revisions.

A function that takes `self` runs as a method of a current class; see `flip.adapters`.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from twisted.internet.defer import Deferred

from flip.alarms import Alarm, AlarmCode
from flip.consensus.applier import RevisionApplier
from flip.consensus.revision import file_digest, shared
from flip.consensus.service import ConsensusService
from flip.reconfiguration.config_commands import ConfigCommands
from flip.reconfiguration.edits import FileEdits
from flip.reconfiguration.reload import Reload

EDITED = "edited"  # the kind of event for `AlarmCode.CONFIG_UNCOMMITTED`
LISTS = ("data", "systems", "system", "voters")  # settings that list names, never secrets
NEVER_IN_FORCE = (
    "has an edit that was never in force: 'flip diff' shows it, 'flip apply' has all servers take"
    " it"
)
ONCE_IN_FORCE = (
    "what all servers share stays as it is, for the file has an earlier state of that: 'flip diff'"
    " shows it, 'flip apply' goes back to it"
)


def was_in_force(self: ConsensusService, file: Mapping[str, Any]) -> bool:
    """Return whether a file's cluster-wide settings were ever committed."""
    if self.revision is None:
        return False
    return file == self.base or file_digest(file) in (self.state.own_file, *self.revision.files)


def say_alarm(self: RevisionApplier, alarm: Alarm) -> None:
    """Raise an alarm, and log it once."""
    self.raise_alarm(alarm)


def say(self: RevisionApplier, trouble: Alarm | str = "", *, alarm: Alarm | None = None) -> None:
    """Raise an alarm, given as such or as its message, and log it once."""
    if isinstance(trouble, str):
        trouble = alarm or Alarm(AlarmCode.UNCLASSIFIED, trouble)
    self.raise_alarm(trouble)


async def edit(self: Reload) -> dict[str, Any] | None:
    """Return the file's cluster-wide settings if they have a new edit that was never committed.

    :raises ConfigError: the file is invalid.
    """
    if self._revision is None:
        return None
    file = shared(await self.read())
    return file if file != shared(self.loaded.file) and _is_uncommitted(self, file) else None


def compare(self: Reload) -> None:
    """Raise an alarm if the loaded file has settings that were never committed, or clear it."""
    uncommitted = _is_uncommitted(self, shared(self.loaded.file))
    message = f"{self.host.path} {NEVER_IN_FORCE}" if uncommitted else None
    self._node.parts.alarms.set(AlarmCode.CONFIG_UNCOMMITTED, message)


def unheeded(self: Reload) -> list[str]:
    """Return why the cluster does not run the settings of the loaded file, if it does not."""
    file = shared(self.loaded.file)
    if self._revision is None or "cluster" not in file or file == self.shared:
        return []
    return [f"it {NEVER_IN_FORCE}" if _is_uncommitted(self, file) else ONCE_IN_FORCE]


def reload(self: ConfigCommands) -> Deferred[list[str]]:
    """Commit the file's cluster-wide edits and activate the rest; fires with a report.

    :raises FlipError: the file is not in effect.
    """
    host = self._reloader
    if self._node.parts.consensus is None:
        return host.reload()

    async def run() -> list[str]:
        return await FileEdits(host, self).reload(await host.read()) + unheeded(host)

    return Deferred.fromCoroutine(run())


def _is_uncommitted(self: Reload, file: Mapping[str, Any]) -> bool:
    consensus = self._node.parts.consensus
    if consensus is None or not consensus.number or "cluster" not in file:
        return False
    return not was_in_force(consensus, file)
