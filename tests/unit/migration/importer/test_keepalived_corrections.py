"""Tests that the import keeps what keepalived does where the file says something else."""

import grp
from dataclasses import replace
from pathlib import Path

from hamcrest import assert_that, contains_string, equal_to, has_entries, has_key, not_

from flip.migration.importer.keepalived import corrections
from flip.migration.importer.model import ImportOptions
from tests.unit.migration.importer.case import NODES, PAIR, SCRIPT, ConversionCase, halves, instance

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
        for account in ("root", f"nobody {grp.getgrgid(0).gr_name}"):
            file = "global_defs {;enable_script_security;};" + instance(
                f"notify {script} {account}"
            )
            assert_that(self.system(file, options=ON_NODE), not_(has_key("keepalived_notify")))

    def test_only_a_process_quorum_above_the_default_is_unsupported(self):
        for quorum in (1, 2):
            top = f"vrrp_track_process p {{;process nginx;quorum {quorum};}};"
            self.convert(top + instance("track_process { p }"))
            assert_that("any number of processes" in self.report, equal_to(quorum > 1))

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

    def test_priority_255_keeps_its_preempt_delay_only_with_state_backup(self):
        for lines, failback in (
            ("state BACKUP", {"after": 9000}),
            ("state BACKUP;nopreempt", {"after": 9000}),
            ("state BACKUP;strict_mode", None),
            ("state MASTER", None),
            ("", None),
        ):
            settings = self.system(*halves(a=f"priority 255;preempt_delay 9;{lines}"))
            assert_that(settings.get("failback"), equal_to(failback), lines)

    def test_an_unusable_virtual_mac_gives_way_to_the_standard_one(self):
        for word in ("01:00:00:00:00:07", "00:00:5e:00:01:07", "02:00:07"):
            config = self.system(instance(f"use_vmac {word}"))["config"]
            assert_that(config, has_entries(virtual_mac="00:00:5e:00:01:01"))
            self.assert_reported("keepalived ignores a MAC address")

    def test_every_kind_of_macvlan_is_reported_as_renamed(self):
        for lines, option in (("use_vmac_addr", ""), ("", "use_vmac")):
            self.system(instance(lines, vips=f"192.0.2.10;10.0.0.1 dev eth1 {option}"))
            self.assert_reported("names its macvlan differently")

    def test_version_2_counts_for_ipv6_only_above_the_first_address(self):
        below = instance("version 2;advert_int 1.6", vips="fd00::1")
        for file, interval in ((below, 1600), (below.replace("{;", "{;version 2;", 1), 2000)):
            self.system(file)
            assert_that(self.result.settings, has_entries(gossip_interval=interval))

    def test_an_unknown_version_gives_way_to_the_default(self):
        self.convert("global_defs {;vrrp_version 3;};" + instance("version 4;advert_int 1.6"))
        assert_that(self.result.settings, has_entries(gossip_interval=1600))
        self.assert_reported("Unsupported: version 4")

    def test_a_peer_of_the_other_ip_version_is_no_node(self):
        self.system(instance("unicast_src_ip 192.0.2.1;unicast_peer {;192.0.2.2;fd00::3;}"))
        assert_that(self.result.nodes, equal_to(NODES))
        self.assert_reported("Unsupported: fd00::3")

    def test_nodes_that_advertise_to_different_groups_are_reported(self):
        group = "global_defs {;vrrp_mcast_group4 224.0.0.19;};"
        for one, other, apart in (
            (group + instance(), instance(), True),
            (group + instance(), instance("mcast_dst_ip 224.0.0.19"), False),
            (instance("unicast_peer { 192.0.2.2 }"), instance(), True),
            (instance("authentication {;auth_type pass;auth_pass x;}"), instance(), False),
        ):
            self.convert(one, other)
            assert_that("both nodes are master" in self.report, equal_to(apart), one)

    def test_passwords_that_differ_in_their_first_8_bytes_are_reported(self):
        def file(password, lines=""):
            return instance(f"{lines};authentication {{;auth_type PASS;auth_pass {password};}}")

        for one, other, apart in (
            (file("QZ"), file("WY"), True),
            (file("1234567QZ"), file("1234567WY"), True),
            (file("12345678QZ"), file("12345678WY"), False),
            (file('"QZ" # one'), "$P=QZ;" + file("$P"), False),
            (file("QZ", "version 3"), file("WY", "version 3"), False),
            (file("QZ", "strict_mode"), file("WY", "strict_mode"), False),
        ):
            self.convert(one, other)
            assert_that("both nodes are master" in self.report, equal_to(apart), one)
            assert_that("QZ" in self.report or "WY" in self.report, equal_to(False))

    def test_prefix_length_of_a_node_address_is_ignored(self):
        self.system(instance("unicast_src_ip 192.0.2.1/24;unicast_peer { 192.0.2.2/32 }"))
        assert_that(self.result.nodes, equal_to(NODES))

    def test_a_router_id_that_keeps_keepalived_from_starting_is_reported(self):
        for lines, clash in (("", True), ("mcast_dst_ip 224.0.0.19", False)):
            self.convert(instance() + instance(lines, name="W", vips="192.0.2.11"))
            assert_that("keepalived does not start" in self.report, equal_to(clash))

    def test_what_keepalived_would_skip_is_refused(self):
        for file, cause in (
            (instance(name="V 2"), "expected vrrp_instance NAME"),
            ("vrrp_sync_group G {;group { V };group { V };};" + instance(), "second group block"),
            (instance("strict_mode 0"), "expected on or off"),
            (instance("down_timer_adverts 0"), "from 1 to 100"),
        ):
            assert_that(self.refusal(file), contains_string(cause))

    def test_a_script_without_its_group_is_left_out_on_a_node(self):
        settings = self.system(instance("notify /bin/true root no-such-group"), options=ON_NODE)
        assert_that(settings, not_(has_key("keepalived_notify")))


