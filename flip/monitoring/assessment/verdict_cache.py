"""Spares a periodic caller the verdict, which is most of the cost of a status."""

from __future__ import annotations

from collections.abc import Mapping

from flip.base.steps import Steps
from flip.config import Config
from flip.config.build import Layout
from flip.monitoring.assessment.cluster_model import ServerView
from flip.monitoring.assessment.transitions import Transitions
from flip.monitoring.assessment.verdict import Assessment, verdict


class VerdictCache:
    """Repeats the last `verdict` while its arguments, which alone decide it, stay the same."""

    def __init__(self) -> None:
        self._config: Config | None = None
        self._facts: tuple[object, ...] = ()
        self._assessment = Assessment(data={}, risks=[])

    def verdict(
        self,
        config: Config,
        configured: Layout,
        hosts: Mapping[str, ServerView],
        transitions: Mapping[str, Transitions],
    ) -> Steps[Assessment]:
        """See `verdict`. The caller may replace the fields of each system."""
        facts = configured, hosts, transitions
        if config is not self._config or facts != self._facts:
            self._assessment = yield from verdict(config, configured, hosts, transitions)
            self._config = config
            self._facts = facts
        data = {name: system.copy() for name, system in self._assessment.data.items()}
        return Assessment(data, self._assessment.risks)
