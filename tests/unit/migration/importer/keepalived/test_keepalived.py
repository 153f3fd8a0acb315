"""Tests for the conversion of keepalived's directives."""

from __future__ import annotations

import os
import subprocess

from hamcrest import (
    assert_that,
    contains_exactly,
    contains_string,
    empty,
    equal_to,
    has_entries,
    has_item,
    has_key,
    not_,
)

from flip.migration.importer.model import ImportOptions
from tests.unit.migration.importer.case import (
    NODES,
    SCRIPT,
    WITNESS,
    ConversionCase,
    halves,
    instance,
)


def weighted(*weights, **options):
    """Return halves that track one script for each weight."""
    top = "".join(f'vrrp_script s{n} {{;script "pidof s{n}";}};' for n in range(len(weights)))
    entries = "".join(f"s{n} weight {weight};" for n, weight in enumerate(weights))
    return halves(f"track_script {{;{entries}}}", top=top, **options)


def grouped(lines, shared=""):
    """Return halves with a sync group, whose second instance has these lines."""
    second = halves(lines, name="W", router=2, vips="192.0.2.11")
    first = halves(top=f"{SCRIPT}vrrp_sync_group G {{;group {{;V;W;}};{shared};}};")
    return [one + other for one, other in zip(first, second, strict=True)]


class ElectionTests(ConversionCase):
    """Priorities and preemption."""

    def test_order_follows_priority_then_address(self):
        for a, b, order in (
            ("priority 101", "", "ab"),
            ("state MASTER;priority 90", "state BACKUP", "ba"),
            ("state MASTER", "priority 254", "ab"),
            ("", "", "ba"),  # the higher address
        ):
            assert_that(self.system(*halves(a=a, b=b))["order"], equal_to([*order]), (a, b))

    def test_order_of_a_single_file_is_a_reported_guess(self):
        for lines, order in (
            ("state MASTER;priority 50", "ab"),
            ("priority 150", "ab"),
            ("", "ba"),
        ):
            assert_that(self.system(instance(lines))["order"], equal_to([*order]))
            self.assert_reported("Confirm the order (a.conf:1) No file gives the priority of b")

    def test_preemption_settings_determine_failback(self):
        for a, failback in (
            ("priority 110", None),
            ("priority 110;nopreempt", "manual"),
            ("priority 110;nopreempt;preempt_delay 5", "manual"),
            ("priority 110;preempt_delay 2.5", {"after": 2500}),
            ("priority 100", "manual"),
            ("priority 110;state MASTER;nopreempt", None),
            ("priority 255;preempt_delay 5", None),
        ):
            assert_that(self.system(*halves(a=a)).get("failback"), equal_to(failback), a)
        self.assert_reported("Unsupported: preempt_delay 5")

    def test_state_master_does_not_preempt_an_equal_priority(self):
        settings = self.system(*halves("state MASTER", a="priority 100"))
        assert_that(settings, has_entries(failback="manual"))

    def test_a_sync_group_preempts_only_if_all_its_instances_do(self):
        for lines, failback in (("nopreempt", "manual"), ("preempt_delay 2", {"after": 2000})):
            assert_that(self.system(*grouped(lines)), has_entries(failback=failback))

    def test_timing_follows_the_fastest_instance(self):
        for seconds, timing in (("1", []), ("0.05", [100, 300]), ("4", [4000, 6000])):
            slow = instance("advert_int 9", name="W", router=2, vips="192.0.2.11")
            self.convert(instance(f"version 3;advert_int {seconds}") + slow)
            assert_that([*self.result.settings.values()], equal_to(timing))


