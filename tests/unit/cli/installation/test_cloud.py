"""``flip init --cloud`` and ``flip check`` try the cloud, and say what is wrong."""

import os
import subprocess
from subprocess import PIPE
from types import SimpleNamespace

from hamcrest import all_of, assert_that, contains_string, empty, equal_to, has_entries, is_not
from twisted.internet import defer, task

from flip.cli.installation import cloud_review, init_settings, invitation
from flip.cloud.worker.messages import CloudReply
from flip.cluster.consensus.host import LocalHost
from flip.config import load
from flip.config.loading import read_document
from flip.config.validation import readable_secrets
from flip.kernel.interface import Assigned
from flip.kernel.subnets import Subnets
from flip.node.cloud_trial import CloudTrial
from flip.units.service_trial import CHECK_LIMIT
from tests.real.cloud.lab import hetzner
from tests.real.cloud.lab.gateway import Gateway
from tests.support import manual
from tests.unit.cli.init_case import InitCommandCase
from tests.unit.kernel.fake import on

VIP, OTHER = "203.0.113.7", "203.0.113.8"
PAIR = f"--node a=127.0.0.1 --node b=127.0.0.2 --vip {VIP} --cloud hetzner"
THREE = f"{PAIR} --node c=127.0.0.3"
WORKS = "the cloud's API works"


def having(*texts):
    return all_of(*map(contains_string, texts))


class CloudCase(InitCommandCase):
    """A host with a /32 from DHCP, whose default route leads through `interfaces[0]`."""

    def setUp(self):
        super().setUp()
        self.move_to("127.0.0.1")
        self.table.addresses[on("127.0.0.1")] = Assigned(until=3600)
        self.patch(init_settings, "interfaces_for", lambda ips: {ip: [] for ip in ips})
        self.patch(LocalHost, "subnets", self.subnets)
        self.has_route = True

    def subnets(self, vips, routed=()):
        return Subnets(exits=dict.fromkeys(routed, self.interfaces[0] if self.has_route else None))

    def succeed(self, options):
        assert_that(self.init(options), equal_to(0), self.err.getvalue())
        return self.err.getvalue()

    def check(self, status=0):
        """Run ``flip check``, and return its complaints about the cloud and the witness."""
        for stream in (self.out, self.err):
            stream.seek(0)
            stream.truncate()
        assert_that(self.flip("check", "-c", str(self.file)), equal_to(status), self.err.getvalue())
        lines = (self.out.getvalue() + self.err.getvalue()).splitlines()
        relevant = (line for line in lines if "cloud" in line or "witness.ping" in line)
        return "\n".join(line for line in relevant if " is valid " not in line)

    def give_credentials(self, mode=0o600, **variables):
        self.file.parent.mkdir(exist_ok=True)
        path = self.file.with_name("cloud.env")
        path.write_text("".join(f"{name}={value}\n" for name, value in variables.items()))
        path.chmod(mode)


