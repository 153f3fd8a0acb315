"""docs/guides/containers.md, typed as it is printed, while a client pings the VIP."""

import json
import re
import sys
from contextlib import contextmanager
from functools import cached_property
from pathlib import Path
from unittest import SkipTest

from hamcrest import assert_that, contains_string, equal_to, is_not, less_than, matches_regexp

from benchmarks.alerts import webhook
from flip.config.parsing.document import parse
from tests.labs.container.base import BASE_IMAGE
from tests.labs.container.engines import GUIDE, ContainerHost
from tests.labs.hosts import connections
from tests.labs.hosts.cluster import ENABLE, INSTALL, ClusterCase, report
from tests.labs.hosts.draining import assert_connections_survive, with_draining
from tests.labs.hosts.machines import GATEWAY, Network, output
from tests.labs.hosts.pip_install import copy_checkout
from tests.labs.hosts.traffic import Pings
from tests.support.proxy_guide import step
from tests.support.required import require
from tests.support.versions import state_version
from tests.support.waiting import wait_until

VIP = "192.0.2.10"
HANDOVER = 1.0  # seconds of outage
FAILOVER = 8.0
ROUNDS = 3
NETWORK_CAPABILITIES = (12, 13)  # CAP_NET_ADMIN and CAP_NET_RAW
HEALTH = "docker exec flip flip health"
LOG_LIMIT = 10  # megabytes
NEWER_VERSION = "99.0.0"
ADDED_SIZE = 280e6  # bytes beyond the base; a second copy of the package's files would exceed it
# What scripts, and the states of earlier images, can rely on.
TOOLS = """
for name in flip twistd python3 ip ping host; do command -v $name; done
/usr/bin/python3 -c "import boto3, hcloud, openstack"
/opt/flip/bin/flip version
test -x /opt/flip/lib/python3.11/site-packages/flip/hooks/ip_down
test -x /opt/flip/share/flip/etc/hooks/systemd_unit
test -s /usr/share/doc/flip-ha/copyright
"""


def commands(words):
    """Return the guide's only block of commands with some words."""
    return step(words, GUIDE).script


INIT = commands("init --node")
START = commands("ALL --cap-add")


def invitation(printed):
    """Return the line that ``flip init`` prints for the other hosts."""
    return re.search(r"^flip init --from .*\n", printed, re.M)[0]


def process_status(pid):
    """Return the first word of each field in /proc/PID/status."""
    return dict(re.findall(r"^(\w+):[ \t]+(\S+)", Path("/proc", pid, "status").read_text(), re.M))


class ContainerCase(ClusterCase):
    """The empty hosts web1 and, from its first use, web2."""

    def setUp(self):
        require("docker-compose", "dpkg-scanpackages")
        self.lan = Network(self)
        self.web1 = ContainerHost(self.lan, 1)

    @cached_property
    def web2(self):
        return ContainerHost(self.lan, 2)

    @cached_property
    def nodes(self):
        return [self.web1, self.web2]

    def set_up_pair(self, start=START):
        self.web2.run(commands("init --from"), invitation(self.web1.run(INIT)))
        self.start_pair(start)

    def start_pair(self, start=START):
        for host in self.nodes:
            host.run(start)
        self.wait_until_settled()

    def change_configuration(self, change):
        """Commit a change of the configuration's text on web1, and save it on every host."""
        directory = f"cd '{self.lan.shared}'\n"
        edit = commands("flip diff")
        self.web1.run(f"{directory}EDITOR=true\n{edit}")
        edited = self.lan.shared / "edited.json"
        edited.write_text(change((self.lan.shared / "cluster.json").read_text()))
        self.web1.run(f"{directory}EDITOR='cp {edited}'\n{edit}{commands('flip apply')}")
        for host in self.nodes:
            self.wait_for_success(host, commands("config --save"))

    def wait_for_success(self, host, script):
        wait_until(
            lambda: host.attempt(script).returncode == 0,
            lambda: f"{host}: {script}: {host.attempt(script).stdout}",
            interval=1,
        )

    def wait_for_owner(self, owner):
        return wait_until(
            lambda: [host for host in self.nodes if host.has(VIP)] == [owner],
            f"only {owner} has the VIP",
            interval=0.1,
        )

    def wait_until_settled(self):
        self.wait_for_owner(self.web1)
        for host in self.nodes:
            self.wait_for_success(host, HEALTH)

    @contextmanager
    def outage(self, event, limit):
        pings = Pings(self.lan, [VIP])
        yield
        pings.stop()
        report(f"{event}: {pings}")
        assert_that(pings.outage, less_than(limit))

    def kill_owner(self):
        with self.outage("kill", FAILOVER):
            self.web1.run("docker kill flip")
            report(f"only the peer has the VIP after {self.wait_for_owner(self.web2):.1f} s")

    def assert_confined(self, host, capabilities):
        granted = process_status(host.inspect("State.Pid"))["CapEff"]
        assert_that(int(granted, 16), equal_to(sum(1 << number for number in capabilities)))
        written = host.attempt("docker exec flip touch /file")
        assert_that(written.stdout, contains_string("Read-only"))
        assert_that(host.log_limit(), equal_to(LOG_LIMIT))


