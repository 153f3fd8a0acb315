"""The released signature of `flip.reconfiguration.restart_command.ProcessRestart`."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Any

from twisted.internet.defer import Deferred

from flip.monitoring.parts import RunningNode
from flip.reconfiguration.restart_command import ProcessRestart


class RestartCommand(ProcessRestart):
    """A `ProcessRestart` whose `prepare` takes no check, which therefore runs once before it."""

    def __init__(
        self,
        running: RunningNode,
        prepare: Callable[[], Awaitable[str | None]],
        replace: Callable[[], None],
        in_thread: Callable[..., Deferred[Any]],
        unsupported: str | None,
    ) -> None:
        async def checked(check: Callable[[], Awaitable[object]]) -> str | None:
            await check()
            return await prepare()

        super().__init__(running, checked, replace, in_thread, unsupported)
