"""Tests for `flip.config.sections.http`: the settings of the HTTP API."""

from __future__ import annotations

from pathlib import Path

from hamcrest import assert_that, equal_to, none

from flip.config.values import Http, Tls
from tests.unit.config.case import ConfigurationCase


class HttpTests(ConfigurationCase):
    """Settings of `http`."""

    def test_http_api_is_off_by_default(self) -> None:
        assert_that(self.load().http, none())

    def test_empty_object_listens_on_loopback(self) -> None:
        self.description["http"] = {}
        assert_that(self.load().http, equal_to(Http("127.0.0.1", 2280)))

    def test_listen_address_and_names_are_normalized(self) -> None:
        self.description["http"] = {"listen": "[FD00:0::1]:80", "names": ["Web1.Example"]}
        assert_that(self.load().http, equal_to(Http("fd00::1", 80, ("web1.example",))))

    def test_tls_paths_are_relative_to_the_configuration_file(self) -> None:
        """The private key defaults to the certificate file."""
        folder = self.path.resolve().parent
        given = self.description["http"] = {"certificate": "{id}.pem"}
        certificate = folder / "flip.pem"
        assert_that(self.tls(), equal_to(Tls(certificate, certificate, None)))
        given |= {"private_key": "/key", "clients": "clients/all.pem"}
        expected = Tls(certificate, Path("/key"), folder / "clients" / "all.pem")
        assert_that(self.tls(), equal_to(expected))

    def tls(self) -> Tls | None:
        http = self.load().http
        return http and http.tls

    def test_client_certificates_require_a_server_certificate(self) -> None:
        """Otherwise the operator would wrongly assume that clients are authenticated."""
        self.description["http"] = {"clients": "all.pem"}
        problem = "http.clients: requires `certificate` to be set as well"
        assert_that(self.problems(), equal_to([problem]))

    def test_invalid_listen_addresses_are_rejected(self) -> None:
        for listen, problem in (
            ("127.0.0.1:0", 'expected a port from 1 to 65535, not "127.0.0.1:0"'),
            ("127.0.0.1:70000", 'expected a port from 1 to 65535, not "127.0.0.1:70000"'),
            ("127.0.0:2280", '"127.0.0" is not a valid IP address'),
            (
                "localhost:2280",
                'expected "address:port" (an IPv6 address in brackets), not "localhost:2280"',
            ),
        ):
            self.description["http"] = {"listen": listen}
            assert_that(self.problems(), equal_to([f"http.listen: {problem}"]))
