"""Makes every connection of the SDKs trust the host's authorities.

All three use urllib3, also for credentials and proxies, but none has a setting that reaches all of
its connections, or that takes both a bundle and a directory.
"""

from __future__ import annotations

import os
import ssl
import threading
from itertools import chain
from typing import Any
from weakref import WeakSet

import certifi
import urllib3.connection
from urllib3.util import ssl_wrap_socket
from urllib3.util.ssl_match_hostname import match_hostname

from flip.base.trust import host_store, load_store, tolerate

_prepared: WeakSet[ssl.SSLContext] = WeakSet()
_lock = threading.Lock()


def use_host_authorities() -> None:
    """Take over the verification of servers in this process."""
    library: Any = urllib3.connection
    library.ssl_wrap_socket = _wrap_socket
    library.match_hostname = _match_name


def _wrap_socket(*, ssl_context: ssl.SSLContext, ca_certs: str | None, **options: Any) -> Any:
    """Begin TLS. The authorities that an SDK's own setting names replace those of the host."""
    with _lock:
        # botocore shares a context, and new ciphers would free those of a running handshake.
        if ssl_context not in _prepared:
            tolerate(ssl_context)
            ssl_context.check_hostname = False  # so that urllib3 calls `_match_name` instead
            # Otherwise OpenSSL would not apply an authority's name constraints to the common name.
            ssl_context.hostname_checks_common_name = True
            _prepared.add(ssl_context)
    if ca_certs == certifi.where():  # the default of the SDKs
        # A variable that is meant for a mail relay must not cut the node off from its cloud.
        stores = {host_store(os.environ), host_store({})}
        for store in stores:
            load_store(ssl_context, store)
        if any(map(any, stores)):
            ca_certs = None
    return ssl_wrap_socket(ssl_context=ssl_context, ca_certs=ca_certs, **options)


def _match_name(certificate: Any, host: str, *_: object) -> None:
    """Verify a server's name. A certificate without other names has it as its common name.

    :raises CertificateError: the certificate is for a different server.
    """
    kinds = {kind for kind, _ in certificate.get("subjectAltName", ())}
    has_names = bool(kinds & {"DNS", "IP Address"})
    subject = {(key, value.lower()) for key, value in chain(*certificate.get("subject", ()))}
    # urllib3 accepts no IP address as a common name.
    if has_names or ("commonName", host) not in subject:
        match_hostname(certificate, host, hostname_checks_common_name=True)
