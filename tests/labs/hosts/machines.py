"""Debian hosts under systemd-nspawn, and a client, on a bridge without any other connection."""

import os
import re
import shutil
import subprocess
from contextlib import suppress
from pathlib import Path
from tempfile import mkdtemp

from tests.support.checkout import ROOT
from tests.support.waiting import wait_until

BASE = Path(os.environ.get("HOSTS_BASE") or ROOT / "build" / "hosts-base").resolve()
BASE_PACKAGES = "systemd-sysv,dbus,libpam-systemd,polkitd,ca-certificates,iproute2,procps,python3"
RELEASE, NEXT_RELEASE = "bookworm", "trixie"  # Debian 12 and 13
PREVIOUS_RELEASE = "bullseye"  # Debian 11
GATEWAY = "192.0.2.254"  # also the address of the client
COMMAND_LIMIT = 300  # seconds
ENVIRONMENT = {"PATH": "/usr/sbin:/usr/bin:/sbin:/bin", "HOME": "/root", "LANG": "C.UTF-8"}

# Runs in a private mount namespace. nspawn gets an empty /run and the unified cgroup hierarchy,
# so that it works whether or not this machine runs systemd.
BOOT = """
echo $$ > "$CGROUP/cgroup.procs"
mount -t overlay -o "lowerdir=$BASE,upperdir=$DISK/files,workdir=$DISK/work" none "$DISK/root"
mount -t tmpfs none /run
mount --bind "$HIERARCHY" /sys/fs/cgroup
exec systemd-nspawn --boot --directory="$DISK/root" --machine="$NAME" --bind="$SHARED:/mnt" \
    --network-namespace-path=/proc/$$/ns/net --capability=CAP_NET_ADMIN \
    --keep-unit --register=no --link-journal=no --resolv-conf=off --console=read-only
"""

# Runs in private namespaces. The packages are downloaded with this machine's network settings, and
# their services first start when a host boots.
IN_TREE = """
cd "$0"
mount -t proc none proc
for file in etc/hosts etc/resolv.conf; do touch $file; mount --bind -o ro /$file $file; done
printf '#!/bin/sh\\nexit 101\\n' > usr/sbin/policy-rc.d
chmod +x usr/sbin/policy-rc.d
export DEBIAN_FRONTEND=noninteractive LC_ALL=C.UTF-8 TMPDIR=/tmp
chroot . sh -ec "$1"
rm usr/sbin/policy-rc.d
"""


def output(*command, **options):
    """Run a program on this machine, and return its standard output."""
    return subprocess.check_output(command, text=True, **options).strip()


def build_base(release=RELEASE):
    """Return the file tree of a Debian release, which is created on first use."""
    base = BASE if release == RELEASE else BASE.with_name(f"{BASE.name}-{release}")
    if not base.exists():
        mirrors = output("apt-get", "indextargets", "--format=$(REPO_URI)", f"Codename: {RELEASE}")
        partial = base.with_suffix(".partial")
        shutil.rmtree(partial, ignore_errors=True)
        partial.mkdir(parents=True)
        packages = BASE_PACKAGES
        if release == PREVIOUS_RELEASE:
            packages = packages.replace("polkitd", "policykit-1")
        options = ["--variant=minbase", f"--include={packages}", release, partial]
        output("unshare", "--mount", "debootstrap", *options, *mirrors.split()[:1])
        partial.rename(base)
    return base


def derive_tree(words, script, release=RELEASE):
    """Return a copy of the base in which a script has run, which is created on first use."""
    base = build_base(release)
    tree = base.with_name("-".join([base.name, *words]))
    if not tree.exists():
        partial = tree.with_suffix(".partial")
        shutil.rmtree(partial, ignore_errors=True)
        output("cp", "-a", base, partial)
        output("unshare", "--mount", "--pid", "--fork", "sh", "-ec", IN_TREE, partial, script)
        partial.rename(tree)
    return tree


def build_tree(packages, release=RELEASE):
    """Return the base with more packages."""
    install = f"apt-get -qq install --no-install-recommends {' '.join(packages)}"
    return derive_tree(packages, f"apt-get -qq update; {install}; apt-get clean", release)


def build_tree_with_downloads(packages, release=RELEASE):
    """Return the base with packages that are downloaded, so that a host can install them."""
    download = f"apt-get -qq --download-only install {' '.join(packages)}"
    upgrades = "apt-get -qq --download-only full-upgrade"
    script = f"apt-get -qq update; {download}; {upgrades}"
    return derive_tree(["downloads", *packages], script, release)


