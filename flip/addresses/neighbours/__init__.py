"""Announcements of VIPs to the neighbours, and conflicts with other hosts (R10)."""
