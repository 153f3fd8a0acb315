"""How long the hooks of one system take on this host."""

from __future__ import annotations

from collections import defaultdict

from flip.durations import Durations
from flip.programs.call import Hook, HookCall


class RunTimes(defaultdict[tuple[str, bool], Durations]):
    """The histograms of hook durations by event and success, and the latest time per resource.

    :ivar failed: by program, the data points for which `alive` has failed since it last worked,
        each with the members that it had then.
    """

    def __init__(self) -> None:
        super().__init__(Durations)
        self.failed: defaultdict[Hook, dict[str, tuple[str, ...]]] = defaultdict(dict)
        self._latest: dict[tuple[Hook, str, bool], dict[str, float]] = {}

    def succeeded(self, call: HookCall, seconds: float, *, redundant: bool) -> None:
        """Record the run time of a hook.

        :param redundant: the resource was probably in the desired state already. Such a run may be
            quick, so it does not replace the time of one that did the work.
        """
        if call.event == "alive":
            self.failed.clear()  # the program works again
        if not call.hook.provided:
            latest = self._latest.setdefault((call.hook, call.event, redundant), {})
            latest.update(dict.fromkeys(call.members, seconds / len(call.members)))

    def known(self, hook: Hook, event: str) -> dict[str, float]:
        """Return the seconds that a hook has needed for each resource."""
        worked, checked = (self._latest.get((hook, event, one), {}) for one in (False, True))
        return {one: max(worked.get(one, 0), checked.get(one, 0)) for one in worked | checked}
