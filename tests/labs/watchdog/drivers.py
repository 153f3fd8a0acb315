"""Measures when real drivers reset a guest: the second part of ``make test-watchdog``.

The wrapper (see `tests.labs.watchdog.softdog`) must find QEMU through PATH, where this module adds
the hardware. WATCHDOG_CASES selects cases by name.
"""

from __future__ import annotations

import os
import re
import shlex
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import NamedTuple

from flip.guard.fence import SERVING
from tests.labs.watchdog.softdog import boot_id

QEMU = "qemu-system-x86_64"
Q35 = "-machine q35 -global ICH9-LPC.noreboot=off"
BMC = "-device ipmi-bmc-sim,id=bmc -device isa-ipmi-kcs,bmc=bmc"
OWNER = Path(__file__).with_name("lapsing_owner.py")
# The kernel's test of its timer fails on a busy host.
LAUNCHER = """#!/bin/sh
for word; do
  shift
  [ "$previous" != -append ] || word="$word no_timer_check"
  previous=$word
  set -- "$@" "$word"
done
exec {qemu} {hardware} "$@"
"""


class Case(NamedTuple):
    """A driver, a lease in seconds (0 if flip refuses the device), and what the guest prints."""

    hardware: str
    modules: str
    lease: int
    verdict: str


CASES = {
    "softdog": Case("", "softdog", 12, "requires 4000"),
    "i6300esb": Case("-device i6300esb", "i6300esb", 12, "requires 4000"),
    "itco": Case(Q35, "lpc_ich iTCO_wdt", 19, "requires 19000"),
    "itco-inherited": Case(Q35, "lpc_ich iTCO_wdt", 12, "requires 19000"),
    "ipmi": Case(BMC, "ipmi_si ipmi_watchdog", 0, "ipmi_watchdog, set watchdog_device"),
}


def outside(wrapper: list[str]) -> int:
    """Run each case in its own guest; return 0 if all pass."""
    if not wrapper or not shutil.which(QEMU):
        sys.exit(f"this test resets the machine that runs it; KERNEL_WRAPPER must start {QEMU}")
    names = os.environ.get("WATCHDOG_CASES", "").split() or CASES
    results = [judge(name, run_guest(wrapper, name)) for name in names]
    return 0 if all(results) else 1


def run_guest(wrapper: list[str], name: str) -> str:
    """Return the output of a guest with the hardware of a case."""
    case = CASES[name]
    program = [sys.executable, "-S", OWNER, boot_id(), str(case.lease), *case.modules.split()]
    with tempfile.TemporaryDirectory() as directory:
        launcher = Path(directory, QEMU)
        qemu = shlex.quote(shutil.which(QEMU))
        launcher.write_text(LAUNCHER.format(qemu=qemu, hardware=case.hardware))
        launcher.chmod(0o700)
        return subprocess.run(
            [*wrapper, *program],
            env=os.environ | {"PATH": f"{directory}:{os.environ['PATH']}"},
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            errors="replace",
            check=False,
        ).stdout


def judge(name: str, output: str) -> bool:
    """Print and return whether the reset came after the release was due, and within the lease."""
    case = CASES[name]
    passed = case.verdict in output and "Traceback" not in output
    if case.lease:
        age = max(map(float, re.findall(r"^age (\d+\.\d\d)", output, re.M)), default=0.0)
        passed = passed and case.lease * SERVING < age < case.lease
        print(f"{name}: the guest ran for {age} s of a lease of {case.lease} s")
    if not passed:
        print(output)
    print(f"{name}: {'PASSED' if passed else 'FAILED'}", flush=True)
    return passed


if __name__ == "__main__":
    sys.exit(outside(sys.argv[1:]))
