"""The manual's procedures for servers, on hosts whose files have node-local settings."""

import json

from hamcrest import assert_that, contains_string, equal_to, has_key, is_not

from flip.cluster.consensus.revision import local
from flip.config.parsing.document import parse
from tests.labs.hosts.cluster import VIPS
from tests.labs.hosts.procedures import FILE, KEY, ProcedureCase
from tests.support import manual
from tests.support.quiet import quiet_hosts
from tests.support.waiting import wait_until

NOTIFY = "/usr/local/bin/notify"
NEW_ADDRESS = "192.0.2.22"


class ServerCase(ProcedureCase):
    def set_up_monitored(self, nodes, listen=None):
        """Start nodes with `notify` and `http`, which by default listens on the host's address."""
        self.set_up(nodes)
        for host in self.all:
            host.write(NOTIFY, "#!/bin/sh\ncat >> /run/flip/notified\n")
            host.run(f"chmod +x {NOTIFY}")
        for host in self.hosts:
            http = {"listen": f"{listen or host.address}:2280"}
            self.add_settings(host, notify=NOTIFY, http=http)
        self.start()

    def add_settings(self, host, **settings):
        """Insert settings into a host's file, and keep its comments."""
        host.run(f"sed -i '0,/^{{/s|^{{|{json.dumps(settings)[:-1]},|' {FILE}")

    def settings(self, host):
        settings, _ = parse(host.run(f"cat {FILE}").encode())
        return settings

    def add_address(self, host):
        host.run("sysctl net.ipv4.conf.eth0.promote_secondaries=1")
        host.run(f"ip address add {NEW_ADDRESS}/24 dev eth0")

    def remove_old_address(self, host):
        host.run(f"ip address delete {host.address}/24 dev eth0")
        host.address = NEW_ADDRESS

    def wait_for_removal(self, id):
        def has_left():
            return f"\n{id} " not in self.web1.run("flip status | sed 's/^ *//'")

        wait_until(has_left, f"{id} has left", interval=1)

    def assert_complete(self):
        """Assert that every host is healthy, has a current file, notifies and answers HTTP."""
        self.wait_until_healthy()
        for host in self.hosts:
            assert_that(host.run("flip status"), is_not(contains_string("behind the cluster")))
            notified = host.run(
                "rm -f /run/flip/notified; flip test-notify; cat /run/flip/notified"
            )
            assert_that(notified, contains_string('"notify-test"'))
            get = (
                f"from urllib.request import urlopen; urlopen('http://{host.address}:2280/metrics')"
            )
            self.web1.run(f'python3 -c "{get}"')
            assert_that(host.run(f"cat {KEY}"), equal_to(host.run("flip key --show")))
        self.assert_private()
        for host in self.hosts:
            saved = self.settings(host)
            committed = json.loads(host.run("flip config 2> /dev/null"))
            assert_that(addresses(saved), equal_to(addresses(committed)))


def addresses(settings):
    return {id: server["ip"] for id, server in settings["servers"].items()}


class ServerTests(ServerCase):
    def test_grow_a_pair(self):
        self.set_up_monitored(2)
        with quiet_hosts(self.all), self.pinged("grow a pair"):
            self.add(self.web3)
        self.assert_complete()
        assert_that(self.settings(self.web3), is_not(has_key("witness")))

    def test_replace_a_host(self):
        self.set_up_monitored(3)
        self.lose(self.web2)
        self.wait_for_failover(self.web2)
        with self.pinged("replace a host"):
            for line in manual.REPLACE_HOST.commands()[:3]:
                self.type(self.web1, line)
        self.assert_complete()

    def test_join_reports_a_notify_program_that_the_service_cannot_run(self):
        self.set_up_monitored(2)
        invite = manual.ADD_NODE.commands()[0].replace("invite", "invite --yes")
        for damage, reason in (("chmod 700", "cannot be executed"), ("rm", "does not exist")):
            self.web3.run(f"{damage} {NOTIFY}")
            result = self.web1.attempt(invite)
            assert_that(result.returncode, equal_to(1), result.stdout)
            assert_that(result.stdout, contains_string(reason))

    def test_change_an_address(self):
        self.set_up_monitored(3, listen="0.0.0.0")
        edit, save = manual.CHANGE_ADDRESS.commands()
        editor = f"sed -i /ip/s/{self.web2.address}/{NEW_ADDRESS}/"
        with quiet_hosts(self.hosts), self.pinged("change an address"):
            self.add_address(self.web2)
            self.type(self.web1, f"EDITOR='{editor}' {edit}")
            for host in self.hosts:
                self.type(host, save)
            self.remove_old_address(self.web2)
        self.assert_complete()
        self.assert_rejoins_without_state(self.web2)

    def test_rename_a_node(self):
        self.set_up_monitored(3)
        self.add_settings(self.web2, id="web2")  # as on a host that has joined
        self.web2.run("flip reload")
        self.rename()

    def test_rename_half_of_a_pair(self):
        self.set_up_monitored(2)
        self.rename()

    def local_settings(self):
        return [local(self.settings(host)) | {"id": None} for host in self.hosts]

    def rename(self):
        self.web1.run(f"flip move {VIPS[0]} web2")  # which no file has
        own = self.local_settings()
        save, remove, *lines, save_others = manual.RENAME_NODE.commands()
        with quiet_hosts(self.hosts), self.pinged("rename a node"):
            self.type(self.web2, save)
            self.type(self.web2, remove)
            self.wait_for_removal("web2")
            for line in lines:
                self.type(self.web2, f"EDITOR='sed -i s/web2/edge2/g'; {line}")
            self.wait_until_healthy()
            for host in self.hosts:
                if host is not self.web2:
                    self.type(host, save_others)
        self.assert_complete()
        assert_that(self.web2.run("flip status"), contains_string("edge2 (me)"))
        assert_that(self.local_settings(), equal_to(own))
        assert_that(self.holders(VIPS[0]), equal_to([self.web2]))
