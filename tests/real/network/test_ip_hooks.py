"""`ip_up` and `ip_down` on real interfaces, with real neighbours, in network namespaces."""

from __future__ import annotations

import contextlib
import json
import os
import resource
import signal
import socket
import subprocess
import sys
import time
from pathlib import Path

from hamcrest import assert_that, contains_string, equal_to, has_item, has_items, less_than
from twisted.trial.unittest import SynchronousTestCase

from flip.kernel.arp_ndp import frames
from flip.process.programs.hooks import OWN
from tests.real.network.namespaces import Host, Lan, unavailable
from tests.support.marks import needs_quiet_cpu
from tests.support.matchers import all_of, contains_exactly, not_
from tests.support.waiting import wait_until

CONFIG = json.dumps({"interface": "eth0"})
ADDRESS, ADDRESS6 = "10.77.0.100", "fd77::100"
# Sends one datagram to each address, so that the host resolves it.
ASK = """\
import socket, sys
for address in sys.argv[1:]:
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    socket.socket(family, socket.SOCK_DGRAM).sendto(b"x", (address, 9))
"""
# Prints "ready", then every frame that arrives.
CAPTURE = """\
import socket
capture = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(3))
print("ready", flush=True)
while True:
    print(capture.recv(2048).hex(), flush=True)
"""
SOURCE = """\
import socket, sys
with socket.socket(socket.AF_INET6, socket.SOCK_DGRAM) as probe:
    probe.connect((sys.argv[1], 9))
    print(probe.getsockname()[0])
"""


