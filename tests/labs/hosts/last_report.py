"""The last report of a pair whose hosts run their own resolver, and know the relay by name."""

from hamcrest import assert_that, string_contains_in_order

from tests.labs.hosts.machines import build_tree_with_downloads
from tests.labs.hosts.relay import ALERT, MailRelay
from tests.labs.hosts.scripts import POLL, VIP, ScriptCase
from tests.support.waiting import wait_until

RELAY = "relay.example.org"
RESOLVER = f"""
mkdir -p /etc/dnsmasq.d
printf 'no-resolv\\nhost-record={RELAY},{ALERT["smtp"]}\\n' > /etc/dnsmasq.d/relay.conf
DEBIAN_FRONTEND=noninteractive apt install -y dnsmasq
umount /etc/resolv.conf || true
rm /etc/resolv.conf
echo 'nameserver 127.0.0.1' > /etc/resolv.conf
"""


class LastReportTests(ScriptCase):
    def setUp(self):
        tree = build_tree_with_downloads(["bind9-dnsutils", "dnsmasq", "unbound"])
        self.boot(2, trees=[tree] * 2)
        self.relay = MailRelay(self.network)
        self.everywhere(RESOLVER)
        self.start_cluster(alert=ALERT | {"smtp": RELAY, "from": "flip@example.org"})

    def expect_mail(self, words):
        def has_arrived():
            return any(words in subject for subject in self.relay.subjects())

        wait_until(has_arrived, lambda: f"{words!r} in {self.relay.subjects()}", interval=POLL)

    def test_reports_arrive_without_the_resolver_and_before_it_stops(self):
        last, first = self.hosts
        last.run("systemctl stop dnsmasq; flip restart; systemctl restart flip; flip test-notify")
        self.expect_mail("TEST")
        last.run("systemctl start dnsmasq")
        self.wait_until_healthy()

        first.shut_down("poweroff")
        last.shut_down("poweroff")
        self.expect_mail(f"CRITICAL: {VIP}")
        last.power_on()
        last.wait_until_booted()
        shutdown = last.run("journalctl --boot=-1 _PID=1").rpartition("Stopping flip-handover")[2]
        assert_that(shutdown, string_contains_in_order("Stopped flip.service", "Stopping dnsmasq"))
