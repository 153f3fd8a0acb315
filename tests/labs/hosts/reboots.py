"""A plain reboot or stop, with flip-handover.service, and keepalived in the same place."""

import json
import shutil
import time
from collections import Counter
from pathlib import Path

from hamcrest import assert_that, contains_string, empty, equal_to, has_item, is_not, less_than

from flip.config.parsing.document import parse
from tests.labs.hosts import connections, packages, pip_install
from tests.labs.hosts.cluster import ENABLE, INSTALL, VIPS, ClusterCase, report
from tests.labs.hosts.draining import OBSERVED, with_draining
from tests.labs.hosts.installations import PIP_PACKAGES
from tests.labs.hosts.machines import COMMAND_LIMIT, build_tree_with_downloads, output
from tests.labs.hosts.proxy import CERTIFICATE, FILE, VIP, GuideCase
from tests.labs.hosts.proxy_draining import DrainingGuideCase, Load
from tests.labs.hosts.traffic import Connections
from tests.real.end_to_end.releases import LAST_RELEASE
from tests.support.proxy_guide import listeners
from tests.support.quiet import quiet_hosts
from tests.support.waiting import wait_until

MINUTES = 15  # for all tests of this module

KEEPALIVED = f"""\
vrrp_script proxy {{
    script "/usr/bin/curl -sf http://127.0.0.1/"
    interval 1
    fall 3
    rise 2
}}
vrrp_instance web {{
    interface eth0
    virtual_router_id 51
    priority PRIORITY
    nopreempt
    virtual_ipaddress {{
        {VIP}
    }}
    track_script {{
        proxy
    }}
}}
"""
# A service that records whether its host still has a VIP when it is stopped.
WITNESS = """\
[Service]
ExecStart=sleep infinity
ExecStop=sh -c 'ip -br address show eth0 > /mnt/%H.addresses'
[Install]
WantedBy=multi-user.target
"""
# The singleton job of the services guide, beside a server. The job records a complete stop.
JOB = {"type": "failover", "exclusive": True, "data": ["nightly"], "units": ["backup.timer"]}
JOB_UNITS = {
    "backup.timer": "[Timer]\nOnActiveSec=0\nAccuracySec=1us\n",
    "backup.service": """\
[Service]
ExecStart=sh -c 'echo %H started >> /mnt/job; exec sleep infinity'
ExecStop=sh -c 'echo %H stopping >> /mnt/job; sleep 3; echo %H stopped >> /mnt/job'
TimeoutStopSec=5
""",
    "server.service": """\
[Service]
ExecStart=python3 /srv/connections.py serve
[Install]
WantedBy=multi-user.target
""",
}
# A service that nothing orders before flip. The hooks start and stop it as flip's user.
HOOKED = {
    "type": "failover",
    "data": ["worker"],
    "alive": ["/bin/sh", "-c", "systemctl start worker.service"],
    "down": ["/bin/sh", "-c", "systemctl stop worker.service"],
}
WORKER = """\
[Service]
ExecStart=sh -c 'echo %H started >> /mnt/job; exec sleep infinity'
"""
WORKER_RULE = """\
polkit.addRule(function (action, subject) {
    if (subject.user == "flip" && action.lookup("unit") == "worker.service") {
        return polkit.Result.YES;
    }
});
"""
PROMPT = 15  # seconds for a stop that waits for nothing, on a busy machine


def outcomes(host, boot=0):
    """Return what the handover unit has logged."""
    log = host.run(f"journalctl -q -o cat --boot={boot} -t flip")
    return [line for line in log.splitlines() if line.startswith("handover before the stop")]


def failures_of(results):
    """Report the failed requests by kind of error, and return them."""
    failures = [result for result in results if result.error]
    errors = Counter(result.error.partition("(")[0] for result in failures)
    report(f"{len(failures)} of {len(results)} requests failed {dict(errors)}")
    return failures


class DrainingScenarios:
    def test_no_request_fails_while_each_host_is_rebooted(self):
        """lb2 is rebooted right after the failback, while connections still finish on it."""
        load = Load(self.network)
        with quiet_hosts(self.hosts):
            for host in self.hosts:
                host.shut_down("reboot")
                self.revive(host)
                self.wait_until_served_by(self.lb1)
            results = load.stop()
        for host in self.hosts:
            report(f"{host}: {outcomes(host, boot=-1)}")
        assert_that(failures_of(results), empty())
        served = {(result.kind, result.host) for result in results}
        assert_that(served, has_item(("download", "lb2")))


class DrainingHaproxyTests(DrainingScenarios, DrainingGuideCase):
    proxy = "haproxy"
    proxy_file = "/etc/haproxy/haproxy.cfg"
    http2 = "alpn http/1.1"

    def test_no_request_fails_while_flip_is_stopped_and_started(self):
        load = Load(self.network)
        self.lb1.run("systemctl stop flip")
        self.lb1.run("systemctl start flip")
        self.wait_until_served_by(self.lb1)
        report(outcomes(self.lb1))
        assert_that(failures_of(load.stop()), empty())


