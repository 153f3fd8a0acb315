"""The client side of TLS for HTTPS checks, with failure reasons that an operator can act on.

Imported on demand, because OpenSSL needs several megabytes.
"""

from __future__ import annotations

import errno
import os
from contextlib import suppress
from pathlib import Path
from typing import Any, NamedTuple

from cryptography import x509
from OpenSSL import SSL
from service_identity import CertificateError, VerificationError
from service_identity.cryptography import verify_certificate_hostname, verify_certificate_ip_address
from twisted.internet.abstract import isIPAddress, isIPv6Address
from twisted.internet.interfaces import IOpenSSLClientConnectionCreator
from twisted.internet.ssl import CertificateOptions
from twisted.python.failure import Failure
from zope.interface import implementer

from flip.base.abbreviation import few
from flip.base.trust import host_store
from flip.config.locations import printable, shown
from flip.errors import CheckFailed, NoAnswer

# OpenSSL's X509_V_ERR_ codes.
NOT_YET_VALID = 9
EXPIRED = 10
SELF_SIGNED = 18
UNKNOWN_ISSUER = (2, 19, 20, 21)  # the ways in which a chain can end without a trusted authority
# OpenSSL's reasons, which vary by version, when the first bytes received are not a TLS record.
NOT_TLS = ("wrong version number", "record layer failure", "packet length too long")
DISK_FAULTS = (errno.EIO, errno.ESTALE, errno.ENOTCONN, errno.ETIMEDOUT)
# Seconds for which a context is reused. OpenSSL may read files that `_system_version` does not see.
MAX_AGE = 300.0


class _Loaded(NamedTuple):
    """A context, with the version of its authorities and the time at which it was loaded."""

    context: SSL.Context
    version: object
    time: float


# The latest context for each `ca_file`, shared by all checks. One with the operating system's
# authorities takes almost 1 MiB, which the garbage collector does not count.
_loaded: dict[Path | None, _Loaded] = {}


@implementer(IOpenSSLClientConnectionCreator)
class TlsClient:
    """The TLS settings and the outcome of one connection.

    Twisted's own client reports every invalid certificate as "certificate verify failed".

    :param name: the host name or IP address to request and to verify.
    :param context: the result of `load_context`; None accepts any certificate.
    """

    def __init__(self, name: str, context: SSL.Context | None) -> None:
        self._name = name.strip("[]").rstrip(".")
        self._is_address = isIPAddress(self._name) or isIPv6Address(self._name)
        self._rejection: str | None = None  # why `_verify` has refused a certificate
        self._verifies = context is not None
        self._context: SSL.Context = (
            CertificateOptions().getContext() if context is None else context
        )

    def clientConnectionForTLS(self, tlsProtocol: Any) -> SSL.Connection:
        """Create the connection; SNI does not allow IP addresses."""
        connection = SSL.Connection(self._context, None)
        if self._verifies:
            connection.set_verify(SSL.VERIFY_PEER, self._verify)
        if not self._is_address:
            connection.set_tlsext_host_name(self._name.encode("ascii"))
        return connection

    def explain(self, failure: Failure) -> str | None:
        """Return the reason for a failure of the connection, or None if TLS is not the cause."""
        if self._rejection is not None or not isinstance(failure.value, SSL.Error):
            return self._rejection
        # OpenSSL's error queue: a list of (library, function, reason).
        details = failure.value.args[0] if failure.value.args else None
        reasons = [entry[-1] for entry in details] if isinstance(details, list) else []
        if any(reason in NOT_TLS for reason in reasons):
            return 'the server does not speak TLS; use "http://" or another port'
        return f"TLS failed: {', '.join(reasons) or 'the server closed the connection'}"

    def _verify(self, _connection: Any, certificate: Any, code: int, depth: int, ok: int) -> bool:
        """Judge one certificate of the chain; the server's own has depth 0 and comes last."""
        try:
            if not ok:
                self._rejection = _invalid(certificate.to_cryptography(), code, depth)
            elif depth == 0:
                self._rejection = self._mismatch(certificate.to_cryptography())
        except (ValueError, x509.InvalidVersion, x509.DuplicateExtension) as error:
            self._rejection = f"the certificate cannot be verified: {printable(str(error))}"
        return self._rejection is None

    def _mismatch(self, certificate: x509.Certificate) -> str | None:
        """Return why a certificate is not valid for the requested name, or None if it is."""
        verify = verify_certificate_ip_address if self._is_address else verify_certificate_hostname
        try:
            verify(certificate, self._name)
        except VerificationError, CertificateError:
            names = _names(certificate)
            if not names:
                return f"the certificate has no subjectAltName; issue one for {self._name}"
            return f'the certificate is for {few(names)}, not {self._name}; set "server_name"'
        return None