class PairTests(ContainerCase):
    """Two nodes and a witness."""

    def test_stop_hands_the_vip_over(self):
        self.set_up_pair()
        self.assert_confined(self.web1, NETWORK_CAPABILITIES)
        assert_that(self.web1.run(commands("flip status")), contains_string(VIP))
        for _ in range(ROUNDS):
            with self.outage("stop and start", HANDOVER):
                self.web1.run("docker stop flip")
                assert_that(self.web1.inspect("State.ExitCode"), equal_to("0"))
                self.wait_for_owner(self.web2)
                self.web1.run("docker start flip")
                self.wait_until_settled()

    def test_packaged_node_restarts_in_place_and_saves_its_file(self):
        self.set_up_pair()
        self.web1.run("docker exec -i flip sh -e", TOOLS)
        installed = self.web1.run("docker exec flip dpkg-query -Wf '${Package} ${Status}\\n'")
        assert_that(installed, contains_string("flip-ha install ok installed"))
        assert_that(installed, is_not(contains_string("python")))

        pid, pings = self.web1.inspect("State.Pid"), Pings(self.lan, [VIP])
        self.web1.run("docker exec flip flip restart")
        pings.stop()
        assert_that((self.web1.inspect("State.Pid"), pings.lost), equal_to((pid, 0)))
        assert_that(self.web1.passes_health_check())
        self.change_configuration(with_draining)
        log = self.web1.run("docker logs flip")
        assert_that(log, is_not(matches_regexp("Traceback|plugin cache|Read-only")))

    def test_connections_survive_a_move_and_a_move_back_with_draining(self):
        server = [sys.executable, "-I", connections.__file__, "serve"]
        for host in self.nodes:
            self.lan.spawn(*server, namespace=host.namespace)
        self.set_up_pair()
        for host in self.nodes:
            self.assert_confined(host, NETWORK_CAPABILITIES)
            host.run("docker exec flip sh -c '! command -v nft'")
        self.change_configuration(with_draining)
        self.wait_until_settled()
        assert_connections_survive(self.lan, self.nodes, flip="docker exec flip flip")

    def test_alerts_reach_a_mail_server_and_a_webhook(self):
        require("aiosmtpd")
        mail, posts = self.lan.directory / "mail", self.lan.directory / "posts"
        self.lan.spawn("aiosmtpd", "-nl", f"{GATEWAY}:25", "-c", "aiosmtpd.handlers.Mailbox", mail)
        self.lan.spawn(sys.executable, "-I", webhook.__file__, "80", "200", posts)
        self.set_up_pair()
        settings, _ = parse(self.web1.run("docker exec flip cat /etc/flip/flip.json").encode())
        settings["alert"] = {"mail": "ops", "smtp": GATEWAY, "webhook": f"http://{GATEWAY}/"}
        edited = self.lan.shared / "edited.json"
        edited.write_text(json.dumps(settings))
        self.web1.run(f"EDITOR='cp {edited}'\n{commands('flip reload')}")
        self.wait_for_success(self.web2, "docker exec flip flip test-notify")

        self.kill_owner()
        for inbox in (mail, posts):
            self.wait_for_success(self.web2, f"grep -r 'served by web2; web1 is down' {inbox}")
        self.web2.run("docker stop flip")
        assert_that(self.web2.inspect("State.ExitCode"), equal_to("0"))
        for inbox in (mail, posts):
            self.web2.run(f"grep -r 'CRITICAL: {VIP}' {inbox}")

    def test_killed_container_leaves_no_vip_behind(self):
        self.set_up_pair()
        self.kill_owner()
        with self.outage("start", HANDOVER):
            self.web1.run("docker start flip")
            self.wait_until_settled()

    def test_docker_compose_starts_the_same_node(self):
        self.set_up_pair(commands("docker-compose up"))
        assert_that(self.web1.run("docker exec flip flip status"), contains_string(VIP))
        self.assert_confined(self.web1, NETWORK_CAPABILITIES)
        assert_that(self.web1.passes_health_check())
        self.kill_owner()

    def test_compose_plugin_starts_the_same_node(self):
        if self.web1.attempt("docker compose version").returncode != 0:
            raise SkipTest("needs Docker, and $DOCKER_CONFIG/cli-plugins/docker-compose")
        self.set_up_pair(commands("docker compose up"))
        self.assert_confined(self.web1, NETWORK_CAPABILITIES)
        self.kill_owner()

    def test_health_check_fails_for_a_frozen_daemon_but_not_for_a_dead_peer(self):
        self.set_up_pair()
        self.kill_owner()
        assert_that(self.web2.attempt(HEALTH).returncode, is_not(0))
        assert_that(self.web2.passes_health_check())
        self.web2.run(f"kill -STOP {self.web2.inspect('State.Pid')}")
        assert_that(not self.web2.passes_health_check())
        self.web1.run("docker start flip")
        self.web2.run("docker restart flip")
        self.wait_until_settled()

    def test_newer_image_replaces_both_nodes(self):
        self.set_up_pair()
        sources = self.lan.shared / "checkout"
        copy_checkout(sources)
        state_version(sources, NEWER_VERSION)
        self.web1.build_image(sources)
        self.web1.run(commands("docker save"))
        self.wait_until_settled()  # building or loading an image can make a node slow
        for host in self.nodes:
            with self.outage(f"replacement on {host}", HANDOVER):
                host.run(commands("docker rm"))
                host.run(START)
                self.wait_until_settled()
            assert_that(host.run("docker exec flip flip version"), contains_string(NEWER_VERSION))

    def test_node_recovers_from_lost_volumes(self):
        self.set_up_pair()
        added = "192.0.2.11"
        editor = f'sed -i s/{VIP}/{VIP}","{added}/'  # web2's file is then outdated
        self.web1.run(f"EDITOR='{editor}'\n{commands('flip reload')}")
        for volumes in ("flip-config", "flip-state", "flip-config flip-state"):
            with self.outage(f"loss of {volumes}", HANDOVER):
                self.web1.run(f"docker stop flip; docker rm flip; docker volume rm {volumes}")
                if "flip-config" in volumes:
                    self.web1.run(commands("ssh web2 docker exec"))
                self.web1.run(START)
                self.wait_until_settled()
            self.web1.attempt("docker exec flip flip reload")  # it may refuse an outdated file
            assert_that(self.web1.run("docker exec flip flip config"), contains_string(added))


