"""Hosts with Docker or Podman: each is a network namespace with its own containers and volumes.

The engine runs inside that namespace, so ``--network host`` never means this machine's network.
The first host of a run builds the image. Later hosts start with its images, because building or
loading them takes longer than most tests.
"""

import atexit
import json
import os
import shlex
import subprocess
from abc import ABC, abstractmethod
from datetime import UTC, datetime
from pathlib import Path
from shutil import copytree, ignore_patterns, rmtree
from tempfile import mkdtemp

from tests.labs.container.base import BASE_IMAGE, slim_tree
from tests.labs.container.mirror import CONDA_CHANNEL, mirror
from tests.labs.hosts.docker import start_docker
from tests.labs.hosts.machines import COMMAND_LIMIT, ENVIRONMENT, GATEWAY, output
from tests.support.checkout import ROOT
from tests.support.manual import DOCS
from tests.support.proxy_guide import step
from tests.support.required import require
from tests.support.waiting import wait_until

GUIDE = DOCS / "guides" / "containers.md"
BUILD_LIMIT = 1800  # seconds
# A stand-in for ssh, which runs the script that each host leaves in the directory LOGINS.
SSH = 'ssh() { login=$LOGINS/$1; shift; sh "$login" "$*"; }\n'
# These work without systemd, and where this machine is itself a container.
PODMAN_SETTINGS = """\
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
PODMAN_STORAGE = """\
[storage]
driver = "overlay"
graphroot = "{directory}/store"
runroot = "{directory}/run"
[storage.options]
additionalimagestores = {stores}
"""


class EngineHost(ABC):
    """Host number N of a `Network`, with the address 192.0.2.N and the image ``flip``."""

    prelude = SSH  # of every script
    first_images = None  # a directory with the images of the first host

    def __init__(self, network, number):
        self.network = network
        self.name = f"{network.stem}{number}"
        self.namespace = f"{network.name}-{self.name}"
        self.directory = network.directory / self.name
        self.environment = dict(ENVIRONMENT)
        self.case = network.case
        self.enter = ["nsenter", f"--net=/run/netns/{self.namespace}"]
        output("ip", "netns", "add", self.namespace)
        self.case.addCleanup(output, "ip", "netns", "delete", self.namespace)
        network.ip(
            f"link add {self.name} up master bridge0 type veth peer eth0 netns {self.namespace}"
        )
        self.run("ip link set lo up; ip link set eth0 up")
        self.run(f"ip address add 192.0.2.{number}/24 dev eth0; ip route add default via {GATEWAY}")
        self.case.addCleanup(self.wait_until_idle)
        self.start_engine()
        self.accept_logins()
        self.case.addCleanup(self.remove_containers)
        log = os.path.abspath(f"{self.case.id()}.{self}.log")
        self.case.addCleanup(self.attempt, f"docker logs flip > '{log}' 2>&1")
        if self.first_images is None:
            self.build_first_images()

    def __repr__(self):
        return self.name

    @abstractmethod
    def start_engine(self):
        """Make ``docker`` and ``docker-compose`` work in this host's scripts."""

    @abstractmethod
    def copy_images(self, target):
        """Copy the engine's images to a directory, from which `start_engine` can take them."""

    @abstractmethod
    def remove_containers(self):
        """Kill and remove all containers."""

    @abstractmethod
    def passes_health_check(self):
        """Return the result of the engine's next run of the image's health check."""

    @abstractmethod
    def log_limit(self):
        """Return the size at which the engine rotates the node's log, in megabytes."""

    def accept_logins(self):
        """Make ``ssh`` with this host's name work in the scripts of all hosts."""
        logins = self.network.directory / "logins"
        logins.mkdir(exist_ok=True)
        self.environment["LOGINS"] = str(logins)
        variables = [f"{name}={value}" for name, value in self.environment.items()]
        shell = [*self.enter, "env", "--ignore-environment", *variables, "sh", "-c", self.prelude]
        (logins / self.name).write_text(f'exec {shlex.join(shell)}"$1"\n')

    def build_first_images(self):
        """Import the base image, build the checkout on it, and keep both for later hosts."""
        path = f"ENV PATH={ENVIRONMENT['PATH']}"
        self.run(f"tar -C '{slim_tree()}' -c . | docker import --change '{path}' - {BASE_IMAGE}")
        self.build_image(ROOT)
        images = Path(mkdtemp(prefix="flip-images-"))
        atexit.register(rmtree, images)
        self.copy_images(images)
        type(self).first_images = images

    def build_image(self, sources):
        """Type the guide's command for the build in a checkout."""
        prepare = f"cd '{sources}'; export CONDA_CHANNEL={CONDA_CHANNEL}"
        with mirror(self.network):
            self.run(f"{prepare}\n{step('make image', GUIDE).script}", timeout=BUILD_LIMIT)

    def wait_until_idle(self):
        """Wait for the engine's background clean-up, which would create its files again."""
        wait_until(lambda: not output("ip", "netns", "pids", self.namespace), f"{self} is idle")

    def attempt(self, script, pasted="", timeout=COMMAND_LIMIT):
        """Run shell commands in the checkout, and return their exit status and all output."""
        return subprocess.run(
            [*self.enter, "sh", "-ec", self.prelude + script],
            env=self.environment,
            cwd=ROOT,
            input=pasted,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=timeout,
        )

    def run(self, script, pasted="", timeout=COMMAND_LIMIT):
        """Run shell commands that must succeed, and return their output."""
        result = self.attempt(script, pasted, timeout)
        assert result.returncode == 0, f"{self}: {script}: {result.returncode}\n{result.stdout}"
        return result.stdout.strip()

    def inspect(self, field):
        """Return a property of the node's container."""
        return self.run("docker container inspect --format '{{." + field + "}}' flip")

    def has(self, address):
        """Return whether an address is on an interface."""
        return bool(output("ip", "-n", self.namespace, "address", "show", "to", address))


