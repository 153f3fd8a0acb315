"""Alerts from the image, to a Postfix that demands STARTTLS and a login, and to ntfy."""

from hamcrest import assert_that, contains_string, has_length, not_

from tests.container.engines import ContainerHost
from tests.container.guide import INIT, START, ContainerCase
from tests.hosts.machines import Network
from tests.hosts.relay import PASSWORD, TOPIC, SecureRelay
from tests.waiting import wait_until


class AlertTests(ContainerCase):
    def setUp(self):
        self.lan = Network(self)
        self.web1 = ContainerHost(self.lan, 1)

    def test_secrets_from_flip_init_deliver(self):
        relay = SecureRelay(self.lan)
        volume = "-v flip-config:/etc/flip"
        trusting = f"{volume} -v '{self.lan.shared}':/mnt:ro -e SSL_CERT_FILE=/mnt/ca.crt"
        init = f"{INIT.strip()} {relay.options()}".replace(volume, trusting)
        assert_that(self.web1.run(init), contains_string("accepts mail for"))
        self.web1.run(START.replace(volume, trusting))
        self.wait_for_success(self.web1, "docker exec flip flip test-notify")
        wait_until(relay.mails, "the test has arrived")
        assert_that(relay.mails()[0]["Received"], contains_string("with ESMTPSA"))
        assert_that(relay.notifications(), not_(has_length(0)))
        for secret in (PASSWORD, TOPIC):
            assert_that(self.web1.run("docker logs flip"), not_(contains_string(secret)))
