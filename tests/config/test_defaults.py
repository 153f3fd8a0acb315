"""Tests for what a user can omit: the file name, the port and the node ID."""

from __future__ import annotations

import os
import socket
from pathlib import Path

from hamcrest import assert_that, calling, contains_string, equal_to, none, raises

from flip.config.loading import assemble, load_file, locate, read_document
from flip.config.paths import default_file
from flip.consensus.revision import encode, fingerprint, first, shared
from flip.errors import ConfigError
from tests.config.case import ENVIRON, ConfigurationCase


class DefaultFileTests(ConfigurationCase):
    """The default of -c."""

    def test_order(self):
        """A file in the working directory takes precedence over the one in /etc."""
        self.path.mkdir()
        self.addCleanup(os.chdir, os.getcwd())
        os.chdir(self.path)
        assert_that(default_file(), equal_to(Path("/etc/flip/flip.json")))
        Path("flip.json").touch()
        assert_that(default_file(), equal_to(Path("flip.json")))


class PortTests(ConfigurationCase):
    """The default of `port`."""

    def committed(self):
        digest = self.load().digest
        file = shared(load_file(self.path, environ=ENVIRON)[1])
        return digest, fingerprint(file), encode(first(file, {}))

    def test_same_revision(self):
        """Omitting the port changes neither the digest, the fingerprint nor the revision."""
        explicit = self.committed()
        del self.servers["flip"]["port"]
        assert_that(self.committed(), equal_to(explicit))

    def test_conflict(self):
        """Two servers cannot share an address and the default port."""
        del self.servers["flip"]["port"], self.servers["flip1"]["port"]
        assert_that(calling(self.load), raises(ConfigError, "port 2200 is already used"))

    def test_request(self):
        """Settings from a request are committed as they are, so they must include the port."""
        del self.servers["flip"]["port"]
        assembling = calling(assemble).with_args(self.path, self.description, id="flip")
        assert_that(assembling, raises(ConfigError, "servers.flip.port: missing"))


class IdentityTests(ConfigurationCase):
    """A node without an ID finds itself among the servers."""

    def setUp(self):
        super().setUp()
        del self.description["id"]
        self.name = "elsewhere"
        self.patch(socket, "gethostname", lambda: self.name)
        for number, server in enumerate(self.servers.values(), 1):
            server["ip"] = f"198.51.100.{number}"

    def problem(self):
        return str(self.assertRaises(ConfigError, self.load))

    def test_name(self):
        """The host name matches with or without its domain, in any case."""
        for self.name in ("flip1", "FLIP1.example.org"):
            assert_that(self.load().id, equal_to("flip1"))

    def test_address(self):
        self.servers["flip2"]["ip"] = "127.0.0.1"
        assert_that(self.load().id, equal_to("flip2"))

    def test_name_selects_among_local_addresses(self):
        self.servers["flip1"]["ip"] = self.servers["flip2"]["ip"] = "127.0.0.1"
        assert_that(self.problem(), contains_string('several servers: "flip1", "flip2"'))
        self.name = "flip2"
        assert_that(self.load().id, equal_to("flip2"))

    def test_contradiction(self):
        """A cloned host that kept its name does not impersonate the original."""
        self.name, self.servers["flip2"]["ip"] = "flip1", "127.0.0.1"
        assert_that(self.problem(), contains_string('name matches "flip1", but it has the address'))

    def test_no_match(self):
        assert_that(self.problem(), contains_string('name ("elsewhere") or one of its addresses'))
        assert_that(self.problem(), contains_string("--id"))

    def test_explicit(self):
        """An explicit ID takes precedence, and a wrong one is not replaced."""
        self.name = "flip1"
        assert_that(self.load("flip2").id, equal_to("flip2"))
        assert_that(calling(self.load).with_args("web9"), raises(ConfigError, "unknown server"))

    def test_invalid_file(self):
        """A node finds its state directory although other settings are invalid."""
        self.servers["flip"] = 5
        self.servers["flip2"]["ip"] = ["x"]
        self.problem()
        assert_that(locate(self.path, read_document(self.path), None, ENVIRON), none())
        self.name = "flip1"
        assert_that(
            locate(self.path, read_document(self.path), None, ENVIRON)[0], equal_to("flip1")
        )
