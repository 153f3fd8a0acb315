"""The certificate authorities that the host trusts, for every TLS client of flip.

The OpenSSL of the package, of conda, of uv and of pyOpenSSL does not know where the host keeps
them. A bundle is a file of certificates; a hashed directory has a file for each.

Imported on demand, because OpenSSL needs several megabytes. Everything here may block on the disk.
"""

from __future__ import annotations

import os
import ssl
import sysconfig
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

ROOT = Path("/")
# The bundle and the hashed directory of each family, below `ROOT`.
STORES = (
    ("etc/ssl/certs/ca-certificates.crt", "etc/ssl/certs"),  # Debian and Ubuntu
    ("etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem", "etc/pki/tls/certs"),  # RHEL and Fedora
    ("etc/ssl/ca-bundle.pem", "etc/ssl/certs"),  # SUSE
)
PYTHONS_OWN_CIPHERS = 1  # a value of the build option PY_SSL_DEFAULT_CIPHERS


class TrustStore(NamedTuple):
    """The places of trusted authorities; None for one that does not exist.

    :ivar directory: may name several, with colons between them.
    """

    bundle: str | None
    directory: str | None


def host_store(environ: Mapping[str, str]) -> TrustStore:
    """Return the host's authorities. As in OpenSSL, each variable replaces one of the places."""
    defaults = ssl.get_default_verify_paths()
    stores = [(str(ROOT / bundle), str(ROOT / directory)) for bundle, directory in STORES]
    present = [store for store in stores if os.path.isfile(store[0])]
    present += [store for store in stores if os.path.isdir(store[1])]
    bundle, directory = present[0] if present else (None, defaults.openssl_capath)
    if bundle is None or not os.path.isfile(bundle):
        bundle = defaults.openssl_cafile
    bundle = environ.get("SSL_CERT_FILE", bundle)
    directory = environ.get("SSL_CERT_DIR", directory)
    has_directory = any(map(os.path.isdir, directory.split(os.pathsep)))
    return TrustStore(
        bundle if os.path.isfile(bundle) else None, directory if has_directory else None
    )


def client_context(store: TrustStore) -> ssl.SSLContext:
    """Return a context that verifies a server's chain and name."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    tolerate(context)
    load_store(context, store)
    return context


def load_store(context: ssl.SSLContext, store: TrustStore) -> None:
    """Trust more authorities. Like OpenSSL's defaults, this skips a bundle that is unusable."""
    if store.bundle is not None:
        with suppress(OSError):
            context.load_verify_locations(cafile=store.bundle)
    if store.directory is not None:
        context.load_verify_locations(capath=store.directory)


def tolerate(context: ssl.SSLContext) -> None:
    """Accept the servers that OpenSSL accepts by default, and that Python would refuse.

    Most private authorities lack an extension that RFC 5280 demands, and some certificates allow
    only RSA key exchange. Keys and signatures must still meet the context's security level.
    """
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    # A distribution's Python leaves the ciphers to the host's crypto policy.
    if sysconfig.get_config_var("PY_SSL_DEFAULT_CIPHERS") == PYTHONS_OWN_CIPHERS:
        context.set_ciphers("DEFAULT")
