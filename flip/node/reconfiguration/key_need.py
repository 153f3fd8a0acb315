"""Finds whether this node needs the previous key; see `flip.cluster.consensus.previous_key`."""

from __future__ import annotations

from flip.cluster.consensus.revision import Revision, Values
from flip.cluster.consensus.service import ConsensusService
from flip.cluster.wire.files import KeyNeed, KeyReport
from flip.config.sections.key_file import listed
from flip.node.reconfiguration.reload import Reload


class KeyNeedCheck:
    """Examines the two places from which the next start can get its key: the file and the state.

    :ivar report: the result of the last `update`; None unless a previous key was accepted then.
    """

    def __init__(self, reloader: Reload) -> None:
        self.report: KeyReport | None = None
        self._reloader = reloader

    async def update(self, consensus: ConsensusService, file: Values | None) -> None:
        """Make the report for the committed revision.

        :param file: the node's file with the keys of its key file; None if it cannot be used.
        """
        revision = consensus.revision
        if revision is None or not revision.old_key:
            self.report = None
        else:
            self.report = KeyReport(revision.number, await self._need(consensus, revision, file))

    async def _need(
        self, consensus: ConsensusService, revision: Revision, file: Values | None
    ) -> KeyNeed:
        if file is None:
            return KeyNeed.UNUSABLE_FILE
        if revision.old_key in listed(file["key"]):
            return KeyNeed.IN_FILE
        is_known = self.report == KeyReport(revision.number, KeyNeed.NONE)
        if is_known or await self._has_lasting_state(consensus):
            return KeyNeed.NONE
        return KeyNeed.NO_LASTING_STATE

    async def _has_lasting_state(self, consensus: ConsensusService) -> bool:
        """Return whether the committed revision would survive a reboot."""
        reloader = self._reloader
        if not await reloader.in_thread(reloader.host.keeps_state, reloader.loaded.config):
            return False
        try:
            await consensus.flush()  # a node also runs a revision that it has failed to store
        except OSError:
            return False
        return True
