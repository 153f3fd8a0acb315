"""Alerts from the sandbox, to a Postfix that demands STARTTLS and a login, and to ntfy."""

from hamcrest import assert_that, contains_string, equal_to, has_length, not_

from tests.labs.hosts.cluster import ENABLE, INSTALL, ClusterCase, report
from tests.labs.hosts.relay import PASSWORD, TOPIC, TRUST, SecureRelay
from tests.support.waiting import wait_until


class SecureAlertTests(ClusterCase):
    def test_secrets_from_flip_init_deliver_and_stay_secret(self):
        self.boot(2, ("ca-certificates",))
        relay = SecureRelay(self.network)
        first, second = self.hosts
        self.everywhere(INSTALL)
        self.initialize(relay.options())
        self.everywhere(ENABLE)
        self.wait_until_healthy()
        shown = [first.attempt("flip test-notify").stdout]
        assert_that(shown[0], contains_string("not trusted"))
        assert_that(relay.logins(), equal_to(0))

        self.everywhere(TRUST)
        for host in self.hosts:
            shown.append(host.run("flip test-notify; flip check"))
            assert_that(shown[-1], not_(contains_string("warning")))
        wait_until(lambda: len(relay.mails()) >= 2, "both tests have arrived")
        assert_that(relay.mails()[0]["Received"], contains_string("with ESMTPSA"))

        first.run("echo typo-of-$(cat /etc/flip/smtp.password) > /etc/flip/smtp.password")
        shown.append(first.attempt("flip test-notify").stdout)
        assert_that(shown[-1], contains_string("535"))
        first.run("chgrp root /etc/flip/send1.url")
        shown.append(first.run("flip check"))
        assert_that(shown[-1], contains_string("send1.url: Permission denied"))
        shown.append(
            first.attempt("flip status --json; flip events; flip config; journalctl").stdout
        )

        first.cut_power()
        for received in (relay.subjects, relay.notifications):
            wait_until(lambda received=received: f"{first} is down" in str(received()), "a report")
        report(relay.subjects())
        shown.append(second.attempt("flip status --json; flip config; journalctl").stdout)
        shown += [mail.get_content() for mail in relay.mails()]
        assert_that([text for text in shown if PASSWORD in text or TOPIC in text], has_length(0))
        stored = second.attempt(f"grep -rl -e {PASSWORD} -e {TOPIC} /var/lib/flip /run/flip")
        assert_that(stored.stdout, equal_to(""))
