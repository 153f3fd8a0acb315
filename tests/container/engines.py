"""Hosts with Docker or Podman: each is a network namespace with its own containers and volumes.

The engine runs inside that namespace, so ``--network host`` never means this machine's network.
"""

import json
import os
import subprocess
from abc import ABC, abstractmethod
from datetime import UTC, datetime
from pathlib import Path
from shutil import copytree, ignore_patterns
from tempfile import TemporaryDirectory

from tests.container.images import (
    CURRENT_IMAGE,
    IMAGES,
    built_image,
    configure,
    on_builder,
    saved_image,
)
from tests.hosts.docker import start_docker
from tests.hosts.machines import COMMAND_LIMIT, ENVIRONMENT, GATEWAY, ROOT, output
from tests.waiting import wait_until


class EngineHost(ABC):
    """Host number N of a `Network`, with the address 192.0.2.N and the image ``flip``."""

    prelude = ""  # of every script

    def __init__(self, network, number):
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
        self.case.addCleanup(self.remove_containers)
        log = os.path.abspath(f"{self.case.id()}.{self}.log")
        self.case.addCleanup(self.attempt, f"docker logs flip > '{log}' 2>&1")
        self.install(built_image(CURRENT_IMAGE))

    def __repr__(self):
        return self.name

    @abstractmethod
    def start_engine(self):
        """Make ``docker`` and ``docker-compose`` work in this host's scripts."""

    @abstractmethod
    def install(self, image):
        """Give a built image the name ``flip``."""

    @abstractmethod
    def remove_containers(self):
        """Kill and remove all containers."""

    @abstractmethod
    def passes_health_check(self):
        """Return the result of the engine's next run of the image's health check."""

    @abstractmethod
    def log_limit(self):
        """Return the size at which the engine rotates the node's log, in megabytes."""

    def wait_until_idle(self):
        """Wait for the engine's background clean-up, which would create its files again."""
        wait_until(lambda: not output("ip", "netns", "pids", self.namespace), f"{self} is idle")

    def attempt(self, script, pasted=""):
        """Run shell commands in the checkout, and return their exit status and all output."""
        return subprocess.run(
            [*self.enter, "sh", "-ec", self.prelude + script],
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
        return self.run("docker container inspect --format '{{." + field + "}}' flip")

    def has(self, address):
        """Return whether an address is on an interface."""
        return bool(output("ip", "-n", self.namespace, "address", "show", "to", address))


class DockerHost(EngineHost):
    """Debian 12's docker.io. DOCKER_CONFIG can name a directory with the Compose plugin."""

    loaded = None  # a temporary directory with the first host's images

    def start_engine(self):
        if self.loaded:
            self.link_images(Path(self.loaded.name))
        self.environment = start_docker(self.case, self.namespace, self.directory)
        self.environment["DOCKER_CONFIG"] = os.environ.get("DOCKER_CONFIG", str(self.directory))

    def link_images(self, source):
        """Share the files of the layers, because loading them takes longer than most tests."""
        data = self.directory / "data"
        copytree(source / "image", data / "image")
        copytree(
            source / "overlay2", data / "overlay2", symlinks=True, ignore=ignore_patterns("diff")
        )
        for layer in source.glob("overlay2/*/diff"):
            (data / layer.relative_to(source)).symlink_to(layer)

    def install(self, image):
        tag = f"docker tag localhost/{image} flip"
        if self.attempt(tag).returncode != 0:
            self.run(f"docker load < {saved_image(image).name}; {tag}")
        if not self.loaded:
            DockerHost.loaded = TemporaryDirectory(prefix="flip-images-")
            output("cp", "-a", "image", "overlay2", self.loaded.name, cwd=self.directory / "data")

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
    """This machine's Podman. All hosts share the builder's images."""

    prelude = 'docker() { podman "$@"; }\n'  # as the guide tells its reader

    def start_engine(self):
        socket = self.directory / "socket"
        self.environment |= configure(self.directory, [IMAGES / "store"])
        self.environment["DISABLE_HC_SYSTEMD"] = "true"  # no timers in this machine's systemd
        self.environment["DOCKER_HOST"] = f"unix://{socket}"
        command = ["podman", "system", "service", "--time=0", f"unix://{socket}"]
        process = subprocess.Popen([*self.enter, *command], env=self.environment)
        self.case.addCleanup(process.wait)
        self.case.addCleanup(process.kill)
        wait_until(socket.exists, f"Podman listens on {self}")

    def install(self, image):
        on_builder("podman", "tag", image, "flip")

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