class CheckTests(ConversionCase):
    """Tracked scripts, processes and interfaces."""

    def check(self, script, lines=""):
        top = f"vrrp_script chk {{;script {script};{lines};}};"
        (check,) = self.system(*halves("track_script { chk }", top=top))["check"]
        return check

    def test_tracked_script_becomes_a_run_check(self):
        check = self.check("\"/bin/probe -u 'a b'\"", "interval 2;fall 3")
        timing = {"interval": 2000, "timeout": 2000, "rise": 1, "fall": 3}
        assert_that(check, equal_to({"name": "chk", "run": ["/bin/probe", "-u", "a b"], **timing}))
        assert_that(self.only.settings, has_entries(all_unfit="release"))

    def test_an_unknown_script_user_is_not_overridden_by_a_later_one(self):
        top = f"global_defs {{;script_user no_such_user;script_user root;}};{SCRIPT}"
        files = halves("track_script { chk }", top=top)
        settings = self.system(*files, options=ImportOptions(NODES, WITNESS, here="a"))
        assert_that(settings, not_(has_key("check")))

    def test_dev_tcp_redirection_becomes_a_tcp_check(self):
        assert_that(self.check('"</dev/tcp/127.0.0.1/80"'), has_entries(tcp="127.0.0.1:80"))

    def test_a_pipe_is_reported(self):
        assert_that(self.check('"ps ax | grep x"')["run"], has_item("|"))
        self.assert_reported("Shell syntax")

    def test_a_check_of_keepalived_itself_is_dropped(self):
        top = 'vrrp_script chk {;script "killall -0 keepalived";};'
        assert_that(self.system(*halves("track_script { chk }", top=top)), not_(has_key("check")))

    def test_tracked_process_becomes_a_pgrep_check(self):
        for lines, run in (
            ("process haproxy", ["pgrep", "-x", "haproxy"]),
            ("process /bin/d -c x;param_match initial", ["pgrep", "-f", "^/bin/d -c x( |$)"]),
        ):
            top = f"vrrp_track_process p {{;{lines};}};"
            (check,) = self.system(*halves("track_process { p }", top=top))["check"]
            assert_that(check, has_entries(run=run))

    def test_only_links_without_a_vip_become_link_checks(self):
        lines = "track_interface {;eth1;eth2;};virtual_routes {;blackhole 10.0.0.0/8;}"
        settings = self.system(*halves(lines, vips="192.0.2.10 dev eth1"))
        assert_that([check["link"] for check in settings["check"]], equal_to(["eth2", "eth0"]))

    def test_weight_becomes_a_penalty_only_if_it_can_decide_an_election(self):
        """The priorities differ by 10."""
        for weights, penalties in (
            ([-11], [11]),
            ([11], [11]),
            ([-10], []),
            ([2, -3], []),
            ([-20, -2], [20]),
            ([-6, -6], [6, 6]),
        ):
            settings = self.system(*weighted(*weights))
            found = [check["penalty"] for check in settings.get("check", ())]
            assert_that(found, equal_to(penalties), weights)
            assert_that(settings, not_(has_key("all_unfit")))

    def test_a_dropped_weight_can_be_restored(self):
        self.system(*weighted(2))
        self.assert_reported("never moves the addresses", '"run": ["pidof", "s0"]', '"penalty": 2}')

    def test_only_real_differences_are_predicted(self):
        self.system(*weighted(-20))
        assert_that(self.report, not_(contains_string("Owner after")))
        self.system(*weighted(-6, -6))
        self.assert_reported("If s0 fails on a, flip prefers b and keepalived a")

    def test_each_weight_that_can_lead_to_different_owners_has_an_example(self):
        self.system(*weighted(-6, -6))
        self.assert_reported("If s0 fails on a, flip prefers b", "If s1 fails on a, flip prefers b")

    def test_a_weight_that_moves_the_addresses_only_from_the_second_node_is_kept(self):
        """Both priorities are capped at 254, so either node can stay master."""
        settings = self.system(*weighted(20, a="priority 250", b="priority 254"))
        assert_that(settings, has_key("check"))

    def test_a_timeout_of_0_is_one_second(self):
        assert_that(self.check("/bin/true", "interval 5;timeout 0"), has_entries(timeout=1000))

    def test_a_dropped_weight_that_delayed_the_failback_is_reported(self):
        self.system(*weighted(-10))
        self.assert_reported(
            "If s0 fails on a while b is the owner, flip prefers a and keepalived b"
        )

    def test_the_successor_of_a_third_owner_is_predicted(self):
        lines = "nopreempt;track_script { chk weight -20 }"
        files = [SCRIPT + instance(f"priority {number};{lines}") for number in (120, 110, 100)]
        self.system(*files, options=ImportOptions(NODES | {"c": "192.0.2.3"}))
        self.assert_reported("on a and a third owner is lost, flip prefers a and keepalived b")

    def test_a_weight_on_one_instance_does_not_move_its_sync_group(self):
        settings = self.system(*grouped("track_interface { eth1 weight -20 }"))
        assert_that(settings, not_(has_key("check")))

    def test_a_script_that_keeps_a_sync_group_from_starting_is_reported(self):
        plain, weight = "track_script { chk }", "track_script { chk weight -20 }"
        for own, shared in ((plain, plain), (plain, weight), (weight, plain), ("", plain)):
            self.system(*grouped(own, shared))
            assert_that("never start" in self.report, equal_to(own == shared), (own, shared))

    def test_different_weights_on_the_nodes_are_reported(self):
        self.system(weighted(-20)[0], weighted(-30)[1])
        self.assert_reported("the largest of these weights: 30")

    def test_a_node_that_loses_one_of_two_links_releases_both_addresses(self):
        """Otherwise an owner that is cut off would keep the address on its other link."""
        settings = self.system(*halves(vips="192.0.2.10;198.51.100.10 dev eth1"))
        assert_that(settings, has_entries(all_unfit="release"))

    def test_an_untracked_link_between_the_nodes_is_reported(self):
        self.system(*halves("dont_track_primary"))
        self.assert_reported("Owner after a failed link", "each is master in keepalived")

    def test_weights_are_dropped_if_no_node_preempts(self):
        settings = self.system(*weighted(-20, a="priority 110;nopreempt", b="nopreempt"))
        assert_that(settings, not_(has_key("check")))
        self.system(*weighted(-20, a="priority 110;nopreempt"))
        self.assert_reported("In flip, a takes over at once", "the same penalty as a standby")

    def test_sync_group_ignores_script_weights_but_not_link_weights(self):
        top = f"{SCRIPT}vrrp_sync_group G {{;group {{ V }};}};"
        lines = "track_script { chk weight -20 };track_interface { eth1 weight -20 }"
        settings = self.system(*halves(lines, top=top))
        assert_that(settings["check"], equal_to([{"name": "eth1", "link": "eth1", "penalty": 20}]))

    def test_a_script_defined_below_its_use_is_ignored(self):
        settings = self.system(instance("track_script { chk }") + SCRIPT)
        assert_that(settings, not_(has_key("check")))
        self.assert_reported("Nothing of this name is defined above")

    def test_each_node_runs_its_own_command(self):
        files = [
            f"vrrp_script chk {{;script \"/bin/echo '{text}'\";}};"
            + instance("track_script { chk }")
            for text in ("it`s a", "$b")
        ]
        (check,) = self.system(*files)["check"]
        for node, text in (("a", b"it`s a\n"), ("b", b"$b\n")):
            output = subprocess.check_output(check["run"], env={**os.environ, "FLIP_NODE": node})
            assert_that(output, equal_to(text))


