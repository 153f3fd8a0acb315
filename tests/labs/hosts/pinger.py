"""A program that pings one address every 5 ms, which ping(8) does only by busy waiting.

For each reply, it prints the request's number, when it was sent, and when the reply arrived.
"""

import itertools
import socket
import struct
import sys
import time
from contextlib import suppress

INTERVAL = 0.005  # seconds
SO_TIMESTAMP = 29  # makes the kernel note the arrival, so that a busy client does not delay it
ECHO = struct.Struct("!B7xQd")  # type; the kernel fills in the header; number and time
IPV4 = socket.AF_INET, socket.IPPROTO_ICMP, 8  # family, protocol, and the type of a request
IPV6 = socket.AF_INET6, socket.IPPROTO_ICMPV6, 128


def main(address):
    with open("/proc/sys/net/ipv4/ping_group_range", "w") as groups:  # of the client's namespace
        groups.write("0 0")
    family, protocol, request = IPV6 if ":" in address else IPV4
    icmp = socket.socket(family, socket.SOCK_DGRAM, protocol)
    icmp.setsockopt(socket.SOL_SOCKET, SO_TIMESTAMP, 1)
    icmp.setblocking(False)
    for number in itertools.count():
        with suppress(OSError):  # the request counts as lost
            icmp.sendto(ECHO.pack(request, number, time.time()), (address, 0))
        with suppress(BlockingIOError):
            while True:
                reply, ((_, _, stamp),), _, _ = icmp.recvmsg(ECHO.size, socket.CMSG_SPACE(16))
                seconds, microseconds = struct.unpack("ll", stamp)
                print(*ECHO.unpack(reply)[1:], seconds + microseconds / 1e6, flush=True)
        time.sleep(INTERVAL - time.monotonic() % INTERVAL)


if __name__ == "__main__":
    main(sys.argv[1])
