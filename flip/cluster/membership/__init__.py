"""Cluster membership: records and failure votes, the failure detector, gossip and anti-entropy."""
