"""A real softdog, in a disposable virtual machine: ``make test-watchdog KERNEL_WRAPPER=...``.

The wrapper runs a command as root in a guest that sees this host's files and powers off when it is
reset. The scenario ends with that reset, so this module runs twice: outside it reads the guest's
output, and inside it runs the node. It opens a device only in a kernel other than the caller's.
"""

from __future__ import annotations

import json
import os
import re
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

from tests.support import manual

BOOT_ID = Path("/proc/sys/kernel/random/boot_id")
SYSFS = Path("/sys/class/watchdog/watchdog0")
BIN = Path(sys.executable).parent
LEASE, TIMEOUT = 60, 15  # seconds; an emulated machine is slow
LIMIT = 600  # seconds for each step
STEPS = ("armed", "survived a restart", "survived a stop", "armed again", "stopping both")
SURVIVED = "the guest was not reset"


def outside(wrapper: list[str]) -> int:
    """Run the scenario in a guest; return 0 if it was reset in the last step, and only then."""
    if not wrapper:
        sys.exit("this test resets the machine that runs it; set KERNEL_WRAPPER to start a guest")
    command = [
        *wrapper,
        sys.executable,
        "-m",
        "tests.labs.watchdog.softdog",
        "--guest-of",
        boot_id(),
    ]
    lines = []
    with subprocess.Popen(
        command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, errors="replace"
    ) as guest:
        for line in guest.stdout:
            print(line, end="", flush=True)
            lines.append(line.strip())
    reset = any("softdog: Initiating system reboot" in line for line in lines)
    passed = reset and all(step in lines for step in STEPS) and SURVIVED not in lines
    print("PASSED" if passed else "FAILED")
    return 0 if passed else 1


def boot_id() -> str:
    return BOOT_ID.read_text().strip()


def attribute(name: str) -> str:
    return (SYSFS / name).read_text().strip()


def load_denied_driver() -> None:
    """Put softdog on a deny list, as Ubuntu does, and load it with the command of the guide."""
    deny_list = Path("/run/modprobe.d/deny.conf")
    deny_list.parent.mkdir(exist_ok=True)
    deny_list.write_text("blacklist softdog\n")
    subprocess.run(["/sbin/modprobe", "--use-blacklist", "softdog"], check=True, timeout=LIMIT)
    assert not SYSFS.exists()
    code = "".join(manual.blocks("guides/split-brain.md", "Fencing with"))
    (command,) = re.findall(r"^ExecStart=(.*)", code, re.M)
    subprocess.run(command.split(), check=True, timeout=LIMIT)
    assert SYSFS.exists()


def inside(caller: str) -> int:
    """Run one node with a fenced system."""
    if caller == boot_id() or len(caller) != len(boot_id()) or SYSFS.exists():
        sys.exit("refusing to run: this is not a guest without a watchdog device of its own")
    load_denied_driver()
    root = Path(tempfile.mkdtemp(dir="/run"))
    file, served, log = root / "flip.json", root / "served", root / "log"
    system = {"type": "failover", "data": ["db"], "exclusive": True, "fence": "watchdog"}
    # The stop outlasts the device's timeout.
    system |= {"alive": ["/bin/touch", str(served)], "lease": LEASE * 1000, "hook_timeout": 300_000}
    system["down"] = ["/bin/sh", "-c", f"[ ! -e {served} ] || sleep {TIMEOUT + 5}; rm -f {served}"]
    settings = {"key": "k" * 32, "ping_timeout": 15_000, "gossip_interval": 8000}
    settings |= {"state_dir": str(root / "state"), "control": str(root / "control")}
    settings["watchdog_device"] = "/dev/watchdog"
    settings["servers"] = {"one": {"ip": "127.0.0.1", "port": 2200, "systems": ["db"]}}
    file.write_text(json.dumps(settings | {"cluster": {"system": {"db": system}}}))
    file.chmod(0o600)

    def wait(condition: Callable[[], object]) -> None:
        deadline = time.monotonic() + LIMIT
        while not condition():
            if time.monotonic() > deadline or "Traceback" in log.read_text():
                sys.exit(log.read_text())
            time.sleep(1)

    def start() -> subprocess.Popen[bytes]:
        command = [BIN / "twistd", "-n", "--pidfile=", "flip", "-c", file, "--id", "one"]
        with log.open("ab") as output:
            node = subprocess.Popen(command, stdout=output, stderr=output)
        wait(served.exists)
        assert (attribute("state"), attribute("timeout")) == ("active", str(TIMEOUT))
        return node

    steps = iter(STEPS)
    node = start()
    print(next(steps), flush=True)

    def restarts() -> bool:
        """Return whether the node has released; it refuses if its startup check is too slow."""
        before = served.stat().st_mtime
        subprocess.run([BIN / "flip", "restart", "-c", file, "--id", "one"], check=False)
        return not served.exists() or served.stat().st_mtime != before

    wait(restarts)
    wait(served.exists)
    assert attribute("state") == "active"
    print(next(steps), flush=True)

    node.terminate()
    node.wait(LIMIT)
    assert (attribute("state"), served.exists()) == ("inactive", False)
    time.sleep(2 * TIMEOUT + 2)
    print(next(steps), flush=True)

    node = start()
    print(next(steps), flush=True)
    guards = [one.parent.name for one in Path("/proc").glob("[0-9]*/comm") if is_guard(one)]
    print(next(steps), flush=True)
    for pid in (node.pid, *map(int, guards)):
        os.kill(pid, signal.SIGSTOP)
    time.sleep(TIMEOUT + 2)
    print(SURVIVED, flush=True)
    return 1


def is_guard(comm: Path) -> bool:
    try:
        return comm.read_text().strip() == "flip-guard"
    except OSError:
        return False


if __name__ == "__main__":
    sys.exit(inside(sys.argv[2]) if sys.argv[1:2] == ["--guest-of"] else outside(sys.argv[1:]))
