"""Where each family of distributions has its certificate authorities."""

import ssl
from pathlib import Path

from hamcrest import assert_that, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.base import trust

RHEL = "etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem"
DEBIAN = "etc/ssl/certs/ca-certificates.crt"


class HostStoreTests(SynchronousTestCase):
    def setUp(self):
        self.root = Path(self.mktemp()).absolute()
        self.patch(trust, "ROOT", self.root)
        own = {"openssl_cafile": f"{self.root}/own.pem", "openssl_capath": f"{self.root}/own"}
        defaults = ssl.get_default_verify_paths()._replace(**own)
        self.patch(ssl, "get_default_verify_paths", lambda: defaults)

    def create(self, *files):
        for file in files:
            (self.root / file).parent.mkdir(parents=True, exist_ok=True)
            (self.root / file).touch()

    def assert_store(self, bundle, directory, **variables):
        environ = {name: value and str(self.root / value) for name, value in variables.items()}
        expected = tuple(place and str(self.root / place) for place in (bundle, directory))
        assert_that(trust.host_store(environ), equal_to(expected))

    def test_debian(self):
        self.create(DEBIAN, "own.pem", "own/1.0")
        self.assert_store(DEBIAN, "etc/ssl/certs")

    def test_rhel(self):
        self.create(RHEL, "etc/pki/tls/certs/1.0", "etc/ssl/certs/ca-bundle.crt")
        self.assert_store(RHEL, "etc/pki/tls/certs")

    def test_suse(self):
        self.create("etc/ssl/ca-bundle.pem", "etc/ssl/certs/1.0", "etc/pki/tls/certs/other")
        self.assert_store("etc/ssl/ca-bundle.pem", "etc/ssl/certs")

    def test_hashed_directory_needs_no_bundle(self):
        self.create("etc/ssl/certs/1.0")
        self.assert_store(None, "etc/ssl/certs")

    def test_other_system_has_the_defaults_of_python(self):
        self.assert_store(None, None)
        self.create("own.pem", "own/1.0")
        self.assert_store("own.pem", "own")

    def test_each_variable_replaces_one_place(self):
        self.create(DEBIAN, "mine/ca.pem")
        self.assert_store("mine/ca.pem", "etc/ssl/certs", SSL_CERT_FILE="mine/ca.pem")
        self.assert_store(DEBIAN, "mine", SSL_CERT_DIR="mine")

    def test_variable_that_names_nothing_does_not_restore_the_default(self):
        self.create(DEBIAN)
        self.assert_store(None, None, SSL_CERT_FILE="missing", SSL_CERT_DIR="")
