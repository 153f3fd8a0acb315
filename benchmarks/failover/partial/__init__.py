"""Partial failures: the hosts keep running, while a disk, a log, a check or a LAN fails."""
