"""The procedures of docs/operations, typed as they are printed, on hosts from ``flip init``.

Setting up the hosts takes longer than most procedures, so each test follows several in turn.
"""

import json
import shlex
from contextlib import contextmanager

from hamcrest import assert_that, contains_string, empty, equal_to, is_not, less_than

from flip.config.parsing.document import parse
from tests.labs.hosts.cluster import ENABLE, INSTALL, VIPS, ClusterCase, report
from tests.labs.hosts.machines import GATEWAY, output
from tests.labs.hosts.traffic import Pings, Removals
from tests.support import manual
from tests.support.quiet import quiet_hosts
from tests.support.waiting import wait_until

FILE, KEY = "/etc/flip/flip.json", "/etc/flip/flip.key"
HANDOVER = 1.0  # seconds of outage; less than any failure detection
# The hosts know each other by name, and root can log in.
SSH = """
for n in 1 2 3; do echo 192.0.2.$n web$n; done >> /etc/hosts
install -D -m 600 /mnt/id /root/.ssh/id_ed25519
install -m 600 /mnt/id.pub /root/.ssh/authorized_keys
printf 'StrictHostKeyChecking no\\nLogLevel ERROR\\n' > /root/.ssh/config
"""
# Leaves what a freshly installed host has.
WIPE = "systemctl disable --now flip; apt-get purge -y flip-ha; test ! -e /etc/flip"


class ProcedureCase(ClusterCase):
    """Three hosts with the package and ssh. `hosts` has those that are in the cluster."""

    def set_up(self, nodes):
        """Run ``flip init`` on the first hosts, without starting flip."""
        self.boot(3, ["openssh-server"])
        self.hosts[0].run("ssh-keygen -q -t ed25519 -N '' -f /mnt/id")
        self.everywhere(f"{SSH}{INSTALL}")
        self.web1, self.web2, self.web3 = self.all = self.hosts
        self.addCleanup(setattr, self, "hosts", self.all)  # to save every journal
        self.hosts = self.all[:nodes]
        self.initialize()

    def start(self):
        self.everywhere(ENABLE)
        self.wait_until_healthy()

    def type(self, host, line, answer="y"):
        """Run a line in a terminal, answer its question, and return the output."""
        shell = shlex.join(["bash", "-o", "pipefail", "-c", line])
        terminal = shlex.join(["script", "--quiet", "--return", "--command", shell, "/dev/null"])
        return host.run(f"cd; echo {answer} | {terminal}")

    def edit(self, host, line, change):
        """Run a line with $EDITOR, for an operator who applies `change` to the settings."""
        path = shlex.split(line, comments=True)[1]
        settings, _ = parse(host.run(f"cd; cat {path}").encode())
        change(settings)
        host.write("/root/edited", json.dumps(settings))
        self.type(host, f"EDITOR='cp /root/edited'; {line}")
        host.run("rm /root/edited")  # it may contain the key

    @contextmanager
    def pinged(self, name, limit=HANDOVER):
        """Assert that the cluster is healthy afterwards, and that no VIP failed meanwhile."""
        pings = Pings(self.network, VIPS)
        yield
        self.wait_until_healthy()
        self.wait_for_failover(None)
        pings.stop()
        report(f"{name}: {pings}")
        assert_that(pings.outage, less_than(limit))

    def add(self, host):
        *lines, save = manual.ADD_NODE.commands()
        for line in lines:
            line = line.replace("web3", host.name).replace("192.0.2.3", host.address)
            self.type(self.web1, line)
        self.hosts = [*self.hosts, host]
        for member in reversed(self.hosts):
            self.type(member, save)

    def alarms(self, host):
        return host.attempt("flip health").stdout

    def lose(self, host):
        """Cut a host's power, and boot it with nothing of flip but the package."""
        host.cut_power()
        for directory in ("etc/flip", "var/lib/flip"):
            output("find", host.disk / "files" / directory, "-mindepth", "1", "-delete")
        (host.disk / "files/etc/systemd/system/multi-user.target.wants/flip.service").unlink()
        self.revive(host)

    def revive(self, host):
        host.power_on()
        host.wait_until_booted()

    def assert_serves(self, host):
        """Assert that a host answers for all VIPs while the others are drained."""
        others = [one for one in self.hosts if one is not host]
        for other in others:
            other.run("flip drain")
        wait_until(lambda: all(self.holders(vip) == [host] for vip in VIPS), f"{host} serves")
        wait_until(lambda: all(map(self.network.reaches, VIPS)), "the client reaches the VIPs")
        for other in others:
            other.run("flip undrain")
        self.wait_until_healthy()

    def assert_rejoins_without_state(self, host):
        host.run("systemctl stop flip; rm -r /var/lib/flip/*; systemctl start flip")
        self.wait_until_healthy()
        self.assert_serves(host)

    def assert_private(self):
        """Assert that all hosts have one key, in one file that only root and flip can read."""
        key = self.hosts[0].run("flip key --show")
        search = f"grep -rlF -- {shlex.quote(key)} /etc /root /tmp | xargs stat -c '%n %U:%G %a'"
        for host in self.hosts:
            place = KEY if '"key_file"' in host.run(f"cat {FILE}") else FILE
            assert_that(host.run(search), equal_to(f"{place} root:flip 640"))
        return key

    @contextmanager
    def silent_witness(self):
        """Make the gateway ignore pings."""
        sysctl = ["ip", "netns", "exec", self.network.name, "sysctl"]
        output(*sysctl, "net.ipv4.icmp_echo_ignore_all=1")
        yield
        output(*sysctl, "net.ipv4.icmp_echo_ignore_all=0")


