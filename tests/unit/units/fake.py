"""A fake `systemctl` and `busctl`, whose units are files of properties."""

import os
from pathlib import Path

from flip.base.subprocesses import run_command
from flip.base.unit_names import instance
from flip.units import systemd

# The properties of a service after SIGKILL, as the bus gives them.
KILLED = {
    "SubState": "failed",
    "Job": (0, "/"),
    "Result": "signal",
    "ExecMainStatus": 9,
    "TriggeredBy": [],
    "InactiveExitTimestampMonotonic": 9_000_000,
    "ExecMainStartTimestampMonotonic": 10_000_000,
    "ExecMainExitTimestampMonotonic": 50_000_000,
    "ActiveExitTimestampMonotonic": 50_000_200,
}
# A later line overrides a property. A job appends NAME.VERB, and fails if that has "Fails".
SYSTEMCTL = r"""#!/bin/sh
cd "${0%/*}/units" || exit
print() { while IFS= read -r line; do printf '%s\n' "$line"; done < "$1"; }
shift_options() { while [ "$1" != "${1#-}" ]; do shift; done; verb=$1; }
shift_options "$@"
[ ! -e ../broken ] || { echo "Failed to connect to bus" >&2; exit 1; }
[ "$verb" = show ] || printf '%s\n' "$*" >> ../jobs
case $* in *ignore-dependencies*) verb=overtake ;; esac
while [ $# != 0 ] && [ "$1" != -- ]; do shift; done
[ $# = 0 ] || shift
for name; do
    case $verb:$name in
    show:*\**) for one in $name; do [ ! -e "$one" ] || { print "$one"; echo; }; done ;;
    show:*)
        if [ -e "$name" ]; then print "$name"
        else printf 'Id=%s\nLoadState=not-found\nActiveState=inactive\n' "$name"; fi
        echo ;;
    *)
        [ ! -e "$name.$verb" ] || print "$name.$verb" >> "$name"
        [ ! -e "$name.$verb" ] || case $(print "$name.$verb") in
        *Fails*) echo "Access denied" >&2; exit 1 ;; esac ;;
    esac
done
"""
BUSCTL = r"""#!/bin/sh
for name; do :; done
case $* in *" Kill "*) name=kill ;; esac
[ ! -e "${0%/*}/units/$name.denied" ] && exit
read -r why < "${0%/*}/units/$name.denied"; echo "Call failed: ${why#*=}" >&2; exit 1
"""


class FakeSystemd:
    """Puts the programs on PATH for the duration of a test, which runs as user ID `uid`.

    :ivar queries: the program of each query by `flip.units.systemd`, and the user that ran it.
    """

    def __init__(self, case, uid=1000):
        self.directory = Path(case.mktemp()).absolute()
        (self.directory / "units").mkdir(parents=True)
        for name, text in {"systemctl": SYSTEMCTL, "busctl": BUSCTL, "jobs": ""}.items():
            (self.directory / name).write_text(text)
            (self.directory / name).chmod(0o755)
        path = os.environ["PATH"]
        case.addCleanup(os.environ.__setitem__, "PATH", path)
        os.environ["PATH"] = f"{self.directory}:{path}"
        self.queries = []
        case.patch(os, "geteuid", lambda: uid)
        case.patch(systemd, "run_command", self._run)

    def _run(self, command, *, user, **options):
        self.queries.append((command[0], user))
        return run_command(command, **options)

    def install(self, *names, **properties):
        """Add units or templates that are inactive, and whose jobs succeed."""
        for name in (instance(one, systemd.ANY_INSTANCE) for one in names):
            self._write(name, {"Id": name, "LoadState": "loaded", "ActiveState": "inactive"})
            self._write(name, properties, "a")
            self.on("start", name, ActiveState="active")
            self.on("stop", name, ActiveState="inactive")

    def set(self, name, **properties):
        """Change a unit now."""
        self._write(name, properties, "a")

    def on(self, verb, name, **properties):
        """Set what a job changes."""
        self._write(f"{name}.{verb}", properties)

    def deny(self, name, why="Interactive authentication required."):
        """Withhold the permission for a unit or template; "kill" withholds that verb for all."""
        self._write(f"{instance(name, systemd.ANY_INSTANCE)}.denied", {"Why": why})

    def break_down(self):
        """Make every later command fail."""
        (self.directory / "broken").touch()

    def jobs(self):
        """Return and forget the commands other than queries, without their options."""
        file = self.directory / "jobs"
        lines = [line.split() for line in file.read_text().splitlines()]
        file.write_text("")
        return [" ".join(word for word in line if not word.startswith("-")) for line in lines]

    def _write(self, name, properties, mode="w"):
        with open(self.directory / "units" / name, mode) as file:
            file.writelines(f"{key}={value}\n" for key, value in properties.items())
