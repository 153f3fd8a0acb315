"""One trial of a program, a fault and a number of addresses; the grid runs it as a child.

The argument is the trial as JSON, and the last line of output is the outcome. If the fault has busy
loops, the grid runs them for all concurrent trials: the trial prints ``ready``, and proceeds at
each line of input.
"""

from __future__ import annotations

import json
import os
import random
import shutil
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import asdict, dataclass
from pathlib import Path
from statistics import fmean

from benchmarks.failover.contenders import BASELINES, PROGRAMS
from benchmarks.failover.cpu_limit import half_a_cpu
from benchmarks.failover.faults import FAULTS, Fault
from benchmarks.failover.lab import MEGABYTE, Lab, rates
from benchmarks.failover.measures import Costs, Outcome, Spread, Window, gap, measure, within
from benchmarks.failover.prober import PERIOD
from benchmarks.failover.signals import install_signal_handlers

READY = "ready"
MEMORY = "/dev/shm"  # the programs write here, if it exists, so that no trial measures the disk
SAMPLE, OF_MANY = 10, 25  # addresses
LONG = 30.0  # seconds
IDLE = 2.0  # seconds over which CPU and traffic are measured before the fault
BRIEF = 0.5  # stable seconds that end a brief trial: two reports of the prober
GOLDEN, SCATTER = 0.618034, 0.1  # seconds; multiples of the golden ratio never cluster
FEW = 100  # addresses; above this, only a sample is probed at every tick


@dataclass(frozen=True)
class Trial:
    """The parameters of a trial.

    :ivar run: the number of the repetition.
    :ivar one_owner: whether one server owns all addresses, so that all of them move.
    :ivar half_cpu: whether the program is limited to half a CPU per node, once it has started.
    :ivar brief: whether to omit the idle cost, and to end soon after all addresses answer again.
    :ivar period: the seconds between the client's probes.
    """

    program: str
    fault: str
    addresses: int
    run: int
    one_owner: bool = False
    half_cpu: bool = False
    brief: bool = False
    period: float = PERIOD


