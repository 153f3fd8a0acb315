"""Guarded mounts with a real systemd: who can start one, and what its unmount ends."""

import json
import re
import shlex

from hamcrest import assert_that, contains_string, empty, equal_to, has_length, is_not

from tests.labs.hosts.database import MOUNT, POSTGRESQL, RECOVERY, is_mounted
from tests.labs.hosts.guarded_case import (
    GATE,
    STUBBORN_JOB,
    UNITS,
    GuardedCase,
    WithPackage,
    WithPip,
)
from tests.labs.hosts.machines import NEXT_RELEASE
from tests.labs.hosts.services import KILL
from tests.labs.hosts.shutdowns import SLOW_STOP
from tests.labs.hosts.units import AS_FLIP
from tests.support import manual
from tests.support.waiting import wait_until

FSTAB = "echo '/mnt/disk /srv/db ext4 defaults 0 0' >> /etc/fstab; systemctl daemon-reload"
EVICTOR = "flip-unmount@srv-db.service"
# A second system, whose mount has an escaped name, and is listed after the service that needs it.
FILES = r"srv-my\x20\x24files\x2d1.mount"
FILES_UNITS = {
    FILES: "[Mount]\nWhat=/srv/source\nWhere=/srv/my $files-1\nOptions=bind\n",
    "files.service": f"[Unit]\nRequires={FILES}\nAfter={FILES}\n[Service]\nExecStart=sleep 3000\n",
}
SSHD_IN_MOUNT = "[Service]\nExecStart=\nExecStart=/usr/sbin/sshd -D -E /srv/db/sshd.log\n"
PYTHON = "python3 -c 'import ctypes, os, socket, time; {}; time.sleep(3000)'"
# What `systemd-run` starts as each unit.
USERS = {
    "directory": "sh -c 'cd /srv/db; exec sleep 3000'",
    "file": "sh -c 'exec sleep 3000 < /srv/db/main/PG_VERSION'",
    "program": "/srv/db/sleep 3000",
    "mapping": PYTHON.format('ctypes.CDLL("/srv/db/library.so")'),
    "socket": PYTHON.format('s = socket.socket(socket.AF_UNIX); s.bind("/srv/db/socket")'),
    "bound": "sh -c 'cd /srv/bound; exec sleep 3000'",
    "sandboxed": "-p ProtectSystem=strict -p PrivateTmp=yes sh -c 'cd /srv/db; exec sleep 3000'",
}
# These do not keep the mount busy. They keep a copy of it.
HOLDERS = {
    "hardened": "-p ProtectSystem=strict -p ReadWritePaths=/srv/db/main sleep 3000",
    "private": "unshare --mount sleep 3000",
}
PIN_NAMESPACE = (
    "mount --mkdir --make-private -t tmpfs none /run/pins; touch /run/pins/copy;"
    " taskset 1 unshare --mount=/run/pins/copy true"
)
SUPERVISED = "-p Restart=always -p StartLimitIntervalSec=0 tail -F /srv/db/main/PG_VERSION"
BYSTANDERS = {
    "device": "sh -c 'exec sleep 3000 < /mnt/disk'",
    "prefix": "sh -c 'cd /srv/db2; exec sleep 3000'",
}


