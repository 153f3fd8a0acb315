"""A cluster of one host, which serves a VIP with guarded mounts."""

import json
import shlex

from flip.base.unit_names import escape
from tests.labs.hosts.cluster import ENABLE, INSTALL, VIPS, ClusterCase
from tests.labs.hosts.machines import RELEASE, build_base
from tests.support.waiting import wait_until

UNITS = "/etc/systemd/system"


class SingleHostCase(ClusterCase):
    """Subclasses may choose a different release of Debian."""

    release = RELEASE

    def setUp(self):
        self.boot(1, trees=[build_base(self.release)])
        (self.host,) = self.hosts
        self.host.run(INSTALL)

    def define(self, name, text):
        """Install a unit, and return its name."""
        self.host.write(shlex.quote(f"{UNITS}/{name}"), text)
        return name

    def define_mount(self, path, settings):
        """Install the unit for a mount point, and return its name."""
        where = path.replace("%", "%%")
        return self.define(f"{escape(path[1:])}.mount", f"[Mount]\nWhere={where}\n{settings}\n")

    def configure(self, *units):
        """Write a file whose system has these units."""
        system = {"type": "failover", "exclusive": True, "units": units, "data": VIPS[:1]}
        configuration = {
            "key": self.host.run("flip keygen"),
            "servers": {self.host.name: {"ip": self.host.address, "systems": ["service"]}},
            "cluster": {"system": {"service": {"provider": "address", **system}}},
        }
        self.host.write("/root/flip.json", json.dumps(configuration))
        self.host.run("install -m 640 -g flip /root/flip.json /etc/flip; systemctl daemon-reload")

    def serve(self, *units):
        """Start flip with a system that has these units."""
        self.configure(*units)
        self.host.run(f"flip allow; flip allow --guard-mounts; {ENABLE}")
        self.wait_until_served()

    def wait_until_served(self):
        wait_until(lambda: self.holders(VIPS[0]), "the units have started, and the VIP is up")

    def disable(self):
        self.host.run("flip disable service --yes")

    def enable(self):
        self.host.run("flip enable service --yes")
        self.wait_until_served()

    def succeeds(self, *words):
        return self.host.attempt(shlex.join(words)).returncode == 0

    def is_active(self, unit):
        return self.succeeds("systemctl", "is-active", "--", unit)
