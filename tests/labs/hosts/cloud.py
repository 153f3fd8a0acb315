"""docs/guides/cloud.md, typed as it is printed, with the package."""

import json

from hamcrest import assert_that, contains_string, empty, equal_to, is_not, starts_with

from tests.labs.hosts.ansible import PlaybookCase
from tests.labs.hosts.cloud_case import CloudCase, lines_of
from tests.labs.hosts.cluster import ENABLE, INSTALL, report
from tests.labs.hosts.machines import NEXT_RELEASE, output
from tests.labs.hosts.relay import MailRelay
from tests.labs.hosts.traffic import Pings
from tests.real.cloud.lab import aws, hetzner, neutron
from tests.real.cloud.lab.gateway import EVERYONE, Fault
from tests.support import manual
from tests.support.checkout import ROOT
from tests.support.waiting import wait_until

WORKS = "the cloud's API works in flip.service (user flip)"
CREDENTIALS = "/etc/flip/cloud.env"
FORMER_SCRIPT = "278fbab9:etc/notify/floating_ip"  # as Git names it
# The set-up for a copy of that script, with a stand-in for Hetzner's command.
FORMER_SET_UP = f"""
install /mnt/floating_ip /etc/flip/floating_ip
install -m 600 /mnt/cloud.env {CREDENTIALS}
mkdir -p /etc/systemd/system/flip.service.d
cd /etc/systemd/system/flip.service.d
printf '[Service]\\nEnvironmentFile={CREDENTIALS}\\n' > cloud.conf
systemctl daemon-reload
printf '#!/bin/sh\\necho "$HCLOUD_TOKEN $*" > /run/flip/assigned\\n' > /usr/local/bin/hcloud
chmod +x /usr/local/bin/hcloud
"""


class HetznerTests(CloudCase):
    def test_set_up_fail_over_reboot_and_receive_an_alert(self):
        self.boot(3)
        a, b, c = self.hosts
        relay = MailRelay(self.network)
        b.rename_interface("ens18")
        self.follow("Install")
        self.name_pages()
        self.follow(self.section)
        outputs = self.create_cluster(*self.init_and_start())
        for host, printed in zip(self.hosts, outputs, strict=True):
            assert_that(printed, contains_string(f"VIP {self.vip} on {host.interface}"))
            assert_that(printed, contains_string(WORKS))
        assert_that(len({*self.everywhere("sha256sum /etc/flip/flip.json")}), equal_to(1))
        self.wait_until_served_by(a)
        self.wait_until_healthy()
        assert_that(c.run("flip check"), starts_with("/etc/flip/flip.json is valid"))

        status, stop, start, reboot = self.steps("Test a failover")[0].splitlines()
        assert_that(self.type(a, status), starts_with("healthy"))
        self.type(a, stop)
        moved = self.wait_until_served_by(b)
        mailed = wait_until(relay.mails, "a mail has arrived")
        report(f"failover after {moved:.1f} s, mail after {moved + mailed:.1f} s")
        assert_that(relay.subjects()[0], starts_with(f"flip WARNING: {self.vip} served by b"))
        self.type(a, start)
        self.wait_until_served_by(a)
        wait_until(lambda: relay.subjects()[-1].startswith("flip OK"), "the end is reported")
        assert_that(reboot, starts_with("reboot"))
        self.reboot(a, successor=b)

        self.survive_an_outage(a, b)
        kept = (
            "journalctl; flip events; flip config; cat /etc/flip/flip.json /var/lib/flip/*/*.json"
        )
        public = "".join([*outputs, *self.everywhere(kept), *map(str, relay.mails())])
        assert_that([secret for secret in self.api.secrets if secret in public], empty())

    def reboot(self, owner, successor):
        pings = None if self.api.translates else Pings(self.client, [self.vip])
        owner.shut_down("reboot")
        self.wait_until_served_by(successor)
        owner.power_on()
        owner.wait_until_booted()
        self.wait_until_served_by(owner)
        self.wait_until_healthy()
        if pings is not None:
            pings.stop()
            report(f"reboot: {pings}")

    def survive_an_outage(self, owner, standby):
        """Nothing that an operator does waits for the API."""
        self.gateway.faults[EVERYONE] = Fault("down")
        assert_that(standby.run("flip check"), contains_string("cannot use the cloud's API"))
        standby.run("systemctl restart flip; systemctl reload flip")
        owner.run("flip restart; flip reload")
        self.wait_until_served_by(owner)
        self.gateway.faults.clear()
        self.wait_until_healthy()


class AwsTests(HetznerTests):
    api_class = aws.Routes
    section = "AWS"
    prefix = "10.77.0."

    def test_instance_role_needs_no_credentials(self):
        self.boot(1)
        (host,) = self.hosts
        self.follow("Install")
        endpoints = {name: value for name, value in self.environment.items() if "ENDPOINT" in name}
        host.write(CREDENTIALS, lines_of(endpoints))
        init, _ = self.init_and_start()
        assert_that(host.run(init), contains_string(WORKS))


class OpenStackTests(HetznerTests):
    api_class = neutron.NeutronApi
    section = "OpenStack"
    prefix = "10.77.0."
    vip = "198.51.100.7"

    def test_clouds_yaml_serves_and_a_host_needs_a_free_private_address(self):
        self.boot(1)
        (host,) = self.hosts
        self.follow("Install")
        self.follow(self.section)
        auth = {name[3:].lower(): value for name, value in self.environment.items()}
        entry = {"auth_type": auth.pop("auth_type"), "auth": auth}
        host.write("/etc/openstack/clouds.yaml", json.dumps({"clouds": {"lab": entry}}))
        host.run(f"echo OS_CLOUD=lab > {CREDENTIALS}")
        init, _ = self.init_and_start()
        assert_that(host.run(init), contains_string(WORKS))

        host.run("rm /etc/flip/flip.*")
        self.api.add_floating_ip("198.51.100.8")
        self.api.move("198.51.100.8", self.private(host))
        self.assert_refused(host, init, "a private address of its own")


