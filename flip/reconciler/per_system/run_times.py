"""How long one system's hooks have taken, for the metrics and the previews of changes."""

from __future__ import annotations

from collections import defaultdict
from typing import NamedTuple

from flip.base.durations import Durations
from flip.process.programs.call import Hook, HookCall


class _RunKind(NamedTuple):
    """The runs whose times are comparable; `RunTimes.succeeded` explains `redundant`."""

    hook: Hook
    event: str
    redundant: bool


class RunTimes(defaultdict[tuple[str, bool], Durations]):
    """The histograms of hook durations by event and success, and the latest time per resource.

    :ivar failed: by program, the data points for which `alive` has failed since any `alive` of
        the system last succeeded, each with the members that it had then.
    """

    def __init__(self) -> None:
        super().__init__(Durations)
        self.failed: defaultdict[Hook, dict[str, tuple[str, ...]]] = defaultdict(dict)
        self._latest: dict[_RunKind, dict[str, float]] = {}  # seconds, by member

    def succeeded(self, call: HookCall, seconds: float, *, redundant: bool) -> None:
        """Record the run time of a hook.

        :param redundant: the resource was probably in the desired state already. Such a run may be
            quick, so it does not replace the time of one that did the work.
        """
        if call.event == "alive":
            self.failed.clear()  # the program works again
        if not call.hook.program.provided:
            latest = self._latest.setdefault(_RunKind(call.hook, call.event, redundant), {})
            latest.update(dict.fromkeys(call.members, seconds / len(call.members)))

    def known(self, hook: Hook, event: str) -> dict[str, float]:
        """Return the seconds that a hook has needed for each resource."""
        worked = self._latest.get(_RunKind(hook, event, redundant=False), {})
        redundant = self._latest.get(_RunKind(hook, event, redundant=True), {})
        return {
            member: max(worked.get(member, 0), redundant.get(member, 0))
            for member in worked | redundant
        }
