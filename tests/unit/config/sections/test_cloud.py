"""Tests for the setting `cloud`."""

from hamcrest import all_of, assert_that, contains_string, equal_to, has_item, starts_with

from flip.config.sections.cloud import MOST_VIPS
from flip.config.values import Cloud
from tests.unit.config.case import ConfigurationCase


class CloudSettingTests(ConfigurationCase):
    def setUp(self):
        super().setUp()
        self.system = self.systems["ip"] = {
            "type": "failover",
            "provider": "address",
            "config": {"interface": "lo"},
            "data": ["203.0.113.7"],
            "cloud": "hetzner",
        }

    def expect_refusal(self, words):
        refusal = all_of(starts_with("cluster.system.ip.cloud"), contains_string(words))
        assert_that(self.problems(), has_item(refusal))

    def test_name_is_short_for_an_object(self):
        assert_that(self.load().systems["ip"].cloud, equal_to(Cloud("hetzner", None, 35, 15)))

    def test_program(self):
        self.system["cloud"] = {"run": ["/bin/true", "-q"], "interval": 2000, "timeout": 3000}
        expected = Cloud(None, ("/bin/true", "-q"), 2, 3)
        assert_that(self.load().systems["ip"].cloud, equal_to(expected))

    def test_unknown_cloud(self):
        self.system["cloud"] = "azure"
        self.expect_refusal("aws, hetzner, openstack")

    def test_either_api_or_program(self):
        for written in ({}, {"api": "aws", "run": "/bin/true"}):
            self.system["cloud"] = written
            self.expect_refusal('either "api" or "run"')

    def test_only_failover(self):
        self.system["type"] = "shard"
        self.expect_refusal('"type": "failover"')

    def test_only_vips(self):
        del self.system["provider"]
        self.system |= {"alive": "/bin/true", "down": "/bin/true"}
        self.expect_refusal('"provider": "address"')

    def test_settings_that_need_a_lan(self):
        for setting in ({"connection_draining": 5000}, {"on_conflict": "wait"}):
            self.system["config"] = {"interface": "lo", **setting}
            self.expect_refusal(f"config.{next(iter(setting))}, because")

    def test_data_point_with_its_own_interface(self):
        self.system["data"] = [{"id": "203.0.113.7", "config": {"interface": "eth1"}}]
        self.expect_refusal('its own "interface"')

    def test_limit(self):
        self.system["data"] = [f"203.0.113.{n}" for n in range(1, MOST_VIPS + 1)]
        self.load()
        self.system["data"].append("203.0.113.250")
        self.expect_refusal(f"at most {MOST_VIPS} VIPs")
