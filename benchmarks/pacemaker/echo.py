"""The service that both contenders manage: it answers the probes of the failover lab's client.

A host runs a copy of this file. The arguments are the VIP, the port and a directory that all hosts
share. There, the service holds a lock for as long as it runs, and appends a line to a log when it
starts: the name of its host, and ``alone``, or ``overlap`` if another instance holds the lock.
"""

import fcntl
import socket
import sys

LOG = "starts.log"
IP_FREEBIND = 15  # the service starts before its VIP exists
ANSWERED = b"\1"  # the client takes any number but 0 for an answer


def main() -> None:
    """Answer until a signal ends the process."""
    vip, port, directory = sys.argv[1:]
    with open(f"{directory}/{LOG}", "a", buffering=1) as log:
        try:
            fcntl.flock(log, fcntl.LOCK_EX | fcntl.LOCK_NB)
            state = "alone"
        except BlockingIOError:
            state = "overlap"
        server = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        server.setsockopt(socket.IPPROTO_IP, IP_FREEBIND, 1)
        server.bind((vip, int(port)))
        log.write(f"{socket.gethostname()} {state}\n")
        while True:
            probe, client = server.recvfrom(64)
            try:
                server.sendto(probe + ANSWERED, client)
            except OSError:  # the VIP has just been removed
                continue


if __name__ == "__main__":
    main()
