"""Tests that the import keeps what keepalived does where the file says something else."""

from dataclasses import replace
from pathlib import Path

from hamcrest import assert_that, contains_string, equal_to, has_entries, has_key, not_

from flip.importer.keepalived import corrections
from flip.importer.model import ImportOptions
from tests.importer.test_keepalived import NODES, PAIR, SCRIPT, ConversionCase, halves, instance

ON_NODE = replace(PAIR, here="a")


class CorrectionTests(ConversionCase):
    def test_a_link_is_unwatched_only_if_nothing_tracks_it(self):
        untracked = "192.0.2.10;10.0.0.1 dev eth1 no_track"
        for lines, vips, links in (
            ("", untracked, ["eth1"]),
            ("track_interface { eth1 }", untracked, None),
            ("", "192.0.2.10 no_track", None),
            ("dont_track_primary;track_interface { eth0 }", "192.0.2.10", ["eth0"]),
        ):
            config = self.system(instance(lines, vips=vips))["config"]
            assert_that(config.get("unwatched_links"), equal_to(links), lines)

    def test_a_script_without_its_account_is_left_out_on_a_node(self):
        top = f"global_defs {{;enable_script_security;script_user no-such-user;}};{SCRIPT}"
        file = top + instance("track_script { chk };notify /bin/true")
        settings = self.system(file, options=ON_NODE)
        assert_that({"check", "keepalived_notify"} & {*settings}, equal_to(set()))
        assert_that(self.system(file), has_key("check"))
        self.assert_reported("Confirm that the scripts run")

    def test_script_security_requires_the_default_account(self):
        self.patch(corrections, "DEFAULT_ACCOUNT", "no-such-user")
        file = instance("notify /bin/true")
        assert_that(self.system(file, options=ON_NODE), has_key("keepalived_notify"))
        file = "global_defs {;enable_script_security;};" + file
        assert_that(self.system(file, options=ON_NODE), not_(has_key("keepalived_notify")))

    def test_script_security_disables_a_root_script_that_others_can_modify(self):
        script = Path(self.mktemp()).absolute()
        script.touch()
        script.chmod(0o777)
        file = "global_defs {;enable_script_security;};" + instance(f"notify {script} root")
        assert_that(self.system(file, options=ON_NODE), not_(has_key("keepalived_notify")))

    def test_values_are_corrected_as_in_keepalived(self):
        vips = "192.0.2.10/255.255.255.0;2001:db8::1"
        settings = self.system(instance("advert_int 1.6", vips=vips))
        assert_that(settings["data"], equal_to(["192.0.2.10"]))
        assert_that(self.result.settings, has_entries(gossip_interval=2000))

    def test_the_initial_state_decides_whether_nopreempt_counts(self):
        for lines, failback in (
            ("state BACKUP", None),
            ("authentication {;auth_type AH;auth_pass x;}", "manual"),
        ):
            settings = self.system(*halves(a=f"priority 110;state MASTER;nopreempt;{lines}"))
            assert_that(settings.get("failback"), equal_to(failback))

    def test_a_group_with_an_owner_treats_a_weighted_failure_as_a_fault(self):
        top = f"{SCRIPT}vrrp_sync_group G {{;group {{ V }};track_script {{ chk weight -5 }};}};"
        assert_that(self.system(top + instance("priority 255")), has_entries(all_unfit="release"))

    def test_the_weight_of_a_group_replaces_that_of_its_instance(self):
        top = "vrrp_sync_group G {;group { V };track_interface { eth1 weight -30 };};"
        settings = self.system(*halves("track_interface { eth1 weight -20 }", top=top))
        assert_that([check["penalty"] for check in settings["check"]], equal_to([30]))

    def test_instances_that_ignore_each_other_are_reported(self):
        self.convert(*halves(a="advert_int 2"))
        self.assert_reported("both nodes are master")

    def test_an_instance_that_never_leaves_fault_is_refused(self):
        assert_that(self.refusal(instance("unicast_fault_no_peer")), contains_string("in FAULT"))

    def test_the_interface_of_a_rule_is_tracked(self):
        (check,) = self.system(instance("virtual_rules { iif eth1 table 2 }"))["check"]
        assert_that(check, has_entries(link="eth1"))

    def test_an_address_of_the_other_ip_version_has_no_virtual_mac(self):
        settings = self.system(instance("use_vmac;virtual_ipaddress_excluded { 2001:db8::1 }"))
        assert_that(settings["config"], not_(has_key("virtual_mac")))
        assert_that(settings["data"][1], equal_to("2001:db8::1"))

    def test_quorum_max_0_requires_that_no_process_runs(self):
        top = "vrrp_track_process p {;process x;quorum_max 0;};"
        (check,) = self.system(top + instance("track_process { p }"))["check"]
        assert_that(check["run"][2], equal_to('"$@"; test $? = 1'))


class HostTests(ConversionCase):
    def test_one_included_file_cannot_stand_for_two_hosts(self):
        local = Path(self.mktemp()).absolute()
        local.write_text("priority 150\n")
        file = instance(f"include {local}")
        assert_that(self.refusal(file, file), contains_string("each host has its own"))

    def test_every_host_that_no_line_names_gets_the_negated_lines(self):
        peers = "unicast_peer {;192.0.2.1;192.0.2.2;192.0.2.3;};@a unicast_src_ip 192.0.2.1"
        for lines, nodes in (("", NODES | {"c": "192.0.2.3"}), (peers, NODES)):
            self.system(instance(f"@^a interface ens3;{lines}"), options=ImportOptions(nodes))
            found = sorted(own["interface"] for own in self.only.overrides.values())
            assert_that(found, equal_to(["ens3", "ens3", "eth0"]))

    def test_a_link_local_address_can_be_on_two_links_but_not_in_one_group(self):
        file = instance(vips="fe80::1") + instance(name="W", vips="fe80::1", interface="eth1")
        assert_that([*self.convert(file, file).systems], equal_to(["V", "W"]))
        grouped = "vrrp_sync_group G {;group { V W };};" + file
        assert_that(self.refusal(grouped), contains_string("only one link"))

    def test_peers_count_towards_the_node_limit(self):
        file = instance("unicast_peer {;~SEQ(I, 1, 20) 10.0.0.${I};}")
        assert_that(self.refusal(file), contains_string("limited to 16"))
