"""The parts that put a node into its cluster: first its sockets, and last its own record."""

from __future__ import annotations

from collections.abc import Callable

from flip.addresses.on_demand import OnDemandAddresses
from flip.cluster.consensus.service import ConsensusService
from flip.cluster.consensus.state_loss import may_hold_added_points
from flip.cluster.journal.journal import Journal
from flip.cluster.leases.transport import LeaseTransport
from flip.cluster.membership.memory import remembering
from flip.cluster.membership.service import Membership
from flip.cluster.wire.seal import Seal
from flip.config import Config
from flip.node.equipment import Equipment
from flip.node.node_exit import NodeExit
from flip.process.memories import RememberingObjects
from flip.process.part import Part
from flip.reconciler.reconciler import Reconciler
from flip.reconciler.restart_ticket import RestartTicket


class GossipSockets(Part):
    """The cluster's sockets, with their keys, peers and packet size. It announces nothing."""

    def __init__(
        self, equipment: Equipment, seal: Seal, membership: Membership, transport: LeaseTransport
    ) -> None:
        self._equipment = equipment
        self._seal = seal
        self._membership = membership
        self._transport = transport

    def start(self) -> None:
        """Open the sockets.

        :raises CannotListen: the node's address cannot be bound.
        """
        self._membership.listen()

    def switch(self, config: Config) -> None:
        """Apply a configuration whose sockets are already bound."""
        self._membership.switch(config, self._equipment.loaded.keys, self._equipment.echo)
        self._transport.switch(config.max_packet - self._seal.overhead)

    async def stop(self) -> None:
        """Stop all traffic, and close the sockets."""
        await self._membership.stopService()


class PeerMemories(Part):
    """What the previous run knew about the peers. The observers of the roster must precede it."""

    def __init__(self, membership: Membership, addresses: OnDemandAddresses) -> None:
        self._membership = membership
        self._addresses = addresses

    def remembering(self) -> RememberingObjects:
        """Return the evidence from gossip, and that from the address provider's probes."""
        service = self._addresses.service
        return {**remembering(self._membership), **(service.remembering() if service else {})}


class Presence(Part):
    """Announces the node and its configuration to the peers, and takes it out of the cluster.

    :param keep_ticket: receives the ticket for the next run, or None, once the node has left.
    """

    def __init__(
        self,
        equipment: Equipment,
        journal: Journal,
        membership: Membership,
        consensus: ConsensusService | None,
        reconciler: Reconciler,
        node_exit: NodeExit,
        keep_ticket: Callable[[RestartTicket | None], None],
    ) -> None:
        self._equipment = equipment
        self._journal = journal
        self._membership = membership
        self._consensus = consensus
        self._reconciler = reconciler
        self._exit = node_exit
        self._keep_ticket = keep_ticket

    def start(self) -> None:
        """Send the first packet, and start failure detection."""
        self._membership.startService()

    def switch(self, config: Config) -> None:
        """Tell the peers about the new configuration, and claim what a lost state may hide."""
        self._membership.switched()
        previous = self._equipment.previous
        if may_hold_added_points(self._consensus, previous, knows_holdings=self._journal.clean):
            self._reconciler.claim_added(previous)

    async def stop(self) -> None:
        """Hand the resources over, or keep them for the next run."""
        self._reconciler.failback.damping.crashes.stop()
        self._keep_ticket(await self._exit.leave())
