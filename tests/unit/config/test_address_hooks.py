"""Which systems with `ip_up` and `ip_down` run through the address provider, and what stays."""

import os
import socket
from dataclasses import replace

from hamcrest import assert_that, contains_string, equal_to, none

from flip.cluster.consensus import provided_hooks
from flip.cluster.consensus.host import LocalHost
from flip.cluster.consensus.provided_hooks import reasons_to_keep_hooks
from flip.config.changes.effective import effective_settings
from flip.kernel import capabilities
from flip.process.programs.hooks import OWN
from flip.reconciler.outdated.summaries import summarize
from tests.unit.config.case import ConfigurationCase

ROLE = {"tcp": "127.0.0.1:5432", "role": True}
MISSING_RIGHTS = provided_hooks.missing_rights.__wrapped__  # without its cache


class AddressHooksCase(ConfigurationCase):
    def setUp(self):
        super().setUp()
        self.path = self.path.absolute().with_name("flip.json")
        self.system = self.systems["ip"]
        self.system["config"] = {"interface": "eth7"}
        self.patch(provided_hooks, "missing_rights", lambda: None)

    def running(self):
        """Return the configuration as a node runs it."""
        self.load()
        host = LocalHost(str(self.path))
        return host.configure(host.read(), "flip")

    def reason(self, path=os.defpath):
        return reasons_to_keep_hooks(self.load(), path)["ip"]


class ConversionTests(AddressHooksCase):
    def test_provider_acts_for_the_built_in_pair_with_the_default_lease(self):
        self.system["config"]["comment"] = "an unknown setting"
        system = self.running().systems["ip"]
        assert_that((system.provider, system.runs_programs), equal_to(("address", False)))
        assert_that(system.addressing.kernel_lease, equal_to(3))

    def test_digest_summary_and_settings_are_those_of_the_file(self):
        written = self.load()
        running = self.running()
        assert_that(running.digest, equal_to(written.digest))
        assert_that(summarize(running, "flip", {}), equal_to(summarize(written, "flip", {})))
        empty = replace(written, systems={})  # or the unchanged system would be omitted
        settings = [effective_settings(config, empty) for config in (running, written)]
        assert_that(settings[0]["cluster"], equal_to(settings[1]["cluster"]))

    def test_converted_vips_count_for_the_lease_of_all_systems(self):
        self.system["data"] = [f"2001:db8::{number + 1:x}" for number in range(500)]
        self.systems["web"] = {"provider": "address", "type": "shard", "data": ["192.168.0.9"]}
        for id in ("flip", "flip1"):
            self.servers[id]["systems"].append("web")
        leases = [system.addressing.kernel_lease for system in self.running().systems.values()]
        assert_that(leases, equal_to([9, 9]))

    def test_vip_of_a_primary_has_a_lease_only_if_it_is_released_on_isolation(self):
        self.system |= {"type": "failover", "check": ROLE}
        for on_isolation, lease in (("hold", 0), ("release", 3)):
            self.system["on_isolation"] = on_isolation
            assert_that(self.running().systems["ip"].addressing.kernel_lease, equal_to(lease))


class KeptHooksTests(AddressHooksCase):
    def assert_kept(self, words):
        assert_that(self.reason(), contains_string(words))
        assert_that(self.running().systems["ip"].provider, none())

    def test_settings_that_the_provider_would_treat_differently(self):
        point = {"id": "192.168.0.3", "config": {"prefix": 24}}
        original = dict(self.system)
        for settings, words in (
            ({"exclusive": True, "hook_timeout": 500}, "exclusive"),
            ({"verify": "true"}, '"verify"'),
            ({"config": {"interface": "eth7", "announce": True}}, '"announce"'),
            ({"data": ["192.168.0.2", point]}, '"prefix"'),
            ({"config": {"interface": "lo"}}, "interface is lo"),
            ({"config": {"interface": "lo0"}}, "interface is lo0"),
            ({"config": {}}, "no valid interface"),
            ({"config": {"interface": "a-long-alternative-name"}}, "no valid interface"),
            ({"data": ["192.168.0.2", "web"]}, "data points"),
            ({"data": ["192.168.0.2", "192.168.0.2/24"]}, "data points"),
            ({"down": "true"}, "not written as"),
            ({"alive": str(OWN / "ip_up")}, "not written as"),
        ):
            self.systems["ip"] = original | settings
            self.assert_kept(words)

    def test_override_of_any_server_counts(self):
        self.servers["flip1"]["config"] = {"announce": True}
        self.assert_kept('"announce"')

    def script(self, directory, name):
        directory.mkdir(exist_ok=True)
        path = directory / name
        path.write_text("#!/bin/sh\n")
        path.chmod(0o755)
        return path

    def test_own_script_of_either_name_in_any_place(self):
        hook_dir = self.path.with_name("hooks")
        on_path = self.path.with_name("bin")
        self.description["hook_dir"] = str(hook_dir)
        for directory in (self.path.parent, hook_dir, on_path):
            for name in ("ip_up", "ip_down"):
                script = self.script(directory, name)
                assert_that(self.reason(str(on_path)), contains_string(str(script)))
                script.unlink()
        assert_that(self.reason(str(on_path)), none())

    def test_alternative_name_of_an_interface(self):
        self.patch(socket, "if_nametoindex", lambda name: 7)
        self.patch(socket, "if_indextoname", lambda index: "enp0s7")
        self.assert_kept("alternative name of enp0s7")

    def test_missing_capability(self):
        self.patch(provided_hooks, "missing_rights", MISSING_RIGHTS)
        self.patch(capabilities, "missing", lambda: ("CAP_NET_RAW",))
        self.assert_kept("lacks CAP_NET_RAW")
