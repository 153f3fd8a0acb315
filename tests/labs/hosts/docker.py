"""Debian 12's Docker in the network namespace of a test host."""

import subprocess
from pathlib import Path

from tests.labs.hosts.machines import ENVIRONMENT, build_tree, output
from tests.support.required import require
from tests.support.waiting import wait_until

PROGRAMS = ("docker*", "containerd*", "runc")
# Runs in private namespaces, in the engine's directory.
ENGINE = """
mount -t tmpfs none /run
mount -t tmpfs none /opt
printf '{"deprecated-key-path": "%s/key.json"}' "$PWD" > daemon.json
exec dockerd --config-file daemon.json --data-root "$PWD/data" -H "$DOCKER_HOST" \
    --cgroup-parent "$0"
"""


def remove_cgroup(name):
    """Remove an empty control group from every hierarchy that has it."""
    for hierarchy in output("findmnt", "-nl", "-oTARGET", "-tcgroup,cgroup2").splitlines():
        if (cgroup := Path(hierarchy, name)).exists():
            cgroup.rmdir()


def start_docker(case, namespace, directory):
    """Run an engine until the test ends, and return the variables for its clients."""
    require("iptables")
    tree = build_tree(["docker.io"])
    programs = directory / "bin"  # hides any Docker that this machine has
    programs.mkdir(parents=True)
    found = {path.name: path for name in PROGRAMS for path in tree.glob(f"usr/*bin/{name}")}
    for name, path in found.items():
        (programs / name).symlink_to(path)
    socket, log = directory / "socket", directory / "log"
    environment = ENVIRONMENT | {
        "PATH": f"{programs}:{ENVIRONMENT['PATH']}",
        "DOCKER_HOST": f"unix://{socket}",
    }
    enter = ["nsenter", f"--net=/run/netns/{namespace}", "unshare", "--mount"]
    cgroup = f"{namespace}-docker"
    case.addCleanup(remove_cgroup, cgroup)
    command = [*enter, "sh", "-ec", ENGINE, f"/{cgroup}"]
    with log.open("w") as file:
        engine = subprocess.Popen(command, env=environment, cwd=directory, stdout=file, stderr=file)
    case.addCleanup(engine.wait)
    case.addCleanup(engine.terminate)
    wait_until(socket.exists, log.read_text)
    return environment