class DockerHost(EngineHost):
    """Debian 12's docker.io. DOCKER_CONFIG can name a directory with the Compose plugin."""

    def start_engine(self):
        if self.first_images:
            self.link_images(self.first_images)
        self.environment = start_docker(self.case, self.namespace, self.directory)
        self.environment["DOCKER_CONFIG"] = os.environ.get("DOCKER_CONFIG", str(self.directory))

    def link_images(self, source):
        """Copy the descriptions of images, and share the files of their layers."""
        data = self.directory / "data"
        copytree(source / "image", data / "image")
        copytree(
            source / "overlay2", data / "overlay2", symlinks=True, ignore=ignore_patterns("diff")
        )
        for layer in source.glob("overlay2/*/diff"):
            (data / layer.relative_to(source)).symlink_to(layer)

    def copy_images(self, target):
        output("cp", "-a", "image", "overlay2", target, cwd=self.directory / "data")

    def remove_containers(self):
        self.run("docker ps --all --quiet | xargs --no-run-if-empty docker rm --force")

    def passes_health_check(self):
        now = datetime.now(UTC)

        def results():
            runs = json.loads(self.inspect("State.Health.Log | json")) or []
            return [run["ExitCode"] for run in runs if datetime.fromisoformat(run["Start"]) > now]

        wait_until(results, f"Docker has checked {self}", interval=2)
        return results()[0] == 0

    def log_limit(self):
        options = json.loads(self.inspect("HostConfig.LogConfig.Config | json"))
        return float(options["max-size"].removesuffix("m"))


class PodmanHost(EngineHost):
    """This machine's Podman."""

    prelude = SSH + 'docker() { podman "$@"; }\n'  # as the guide tells its reader

    def start_engine(self):
        require("podman", "runc")
        self.write_settings()
        socket = self.directory / "socket"
        self.environment["ENGINE"] = "podman"  # for make, in case this machine has Docker too
        self.environment["DISABLE_HC_SYSTEMD"] = "true"  # no timers in this machine's systemd
        self.environment["DOCKER_HOST"] = f"unix://{socket}"
        command = ["podman", "system", "service", "--time=0", f"unix://{socket}"]
        process = subprocess.Popen([*self.enter, *command], env=self.environment)
        self.case.addCleanup(process.wait)
        self.case.addCleanup(process.kill)
        wait_until(socket.exists, f"Podman listens on {self}")

    def write_settings(self):
        """Make Podman keep its files in this host's directory, and read the first host's images."""
        self.directory.mkdir()
        settings = self.directory / "containers.conf"
        settings.write_text(PODMAN_SETTINGS.format(directory=self.directory))
        stores = [str(self.first_images)] if self.first_images else []
        storage = self.directory / "storage.conf"
        storage.write_text(PODMAN_STORAGE.format(directory=self.directory, stores=stores))
        self.environment["CONTAINERS_CONF"] = str(settings)
        self.environment["CONTAINERS_STORAGE_CONF"] = str(storage)

    def copy_images(self, target):
        parts = ("overlay", "overlay-images", "overlay-layers")
        output("cp", "-a", *parts, target, cwd=self.directory / "store")

    def remove_containers(self):
        self.run("podman rm --all --force --time 0")

    def passes_health_check(self):
        result = self.attempt("podman healthcheck run flip")
        assert result.returncode == 0 or "unhealthy" in result.stdout, result.stdout
        return result.returncode == 0

    def log_limit(self):
        return float(self.inspect("HostConfig.LogConfig.Size").rstrip("MB"))


ENGINE = os.environ.get("FLIP_TEST_ENGINE", "docker")
ContainerHost = {"docker": DockerHost, "podman": PodmanHost}[ENGINE]
