"""The example playbook of the Ansible role, run by the real ansible-core."""

import json
import shutil
import sys
from pathlib import Path

from hamcrest import assert_that, contains_string, empty, equal_to, greater_than, is_not

from tests.labs.hosts import packages, pip_install, repositories, rpm
from tests.labs.hosts.cluster import ENABLE, INSTALL, VIPS, ClusterCase, report
from tests.labs.hosts.machines import GATEWAY, build_tree, output
from tests.labs.hosts.procedures import WIPE
from tests.labs.hosts.traffic import Pings
from tests.support.checkout import ROOT
from tests.support.playbooks import EXAMPLES, failures, run_playbook
from tests.support.required import require
from tests.tooling.package import built_package, built_rpm
from tools.package.layout import PYTHON

MINUTES = 55  # for all tests of this module

KEY, NEW_KEY = "Zmlyc3Qga2V5IG9mIHRoZSBwbGF5Ym9vaw", "c2Vjb25kIGtleSBvZiB0aGUgcGxheWJvb2s"
# Stands in for ssh, whose last argument is the command.
SSH = """#!/bin/bash
exec env -i PATH=/usr/sbin:/usr/bin:/sbin:/bin HOME=/root LANG=C.UTF-8 \\
    nsenter --all --target={pid} sh -c "${{@: -1}}"
"""
SNAPSHOT = """
find /etc/flip /etc/systemd/system /etc/polkit-1 /var/cache/flip ! -type d \
    -printf '%p %i %C@\\n' 2>/dev/null | sort
dpkg-query -W flip-ha 2>&1 || true
rpm --query flip-ha 2>&1 || true
flip status --json 2>/dev/null | grep -E '^  "boot"|^    "revision"' || true
"""
FILES = "cd /etc/flip; stat -c '%n %U:%G %a' $(ls -A)"
DAEMON_STATUS = "cat /proc/$(systemctl show --value --property=MainPID flip)/status"
WORKER = "[Service]\nExecStart=sleep infinity\n"
OVERRIDE = "/etc/systemd/system/flip.service.d/override.conf"
OTHER_INSTALLATION = "cp -a $(realpath /usr/lib/flip-ha/runtimes/library/../../..) /opt/other"


class PlaybookCase(ClusterCase):
    """Fresh hosts, and an inventory for them."""

    examples = EXAMPLES  # the directory with the playbook and the role

    def set_up_inventory(self, count, members, trees=()):
        """Boot hosts, of which the first `members` are in the inventory."""
        require("ansible-playbook")
        self.boot(count, ("python3-apt", "python3-venv"), trees)
        self.system = {"type": "shard", "provider": "address", "data": [*VIPS]}
        self.config = {"key": KEY, "servers": {}, "cluster": {"system": {"ip": self.system}}}
        self.variables = {"flip_config": self.config, "flip_package": str(built_package())}
        self.members, self.runs = {}, 0
        for host in self.hosts[:members]:
            self.enlist(host)

    def enlist(self, host):
        """Add a host to the inventory and to the configuration."""
        self.connect(host)
        self.config["servers"][host.name] = {"ip": host.address, "systems": ["ip"]}

    def connect(self, host):
        """Add a host to the inventory, until it reboots."""
        ssh = self.network.directory / f"ssh-{host}"
        ssh.write_text(SSH.format(pid=host.init()))
        ssh.chmod(0o755)
        self.members[host.name] = {
            "ansible_ssh_executable": str(ssh),
            "ansible_ssh_transfer_method": "piped",
            "ansible_user": "root",
            "ansible_python_interpreter": "/usr/bin/python3",
        }

    def attempt(self, *options, **variables):
        """Run the playbook, and keep its output in trial's temporary directory."""
        run = run_playbook(
            self.network.directory,
            self.examples / "playbook.yml",
            self.members,
            self.variables | variables,
            *options,
            secrets=(KEY, NEW_KEY),
            environ={"ANSIBLE_ROLES_PATH": str(self.examples / "roles")},
        )
        self.runs += 1
        Path(f"{self.id()}.{self.runs}.log").write_text(run.output)
        return run

    def play(self, what, *options, **variables):
        """Run the playbook, which must succeed, and return the number of changes."""
        run = self.attempt(*options, **variables)
        assert_that(run.failed, empty(), f"{what}: {failures(run)}")
        report(f"{what}: changed {run.changed}")
        return sum(run.changed.values())

    def play_without_effect(self, what, *options):
        """Like `play`, and assert that no file, package, process or revision has changed."""
        before = self.everywhere(SNAPSHOT)
        changes = self.play(what, *options)
        assert_that(self.everywhere(SNAPSHOT), equal_to(before))
        return changes

    def assert_stops(self, what, cause, *options, **variables):
        """Assert that the play ends at the first host, and names the cause."""
        run = self.attempt(*options, **variables)
        assert_that(run.failed, equal_to(["web1"]))
        assert_that(failures(run), contains_string(cause))
        assert_that(sum(run.changed.values()), equal_to(run.changed["web1"]))
        report(f"{what}: stopped at web1 with '{cause}'")

    def versions(self):
        """Return the versions that the nodes run."""
        return {json.loads(one)["version"] for one in self.everywhere("flip status --json")}


