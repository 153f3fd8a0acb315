"""Run the models through the spin model checker, and print one table.

``python -m models.check`` verifies each model exhaustively, finds a counterexample for each variant
with a rule disabled, and confirms that the required states are reachable. The exit status is 1 if
any outcome is unexpected. It requires spin and a C compiler: on Debian, ``apt install spin gcc``.
"""

from __future__ import annotations

import argparse
import enum
import os
import re
import resource
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

from rich.console import Console
from rich.table import Table

HERE = Path(__file__).parent
MAX_DEPTH = 2_000_000  # steps per path; a search that exceeds this is incomplete
MEMORY = 2000  # MB
SECONDS = 600  # for one search, on a slow machine


class Outcome(enum.Enum):
    """The outcome of a search."""

    HOLDS = "holds"  # no reachable state violates an assertion
    BROKEN = "found"  # a path violates an assertion
    OPEN = "not finished"  # out of depth, memory or time: inconclusive


@dataclass(frozen=True, slots=True)
class Check:
    """One search and its expected outcome.

    :param model: the file name without its extension.
    :param meaning: a description of the rule that is disabled, or the state that is sought.
    :param defines: preprocessor definitions, as in ``-D NAME``.
    :param often: whether the test suite also runs it.
    """

    model: str
    meaning: str
    expected: Outcome
    defines: tuple[str, ...] = ()
    often: bool = True


@dataclass(frozen=True, slots=True)
class Result:
    """The results that spin printed.

    :ivar states: the number of distinct states.
    :ivar depth: the length of the longest path.
    :ivar seconds: CPU time, excluding compilation.
    :ivar megabytes: memory used.
    """

    outcome: Outcome
    states: int
    depth: int
    seconds: float
    megabytes: float


# A smaller instance is enough to find a violation.
SMALL = ("LEASE=2", "CLAIMS=1")
TWO_CLAIMS = ("LEASE=2",)


def _without(rule: str, meaning: str, size: tuple[str, ...] = SMALL) -> Check:
    return Check("exclusive", meaning, Outcome.BROKEN, (rule, *size))


def _reaches(number: int, meaning: str) -> Check:
    return Check("exclusive", f"reaches: {meaning}", Outcome.BROKEN, (f"SEEK={number}", *SMALL))


WITH_ALL_RULES = (
    Check("exclusive", "all rules", Outcome.HOLDS),
    Check("withdrawal", "all rules, the other claimant alive", Outcome.HOLDS),
    Check("withdrawal", "all rules, the other claimant dead", Outcome.HOLDS, ("DEAD",)),
)
WITHOUT_A_RULE = (
    _without("NO_E1_DISK", "E1: a grant is not on disk when it is answered"),
    _without("NO_E1_NUMBER", "E1: a release frees a grant of any number", TWO_CLAIMS),
    _without("NUMBERS_REUSED", "E1: a claimant reuses a number", TWO_CLAIMS),
    _without("NO_E2_SENDING", "E2: an answer's age counts from its receipt"),
    _without("NO_E2_CURRENT", "E2: a voter answers yes after it gave the grant away"),
    _without("NO_E3_RECORD", "E3: a grant is free when its owner's record has no claim"),
    _without("NO_E3_DRIFT", "E3: a voter's wait ignores clock drift"),
    _without("NO_E4_WAIT", "E4: grants on disk do not count as answered at the start"),
    _without("NO_E4_SILENCE", "E4: a voter without its disk votes at once"),
    _without("NO_E4_MARK", "E4: a second restart ends the hold-down"),
    _without("NO_E5_MARGIN", "E5: `down` starts when the lease ends"),
    _without("NO_E5_AGE", "E5: `alive` starts regardless of the age of the answers"),
    _without("NO_E10", "E10: only the daemon acts at the deadline"),
    _without("QUORUM=1", "E9: the quorum is no majority"),
    Check(
        "withdrawal", "E6: a claim without a quorum is not withdrawn", Outcome.BROKEN, ("NO_E6",)
    ),
    Check("withdrawal", "E7: voters do not query the owner of a grant", Outcome.BROKEN, ("NO_E7",)),
)
REACHED = (
    _reaches(1, "an owner"),
    _reaches(2, "a renewal extends the deadline"),
    _reaches(3, "`down` at the deadline"),
    _reaches(4, "a takeover from an owner that released nothing"),
    _reaches(5, "a handoff from an owner by its release"),
    _reaches(6, "a change of owner across a voter's restart"),
    _reaches(7, "a change of owner across a voter's disk loss"),
)


def _fenced(
    meaning: str, *defines: str, expected: Outcome = Outcome.BROKEN, often: bool = False
) -> Check:
    return Check("exclusive", meaning, expected, ("FENCE", *defines), often)


