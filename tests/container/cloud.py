"""The image with a cloud's SDK, as docs/guides/cloud.md builds it."""

from hamcrest import assert_that, contains_string, equal_to

from tests import manual
from tests.cloud.lab.gateway import Gateway
from tests.cloud.lab.hetzner import HetznerApi
from tests.cloud.lab.network import entered
from tests.container.engines import BUILD_LIMIT
from tests.container.guide import START, ContainerCase
from tests.container.mirror import mirror
from tests.hosts.cloud_case import GUIDE, GUIDES_VIP, lines_of
from tests.hosts.machines import GATEWAY
from tests.waiting import wait_until

INIT = (
    "docker run --rm --network host -v flip-config:/etc/flip -v flip-state:/var/lib/flip flip"
    f" flip init --node web1=192.0.2.1 --vip {GUIDES_VIP} --cloud hetzner"
)


class CloudImageTests(ContainerCase):
    def test_node_assigns_its_vip_once_the_image_has_the_sdk(self):
        with entered(f"/run/netns/{self.lan.name}"):
            gateway = Gateway(HetznerApi(["192.0.2.1"], [GUIDES_VIP]), (GATEWAY, 0))
        gateway.start()
        self.addCleanup(gateway.close)
        (block,) = manual.blocks(GUIDE, "Containers")
        build, _, store = block.partition("\n")
        credentials = lines_of(HetznerApi.environment(gateway.url))
        self.web1.run(store.replace("HCLOUD_TOKEN=your-token\n", credentials))
        refused = self.web1.attempt(INIT)
        assert_that(refused.returncode, equal_to(2), refused.stdout)
        assert_that(refused.stdout, contains_string(build))

        with mirror(self.lan, ["hcloud"]):
            self.web1.run(build, timeout=BUILD_LIMIT)
        assert_that(self.web1.run(INIT), contains_string("the cloud's API works"))
        self.web1.run(START)
        wait_until(lambda: gateway.targets() == {GUIDES_VIP: "192.0.2.1"}, "the VIP is assigned")
