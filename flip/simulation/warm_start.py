"""A warm start for large clusters, which skips the initial probes and sync.

A thousand nodes that start together probe a million pairs, and each exchanges state with half the
cluster. That takes minutes and is irrelevant to what a large simulation measures. Here, every node
starts normally and then receives the outcome of the initial sync directly, through the calls that
packets would trigger. Any remaining startup work and gossip is discarded.
"""

from __future__ import annotations

import random
from collections.abc import Collection

from flip.cluster.membership.service import Membership
from flip.cluster.wire.messages import Update
from flip.simulation.machine import Machine


def introduce(machines: Collection[Machine], rng: random.Random) -> None:
    """Introduce nodes that have just started, and sent nothing yet, to one another.

    Afterwards every node has quorum, is ready and active, has no pending updates, and holds no
    resources. Each node's probe cycle starts at a random time within the first gossip interval.
    """
    members = [machine.running_node.parts.membership for machine in machines]
    for membership in members:
        membership.detector.stop()
        membership.sync.give_up()
        _finish_sync(membership)
    for machine in machines:
        machine.running_node.parts.reconciler.readiness.enter()
    updates = [membership.roster[membership.roster.me].update for membership in members]
    for machine in machines:
        node = machine.running_node
        with node.journal.batch():
            _learn(node.parts.membership, updates)
        node.parts.membership.detector.rest(rng.uniform(0.0, node.config.gossip_interval))


def _finish_sync(membership: Membership) -> None:
    quorum_tracker = membership.quorum_tracker
    for id in membership.roster.others:
        quorum_tracker.acked(id, quorum_tracker.epoch)
        quorum_tracker.synced(id)
    membership.judge()


def _learn(membership: Membership, updates: list[Update]) -> None:
    membership.roster.merge(updates, membership.roster.me)
    membership.protocol.all_agree()
    membership.push.stop()
