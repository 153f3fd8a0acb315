"""A base class for the commands that write a host's first file."""

import socket
from pathlib import Path
from shutil import rmtree
from tempfile import mkdtemp
from types import SimpleNamespace

from hamcrest import assert_that, contains_string, empty, equal_to, starts_with

from flip.addresses.diagnosis import witness_routes
from flip.cli.installation import address_warnings, init_settings, subnet_warnings
from flip.cluster.consensus.host import LocalHost
from flip.config import identity, paths
from flip.kernel import dhcp
from tests.support.patching import replaced
from tests.unit.cli.case import CommandCase
from tests.unit.kernel.fake import ETH0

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
        self.patch(init_settings, "interfaces_for", lambda ips: dict.fromkeys(ips, self.interfaces))
        self.patch(init_settings, "default_gateways", lambda version: self.gateways)
        self.patch(witness_routes, "host_route", lambda ip: None)
        self.table = SimpleNamespace(addresses={}, links={"eth0": ETH0})
        self.patch(subnet_warnings, "listed", lambda: self.table)
        self.patch(address_warnings, "listed", lambda: self.table)
        self.patch(init_settings, "marks", lambda: True)
        self.leased = set()  # the IPs that a DHCP client has added without a lifetime
        self.patch(dhcp, "is_leased", lambda number, ip: ip in self.leased)
        self.neighbours = {}  # MAC addresses, by the IP for which they answer
        self.patch(LocalHost, "responders", self.responders)
        self.enterContext(replaced(identity.is_local, lambda ip: ip == self.address))
        self.move_to("192.0.2.1")

    def responders(self, addresses):
        answered = (address for address in addresses if address.ip in self.neighbours)
        return {address: self.neighbours[address.ip] for address in answered}

    def move_to(self, address):
        """Continue on a fresh host."""
        self.address = address
        self.file = paths.SYSTEM_FILE = Path(self.mktemp(), "flip.json").absolute()
        self.key = self.file.with_name("flip.key")


class InitCommandCase(InitCase):
    """Runs ``flip init`` on that host."""

    def init(self, options):
        for stream in (self.out, self.err):
            stream.seek(0)
            stream.truncate()
        return self.type(f"init {options}")

    def files(self):
        return {path.name: path.read_text() for path in self.file.parent.glob("*")}

    def line(self):
        """Create a cluster, and return the options for its other hosts."""
        assert_that(self.init(THREE), equal_to(0), self.err.getvalue())
        (line,) = self.out.getvalue().splitlines()
        assert_that(line, starts_with("flip init "))
        return line.removeprefix("flip init ")

    def assert_refused(self, options, reason, status=2):
        before = self.files()
        assert_that(self.init(options), equal_to(status), options)
        assert_that(self.err.getvalue(), contains_string(reason))
        assert_that(self.files(), equal_to(before))
        assert_that(self.out.getvalue(), empty())
