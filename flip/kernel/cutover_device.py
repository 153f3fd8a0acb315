"""The interface that has a copy of each VIP while `flip cutover` runs."""

import socket

CUTOVER_INTERFACE = "flip-cutover"


def in_cutover() -> bool:
    """Return whether `flip cutover` runs on this host."""
    try:
        socket.if_nametoindex(CUTOVER_INTERFACE)
    except OSError:
        return False
    return True
