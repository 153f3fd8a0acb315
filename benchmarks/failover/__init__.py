"""Compares flip with keepalived and serf under the same faults, in network namespaces."""
