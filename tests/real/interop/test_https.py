"""curl, Prometheus and Chromium read a real node over HTTPS."""

from base64 import b64encode
from hashlib import sha256

from cryptography.hazmat.primitives.asymmetric import rsa
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat
from hamcrest import assert_that, contains_string, equal_to

from tests.real.end_to_end.prometheus import Prometheus
from tests.real.interop.http_case import HttpCase, curl
from tests.support.required import require
from tests.unit.control.web.certificates import write_pem


class HttpsTests(HttpCase):
    """One CA has issued the certificates of the node and of its client."""

    def setUp(self):
        super().setUp()
        self.ca = write_pem(self.root / "ca.pem", "ca")
        self.key, _ = write_pem(self.root / "node.pem", "node", issuer=self.ca)
        write_pem(self.root / "client.pem", "client", issuer=self.ca)

    def get(self, *options):
        return curl("--cacert", self.root / "ca.pem", *options, f"https://{self.address}/metrics")

    def assert_read(self, *options):
        done = self.get(*options)
        assert_that(done.returncode, equal_to(0), f"{options}: {done.stderr}")
        assert_that(done.stdout, contains_string("flip_in_touch"))

    def assert_scraped(self, **tls):
        tls["ca_file"] = "ca.pem"
        prometheus = Prometheus(self.nodes, [self.port], None, scheme="https", tls_config=tls)
        prometheus.await_start()
        self.nodes.wait(lambda: prometheus.query("flip_in_touch"), 10, "the node is scraped")

    def test_curl_works_with_every_tls_version_and_protocol_offer(self):
        require("curl")
        self.start(certificate="node.pem")
        for version in ("1.2", "1.3"):
            for protocol in ("--http2", "--http1.1", "--http1.0", "--no-alpn"):
                self.assert_read("--tls-max", version, protocol)

    def test_expired_certificate_is_replaced_without_a_reload(self):
        """The new one has a different key type."""
        require("curl")
        file = self.root / "node.pem"
        write_pem(file, "node", issuer=self.ca, days=(-2, -1))
        self.start(certificate="node.pem")
        assert_that(self.get().stderr, contains_string("expired"))
        assert_that(self.get("--insecure").stdout, contains_string('code="tls-unusable"'))
        write_pem(file, "node", issuer=self.ca, key=rsa.generate_private_key(65537, 2048))
        self.assert_read()

    def test_only_client_certificates_of_the_configured_ca_are_accepted(self):
        require("curl")
        write_pem(self.root / "untrusted.pem", "client")
        self.start(certificate="node.pem", clients="ca.pem")
        for version in ("1.2", "1.3"):
            for options in ((), ("--cert", self.root / "untrusted.pem")):
                assert_that(self.get("--tls-max", version, *options).stdout, equal_to(""))
            self.assert_read("--tls-max", version, "--cert", self.root / "client.pem")

    def test_prometheus_scrapes_over_https(self):
        require("prometheus")
        self.start(certificate="node.pem")
        self.assert_scraped()

    def test_prometheus_scrapes_with_a_client_certificate(self):
        require("prometheus")
        self.start(certificate="node.pem", clients="ca.pem")
        self.assert_scraped(cert_file="client.pem", key_file="client.pem")

    def test_page_and_event_stream_work_in_chromium(self):
        require("chromium")
        self.start(certificate="node.pem")
        public = self.key.public_key().public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)
        pin = b64encode(sha256(public).digest()).decode()
        trust = f"--ignore-certificate-errors-spki-list={pin}"
        self.assert_live_page(f"https://{self.address}/", trust)
