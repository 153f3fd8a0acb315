"""Count moves and failed connections while the service on the preferred node keeps crashing.

The service is killed, started 5 s later, and killed again after 7 s. flip with a TCP check and
default settings runs beside keepalived with an equally fast check, with and without preemption.
Each has its own network of three nodes and a client, and all run at the same time.

Requires root and these programs: apt install keepalived nftables.
"""

from __future__ import annotations

import argparse
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack
from functools import partial
from itertools import count, pairwise
from pathlib import Path
from typing import NamedTuple

from benchmarks.failover.flip_program import Flip, provider_system
from benchmarks.failover.lab import InstrumentFailed, Lab, NotStable
from benchmarks.failover.measures import Event
from benchmarks.failover.network import Network
from benchmarks.failover.programs import Program, missing
from benchmarks.failover.signals import install_signal_handlers
from benchmarks.failover.tcp_service import PORT
from benchmarks.failover.vrrp import Keepalived
from tests.real.network.namespaces import unavailable

DOWN = 5.0  # seconds
UP = 7.0  # seconds
PREFERRED = 0  # the node whose service crashes
# The timing is the default of flip's checks.
SCRIPT = f"""vrrp_script service {{
    script "/bin/bash -c ': </dev/tcp/127.0.0.1/{PORT}'"
    user root
    interval 1
    timeout 1
    fall 3
    rise 2
}}
"""


class CheckedKeepalived(Keepalived):
    """keepalived with a TCP check, and its default preemption."""

    def configuration(self, node: int) -> str:
        tracking = "    track_script {\n        service\n    }\n    advert_int"
        text = super().configuration(node).replace("    advert_int", tracking)
        return text.replace("vrrp_instance", f"{SCRIPT}vrrp_instance")


class NonPreemptingKeepalived(CheckedKeepalived):
    """The same with `nopreempt`, which requires every node to start as a backup."""

    def configuration(self, node: int) -> str:
        text = super().configuration(node).replace("state MASTER", "state BACKUP")
        return text.replace("state BACKUP", "state BACKUP\n    nopreempt")


CONTENDERS: dict[str, Callable[[Network, list[str], Path], Program]] = {
    "flip": partial(Flip, system={**provider_system(), "check": {"tcp": f"127.0.0.1:{PORT}"}}),
    "keepalived": CheckedKeepalived,
    "keepalived, nopreempt": NonPreemptingKeepalived,
}


class Result(NamedTuple):
    """The moves of one contender's VIP, and its client's failed and total connections."""

    moves: int
    failed: int
    connections: int


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the crash loop and print the table; return 2 if it cannot run."""
    parser = argparse.ArgumentParser(
        prog="python -m benchmarks.failover.crash_loop",
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("--seconds", type=int, default=600, help="duration of the loop (600)")
    parser.add_argument("--logs", type=Path, help="keep the programs' files in this new directory")
    args = parser.parse_args(arguments)
    if args.seconds < 1:
        parser.error("--seconds must be at least 1")
    if lacking := missing(["ip", "bridge", "nft", *Keepalived.needs]) or unavailable():
        print(f"benchmarks.failover.crash_loop: {lacking}", file=sys.stderr)
        return 2
    install_signal_handlers()
    with tempfile.TemporaryDirectory(prefix="flip-lab-") as temporary:
        results = run(args.seconds, (args.logs or Path(temporary)).resolve())
    crashes = len(list(crash_times(args.seconds)))
    print(f"{crashes} crashes in {args.seconds} s: {DOWN:g} s down, {UP:g} s up\n")
    print("\n".join(table(results)))
    return 0


def run(seconds: float, directory: Path) -> dict[str, Result]:
    """Put all contenders through the same crash loop.

    :raises NotStable: a daemon exits, or the preferred node does not get the VIP at the start.
    :raises InstrumentFailed: a client exits without a result.
    """
    with ExitStack() as stack:
        labs = [
            stack.enter_context(Lab(program, directory / str(number), 1))
            for number, program in enumerate(CONTENDERS.values())
        ]
        services = [_start(lab) for lab in labs]
        clients = [_start_client(lab, seconds) for lab in labs]
        _await_ready(clients)
        begin = time.monotonic()
        for crash in crash_times(seconds):
            _sleep_until(begin + crash)
            for service in services:
                service.kill()
                service.wait()
            _sleep_until(begin + min(crash + DOWN, seconds))
            services = [_start_service(lab, PREFERRED) for lab in labs]
        return {
            title: _result(lab, client, begin, begin + seconds)
            for title, lab, client in zip(CONTENDERS, labs, clients, strict=True)
        }


def crash_times(seconds: float) -> Iterator[float]:
    """Yield the seconds from the start at which the service crashes."""
    for time_of_crash in count(0.0, DOWN + UP):
        if time_of_crash >= seconds:
            return
        yield time_of_crash


def moves(events: Iterable[Event], begin: float, end: float) -> int:
    """Count how often a VIP that starts on the preferred node appears on a different node."""
    owners = [event.node for event in events if event.present and begin <= event.at <= end]
    return sum(before != after for before, after in pairwise([PREFERRED, *owners]))


def table(results: Mapping[str, Result]) -> Iterator[str]:
    """Yield the lines of a Markdown table."""
    yield "| program | moves | failed connections |"
    yield "|---|---|---|"
    for title, result in results.items():
        share = 100 * result.failed / result.connections
        failed = f"{result.failed:,} of {result.connections:,} ({share:.1f} %)"
        yield f"| {title} | {result.moves} | {failed} |"


def _start(lab: Lab) -> subprocess.Popen[str]:
    """Start the services and the daemons; return the service of the preferred node."""
    services = [_start_service(lab, node) for node in range(len(lab.network.nodes))]
    _await_ready(services)
    lab.start()
    lab.finish()  # the lab's own probes only show that it is stable
    if lab.owners()[lab.addresses[0]] != {PREFERRED}:
        raise NotStable(f"the preferred node is not the owner: {lab.describe()}")
    return services[PREFERRED]


def _start_service(lab: Lab, node: int) -> subprocess.Popen[str]:
    return lab.instrument(lab.network.nodes[node], "tcp_service", "serve")


def _start_client(lab: Lab, seconds: float) -> subprocess.Popen[str]:
    words = ["connect", lab.addresses[0], str(seconds)]
    return lab.instrument(lab.network.client, "tcp_service", *words)


def _await_ready(processes: Iterable[subprocess.Popen[str]]) -> None:
    for process in processes:
        assert process.stdout is not None
        process.stdout.readline()


def _result(lab: Lab, client: subprocess.Popen[str], begin: float, end: float) -> Result:
    assert client.stdout is not None
    counts = client.stdout.read().split()
    if client.wait():
        raise InstrumentFailed(f"the client ended with {client.returncode}: see its traceback")
    if exited := lab.program.failed():
        raise NotStable(exited)
    failed, connections = map(int, counts)
    return Result(moves(lab.events, begin, end), failed, connections)


def _sleep_until(deadline: float) -> None:
    time.sleep(max(0.0, deadline - time.monotonic()))


if __name__ == "__main__":
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        sys.exit(130)
