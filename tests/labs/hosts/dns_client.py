"""A program that asks one name server for one name every 10 ms, over UDP.

It prints the lines of `pinger` for the replies that have an answer. Like a real client, it ignores
a reply from a different address.
"""

import itertools
import socket
import struct
import sys
import time
from contextlib import suppress

INTERVAL = 0.01  # seconds
SO_TIMESTAMP = 29
HEADER = struct.Struct("!4H4x")  # ID, flags, and the numbers of questions and answers
RECURSION_DESIRED = 0x100
TYPE_AND_CLASS = struct.pack("!2H", 1, 1)  # A, IN


def main(name, address):
    labels = b"".join(bytes([len(label)]) + label for label in name.encode().split(b"."))
    question = labels + b"\0" + TYPE_AND_CLASS
    udp = socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET, socket.SOCK_DGRAM)
    udp.setsockopt(socket.SOL_SOCKET, SO_TIMESTAMP, 1)
    udp.setblocking(False)
    udp.connect((address, 53))
    queries = {}  # the number and time of each, by ID
    for number in itertools.count():
        id = number % 2**16
        queries[id] = number, time.time()
        with suppress(OSError):  # the query counts as lost
            udp.send(HEADER.pack(id, RECURSION_DESIRED, 1, 0) + question)
        with suppress(OSError):  # no more replies, or an ICMP error
            while True:
                reply, ((_, _, stamp),), _, _ = udp.recvmsg(512, socket.CMSG_SPACE(16))
                seconds, microseconds = struct.unpack("ll", stamp)
                id, _, _, answers = HEADER.unpack_from(reply)
                if answers:
                    print(*queries[id], seconds + microseconds / 1e6, flush=True)
        time.sleep(INTERVAL - time.monotonic() % INTERVAL)


if __name__ == "__main__":
    main(*sys.argv[1:])