class NextReleaseHetznerTests(HetznerTests):
    release = NEXT_RELEASE


class NextReleaseAwsTests(AwsTests):
    release = NEXT_RELEASE


class NextReleaseOpenStackTests(OpenStackTests):
    release = NEXT_RELEASE


class MistakeTests(CloudCase):
    def test_init_says_what_to_do(self):
        self.boot(1)
        (host,) = self.hosts
        self.follow("Install")
        init, _ = self.init_and_start()

        def refuse(reason, command=init, **changes):
            (self.network.shared / "cloud.env").write_text(lines_of(self.environment | changes))
            host.run(f"cat /mnt/cloud.env > {CREDENTIALS}")
            report(self.assert_refused(host, command, reason).strip())

        self.follow(self.section)
        refuse(f"HCLOUD_TOKEN=... in {CREDENTIALS}", HCLOUD_TOKEN="")
        refuse(f"check the credentials in {CREDENTIALS}", HCLOUD_TOKEN="wrong")
        refuse("can read, but cannot assign", HCLOUD_TOKEN=hetzner.READ_ONLY_TOKEN)
        refuse("no such floating IP", f"{init} --vip 203.0.113.8")
        host.run(f"chgrp root {CREDENTIALS}")
        refuse(f"chgrp flip {CREDENTIALS}")

    def test_pair_is_refused_and_fails_over_with_an_arbiter(self):
        self.boot(3)
        a, b, c = self.hosts
        MailRelay(self.network)
        self.follow("Install", [a, b])
        self.name_pages([a, b])
        self.follow(self.section, [a, b])
        c.run(INSTALL)
        init, start = self.init_and_start()
        third = "--node c=10.0.0.3"
        report(self.assert_refused(a, init.replace(third, ""), "--arbiter ID=IP").strip())
        self.create_cluster(init.replace(third, "--arbiter c=10.0.0.3"), start)
        self.wait_until_served_by(a)
        self.wait_until_healthy()

        unknown = a.attempt("flip data add --yes ip 203.0.113.8")
        report(unknown.stdout)
        assert_that(unknown.stdout, contains_string("no such floating IP"))
        assert_that(a.run("flip config"), is_not(contains_string("203.0.113.8")))
        self.api.add_floating_ip("203.0.113.8")
        preview = a.run("flip data add --yes ip 203.0.113.8")
        assert_that(preview.lower(), is_not(contains_string("warning")))
        a.run("flip data remove --yes ip 203.0.113.8")
        self.api.floating_ips.pop()
        a.cut_power()
        report(f"failover after {self.wait_until_served_by(b):.1f} s")


class ScriptTests(CloudCase):
    def test_copy_of_the_former_script_keeps_working_until_the_setting_replaces_it(self):
        self.boot(3)
        a, b, _ = self.hosts
        script = output("git", "show", FORMER_SCRIPT, cwd=ROOT)
        (self.network.shared / "floating_ip").write_text(script)
        (self.network.shared / "cloud.env").write_text(lines_of(self.environment))
        self.everywhere(f"apt-get install -y nginx; {INSTALL}; {FORMER_SET_UP}")
        self.name_pages()
        system = {"provider": "address", "type": "failover", "data": [self.vip]}
        system["config"] = {"interface": "eth0"}
        servers = {host.name: {"ip": self.private(host), "systems": ["ip"]} for host in self.hosts}
        settings = {"key": a.run("flip keygen"), "servers": servers}

        def text(**more):
            return json.dumps(settings | {"cluster": {"system": {"ip": system | more}}})

        for host in self.hosts:
            host.write("/etc/flip/flip.json", text(on_acquire="/etc/flip/floating_ip"))
        self.everywhere(ENABLE)
        self.wait_until_healthy()
        b.run("rm -f /run/flip/assigned")
        a.run("flip drain --wait")
        call = f"{hetzner.TOKEN} floating-ip assign {self.vip} {b}\n"
        wait_until(lambda: b.attempt("cat /run/flip/assigned").stdout == call, "b has assigned it")

        self.everywhere(*manual.blocks(manual.UPGRADING, "Replace the mail and cloud scripts"))
        a.write("/root/new.json", text(cloud="hetzner"))
        report(a.run("flip apply --yes /root/new.json"))
        for printed in self.everywhere("flip config --save; flip check"):
            assert_that(printed, is_not(contains_string("warning")))
        self.wait_until_served_by(b)
        a.run("flip undrain")
        self.wait_until_served_by(a)
        self.wait_until_healthy()


class AnsibleTests(CloudCase, PlaybookCase):
    def test_role_installs_the_credentials(self):
        self.set_up_inventory(3, 3)
        self.everywhere("apt-get install -y nginx python3-apt")
        self.name_pages()
        for host in self.hosts:
            self.config["servers"][host.name]["ip"] = self.private(host)
        self.system |= {"type": "failover", "data": [self.vip], "cloud": "hetzner"}
        inventory = {"flip_cloud_env": lines_of(self.environment)}
        run = self.attempt("--diff", "-vvv", **inventory)
        assert_that(run.failed, empty())
        assert_that(run.output, is_not(contains_string(hetzner.TOKEN)))
        self.wait_until_served_by(self.hosts[0])
        access = self.everywhere(f"stat -c '%U:%G %a' {CREDENTIALS}")
        assert_that({*access}, equal_to({"root:flip 640"}))
        assert_that(self.play("second run", **inventory), equal_to(0))
