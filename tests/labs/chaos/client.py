"""Runs in the client's namespace: probes the VIPs in its arguments until standard input closes.

It prints a line when a host begins or ceases to answer: the time, + or -, the host and the VIP.
"""

from __future__ import annotations

import select
import socket
import sys
import time

from benchmarks.failover.datagrams import Answers, Probes, udp
from benchmarks.failover.realtime import enter_realtime

PERIOD = 0.1  # seconds


def main(vips: list[str]) -> None:
    enter_realtime()
    connection = udp()
    probes = Probes(connection, vips)
    answers = Answers(connection)
    before: set[str] = set()
    while not select.select([sys.stdin], [], [], 0)[0]:
        sent = time.monotonic()
        probes.send(0, 0, len(vips))
        time.sleep(PERIOD)
        answering = {f"{chr(host)} {socket.inet_ntoa(vip)}" for vip, _, host in answers.receive()}
        for change in sorted(answering ^ before):
            print(f"{sent:.6f} {'+' if change in answering else '-'} {change}", flush=True)
        before = answering


if __name__ == "__main__":
    main(sys.argv[1:])