class DrainingNginxTests(DrainingScenarios, DrainingGuideCase):
    proxy = "nginx"
    proxy_file = "/etc/nginx/conf.d/vip.conf"
    http2 = "http2"


def has_vip(host):
    return output("ip", "-n", host.namespace, "address", "show", "eth0", "to", VIPS[0])


class SecondSystemCase(ClusterCase):
    """Three hosts with a VIP that drains, and a second system."""

    def start_with(self, system, files, prepare):
        self.boot(3)
        self.everywhere(INSTALL)
        self.initialize()
        for host in self.hosts:
            host.write("/srv/connections.py", Path(connections.__file__).read_text())
            for name, text in JOB_UNITS.items():
                host.write(f"/etc/systemd/system/{name}", text)
            for path, text in files.items():
                host.write(path, text)
            settings = json.loads(with_draining(host.run(f"cat {FILE}")))
            settings["cluster"]["system"]["backup"] = system
            for server in settings["servers"].values():
                server["systems"].append("backup")
            host.write("/root/edited", json.dumps(settings))
        self.everywhere(f"cp /root/edited {FILE}; {prepare}")
        self.everywhere(f"systemctl enable --now server; {ENABLE}")
        self.wait_until_healthy()

    def job_log(self):
        path = self.network.shared / "job"
        return path.read_text().splitlines() if path.exists() else []


class HookServiceTests(SecondSystemCase):
    def test_service_moves_at_once_while_the_vip_drains(self):
        files = {
            "/etc/systemd/system/worker.service": WORKER,
            "/etc/polkit-1/rules.d/50-worker.rules": WORKER_RULE,
        }
        self.start_with(HOOKED, files, "systemctl daemon-reload")
        owner, peer, _ = self.hosts
        wait_until(lambda: has_vip(owner), "the first host has the VIP")
        wait_until(lambda: self.job_log()[-1:] == [f"{owner} started"], "it runs the service")
        earlier = len(self.job_log())
        clients = Connections(self.network, [], VIPS[:1], 6)
        owner.attempt("systemctl reboot")
        wait_until(lambda: has_vip(peer), "the VIP has moved")
        time.sleep(OBSERVED)
        moved = self.job_log()[earlier:]
        assert_that(clients.stop(), equal_to(0))
        assert_that(moved, equal_to([f"{peer} started"]))


class SingletonJobTests(SecondSystemCase):
    def test_vip_drains_at_a_reboot_and_then_the_job_stops(self):
        self.start_with(JOB, {}, "flip allow backup.timer")
        owner, peer, _ = self.hosts
        wait_until(lambda: has_vip(owner), "the first host has the VIP")
        wait_until(lambda: self.job_log()[-1:] == [f"{owner} started"], "it runs the job")
        earlier = len(self.job_log())
        clients = Connections(self.network, [], VIPS[:1], 6)
        owner.attempt("systemctl reboot")
        wait_until(lambda: has_vip(peer), "the VIP has moved")
        time.sleep(OBSERVED)
        assert_that(self.job_log()[earlier:], empty())
        assert_that(clients.stop(), equal_to(0))

        owner.nspawn.wait(COMMAND_LIMIT)
        owner.cut_power()
        wait_until(lambda: f"{peer} started" in self.job_log()[earlier:], "the job has moved")
        moved = [f"{owner} stopping", f"{owner} stopped", f"{peer} started"]
        assert_that(self.job_log()[earlier:], equal_to(moved))
        owner.power_on()
        owner.wait_until_booted()
        report(outcomes(owner, boot=-1))
        assert_that(outcomes(owner, boot=-1), has_item(contains_string("other nodes serve ip")))


class PlainCase(GuideCase):
    """The guide's pair without draining. The VIP does not fail back, so each reboot moves it."""

    def setUp(self):
        super().setUp()
        _, https = listeners(self.proxy)
        for host in self.hosts:
            host.run(f"cd; {CERTIFICATE}")
            self.add_to_proxy(host, [https])
        self.change_setting("failback")

    def reboot_each_owner(self, wait_for_standby):
        """Return the errors of the refused connections."""
        load = Load(self.network)
        for host, peer in (self.hosts, reversed(self.hosts)):
            self.wait_until_served_by(host)
            host.shut_down("reboot")
            self.wait_until_served_by(peer)
            self.revive(host)
            wait_for_standby(host)
        errors = [result.error for result in failures_of(load.stop())]
        return [error for error in errors if "Refused" in error]


class PlainScenarios:
    def test_no_connection_is_refused_while_each_owner_is_rebooted(self):
        refused = self.reboot_each_owner(lambda host: self.wait_until_healthy())
        for host in self.hosts:
            report(f"{host}: {outcomes(host, boot=-1)}")
        assert_that(refused, empty())

    def test_keepalived_for_comparison(self):
        """It stops together with the proxy, so only chance decides what is refused."""
        tree = build_tree_with_downloads(["keepalived"])
        archives = self.network.shared / "archives"
        shutil.copytree(tree / "var/cache/apt/archives", archives)
        self.everywhere("systemctl disable --now flip nftables")
        for host, priority in zip(self.hosts, ("101", "100"), strict=True):
            host.write("/etc/keepalived/keepalived.conf", KEEPALIVED.replace("PRIORITY", priority))
            host.run(
                "cp /mnt/archives/*.deb /var/cache/apt/archives; apt-get install -y keepalived"
            )
            self.wait_until_served_by(self.lb1)

        def wait_for_standby(host):
            log = "journalctl -q -b -u keepalived"
            wait_until(lambda: "succeeded" in host.run(log), f"{host} is a working standby")

        wait_for_standby(self.lb2)
        self.reboot_each_owner(wait_for_standby)
        self.wait_until_served_by(self.lb1)


