"""A mutation fuzzer for `flip import`, from the bytes of its files to a valid flip.json.

A case fails on a traceback, a hang, an unexpected exit status, an invalid result, or a refusal
that leaves files behind. Run it with `make fuzz`.
"""

import argparse
import io
import json
import os
import re
import shlex
import shutil
import signal
import sys
import tempfile
import time
import traceback
from collections import Counter
from contextlib import contextmanager, redirect_stderr, redirect_stdout
from functools import cache
from pathlib import Path
from random import Random

from flip import cli
from flip.config.loading import load
from flip.config.parsing.encoding import plain
from flip.errors import BAD_CONFIGURATION
from tests.support.waiting import LIMIT
from tests.unit.migration.importer.fuzz_seeds import CLUSTERS, FLAGS, LINES, WORDS

CPU_LIMIT = 10  # seconds per case
POOL = 500  # imported cases that are kept, to be mutated further
LARGEST = 20_000  # bytes of a case in the pool

_TOKEN = re.compile(rb"[\w./:@$-]+|[^\s]")
_LEAVES_DIRECTORY = re.compile(rb"include.*(?:/|\.\.|\$)")


class Hang(BaseException):
    """A case exceeded its time. No `except Exception` in flip can swallow this."""


def mutate(content, others, random):
    """Return `content` with one change; `others` are files to borrow lines and words from."""
    lines = content.split(b"\n")
    at = random.randrange(len(lines))
    line, borrowed = lines[at], random.choice(random.choice(others).split(b"\n"))
    word = random.choice(WORDS if random.random() < 0.7 else _TOKEN.findall(borrowed) or WORDS)
    start, end = random.choice([match.span() for match in _TOKEN.finditer(line)] or [(0, 0)])
    column = random.randint(0, len(line))
    if random.random() < 0.02:
        damaged = (
            content[: random.randint(0, len(content))],
            content.replace(b"\n", random.choice((b"\r\n", b" "))),
            content.decode(errors="replace").encode(random.choice(("utf-16", "utf-32-be"))),
            content * 2,
        )
        return random.choice(damaged)
    replacements = (
        [],
        [line] * random.choice((2, 2, 2, 100)),
        [line, borrowed],
        [line, random.choice(LINES)],
        [line, random.choice(LINES)],
        [line[:start] + word + line[end:]],
        [line[:start] + word + line[end:]],
        [b" ".join([*line.split()[:-1], word])],
        [line[:start] + line[end:]],
        [line[:end] + b" " + word + line[end:]],
        [line[:column] + word * random.choice((1, 1, 1, 200)) + line[column:]],
        [line[:column] + random.randbytes(1) + line[column + 1 :]],
    )
    lines[at : at + 1] = random.choice(replacements)
    return b"\n".join(lines)


def next_case(pool, random):
    """Return the files of a mutated cluster, whose includes stay within their directory."""
    while True:
        files = list(random.choice(pool))
        for _ in range(random.choice((1, 1, 1, 2, 3, 6))):
            others = random.choice(pool)
            if random.random() < 0.5:  # the same change on all nodes, so that they still agree
                seed = random.random()
                files[:-1] = [mutate(file, others, Random(seed)) for file in files[:-1]]
            else:
                at = random.choice([n for n, file in enumerate(files) if file] or [0])
                files[at] = mutate(files[at], others, random)
        if not any(_LEAVES_DIRECTORY.search(file.replace(b"\0", b"")) for file in files):
            return tuple(files)


def prepare(files, flags, directory):
    """Write a case, and return the arguments of its command."""
    names = [f"{number}.conf" for number in range(1, len(files))]
    for name, content in zip([*names, "part"], files, strict=True):
        (directory / name).write_bytes(content)
    paths = [str(directory / name) for name in names]
    return ["import", *paths, *flags, "--directory", str(directory / "out")]


@contextmanager
def time_limit():
    """Raise `Hang` if the body computes for `CPU_LIMIT` or blocks for `LIMIT` seconds."""

    def expire(*_):
        raise Hang

    timers = {signal.SIGPROF: (signal.ITIMER_PROF, CPU_LIMIT)}
    timers[signal.SIGALRM] = (signal.ITIMER_REAL, LIMIT)
    before = {number: signal.signal(number, expire) for number in timers}
    for timer, seconds in timers.values():
        signal.setitimer(timer, seconds)
    try:
        yield
    finally:
        for number, (timer, _) in timers.items():
            signal.setitimer(timer, 0)
            signal.signal(number, before[number])


def is_imported(arguments):
    """Run a command of `prepare`, verify its outcome, and return whether it wrote files."""
    output, result = io.StringIO(), Path(arguments[-1]) / "flip.json"
    with time_limit(), redirect_stdout(output), redirect_stderr(output):
        status = cli.main(arguments)
    printed = output.getvalue()
    assert re.sub("[\n\t]", "", printed).isprintable(), f"control characters in {printed!r}"
    if status == BAD_CONFIGURATION:
        assert printed.startswith("flip import: "), printed
        assert not result.parent.exists(), f"files were written despite {printed}"
        return False
    assert status == 0, f"exit status {status}: {printed}"
    for server in json.loads(plain(result.read_text()))["servers"]:
        assert load(result, id=server, environ={}).systems, "nothing was converted"
    return True


def fuzz(seed, going, clusters=CLUSTERS):
    """Run cases while `going(cases so far)` holds, and return the count of each outcome.

    The files of the first case of each distinct failure are kept, and its command is printed.
    """
    random, pool = Random(seed), []
    outcomes, known = Counter(imported=0, refused=0, failed=0), set()
    while going(outcomes.total()):
        files = next_case(pool if pool and random.random() < 0.5 else clusters, random)
        directory = Path(tempfile.mkdtemp(prefix="flip-fuzz-"))
        arguments = prepare(files, random.choice(FLAGS), directory)
        try:
            outcome = "imported" if is_imported(arguments) else "refused"
        except (Exception, Hang) as error:  # noqa: BLE001
            outcome = "failed"
            where = traceback.extract_tb(error.__traceback__)[-1]
            if (cause := (where.filename, where.lineno)) not in known:
                known.add(cause)
                print(f"flip {shlex.join(arguments)}\n{traceback.format_exc()}", flush=True)
                directory = None
        outcomes[outcome] += 1
        if outcome == "imported" and sum(map(len, files)) < LARGEST:
            pool = [*pool[-POOL:], files]
        if directory:
            shutil.rmtree(directory)
    return outcomes


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("files", nargs="*", type=Path, help="further configurations to start from")
    parser.add_argument("--seconds", type=float, default=600)
    parser.add_argument("--seed", type=int, default=int.from_bytes(os.urandom(4)))
    args = parser.parse_args()
    extra = [(path.read_bytes(), b"") for path in args.files]
    # However many files there are, half of the cases start from the built-in clusters.
    clusters = CLUSTERS * (len(extra) // len(CLUSTERS) + 1) + extra
    cli.command_line = cache(cli.command_line)  # building it takes longer than most cases
    end = time.monotonic() + args.seconds
    outcomes = fuzz(args.seed, lambda _: time.monotonic() < end, clusters)
    print(f"seed {args.seed}:", ", ".join(f"{n} {outcome}" for outcome, n in outcomes.items()))
    return 1 if outcomes["failed"] else 0


if __name__ == "__main__":
    sys.exit(main())
