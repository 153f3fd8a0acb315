"""Takes over the HTTP requests of Apprise, which has no way to configure or to observe them."""

from __future__ import annotations

import os
import re
import socket
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from http.client import responses
from typing import Any
from urllib.parse import urlsplit

import certifi
import requests
from requests.adapters import HTTPAdapter
from urllib3 import Retry
from urllib3.exceptions import InvalidHeader

from flip.base.trust import TrustStore, client_context, host_store
from flip.monitoring.alerts.destinations.courier.network import TIMEOUT, network_problem

CONNECT_TIMEOUT = 4.0  # seconds for each address

_send = HTTPAdapter.send
_getaddrinfo = socket.getaddrinfo


class _HostAdapter(HTTPAdapter):
    """Verifies with the host's authorities; with those of certifi only if the host has none."""

    def build_connection_pool_key_attributes(self, request: Any, *_: Any, **__: Any) -> Any:
        server, _options = super().build_connection_pool_key_attributes(request, verify=True)
        store = host_store(os.environ)
        context = client_context(store if any(store) else TrustStore(certifi.where(), None))
        context.hostname_checks_common_name = False
        return server, {"ssl_context": context}

    def cert_verify(self, *_: Any, **__: Any) -> None:
        """Do nothing, because requests would add the authorities of certifi."""


class AppriseTransport:
    """Sends requests with the system's authorities. Any status but 2xx fails, even a redirect.

    :param addresses: replace the lookup of these names.
    :param hosts: receives the name of each server or proxy that a request needs.
    :param is_offline: whether requests fail without using the network.
    :ivar problem: why the last failed request has failed.
    :ivar retry_after: the seconds in its header Retry-After.
    """

    def __init__(
        self,
        proxy: str | None,
        addresses: Mapping[str, Sequence[str]],
        hosts: list[str],
        *,
        is_offline: bool,
    ) -> None:
        self.problem: str | None = None
        self.retry_after = 0.0
        self._proxy = proxy
        self._addresses = addresses
        self._hosts = hosts
        self._is_offline = is_offline

    @contextmanager
    def installed(self) -> Iterator[None]:
        """Handle all requests of this process."""
        library: Any = HTTPAdapter
        library.send = lambda _adapter, request, **_: self._request(request)
        socket.getaddrinfo = self._look_up
        try:
            yield
        finally:
            library.send = _send
            socket.getaddrinfo = _getaddrinfo

    def _look_up(self, host: Any, *arguments: Any, **options: Any) -> list[Any]:
        targets = self._addresses.get(host) or [host]
        return [entry for name in targets for entry in _getaddrinfo(name, *arguments, **options)]

    def _request(self, request: Any) -> requests.Response:
        host = urlsplit(self._proxy or request.url).hostname or ""
        if host not in self._hosts:
            self._hosts.append(host)
        if self._is_offline:
            raise requests.ConnectionError
        try:
            response = _send(
                _HostAdapter(),
                request,
                timeout=(CONNECT_TIMEOUT, TIMEOUT),
                proxies={"all": self._proxy} if self._proxy else {},
            )
        except requests.RequestException as error:
            tunnel = re.search(r"Tunnel connection failed: (\d{3})", str(error))
            problem = _status("proxy", int(tunnel[1])) if tunnel else network_problem(error)
            route = "through the proxy" if self._proxy else "to"
            self.problem = f"the request {route} {host} failed: {problem}"
            raise
        if not 200 <= response.status_code < 300:
            self.problem = _status("server", response.status_code)
            with suppress(InvalidHeader):
                self.retry_after = Retry().get_retry_after(response.raw) or 0.0
            raise requests.HTTPError  # so that Apprise neither follows it nor waits to retry
        return response


def _status(sender: str, code: int) -> str:
    """Describe a status without the sender's words, which can repeat the URL."""
    return f"the {sender} returned status {code} {responses.get(code, '')}".rstrip()
