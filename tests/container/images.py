"""The images of the tests. Podman builds them, because a test host reaches no package mirror."""

import atexit
import os
from functools import cache
from pathlib import Path
from tempfile import NamedTemporaryFile, TemporaryDirectory

from tests.container.base import slim_tree
from tests.hosts.machines import ENVIRONMENT, ROOT, output
from tests.hosts.pip_install import copy_checkout
from tests.versions import state_version

IMAGES = (ROOT / "build" / "images").resolve()  # the store that all hosts read
BASE_IMAGE = "localhost/flip-test-base"
CURRENT_IMAGE = "flip:current"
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


@cache
def saved_image(name):
    """Return a file for ``docker load``, which is removed at exit."""
    archive = NamedTemporaryFile(prefix="flip-image-")  # noqa: SIM115
    atexit.register(archive.close)
    on_builder("podman", "save", "--quiet", f"--output={archive.name}", name)
    return archive
