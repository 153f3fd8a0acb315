"""The README's quick start, typed as it is printed on empty hosts, beside a mail relay."""

import re
import shlex
from concurrent.futures import ThreadPoolExecutor
from subprocess import PIPE

from hamcrest import (
    assert_that,
    contains_exactly,
    contains_string,
    empty,
    equal_to,
    is_not,
    starts_with,
)

from tests.labs.hosts.cluster import ENABLE, ClusterCase, report
from tests.labs.hosts.machines import ENVIRONMENT, build_tree_with_downloads
from tests.labs.hosts.relay import MailRelay
from tests.support import manual
from tests.support.waiting import wait_until

VIP = "192.0.2.10"
BUILD = "apt build-dep ./ && make deb && "  # the hosts reach no mirror, and get the built package
PLAIN = f"flip init --node lb1=192.0.2.1 --node lb2=192.0.2.2 --node lb3=192.0.2.3 --vip {VIP}"


class QuickStartCase(ClusterCase):
    def install(self, count):
        self.steps = manual.quick_start()
        tree = build_tree_with_downloads(["nginx", "sudo"])
        self.boot(count, trees=[tree] * count, stem="lb")
        self.lb1, self.lb2 = self.hosts[:2]
        self.lb2.rename_interface("ens18")
        self.everywhere("mkdir /root/dist; cp /mnt/flip-ha.deb /root/dist/flip-ha_0_all.deb")
        assert_that(self.steps.install, contains_string(BUILD))
        with ThreadPoolExecutor() as pool:
            script = self.steps.install.replace(BUILD, "")
            list(pool.map(lambda host: self.type(host, script), self.hosts))

    def type(self, host, script):
        """Run commands as an operator who says yes to apt, and who has no editor."""
        shell = shlex.join(["bash", "-ec", script])
        return host.run(f"cd; export DEBIAN_FRONTEND=noninteractive EDITOR=false; yes | {shell}")

    def invitation(self, printed):
        (line,) = re.findall(r"^flip init --from .*$", printed, re.M)
        return line

    def wait_until_served_by(self, host):
        def serves():
            curl = ["curl", "-sf", "--max-time", "0.3", f"http://{VIP}/"]
            page, _ = self.network.spawn(*curl, stdout=PIPE, env=ENVIRONMENT).communicate()
            return self.holders(VIP) == [host] and "nginx" in page

        return wait_until(serves, f"{host} serves the page")


class QuickStartTests(QuickStartCase):
    def follow(self, count):
        self.install(count)
        relay = MailRelay(self.network)
        init = self.steps.init
        if count == 3:
            init = init.replace("flip init", f"flip init {self.steps.third_node}")
        outputs = [self.type(self.lb1, f"{init}\n{self.steps.start}")]
        line = self.invitation(outputs[0])
        outputs += [self.type(host, f"{line}\n{self.steps.start}") for host in self.hosts[1:]]
        for printed in outputs:
            assert_that(printed, contains_string("the check passes in flip.service"))
            assert_that(printed, contains_string("accepts mail for ops@example.org"))
            assert_that(re.findall(r"(?m)^(?:warning|note):.*", printed), empty())
        self.wait_until_served_by(self.lb1)
        self.wait_until_healthy()
        assert_that(self.type(self.lb1, self.steps.status), starts_with("healthy"))

        self.type(self.lb1, self.steps.stop_proxy)
        moved = self.wait_until_served_by(self.lb2)
        mailed = wait_until(relay.mails, "a mail has arrived")
        report(f"failover after {moved:.1f} s, mail after {moved + mailed:.1f} s")
        assert_that(relay.mails()[0].get_content(), contains_string("Connection refused"))

        # Every node has had its turn to repeat the first mail when the second one is due.
        self.type(self.lb1, self.steps.start_proxy)
        self.wait_until_served_by(self.lb1)
        wait_until(lambda: relay.subjects()[-1].startswith("flip OK"), "the end is reported")
        report(relay.subjects())
        begin = starts_with(f"flip WARNING: {VIP} served by lb2")
        end = starts_with(f"flip OK: {VIP} served by lb1")
        assert_that(relay.subjects(), contains_exactly(begin, end))

    def test_pair(self):
        self.follow(2)

    def test_three_hosts(self):
        self.follow(3)


class MistakeTests(QuickStartCase):
    def test_running_nodes_follow_a_host_whose_interface_has_a_different_name(self):
        self.install(3)
        lb3 = self.hosts[2]
        line = self.invitation(self.lb1.run(f"{PLAIN} --interface eth0; {ENABLE}"))
        lb3.run(f"{line}; {ENABLE}")
        changed_line = self.invitation(self.lb2.run(f"{line}; {ENABLE}"))
        for host in (self.lb1, lb3):
            assert_that(host.run(changed_line), contains_string("systemctl restart flip"))
            host.run("systemctl restart flip")
        self.wait_until_healthy()
        self.lb1.run("flip data add --yes ip 192.0.2.11")
        for host in (self.lb1, lb3):
            host.run("flip drain")
        self.wait_until_served_by(self.lb2)
        assert_that(len({*self.everywhere("sha256sum /etc/flip/flip.json")}), equal_to(1))

    def test_init_names_sudo_a_refusing_relay_and_a_lease(self):
        self.install(2)
        MailRelay(self.network).host.run("postconf -e mynetworks=127.0.0.1; postfix reload")
        self.lb1.run("apt-get install -y sudo")
        self.lb1.write("/etc/sudoers.d/flip", "flip ALL=(ALL) NOPASSWD: ALL\n")
        self.lb1.write("/etc/flip/quiet", "#!/bin/sh\nsudo true 2>/dev/null\n")
        self.lb1.run("chmod +x /etc/flip/quiet; runuser -u flip /etc/flip/quiet")
        self.lb1.run("ip address change 192.0.2.1/24 dev eth0 valid_lft 900 preferred_lft 900")
        hidden = self.lb1.attempt(f"cp /etc/flip/quiet /root; {PLAIN} --check /root/quiet")
        assert_that(hidden.returncode, equal_to(2), hidden.stdout)
        checks = "--check 'sudo true' --check /etc/flip/quiet"
        printed = self.lb1.run(f"{PLAIN} {checks} --alert ops@example.net --smtp 192.0.2.25")
        report(printed)
        assert_that(printed.count("denies sudo"), equal_to(2))
        assert_that(printed, contains_string("Relay access denied"))
        assert_that(printed, contains_string("DHCP reservation"))

        self.lb1.run(ENABLE)
        wait_until(
            lambda: "denies sudo" in self.lb1.attempt("flip status").stdout, "the cause is shown"
        )
        assert_that(self.lb1.run("journalctl -u flip"), is_not(contains_string("DHCP")))
