"""The DNS pair of docs/guides/containers.md, with dnsmasq and flip in one container each."""

import re
import shutil
from contextlib import contextmanager
from unittest import skipUnless

from hamcrest import assert_that, contains_string, less_than

from tests.labs.container.engines import ENGINE, ContainerHost
from tests.labs.container.guide import HEALTH, INIT, ContainerCase, commands, invitation
from tests.labs.hosts import dns, dns_client
from tests.labs.hosts.cluster import report
from tests.labs.hosts.machines import output
from tests.labs.hosts.traffic import Pings
from tests.support.proxy_guide import step
from tests.support.required import require

RESOLVER = commands("my-resolver")
IMPORT = """
tar -C {lan.shared} -ch vip.conf {files} -C {lan.tree} etc/passwd etc/group |
  docker import --change 'CMD ["{program}", "--no-daemon", "--conf-file=/vip.conf"]' - my-resolver
"""


class ResolverTests(ContainerCase):
    """web1 and web2 are the guide's dns1 and dns2."""

    def setUp(self):
        require("dnsmasq")
        super().setUp()
        self.lan.ip("address add 2001:db8::fe/64 dev bridge0 nodad")
        dns.start_upstream(self.lan)
        for number, host in enumerate(self.nodes, 1):
            host.run(f"ip address add 2001:db8::{number}/64 dev eth0 nodad")
            self.import_resolver(host)

    def import_resolver(self, host):
        """Make an image of this machine's dnsmasq and the guide's settings."""
        (self.lan.shared / "vip.conf").write_text(step("bind-dynamic", dns.PAGE).file)
        program = shutil.which("dnsmasq")
        files = " ".join([program, *re.findall(r"/\S+", output("ldd", program))])
        host.run(IMPORT.format(lan=self.lan, files=files, program=program))

    def follow_the_guide(self, resolver):
        check = step("host -t A health", dns.PAGE)
        for host in self.nodes:
            host.run(resolver)
            self.wait_for_success(host, "docker logs resolver; ss -Hlun sport = 53 | grep .")
            printed = host.run(commands("flip sh"), check.script)
            assert_that(check.matches(printed), printed)
        init = INIT.replace(INIT.splitlines()[-1], step("flip init", dns.PAGE).script)
        self.web2.run(commands("init --from"), invitation(self.web1.run(init)))
        edit, _reload = commands("flip reload").splitlines()
        edited = self.lan.shared / "edited.json"
        for host in self.nodes:
            edited.write_text(dns.with_checks(host.run(f"EDITOR=cat\n{edit}")))
            host.run(f"EDITOR='cp {edited}'\n{edit}")
            assert_that(host.run(commands("flip check")), contains_string("is valid for node"))
        self.start_pair()

    @contextmanager
    def queries(self, event, limit):
        """Query both VIPs, and assert that neither is silent for `limit` seconds."""
        queries = Pings(self.lan, dns.VIPS, (dns_client.__file__, dns.FORWARDED_NAME))
        yield
        queries.stop()
        report(f"{event}: {queries.outage:.2f} s")
        assert_that(queries.outage, less_than(limit), event)

    def fail_over(self, check, limit, fault, repair):
        with self.queries(f"{check} fails", limit):
            self.web1.run(fault)
            self.wait_for_owner(self.web2)
        assert_that(self.web1.attempt(HEALTH).stdout, contains_string(check))
        with self.queries("failback", dns.HANDOVER):
            self.web1.run(repair)
            self.wait_until_settled()

    def test_each_check_moves_both_vips(self):
        self.follow_the_guide(RESOLVER)
        self.fail_over("resolver", dns.FAILOVER, "docker stop resolver", "docker start resolver")
        route = f"blackhole {dns.UPSTREAM}"
        self.fail_over(
            "upstream", dns.UPSTREAM_FAILOVER, f"ip route add {route}", f"ip route delete {route}"
        )

    @skipUnless(ENGINE == "docker", "the guide's warning is about Docker")
    def test_published_port_fails_only_on_the_ipv6_vip(self):
        client = ContainerHost(self.lan, 3)
        client.run("ip address add 2001:db8::3/64 dev eth0 nodad")
        self.follow_the_guide(RESOLVER.replace("--network host", "-p 53:53/udp"))
        ask = f"docker run --rm --network host flip host -W2 -tA {dns.LOCAL_NAME}."
        ipv4, ipv6 = dns.VIPS
        client.run(f"{ask} {ipv4}; {ask} 2001:db8::1; ping -c1 {ipv6}")
        assert_that(client.attempt(f"{ask} {ipv6}").stdout, contains_string("timed out"))
        self.web1.run(HEALTH)
