"""The *courier*: a process that makes one delivery with a blocking library, and exits.

It reads its job from standard input, so that the process list shows no secret, and prints the
outcome. It does not import Twisted. `flip.monitoring.alerts.destinations.dispatch` starts it.
"""