class Scenarios:
    def test_only_the_owner_starts_the_mount(self):
        with self.disturbance("starts on a standby") as owner:
            standby = self.standby()
            self.assert_refused(standby)
            self.assert_refused(standby, "backup.service")
            standby.run(f"systemctl enable backup.service; {FSTAB}")
            assert_that(standby.run("flip check"), contains_string("'mount -a' mounts"))
            standby.run(f"systemctl disable {MOUNT}")  # must leave the guard whole
            standby.shut_down("reboot")
            self.revive(standby)  # not into emergency mode
            assert_that(standby.run("journalctl --boot"), contains_string("Assertion failed"))
            self.wait_for_alarm(standby, "unsafe-setup")
            standby.run("systemctl disable backup.service; flip restart")
        with self.disturbance("a backup, a restart and a repair on the owner"):
            owner.run("systemctl start backup.service; tar -tf /var/tmp/db.tar main/PG_VERSION")
            owner.run(f"flip pause; systemctl stop {POSTGRESQL}; systemctl restart {MOUNT}")
            owner.run(f"systemctl start {POSTGRESQL}; flip resume")
            postmaster = self.postmaster(owner)
            owner.run("umount --lazy /srv/db")
            wait_until(lambda: self.postmaster(owner) not in (postmaster, "0"), "a repair")
        assert_that(self.owner(), equal_to(owner))
        with self.disturbance("SIGKILL of flip"):
            owner.run(f"systemctl mask --runtime flip; {KILL} flip")
            self.wait_for_move(owner)
            self.assert_refused(owner)
            owner.run("systemctl unmask --runtime flip; systemctl start flip")
        with self.disturbance("a start by hand"):
            self.start_by_hand(standby)
        with self.disturbance("flip move after the loss of /run/flip") as owner:
            standby = self.standby()
            standby.run("rm -r /run/flip")
            owner.run(f"flip move service {standby}")
            assert_that(self.owner(), equal_to(standby))
            standby.run("systemctl restart flip")  # which restores its control socket

    def start_by_hand(self, host):
        start, stop = manual.blocks("guides/services.md", "Start the service by hand")
        host.run("flip disable service --yes")
        host.run(start)
        assert self.is_active(host, POSTGRESQL)
        host.run(f"systemd-run --unit=hardened -p Type=exec {HOLDERS['hardened']}")
        host.run(stop)
        assert not self.is_active(host, "hardened")
        self.assert_refused(host)
        host.run(f"systemctl start {GATE} {MOUNT}; umount /srv/db")
        wait_until(lambda: not self.is_active(host, GATE), "a plain umount closes the gate")
        host.run("mount /srv/db; umount /srv/db")  # the stated limit
        host.run(f"systemctl start {GATE}")  # as after a start that has failed
        self.wait_for_alarm(host, "unit-stray")
        refusal = host.attempt("flip enable service --yes")
        assert_that(refusal.stdout, contains_string(f"systemctl stop {GATE}"))
        host.run(stop)
        host.run("flip enable service --yes")

    def test_busy_mount_is_freed_of_its_users_only(self):
        with self.disturbance("flip move with a stubborn job") as owner:
            owner.run(STUBBORN_JOB)
            owner.run("cp /bin/sleep /srv/db; cp /usr/lib/*/libz.so.1 /srv/db/library.so")
            owner.run("mkdir /srv/bound /srv/db2; mount --bind /srv/db/main /srv/bound")
            for name, command in (USERS | BYSTANDERS).items():
                owner.run(f"systemd-run --unit={name} {command}")
            wait_until(lambda: owner.attempt("test -S /srv/db/socket").returncode == 0, "a socket")
            hidden = self.standby()
            hidden.run(f"systemd-run --unit=hidden {USERS['directory']}")
            owner.run(f"flip move service {hidden}")
            running = [name for name in USERS | BYSTANDERS if self.is_active(owner, name)]
            assert_that(running, equal_to([*BYSTANDERS]))
            ended = re.findall("ending process", owner.run("journalctl --unit=flip"))
            assert_that(ended, has_length(len(USERS) + 1))
            assert_that(owner.run("systemctl --failed --no-legend"), is_not(contains_string(MOUNT)))
            assert_that(owner.attempt("findmnt /srv/bound").stdout, empty())
        with self.disturbance("flip move from a shell in the mount"):
            result = hidden.attempt(f"cd /srv/db; flip move service {owner}; true")
            assert_that(result.stdout, contains_string("this shell or command uses /srv/db"))
            assert_that(result.returncode, is_not(0))
            self.wait_for_move(hidden)
        assert self.is_active(hidden, "hidden")  # it is in the directory that the mount covered
        self.override([owner], SLOW_STOP.format(6))
        owner.run(STUBBORN_JOB)
        self.reboot()
        assert_that(self.count_logged(RECOVERY), equal_to(0))

    def test_sandboxes_and_restarted_users_do_not_keep_the_disk(self):
        with self.disturbance("flip move with copies of the mount") as owner:
            for name, command in HOLDERS.items():
                owner.run(f"systemd-run --unit={name} -p Type=exec {command}")
            owner.run("systemd-run --unit=plain -p Type=exec -p ProtectSystem=strict sleep 3000")
            standby = self.standby()
            owner.run(f"flip move service {standby}")
            assert_that(owner.attempt("grep -ls /srv/db /proc/*/mountinfo").stdout, empty())
            assert self.is_active(owner, "plain")
        with self.disturbance("flip move with a namespace that has no process"):
            standby.run(PIN_NAMESPACE)
            assert_that(standby.attempt(f"flip move service {owner}").returncode, is_not(0))
            assert_that(standby.run("journalctl -u flip"), contains_string("at /run/pins/copy"))
            assert not is_mounted(owner)
            standby.run("umount /run/pins/copy; flip retry")
            self.wait_for_move(standby)
        with self.disturbance("flip move with a user that systemd restarts"):
            owner.run(f"systemd-run --unit=supervised -p Type=exec {SUPERVISED}")
            wait_until(lambda: owner.run("journalctl -qu supervised -t tail"), "an open file")
            owner.run(f"flip move service {standby}")
            assert_that(owner.run("systemctl --failed --no-legend"), is_not(contains_string(MOUNT)))

    def test_nobody_is_signalled_if_that_could_not_help(self):
        def assert_spared(reason):
            assert_that(owner.attempt(f"{AS_FLIP} start {EVICTOR}").returncode, is_not(0))
            assert_that(owner.run(f"journalctl -n 10 -u {EVICTOR}"), contains_string(reason))
            assert self.is_active(owner, "directory")

        with self.disturbance("flip's user starts the helpers") as owner:
            postmaster = self.postmaster(owner)
            owner.run(f"systemd-run --unit=directory {USERS['directory']}")
            assert_spared(f"flip has not stopped {POSTGRESQL}")
            for unit in ("flip-unmount@mnt.service", "flip-unmount@-.service", "flip-mount@mnt"):
                assert_that(
                    owner.attempt(f"{AS_FLIP} start {unit}").stdout, contains_string("Fail")
                )
            assert_that(self.postmaster(owner), equal_to(postmaster))
        with self.disturbance("a nested mount, and sshd in the mount"):
            owner.run("mkdir /srv/db/nested; mount -t tmpfs none /srv/db/nested")
            assert_spared("/srv/db/nested is still mounted")
            owner.run("umount /srv/db/nested")
            owner.write(f"{UNITS}/ssh.service.d/in.conf", SSHD_IN_MOUNT)
            owner.run("systemctl daemon-reload; systemctl restart ssh; flip drain")
            self.wait_for_alarm(owner, "release-failed")
            assert_spared("(sshd)")
            owner.run("systemctl stop ssh; flip retry")
            self.wait_for_move(owner)
            self.readmit(owner)

    def test_guard_follows_the_configuration(self):
        owner = self.owner()
        for host in self.hosts:
            for name, text in FILES_UNITS.items():
                host.write(shlex.quote(f"{UNITS}/{name}"), text)
        self.everywhere(f"mkdir /srv/source; flip allow '{FILES}' files.service")
        self.set_files_units("files.service")  # an allowed mount is not guarded
        self.wait_until_healthy()
        printed = self.set_files_units("files.service", FILES)
        assert_that(printed, contains_string("is not guarded yet"))
        self.wait_for_alarm(owner, "mount-unguarded")
        self.everywhere("flip allow")
        self.wait_until_healthy()
        owner.run("flip disable files --yes; flip enable files --yes")
        (holder,) = (host for host in self.hosts if self.is_active(host, FILES))
        other = next(host for host in self.hosts if host is not holder)
        holder.run("systemd-run --unit=busy sh -c 'cd /srv/my*; exec sleep 3000'")
        holder.run(f"flip move files {other}")
        assert not self.is_active(holder, "busy")
        printed = self.set_files_units("files.service", status=1)
        assert_that(printed, contains_string('which is guarded, but not in "units"'))
        holder.run(
            f"sed -i 's/^Options=.*/Type=nonsense/' '{UNITS}/{FILES}'; systemctl daemon-reload"
        )
        holder.attempt(f"flip move files {holder}")
        wait_until(lambda: not self.is_active(holder, "flip-mount@srv-my*"), "the gate has closed")

    def set_files_units(self, *units, status=0):
        """Commit a system `files` with these units, and return what the command has printed."""
        configuration = self.configuration()
        system = {"type": "failover", "exclusive": True, "data": ["files"], "units": units}
        configuration["cluster"]["system"]["files"] = system | {"accept_unsafe": ["unlisted-mount"]}
        for server in configuration["servers"].values():
            server["systems"] = ["service", "files"]
        self.hosts[0].write("/root/changed.json", json.dumps(configuration))
        result = self.hosts[0].attempt("flip apply --yes /root/changed.json")
        assert_that(result.returncode, equal_to(status), result.stdout)
        return result.stdout

    def test_guard_outlasts_a_downgrade_and_ends_with_a_removal(self):
        first, host = self.owner(), self.standby()
        self.downgrade(host)
        self.assert_refused(host)
        self.move("flip move to the last release", host)
        with self.disturbance("upgrade of the owner"):
            self.upgrade(host)
        self.move("flip move away", first)
        self.assert_refused(host)
        self.move("flip move to the upgraded host", host)
        self.move("flip move away", first)
        self.downgrade(host)
        host.run("flip allow")
        self.upgrade(host)
        self.assert_refused(host)
        self.move("flip move after the last release's flip allow", host)
        host.run("flip disable service --yes")
        self.remove(host)
        host.run(f"systemctl start {MOUNT}")
        assert is_mounted(host)
        assert_that(self.observer.overlaps, empty())


