"""A real node whose address has changed in the cluster, but not in its own file."""

import json
from pathlib import Path
from tempfile import TemporaryDirectory

from hamcrest import assert_that, empty, equal_to, has_item, starts_with
from twisted.trial.unittest import SynchronousTestCase

from flip.control import client
from tests.support.launcher import Process, node_command
from tests.support.ports import free_ports
from tests.support.waiting import wait_until

OLD, NEW = "127.0.0.1", "127.0.0.2"


class ChangedAddressTests(SynchronousTestCase):
    def setUp(self):
        self.directory = Path(self.enterContext(TemporaryDirectory()))
        self.file = self.directory / "flip.json"
        (self.port,) = free_ports(OLD, 1)

    def configuration(self, ip):
        system = {"type": "failover", "alive": "/bin/true", "down": "/bin/true", "data": ["job"]}
        return {
            "key": "the passphrase of this cluster",
            "state_dir": "state",
            "control": "control.sock",
            "servers": {"only": {"ip": ip, "port": self.port, "systems": ["jobs"]}},
            "cluster": {"system": {"jobs": system}},
        }

    def request(self, command, **arguments):
        return client.request(self.directory / "control.sock", command, timeout=60, **arguments)

    def troubles(self):
        codes = [trouble["code"] for trouble in self.request("status")["troubles"]]
        return [code for code in codes if code != "node-slow"]

    def start_and_change_address(self, *options):
        self.file.write_text(json.dumps(self.configuration(OLD)))
        node = Process([*node_command(self.file), *options], self.directory / "log")
        self.addCleanup(node.close)
        wait_until(lambda: "acquired" in node.log.read_text(), "the node serves")
        answer = self.request("apply", file=self.configuration(NEW))
        assert_that(answer["outcome"], equal_to("decided"))
        wait_until(lambda: self.request("status")["config"]["notes"], "the file is behind")

    def test_node_that_finds_its_id_by_address_warns_until_its_file_is_updated(self):
        self.start_and_change_address()
        assert_that(self.troubles(), has_item("server-address-outdated"))
        self.file.write_text(json.dumps(self.configuration(NEW)))
        wait_until(lambda: not self.troubles(), "the alarm has cleared")

    def test_save_warns_of_a_node_local_setting_with_the_former_address(self):
        self.start_and_change_address()
        http = {"http": {"listen": f"{OLD}:2280"}}
        self.file.write_text(json.dumps(self.configuration(OLD) | http))
        warnings = self.request("prepare-save")["warnings"]
        assert_that(warnings, has_item(starts_with(f"http.listen: {OLD} is")))

    def test_node_that_was_given_its_id_does_not_warn(self):
        self.start_and_change_address("--id", "only")
        assert_that(self.troubles(), empty())