class KeyTests(ProcedureCase):
    def rotate(self, saving):
        rotate, save, drop = manual.ROTATE_KEY.commands()
        self.type(self.web1, rotate)
        for host in saving:
            self.type(host, save)
        self.type(self.web1, drop)
        return save

    def test_store_rotate_and_restore(self):
        self.set_up(3)
        self.everywhere(f"rm {KEY}")
        generate, copy = manual.STORE_KEY.commands()
        self.type(self.web1, generate)
        for host in self.hosts[1:]:
            self.type(self.web1, copy.replace("web2", host.name))
        self.start()
        stored = self.assert_private()

        removals = Removals(self.network, self.hosts)
        with quiet_hosts(self.hosts), self.pinged("rotate the key"):
            self.rotate(self.hosts)
        assert_that(removals.stop(), empty())
        assert_that(self.assert_private(), is_not(stored))
        self.assert_rejoins_without_state(self.web3)

        with self.pinged("rotate the key, and forget a host"):
            save = self.rotate(self.hosts[:2])
            wait_until(lambda: "flip key --save" in self.alarms(self.web3), "an alarm", interval=1)
            self.type(self.web3, save)

        with self.pinged("revoke the key of a stopped node, and invite it again"):
            self.web2.run("systemctl stop flip")
            rotate, save, drop = manual.ROTATE_KEY.commands()
            self.type(self.web1, rotate)
            for host in (self.web1, self.web3):
                self.type(host, save)
            self.type(self.web1, drop.replace("--drop", "--drop --force"))
            self.web2.run(f"mv {FILE} {KEY} /srv")
            for line in manual.REPLACE_HOST.commands()[:3]:
                self.type(self.web1, line)
        key = self.assert_private()

        backup, *restore = manual.RESTORE.commands()
        self.web1.run("flip data remove --yes ip " + VIPS[2])  # now no host's file is current
        self.type(self.web1, backup)
        assert_that(self.web1.run("stat -c %a /root/flip-backup.json"), equal_to("600"))
        self.web1.run(f"cp /root/flip-backup.json {KEY} /mnt")
        self.everywhere(f"{WIPE}; {INSTALL}; cp /mnt/flip-backup.json /mnt/flip.key /root")
        for host in self.hosts:
            for line in restore:
                self.type(host, line)
        self.everywhere("rm /root/flip.key")
        self.wait_until_healthy()
        assert_that(self.assert_private(), equal_to(key))
        assert_that([*map(self.network.reaches, VIPS)], equal_to([True, True, False]))


