"""Every client trusts the host's authorities, and verifies chains and names."""

from hamcrest import assert_that, equal_to

from tests.real.tls.certificates import add_to_bundle, add_to_directory, authority, issue
from tests.real.tls.lab import TlsCase
from tests.real.tls.matrix import matrix


class EveryClient:
    def trusted(self, place, add=add_to_bundle):
        """Return a server's certificate, whose new authority is stored in `place`."""
        issuer = authority()
        add(place, issuer)
        return issue(issuer)

    def test_matrix(self):
        for row in matrix().values():
            if row.is_bundled:
                add_to_bundle(self.bundle, row.trusted)
            else:
                add_to_directory(self.bundle.parent, row.trusted)
        wrong = {}
        for name, row in matrix().items():
            if self.accepts(*row.chain, **row.options) != (self.client in row.accepted_by):
                wrong[name] = self.error
        assert_that(wrong, equal_to({}))

    def test_authorities_of_rhel_and_of_the_variables_are_trusted(self):
        of_host = self.trusted(self.root / "etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem")
        self.assertTrue(self.accepts(of_host), self.error)
        file, directory = self.root / "own.pem", self.root / "own"
        self.assertTrue(self.accepts(self.trusted(file), SSL_CERT_FILE=file), self.error)
        hashed = self.trusted(directory, add_to_directory)
        self.assertFalse(self.accepts(hashed))
        file.write_text("no certificate")
        variables = {"SSL_CERT_FILE": file, "SSL_CERT_DIR": f"/nonexistent:{directory}"}
        self.assertTrue(self.accepts(hashed, **variables), self.error)


class EveryCloud(EveryClient):
    """:cvar settings: the variables in which the SDK takes a bundle."""

    settings = ("REQUESTS_CA_BUNDLE", "CURL_CA_BUNDLE")

    def test_setting_of_the_sdk_replaces_the_authorities_of_the_host(self):
        file, issuer = self.root / "own.pem", authority(usage=None)
        add_to_bundle(file, issuer)
        of_host = self.trusted(self.bundle)
        for name in self.settings:
            self.assertTrue(self.accepts(issue(issuer), **{name: file}), self.error)
            self.assertFalse(self.accepts(of_host, **{name: file}), name)
            self.assertFalse(self.accepts(issue(issuer, names=["other.test"]), **{name: file}))

    def test_variables_of_openssl_only_add_authorities(self):
        self.trusted(self.root / "own.pem")
        variables = {"SSL_CERT_FILE": self.root / "own.pem", "SSL_CERT_DIR": self.root}
        self.assertTrue(self.accepts(self.trusted(self.bundle), **variables), self.error)


class WithCertifi:
    def test_certifi_counts_only_if_the_host_has_no_authorities(self):
        of_certifi = self.trusted(self.root / "certifi.pem")
        self.assertTrue(self.accepts(of_certifi), self.error)
        self.trusted(self.bundle)
        self.assertFalse(self.accepts(of_certifi))


class MailTests(EveryClient, TlsCase):
    client = "mail"


class StartTlsTests(EveryClient, TlsCase):
    client = "starttls"


class ChatTests(EveryClient, WithCertifi, TlsCase):
    client = "chat"


class ChatByProxyTests(EveryClient, TlsCase):
    client = "chat by proxy"


class WebhookTests(EveryClient, TlsCase):
    client = "webhook"


class WebhookByProxyTests(EveryClient, TlsCase):
    client = "webhook by proxy"


class CheckTests(EveryClient, TlsCase):
    client = "check"

    def test_ca_file_replaces_the_authorities_of_the_host(self):
        file = self.root / "own.pem"
        self.assertTrue(self.accepts(self.trusted(file), CA_FILE=file), self.error)
        self.assertFalse(self.accepts(self.trusted(self.bundle), CA_FILE=file))


class HetznerTests(EveryCloud, WithCertifi, TlsCase):
    client = "hetzner"

    def test_cause_of_a_refusal_is_reported(self):
        issuer = authority()
        add_to_bundle(self.bundle, issuer)
        self.accepts(issue(authority()))
        self.assertIn("certificate verify failed: unable to get local issuer", self.error)
        self.accepts(issue(issuer, names=["other.test"]))
        self.assertIn("no answer: hostname 'api.flip.test' doesn't match 'other.test'", self.error)


class CloudProxyTests(EveryCloud, TlsCase):
    client = "cloud proxy"


class Ec2Tests(EveryCloud, WithCertifi, TlsCase):
    client = "ec2"
    settings = ("AWS_CA_BUNDLE", "REQUESTS_CA_BUNDLE")


class StsTests(EveryCloud, TlsCase):
    client = "sts"
    settings = Ec2Tests.settings


class KeystoneTests(EveryCloud, TlsCase):
    client = "keystone"
    settings = ("OS_CACERT", *EveryCloud.settings)

    def test_verification_can_be_turned_off(self):
        stranger = issue(authority(), names=["other.test"])
        self.assertTrue(self.accepts(stranger, OS_INSECURE="true"), self.error)


class NeutronTests(EveryCloud, TlsCase):
    client = "neutron"
    settings = KeystoneTests.settings
