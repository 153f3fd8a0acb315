"""Tests for `flip.web.tls`: who can read a node over https, in memory."""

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
from tests.cli.case import CommandCase
from tests.web.asking import GET
from tests.web.certificates import write_pem
from tests.web.test_connection import Behind


class Reader(Protocol):
    """Asks, and keeps what comes back."""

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
        from flip.web.tls import secured

        file = self.folder / certificate
        self.site = Behind()
        return secured(self.site, Tls(file, file, clients and self.folder / clients))

    def ask(self, entrance: Any, certificate: str | None = None) -> tuple[str, str]:
        """What a client reads, and whose certificate it is shown."""
        from OpenSSL import SSL
        from twisted.internet.ssl import CertificateOptions
        from twisted.protocols.tls import TLSMemoryBIOFactory

        context = CertificateOptions().getContext()
        context.set_alpn_protos([b"h2", b"http/1.1"])  # as ordinary clients do
        shown: list[str] = []

        def look(connection: Any, certificate: Any, *others: int) -> bool:
            shown.append(certificate.get_subject().CN)
            return True

        context.set_verify(SSL.VERIFY_PEER, look)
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
        server = entrance.buildProtocol(None)
        pump = connect(server, FakeTransport(server, True), client, FakeTransport(client, False))
        for _ in range(4):
            pump.flush()
            clock.advance(0)  # what is small is gathered until the next turn
        return reader.received.decode(), shown[-1]

    def test_answer(self) -> None:
        """It is the same as without."""
        received, shown = self.ask(self.secured())
        assert_that(received, starts_with("HTTP/1.1 200 OK"))
        assert_that(shown, equal_to("server"))

    def test_clients(self) -> None:
        """Where clients need a certificate nobody else reads anything."""
        entrance = self.secured(clients="client")
        assert_that(self.ask(entrance, "client")[0], starts_with("HTTP/1.1 200 OK"))
        for certificate in (None, "stranger"):
            assert_that(self.ask(entrance, certificate)[0], equal_to(""))

    def test_renewed(self) -> None:
        """A new certificate is taken without a restart, and one that is broken is not."""
        entrance, file = self.secured(), self.folder / "server"
        os.replace(self.folder / "stranger", file)
        assert_that(self.ask(entrance)[1], equal_to("stranger"))
        file.write_text("half a certif")
        os.utime(file, (1, 1))
        assert_that(self.ask(entrance)[1], equal_to("stranger"))
        file.unlink()
        assert_that(self.ask(entrance)[1], equal_to("stranger"))

    def test_unusable(self) -> None:
        """What is wrong with the files is said."""
        (self.folder / "empty").write_text("")
        for name, why in (("nowhere", ": No such file"), ("empty", " has no certificate")):
            error = self.assertRaises(CannotListen, self.secured, certificate=name)
            assert_that(str(error), contains_string(f"{self.folder / name}{why}"))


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

    def test_valid(self):
        self.expect(0, "is valid for node flip")
        self.assertNotIn("http.", self.out.getvalue())

    def test_wrong_key(self):
        """A key that does not match is an error, whether or not its type matches."""
        self.description["http"]["private_key"] = str(self.key)
        for key in (None, rsa.generate_private_key(65537, 2048)):
            write_pem(self.key, "other", key=key)
            self.expect(2, f"http.private_key: {self.key} has no private key for {self.pem}")

    def test_encrypted_key(self):
        for encoding in (PrivateFormat.PKCS8, PrivateFormat.TraditionalOpenSSL):
            write_pem(self.pem, "server", encrypted=encoding)
            self.expect(2, "is encrypted")

    def test_fifo_does_not_block(self):
        os.mkfifo(self.key)
        self.description["http"]["clients"] = str(self.key)
        self.expect(2, f"http.clients: {self.key} is not a regular file")

    def test_missing_is_a_warning(self):
        self.pem.unlink()
        self.expect(0, "warning: http.certificate: cannot be read here")

    def test_not_yet_valid_is_a_warning(self):
        write_pem(self.pem, "server", days=(1, 2))
        self.expect(0, "is valid only from")