def load_context(ca_file: Path | None, now: float = 0.0) -> SSL.Context:
    """Return a context that trusts a file's authorities, or the operating system's. It blocks.

    The context is shared until the authorities change, so do not modify it.

    :param now: the time in seconds, for `MAX_AGE`.
    :raises CheckFailed: `ca_file` cannot be used; a `NoAnswer` if its disk is the cause.
    """
    version = _system_version() if ca_file is None else _read(ca_file)
    loaded = _loaded.get(ca_file)
    if loaded is None or loaded.version != version or now - loaded.time >= MAX_AGE:
        loaded = _Loaded(_new_context(ca_file), version, now)
        _loaded[ca_file] = loaded
    return loaded.context


def _system_version() -> list[tuple[int, int, int]]:
    """Return a value that changes with the operating system's file or directory of authorities."""
    version = []
    for path in filter(None, host_store(os.environ)):
        with suppress(OSError):  # OpenSSL skips it too
            status = os.stat(path)
            version.append((status.st_ino, status.st_size, status.st_ctime_ns))
    return version


def _read(ca_file: Path) -> bytes:
    """Return the contents of a file; OpenSSL would not tell why it cannot read it."""
    try:
        if not ca_file.is_file():  # opening a FIFO would block
            raise CheckFailed(f"ca_file {ca_file} does not exist or is not a regular file")
        return ca_file.read_bytes()
    except OSError as error:
        kind = NoAnswer if error.errno in DISK_FAULTS else CheckFailed
        raise kind(f"ca_file {ca_file}: {error.strerror}") from error


def _new_context(ca_file: Path | None) -> SSL.Context:
    context: SSL.Context = CertificateOptions().getContext()
    if ca_file is None:
        bundle, directory = host_store(os.environ)
        if bundle is not None:
            with suppress(SSL.Error):  # as `flip.base.trust.load_store` does
                context.load_verify_locations(bundle)
        if directory is not None:
            context.load_verify_locations(None, directory)
        return context
    try:
        context.load_verify_locations(str(ca_file))
    except SSL.Error as error:
        raise CheckFailed(f"ca_file {ca_file} has no certificate in PEM format") from error
    return context


def _invalid(certificate: x509.Certificate, code: int, depth: int) -> str:
    """Describe why OpenSSL rejected a certificate."""
    which = "the certificate"
    if depth:
        which = f"the CA certificate {shown(certificate.subject.rfc4514_string())}"
    if code == EXPIRED:
        return f"{which} expired on {certificate.not_valid_after_utc:%F %R} UTC"
    if code == NOT_YET_VALID:
        return f"{which} is not valid before {certificate.not_valid_before_utc:%F %R} UTC"
    if code == SELF_SIGNED:
        return 'the certificate is self-signed; set "ca_file" to it, or "verify" to false'
    if code in UNKNOWN_ISSUER:
        issuer = shown(certificate.issuer.rfc4514_string())
        return (
            f'the certificate is issued by an unknown CA, {issuer}; set "ca_file", or make the'
            " server send its intermediate certificates"
        )
    return f"{which} is invalid (OpenSSL verify error {code})"


def _names(certificate: x509.Certificate) -> list[str]:
    """Return the host names and IP addresses for which a certificate is valid."""
    try:
        names = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    except x509.ExtensionNotFound:
        return []
    kinds = (x509.DNSName, x509.IPAddress)
    return [printable(str(name.value)) for name in names if isinstance(name, kinds)]