class PackageTests(PlaybookCase):
    """The role with the Debian package."""

    def test_role_builds_changes_and_upgrades_a_cluster_without_a_lost_ping(self):
        self.set_up_inventory(3, 3)
        assert_that(self.play_without_effect("check, fresh hosts", "--check"), greater_than(0))
        self.play("build")
        assert_that([vip for vip in VIPS if not self.network.reaches(vip)], empty())
        owned = "flip.json root:flip 640\nflip.key root:flip 640"
        assert_that(self.everywhere(FILES), equal_to([owned] * 3))
        assert_that(self.play_without_effect("second run"), equal_to(0))

        pings = Pings(self.network, VIPS[:2])
        self.system["data"][2] = "192.0.2.13"
        assert_that(self.play_without_effect("check, new VIP", "--check"), greater_than(0))
        self.play("new VIP")
        pings.stop()
        report(str(pings))
        assert_that(pings.lost, equal_to(0))
        assert_that((self.network.reaches("192.0.2.13"), self.holders(VIPS[2])), equal_to((1, [])))

        later = self.network.directory / "later.deb"
        packages.repack(later)
        pings = Pings(self.network, self.system["data"])
        self.play("upgrade", flip_package=str(later))
        pings.stop()
        report(str(pings))
        assert_that(pings.lost, equal_to(0))
        assert_that(self.versions(), equal_to({packages.LATER}))

    def test_role_adds_and_removes_a_host_and_changes_the_key_and_units(self):
        self.set_up_inventory(4, 3)
        first, _, third, fourth = self.hosts
        self.play("build")
        first.run("flip drain")
        self.enlist(fourth)
        self.config |= {"key": NEW_KEY, "log_level": "debug"}
        self.play("new host, key and local setting, with a drained node", flip_rotate_key=True)
        assert_that(set(self.everywhere("flip key --show")), equal_to({NEW_KEY}))
        self.wait_until_healthy()

        del self.members[third.name], self.config["servers"][third.name]
        self.hosts.remove(third)
        self.config["cluster"]["system"]["job"] = {
            "type": "failover", "units": ["worker.service"], "data": ["job"]
        }  # fmt: skip
        for host in self.hosts:
            host.write("/etc/systemd/system/worker.service", WORKER)
            self.config["servers"][host.name]["systems"].append("job")
        self.play("removed host, new unit")
        assert_that(third.addresses(), equal_to([third.address]))
        states = self.everywhere("systemctl is-active worker || true")
        assert_that(states.count("active"), equal_to(1))

    def test_role_grows_a_pair_and_replaces_renumbers_and_renames_a_node(self):
        self.set_up_inventory(3, 2)
        _, second, third = self.hosts
        servers = self.config["servers"]
        self.config["witness"] = {"ping": [GATEWAY]}
        self.play("build")
        del self.config["witness"]
        self.enlist(third)
        self.play("grown pair")

        second.run(WIPE)
        self.play("replaced host")
        self.wait_until_healthy()

        second.run("ip address add 192.0.2.22/24 dev eth0")
        servers[second.name]["ip"] = "192.0.2.22"
        self.play("new address")

        member = self.members.pop(third.name)
        server = servers.pop(third.name)
        self.play("old name removed")
        third.run("systemctl stop flip")
        self.members["edge3"] = member
        servers["edge3"] = server
        self.play("new name added")
        self.wait_until_healthy()

    def test_role_grants_and_revokes_script_users(self):
        self.set_up_inventory(3, 3)
        self.play("build")
        self.system["check"] = {"run": ["touch", "/root/checked"], "user": "root"}
        self.assert_stops("a script user without the permission", "--script-users")
        self.variables["flip_script_users"] = True
        assert_that(self.play_without_effect("check, script users", "--check"), greater_than(0))
        self.play("script users")
        self.everywhere("test -e /root/checked")
        assert_that(self.play_without_effect("second run"), equal_to(0))

        del self.system["check"], self.variables["flip_script_users"]
        self.play("no script users")
        for status in self.everywhere(DAEMON_STATUS):
            assert_that(status, contains_string("CapAmb:\t0000000000003000"))
        self.wait_until_healthy()

    def test_role_stops_at_the_first_host_and_recovers(self):
        self.set_up_inventory(3, 3)
        first = self.hosts[0]
        self.play("build")
        before = self.everywhere(SNAPSHOT)
        self.system["data"].append(self.hosts[1].address)
        self.assert_stops("a server's address as a VIP", self.hosts[1].address)
        assert_that(self.everywhere(SNAPSHOT), equal_to(before))

        self.system["data"].pop()
        first.run("flip data add ip 192.0.2.20 --yes")
        self.assert_stops("flip data add", "192.0.2.20")
        assert_that(self.holders("192.0.2.20"), is_not(empty()))

        broken = self.network.directory / "broken.deb"
        packages.repack(broken, packages.FAILS_CHECK)
        for what in ("broken version", "the same again"):
            self.assert_stops(what, "this version is broken", flip_package=str(broken))
        self.play("previous version, flip_overwrite", flip_overwrite=True)
        assert_that(self.holders("192.0.2.20"), empty())

        self.everywhere("systemctl stop flip")
        self.system["data"].append("192.0.2.21")
        self.play("new VIP while all nodes are stopped")
        assert_that(self.holders("192.0.2.21"), is_not(empty()))


