"""Alerts from the image, to a Postfix that demands STARTTLS and a login, and to ntfy."""

from hamcrest import assert_that, contains_string, has_length, not_

from tests.labs.container.guide import INIT, START, VIP, ContainerCase, commands, invitation
from tests.labs.hosts.relay import PASSWORD, TOPIC, SecureRelay
from tests.support.waiting import wait_until


class AlertTests(ContainerCase):
    def test_secrets_from_flip_init_deliver_a_test_and_the_report_of_a_failover(self):
        relay = SecureRelay(self.lan)
        volume = "-v flip-config:/etc/flip"
        trusting = f"{volume} -v '{self.lan.shared}':/mnt:ro -e SSL_CERT_FILE=/mnt/ca.crt"
        init = f"{INIT.strip()} {relay.options()}".replace(volume, trusting)
        printed = self.web1.run(init)
        assert_that(printed, contains_string("accepts mail for"))
        self.web2.run(commands("init --from").replace(volume, trusting), invitation(printed))
        self.start_pair(START.replace(volume, trusting))
        self.wait_for_success(self.web1, "docker exec flip flip test-notify")
        wait_until(relay.mails, "the test has arrived")
        assert_that(relay.mails()[0]["Received"], contains_string("with ESMTPSA"))
        assert_that(relay.notifications(), not_(has_length(0)))

        self.web1.run("docker kill flip")
        self.wait_for_owner(self.web2)
        assert_that(self.lan.reaches(VIP))
        for received in (relay.subjects, relay.notifications):
            wait_until(lambda received=received: "served by web2" in str(received()), "a report")
        for host in self.nodes:
            for secret in (PASSWORD, TOPIC):
                assert_that(host.run("docker logs flip"), not_(contains_string(secret)))