def build_upgradable_tree():
    """Return the base with everything downloaded that an upgrade to the next release needs."""
    sources = f"sed -i s/{RELEASE}/{NEXT_RELEASE}/ /etc/apt/sources.list"
    download = "apt-get -qq update; apt-get -qq --download-only full-upgrade"
    return derive_tree(["before", NEXT_RELEASE], f"{sources}; {download}")


class Network:
    """The bridge and the client. `shared` is a directory that every host mounts at /mnt.

    :ivar stem: the name of each host, without its number.
    :ivar has_second_lan: whether new hosts get an eth1 on bridge1.
    """

    def __init__(self, case, packages=(), stem="web"):
        self.stem = stem
        self.has_second_lan = False
        self.tree = build_tree(packages)
        self.case = case
        self.directory = Path(mkdtemp(prefix="flip-hosts-"))
        self.name = self.directory.name
        case.addCleanup(self.directory.rmdir)
        output("mount", "-t", "tmpfs", "none", self.directory)
        case.addCleanup(output, "umount", "--lazy", self.directory)
        self.shared = self.directory / "shared"
        self.shared.mkdir()
        output("ip", "netns", "add", self.name)
        case.addCleanup(output, "ip", "netns", "delete", self.name)
        self.ip("link add bridge0 address 02:00:00:00:00:fe up type bridge")
        self.ip(f"address add {GATEWAY}/24 dev bridge0")

    def add_second_lan(self):
        """Add bridge1, on which the client has no address."""
        self.ip("link add bridge1 up type bridge")
        self.has_second_lan = True

    def ip(self, arguments):
        """Configure the bridge."""
        output("ip", "-n", self.name, *arguments.split())

    def spawn(self, *command, namespace=None, **options):
        """Start a program on the client, or in a namespace. It ends with the test at the latest."""
        prefix = ["ip", "netns", "exec", namespace or self.name]
        process = subprocess.Popen([*prefix, *command], text=True, **options)
        self.case.addCleanup(process.wait)
        self.case.addCleanup(process.kill)
        return process

    def reaches(self, address):
        """Return whether the client gets an answer to a ping."""
        return self.spawn("ping", "-c1", "-W1", address, stdout=subprocess.DEVNULL).wait() == 0

    def boot(self, count, trees=()):
        """Return fresh, running hosts. The first ones start from `trees`."""
        hosts = [Host(self, number) for number in range(1, count + 1)]
        for host, tree in zip(hosts, trees, strict=False):
            host.tree = tree
        for host in hosts:
            host.power_on()
        for host in hosts:
            host.wait_until_booted()
        return hosts