class PlainHaproxyTests(PlainScenarios, PlainCase):
    proxy = "haproxy"
    proxy_file = "/etc/haproxy/haproxy.cfg"


class PlainNginxTests(PlainScenarios, PlainCase):
    proxy = "nginx"
    proxy_file = "/etc/nginx/conf.d/vip.conf"


class UnitTests(ClusterCase):
    """The handover unit of each kind of installation, on a pair."""

    def start_pair(self, enable=ENABLE):
        self.initialize()
        for host in self.hosts:
            host.write("/etc/systemd/system/witness.service", WITNESS)
        self.everywhere(f"systemctl enable --now witness; {enable}")
        self.wait_until_healthy()
        (self.owner,) = self.holders(VIPS[0])

    def reboot_owner(self):
        """Return the addresses that the owner had when its services were stopped."""
        self.owner.shut_down("reboot")
        self.owner.power_on()
        self.owner.wait_until_booted()
        self.wait_until_healthy()
        return (self.network.shared / f"{self.owner}.addresses").read_text()

    def assert_reboot_hands_over(self):
        assert_that(self.reboot_owner(), is_not(contains_string(VIPS[0])))
        assert_that(outcomes(self.owner, boot=-1), has_item(contains_string("other nodes serve")))

    def assert_mask_turns_it_off(self, unit):
        self.owner.run(f"systemctl mask {unit}")
        self.reboot_owner()
        assert_that(outcomes(self.owner, boot=-1), empty())

    def test_upgrade_from_the_last_release_needs_no_further_step(self):
        self.boot(2)
        shutil.copy(packages.earlier(LAST_RELEASE), self.network.shared / "earlier.deb")
        self.everywhere("apt-get install -y /mnt/earlier.deb")
        self.start_pair()
        self.owner.run(INSTALL)  # the peer stays on the earlier release
        self.wait_until_healthy()
        self.assert_reboot_hands_over()
        self.assert_mask_turns_it_off("flip-handover")

    def test_setup_starts_the_unit_of_a_running_node(self):
        self.boot(2, PIP_PACKAGES)
        pip_install.install(self.hosts)
        self.start_pair()
        self.owner.run(f"systemctl stop flip-handover; {pip_install.SETUP}")
        self.assert_reboot_hands_over()
        self.assert_mask_turns_it_off("flip-handover")
        self.owner.run(pip_install.SETUP)

    def test_node_with_an_explicit_id(self):
        self.boot(2)
        self.everywhere(INSTALL)
        self.start_pair("systemctl enable --now flip@$(hostname)")
        self.assert_reboot_hands_over()
        self.assert_mask_turns_it_off("flip-handover@.service")

    def test_only_a_stop_of_a_running_node_waits_and_never_for_long(self):
        self.boot(2)
        self.everywhere(INSTALL)
        self.start_pair()
        owner = self.owner
        (peer,) = (host for host in self.hosts if host is not owner)
        settings, _ = parse(owner.run(f"cat {FILE}").encode())
        settings["cluster"]["system"]["ip"].setdefault("config", {})["connection_draining"] = (
            600_000
        )
        owner.write("/root/edited", json.dumps(settings))
        owner.run(f"cp /root/edited {FILE}; flip reload")

        self.assert_undisturbed(lambda: owner.run("systemctl restart flip-handover; flip restart"))
        crashed = owner.unit("MainPID")
        owner.run(f"kill -KILL {crashed}")
        wait_until(lambda: owner.unit("MainPID") not in (crashed, "0"), "the node has restarted")
        wait_until(
            lambda: not owner.attempt("systemctl is-active flip-handover").returncode, "unit"
        )
        assert_that(outcomes(owner), empty())

        wait_until(lambda: self.holders(VIPS[0]) == [owner], "the VIP is back")
        peer.run("systemctl stop flip")
        began = time.monotonic()
        owner.run("systemctl stop flip")
        assert_that(time.monotonic() - began, less_than(PROMPT))
        (outcome,) = outcomes(owner)
        assert_that(outcome, contains_string("no peer can take over"))

        self.everywhere("systemctl start flip")
        frozen = owner.unit("MainPID")
        owner.run(f"kill -STOP {frozen}; systemctl stop --no-block flip")
        wait_until(lambda: len(outcomes(owner)) > 1, "the wait for a frozen node has ended")
        assert_that(outcomes(owner)[1], contains_string("No response on"))
        owner.attempt(f"kill -CONT {frozen}")
        wait_until(lambda: owner.unit("MainPID") == "0", "the node has stopped")
        assert_that(owner.run("systemctl show -P Result flip-handover"), equal_to("success"))
