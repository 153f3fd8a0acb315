"""Which frames from its virtual MAC a real kernel passes to the owner."""

from hamcrest import assert_that, empty, equal_to

from flip.kernel.arp_ndp.frames import reverse_request
from flip.kernel.macvlan.refreshes import MOST_FILTERED
from tests.real.network.kernel_case import KernelTestCase
from tests.real.network.macvlans import FOUR, MAC, MACVLAN, NAME, SIX
from tests.support.waiting import wait_until

UNNAMED = reverse_request(MACVLAN.mac)  # as older versions send it


class ForeignRefreshTests(KernelTestCase):
    def setUp(self):
        super().setUp()
        self.owner = self.agent(self.one, "net_admin", "net_raw")
        self.other = self.agent(self.two)
        self.owner.ask("add_virtual", [FOUR], "eth0", MAC, None)

    def heard(self, *others):
        return self.owner.ask("foreign_refreshes", "eth0", MAC, *others)

    def queued(self):
        """Return the bytes that wait in each of the owner's sockets for RARP."""
        rows = map(str.split, self.one.run("cat", "/proc/net/packet").stdout.splitlines())
        return [int(row[6]) for row in rows if row[3] == "8035"]

    def await_frame(self):
        wait_until(lambda: any(self.queued()), "a frame is queued")

    def test_second_host_is_heard_in_any_version(self):
        self.other.ask("add_virtual", [SIX], "eth0", MAC, None)
        many = [f"0200{number:08x}" for number in range(MOST_FILTERED)]
        for others in (many, many[1:], []):
            assert_that(self.heard(*others), empty())
            self.other.ask("refresh", "eth0", MAC)
            self.await_frame()
            assert_that(self.heard(), equal_to([self.two.mac()]))
        for frame in (UNNAMED, UNNAMED.ljust(60, b"\0")):
            self.other.ask("send", "eth0", frame.hex())
            self.await_frame()
            assert_that(self.heard(), equal_to([None]))

    def test_kernel_drops_reflections_and_frames_of_other_vlans_and_addresses(self):
        self.owner.ask("foreign_refreshes", "eth0")
        assert_that(self.queued(), empty())  # no socket without a virtual MAC
        self.heard()
        hairpin = f"link set {self.one.port} type bridge_slave hairpin on"
        self.one.run("ip", "-n", self.lan.switch, *hairpin.split())
        self.owner.ask("capture", NAME)
        self.owner.ask("refresh", "eth0", MAC)
        tagged = UNNAMED[:12] + bytes.fromhex("81000007") + UNNAMED[12:]
        unrelated = reverse_request(bytes.fromhex("020000000007"))
        self.other.ask("send", "eth0", unrelated.hex(), tagged.hex())
        frames = []

        def have_arrived():
            frames.extend(frame for frame in self.owner.ask("captured") if UNNAMED.hex() in frame)
            return len(frames) == 3  # the sent one, its reflection, and the tagged one

        wait_until(have_arrived, "the macvlan has seen the frames")
        assert_that(self.queued(), equal_to([0]))

    def test_same_address_on_a_different_lan_is_no_conflict(self):
        self.one.run("sh", "-ec", "ip link add eth1 up type veth peer name far; ip link set far up")
        self.heard()
        self.owner.ask("send", "far", UNNAMED.hex())
        self.await_frame()
        assert_that(self.heard(), empty())