class Host:
    """Host number N, with the address 192.0.2.N. Its files survive a loss of power."""

    def __init__(self, network, number):
        self.network = network
        self.tree = network.tree
        self.number = number
        self.name = f"{network.stem}{number}"
        self.ports = [self.name]  # the bridges' ends of eth0 and eth1
        if network.has_second_lan:
            self.ports.append(f"{self.name}b")
        self.address = f"192.0.2.{number}"
        self.interface = "eth0"  # the one with that address
        self.namespace = f"{network.name}-{self.name}"
        self.hierarchy = Path(output("findmnt", "-nf", "-oTARGET", "-tcgroup2"))
        self.cgroup = self.hierarchy / self.namespace
        self.disk = network.directory / self.name
        self.nspawn = None
        self.environment = {}  # more variables for commands
        for name in ("files/etc/systemd/network", "files/etc/systemd/system", "work", "root"):
            (self.disk / name).mkdir(parents=True)
        etc = self.disk / "files" / "etc"
        (etc / "hostname").write_text(f"{self.name}\n")
        (etc / "hosts").write_text(f"127.0.0.1 localhost\n{self.address} {self.name}\n")
        (etc / "machine-id").write_text(f"{number:032x}\n")
        (etc / "systemd/network/eth0.network").write_text(
            f"[Match]\nName=eth0\n[Network]\nAddress={self.address}/24\nGateway={GATEWAY}\n"
            "LinkLocalAddressing=no\nIPv6AcceptRA=no\n"
        )
        for target, unit in (("multi-user", ""), ("network-online", "-wait-online")):
            link = etc / f"systemd/system/{target}.target.wants/systemd-networkd{unit}.service"
            link.parent.mkdir()
            link.symlink_to(f"/lib/systemd/system/{link.name}")
        network.case.addCleanup(self.cut_power)

    def __repr__(self):
        return self.name

    def power_on(self):
        """Start to boot, with a new network stack."""
        output("ip", "netns", "add", self.namespace)
        for lan, port in enumerate(self.ports):
            self.network.ip(
                f"link add {port} up master bridge{lan} type veth peer eth{lan}"
                f" address 02:00:00:00:{lan:02x}:{self.number:02x} netns {self.namespace}"
            )
        self.cgroup.mkdir()
        environment = {
            "PATH": os.environ["PATH"],
            "BASE": self.tree,
            "CGROUP": self.cgroup,
            "DISK": self.disk,
            "HIERARCHY": self.hierarchy,
            "NAME": self.name,
            "SHARED": self.network.shared,
            "SYSTEMD_NSPAWN_API_VFS_WRITABLE": "network",
        }
        enter = ["nsenter", f"--net=/run/netns/{self.namespace}", "unshare", "--mount"]
        with (self.disk / "console").open("a") as console:
            self.nspawn = subprocess.Popen(
                [*enter, "sh", "-ec", BOOT],
                env=environment,
                stdin=subprocess.DEVNULL,
                stdout=console,
                stderr=console,
                start_new_session=True,
            )

    def wait_until_booted(self):
        """Wait until systemd has started all units, and the network works."""

        def booted():
            assert self.nspawn.poll() is None, (self.disk / "console").read_text()
            if self.init() is None:
                return False
            state = self.attempt("systemctl is-system-running --wait").stdout.strip()
            return state in ("running", "degraded") and self.address in self.addresses()

        wait_until(booted, f"{self} has booted")

    def shut_down(self, verb):
        """Run ``systemctl reboot`` or ``poweroff``, and wait until the host is off."""
        self.attempt(f"systemctl {verb}")
        self.nspawn.wait(COMMAND_LIMIT)
        self.cut_power()

    def halt(self):
        """Stop the host as `cut_power` does, which must follow. Any thread may call this."""
        for port in self.ports:
            self.network.ip(f"link set {port} down")
        (self.cgroup / "cgroup.kill").write_text("1")

    def cut_power(self):
        """Unplug the host, so that it sends no last packets, and kill all its processes."""
        if self.nspawn is None:
            return
        for port in self.ports:
            self.network.ip(f"link delete {port}")
        (self.cgroup / "cgroup.kill").write_text("1")
        self.nspawn.kill()
        self.nspawn.wait()
        self.nspawn = None
        events = self.cgroup / "cgroup.events"
        wait_until(lambda: "populated 0" in events.read_text(), f"{self} is off")
        for directory, _, _ in os.walk(self.cgroup, topdown=False):
            os.rmdir(directory)
        output("ip", "netns", "delete", self.namespace)

    def start(self, script):
        """Start a shell command as root, and return its process."""
        variables = (f"{name}={value}" for name, value in self.environment.items())
        enter = ["nsenter", "--all", f"--target={self.init()}", "env", *variables]
        return subprocess.Popen(
            [*enter, "bash", "-ec", script],
            env=ENVIRONMENT,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            start_new_session=True,  # a signal to the command's process group must not reach trial
            text=True,
        )

    def attempt(self, script):
        """Run a shell command as root, and return its exit status and all its output."""
        process = self.start(script)
        text, _ = process.communicate(timeout=COMMAND_LIMIT)
        return subprocess.CompletedProcess(script, process.returncode, text)

    def run(self, script):
        """Run a shell command as root that must succeed, and return its output."""
        result = self.attempt(script)
        assert result.returncode == 0, f"{self}: {script}: {result.returncode}\n{result.stdout}"
        return result.stdout.strip()

    def write(self, path, text):
        """Create a file."""
        (self.network.shared / "transfer").write_text(text)
        self.run(f"install -D -m 644 /mnt/transfer {path}")

    def unit(self, name):
        """Return a property of flip.service."""
        return self.run(f"systemctl show --value --property={name} flip.service")

    def rename_interface(self, name):
        """Give eth0 a different name, until the host is powered off."""
        self.run(f"sed -i 's/Name=eth0/Name=eth0 {name}/' /etc/systemd/network/eth0.network")
        self.run(f"ip link set eth0 down; ip link set eth0 name {name} up")
        self.run("systemctl restart systemd-networkd")
        self.interface = name
        wait_until(lambda: GATEWAY in self.run("ip route"), f"{self} has its default route")

    def addresses(self, interface=None):
        """Return the IPv4 addresses of an interface; none while the host is off."""
        if self.nspawn is None:
            return []
        interface = interface or self.interface
        line = output("ip", "-n", self.namespace, "-4", "-brief", "address", "show", interface)
        return [word.partition("/")[0] for word in line.split()[2:]]

    def init(self):
        """Return the process ID of systemd on this machine, or None."""
        processes = self.cgroup / "payload" / "init.scope" / "cgroup.procs"
        # Its short-lived children are in the same group, and may have lower IDs.
        for pid in processes.read_text().split() if processes.exists() else ():
            with suppress(OSError):  # it has exited
                if re.search(r"(?m)^NSpid:.*\t1$", Path("/proc", pid, "status").read_text()):
                    return int(pid)
        return None
