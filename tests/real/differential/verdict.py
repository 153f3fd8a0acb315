"""Decides whether the report names each difference, and counts the outcomes."""

import re
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, nullcontext
from dataclasses import dataclass, field
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.real.differential import dump, live
from tests.real.differential.comparison import Difference, differences
from tests.real.differential.generator import generate
from tests.real.differential.imported import Refused, cited, run_import
from tests.real.differential.timed import TimedComparison

HEAD, TRACKED = "^vrrp_(instance|sync_group) ", "^{}( |$)"
USER = "^script user|^scripts that (may )?need their user"
UNEVEN = "^owner after the return: .*do not all preempt alike", HEAD
# The notes that can name each kind of difference: a pattern for the topic and text, and one for a
# cited line in the blocks concerned, in which {} is a subject. Other kinds are always faults.
NAMED_BY = {
    "weight": [
        ("^unsupported: .*(weight never moves|ignores this, with its weight)", TRACKED),
        ("^weights that differ", TRACKED),
    ],
    "process quorum": [("^unsupported: .*any number of processes", "^quorum ")],
    "announcements of a group": [("^announcements", HEAD)],
    "group that never starts": [("^sync groups that never start", TRACKED)],
    "route interface": [("^confirm the route", TRACKED)],
    "debounce": [("^link delays|^unsupported: .*flip delays only", TRACKED)],
    "script timing": [("^fractions of a second", "^(interval|timeout) ")],
    "split brain": [("^number of owners", HEAD)],
    "script user": [(USER, "^script ")],
    "script starts_failed": [("^init_fail", "^init_fail")],
    "notify user": [(USER, "^{} ")],
    "failback of a further pair": [UNEVEN],
    "owner without the untracked link": [("^owner after a failed link", "^dont_track_primary")],
    "owner with weights": [("^owner after a failed check", TRACKED)],
    "owner with uneven preemption": [UNEVEN],
    "owner with reverse": [("^slow scripts: .*because of reverse", "^script ")],
    "owner after a stop": [("^owner after a failed check: .*serves again", "^script ")],
    "sooner return": [("^failback time", HEAD)],
    "sooner weight": [("^short failures: .*three advertisements", TRACKED)],
    "sooner timeout": [("^slow scripts: .*three advertisements", "^script ")],
    "later result": [("^slow scripts: .*never runs a check twice", "^script ")],
    "later stop": [("^short failures: .*in a single run", "^script ")],
    "missed absence": [("^process checks: .*can miss", TRACKED)],
}


def is_named(difference, notes):
    subject = f"({'|'.join(map(re.escape, difference.subjects))})"
    return any(
        block in difference.blocks
        and re.search(topic, f"{note.topic}: {note.text}")
        and re.search(line.format(subject), re.sub(r"^@\w ", "", text))
        for topic, line in NAMED_BY.get(difference.kind, ())
        for note in notes
        for block, text in note.lines
    )


def dumps_of(case):
    """Return keepalived's instances on each node."""
    with ThreadPoolExecutor() as pool:
        found = pool.map(lambda id: dump.instances(case, id), case.files)
        return dict(zip(case.files, found, strict=True))


@dataclass
class Tally:
    """The outcomes of some cases.

    :ivar kinds: the number of cases with each kind of named difference.
    :ivar faults: the differences that no note names, and the refusals without a cause.
    """

    outcomes: Counter = field(default_factory=Counter)
    kinds: Counter = field(default_factory=Counter)
    faults: list[str] = field(default_factory=list)

    @property
    def compared(self):
        return self.outcomes.total() - self.outcomes["refused"]

    def imported(self, case):
        """Return the import of a case, or None if it is refused."""
        try:
            return run_import(case)
        except Refused as refusal:
            self.outcomes["refused"] += 1
            if case.mistaken.isdisjoint(block for block, _ in cited(case, str(refusal))):
                self.faults.append(f"seed {case.seed}: refused without a mistake: {refusal}")
            return None

    def add(self, case, found, notes):
        unnamed = [one for one in found if not is_named(one, notes)]
        self.faults += (f"seed {case.seed}: {one.kind}: {one.detail}" for one in unnamed)
        self.kinds.update({one.kind for one in found if one not in unnamed})
        self.outcomes["wrong" if unnamed else "named" if found else "equal"] += 1

    def __str__(self):
        count = self.outcomes
        lines = [
            f"{self.compared} compared: {count['equal']} equal, {count['named']} differ as"
            f" reported, {count['wrong']} differ silently; {count['refused']} more refused"
        ]
        lines += (f"{number:6} {kind}" for kind, number in self.kinds.most_common())
        return "\n".join((*lines, *self.faults))


@contextmanager
def workspace(keep=None):
    """Provide a directory whose scripts every user can run, as keepalived demands."""
    with nullcontext(keep) if keep else TemporaryDirectory(prefix="flip-import-") as name:
        directory = Path(name).absolute()
        directory.mkdir(exist_ok=True)
        directory.chmod(0o755)
        yield directory


def compare_settings(directory, count, first=0, parallel=1):
    """Compare `count` imports with keepalived's dumps; stop early if as many are refused."""
    tally, runs = Tally(), []
    with ThreadPoolExecutor(parallel) as pool:
        for seed in range(first, first + 2 * count):
            case = generate(seed, directory / str(seed))
            if imported := tally.imported(case):
                runs.append((case, imported, pool.submit(dumps_of, case)))
            if len(runs) == count:
                break
        for case, imported, dumps in runs:
            tally.add(case, [*differences(dumps.result(), imported)], imported.notes)
    return tally


def compare_live(directory, count, first=0, parallel=1, *, converging=False):
    """Run `count` imports beside keepalived.

    :param converging: skip the cases in which a stall of this machine would change the owner.
    """
    tally, runs = Tally(), []
    with ThreadPoolExecutor(parallel) as pool:
        for seed in range(first, first + 10 * count + 50):
            case = generate(seed, directory / f"live{seed}", live=True)
            if imported := tally.imported(case):
                dumps = dumps_of(case)
                if events := live.history(case, dumps, imported, converging):
                    run = pool.submit(live.Comparison(case, dumps, imported).run, events)
                    runs.append((case, imported, run))
            if len(runs) == count:
                break
    _add_runs(tally, runs)
    if len(runs) < count:
        tally.faults.append(f"only {len(runs)} cases suit a live comparison")
    return tally


def compare_timed(directory, scenarios, parallel=1, *, converging=False):
    """Run the imports of scenarios beside keepalived; see `TimedComparison.run`."""
    tally = Tally()
    runs = []
    with ThreadPoolExecutor(parallel) as pool:
        for number, scenario in enumerate(scenarios):
            comparison = TimedComparison(scenario, directory / f"timed{number}")
            if imported := tally.imported(comparison.case):
                run = pool.submit(comparison.run, imported, converging=converging)
                runs.append((comparison.case, imported, run))
    _add_runs(tally, runs)
    return tally


def _add_runs(tally, runs):
    for case, imported, run in runs:
        try:
            tally.add(case, run.result(), imported.notes)
        except AssertionError as error:
            tally.add(case, [Difference("unexpected owner", frozenset(), str(error))], ())