def perform(trial: Trial, directory: Path) -> Outcome:
    """Run a trial in its own lab.

    :param directory: the location of the programs' files.
    :raises NotStable: the program did not give each address one owner.
    """
    fault = FAULTS[trial.fault]
    make = (PROGRAMS | BASELINES)[trial.program].make
    sample, slower = probing(trial)
    lab = Lab(make, directory, trial.addresses, sample=sample, slower=slower, period=trial.period)
    lab.program.one_owner = trial.one_owner
    with ExitStack() as limits, lab:
        lab.start()
        if trial.half_cpu:
            for node in range(len(lab.network.nodes)):
                limits.enter_context(half_a_cpu(lab.processes(node)))
        target = _only(lab.owners()[lab.addresses[0]])
        concerned = [one for one, nodes in lab.owners().items() if nodes == {target}]
        costs = Costs() if trial.brief else _idle_costs(lab, target)
        fault.before(lab, target)
        time.sleep(phase(trial.run))
        if fault.loops:
            _synchronise(READY)
        owners, died = lab.owners(), set(lab.died)
        window, costs.busy = _inject(lab, fault, target, brief=trial.brief)
        silences = lab.finish()
        gone = {node: at for node, at in lab.died.items() if node not in died}
        counted = within(lab.events, window, gone, owners)
        demanded = len(concerned) if fault.demands else 0
        outcome = measure(window, counted, silences, owners, concerned, demanded)
        if trial.addresses > FEW:  # the others are probed too rarely for milliseconds
            often = set(lab.addresses[:: -(-trial.addresses // sample)]).intersection(concerned)
            outcome.gap = Spread.of([gap(silences[one], window.begin, window.end) for one in often])
        costs.blurred = lab.blurred(window.begin, window.end)
        costs.load = os.getloadavg()[0]
        outcome.costs = costs
        timeline = {"window": asdict(window), "events": lab.events, "silences": silences}
        (directory / "timeline.json").write_text(json.dumps(timeline))
        return outcome


def phase(run: int) -> float:
    """Return a random moment within a second; successive runs cover that second evenly.

    Independent moments would leave a median of 15 crashes uncertain by a tenth of an interval.
    """
    return (run * GOLDEN + random.uniform(0, SCATTER)) % 1


def _idle_costs(lab: Lab, owner: int) -> Costs:
    """Measure the program's idle cost."""
    sent, used = lab.network.traffic(), lab.usage()
    time.sleep(IDLE)
    rested = lab.usage()
    traffic = list(zip(sent, lab.network.traffic(), strict=True))
    idle = rates(used, rested, IDLE)
    return Costs(
        idle=fmean(idle),
        owner=idle[owner],
        rss=fmean(one.rss for one in rested) / MEGABYTE,
        packets=fmean(new[0] - old[0] for old, new in traffic) / IDLE,
        octets=fmean(new[1] - old[1] for old, new in traffic) / IDLE,
    )


def _inject(lab: Lab, fault: Fault, target: int, *, brief: bool) -> tuple[Window, float]:
    """Inject and undo a fault; return its window and the CPU percentage of the other nodes."""
    used, begin = lab.usage(), time.monotonic()
    fault.begin(lab, target)
    if fault.loops:
        _synchronise()
    elif fault.seconds is not None:
        time.sleep(max(0.0, begin + fault.seconds - time.monotonic()))
    over = begin if fault.seconds is None else time.monotonic()
    fault.end(lab, target)
    if brief:
        lab.await_stable(0, fault.most, BRIEF)
    else:
        lab.await_stable(fault.least, fault.most)
    end = time.monotonic()
    busy = rates(used, lab.usage(), end - begin)
    return Window(begin, over, end), fmean(one for n, one in enumerate(busy) if n != target)


def probing(trial: Trial) -> tuple[int, int]:
    """Return the number of addresses probed at every tick, and the period of the others.

    The probes must not overload the host. All addresses are probed if milliseconds matter, and few
    if many labs run in parallel for a minute and only seconds matter.
    """
    fault = FAULTS[trial.fault]
    if fault.fine and trial.addresses <= FEW:
        return FEW, 1
    if trial.addresses > FEW:
        return OF_MANY, max(10, trial.addresses // 50)
    if (fault.seconds or 0) >= LONG:
        return SAMPLE, 10
    return SAMPLE, 4


def _only(nodes: set[int]) -> int:
    (node,) = nodes
    return node


def _synchronise(word: str = "") -> None:
    """Print a word, if one is given, and wait for the grid.

    :raises EOFError: the grid has exited.
    """
    if word:
        print(word, flush=True)
    if not sys.stdin.readline():
        raise EOFError("the grid has ended")


@contextmanager
def lab_directory(kept: Path | None) -> Iterator[Path]:
    """Provide a temporary directory, in memory if possible, and finally copy it to `kept`."""
    memory = MEMORY if os.access(MEMORY, os.W_OK) else None
    with tempfile.TemporaryDirectory(prefix="flip-lab-", dir=memory) as directory:
        try:
            yield Path(directory)
        finally:
            if kept:
                special = shutil.ignore_patterns("*.sock", "*.pipe", "*.image")
                shutil.copytree(directory, kept, ignore=special, dirs_exist_ok=True)


def main() -> None:
    """Run the trial in the first argument; the second is the directory for its logs."""
    install_signal_handlers()
    trial, kept = Trial(**json.loads(sys.argv[1])), sys.argv[2]
    name = f"{trial.program}-{trial.fault}-{trial.addresses}-{trial.run}"
    with lab_directory(Path(kept, name) if kept else None) as directory:
        outcome = perform(trial, directory)
    print(json.dumps(asdict(outcome)), flush=True)


if __name__ == "__main__":
    try:
        main()
    except KeyboardInterrupt:
        sys.exit(130)
