"""Fakes for testing a cutover: a socket, and a host with uplinks."""

from flip.kernel.blocking import table_of
from flip.kernel.interface import Address
from flip.kernel.netlink.rtnetlink import LOOPBACK, AddressMessage, LinkMessage

MAC = b"\2\0\0\0\0\1"
LINKS = [
    LinkMessage(1, "lo", bytes(6), LOOPBACK, 772, None),
    LinkMessage(2, "eth0", MAC, 0, 1, None),
    LinkMessage(3, "eth1", MAC, 0, 1, None),
    LinkMessage(4, "vrrp.1", b"\0\0\x5e\0\1\1", 0, 1, None, lower=2),
]
OWN, SHARED = Address("eth0", "10.0.0.1", 24), Address("lo", "10.9.0.1", 32)
VIP, VIP6 = Address("eth1", "198.51.100.10", 32), Address("eth1", "2001:db8::10", 128)


class MemorySocket:
    """Records what is sent, and returns what the test has queued."""

    def __init__(self, family, kind):
        self.sent, self.queue = [], []

    def setblocking(self, blocking):
        pass

    def close(self):
        pass

    def bind(self, address):
        pass

    def sendto(self, datagram, address):
        self.sent.append(datagram)

    def recv(self, size):
        if not self.queue:
            raise BlockingIOError
        return self.queue.pop(0)


def host(*addresses):
    numbers = {link.name: link.number for link in LINKS}
    news = (AddressMessage(numbers[on], *rest, 0, None, on, False) for on, *rest in addresses)
    return table_of(LINKS, news)
