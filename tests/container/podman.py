"""Hosts with Podman: each is a network namespace with its own containers and volumes.

Podman always runs inside that namespace, so ``--network host`` never means this machine's network.
"""

import os
import subprocess
from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.container.base import slim_tree
from tests.hosts.machines import COMMAND_LIMIT, ENVIRONMENT, GATEWAY, ROOT, output
from tests.hosts.pip_install import copy_checkout
from tests.versions import state_version
from tests.waiting import wait_until

IMAGES = (ROOT / "build" / "images").resolve()  # the store that all hosts read
BASE_IMAGE = "localhost/flip-test-base"
NEWER_VERSION = "99.0"
# These work without systemd, and where this machine is itself a container.
SETTINGS = """\
[containers]
default_ulimits = ["nofile=1024:1024", "nproc=4096:4096"]
log_driver = "k8s-file"
[engine]
runtime = "runc"
cgroup_manager = "cgroupfs"
events_logger = "none"
lock_type = "file"
tmp_dir = "{directory}/tmp"
"""
STORAGE = """\
[storage]
driver = "overlay"
graphroot = "{directory}/store"
runroot = "{directory}/run"
[storage.options]
additionalimagestores = {stores}
"""
DOCKER = """
docker() { if [ "$1" = compose ]; then shift; docker-compose "$@"; else podman "$@"; fi; }
"""


def configure(directory, stores=()):
    """Return the variables with which Podman keeps its files in a directory."""
    directory.mkdir(parents=True, exist_ok=True)
    settings = directory / "containers.conf"
    settings.write_text(SETTINGS.format(directory=directory))
    storage = directory / "storage.conf"
    storage.write_text(STORAGE.format(directory=directory, stores=[*map(str, stores)]))
    return {"CONTAINERS_CONF": str(settings), "CONTAINERS_STORAGE_CONF": str(storage)}


def on_builder(*command):
    """Run a program that uses the shared images, and return its output."""
    return output(*command, env=os.environ | configure(IMAGES), cwd=ROOT)


@cache
def built_image(name, sources=ROOT):
    """Run ``make image`` once, and return the image's name."""
    if not on_builder("podman", "images", "--quiet", f"--filter=reference={BASE_IMAGE}"):
        script = 'tar -C "$0" -c . | podman import --change "ENV PATH=$1" - "$2"'
        on_builder("sh", "-ec", script, slim_tree(), ENVIRONMENT["PATH"], BASE_IMAGE)
    names = [f"IMAGE={name}", f"IMAGE_BASE={BASE_IMAGE}"]
    on_builder("make", f"--directory={sources}", "image", "ENGINE=podman", *names)
    return name


def newer_image():
    """Build an image from a copy of the sources that states `NEWER_VERSION`; return its name."""
    with TemporaryDirectory() as directory:
        sources = Path(directory)
        copy_checkout(sources)
        state_version(sources, NEWER_VERSION)
        return built_image("flip:newer", sources)


def offer(image):
    """Make an image the one that all hosts know as ``flip``."""
    on_builder("podman", "tag", image, "flip")


class PodmanHost:
    """Host number N of a `Network`, with the address 192.0.2.N."""

    def __init__(self, network, number):
        self.name = f"{network.stem}{number}"
        self.namespace = f"{network.name}-{self.name}"
        self.environment = ENVIRONMENT | configure(
            network.directory / self.name, [IMAGES / "store"]
        )
        self.environment["DISABLE_HC_SYSTEMD"] = "true"  # no timers in this machine's systemd
        self.case = network.case
        self.socket = network.directory / f"{self.name}.sock"
        self.environment["DOCKER_HOST"] = f"unix://{self.socket}"
        self.enter = ["nsenter", f"--net=/run/netns/{self.namespace}"]
        output("ip", "netns", "add", self.namespace)
        network.case.addCleanup(output, "ip", "netns", "delete", self.namespace)
        network.ip(
            f"link add {self.name} up master bridge0 type veth peer eth0 netns {self.namespace}"
        )
        self.run("ip link set lo up; ip link set eth0 up")
        self.run(f"ip address add 192.0.2.{number}/24 dev eth0; ip route add default via {GATEWAY}")
        network.case.addCleanup(self.remove_containers)
        log = os.path.abspath(f"{network.case.id()}.{self}.log")
        network.case.addCleanup(self.attempt, f"podman logs flip > '{log}' 2>&1")

    def __repr__(self):
        return self.name

    def remove_containers(self):
        """Also wait for Podman's background clean-up, which would create its files again."""
        self.run("podman rm --all --force --time 0")
        wait_until(lambda: not output("ip", "netns", "pids", self.namespace), f"{self} is idle")

    def serve_api(self):
        """Offer Docker's API, which Compose needs."""
        command = ["podman", "system", "service", "--time=0", self.environment["DOCKER_HOST"]]
        process = subprocess.Popen([*self.enter, *command], env=self.environment)
        self.case.addCleanup(process.wait)
        self.case.addCleanup(process.kill)
        wait_until(self.socket.exists, f"Podman listens on {self}")

    def attempt(self, script, pasted=""):
        """Run shell commands in the checkout, and return their exit status and all output."""
        return subprocess.run(
            [*self.enter, "sh", "-ec", DOCKER + script],
            env=self.environment,
            cwd=ROOT,
            input=pasted,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=COMMAND_LIMIT,
        )

    def run(self, script, pasted=""):
        """Run shell commands that must succeed, and return their output."""
        result = self.attempt(script, pasted)
        assert result.returncode == 0, f"{self}: {script}: {result.returncode}\n{result.stdout}"
        return result.stdout.strip()

    def inspect(self, field):
        """Return a property of the node's container."""
        return self.run("podman container inspect --format '{{." + field + "}}' flip")

    def has(self, address):
        """Return whether an address is on an interface."""
        return bool(output("ip", "-n", self.namespace, "address", "show", "to", address))
