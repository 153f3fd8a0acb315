"""Applies an operator's choice of guarding mounts, for `flip allow` and `flip join`."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

from flip.base.container import in_container
from flip.config import System, paths
from flip.errors import NotAllowed
from flip.hooks.guarded_mounts import gate_of
from flip.units.mount_guard import guard_files
lazy from flip.units.mount_guard.coverage import exclusive_mounts, obstacle
lazy from flip.units.systemd import Systemd


class GuardRequest(NamedTuple):
    """What a run of `flip allow` is to guard.

    :ivar wanted: the choice; None if none has been made, in which case the mounts are guarded.
    :ivar systems: those that this host's nodes serve; None if they are not known, which leaves
        the guards as they are.
    """

    wanted: bool | None
    systems: Sequence[System] | None

    def mounts(
        self,
        systemd: Systemd,
        verbs: Mapping[str, tuple[str, ...]],
        before: frozenset[str],
        say: Callable[[str], None],
    ) -> tuple[frozenset[str], list[str]]:
        """Return the mounts to guard, and why others cannot be guarded.

        :param verbs: what flip may do with each unit after this run.
        :param before: the mounts that are guarded now.
        :param say: prints those reasons instead, if the operator has not asked for the guard.
        """
        startable = {name for name in verbs if "start" in verbs[name]}
        if self.wanted is False:
            return frozenset(), []
        if self.systems is None:
            return before & startable, []
        guarded = set()
        problems = []
        for mount in sorted(exclusive_mounts(self.systems)):
            if mount not in startable:
                problems.append(f"{mount} is not guarded, as it is not allowed; run 'flip allow'")
            elif reason := obstacle(systemd, mount):
                problems.append(f"{mount} is not guarded: {reason}")
            else:
                guarded.add(mount)
        if self.wanted:
            return frozenset(guarded), problems
        for problem in problems:
            say(f"warning: {problem}")
        return frozenset(guarded), []

    def changes(self) -> Iterator[str]:
        """Yield a line if the choice differs from the remembered one."""
        if self._is_new():
            yield f"{'+' if self.wanted else '-'} guard the mounts that exclusive systems list"

    def remember(self) -> None:
        """Record the choice.

        :raises NotAllowed: that has failed.
        """
        if self._is_new():
            _remember(wanted=bool(self.wanted))

    def _is_new(self) -> bool:
        return self.wanted not in (None, guard_files.choice())


def set_default(file: Path, *, wanted: bool) -> None:
    """Choose for a host whose service has just got its configuration `file`, unless root has.

    :raises NotAllowed: the choice cannot be recorded.
    """
    is_service = file.absolute() == paths.SYSTEM_FILE and not in_container()
    if is_service and os.geteuid() == 0 and guard_files.choice() is None:
        _remember(wanted=wanted)


def _remember(*, wanted: bool) -> None:
    try:
        guard_files.remember(wanted=wanted)
    except OSError as error:
        option = "--guard-mounts" if wanted else "--no-guard-mounts"
        raise NotAllowed(f"{error}. Correct this, and run 'flip allow {option}'.") from error


def open_gates(systemd: Systemd, mounts: frozenset[str]) -> None:
    """Open the gates of those mounts that are active, which have just got their guards.

    :raises SystemdUnavailable: systemd has not done that.
    """
    for name, mount in systemd.show(sorted(mounts), "ActiveState").items():
        if mount.active:  # or it could not be restarted by hand
            systemd.control("start", gate_of(name))


def close_gates(systemd: Systemd, mounts: frozenset[str]) -> None:
    """Close the gates of mounts that are about to lose their guards.

    :raises SystemdUnavailable: systemd has not done that.
    """
    for name, gate in systemd.show(map(gate_of, sorted(mounts)), "ActiveState").items():
        if gate.active:  # or a later guard would find it open
            systemd.control("stop", name)