class IpHooksTests(SynchronousTestCase):
    """Two servers and a neighbour on one bridge."""

    skip = unavailable()

    def setUp(self) -> None:
        lan = Lan(3)
        lan.__enter__()
        self.addCleanup(lan.close)
        self.one, self.two, self.neighbour = lan.hosts

    def hook(
        self, host: Host, event: str, datum: str, *before: str, config: str = CONFIG
    ) -> subprocess.CompletedProcess[str]:
        hook = str(OWN / f"ip_{event}")
        return host.run(*before, sys.executable, "-IS", hook, datum, config, check=False)

    def succeed(self, host: Host, event: str, datum: str, *before: str) -> None:
        """Run a hook that must succeed without output."""
        done = self.hook(host, event, datum, *before)
        assert_that((done.returncode, done.stderr, done.stdout), equal_to((0, "", "")))

    def announcing(self, host: Host) -> list[int]:
        """Return the PIDs of the processes that hooks left to repeat announcements."""
        args = ["ip", "netns", "pids", host.namespace]
        return [int(pid) for pid in subprocess.check_output(args, text=True).split()]

    def ask(self, *addresses: str) -> None:
        self.neighbour.run(sys.executable, "-ISc", ASK, *addresses)
        wait_until(lambda: all(map(self.neighbour.neighbour, addresses)), f"{addresses} resolve")

    def stop_repeats(self) -> None:
        """Kill the processes that repeat announcements."""
        for pid in self.announcing(self.one) + self.announcing(self.two):
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)

    def await_owner(self, address: str, host: Host) -> None:
        """Wait until the neighbour has the MAC address of `host` for `address`."""
        self.stop_repeats()  # the first announcement must be enough
        mac = host.mac()
        wait_until(lambda: self.neighbour.neighbour(address) == mac, f"{address} is at {mac}")

    def record(self, host: Host, *args: str) -> Path:
        """Start a program, and return the file that receives its output."""
        path = Path(self.mktemp())
        with path.open("w") as output:
            host.popen(*args, stdout=output)
        return path

    def capture(self) -> Path:
        """Capture the neighbour's frames from now on."""
        path = self.record(self.neighbour, sys.executable, "-ISc", CAPTURE)
        wait_until(path.read_text, "the capture starts")
        return path

    def await_frames(self, capture: Path, expected: set[str]) -> None:
        """Wait for frames, given in hex. Kernels send others of their own at any time."""
        wait_until(lambda: expected <= set(capture.read_text().split()), f"{expected} arrive")

    def sync_monitor(self, events: Path, marker: str) -> None:
        """Wait until `ip monitor` is listening and has printed all earlier events."""

        def printed() -> bool:
            self.one.run("ip", "addr", "replace", marker, "dev", "lo")
            return marker in events.read_text()

        wait_until(printed, f"ip monitor prints {marker}")

    def test_up_and_down_are_idempotent_and_default_to_a_single_address(self) -> None:
        for datum, listed in (
            (ADDRESS, f"{ADDRESS}/32"),
            (f"{ADDRESS}/24", f"{ADDRESS}/24"),
            (ADDRESS6, f"{ADDRESS6}/128"),
            (f"{ADDRESS6}/64", f"{ADDRESS6}/64"),
        ):
            before = self.one.addresses()
            for _ in range(2):
                self.succeed(self.one, "up", datum)
                assert_that(sorted(self.one.addresses()), equal_to(sorted([*before, listed])))
            for _ in range(2):
                self.succeed(self.one, "down", datum)
                assert_that(sorted(self.one.addresses()), equal_to(sorted(before)))

    def test_neighbour_learns_the_new_owner_at_once(self) -> None:
        for datum, address in ((ADDRESS, ADDRESS), (ADDRESS6, ADDRESS6)):
            self.succeed(self.one, "up", datum)
            self.ask(address)
            self.await_owner(address, self.one)
            self.succeed(self.one, "down", datum)
            self.succeed(self.two, "up", datum)
            self.await_owner(address, self.two)

    def test_announcements_repeat_until_the_address_is_removed(self) -> None:
        for datum in (ADDRESS, ADDRESS6):
            self.succeed(self.one, "up", datum)
        capture = self.capture()
        own = {frames.gratuitous_request, frames.gratuitous_reply}
        mac = bytes.fromhex(self.one.mac().replace(":", ""))
        expected = {make(mac, socket.inet_aton(ADDRESS)).hex() for make in own}
        own6 = socket.inet_pton(socket.AF_INET6, ADDRESS6)
        expected.add(frames.unsolicited_advertisement(mac, own6, False).hex())
        self.await_frames(capture, expected)
        self.succeed(self.one, "down", ADDRESS)
        self.succeed(self.one, "down", ADDRESS6)
        wait_until(lambda: not self.announcing(self.one), "the announcer exits")

    def test_kernel_built_header_matches_ethernet(self) -> None:
        capture = self.capture()
        script = (
            "import socket; from flip.kernel import cooked_socket\n"
            "sock = socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM, 0)\n"
            "cooked_socket.send(sock.fileno(), 'eth0', b'\\xff' * 6, 0x0806, b'\\2' * 28)"
        )
        self.one.run(sys.executable, "-c", script, cwd=OWN.parent.parent)
        frame = "ff" * 6 + self.one.mac().replace(":", "") + "0806" + "02" * 28
        self.await_frames(capture, {frame})

    def test_up_announces_an_existing_address_again(self) -> None:
        """This is needed after a partition heals."""
        for host in (self.two, self.one):
            self.succeed(host, "up", ADDRESS)
            self.succeed(host, "up", ADDRESS6)
        self.ask(ADDRESS, ADDRESS6)
        for host in (self.two, self.one):
            self.stop_repeats()  # both hosts have the address, and would contradict each other
            self.succeed(host, "up", ADDRESS)
            self.succeed(host, "up", ADDRESS6)
            for address in (ADDRESS, ADDRESS6):
                self.await_owner(address, host)

    def test_gateway_that_ignores_gratuitous_packets_learns_the_address(self) -> None:
        self.one.run("ip", "route", "add", "default", "via", self.neighbour.address)
        self.one.run("ip", "route", "add", "default", "via", self.neighbour.address6)
        for address in (ADDRESS, ADDRESS6):
            assert_that(self.neighbour.neighbour(address), equal_to(None))
            self.succeed(self.one, "up", address)
            self.await_owner(address, self.one)

    def add_three(self) -> list[str]:
        """Add three addresses of one subnet; the kernel makes the last two secondaries."""
        data = [f"10.78.0.{n}/24" for n in (1, 2, 3)]
        for datum in data:
            self.succeed(self.one, "up", datum)
        return data

    def test_removing_the_primary_keeps_the_secondaries(self) -> None:
        first, *others = self.add_three()
        self.succeed(self.one, "down", first)
        assert_that(self.one.addresses(), all_of(has_items(*others), not_(has_item(first))))

    def test_secondaries_labels_and_routes_stay_with_read_only_sysctls(self) -> None:
        first, *others = self.add_three()
        self.one.run("ip", "addr", "del", others[1], "dev", "eth0")
        labelled = ["ip", "addr", "add", others[1], "dev", "eth0", "label", "eth0:x"]
        self.one.run(*labelled, "brd", "+", "valid_lft", "500", "preferred_lft", "400")
        self.one.run("ip", "addr", "del", f"{self.one.address}/24", "dev", "eth0")
        self.one.run("ip", "route", "add", "default", "via", "10.78.0.254")
        self.one.run("sh", "-c", "echo 0 > /proc/sys/net/ipv4/conf/eth0/promote_secondaries")
        events = self.record(self.one, "ip", "monitor", "addr")
        self.sync_monitor(events, "192.0.2.1/32")
        self.succeed(self.one, "down", first, *READ_ONLY)
        addresses = self.one.addresses()
        assert_that(addresses, all_of(has_items(*others), not_(has_item(first))))
        listing = self.one.run("ip", "-o", "addr", "show", "dev", "eth0").stdout
        assert_that(listing, contains_string("10.78.0.255 scope global secondary dynamic eth0:x"))
        assert_that(self.one.run("ip", "route").stdout, contains_string("default via 10.78.0.254"))
        self.sync_monitor(events, "192.0.2.2/32")
        gone = [line for line in events.read_text().splitlines() if "Deleted" in line]
        assert_that(gone, contains_exactly(contains_string(first)))

    def test_concurrent_hooks_do_not_interfere_with_read_only_sysctls(self) -> None:
        data = self.add_three()
        self.one.run("sh", "-c", "echo 0 > /proc/sys/net/ipv4/conf/eth0/promote_secondaries")
        args = [*READ_ONLY, sys.executable, "-IS"]
        for _ in range(5):
            running = [
                self.one.popen(*args, str(OWN / hook), datum, CONFIG, stderr=subprocess.PIPE)
                for hook, datum in (
                    ("ip_down", data[0]),
                    ("ip_down", data[1]),
                    ("ip_up", "10.78.0.4/24"),
                )
            ]
            ended = [(process.communicate(timeout=60), process.returncode) for process in running]
            assert_that([status for _, status in ended], equal_to([0, 0, 0]), str(ended))
            assert_that(
                [a for a in self.one.addresses() if a.startswith("10.78.")],
                equal_to([data[2], "10.78.0.4/24"]),
            )
            self.succeed(self.one, "down", data[2], *READ_ONLY)
            self.succeed(self.one, "down", "10.78.0.4/24", *READ_ONLY)
            for datum in data:
                self.succeed(self.one, "up", datum, *READ_ONLY)

    def test_128_address_is_never_a_source(self) -> None:
        far = "2001:db8::1"
        self.one.run("ip", "route", "add", "default", "via", self.neighbour.address6)
        self.one.run("ip", "addr", "add", "2001:db8:1::1/64", "dev", "eth0", "nodad")
        # Without preferred_lft 0 this would be chosen: it shares a longer prefix with `far`.
        self.succeed(self.one, "up", "2001:db8::2")
        source = self.one.run(sys.executable, "-ISc", SOURCE, far).stdout
        assert_that(source, equal_to("2001:db8:1::1\n"))
        self.succeed(self.one, "up", "2001:db8::3/64")
        source = self.one.run(sys.executable, "-ISc", SOURCE, far).stdout
        assert_that(source, equal_to("2001:db8::3\n"), "control: a /64 is a source")

    def test_32_address_is_never_a_source_in_any_order(self) -> None:
        """The host's own address is added again, and an old hook has added the VIP."""
        own = f"{self.one.address}/24"
        self.one.run("ip", "addr", "add", f"{ADDRESS}/32", "dev", "eth0")
        for _ in range(2):
            self.succeed(self.one, "up", ADDRESS)
            self.one.run("ip", "addr", "del", own, "dev", "eth0")
            self.one.run("ip", "addr", "add", own, "dev", "eth0")
            for to in ("224.0.0.251", "255.255.255.255"):
                route = self.one.run("ip", "route", "get", to, "oif", "eth0").stdout
                assert_that(route, contains_string(f"src {self.one.address} "))
        assert_that(
            sorted(a for a in self.one.addresses() if "." in a), equal_to([own, f"{ADDRESS}/32"])
        )

    def test_missing_or_down_interface_fails_and_loopback_works(self) -> None:
        missing = self.hook(self.one, "up", ADDRESS, config='{"interface": "lo0"}')
        assert_that(missing.returncode, equal_to(2))
        assert_that(missing.stderr, contains_string("no such interface: lo0 (available: lo, eth0)"))
        gone = self.hook(self.one, "down", ADDRESS, config='{"interface": "lo0"}')
        assert_that(gone.returncode, equal_to(0))
        loopback = self.hook(self.one, "up", ADDRESS, config='{"interface": "lo"}')
        assert_that((loopback.returncode, loopback.stderr), equal_to((0, "")))
        self.one.run("ip", "link", "set", "eth0", "down")
        down = self.hook(self.one, "up", ADDRESS)
        assert_that(down.returncode, equal_to(1))
        assert_that(down.stderr, contains_string("ip link set dev eth0 up"))

    def test_disabled_ipv6_is_not_reported_as_a_missing_capability(self) -> None:
        """The kernel reports "permission denied"."""
        self.one.run("sh", "-c", "echo 1 > /proc/sys/net/ipv6/conf/eth0/disable_ipv6")
        done = self.hook(self.one, "up", ADDRESS6)
        assert_that(done.returncode, equal_to(1))
        assert_that(done.stderr, contains_string("IPv6 is disabled on eth0"))
        self.succeed(self.one, "down", ADDRESS6)

    def test_announcement_of_a_router_has_the_router_flag(self) -> None:
        """Neighbours would otherwise drop their routes through it."""
        self.neighbour.run("sh", "-c", "echo 0 > /proc/sys/net/ipv6/conf/eth0/forwarding")
        self.one.run("sh", "-c", "echo 1 > /proc/sys/net/ipv6/conf/all/forwarding")
        self.succeed(self.one, "up", ADDRESS6)
        self.ask(ADDRESS6)
        self.succeed(self.one, "up", ADDRESS6)
        known = self.neighbour.run("ip", "neigh", "show", ADDRESS6).stdout
        assert_that(known, contains_string(" router "))

    def test_up_fails_without_a_carrier(self) -> None:
        self.one.run("ip", "link", "add", "v0", "type", "veth", "peer", "name", "v1")
        self.one.run("ip", "link", "set", "v0", "up")
        done = self.hook(self.one, "up", ADDRESS, config='{"interface": "v0"}')
        assert_that(done.returncode, equal_to(1))
        assert_that(done.stderr, contains_string("has no carrier"))

    def test_other_copies_of_the_address_are_reported_and_kept(self) -> None:
        self.one.run("ip", "addr", "add", f"{ADDRESS}/24", "dev", "eth0")
        self.one.run("ip", "addr", "add", f"{ADDRESS}/32", "dev", "lo")
        for event in ("up", "down"):
            done = self.hook(self.one, event, ADDRESS)
            assert_that(done.returncode, equal_to(0))
            text = f"also on this host as {ADDRESS}/32 on lo, {ADDRESS}/24 on eth0"
            assert_that(done.stderr, contains_string(text))
        assert_that(self.one.addresses(), has_item(f"{ADDRESS}/24"))
        assert_that(self.one.addresses("lo"), has_item(f"{ADDRESS}/32"))

    def test_ipv6_address_with_a_different_prefix_length_conflicts(self) -> None:
        """Linux keeps one prefix length per IPv6 address."""
        self.one.run("ip", "addr", "add", f"{ADDRESS6}/64", "dev", "eth0", "nodad")
        done = self.hook(self.one, "up", ADDRESS6)
        assert_that(done.returncode, equal_to(2))
        assert_that(done.stderr, contains_string(f"conflicts with {ADDRESS6}/64 on eth0"))

    def test_net_admin_is_required_and_net_raw_only_for_announcements(self) -> None:
        nobody = ["setpriv", "--reuid", "65534", "--clear-groups"]
        python = os.path.realpath(sys.executable)  # the links to it may be private
        args = [python, "-IS", str(OWN / "ip_up"), ADDRESS, CONFIG]
        if self.one.run(*nobody, *args[:-2], check=False).returncode != 2:
            self.skipTest("running the hooks as nobody needs setpriv, and access to Python")
        done = self.one.run(*nobody, *args, check=False)
        assert_that(done.returncode, equal_to(1))
        assert_that(done.stderr, contains_string("CAP_NET_ADMIN is missing"))
        some = [*nobody, "--inh-caps", "+net_admin", "--ambient-caps", "+net_admin"]
        done = self.one.run(*some, *args, check=False)
        assert_that(done.returncode, equal_to(0))
        assert_that(
            done.stderr, all_of(contains_string("NOT ANNOUNCED"), contains_string("CAP_NET_RAW"))
        )
        assert_that(self.one.addresses(), has_item(f"{ADDRESS}/32"))
        every = "+net_admin,+net_raw"
        done = self.one.run(
            *nobody, "--inh-caps", every, "--ambient-caps", every, *args, check=False
        )
        assert_that((done.returncode, done.stderr), equal_to((0, "")))

    @needs_quiet_cpu
    def test_hook_uses_little_cpu_and_does_not_wait(self) -> None:
        """A failover waits for the hook."""
        before = resource.getrusage(resource.RUSAGE_CHILDREN)
        times = []
        while len(times) < 5 or (min(times) >= 0.5 and len(times) < 50):
            started = time.monotonic()
            self.succeed(self.one, "up", ADDRESS)
            times.append(time.monotonic() - started)
        after = resource.getrusage(resource.RUSAGE_CHILDREN)
        used = after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime
        assert_that(used / len(times), less_than(0.3), "seconds of CPU")
        # One fast run suffices, because the machine may be busy; arping alone takes a second.
        assert_that(min(times), less_than(0.5), "seconds in all")


READ_ONLY = (
    "sh",
    "-c",
    'mount --bind /proc/sys /proc/sys && mount -o remount,ro,bind /proc/sys && exec "$@"',
    "sh",
)