class AdoptionTests(PlaybookCase):
    """The role with a cluster that was built by hand."""

    def build(self, count):
        self.set_up_inventory(count, count)
        self.first, self.later = self.hosts[0], self.network.directory / "later.deb"
        packages.repack(self.later)
        self.everywhere(INSTALL)
        for host in self.hosts:
            host.write("/etc/flip/flip.json", json.dumps(self.config))
        self.everywhere(ENABLE)
        self.wait_until_healthy()

    def run_as(self, command):
        self.first.write(OVERRIDE, f"[Service]\nExecStart=\nExecStart={command}\n")
        self.first.run("systemctl daemon-reload; systemctl restart flip")

    def test_role_keeps_a_stopped_nodes_key_and_configures_but_does_not_upgrade_beside_it(self):
        self.build(3)
        self.first.run("flip key --rotate --yes")
        self.everywhere("flip key --save")
        self.first.run("systemctl stop flip")
        before = self.first.run("cat /etc/flip/flip.json")
        self.assert_stops("outdated key, stopped node", "a different key", "--limit", "web1")
        assert_that(self.first.run("cat /etc/flip/flip.json"), equal_to(before))

        self.config["key"] = self.first.run("flip key --show")
        self.hosts[2].cut_power()
        self.wait_for_failover(self.hosts[2])
        self.play("installed version, dead peer", "--limit", "web1")
        for what in ("new version, dead peer", "the same again"):
            self.assert_stops(what, "unsafe now", flip_package=str(self.later))
        assert_that(self.first.run("flip version"), is_not(contains_string(packages.LATER)))

    def test_role_upgrades_and_repairs_a_node_that_has_failed(self):
        self.build(1)
        self.first.run("echo {} > /etc/flip/flip.json; ! systemctl restart flip")
        self.play("new version, failed node", flip_package=str(self.later))
        assert_that(self.versions(), equal_to({packages.LATER}))

    def test_role_notices_a_unit_with_another_file_or_installation(self):
        self.build(1)
        arguments = "-n --pidfile= flip -c"
        self.first.run("cp /etc/flip/flip.json /etc/cluster.json")
        self.run_as(f"/usr/lib/flip-ha/bin/twistd {arguments} /etc/cluster.json")
        self.assert_stops("another file", "reads /etc/cluster.json")
        self.first.run("systemctl stop flip")
        self.assert_stops("another file, stopped node", "reads /etc/cluster.json")

        self.first.run(f"{OTHER_INSTALLATION}; cp /usr/lib/flip-ha/bin/twistd /opt/other/bin")
        twistd = f"/opt/other/bin/{PYTHON} /opt/other/bin/twistd"
        self.run_as(f"{twistd} {arguments} /etc/flip/flip.json")
        self.assert_stops("another flip", "another installation", flip_package=str(self.later))
        self.first.run("systemctl stop flip")
        self.assert_stops("stopped", "another installation", flip_package=str(self.later))