class ArbiterTests(ContainerCase):
    """A third node."""

    def test_arbiter_votes_without_capabilities(self):
        self.set_up_pair()
        web3 = ContainerHost(self.lan, 3)
        self.nodes.append(web3)
        printed = self.web1.run(commands("flip invite"))
        web3.run(commands("flip join"), max(printed.split(), key=len) + "\n")
        web3.run(commands("/tmp --cap-drop"))
        self.assert_confined(web3, [])
        self.wait_for_success(web3, "docker logs flip | grep ready:")
        for host in reversed(self.nodes):
            host.run(commands("config --save"))
        self.wait_until_settled()
        self.kill_owner()
        self.web2.run("docker kill flip")
        wait_until(lambda: web3.attempt(HEALTH).returncode == 2, "quorum is lost", interval=1)
        assert_that(web3.passes_health_check())


class AdviceTests(ContainerCase):
    """What an operator reads after leaving out a part of the guide."""

    def assert_refuses(self, script, advice):
        result = self.web1.attempt(script)
        assert_that(result.returncode, is_not(0), result.stdout)
        assert_that(result.stdout, contains_string(advice))
        assert_that(result.stdout, is_not(contains_string("Traceback")))

    def assert_logs(self, start, advice):
        def log():
            return self.web1.run("docker logs flip")

        self.web1.run(start.replace("--restart always", ""))
        wait_until(lambda: advice in log(), log, interval=1)
        assert_that(log(), is_not(contains_string("Traceback")))
        self.web1.remove_containers()

    def test_init_prints_the_start_command_of_the_guide(self):
        printed = self.web1.run(INIT)
        assert_that(" ".join(printed.split()), contains_string(" ".join(START.split())))
        assert_that(printed, is_not(contains_string("systemctl")))

    def test_missing_file(self):
        self.assert_logs(START, "flip init")

    def test_missing_volume(self):
        self.assert_refuses(INIT.replace("-v flip-config:/etc/flip", ""), "volume")
        self.web1.run(INIT)
        self.assert_logs(START.replace("-v flip-state:/var/lib/flip", ""), "volume")

    def test_missing_capability(self):
        self.web1.run(INIT)
        for option in ("--cap-add NET_ADMIN", "--cap-add NET_RAW"):
            self.assert_logs(START.replace(option, ""), option)

    def test_missing_host_network(self):
        option = "--network host"
        self.assert_refuses(INIT.replace(option, "--network none"), option)
        self.web1.run(INIT)
        self.assert_logs(START.replace(option, "--network none"), option)