FENCING = (
    _fenced("all rules, with a fence", "CLAIMS=1", expected=Outcome.HOLDS, often=True),
    _fenced("all rules, with a fence and two claims", *TWO_CLAIMS, expected=Outcome.HOLDS),
    _fenced("E12: `alive` starts without an armed device", "NO_E12_ARM", *SMALL),
    _fenced("E12: keepalives ignore the lease", "NO_E12_RULE", *SMALL),
    _fenced("E12: the holder's death is not budgeted", "NO_E12_CLOSE", *SMALL, often=True),
    _fenced("E12: a successor opens the device regardless", "NO_E12_OPEN", *SMALL),
    _fenced("E12: the holder's death disarms the device", "NO_E12_MAGIC", *SMALL),
    _fenced("E12: the device is disarmed when `down` starts", "NO_E12_RELEASE", *SMALL),
    _fenced("reaches: a takeover from a host that was reset", "SEEK=8", *SMALL),
    _fenced("reaches: a renewal during `down`", "SEEK=9", *SMALL),
)


def _barrier(
    meaning: str, *defines: str, expected: Outcome = Outcome.BROKEN, often: bool = True
) -> Check:
    return Check("barrier", meaning, expected, defines, often)


def _held(
    meaning: str, *defines: str, expected: Outcome = Outcome.BROKEN, often: bool = True
) -> Check:
    return Check("barrier_hold", meaning, expected, defines, often)


BARRIER = (
    _barrier("all rules", expected=Outcome.HOLDS),
    _barrier("a restarted voter reports its grant as ended", "NO_STORED", often=False),
    _barrier("a shorter list of voters is ignored", "NO_SHORTER", often=False),
    _barrier("a move follows the removal of the fence", "NO_OBJECTION", often=False),
    _barrier("E15 alone covers a removed voter", "NO_REMOVAL", expected=Outcome.HOLDS, often=False),
    _barrier("no E15, all other rules", "NO_E15", expected=Outcome.HOLDS),
    _barrier("no E15: a restarted voter reports its grant as ended", "NO_E15", "NO_STORED"),
    _barrier("no E15: a shorter list of voters is ignored", "NO_E15", "NO_SHORTER"),
    _barrier("no E15: a move follows the removal of the fence", "NO_E15", "NO_OBJECTION"),
    _barrier("no E15: a removed voter's promise is ignored", "NO_E15", "NO_REMOVAL"),
    _barrier("no E15: a change replaces a shorter list", "NO_E15", "REPLACE_SHORTER", often=False),
    _barrier("reaches: the barrier is lifted", "SEEK=1", often=False),
    _barrier("reaches: a renewal after the barrier's wait", "SEEK=2", often=False),
    _held("all rules", expected=Outcome.HOLDS),
    _held("E16: a removed voter no longer counts", "NO_AWAITED"),
    _held("E16: half of the voters start the wait", "NO_HALF"),
    _held("E16: the lease of a removed owner is ignored", "NO_REMOVED"),
    _held("E16: the voters change as soon as one returns", "NO_RETURN"),
    _held("reaches: the barrier is lifted without the owner", "SEEK=1", often=False),
    _held("reaches: a removed owner has a whole lease", "SEEK=2", often=False),
)


def _consensus(
    rule: str, meaning: str, *size: str, expected: Outcome = Outcome.BROKEN, often: bool = False
) -> Check:
    return Check("agreement", meaning, expected, (rule, *size) if rule else size, often=often)


CONSENSUS = (
    _consensus("", "all rules, a disk is lost", "LOSSES=1", expected=Outcome.HOLDS, often=True),
    _consensus("", "all rules, three ballots", "BALLOTS=3", "LOSSES=1", expected=Outcome.HOLDS),
    _consensus("", "all rules, two servers", "SERVERS=2", "LOSSES=2", expected=Outcome.HOLDS),
    _consensus(
        "", "all rules, the first revision", "AT_FIRST=0", "LOSSES=2", expected=Outcome.HOLDS
    ),
    _consensus("", "all rules, servers join", "AT_FIRST=1", "LOSSES=1", expected=Outcome.HOLDS),
    _consensus("", "all rules, servers leave", "LEAVING", "SERVERS=4", expected=Outcome.HOLDS),
    _consensus("NO_FIRST", "a majority makes the first revision", "AT_FIRST=0", "LOSSES=1"),
    _consensus("NO_WRITING", "a restart forgets what was promised and accepted"),
    _consensus("NO_FINISH", "an accepted value is not completed first", often=True),
    _consensus("NO_TRUST", "an accepted value is validated again"),
    _consensus("NO_STEPS", "two servers join at once", "AT_FIRST=1"),
    _consensus("NO_WAIT", "the next server joins within a lease", "AT_FIRST=1"),
    _consensus("NO_PATIENCE", "a removed server stops before its peers know", "LEAVING"),
    _consensus("NO_DISKS", "a server votes without its disk", "LOSSES=1"),
    _consensus("NO_RETURN", "a server that lost its disk never regains its vote", "LOSSES=1"),
    _consensus("NO_LOSS", "lost disks have to agree", "SERVERS=2", "LOSSES=1"),
    _consensus("NO_LAST", "a single survivor decides", "SERVERS=4", "LOSSES=2"),
    _consensus("NO_FETCHING", "a server that was offline never catches up"),
    _consensus("SEEK=1", "reaches: a different proposer completes an accepted value"),
    _consensus("SEEK=2", "reaches: the survivors decide alone", "SERVERS=2", "LOSSES=1"),
    _consensus("SEEK=3", "reaches: a lost disk is replaced", "LOSSES=1"),
)
ALL = (*WITH_ALL_RULES, *WITHOUT_A_RULE, *REACHED, *FENCING, *BARRIER, *CONSENSUS)


