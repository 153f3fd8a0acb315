"""Runs scripts with real mounts and processes. The mount unit of `$disk` names /mnt/link.

Each script is process 1 of its own namespaces, so nothing outside them can be signalled.
"""

import os
import subprocess
import sys

from hamcrest import assert_that, equal_to
from twisted.trial.unittest import SkipTest, SynchronousTestCase

from tests.support.checkout import ROOT
from tests.support.required import require

# `user NAME COMMAND` runs a shell command, which prints a line when it is ready, and then sleeps.
PRELUDE = """
for settings in /etc/polkit-1 /etc/systemd/system /run; do  # this machine's must have no effect
    [ ! -d "$settings" ] || mount -t tmpfs none "$settings"
done
top=$PWD
disk="$top/my disk"
mkdir "$disk" "$disk"2 other root
mount --bind "$top" "$top"
mount --make-rshared "$top"
user() {
    mkfifo "$top/$1.ready"
    sh -c "$2" > "$top/$1.ready" &
    echo $! > "$top/$1.pid"
    read -r _ < "$top/$1.ready"
}
evict() { (cd /; "$PYTHON" -m flip.units.mount_guard.evictor "$disk") || echo "status $?"; }
survivors() {
    for file in "$top"/*.pid; do
        ! grep -qs '^State:.[^Z]' "/proc/$(cat "$file")/status" ||
            echo "alive $(basename "$file" .pid)"
    done
}
mkdir bin; printf '#!/bin/sh\\necho What=/mnt/link\\n' > bin/systemctl; chmod +x bin/systemctl
export disk PATH="$top/bin:$PATH"
"""
MOUNT = 'mount -t tmpfs none "$disk"; mkdir "$disk/data"'
SLEEP = "echo; exec sleep 600"
IN_DISK = f"""user shell 'cd "$disk"; {SLEEP}'"""
BIND_SOCKET = (
    "import os, socket, time; held = socket.socket(socket.AF_UNIX);"
    " held.bind(os.environ['disk'] + '/s'); os.chdir('/'); print(flush=True); time.sleep(600)"
)


class NamespaceCase(SynchronousTestCase):
    def run_script(self, script, **variables):
        """Return what a script prints."""
        require("unshare")
        as_root = ["--map-root-user"] if os.geteuid() else []
        unshare = [
            "unshare",
            *as_root,
            "--mount",
            "--net",
            "--pid",
            "--fork",
            "--kill-child",
            "--mount-proc",
        ]
        if subprocess.run([*unshare, "true"], capture_output=True).returncode:
            raise SkipTest("this user cannot create namespaces")
        # The path of a Unix socket must be short.
        start = "mount -t tmpfs none /mnt; cd /mnt"
        programs = {"PYTHON": sys.executable, "BIND_SOCKET": BIND_SOCKET}
        result = subprocess.run(
            [*unshare, "sh", "-ec", f"{start}\n{PRELUDE}\n{script}"],
            env=os.environ | programs | variables | {"PYTHONPATH": str(ROOT)},
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=120,
        )
        assert_that(result.returncode, equal_to(0), result.stdout)
        return result.stdout

    def survivors(self, output):
        return {line.split()[1] for line in output.splitlines() if line.startswith("alive ")}
