"""Another configuration for a node that runs: in force at once, or not at all."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterator, Mapping
from typing import Any

from twisted.internet.defer import Deferred, DeferredLock

from flip.agreement.agreement import Agreement
from flip.agreement.loaded import Loaded, read
from flip.agreement.revision import Revision, file_digest, shared
from flip.agreement.voters import follows, untimely
from flip.alarms import AlarmCode
from flip.config import Config
from flip.config.places import Misfit
from flip.config.succession import changes, counts_otherwise, obstacles, own_obstacles
from flip.control.parts import NodeParts
from flip.errors import ConfigError
from flip.log import Logger

_log = Logger()

NEVER_IN_FORCE = (
    "has an edit that was never in force: 'flip diff' shows it, 'flip apply' has all servers take"
    " it"
)
ONCE_IN_FORCE = (
    "what all servers share stays as it is, for the file has an earlier state of that: 'flip diff'"
    " shows it, 'flip apply' goes back to it"
)


class Reload:
    """Has a running node go by another configuration: its file's, or what all have agreed on.

    Implements `flip.agreement.following.Configurable`.

    :param running: the node's parts.
    :ivar elsewhere: runs a function in another thread.
    :param switch: has the node go by what was loaded, or raises and leaves all as it was.
    """

    def __init__(
        self,
        loaded: Loaded,
        running: Callable[[], NodeParts],
        elsewhere: Callable[..., Deferred[Any]],
        switch: Callable[[Loaded], Awaitable[None]],
    ) -> None:
        self._loaded = loaded
        self._running = running
        self.elsewhere = elsewhere
        self._switch = switch
        self._taken = file_digest(shared(loaded.file))  # what this node was last told to go by
        self._lock = DeferredLock()

    @property
    def shared(self) -> Mapping[str, Any]:
        """See `Configurable`."""
        return self._loaded.shared

    async def examine(self, revision: Revision) -> tuple[str, ...]:
        """See `Configurable`."""
        if not self._revisions and file_digest(revision.file) != file_digest(self.shared):
            return ("it runs another file; all have to run the same before the first change",)
        try:
            await self.load(revision)
        except ConfigError as error:
            return tuple(map(str, error.problems))
        return ()

    async def timely(self, revision: Revision) -> tuple[str, ...]:
        """See `Configurable`."""
        loaded = await self.load(revision)
        return tuple(str(one.problem) for one in self._voters(loaded.config))

    async def follow(self, revision: Revision) -> None:
        """See `Configurable`."""
        await self._lock.run(lambda: Deferred.fromCoroutine(self._follow(revision)))

    def retire(self, *, retired: bool) -> None:
        """See `Configurable`."""
        keeper = self._running().keeper
        if retired:
            keeper.release_all()
        else:
            keeper.readiness.stay()

    def load(self, revision: Revision | None) -> Deferred[Loaded]:
        """What this node would go by under a revision; None: its file alone."""
        before = self._loaded.config
        return self.elsewhere(read, str(before.path), before.id, revision)

    @property
    def _revisions(self) -> Agreement | None:
        """Where all have agreed on something."""
        agreement = self._running().agreement
        return agreement if agreement is not None and agreement.number else None

    def reload(self) -> Deferred[list[str]]:
        """Go by what the file says now; fires with what has changed.

        :raises ConfigError: it cannot be used, or not without a restart: the old one is in force.
        :raises CannotListen: an address that it names cannot be bound.
        """
        return self._lock.run(lambda: Deferred.fromCoroutine(self._reload()))

    async def edit(self) -> dict[str, Any] | None:
        """What all servers share by the file, where somebody has edited that since the last time.

        None: nobody has, or it was in force before: then the file is an old one.

        :raises ConfigError: it cannot be used.
        """
        if self._revisions is None:
            return None
        file = shared((await self.load(None)).file)
        return None if file_digest(file) == self._taken or not self._is_news(file) else file

    def compare(self) -> None:
        """Tell an operator of what the file says, and no revision has."""
        edited = self._is_news(shared(self._loaded.file))
        message = f"{self._loaded.config.path} {NEVER_IN_FORCE}" if edited else None
        self._running().alarms.set(AlarmCode.CONFIG_UNCOMMITTED, message)

    def unheeded(self) -> list[str]:
        """Why all servers do not go by what the file says about them, if they do not."""
        file = shared(self._loaded.file)
        if self._revisions is None or "cluster" not in file or file == self.shared:
            return []
        return [f"it {NEVER_IN_FORCE}" if self._is_news(file) else ONCE_IN_FORCE]

    def _is_news(self, file: Mapping[str, Any]) -> bool:
        """Whether a file wants something of all servers that no revision has had."""
        agreement = self._revisions
        return agreement is not None and "cluster" in file and not agreement.was_in_force(file)

    async def _reload(self) -> list[str]:
        agreement = self._revisions
        loaded = await self.load(None if agreement is None else agreement.revision)
        before, after = self._loaded.config, loaded.config
        problems = [*own_obstacles(before, after)]
        if agreement is None:
            problems = [*obstacles(before, after), *self._untimely(after)]
        if problems:
            # The voters are looked at twice.
            raise ConfigError(str(after.path), tuple({one.problem: None for one in problems}))
        changed = await self._take(loaded)
        self._taken = file_digest(shared(loaded.file))
        return changed

    async def _follow(self, revision: Revision) -> None:
        await self._take(await self.load(revision))

    async def _take(self, loaded: Loaded) -> list[str]:
        """Go by what was loaded."""
        before, path = self._loaded, loaded.config.path
        if loaded[:3] == before[:3] and loaded.notified == before.notified:
            _log.info("{path} says nothing new", path=path)
            self._loaded = loaded
            self.compare()
            return []
        await self._switch(loaded)
        self._loaded = loaded
        self.compare()
        changed = changes(before.config, loaded.config)
        if before.programs != loaded.programs and not changed:
            changed = ["a hook is another program now"]
        text = f"another configuration is in force: {'; '.join(changed)}"
        if not changed:
            text = f"all servers agree on what they run (revision {loaded.config.revision})"
        _log.info("{text}", text=text)
        self._running().journal.note_event("reloaded", text)
        for doubt in set(loaded.config.warnings) - set(before.config.warnings):
            _log.warn("doubtful configuration: {doubt}", doubt=doubt)
        return changed

    def _untimely(self, after: Config) -> Iterator[Misfit]:
        """What others still have to do first."""
        parts = self._running()
        before, membership = self._loaded.config, parts.membership
        for id in before.servers.keys() - after.servers.keys():
            if membership.roster.present(id) and membership.contact.reachable.get(id):
                message = f"{id} still runs: stop it first, so that it lets go of what it holds"
                yield Misfit(("servers",), message)
        if not counts_otherwise(before, after):
            return
        third = [one for one in membership.roster.others if self._follows(one, after) is False]
        if third:
            message = (
                f"{', '.join(third)} goes by yet another configuration: have all nodes take the"
                " last change before others decide"
            )
            yield Misfit(("servers",), message)
        if not any(follows(id, after, membership.roster) for id in membership.roster.others):
            yield from self._voters(after)  # else others have taken it already

    def _voters(self, after: Config) -> Iterator[Misfit]:
        parts = self._running()
        return untimely(
            self._loaded.config,
            after,
            parts.membership.roster,
            since=parts.keeper.difference.since,
            now=parts.clock.seconds(),
        )

    def _follows(self, id: str, after: Config) -> bool | None:
        """Whether a member goes by the present configuration or already the new one.

        None: it is not there, or not known.
        """
        roster = self._running().membership.roster
        record = roster[id].record
        if record is None or not roster.present(id):
            return None
        return record.config_digest in (self._loaded.config.digest, after.digest)