def missing() -> list[str]:
    """Return the required tools that are not installed."""
    return [tool for tool in ("spin", "gcc") if shutil.which(tool) is None]


def run(check: Check) -> Result:
    """Search all states of a model with spin.

    :raises subprocess.CalledProcessError: the model or the generated verifier does not compile.
    """
    with tempfile.TemporaryDirectory() as directory:
        shutil.copy(HERE / f"{check.model}.pml", directory)
        defines = [f"-D{define}" for define in check.defines]
        _call(directory, "spin", *defines, "-a", f"{check.model}.pml")
        _call(
            directory,
            *("gcc", "-w", *_tuning(check), "-DSAFETY", f"-DMEMLIM={MEMORY}"),
            *("-o", "pan", "pan.c"),
        )
        before = _cpu_time()
        try:
            printed = _call(directory, "./pan", f"-m{MAX_DEPTH}", "-w22", timeout=SECONDS)
        except subprocess.TimeoutExpired:
            printed = ""
        return read(printed, _cpu_time() - before)


def _tuning(check: Check) -> tuple[str, ...]:
    """Return the compiler options with which a check ends soonest. They omit no state."""
    if check.often and check.expected is Outcome.BROKEN:
        # By default, spin tries the last processes first, which are the clock and the faults. In
        # the opposite order, it finds most violations in less time than the optimizer would take.
        return ("-Og", "-DP_REVERSE")
    return ("-O2",)


def read(printed: str, seconds: float) -> Result:
    """Parse the output of a search; without a verdict it counts as unfinished."""

    def number(pattern: str) -> float:
        found = re.search(pattern, printed, re.M)
        return float(found[1]) if found else 0.0

    cut_short = re.search("max search depth|not completed|out of memory|resource limit", printed)
    if re.search(r"^pan:\d+: assertion violated", printed, re.M):
        outcome = Outcome.BROKEN
    elif re.search(r"errors: 0$", printed, re.M) and not cut_short:
        outcome = Outcome.HOLDS
    else:
        outcome = Outcome.OPEN
    return Result(
        outcome,
        int(number(r"^\s*([\d.e+]+) states, stored")),
        int(number(r"depth reached (\d+)")),
        seconds,
        number(r"^\s*([\d.]+)\s+total actual memory usage"),
    )


def _call(directory: str, *argv: str, timeout: float | None = None) -> str:
    done = subprocess.run(
        argv, cwd=directory, check=True, capture_output=True, text=True, timeout=timeout
    )
    return done.stdout


def _cpu_time() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def chosen(words: Sequence[str]) -> Iterator[Check]:
    """Yield the checks that mention one of these words, or all checks if there are none."""
    for check in ALL:
        names = " ".join((check.model, check.meaning, *check.defines))
        if not words or any(word in names for word in words):
            yield check


def main(argv: Sequence[str] | None = None) -> int:
    """Run the checks; return 0 if each has its expected outcome."""
    parser = argparse.ArgumentParser(prog="python -m models.check", description=__doc__)
    parser.add_argument("word", nargs="*", help="only checks with one of these words")
    options = parser.parse_args(argv)
    lacking = missing()
    if lacking:
        print(f"needs {' and '.join(lacking)}: on Debian, apt install spin gcc", file=sys.stderr)
        return 2
    table = Table(box=None, pad_edge=False)
    for heading in ("model", "check", "expected", "actual"):
        table.add_column(heading, overflow="fold")
    for heading in ("states", "depth", "CPU s", "MB"):
        table.add_column(heading, justify="right")
    wrong = 0
    began = time.monotonic()
    for check in chosen(options.word):
        result = run(check)
        wrong += result.outcome is not check.expected
        table.add_row(
            check.model,
            check.meaning,
            check.expected.value,
            result.outcome.value,
            f"{result.states:,}",
            f"{result.depth:,}",
            f"{result.seconds:.1f}",
            f"{result.megabytes:,.0f}",
        )
    # Terminals fold, files need not.
    width = None if sys.stdout.isatty() else int(os.environ.get("COLUMNS", "140"))
    Console(width=width).print(table)
    print(f"{table.row_count} checks, {wrong} wrong, {time.monotonic() - began:.0f} s")
    return 1 if wrong or not table.row_count else 0


if __name__ == "__main__":
    sys.exit(main())
