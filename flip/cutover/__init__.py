"""Replaces keepalived or vippy with flip, or the reverse, while the VIPs keep answering."""