class AnnouncementTests(ConversionCase):
    def test_a_sync_group_with_different_announcements_is_reported(self):
        self.system(*grouped(""))
        assert_that(self.report, not_(contains_string("garp_master_refresh")))
        self.system(*grouped("garp_master_refresh 30"))
        self.assert_reported("flip announces all their addresses alike")


class AddressTests(ConversionCase):
    """Addresses and what moves with them."""

    def test_addresses_are_normalized_and_keep_their_label_and_interface(self):
        vips = "192.0.2.10/24 label eth0:web;192.0.2.11/32 dev eth1;192.0.2.10/24"
        settings = self.system(*halves("virtual_ipaddress_excluded { 2001:DB8::1/64 }", vips=vips))
        data = contains_exactly(
            {"id": "192.0.2.10/24", "config": {"label": "web"}},
            {"id": "192.0.2.11", "config": {"interface": "eth1"}},
            "2001:db8::1/64",
        )
        assert_that(settings, has_entries(data=data, config=has_entries(interface="eth0")))
        assert_that(settings["config"], has_entries(label=False))

    def test_label_on_one_node_becomes_a_server_override(self):
        first, second = halves(vips="192.0.2.10 label eth0:web")
        (system,) = self.convert(first, second.replace(" label eth0:web", "")).systems.values()
        labels = [own["label"] for own in system.overrides.values()]
        assert_that(labels, contains_exactly("web", False))

    def test_dropped_address_option_is_reported(self):
        self.system(instance(vips="192.0.2.10/24 brd 192.0.2.7 scope global"))
        self.assert_reported("flip adds the address without brd.")

    def test_use_vmac_becomes_a_virtual_mac(self):
        for lines, vips, mac in (
            ("use_vmac", "192.0.2.10 dev vrrp.51", "00:00:5e:00:01:33"),
            ("use_vmac v6", "2001:db8::1", "00:00:5e:00:02:33"),
            ("use_vmac v 2:0:0:0:A", "192.0.2.10", "02:00:00:00:0a:33"),
        ):
            config = self.system(instance(lines, router=51, vips=vips))["config"]
            assert_that(config, has_entries(virtual_mac=mac, interface="eth0"))

    def test_routes_and_rules_are_converted_or_reported_as_unsupported(self):
        lines = "virtual_routes {;10.0.0.0/8 via 192.0.2.9 no_track;10.1.0.0/16 hoplimit 3;}"
        config = self.system(instance(f"{lines};virtual_rules {{ fwmark 1 table 2 }}"))["config"]
        rules = ["fwmark 1 table 2 priority 16384"]
        assert_that(config, has_entries(routes=["10.0.0.0/8 via 192.0.2.9"], rules=rules))
        self.assert_reported("Confirm the route (a.conf:8)", "Unsupported: 10.1.0.0/16 hoplimit 3")

    def test_garp_settings_become_announce_settings(self):
        top = "global_defs {;vrrp_garp_master_refresh 60;vrrp_garp_master_delay 3;};"
        config = self.system(top + instance("garp_master_delay 10"))["config"]
        assert_that(config, has_entries(announce={"interval": 10000, "repeat": 60000}))

    def test_differences_between_nodes_become_server_overrides(self):
        settings = self.system(
            instance(
                "virtual_routes { default dev eth0 src 192.0.2.1 }",
                vips="192.0.2.10;10.0.0.1 dev lo",
            ),
            instance(vips="10.0.0.1 dev lo;192.0.2.10", interface="ens3"),
        )
        own = {"interface": "eth0", "routes": ["default dev eth0 src 192.0.2.1"]}
        assert_that(self.only.overrides, equal_to({"a": own, "b": {"interface": "ens3"}}))
        assert_that(settings["data"], has_item({"id": "10.0.0.1", "config": {"interface": "lo"}}))

    def test_several_interfaces_that_differ_are_detected(self):
        files = (instance(vips=f"192.0.2.10 dev {x}0;10.0.0.1 dev {x}1") for x in "ab")
        assert_that(self.system(*files)["data"], equal_to(["192.0.2.10", "10.0.0.1"]))
        self.assert_reported("Confirm the interfaces")


