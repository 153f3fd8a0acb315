"""Tests for `flip.config.sections.http`: where a node is read."""

from __future__ import annotations

from pathlib import Path

from hamcrest import assert_that, equal_to, none

from flip.config.values import Http, Tls
from tests.config.case import ConfigurationCase


class HttpTests(ConfigurationCase):
    """Settings of `http`."""

    def test_none(self) -> None:
        """Nobody has to be read."""
        assert_that(self.load().http, none())

    def test_defaults(self) -> None:
        """An empty object is enough; only this host can read."""
        self.description["http"] = {}
        assert_that(self.load().http, equal_to(Http("127.0.0.1", 2280)))

    def test_given(self) -> None:
        """An address in its normal form, a port, and names whatever their case."""
        self.description["http"] = {"listen": "[FD00:0::1]:80", "names": ["Web1.Example"]}
        assert_that(self.load().http, equal_to(Http("fd00::1", 80, ("web1.example",))))

    def test_tls(self) -> None:
        """Files are beside that of the configuration; the key may be in that of the certificate."""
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

    def test_not_safe(self) -> None:
        """Nobody believes that clients need a certificate where they do not."""
        self.description["http"] = {"clients": "all.pem"}
        problem = "http.clients: requires `certificate` to be set as well"
        assert_that(self.problems(), equal_to([problem]))

    def test_wrong(self) -> None:
        """What is no place to listen."""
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
