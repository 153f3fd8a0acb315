"""Connection draining beside real Docker and firewalld."""

import json
import time
from pathlib import Path

from hamcrest import assert_that, contains_string, equal_to

from flip.config.parsing.document import parse
from tests.labs.hosts import connections
from tests.labs.hosts.cluster import ENABLE, INSTALL, VIPS, ClusterCase
from tests.labs.hosts.docker import start_docker
from tests.labs.hosts.machines import output
from tests.labs.hosts.traffic import Connections
from tests.support.quiet import quiet_hosts
from tests.support.waiting import wait_until

VIP = VIPS[0]
FILE = "/etc/flip/flip.json"
OBSERVED = 6  # seconds after a move; a drain that overlooks its connections ends sooner
# The image has only links into /usr, which the container reads from the hosts' tree.
PUBLISH = f"""
tar -C "$TREE" -c bin lib $(ls "$TREE" | grep lib64) | docker import - empty
docker run -d --stop-signal KILL -p {connections.PORT}:{connections.PORT} -v "$TREE/usr:/usr:ro" \
    -v '{connections.__file__}:/server.py:ro' empty python3 /server.py serve
"""


def with_draining(text):
    """Return a file of ``flip init`` with one owner for all VIPs, and drains of ten minutes."""
    settings, _ = parse(text.encode())
    system = settings["cluster"]["system"]["ip"]
    system["type"] = "failover"
    system.setdefault("config", {})["connection_draining"] = 600_000
    return json.dumps(settings)


def assert_connections_survive(network, hosts, flip="flip", meanwhile="true"):
    """Move the VIP from the first host to the second and back, with connections from each phase.

    :param flip: the command that runs flip on a host.
    :param meanwhile: a command to run on both hosts after each move.
    """

    def holders(interface):
        show = ["address", "show", interface, "to", VIP]
        return [host for host in hosts if output("ip", "-n", host.namespace, *show)]

    first, second = hosts
    groups = [Connections(network, [], [VIP], 10)]
    for command, owner in (("drain", second), ("undrain", first)):
        first.run(f"{flip} {command}")
        wait_until(lambda owner=owner: holders("eth0") == [owner], f"{owner} has the VIP")
        for host in hosts:
            host.run(meanwhile)
        groups.append(Connections(network, [], [VIP], 10))
        time.sleep(OBSERVED)
    draining = holders("lo")
    assert_that([group.stop() for group in groups], equal_to([0, 0, 0]))
    assert_that(draining, equal_to([second]))
    wait_until(lambda: not holders("lo"), "draining ends with the last connection")


class CoexistenceTests(ClusterCase):
    def move_and_move_back(self, meanwhile="true"):
        self.everywhere(INSTALL)
        self.initialize()
        for host in self.hosts:
            host.write("/root/edited", with_draining(host.run(f"cat {FILE}")))
        self.everywhere(f"cp /root/edited {FILE}; {ENABLE}")
        self.wait_until_healthy()
        wait_until(lambda: self.holders(VIP) == self.hosts[:1], "the first host has the VIP")
        with quiet_hosts(self.hosts):
            assert_connections_survive(self.network, self.hosts, meanwhile=meanwhile)

    def publish_with_docker(self, host):
        """Run Docker in only the network namespace of a host, because nspawn cannot nest it."""
        environment = start_docker(self, host.namespace, host.disk / "docker")
        output("sh", "-ec", PUBLISH, env=environment | {"TREE": host.tree})
        enter = ["nsenter", f"--net=/run/netns/{host.namespace}"]
        assert_that(output(*enter, "iptables-save"), contains_string("DNAT"))

    def test_connections_to_a_published_port_of_docker_survive(self):
        self.boot(2)
        for host in self.hosts:
            self.publish_with_docker(host)
        self.move_and_move_back()

    def test_connections_survive_behind_firewalld_and_its_reload(self):
        self.boot(2, ["firewalld", "netbase"])
        for port in ("2200/udp", "2200/tcp", f"{connections.PORT}/tcp"):
            self.everywhere(f"firewall-cmd --permanent --add-port={port}")
        for host in self.hosts:
            host.write("/srv/connections.py", Path(connections.__file__).read_text())
        self.everywhere("firewall-cmd --reload; systemd-run python3 /srv/connections.py serve")
        self.move_and_move_back(meanwhile="firewall-cmd --reload")