class SizeTests(ContainerCase):
    """The image against the package."""

    def test_image_has_the_files_of_the_package_once(self):
        inspect = "docker image inspect --format '{{.Size}}'"
        base, image = (int(self.web1.run(f"{inspect} {name}")) for name in (BASE_IMAGE, "flip"))
        report(f"{image / 1e6:.0f} MB, of which the base has {base / 1e6:.0f} MB")
        assert_that(image - base, less_than(ADDED_SIZE))

    def test_node_needs_at_most_a_tenth_more_memory_than_a_packaged_one(self):
        self.set_up_packaged_pair()
        self.set_up_pair()
        for contained, packaged in zip(self.nodes, self.hosts, strict=True):
            (processes,) = packaged.cgroup.glob("**/flip.service/cgroup.procs")
            expected = self.memory(f"{packaged}, package", processes.read_text().split())
            daemon = contained.inspect("State.Pid")
            pids = output("ps", "-opid=", "--pid", daemon, "--ppid", daemon).split()
            assert_that(self.memory(f"{contained}, image", pids), less_than(1.1 * expected))
            self.memory(f"{contained}, the engine's monitor", [process_status(daemon)["PPid"]])

    def set_up_packaged_pair(self):
        self.boot(2)
        self.everywhere(INSTALL)
        first, second = self.hosts
        second.run(invitation(first.run(INIT.splitlines()[-1])))
        self.everywhere(ENABLE)
        self.wait_until_healthy()

    def memory(self, title, pids):
        """Report and return the resident memory of processes, in MiB."""
        resident = sum(int(process_status(pid)["VmRSS"]) for pid in pids) / 1024
        report(f"{title}: {resident:.1f} MiB, processes: {len(pids)}")
        return resident