class HostTests(ProcedureCase):
    def test_patch_and_replace_a_host_and_recover_from_the_loss_of_two(self):
        self.set_up(3)
        self.start()
        *before, undrain, health = manual.PATCH_HOST.commands()
        with self.pinged("patch a host"):
            for line in before:
                self.type(self.web1, line)
            assert_that(self.web1.addresses(), equal_to([self.web1.address]))
            self.wait_for_failover(self.web1)
            self.web1.shut_down("reboot")
            self.revive(self.web1)
            assert_that(self.web1.addresses(), equal_to([self.web1.address]))
            self.type(self.web1, undrain)
            wait_until(lambda: self.web1.attempt(health).returncode == 0, "FLIP OK", interval=1)

        self.lose(self.web2)
        self.wait_for_failover(self.web2)
        with self.pinged("replace a host"):
            for line in manual.REPLACE_HOST.commands()[:3]:
                self.type(self.web1, line)
        self.assert_private()
        self.assert_serves(self.web2)

        for host in self.hosts[1:]:
            host.halt()
        for host in self.hosts[1:]:
            self.lose(host)
        self.hosts = [self.web1]
        wait_until(lambda: "CRITICAL" in self.alarms(self.web1), "quorum is lost", interval=1)
        confirm, status, edit, health = manual.LOSE_MAJORITY.commands()
        self.type(self.web1, confirm, "web2 web3")
        self.wait_for_failover(None)
        with self.pinged("remove two lost nodes, and add two new ones"):
            self.type(self.web1, status)
            self.type(self.web1, f"EDITOR='sed -i /web[23]/d' {edit}")
            assert_that(self.type(self.web1, health), contains_string("FLIP OK"))
            self.add(self.web2)
            self.add(self.web3)
        self.web1.cut_power()
        self.wait_for_failover(self.web1)

    def test_replace_half_of_a_new_pair_grow_it_and_remove_a_node(self):
        self.set_up(2)
        self.start()
        self.lose(self.web2)
        self.wait_for_failover(self.web2)
        invite, _, _, *copy = manual.REPLACE_HOST.commands()
        with self.pinged("replace a host of a new pair"):
            assert_that(self.web1.attempt(invite).stdout, contains_string("no revision"))
            for line in copy:
                self.type(self.web1, line)
        self.assert_private()
        self.assert_serves(self.web2)

        edit = f"$EDITOR {FILE}"
        with quiet_hosts(self.hosts), self.pinged("grow a pair"):
            self.add(self.web3)
            for host in self.hosts[:2]:
                self.edit(host, edit, lambda file: file.pop("witness"))
                host.run("flip reload")
        self.assert_private()
        with self.silent_witness():
            for host in self.hosts:
                pings = Pings(self.network, VIPS)
                host.cut_power()
                self.wait_for_failover(host)
                pings.stop()
                report(f"{host} lost, without the witness: {pings}")
                self.revive(host)
                self.wait_until_healthy()
            self.assert_rejoins_without_state(self.web1)

        remove, disable, save = manual.REMOVE_NODE.commands()
        self.hosts = self.hosts[:2]
        with quiet_hosts(self.hosts), self.pinged("remove a node"):
            for host in self.hosts:
                self.edit(host, edit, lambda file: file.update(witness={"ping": [GATEWAY]}))
                host.run("flip reload")
            self.type(self.web1, remove)
            self.type(self.web3, disable)
            for host in self.hosts:
                self.type(host, save)
        self.web1.cut_power()
        self.wait_for_failover(self.web1)