class ScriptedTests(CloudCase):
    """The trial runs in this process, with scripted replies of the worker and of the witness."""

    def setUp(self):
        super().setUp()
        self.replies = {}  # by verb; None never arrives
        self.calls = []
        self.answering = {"192.0.2.254"}
        self.patch(cloud_review, "try_service", self.try_service)

    def try_service(self, unit, path, id, program):
        clock = task.Clock()
        listeners = []
        link = SimpleNamespace(call=self.call, close=lambda: None)
        echo = SimpleNamespace(start=listeners.append, stop=listeners.clear, trouble=None)
        echo.ask = lambda ip, nonce: ip in self.answering and listeners[0](ip, nonce)
        trial = defer.ensureDeferred(CloudTrial(clock, load(path, id=id)).run(lambda _: link, echo))
        clock.pump([0.5] * int(2 * CHECK_LIMIT))
        return self.successResultOf(trial)

    def call(self, verb, address=""):
        self.calls.append((verb, address))
        reply = self.replies.get(verb, CloudReply())
        return defer.Deferred() if reply is None else defer.succeed(reply)

    def test_all_hosts_get_one_file_whatever_their_interface_is_called(self):
        printed = self.succeed(f"{THREE} --vip {OTHER}")
        assert_that(printed, having(f"VIP {VIP} on eth0", WORKS, "no credentials"))
        assert_that(printed, is_not(contains_string("warning")))
        rehearsals = [("rehearse", VIP), ("rehearse", OTHER)]
        assert_that(self.calls, equal_to([("read", ""), ("strangers", ""), *rehearsals]))
        system = {"provider": "address", "type": "failover", "data": [VIP, OTHER]}
        written = read_document(self.file).value["cluster"]["system"]
        assert_that(written, equal_to({"ip": system | {"cloud": "hetzner"}}))
        assert_that(self.check(), empty())
        assert_that(self.out.getvalue(), having(WORKS))

        self.succeed(f"{THREE} --vip {OTHER}")
        files, line = self.files(), self.out.getvalue().removeprefix("flip init ")
        self.move_to("127.0.0.2")
        self.interfaces = ["enp1s0"]
        assert_that(self.succeed(line), having(f"VIP {VIP} on enp1s0", WORKS))
        assert_that(self.files(), equal_to(files))

    def test_host_without_a_route_is_refused(self):
        self.has_route = False
        self.assert_refused(THREE, "default route")

    def test_path_names_a_program(self):
        self.succeed(f"{THREE} --cloud '/bin/true --zone 1'")
        (system,) = read_document(self.file).value["cluster"]["system"].values()
        assert_that(system, has_entries(cloud={"run": ["/bin/true", "--zone", "1"]}))

    def test_unusable_options_are_refused(self):
        self.assert_refused(f"{THREE} --cloud azure", "expected aws, hetzner, openstack, or")
        self.assert_refused(f"{THREE} --type shard", '"type": "failover"')
        self.assert_refused(f"{THREE} --connection-draining", "connection_draining")
        self.assert_refused(f"{THREE} --arbiter c=127.0.0.4", "given twice")
        self.assert_refused("--from - --cloud aws", "--cloud cannot be used with --from")
        self.assert_refused("--from - --arbiter c=127.0.0.3", "--arbiter cannot be used")

    def test_error_that_needs_an_operator_stops_init_but_not_check(self):
        for verb, error, advice in (
            ("read", "unable to authenticate", "check the credentials in"),
            ("read", "the SDK is missing; run: python -m pip install hcloud", "install hcloud\n"),
            ("rehearse", "the token may only read", "give the credentials the permissions"),
        ):
            self.move_to("127.0.0.1")
            failing = self.replies = {verb: CloudReply(error=error, is_lasting=True)}
            self.assert_refused(THREE, advice)
            self.replies = {}
            self.succeed(THREE)
            self.replies = failing
            self.assert_refused(THREE, error)  # and the earlier files stay
            assert_that(self.check(), having("warning:", error))

    def test_address_that_the_cloud_cannot_route_here_stops_both(self):
        fault = "it needs a private address of its own; add one"
        self.succeed(THREE)
        self.replies = {"read": CloudReply(faults={VIP: fault})}
        assert_that(self.check(status=2), having(VIP, fault))
        self.move_to("127.0.0.1")
        self.assert_refused(THREE, f"cannot route {VIP} to this host: {fault}")

    def test_outage_stops_neither(self):
        for replies, reason in (
            ({"read": CloudReply(error="unavailable")}, "unavailable"),
            ({"rehearse": CloudReply(error="too many requests")}, "too many requests"),
            ({"read": None}, "no result within"),
        ):
            self.replies = replies
            self.move_to("127.0.0.1")
            printed = self.succeed(THREE)
            assert_that(printed, all_of(having("warning:", reason), is_not(having(WORKS))))
            assert_that(self.check(), having("warning:", reason))
            assert_that(self.out.getvalue(), all_of(having("FAILED"), is_not(having(WORKS))))

    def test_check_for_a_different_host_calls_nothing(self):
        self.succeed(THREE)
        self.calls.clear()
        for options in (["--id", "b"], ["--file-only"]):
            assert_that(self.flip("check", "-c", str(self.file), *options), equal_to(0))
        assert_that(self.calls, empty())

    def test_pair_needs_a_witness_that_answers(self):
        self.succeed(PAIR)
        line = self.out.getvalue().removeprefix("flip init ")
        self.answering = {"192.0.2.253"}
        assert_that(self.check(), having("warning:", "cannot fail over", "arbiter"))
        self.move_to("127.0.0.2")
        self.assert_refused(line, "--arbiter ID=IP")
        self.assert_refused(PAIR, "--arbiter ID=IP")
        self.succeed(f"{PAIR} --witness 192.0.2.252 --witness 192.0.2.253")

    def test_arbiter_replaces_the_witness_and_needs_no_cloud(self):
        self.answering = set()
        self.succeed(f"{PAIR} --arbiter c=127.0.0.3")
        line = self.out.getvalue().removeprefix("flip init ")
        self.move_to("127.0.0.3")
        self.calls.clear()
        assert_that(self.succeed(line), is_not(contains_string("warning")))
        config = load(self.file)
        assert_that((config.me.systems, config.witness, self.calls), equal_to(((), None, [])))

    def test_credentials_that_everyone_can_read_are_refused(self):
        def chmod_for(file):  # whatever the modes of the test's directories
            return "chmod o-r" if file.stat().st_mode & 0o004 else None

        self.patch(readable_secrets, "chmod_for", chmod_for)
        self.give_credentials(0o644, HCLOUD_TOKEN="secret")
        self.assert_refused(THREE, "cloud.env; run chmod o-r")
        self.give_credentials(0o640, HCLOUD_TOKEN="secret")
        self.succeed(THREE)
        assert_that(self.check(), empty())


