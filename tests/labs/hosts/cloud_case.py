"""Hosts with /32 addresses behind the router of a cloud, on which an operator follows the guide."""

import re
import shutil
from concurrent.futures import ThreadPoolExecutor
from subprocess import PIPE

from hamcrest import assert_that, contains_string, empty

from tests.labs.hosts.machines import (
    ENVIRONMENT,
    GATEWAY,
    RELEASE,
    Network,
    build_tree_with_downloads,
    output,
)
from tests.labs.hosts.quick_start import QuickStartCase
from tests.real.cloud.lab.gateway import Gateway
from tests.real.cloud.lab.hetzner import HetznerApi
from tests.real.cloud.lab.network import entered
from tests.real.cloud.lab.router import Router
from tests.support import manual
from tests.support.waiting import wait_until
from tests.tooling.package import built_package

GUIDE = "guides/cloud.md"
GUIDES_VIP = "203.0.113.7"
GUIDES_NETWORK = "10.0.0."
CLIENT = "198.18.0.2"
# A public and a private address, and nothing but a route to the gateway.
INTERFACE = """\
[Match]
Name=eth0
[Network]
Address={public}/32
Address={private}/32
LinkLocalAddressing=no
IPv6AcceptRA=no
[Route]
Gateway={gateway}
GatewayOnLink=yes
PreferredSource={public}
"""
ROUTER = (
    "net.ipv4.ip_forward=1",
    "net.ipv4.icmp_echo_ignore_all=1",
    "net.ipv4.conf.all.send_redirects=0",
    "net.ipv4.conf.bridge0.send_redirects=0",
)


class Client:
    """A machine behind the router. `tests.labs.hosts.traffic` takes it for a `Network`."""

    def __init__(self, network):
        self.directory = network.directory
        self._network = network
        self._namespace = name = f"{network.name}-client"
        output("ip", "netns", "add", name)
        network.case.addCleanup(output, "ip", "netns", "delete", name)
        network.ip(f"link add client up type veth peer eth0 netns {name}")
        network.ip(f"address add 198.18.0.1 peer {CLIENT} dev client")
        commands = (
            f"link set eth0 up\naddress add {CLIENT} peer 198.18.0.1 dev eth0\n"
            "route add default via 198.18.0.1\n"
        )
        output("ip", "-n", name, "-batch", "-", input=commands)

    def spawn(self, *command, **options):
        return self._network.spawn(*command, **options | {"namespace": self._namespace})

    def page(self, address):
        """Return the web server's page; "" if there is no answer."""
        curl = ["curl", "-sf", "--max-time", "0.3", f"http://{address}/"]
        return self.spawn(*curl, stdout=PIPE, env=ENVIRONMENT).communicate()[0].strip()


class CloudCase(QuickStartCase):
    """The gateway ignores pings, and has no way out. Subclasses choose the cloud and the release.

    :ivar prefix: that of the hosts' private addresses.
    :ivar section: the guide's heading for the cloud.
    """

    release = RELEASE
    downloads = ("nginx", "python3-apt")
    api_class = HetznerApi
    section = "Hetzner Cloud"
    prefix = GUIDES_NETWORK
    vip = GUIDES_VIP

    def boot(self, count, *_):
        self.network = network = Network(self, stem="vm")
        shutil.copy(built_package(), network.shared / "flip-ha.deb")
        network.ip(f"address add {self.prefix}254/24 dev bridge0")
        in_router = ["ip", "netns", "exec", network.name]
        output(*in_router, "sysctl", *ROUTER)
        self.client = Client(network)
        self.hosts = network.boot(
            count, [build_tree_with_downloads(self.downloads, self.release)] * count
        )
        self.addCleanup(self.save_journals)
        for host in self.hosts:
            text = INTERFACE.format(
                public=host.address, private=self.private(host), gateway=GATEWAY
            )
            host.write("/etc/systemd/network/eth0.network", text)
        self.everywhere("ip address flush dev eth0; systemctl restart systemd-networkd")
        self.everywhere("cp /mnt/flip-ha.deb /root/flip-ha_1_amd64.deb")
        self.api = self.api_class([*map(self.private, self.hosts)], [self.vip])
        router = Router(in_router, translates=self.api.translates)
        with entered(f"/run/netns/{network.name}"):
            self.gateway = Gateway(self.api, (GATEWAY, 0), router)
        self.gateway.start()
        self.addCleanup(self.gateway.close)
        self.environment = self.api.environment(self.gateway.url)

    def private(self, host):
        return f"{self.prefix}{host.number}"

    def steps(self, heading):
        """Return the blocks of a section, with this cloud's name, addresses and credentials."""
        return [*map(self._adapted, manual.blocks(GUIDE, heading))]

    def _adapted(self, block):
        assert_that({*re.findall(r"(?m)^([A-Z_]+)=", block)} - self.environment.keys(), empty())
        block = re.sub(r"(?m)(^[A-Z_]+=.*\n)+", lambda _: lines_of(self.environment), block)
        block = block.replace("--cloud hetzner", f"--cloud {self.api.cloud}")
        return block.replace(GUIDES_NETWORK, self.prefix).replace(GUIDES_VIP, self.vip)

    def follow(self, heading, hosts=None):
        """Type a section on some hosts, by default on all."""
        script = "".join(self.steps(heading))
        with ThreadPoolExecutor() as pool:
            list(pool.map(lambda host: self.type(host, script), hosts or self.hosts))

    def init_and_start(self):
        """Return the two commands of the step that creates the cluster."""
        (block,) = self.steps("Create the cluster")
        init, _, start = block.rstrip().rpartition("\n")
        return init, start

    def create_cluster(self, init, start):
        """Type that step on all hosts, and return the output of each."""
        outputs = [self.type(self.hosts[0], f"{init}\n{start}")]
        line = self.invitation(outputs[0])
        outputs += [self.type(host, f"{line}\n{start}") for host in self.hosts[1:]]
        for printed in outputs:
            assert_that(re.findall(r"(?m)^(?:warning|note):.*", printed), empty())
        return outputs

    def name_pages(self, hosts=None):
        for host in hosts or self.hosts:
            host.run(f"echo {host} > /var/www/html/index.html")

    def wait_until_served_by(self, host):
        """The router does not translate replies back, so only a routed VIP serves the client."""

        def serves():
            is_routed = self.gateway.targets() == {self.vip: self.private(host)}
            return is_routed and (self.api.translates or self.client.page(self.vip) == host.name)

        return wait_until(serves, f"{host} serves the page", interval=0.05)

    def assert_refused(self, host, command, *reasons):
        result = host.attempt(command)
        assert result.returncode == 2, result.stdout
        for reason in reasons:
            assert_that(result.stdout, contains_string(reason))
        assert_that(host.run("find /etc/flip -name 'flip.*'"), empty())
        return result.stdout


def lines_of(variables):
    """Return the text of cloud.env."""
    return "".join(f"{name}={value}\n" for name, value in variables.items())
