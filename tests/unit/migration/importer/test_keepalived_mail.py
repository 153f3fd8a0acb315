"""Tests for the conversion of keepalived's mail settings to `alert`."""

from hamcrest import assert_that, empty, equal_to, has_items, has_length, none

from flip.config.sections.alert import faults
from flip.config.validation.partial import PartialDocument
from flip.migration.importer.model import Disposition
from tests.unit.migration.importer.case import ConversionCase, instance

MAIL = "ops@example.org"
PLAIN = {"mail": [MAIL], "smtp": "mail"}
FROM = "notification_email_from"


def file(defaults="", *, to=MAIL, server="mail", lines="smtp_alert"):
    settings = f"notification_email {{;{to};}};smtp_server {server};{defaults}"
    return f"global_defs {{;{settings};}};{instance(lines)}"


class MailTests(ConversionCase):
    def alert(self, *texts):
        settings = self.convert(*texts).settings
        assert_that([*faults(PartialDocument(settings))], empty())
        return settings.get("alert")

    def directives(self, outcome=Disposition.UNSUPPORTED):
        return [entry.directive for entry in self.result.entries if entry.outcome is outcome]

    def test_recipients_server_and_sender_are_converted(self):
        alert = self.alert(file(f"{FROM} lb@example.org"))
        assert_that(alert, equal_to(PLAIN | {"from": "lb@example.org"}))
        assert_that(self.directives(), empty())
        converted = has_items("notification_email", MAIL, "smtp_server", FROM, "smtp_alert")
        assert_that(self.directives(Disposition.CONVERTED), converted)

    def test_port_is_kept(self):
        for written, server in {"mail 26": "mail:26", "::1 26": "[::1]:26", "::1": "::1"}.items():
            assert_that(self.alert(file(server=written))["smtp"], equal_to(server))

    def test_most_specific_switch_decides(self):
        for defaults, lines, expected in (
            ("", "", None),
            ("smtp_alert", "", PLAIN),
            ("smtp_alert_checker", "", None),
            ("smtp_alert_vrrp yes;smtp_alert no", "", PLAIN),
            ("smtp_alert_vrrp off;smtp_alert", "", None),
            ("smtp_alert", "smtp_alert false", None),
            ("smtp_alert", "smtp_alert maybe", PLAIN),
            ("smtp_alert off", "smtp_alert", PLAIN),
        ):
            assert_that(self.alert(file(defaults, lines=lines)), equal_to(expected), defaults)

    def test_switch_of_a_sync_group_counts(self):
        group = "vrrp_sync_group G {;group {;V;};smtp_alert;};"
        assert_that(self.alert(file(lines="") + group), equal_to(PLAIN))

    def test_report_says_why_there_is_no_mail(self):
        for text, reason in (
            (file(lines=""), "smtp_alert is not on"),
            (file(server=""), "no smtp_server"),
            (file(to="acassen"), "keepalived's samples"),
            (file(to="a@"), "cannot use"),
            (file(server="mail 0"), "not a valid host and port"),
        ):
            assert_that(self.alert(text), none())
            self.assert_reported(reason, 'set "alert"')

    def test_sample_addresses_are_dropped(self):
        text = file(f"{FROM} Alexandre.Cassen@firewall.loc", to=f"failover@firewall.loc;{MAIL}")
        assert_that(self.alert(text), equal_to(PLAIN))

    def test_untouched_sample_needs_no_action(self):
        self.alert(file(to="sysadmin@firewall.loc", server="192.168.200.1", lines=""))
        assert_that([note for note in self.result.actions if "mail" in note.topic], empty())
        assert_that(self.directives(), empty())

    def test_sample_server_must_be_confirmed(self):
        assert_that(self.alert(file(server="192.168.200.1"))["smtp"], equal_to("192.168.200.1"))
        self.assert_reported("Confirm the mail server")

    def test_invalid_addresses_are_omitted_and_reported(self):
        assert_that(self.alert(file(f"{FROM} b@", to=f"a@@b;{MAIL}")), equal_to(PLAIN))
        assert_that(self.directives(), equal_to(["a@@b", FROM]))

    def test_separators_and_names_are_removed(self):
        alert = self.alert(file(f"{FROM} Balancer <lb@x>", to="a@x, root;b@x c@x"))
        assert_that(alert["from"], equal_to("lb@x"))
        assert_that(alert["mail"], equal_to(["a@x", "root", "b@x", "c@x"]))

    def test_name_of_a_recipient_is_no_placeholder(self):
        for recipient in (f'"Ops Team <{MAIL}>"', f"Ops <{MAIL}>"):
            assert_that(self.alert(file(to=recipient)), equal_to(PLAIN))

    def test_surplus_recipients_are_reported(self):
        alert = self.alert(file(to=";".join(f"user{number}" for number in (*range(11), 0))))
        assert_that(alert["mail"], has_length(10))
        assert_that(self.directives(), equal_to(["user10"]))

    def test_hosts_that_differ_get_all_recipients_and_the_first_server_and_sender(self):
        second = file(f"{FROM} b@x", to=f"root;{MAIL}", server="other")
        alert = self.alert(file(f"{FROM} a@x"), second)
        assert_that(alert, equal_to({"mail": [MAIL, "root"], "smtp": "mail", "from": "a@x"}))
        assert_that(self.directives(), equal_to(["smtp_server"]))
        self.assert_reported("All nodes send as a@x")

    def test_host_that_sends_no_mail_contributes_nothing(self):
        assert_that(self.alert(file(to="old", server="old", lines=""), file()), equal_to(PLAIN))
