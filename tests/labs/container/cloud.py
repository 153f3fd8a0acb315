"""The image in a cloud, as docs/guides/cloud.md sets it up."""

from hamcrest import assert_that, contains_string

from tests.labs.container.guide import START, ContainerCase
from tests.labs.hosts.cloud_case import GUIDE, GUIDES_VIP, lines_of
from tests.labs.hosts.machines import GATEWAY
from tests.real.cloud.lab.gateway import Gateway
from tests.real.cloud.lab.hetzner import HetznerApi
from tests.real.cloud.lab.network import entered
from tests.support import manual
from tests.support.waiting import wait_until

INIT = (
    "docker run --rm --network host -v flip-config:/etc/flip -v flip-state:/var/lib/flip flip"
    f" flip init --node web1=192.0.2.1 --vip {GUIDES_VIP} --cloud hetzner"
)


class CloudImageTests(ContainerCase):
    def test_node_assigns_its_vip_with_the_sdk_of_the_image(self):
        with entered(f"/run/netns/{self.lan.name}"):
            gateway = Gateway(HetznerApi(["192.0.2.1"], [GUIDES_VIP]), (GATEWAY, 0))
        gateway.start()
        self.addCleanup(gateway.close)
        (store,) = manual.blocks(GUIDE, "Containers")
        credentials = lines_of(HetznerApi.environment(gateway.url))
        self.web1.run(store.replace("HCLOUD_TOKEN=your-token\n", credentials))
        assert_that(self.web1.run(INIT), contains_string("the cloud's API works"))
        self.web1.run(START)
        wait_until(lambda: gateway.targets() == {GUIDES_VIP: "192.0.2.1"}, "the VIP is assigned")
