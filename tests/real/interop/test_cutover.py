"""`flip cutover` between real keepalived and flip, in front of HAProxy."""

import shlex

from hamcrest import assert_that, contains_string, equal_to, is_not

from flip.migration.cutover.preflight import GUARD
from tests.real.interop.cutover_case import CutoverCase
from tests.real.interop.cutover_lab import (
    REMOTE,
    ROUTE,
    RULE,
    VIP,
    VIP6,
    Clients,
    CutoverLab,
    ended,
)
from tests.support.waiting import wait_until


class CutoverTests(CutoverCase):
    def test_pair_switches_and_returns_without_disturbing_clients(self):
        """An IPv6 /64, a route, a rule, a kernel lease, and a script that would stop HAProxy."""
        lab = CutoverLab(self)
        script = lab.directory / "stop-haproxy"
        script.write_text(f"#!/bin/sh\n{GUARD}\nkill $(cat {lab.directory}/*haproxy.pid)\n")
        script.chmod(0o755)
        route = ROUTE.format(gateway=lab.client.address)
        lab.system["data"].append(f"{VIP6}/64")
        lab.system["config"] |= {"kernel_lease": 10000, "routes": [route], "rules": [RULE]}
        lab.system["keepalived_notify"] = [{"name": "web", "notify_stop": [str(script)]}]
        # The client speaks from behind the virtual route, and keeps forgetting the MAC addresses.
        lab.client.run("ip", "address", "add", REMOTE, "dev", "lo")
        lab.client.run("ip", "route", "add", VIP, "dev", "eth0", "src", REMOTE)
        for version in ("ipv4", "ipv6"):
            times = "base_reachable_time_ms=500", "delay_first_probe_time=0", "retrans_time_ms=500"
            lab.client.run("sysctl", *(f"net.{version}.neigh.eth0.{one}" for one in times))
        lab.hosts["a"].run("sysctl", "net.ipv4.conf.all.arp_ignore=1")
        lab.start(
            f"virtual_ipaddress_excluded {{\n{VIP6}/64\n}}\nvirtual_routes {{\n{route}\n}}\n"
            f"virtual_rules {{\n{RULE} priority 100\n}}\nnotify_stop {script} root"
        )
        self.there_and_back(lab, (VIP, VIP6))

    def test_only_a_stop_outside_a_cutover_is_reported_as_an_outage(self):
        lab = CutoverLab(self)
        subjects = lab.directory / "subjects"
        subjects.touch()
        lab.settings["alert"] = {"run": ["/bin/sh", "-c", f'echo "$FLIP_TEXT" >> {subjects}']}
        lab.start()
        lab.cut_over("--from")
        lab.cut_over("--to")
        assert_that(subjects.read_text(), equal_to(""))
        lab.cut_over("--from")
        for id, host in lab.hosts.items():
            host.run(*shlex.split(lab.commands(id)["--stop-flip"]))
        wait_until(lambda: "no node takes over" in subjects.read_text(), "the outage is reported")

    def test_failed_start_on_the_standby_rolls_back_the_owner_too(self):
        lab = CutoverLab(self)
        lab.start()
        before, clients = [*map(lab.network, lab.hosts)], Clients(lab)
        advice = ended(lab.flip("a", "check"))[1]
        assert_that(advice, contains_string("flip cutover --from keepalived"))
        assert_that(advice, is_not(contains_string("ip addr del")))
        commands = lab.begin("a", "--from"), lab.begin("b", "--from", "--start-flip", "false")
        for status, text in map(ended, commands):
            assert_that(text, contains_string("'false' exited with status 1"))
            assert_that(text, contains_string("keepalived is in charge"))
            assert_that(status, equal_to(1))
        self.assert_undisturbed(clients)
        assert_that([*map(lab.network, lab.hosts)], equal_to(before))