class StrictModeTests(ConversionCase):
    TOP = "global_defs {;vrrp_strict;};"

    def test_it_resets_the_delay_the_timer_and_the_mac_unless_an_instance_opts_out(self):
        lines = "preempt_delay 9;down_timer_adverts 8;use_vmac 02:00:00:00:00:07"
        for own, *expected in (
            ("", None, None, "00:00:5e:00:01:01"),
            ("strict_mode off", {"after": 9000}, 4000, "02:00:00:00:00:07"),
        ):
            settings = self.system(*halves(f"{lines};{own}", top=self.TOP))
            timeout = self.result.settings.get("ping_timeout")
            found = [settings.get("failback"), timeout, settings["config"]["virtual_mac"]]
            assert_that(found, equal_to(expected))

    def test_it_resets_state_master_so_that_nopreempt_counts(self):
        settings = self.system(*halves("state MASTER;nopreempt", top=self.TOP))
        assert_that(settings, has_entries(failback="manual"))

    def test_it_makes_an_owner_start_as_master(self):
        self.convert(self.TOP + instance("priority 255;state BACKUP;preempt_delay 9"))
        self.assert_reported("Unsupported: preempt_delay 9")

    def test_it_forces_version_3_on_ipv6(self):
        file = instance("advert_int 1.6", vips="fe80::1").replace("{;", "{;version 2;", 1)
        self.convert(self.TOP + file)
        assert_that(self.result.settings, has_entries(gossip_interval=1600))

    def test_it_disables_authentication(self):
        self.convert(*halves(a="authentication {;auth_type PASS;auth_pass x;}", top=self.TOP))
        assert_that(self.report, not_(contains_string("both nodes are master")))

    def test_it_drops_packets_except_for_an_owner_or_with_accept_in_version_3(self):
        for lines, drops in (
            ("", True),
            ("accept", True),
            ("accept;version 3", False),
            ("priority 255", False),
        ):
            self.convert(self.TOP + instance(lines))
            assert_that("Packets to the VIPs" in self.report, equal_to(drops), lines)


class GlobalDefsTests(ConversionCase):
    def test_a_default_below_its_instance_applies_and_the_effect_of_a_reload_is_reported(self):
        defaults = "global_defs {;vrrp_garp_master_refresh 7;};"
        for file, late in (
            (instance() + defaults, True),
            (SCRIPT + defaults + instance(), False),
            (SCRIPT + defaults.replace("{;", "{;script_user root;") + instance(), True),
        ):
            assert_that(self.system(file)["config"], has_entries(announce={"repeat": 7000}))
            assert_that("not after a reload" in self.report, equal_to(late), file)

    def test_directives_with_a_noticeable_effect_are_differences(self):
        for line, topic in (
            ("vrrp_min_garp true", "Pace of announcements (a.conf:2)"),
            ("vrrp_no_swap", "Scheduling (a.conf:2)"),
            ("umask 027", "Umask (a.conf:2)"),
            ("linkbeat_use_polling", "Polling of links (a.conf:2)"),
            ("reload_time_file /run/x", "Unsupported: reload_time_file"),
        ):
            self.convert(f"global_defs {{;{line};}};{instance()}")
            self.assert_reported(topic)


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


class MisreadingTests(ConversionCase):
    """Text that keepalived does not read as it looks."""

    def test_block_that_keepalived_misreads_is_refused(self):
        for text, effect in (
            (instance(f"{SCRIPT}priority 150"), "lets its } end the surrounding block"),
            (instance("track_scripts {;chk;};nopreempt"), "lets its } end"),
            (f"global_defs {{;mail {{;x;}};vrrp_strict;}};{instance()}", "lets its } end"),
            (f"global_defs {{;{SCRIPT}{SCRIPT}}};{instance()}", "lets its } end"),
            (instance("smtp_alert {;};nopreempt"), "lets its } end"),
            (instance("authentication {;x {;};};nopreempt"), "contains no blocks"),
            (instance("authentication;auth_type PASS"), "authentication needs a block"),
            (f"global_defs {{;notification_email a@b;}};{instance()}", "email needs a block"),
            (instance("options {;priority 150;}"), "reads priority at a.conf:8"),
            (f"unused {{;{instance(name='W')}}};{instance()}", "reads vrrp_instance at a.conf:2"),
        ):
            assert_that(self.refusal(text), contains_string(effect))

    def test_unknown_block_that_changes_nothing_is_only_reported(self):
        for text in (
            instance("track_scripts {;chk;};smtp_alert"),
            f"track_scripts {{;chk;}};{instance()}",
            f"global_defs {{;track_scripts {{;}};}};global_defs {{;router_id a;}};{instance()}",
        ):
            self.system(text)
            self.assert_reported("Unsupported: track_scripts")

    def test_byte_order_mark_before_a_keyword_is_reported(self):
        self.system(f"\ufeff{instance()}")
        self.assert_reported("Confirm (a.conf:1) byte order mark")
        self.system(f"\ufeff! comment;{instance()}")
        assert_that(self.report, not_(contains_string("byte order mark")))

    def test_label_is_refused_as_an_interface(self):
        for text in (instance(interface="eth0:1"), instance(vips="192.0.2.10 dev eth0:1")):
            assert_that(self.refusal(text), contains_string('"eth0:1" is a label'))
