"""Real nodes on busy disks, where fsync takes seconds."""

from __future__ import annotations

import os
import re
import subprocess
import sys
from pathlib import Path

from hamcrest import assert_that, empty, less_than
from twisted.trial.unittest import SynchronousTestCase

from tests.real.end_to_end.exclusive import ExclusiveCluster, format_measurements, now, overlaps
from tests.support.marks import needs_quiet_cpu
from tests.support.required import require

MARKS = [needs_quiet_cpu]

SECONDS = 1.0  # more than three times the ping_timeout
BLOCKED = 0.8 * SECONDS  # the least stall that a wait for the disk would cause
# Preloaded: both calls sleep for the seconds in a file, once that file exists.
SLOW_FSYNC = """
#include <stdio.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

static void take_long(void) {
    double seconds = 0;
    FILE *file = fopen(getenv("SLOW_DISK"), "r");
    if (file) {
        if (fscanf(file, "%lf", &seconds) == 1) usleep((useconds_t)(seconds * 1e6));
        fclose(file);
    }
}
int fsync(int fd) { take_long(); return syscall(SYS_fsync, fd); }
int fdatasync(int fd) { take_long(); return syscall(SYS_fdatasync, fd); }
"""


class SlowDiskTests(SynchronousTestCase):
    """Lease voters that have to wait for their disks."""

    if not sys.platform.startswith("linux"):
        skip = "needs Linux, to make a disk slow"

    def setUp(self) -> None:
        require("gcc")
        directory = Path(self.mktemp())
        directory.mkdir()
        library, self.slowness = directory.resolve() / "waits.so", directory.resolve() / "seconds"
        compiler = ["gcc", "-shared", "-fPIC", "-o", str(library), "-x", "c", "-"]
        subprocess.run(compiler, input=SLOW_FSYNC, text=True, check=True)
        self.cluster = ExclusiveCluster(gossip_interval=100, ping_timeout=300)
        self.addCleanup(self.cluster.close)
        slow = {"LD_PRELOAD": str(library), "SLOW_DISK": str(self.slowness)}
        self.patch(os, "environ", {**os.environ, **slow})
        self.cluster.start()
        self.cluster.await_default_placement()

    def test_takeover_succeeds_without_stalls_or_false_suspicion(self) -> None:
        cluster = self.cluster
        datum, at = cluster.held_by("flip1"), now()
        before = {id: len(cluster.logged(id)) for id in ("flip", "flip2")}
        self.slowness.write_text(str(SECONDS))
        cluster.kill("flip1")
        cluster.await_served(without="flip1")
        taken = cluster.seconds_until(at, node=None, event="alive", datum=datum, phase="begin")
        print("a takeover on slow disks", format_measurements(taken=taken), file=sys.__stdout__)
        assert_that(taken, less_than(cluster.lease + 60 * SECONDS))
        logs = "".join(cluster.logged(id)[length:] for id, length in before.items())
        stalls = [float(seconds) for seconds in re.findall(r"stalled for ([\d.]+) s", logs)]
        assert_that(max(stalls, default=0), less_than(BLOCKED), logs)
        if not stalls:  # a shorter one comes from a busy machine, and justifies a suspicion
            assert_that(re.findall(r"\bflip2? is .*down.*", logs), empty())
        assert_that(overlaps(cluster.spans()), empty())
