"""The programs that keep the VIP on a host with a working service, all with default timers."""

from __future__ import annotations

import re
import shutil
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Protocol

from benchmarks.dead_service.lab import ALERT_PORT, VIP, Lab
from tests.labs.hosts import packages
from tests.labs.hosts.cluster import ENABLE, INSTALL
from tests.labs.hosts.machines import GATEWAY
from tests.real.end_to_end.releases import LAST_RELEASE, VERSIONS
from tests.support.waiting import wait_until
from tests.tooling.package import built_package

POLL = 0.5  # seconds; each poll starts an interpreter
TRACKED_FILE = "/run/service-is-dead"
TRACK_FILE = f"track_file service {{\n file {TRACKED_FILE}\n weight 0\n}}"
CURL = """\
vrrp_script service {
 script "/usr/bin/curl -sf -o /dev/null http://127.0.0.1/"
 interval 1
 timeout 1
 fall 3
 rise 2
}"""
KEEPALIVED = """\
global_defs {{
 script_user root
}}
{tracker}
vrrp_instance vip {{
 interface eth0
 virtual_router_id 51
 priority {priority}
 virtual_ipaddress {{
  {vip}/32
 }}
 {keyword} {{
  service
 }}
}}
"""


class Contender(Protocol):
    """A program that runs on both hosts of a lab once it is constructed.

    :ivar on_exit: a shell command that tells it that the service's processes have ended.
    """

    on_exit: str

    def recover(self) -> None:
        """Let the VIP return to the home host, now that the service runs there again."""


class Flip:
    """flip from a Debian package, in its sandbox, with the file that ``flip init`` writes.

    :param options: further ones of that command.
    """

    on_exit = ""

    def __init__(
        self, lab: Lab, package: Callable[[], Path] = built_package, options: str = ""
    ) -> None:
        self._lab = lab
        shutil.copy(package(), lab.network.shared / "flip-ha.deb")
        lab.everywhere(lambda host: host.run(INSTALL))
        first, second = lab.hosts
        nodes = " ".join(f"--node {host.name}={host.address}" for host in lab.hosts)
        alert = f"--alert http://{GATEWAY}:{ALERT_PORT}/"
        check = "--check http://127.0.0.1/"
        printed = first.run(f"flip init {nodes} --vip {VIP} {check} {alert} {options}")
        (invitation,) = re.findall(r"^\s*(flip init .*)$", printed, re.M)
        second.run(invitation)
        lab.everywhere(lambda host: host.run(ENABLE))

    def recover(self) -> None:
        """End the damping of a host that has failed repeatedly."""
        home = self._lab.home

        def has_returned() -> bool:
            if self._lab.server() == home.name:
                return True
            home.attempt("flip retry")
            return False

        wait_until(has_returned, f"the VIP has returned to {home}", interval=POLL)


class Keepalived:
    """keepalived with a `tracker` for the service.

    `TRACK_FILE` stands for `vrrp_track_process`, which does not work in a network namespace. The
    file is written as the service ends, so the result is the least that the real tracker needs.
    """

    on_exit = f"echo 1 > {TRACKED_FILE}"

    def __init__(self, lab: Lab, tracker: str, priorities: tuple[int, int] = (150, 100)) -> None:
        self._lab = lab
        keyword = "track_file" if tracker == TRACK_FILE else "track_script"
        for host, priority in zip(lab.hosts, priorities, strict=True):
            text = KEEPALIVED.format(tracker=tracker, priority=priority, vip=VIP, keyword=keyword)
            host.write("/etc/keepalived/keepalived.conf", text)
            host.run(f"echo 0 > {TRACKED_FILE}; systemctl restart keepalived")

    def recover(self) -> None:
        self._lab.home.run(f"echo 0 > {TRACKED_FILE}")
        self._lab.wait_until_home()


FLIP = "flip"
DRAINING = "flip with draining"
RELEASED = f"flip {VERSIONS[LAST_RELEASE]}"
FLOOR = "keepalived, track_file"
CONTENDERS: dict[str, Callable[[Lab], Contender]] = {
    FLIP: Flip,
    DRAINING: partial(Flip, options="--connection-draining"),
    RELEASED: partial(Flip, package=partial(packages.earlier, LAST_RELEASE)),
    FLOOR: partial(Keepalived, tracker=TRACK_FILE),
    f"{FLOOR}, 254 and 253": partial(Keepalived, tracker=TRACK_FILE, priorities=(254, 253)),
    "keepalived, curl": partial(Keepalived, tracker=CURL),
}