class PackageTests(Scenarios, WithPackage, GuardedCase):
    def test_host_that_joins_is_guarded_and_a_purge_leaves_nothing(self):
        owner, host = self.owner(), self.standby()
        host.run("dpkg --purge flip-ha; rm -r /etc/systemd/system/flip.service.d")
        assert_that(host.run("find /etc -name '*flip*' -o -name '*fs.target.requires'"), empty())
        host.run("dpkg --install /mnt/flip-ha.deb")
        line = owner.run(f"flip invite {host} 2> /dev/null")
        host.run(f"echo {line} | flip join; systemctl start flip")
        wait_until(lambda: host.attempt("flip allow").returncode == 0, "it has the configuration")
        self.assert_refused(host)


class NextReleaseTests(PackageTests):
    release = NEXT_RELEASE


class WayBackTests(WithPackage, GuardedCase):
    """A busy mount on hosts without the guard."""

    guarded = False

    def test_failed_stop_is_reported_and_can_be_taken_back(self):
        for vip_first in (False, True):
            configuration = self.configuration()
            configuration["cluster"]["system"]["service"]["vip_first"] = vip_first
            self.apply(configuration)
            owner, standby = self.owner(), self.standby()
            owner.run(f"systemd-run --unit=directory {USERS['directory']}")
            for command, undo in {
                f"move service {standby}": "revert --yes",
                "disable service --yes": "enable service --yes",
                "drain --wait": "undrain",
            }.items():
                with self.disturbance(f"{command}, then {undo}; vip_first is {vip_first}"):
                    failed = owner.attempt(f"flip {command}")
                    assert_that(failed.returncode, is_not(0))
                    assert_that(failed.stdout, contains_string(f"On {owner}, "))
                    assert_that(failed.stdout, contains_string("fuser -vm /srv/db"))
                    owner.run(f"flip {undo}")
                assert_that(self.owner(), equal_to(owner))
            owner.run("systemctl stop directory")

    def test_move_fails_while_a_third_host_has_the_mount(self):
        owner, target = self.owner(), self.standby()
        (third,) = set(self.hosts) - {owner, target}
        third.run("systemctl start backup.service")
        result = owner.attempt(f"flip move service {target}")
        assert_that(result.returncode, equal_to(5))
        assert_that(result.stdout, contains_string(f"{third}: "))
        third.run(f"systemctl stop {MOUNT}")
        owner.run(f"flip move service {target}")


class PipTests(Scenarios, WithPip, GuardedCase):
    pass
