"""Tests for `flip.config.validation.readable_secrets`."""

from dataclasses import replace
from pathlib import Path
from tempfile import TemporaryDirectory

from hamcrest import assert_that, contains_string, empty, equal_to, is_not

from flip.cluster.consensus.host import LocalHost
from flip.cluster.consensus.unsafe_setups import file_setups
from flip.config.locations import place
from flip.config.validation.readable_secrets import readable_secrets
from flip.config.values import Http, Tls
from tests.unit.config.case import ConfigurationCase

URL = "https://chat.example.org/hooks/Xq7"


def places(config, content=None):
    return [place(setup.path) for setup in readable_secrets(config, content)]


class ReadableSecretTests(ConfigurationCase):
    def setUp(self):
        super().setUp()
        self.directory = Path(self.enterContext(TemporaryDirectory(dir="/tmp"))).resolve()
        self.directory.chmod(0o755)
        self.path = self.directory / "flip.json"
        self.mode = 0o644

    def secret(self, name):
        file = self.directory / name
        file.write_text(URL)
        file.chmod(0o644)
        return file

    def test_secret_urls_count_if_others_can_read_the_file(self):
        for mode, alert, expected in (
            (0o644, {"webhook": URL}, ["alert.webhook"]),
            (0o640, {"webhook": URL}, []),
            (0o644, {"webhook": "file:a", "proxy": "http://proxy:1"}, []),
            (0o644, {"webhook": "file:a", "proxy": "http://a:b@proxy:1"}, ["alert.proxy"]),
            (0o644, {"mail": "ops@example.org"}, []),
        ):
            self.mode = mode
            self.description["alert"] = alert
            assert_that(places(self.load()), equal_to(expected), alert)

    def test_login_of_a_check_counts(self):
        for send, expected in (("PING", []), ("AUTH Xq7", ["cluster.system.ip.check.send"])):
            check = {"tcp": "127.0.0.1:6379", "send": f"{send}\r\n", "expect": "+"}
            self.systems["ip"]["check"] = check
            assert_that(places(self.load()), equal_to(expected))

    def test_file_of_a_secret_counts_until_the_chmod(self):
        file = self.secret("chat.url")
        self.description["alert"] = {"webhook": "file:chat.url"}
        assert_that(places(self.load()), equal_to(["alert.webhook"]))
        file.chmod(0o640)
        assert_that(places(self.load()), empty())

    def test_private_key_of_https_counts(self):
        tls = Tls(self.secret("node.crt"), self.secret("node.key"), None)
        config = replace(self.load(), http=Http("127.0.0.1", 8443, tls=tls))
        assert_that(places(config), equal_to(["http.private_key"]))

    def test_committed_secret_counts_only_once_the_file_has_it(self):
        self.description["alert"] = {"webhook": URL}
        committed = self.load()
        alert = self.description.pop("alert")
        self.load()
        assert_that(places(committed), empty())
        assert_that(places(committed, {"alert": alert}), equal_to(["alert.webhook"]))

    def test_file_can_accept_it_and_the_message_hides_the_secret(self):
        self.description["alert"] = {"webhook": URL}
        host = LocalHost(str(self.path))
        (setup,) = file_setups(host, self.load())
        assert_that(setup.text, contains_string('["readable-secret"] to "cluster"'))
        assert_that(setup.text, is_not(contains_string("Xq7")))
        self.description["cluster"]["accept_unsafe"] = ["readable-secret"]
        assert_that(file_setups(host, self.load()), empty())

    def test_cluster_accepts_the_secret_of_a_check_too(self):
        self.systems["ip"]["check"] = {"tcp": "127.0.0.1:6379", "send": "AUTH Xq7\r\n"}
        host = LocalHost(str(self.path))
        (setup,) = file_setups(host, self.load())
        assert_that(setup.text, contains_string('["readable-secret"] to "cluster"'))
        self.description["cluster"]["accept_unsafe"] = ["readable-secret"]
        assert_that(file_setups(host, self.load()), empty())