class MatchingTests(ConversionCase):
    """The instances of several files, and sync groups."""

    GROUP = "vrrp_sync_group G {;group { V W };notify /bin/group;};"

    def second(self, lines=""):
        return instance(lines, name="W", router=2, vips="192.0.2.11")

    def test_instances_match_despite_names_and_scripts_get_the_local_name(self):
        files = (instance("notify /bin/n", name=name) for name in ("one", "two"))
        entries = self.system(*files)["keepalived_notify"]
        found = [(entry["name"], entry["servers"]) for entry in entries]
        assert_that(found, equal_to([("one", ["a"]), ("two", ["b"])]))

    def test_sync_group_becomes_one_system(self):
        file = self.GROUP + instance("notify /bin/n") + self.second()
        settings = self.system(file, file)
        assert_that(settings["data"], equal_to(["192.0.2.10", "192.0.2.11"]))
        scripts = contains_exactly(has_entries(name="V"), has_entries(name="G", type="group"))
        assert_that(settings["keepalived_notify"], scripts)

    def test_instance_in_one_file_is_limited_to_that_node(self):
        systems = self.convert(instance() + self.second(), instance()).systems
        assert_that(systems["W"].servers, equal_to(("a",)))
        self.assert_reported("The file of b lacks this instance")

    def test_disagreements_name_both_lines(self):
        both = instance() + self.second()
        for a, b, message in (
            (instance(), instance(router=2), "b.conf:1: disagrees with a.conf:1 on the virtual_r"),
            (instance(), instance(vips="192.0.2.11"), "b.conf:5: disagrees with a.conf:1 on 192"),
            (
                instance("use_vmac"),
                instance(),
                "a.conf:5: disagrees with b.conf:5 on the virtual_m",
            ),
            (self.GROUP + both, both, "b.conf:1: disagrees with a.conf:5 on the sync group"),
            (both, self.GROUP + both, "b.conf:13: disagrees with a.conf:9 on the sync group"),
            (
                self.GROUP + instance("priority 90") + self.second("priority 110"),
                self.GROUP + both,
                "a.conf:5: disagrees with a.conf:13 on which node has the higher priority",
            ),
        ):
            assert_that(self.refusal(a, b), contains_string(message))


