"""Takes over the HTTP requests of Apprise, which has no way to configure or to observe them."""

from __future__ import annotations

import re
import socket
import ssl
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from http.client import responses
from typing import Any
from urllib.parse import urlsplit

import requests
from requests.adapters import HTTPAdapter
from urllib3 import Retry
from urllib3.exceptions import InvalidHeader

from flip.monitoring.alerts.destinations.courier.network import TIMEOUT, network_problem

CONNECT_TIMEOUT = 4.0  # seconds for each address

_send = HTTPAdapter.send
_getaddrinfo = socket.getaddrinfo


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
        library.send = lambda adapter, request, **_: self._request(adapter, request)
        socket.getaddrinfo = self._look_up
        try:
            yield
        finally:
            library.send = _send
            socket.getaddrinfo = _getaddrinfo

    def _look_up(self, host: Any, *arguments: Any, **options: Any) -> list[Any]:
        targets = self._addresses.get(host) or [host]
        return [entry for name in targets for entry in _getaddrinfo(name, *arguments, **options)]

    def _request(self, adapter: HTTPAdapter, request: Any) -> requests.Response:
        host = urlsplit(self._proxy or request.url).hostname or ""
        if host not in self._hosts:
            self._hosts.append(host)
        if self._is_offline:
            raise requests.ConnectionError
        paths = ssl.get_default_verify_paths()
        try:
            response = _send(
                adapter,
                request,
                timeout=(CONNECT_TIMEOUT, TIMEOUT),
                verify=paths.cafile or paths.capath or True,  # lastly, those of certifi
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
