"""Tests for `flip.control.web.tls`: access to a node over HTTPS, in memory."""

from __future__ import annotations

import os
from importlib.util import find_spec
from pathlib import Path
from typing import Any

from cryptography.hazmat.primitives.asymmetric import rsa
from cryptography.hazmat.primitives.serialization import PrivateFormat
from hamcrest import assert_that, contains_string, equal_to, starts_with
from twisted.internet.interfaces import IOpenSSLContextFactory
from twisted.internet.protocol import Factory, Protocol
from twisted.test.iosim import FakeTransport, connect
from twisted.trial.unittest import SkipTest, SynchronousTestCase
from zope.interface import implementer

from flip.config.values import Tls
from flip.errors import CannotListen
from tests.unit.cli.case import CommandCase
from tests.unit.control.web.certificates import write_pem
from tests.unit.control.web.client import GET
from tests.unit.control.web.sites import FixedSite


class Reader(Protocol):
    """Sends one request and records the response."""

    def __init__(self) -> None:
        self.received = b""

    def connectionMade(self) -> None:
        assert self.transport is not None
        self.transport.write(GET % b"/")

    def dataReceived(self, data: bytes) -> None:
        self.received += data


class TlsTests(SynchronousTestCase):
    """A site behind TLS."""

    def setUp(self) -> None:
        if find_spec("OpenSSL") is None:
            raise SkipTest("pyOpenSSL is not installed: pip install pyOpenSSL")
        self.folder = Path(self.mktemp())
        self.folder.mkdir()
        for name in ("server", "client", "stranger"):
            write_pem(self.folder / name, name)

    def secured(self, clients: str | None = None, certificate: str = "server") -> Any:
        from flip.control.web.tls import secured

        file = self.folder / certificate
        self.site = FixedSite()
        return secured(self.site, Tls(file, file, clients and self.folder / clients))

    def ask(self, tls_factory: Any, certificate: str | None = None) -> tuple[str, str]:
        """Return the response, and the common name of the server's certificate."""
        from OpenSSL import SSL
        from twisted.internet.ssl import CertificateOptions
        from twisted.protocols.tls import TLSMemoryBIOFactory

        context = CertificateOptions().getContext()
        context.set_alpn_protos([b"h2", b"http/1.1"])  # as ordinary clients do
        shown: list[str] = []

        def verify(connection: Any, certificate: Any, *others: int) -> bool:
            shown.append(certificate.get_subject().CN)
            return True

        context.set_verify(SSL.VERIFY_PEER, verify)
        if certificate is not None:
            context.use_certificate_chain_file(str(self.folder / certificate))
            context.use_privatekey_file(str(self.folder / certificate))

        @implementer(IOpenSSLContextFactory)
        class Options:
            def getContext(self) -> SSL.Context:
                return context

        reader = Reader()
        factory = Factory.forProtocol(lambda: reader)  # type: ignore[arg-type]
        clock = self.site.clock
        client = TLSMemoryBIOFactory(Options(), True, factory, clock).buildProtocol(None)
        server = tls_factory.buildProtocol(None)
        pump = connect(server, FakeTransport(server, True), client, FakeTransport(client, False))
        for _ in range(4):
            pump.flush()
            clock.advance(0)  # small writes are buffered until the next iteration
        return reader.received.decode(), shown[-1]

    def test_request_over_tls_is_served_with_the_configured_certificate(self) -> None:
        received, shown = self.ask(self.secured())
        assert_that(received, starts_with("HTTP/1.1 200 OK"))
        assert_that(shown, equal_to("server"))

    def test_only_clients_with_a_trusted_certificate_are_served(self) -> None:
        tls_factory = self.secured(clients="client")
        assert_that(self.ask(tls_factory, "client")[0], starts_with("HTTP/1.1 200 OK"))
        for certificate in (None, "stranger"):
            assert_that(self.ask(tls_factory, certificate)[0], equal_to(""))

    def test_renewed_certificate_is_loaded_and_a_broken_one_ignored(self) -> None:
        tls_factory, file = self.secured(), self.folder / "server"
        os.replace(self.folder / "stranger", file)
        assert_that(self.ask(tls_factory)[1], equal_to("stranger"))
        file.write_text("half a certif")
        os.utime(file, (1, 1))
        assert_that(self.ask(tls_factory)[1], equal_to("stranger"))
        file.unlink()
        assert_that(self.ask(tls_factory)[1], equal_to("stranger"))

    def test_unusable_certificate_file_is_named_with_the_reason(self) -> None:
        (self.folder / "empty").write_text("")
        for name, why in (("no.pem", ": No such file"), ("empty", " has no certificate")):
            error = self.assertRaises(CannotListen, self.secured, certificate=name)
            assert_that(str(error), contains_string(f"{self.folder / name}{why}"))

    def test_key_in_place_of_its_path_is_not_quoted(self) -> None:
        pem = "-----BEGIN PRIVATE KEY-----\nZq81/Zq81"
        error = self.assertRaises(CannotListen, self.secured, certificate=pem)
        assert_that(str(error), contains_string("(hidden): No such file"))
        self.assertNotIn("Zq81", str(error))


class CheckTests(CommandCase):
    """`flip check` loads the TLS files."""

    def setUp(self):
        super().setUp()
        self.pem, self.key = (Path(self.mktemp()).absolute() for _ in range(2))
        self.description["http"] = {"certificate": str(self.pem)}
        write_pem(self.pem, "server")

    def expect(self, code, words):
        assert_that(self.flip("check", "-c", self.write()), equal_to(code))
        assert_that(self.out.getvalue() + self.err.getvalue(), contains_string(words))

    def test_valid_certificate_passes_without_a_warning(self):
        self.expect(0, "is valid for node flip")
        self.assertNotIn("http.", self.out.getvalue())

    def test_mismatched_key_is_an_error_whatever_its_type(self):
        self.description["http"]["private_key"] = str(self.key)
        for key in (None, rsa.generate_private_key(65537, 2048)):
            write_pem(self.key, "other", key=key)
            self.expect(2, f"http.private_key: {self.key} has no private key for {self.pem}")

    def test_encrypted_key_is_an_error(self):
        for encoding in (PrivateFormat.PKCS8, PrivateFormat.TraditionalOpenSSL):
            write_pem(self.pem, "server", encrypted=encoding)
            self.expect(2, "is encrypted")

    def test_fifo_is_rejected_without_blocking(self):
        os.mkfifo(self.key)
        self.description["http"]["clients"] = str(self.key)
        self.expect(2, f"http.clients: {self.key} is not a regular file")

    def test_missing_certificate_is_a_warning(self):
        self.pem.unlink()
        self.expect(0, "warning: http.certificate: cannot be read here")

    def test_certificate_not_yet_valid_is_a_warning(self):
        write_pem(self.pem, "server", days=(1, 2))
        self.expect(0, "is valid only from")