class NodeTests(ConversionCase):
    """The nodes, from files and flags."""

    def unicast(self, peer, lines=""):
        return instance(f"unicast_peer {{ {peer} }};{lines}")

    def test_missing_flags_and_errors_are_reported_together(self):
        message = self.refusal(instance("priority high"), options=ImportOptions())
        for part in ("a.conf:7: expected an integer", "--node ID=IP is missing for 2", "--witness"):
            assert_that(message, contains_string(part))

    def test_peers_identify_the_files(self):
        files = self.unicast("192.0.2.1", "priority 200"), self.unicast("192.0.2.2")
        assert_that(self.system(*files)["order"], equal_to(["b", "a"]))
        assert_that(self.report, not_(contains_string("Confirm")))
        order = self.system(*files, options=ImportOptions(witness=WITNESS))["order"]
        assert_that(order, equal_to(["192.0.2.2", "192.0.2.1"]))

    def test_three_nodes_need_no_flag(self):
        file = self.unicast("192.0.2.2;192.0.2.3", "unicast_src_ip 192.0.2.1")
        assert_that(len(self.convert(file, options=ImportOptions()).nodes), equal_to(3))

    def test_a_peer_is_not_the_node_itself(self):
        for nodes in ({}, {"b": "192.0.2.2"}):
            message = self.refusal(self.unicast("192.0.2.2"), options=ImportOptions(nodes, WITNESS))
            assert_that(message, contains_string("--node ID=IP is missing for 1 node:"))

    def test_address_from_a_flag_combines_with_peers_from_the_file(self):
        file = self.unicast("192.0.2.2;192.0.2.3")
        nodes = self.convert(file, options=ImportOptions({"a": "192.0.2.1"})).nodes
        assert_that([*nodes], equal_to(["a", "192.0.2.2", "192.0.2.3"]))

    def test_vip_among_the_peers_is_not_a_node(self):
        nodes = self.convert(self.unicast("192.0.2.10;192.0.2.2")).nodes
        assert_that(nodes, equal_to(NODES))
        self.assert_reported("This is a VIP")

    def test_matching_files_to_nodes_by_position_is_reported(self):
        self.convert(*halves())
        self.assert_reported("Going by the order of --node, a.conf is for a, and b.conf is for b")

    def test_a_single_file_is_for_this_host(self):
        settings = self.system(
            instance("priority 200"), options=ImportOptions(NODES, WITNESS, here="b")
        )
        assert_that(settings["order"], equal_to(["b", "a"]))

    def test_conditional_lines_apply_to_their_node(self):
        for lines in ("@b priority 200;@a priority 50", "@b priority 200;@^b priority 50"):
            assert_that(self.system(instance(lines))["order"], equal_to(["b", "a"]))

    def test_two_files_for_the_same_node_are_refused(self):
        file = self.unicast("192.0.2.2", "unicast_src_ip 192.0.2.1")
        assert_that(self.refusal(file, file), contains_string("and so does a.conf:8"))