class RpmTests(PlaybookCase):
    """The role with dnf on the first host, and with apt on the second."""

    def set_up_families(self, *apt_tree):
        self.set_up_inventory(2, 2, [build_tree(["dnf", "rpm"]), *apt_tree])
        self.config["witness"] = {"ping": [GATEWAY]}
        self.first = self.hosts[0]
        rpm.add_base_system(self.network, [self.first])
        self.first.run("rm /usr/bin/apt-get")
        self.own = self.members[self.first.name]

    def test_refused_upgrade_stops_the_play_until_a_repetition_finishes_it(self):
        self.set_up_families()
        self.assert_stops("a .deb for dnf", "has no apt-get")
        self.own["flip_package"] = str(built_rpm())
        self.play("build")
        before = self.versions()

        later = self.network.directory / "later"
        packages.repack(later.with_suffix(".deb"))
        packages.repack_rpm(later.with_suffix(".rpm"), rpm.REFUSES_WHILE_MARKED)
        self.variables["flip_package"] = f"{later}.deb"
        self.own["flip_package"] = f"{later}.rpm"
        self.first.run("touch /run/broken")
        pings = Pings(self.network, VIPS)
        self.assert_stops("refused upgrade", "this version is broken")
        self.assert_stops("the same again", "this version is broken")
        self.first.run("rm /usr/lib/flip-ha/upgrade-failed")  # as if rpm had been killed
        self.assert_stops("interrupted upgrade", "this version is broken")
        assert_that(self.versions(), equal_to(before))

        self.first.run("rm /run/broken")
        self.play("cause corrected")
        pings.stop()
        report(str(pings))
        assert_that((self.versions(), pings.lost), equal_to(({packages.LATER}, 0)))

        self.own["flip_package"] = str(built_rpm())
        self.play("downgrade", "--limit", "web1")
        assert_that(self.versions(), equal_to({packages.LATER, *before}))
        assert_that(self.play_without_effect("second run", "--limit", "web1"), equal_to(0))

    def test_role_installs_a_version_from_the_repositories(self):
        self.set_up_families(build_tree(["curl", "python3-apt"]))
        url = repositories.serve(self.network, built_package(), built_rpm())
        for host, manager in zip(self.hosts, ("dnf", "apt"), strict=True):
            *add_repository, _install = repositories.commands(manager, url).splitlines()
            host.run("\n".join(["rm /etc/apt/sources.list", *add_repository]))
        version = output("dpkg-deb", "--field", built_package(), "Version")
        self.variables |= {"flip_package": "", "flip_package_version": version}
        assert_that(self.play_without_effect("check, fresh hosts", "--check"), greater_than(0))
        self.play("build")
        assert_that([vip for vip in VIPS if not self.network.reaches(vip)], empty())
        assert_that(self.play_without_effect("second run"), equal_to(0))
        self.assert_stops("unknown version", "flip-ha-98.0", flip_package_version="98.0")


class WheelTests(PlaybookCase):
    """The role with a wheel."""

    def test_role_refuses_an_older_python_before_any_change(self):
        self.set_up_inventory(1, 1)
        (host,) = self.hosts
        wheel = self.network.directory / f"flip-{packages.LATER}-py3-none-any.whl"
        wheel.touch()
        self.variables |= {"flip_package": "", "flip_wheel": str(wheel)}
        self.assert_stops("no such Python", f"flip_python ({PYTHON}) does not run")
        self.assert_stops("older Python", "(python3) is Python 3.11", flip_python="python3")
        host.run("test ! -e /opt/flip; python3 -m venv /opt/flip")
        self.assert_stops("older environment", "of /opt/flip is Python 3.11")
        host.run("test ! -e /var/cache/flip")

    def test_role_installs_a_wheel_without_an_index(self):
        self.set_up_inventory(1, 1)
        pip_install.add_python(self.hosts)
        wheels, sources = self.network.shared / "wheels", self.network.directory / "sources"
        generated = shutil.ignore_patterns(".*", "build", "dist", "_trial_temp*")
        shutil.copytree(ROOT, sources, ignore=generated)
        output(sys.executable, "-m", "pip", "wheel", "-q", "--no-deps", "-w", wheels, sources)
        pip_install.download_libraries(self.hosts[0], sources, wheels)
        (wheel,) = wheels.glob("flip-*.whl")
        self.variables |= {
            "flip_package": "",
            "flip_wheel": str(wheel),
            "flip_python": f"/usr/local/bin/{PYTHON}",
            "flip_pip_args": ["--no-index", "--find-links", "/mnt/wheels"],
        }
        assert_that(self.play_without_effect("check, fresh host", "--check"), greater_than(0))
        self.play("build")
        assert_that([vip for vip in VIPS if not self.network.reaches(vip)], empty())
        assert_that(self.play_without_effect("second run"), equal_to(0))
        host, site = self.hosts[0], f"/opt/flip/lib/{PYTHON}/site-packages"
        cache, setup = f"{site}/twisted/plugins/dropin.cache", "/opt/flip/bin/flip setup"
        host.run(f"chmod 600 {cache} && {setup} && runuser -u flip -- test -r {cache}")
        host.run(f"chmod 750 {site}/msgspec")
        assert_that(host.attempt(setup).returncode, equal_to(1))
        self.hosts[0].run("test -f /opt/flip/share/flip/etc/ansible/roles/flip/tasks/main.yml")