class WorkerTests(CloudCase):
    """The trial is a process, whose worker calls Hetzner's SDK or a program."""

    def setUp(self):
        super().setUp()
        self.gateway = Gateway(hetzner.HetznerApi(["127.0.0.1"], [VIP]), ("127.0.0.1", 0))
        self.gateway.start()
        self.addCleanup(self.gateway.close)
        self.variables = hetzner.HetznerApi.environment(self.gateway.url)

    def test_trial_moves_nothing_and_the_token_stays_in_its_file(self):
        self.give_credentials(**self.variables)
        printed = self.succeed(THREE)
        assert_that(printed, contains_string(WORKS))
        assert_that({call.kind for call in self.gateway.calls}, equal_to({"read", "rehearse"}))
        invited = invitation.read([self.out.getvalue().encode()])
        public = f"{printed} {invited} {self.file.read_text()}"
        assert_that(public, is_not(contains_string(hetzner.TOKEN)))

    def test_vip_of_a_server_outside_the_cluster_stops_init_but_not_check(self):
        self.give_credentials(**self.variables)
        *_, stranger = (self.gateway.api.add_server(f"127.0.0.{host}") for host in (2, 3, 4))
        self.gateway.move(VIP, "127.0.0.4")
        taken = f"{VIP} belongs to the server {stranger['name']}"
        self.assert_refused(THREE, taken)
        assert_that(self.err.getvalue(), having("add --take-over"))
        assert_that(self.succeed(f"{THREE} --take-over"), having("warning:", taken))
        line = self.out.getvalue().removeprefix("flip init ")
        assert_that(self.succeed(line), having("warning:", taken))
        assert_that(self.check(), having("warning:", taken))
        self.gateway.move(VIP, "127.0.0.2")
        assert_that(self.check(), empty())

    def test_password_in_a_malformed_url_is_not_shown(self):
        for variables in (
            {"http_proxy": "http://user:Passphrase#1@127.0.0.1:1"},
            {"http_proxy": "http://user:Passphrase/1@127.0.0.1:1"},
            {"HCLOUD_ENDPOINT": "user:Passphrase@127.0.0.1:1"},
        ):
            self.give_credentials(**self.variables | variables | {"no_proxy": "example.org"})
            printed = self.succeed(THREE)
            assert_that(printed, all_of(having("cannot use"), is_not(having("Passphrase"))))

    def test_read_only_token_and_an_unknown_address_are_both_named(self):
        self.give_credentials(**self.variables | {"HCLOUD_TOKEN": hetzner.READ_ONLY_TOKEN})
        self.assert_refused(f"{THREE} --vip {OTHER}", f"can read, but cannot assign {VIP}")
        assert_that(self.err.getvalue(), having(f"cannot route {OTHER}", "no such floating IP"))

    def test_program_in_the_guide_reads_rehearses_and_assigns(self):
        directory = self.file.parent
        self.give_credentials(PATH=f"{directory}:{os.defpath}")
        (install,) = manual.blocks("guides/cloud.md", "Other clouds")
        subprocess.run(["sh", "-ec", install.replace("/etc/flip", str(directory))], check=True)
        calls = directory / "calls"
        (directory / "cloudctl").write_text(f'#!/bin/sh\necho "$*" >> {calls}\necho $OWNER\n')
        (directory / "cloudctl").chmod(0o700)
        assert_that(self.succeed(f"{THREE} --cloud {directory}/route"), contains_string(WORKS))
        assert_that(calls.read_text(), equal_to(f"show {VIP}\nassign --dry-run {VIP} a\n"))

        def run(verb, owner):
            environment = {"PATH": str(directory), "FLIP_NODE": "a", "OWNER": owner}
            command = [directory / "route", verb, VIP]
            return subprocess.check_output(command, env=environment, text=True, stderr=PIPE)

        assert_that([run("read", "a"), run("read", "b")], equal_to([f"{VIP}\n", ""]))
        run("assign", "b")
        assert_that(calls.read_text().splitlines()[-1], equal_to(f"assign {VIP} a"))
        (directory / "cloudctl").unlink()
        self.assertRaises(subprocess.CalledProcessError, run, "read", "a")
