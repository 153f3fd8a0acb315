"""What flip says and checks differently in its own container image.

Only the image's `VARIABLE` marks such a container. The marks of runtimes would not do: a host
under systemd-nspawn or LXC has them too, and needs the advice for systemd.
"""

from __future__ import annotations

import enum
import os
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from pathlib import Path  # slow to import for hooks and the lease watchdog

VARIABLE = "FLIP_CONTAINER"
MOUNTS = "/proc/self/mounts"
SECRETS = "/run/secrets"  # where Docker and Podman mount them
NO_SYSTEMD = "flip's container cannot control the host's services"
USE_PACKAGE = "install flip's package on the host instead"
OWN_FILES = "omit --user, and on the host, make root the owner of the volume and its files"

# The command of docs/guides/containers.md.
START_ADVICE = """\
Start the node with 'docker compose up -d' (on Debian 12: 'docker-compose up -d'),
or as follows, with your image and volumes:
  docker run -d --name flip --restart always --network host \\
    --log-driver json-file --log-opt max-size=10m --log-opt max-file=3 \\
    --read-only --tmpfs /run --tmpfs /tmp \\
    --cap-drop ALL --cap-add NET_ADMIN --cap-add NET_RAW \\
    -v flip-config:/etc/flip -v flip-state:/var/lib/flip flip
An arbiter needs no --cap-add. Podman takes the same options."""


def in_container() -> bool:
    """Return whether this process runs in flip's image."""
    return os.environ.get(VARIABLE) == "1"


class Remedy(enum.Enum):
    """A part of a message, as a pair of texts: for a host, and for the container.

    `str` returns the text that applies. One that is empty for a host brings its own punctuation.
    """

    # The service
    ENABLE = (
        "systemctl enable --now flip, or twistd -n flip -c FILE",
        "docker compose up -d or docker-compose up -d, on the host",
    )
    START = "'systemctl start flip'", "'docker start flip' on the host"
    STOP = "'systemctl stop flip'", "'docker stop flip' on the host"
    RESTART = "'systemctl restart flip'", "'docker restart flip'"
    HERE = "on this host", "in this container"
    SEE_SERVICE = (
        "Run 'systemctl status flip' for details.",
        "Run commands in the node's own container, with 'docker exec flip flip ...'. If that has"
        " stopped, see 'docker logs flip'.",
    )

    INVITED = "", " in a container like this one, after the image's name"
    PASS_INPUT = "", "; a container gets input only with 'docker run -i'"
    NO_EDITOR = "No editor was found; install one, or set EDITOR", "flip's image has no editor"
    APPLY_INPUT = "'flip apply - --yes'", "'docker exec -i flip flip apply - --yes'"

    # Privileges and limits
    CAPABILITIES = (
        "run flip as root, or give its systemd unit AmbientCapabilities=CAP_NET_ADMIN CAP_NET_RAW",
        "start the container with --cap-add NET_ADMIN --cap-add NET_RAW (Compose: cap_add), and"
        " without --user",
    )
    PING = "systemd: AmbientCapabilities=CAP_NET_RAW", "start the container with --cap-add NET_RAW"
    REALTIME = "systemd: LimitRTPRIO=", "start the container with --ulimit rtprio="
    OPEN_FILES = (
        "raise LimitNOFILE= in systemd, or ulimit -n",
        "raise the container's --ulimit nofile",
    )
    PROCESS_LIMIT = "TasksMax=", "--pids-limit"
    NODE_USER = "as the node's user, or with sudo", "without --user"
    SEE_NODE = "try sudo", "run this command without --user"
    SCRIPT_USERS = (
        "To let flip's service do that, run 'flip allow --script-users' as root, and then"
        " 'systemctl restart flip'",
        f'Remove "user", or {USE_PACKAGE}',
    )
    SYSTEMD = (
        'Check systemd and D-Bus; without them, replace "units" with hooks',
        f'Remove "units", or {USE_PACKAGE}',
    )
    WATCHDOG = (
        ", or the service's sandbox hides it; run 'flip allow' and restart the service. If the host"
        " lacks it, load a watchdog driver at every boot, for example with a unit that runs"
        " 'modprobe softdog', or set watchdog_device",
        f" in this container; {USE_PACKAGE}",
    )

    # Files. Without CAP_DAC_OVERRIDE, the container's root cannot use those of other users.
    NO_FILE = (
        "specify the configuration file with -c FILE",
        "a container sees only its volumes. Mount the configuration's at /etc/flip; for a new node,"
        " first run the image with it and 'flip init' or 'flip join'. Pass other files of the host"
        " as input, as in 'docker exec -i flip flip diff - < FILE'",
    )
    DIRECTORY_FOR_FILE = (
        "specify the configuration file in it",
        "Docker creates one if a mounted file is missing on the host. Remove it, and mount the"
        " configuration's volume at /etc/flip",
    )
    READ_FILE = "use sudo, or give this user access", OWN_FILES
    READ_KEY = "", "; it must be on a mounted volume, and belong to root"
    WRITE_FILE = "use sudo", "mount a writable volume that belongs to root there"
    WRITE_STATE = (
        "make the directory and its files writable for this user (chown)",
        "mount a writable volume that belongs to root at /var/lib/flip",
    )
    STATE_DISK = (
        "Check the disk of the state directory",
        "Check that /var/lib/flip is a writable volume with free space, and belongs to root",
    )
    LOCK_HOLDER = "", ", in this or a different container,"
    STATE_MOUNT = "", "; mount a writable volume that belongs to root at /var/lib/flip"
    CONTROL_MOUNT = "", "; start the container with --tmpfs /run"
    CONTROL = (
        'Set "control" in the configuration to a path of at most 100 bytes in a directory that'
        " this user can write to",
        'Start the container with --tmpfs /run (Compose: tmpfs), and leave "control" unset',
    )

    # The network
    HOST_NETWORK = (
        "",
        ". A container sees the host's addresses only with --network host (Compose: network_mode)",
    )
    BIND = (
        "Behind NAT or in a container, set bind",
        "Start the container with --network host (Compose: network_mode); behind NAT, set bind",
    )

    def __str__(self) -> str:
        for_host, for_container = self.value
        return str(for_container if in_container() else for_host)


def lacks_volume(path: Path) -> bool:
    """Return whether a path, which need not exist, is on the container's own file system."""
    if not in_container():
        return False
    real = path / os.path.realpath(path)  # `Path.resolve` would raise for a loop of links
    below_root = (real, *real.parents)[:-1]
    return _mounts().keys().isdisjoint(map(str, below_root))


def is_secret_mount(real: Path) -> bool:
    """Return whether a path without links is a secret that only this container sees.

    Engines make those readable for all its users. Kubernetes mounts a read-only tmpfs anywhere.
    """
    if not in_container():
        return False
    mounts = _mounts()
    point = next((path for path in (real, *real.parents) if str(path) in mounts), None)
    if point is None:
        return False
    kind, options = mounts[str(point)]
    return point.is_relative_to(SECRETS) or (kind == "tmpfs" and "ro" in options.split(","))


def _mounts() -> dict[str, tuple[str, str]]:
    """Return the type and options by mount point; `os.path.ismount` misses some bind mounts."""
    with open(MOUNTS, errors="replace") as lines:
        return {
            point.replace(r"\040", " "): (kind, options)
            for _, point, kind, options, *_ in map(str.split, lines)
        }