class ReportTests(ConversionCase):
    """The report on each directive."""

    def test_every_directive_has_an_entry(self):
        text = (
            "global_defs {;router_id x;notification_email {;root;};lvs_flush;};"
            f"{SCRIPT}vrrp_script unused {{;script /bin/x;user u;init_fail;}};stray {{;inner;}};"
            "virtual_server 192.0.2.10 80 {;real_server 10.0.0.1 80 {;weight 1;};};"
            + instance("state BACKUP;priority 1;priority 2;track_script {;chk;chk;};nopremt;accept")
            + instance("track_script {;chk;};notify /bin/n", name="W", router=2, vips="")
        )
        expected = {at for at, line in enumerate(text.split(";"), 1) if line.strip("}")}
        found = {entry.location.line for entry in self.convert(text).entries}
        assert_that(expected ^ found, empty())
        self.assert_reported("If you meant nopreempt", "flip does not manage LVS")

    def test_the_password_appears_nowhere(self):
        for lines in (
            "authentication {;auth_type PASS;auth_pass hunter2;}",
            "authentication { auth_type PASS auth_pass hunter2 }",
            "authentication {;auth_pass;hunter2;}",
            "authentification {;auth_pas hunter2;}",
            "auth_pass=hunter2",
            "priority 100 auth_pass hunter2",
        ):
            assert_that(repr(self.convert(instance(lines))), not_(contains_string("hunter2")))

    def test_errors_are_refused_with_their_location(self):
        for text, message in (
            (instance("priority 100 nopreempt"), "a.conf:7: keepalived ignores nopreempt here"),
            (instance("priority"), "a.conf:7: priority needs a value"),
            (instance("priority 256"), "a.conf:7: expected an integer from 1 to 255"),
            (instance("track_script chk"), "a.conf:7: track_script needs a block"),
            (instance(vips="192.0.2.300"), "a.conf:5: expected an IPv4 or IPv6 host address"),
            (instance(vips="10.0.0.1 10.0.0.2"), "write one address per line"),
            (instance() + instance(name="W"), "a.conf:13: 192.0.2.10 is also in the instance at"),
            (instance() + instance(), 'a.conf:9: "V" is already defined at a.conf:1'),
            (instance(vips=""), "a.conf:1: no instance has a virtual_ipaddress"),
            (instance("notify_master /etc/assign", vips=""), 'replace it with the setting "cloud"'),
            ("global_defs {;}", "a.conf: has no vrrp_instance"),
        ):
            assert_that(self.refusal(text), contains_string(message))


class InterfaceNameTests(ConversionCase):
    def test_ip_address_is_refused_wherever_an_interface_is_named(self):
        for text in (
            instance(interface="10.0.0.1"),
            instance(vips="192.0.2.10 dev 10.0.0.1"),
            instance("track_interface {;10.0.0.1;}"),
            instance("virtual_routes {;10.1.0.0/16 dev 10.0.0.1;}"),
            instance("virtual_rules {;iif 10.0.0.1 table 7;}"),
        ):
            assert_that(self.refusal(text), contains_string("10.0.0.1 is an IP address"))
