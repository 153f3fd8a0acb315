"""Outages at default timers on hosts whose VIP is on a different LAN than their gossip."""
