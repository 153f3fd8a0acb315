"""A base class for the commands that write a host's first file."""

import socket
from pathlib import Path
from shutil import rmtree
from tempfile import mkdtemp
from types import SimpleNamespace

from flip.addresses.diagnosis import witness_routes
from flip.cli.installation import init_settings, subnet_warnings
from flip.config import identity, paths
from tests.cli.case import CommandCase
from tests.kernel.fake import ETH0
from tests.patching import replaced

PAIR = "--node web1=192.0.2.1 --node web2=192.0.2.2 --vip 192.0.2.10"
THREE = f"{PAIR} --node web3=192.0.2.3"


class InitCase(CommandCase):
    """A host with a scripted network."""

    def setUp(self):
        super().setUp()
        self.state = Path(mkdtemp())
        self.addCleanup(rmtree, self.state)
        self.patch(paths.Paths, "_state_dir", lambda _: self.state)
        self.interfaces, self.gateways = ["eth0"], ["192.0.2.254"]
        self.patch(socket, "gethostname", lambda: "host")
        self.patch(socket, "if_nameindex", lambda: [*enumerate(self.interfaces)])
        self.patch(init_settings, "interfaces_for", lambda ip: self.interfaces)
        self.patch(init_settings, "default_gateways", lambda version: self.gateways)
        self.patch(witness_routes, "host_route", lambda ip: None)
        self.table = SimpleNamespace(addresses={}, links={"eth0": ETH0})
        self.patch(subnet_warnings, "listed", lambda: self.table)
        self.enterContext(replaced(identity.is_local, lambda ip: ip == self.address))
        self.move_to("192.0.2.1")

    def move_to(self, address):
        """Continue on a fresh host."""
        self.address = address
        self.file = paths.SYSTEM_FILE = Path(self.mktemp(), "flip.json").absolute()
        self.key = self.file.with_name("flip.key")
