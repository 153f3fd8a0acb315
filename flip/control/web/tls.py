"""TLS for the HTTP API: loading, validation and renewal of the certificate and key.

Imported on demand, because OpenSSL needs several megabytes.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import UTC, datetime
from pathlib import Path
from stat import S_ISREG
from typing import Any

from cryptography.x509 import Certificate, InvalidVersion, load_pem_x509_certificate
from OpenSSL import SSL
from twisted.internet.interfaces import IOpenSSLContextFactory
from twisted.internet.ssl import CertificateOptions
from twisted.protocols.tls import TLSMemoryBIOFactory
from zope.interface import implementer

from flip.config.changes.disclosure import public_key_path
from flip.config.values import Tls
from flip.errors import TlsFileInvalid, TlsFileUnreadable, TlsFileUnusable

# Twisted fails the handshake if a client offers ALPN and none of its protocols is listed.
PROTOCOLS = (b"http/1.1", b"http/1.0")
ENCRYPTED = re.compile(rb"BEGIN ENCRYPTED PRIVATE KEY|Proc-Type:\s*4,\s*ENCRYPTED")


class TlsFactory(TLSMemoryBIOFactory):
    """A factory that wraps the connections of a site in TLS."""

    def __init__(self, site: Any, credentials: Credentials) -> None:
        super().__init__(credentials, isClient=False, wrappedFactory=site, clock=site.clock)
        self.credentials = credentials


def secured(site: Any, tls: Tls) -> TlsFactory:
    """Return the factory that serves a site over TLS.

    :raises TlsFileUnusable: a file cannot be read, or its content is invalid.
    """
    return TlsFactory(site, Credentials(tls))


@implementer(IOpenSSLContextFactory)
class Credentials:
    """The last usable version of the TLS files.

    :raises TlsFileUnusable: a file cannot be read, or its content is invalid.
    """

    def __init__(self, tls: Tls) -> None:
        self._tls = tls
        self._seen_versions = self._versions()
        self._context, self._certificate = _load(tls)
        self._error: str | None = None  # why the files that were last seen are not in use

    def getContext(self) -> SSL.Context:
        """Return the context for a new connection."""
        if self._versions() != self._seen_versions:
            self._reload()
        return self._context

    def problem(self) -> str | None:
        """Check the files; describe a failed renewal or a certificate that is not valid now."""
        # After an error, retry even if no file has changed: the cause may lie elsewhere.
        if self._error is not None or self._versions() != self._seen_versions:
            self._reload()
        if self._error is not None:
            return f"TLS renewal failed, so the previous files stay in use: {self._error}"
        start = self._certificate.not_valid_before_utc
        end = self._certificate.not_valid_after_utc
        if start <= datetime.now(UTC) <= end:
            return None
        return (
            f"{self._tls.certificate} is valid only from {start:%F %R} to {end:%F %R} UTC,"
            " so HTTPS clients reject it"
        )

    def _reload(self) -> None:
        self._seen_versions = self._versions()
        try:
            self._context, self._certificate = _load(self._tls)
        except TlsFileUnusable as error:
            self._error = error.details
        else:
            self._error = None

    def _versions(self) -> list[tuple[int, int, int] | None]:
        files = (self._tls.certificate, self._tls.private_key, self._tls.clients)
        return [_version(file) for file in files if file is not None]


def _load(tls: Tls) -> tuple[SSL.Context, Certificate]:
    """Return a context with the files loaded, and the node's own certificate."""
    context: SSL.Context = CertificateOptions(acceptableProtocols=PROTOCOLS).getContext()
    with _reading("certificate", tls.certificate, "certificate") as pem:
        context.use_certificate_chain_file(str(tls.certificate))
        certificate = load_pem_x509_certificate(pem)
    with _reading("private_key", tls.private_key, f"private key for {tls.certificate}") as pem:
        if ENCRYPTED.search(pem):  # OpenSSL would block the reactor with a passphrase prompt
            raise TlsFileInvalid(
                "private_key",
                f"{tls.private_key} is encrypted, and a daemon cannot ask for a passphrase."
                " Decrypt it with 'openssl pkey'",
            )
        context.use_privatekey_file(str(tls.private_key))
        context.check_privatekey()  # loading detects a mismatch only within one key type
    if tls.clients is not None:  # each client must present a certificate from this CA
        with _reading("clients", tls.clients, "CA certificate"):
            context.load_verify_locations(str(tls.clients))
        context.set_verify(SSL.VERIFY_PEER | SSL.VERIFY_FAIL_IF_NO_PEER_CERT)
    return context, certificate


@contextmanager
def _reading(setting: str, file: Path, expected: str) -> Iterator[bytes]:
    """Yield the content of a file, and attribute errors in the block to its setting."""
    try:
        if not S_ISREG(file.stat().st_mode):  # opening a FIFO would block
            raise TlsFileInvalid(setting, f"{file} is not a regular file")
        yield file.read_bytes()
    except OSError as error:
        name = public_key_path(file.name, file)
        raise TlsFileUnreadable(setting, f"{name}: {error.strerror}") from error
    except (SSL.Error, ValueError, InvalidVersion) as error:
        message = f"{file} has no {expected} in PEM format"
        if "too small" in str(error) or "too weak" in str(error):
            message = f"{file} uses a key size or a signature that OpenSSL rejects as too weak"
        raise TlsFileInvalid(setting, message) from error


def _version(file: Path) -> tuple[int, int, int] | None:
    """Return a value that changes when a file is changed or replaced; None if it is missing."""
    try:
        file_stat = file.stat()
    except OSError:
        return None
    return file_stat.st_ctime_ns, file_stat.st_ino, file_stat.st_size
