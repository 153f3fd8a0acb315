"""Paxos-based consensus on the cluster's configuration, one revision at a time."""
