"""The driver for OpenStack, through openstacksdk, against a real Neutron."""

import json

from hamcrest import assert_that, contains_string, equal_to, is_not

from tests.real.cloud.lab.gateway import json_response
from tests.real.cloud.lab.neutron import CREDENTIAL, TOKEN, NeutronApi
from tests.unit.cloud.worker.case import DriverCase
from tests.unit.cloud.worker.contract import UNMANAGED, TranslationContract


class NeutronTests(TranslationContract, DriverCase):
    api_class = NeutronApi
    read_calls = ("GET /v2.0/floatingips",)

    def add_unmanaged(self, private):
        self.api.add_floating_ip(UNMANAGED)
        self.api.move(UNMANAGED, private)

    def worker_with(self, **environ):
        return self.worker(environ=dict.fromkeys(self.network.environment()) | environ)

    def test_second_port_of_a_node_is_no_stranger(self):
        _, peer, other = self.network.hosts
        for host in (peer, other):
            port = self.api.ports[host.address]
            self.api.call("PUT", f"ports/{port}", {"port": {"device_id": "peer"}})
        self.gateway.move(self.vip, other.address)
        assert_that(self.strangers(peer.address), equal_to({}))
        assert_that(self.strangers(), equal_to({self.vip: "the server peer"}))

    def test_credentials_come_from_clouds_yaml_and_stay_out_of_errors(self):
        auth = {f"application_credential_{name}": value for name, value in CREDENTIAL.items()}
        auth["auth_url"] = self.network.environment()["OS_AUTH_URL"]
        cloud = {"auth_type": "v3applicationcredential", "auth": auth}
        file = self.directory / "clouds.yaml"
        text = json.dumps({"clouds": {"lab": cloud}})
        file.write_text(text.replace('"Lab', "*Lab").replace('7"', "7"))
        worker = self.worker_with(OS_CLOUD="lab", OS_CLIENT_CONFIG_FILE=str(file))
        reply = worker.call("read")
        self.assertTrue(reply.is_lasting)
        assert_that(reply.error, is_not(contains_string("7777")))
        file.write_text(text)
        worker.routed()
        echo = json_response(400, {"NeutronError": {"message": f"{CREDENTIAL['secret']} {TOKEN}"}})
        self.patch(self.api, "answer", lambda request: echo)
        assert_that(worker.call("read").error, contains_string("(hidden) (hidden)"))

    def test_absent_credentials_are_named(self):
        self.assert_fails(self.worker_with().call("read"), str(self.file), is_lasting=True)

    def test_wrong_credentials_are_a_lasting_error(self):
        worker = self.worker(environ={"OS_APPLICATION_CREDENTIAL_SECRET": "outdated"})
        self.assert_fails(worker.call("read"), "401", is_lasting=True)

    def test_ports_with_the_same_address_differ_by_mac_address(self):
        self.api.add_port(self.api.add_network()[0], self.host.address)
        worker = self.worker()
        self.assert_fails(worker.call("read"), "more than one port", is_lasting=True)
        port = {"port": {"mac_address": self.host.mac()}}
        self.api.call("PUT", f"ports/{self.api.ports[self.host.address]}", port)
        worker.do("assign", self.vip)

    def test_rehearsal_writes_nothing(self):
        path = f"floatingips/{self.api.floating_ips[self.vip]}"
        self.api.call("PUT", path, {"floatingip": {"description": "the shop"}})
        before = self.api.call("GET", path)
        self.worker().do("rehearse", self.vip)
        assert_that(self.api.call("GET", path), equal_to(before))
