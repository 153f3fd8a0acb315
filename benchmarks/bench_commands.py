"""The CPU time of ``flip status`` and ``flip health``, as a multiple of a bare interpreter's.

The commands query one of three real nodes, and run from compiled bytecode. They take turns with the
bare interpreter, so that a busy host affects all alike. The times include child processes: in a
checkout, ``flip status`` runs git to compare its version with the node's. The target is therefore
checked on a copy of the package that has its version in metadata, like an installed one.
"""

from __future__ import annotations

import argparse
import os
import shutil
import statistics
import subprocess
import sys
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from resource import RUSAGE_CHILDREN, getrusage
from typing import NamedTuple

import flip
from flip.cli.demo.cluster import environment
from flip.cli.demo.scenario import ALL_ACTIVE, IDS
from flip.control.socket_discovery import VARIABLE
from tests.real.end_to_end.cluster import Cluster
from tests.support.launcher import BIN

MAX_RATIO = 7.5
LOCAL = IDS[0]  # the only node that the commands can discover
SOURCES = Path(flip.__file__).resolve().parent


class Case(NamedTuple):
    """One way to call flip."""

    words: str
    terminal: bool = False
    checkout: bool = False  # has no target


CASES = (
    Case("health"),
    Case(f"health --socket {LOCAL}/control"),
    Case(f"health -c flip.json --id {LOCAL}"),
    Case("health -c shared.json"),
    Case("status --json"),
    Case("status"),
    Case("status", terminal=True),
    Case(f"status --socket {LOCAL}/control"),
    Case(f"status -c flip.json --id {LOCAL}"),
    Case("status -c shared.json", terminal=True),
    Case("status", checkout=True),
)


def cpu_time(
    command: Sequence[str], directory: Path, environ: Mapping[str, str], *, terminal: bool = False
) -> float:
    """Run a command, and return the seconds of CPU time that it and its children used."""
    reader, writer = os.openpty() if terminal else os.pipe()
    before = getrusage(RUSAGE_CHILDREN)
    with subprocess.Popen(command, cwd=directory, env=environ, stdout=writer) as process:
        os.close(writer)
        with suppress(OSError):  # how a terminal reports the end
            while os.read(reader, 65536):
                pass
    after = getrusage(RUSAGE_CHILDREN)
    os.close(reader)
    if process.returncode:
        raise subprocess.CalledProcessError(process.returncode, command)
    return after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime


def install(directory: Path) -> Path:
    """Copy the package into a directory in the layout of a wheel, and return the directory."""
    shutil.copytree(SOURCES, directory / "flip")
    metadata = directory / f"flip-{flip.__version__}.dist-info" / "METADATA"
    metadata.parent.mkdir()
    metadata.write_text(f"Metadata-Version: 2.1\nName: flip\nVersion: {flip.__version__}\n")
    return directory


def start(cluster: Cluster) -> dict[str, str]:
    """Start the nodes, write the files of `CASES`, and return the environment of the commands."""
    discovery = {VARIABLE: str(cluster.root / "run")}
    cluster.configuration.pop("id", None)
    file = cluster.write()
    cluster.start(LOCAL, path=file, environ=discovery)
    cluster.start(*IDS[1:], path=file)
    cluster.await_row(ALL_ACTIVE)
    control = str(cluster.workspace.control(LOCAL))
    cluster.wait(lambda: not cluster.flip("health", "--socket", control).returncode, 20, "health")
    # As on a real host, this file has comments, and one server matches the host.
    shared = cluster.write("shared.json", servers={LOCAL: cluster.servers[LOCAL]})
    shared.write_text(f"// The same on all hosts.\n{shared.read_text()}")
    return {
        **environment(os.environ),
        **discovery,
        "PYTHONDONTWRITEBYTECODE": "",
        "PYTHONPYCACHEPREFIX": str(cluster.root / "bytecode"),
        "PYTHONPATH": str(install(cluster.root / "installed")),
        "TERM": "xterm",
    }


def main() -> int:
    """Print the ratios, and return 1 if one misses the target."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--runs", type=int, default=21, help="runs of each command")
    runs = parser.parse_args().runs
    times: dict[Case, list[tuple[float, float]]] = {case: [] for case in CASES}
    with Cluster() as cluster:
        installed = start(cluster)
        for case in CASES * (runs + 1):
            environ = installed | ({"PYTHONPATH": str(SOURCES.parent)} if case.checkout else {})
            bare = cpu_time([sys.executable, "-c", "pass"], cluster.root, environ)
            command = [str(BIN / "flip"), *case.words.split()]
            used = cpu_time(command, cluster.root, environ, terminal=case.terminal)
            times[case].append((used, bare))
    print(f"Median CPU time of {runs} runs; the target is a ratio of at most {MAX_RATIO:g}.")
    print(f"{'command':<44}{'flip':>9}{'bare':>9}{'ratio':>7}")
    failed = False
    for case, (_, *pairs) in times.items():  # the first run compiles the bytecode
        used, bare = (1000 * statistics.median(column) for column in zip(*pairs, strict=True))
        ratio = statistics.median(one / other for one, other in pairs)
        missed = ratio > MAX_RATIO and not case.checkout
        failed |= missed
        note = " (terminal)" if case.terminal else " (checkout, no target)" if case.checkout else ""
        row = f"flip {case.words + note:<39}{used:6.1f} ms{bare:6.1f} ms{ratio:7.1f}"
        print(f"{row}  MISSED" if missed else row)
    return int(failed)


if __name__ == "__main__":
    sys.exit(main())
