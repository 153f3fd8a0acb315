"""Tests for the defaults of the file name, the port and the node ID."""

from __future__ import annotations

import os
import socket
from pathlib import Path

from hamcrest import assert_that, calling, contains_string, equal_to, none, raises

from flip.cluster.consensus.revision import encode, fingerprint, first, shared
from flip.config.loading import assemble, load_cluster, read_document
from flip.config.paths import default_file
from flip.config.unvalidated import locate
from flip.errors import ConfigError
from tests.unit.config.case import ENVIRON, ConfigurationCase


class DefaultFileTests(ConfigurationCase):
    """The default of -c."""

    def test_file_in_the_working_directory_takes_precedence_over_etc(self):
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
        file = shared(load_cluster(self.path, environ=ENVIRON)[1])
        return digest, fingerprint(file), encode(first(file, {}))

    def test_omitted_port_changes_neither_digest_fingerprint_nor_revision(self):
        explicit = self.committed()
        del self.servers["flip"]["port"]
        assert_that(self.committed(), equal_to(explicit))

    def test_servers_cannot_share_an_address_and_the_default_port(self):
        del self.servers["flip"]["port"], self.servers["flip1"]["port"]
        assert_that(calling(self.load), raises(ConfigError, r"servers\.flip1\.port: .* 2200 "))

    def test_settings_from_a_request_must_include_the_port(self):
        """They are committed unchanged."""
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

    def test_host_name_matches_regardless_of_domain_and_case(self):
        for self.name in ("flip1", "FLIP1.example.org"):
            assert_that(self.load().id, equal_to("flip1"))

    def test_local_address_identifies_the_node(self):
        self.servers["flip2"]["ip"] = "127.0.0.1"
        assert_that(self.load().id, equal_to("flip2"))

    def test_name_selects_among_local_addresses(self):
        self.servers["flip1"]["ip"] = self.servers["flip2"]["ip"] = "127.0.0.1"
        assert_that(self.problem(), contains_string('several servers: "flip1", "flip2"'))
        self.name = "flip2"
        assert_that(self.load().id, equal_to("flip2"))

    def test_host_name_that_contradicts_the_address_is_an_error(self):
        """A cloned host that kept its name does not impersonate the original."""
        self.name, self.servers["flip2"]["ip"] = "flip1", "127.0.0.1"
        assert_that(self.problem(), contains_string('name matches "flip1", but it has the address'))

    def test_error_suggests_the_id_option_if_no_server_matches(self):
        assert_that(self.problem(), contains_string('name ("elsewhere") or one of its addresses'))
        assert_that(self.problem(), contains_string("--id"))

    def test_explicit_id_takes_precedence_even_if_unknown(self):
        self.name = "flip1"
        assert_that(self.load("flip2").id, equal_to("flip2"))
        assert_that(calling(self.load).with_args("web9"), raises(ConfigError, "unknown server"))

    def test_node_is_located_despite_invalid_settings(self):
        self.servers["flip"] = 5
        self.servers["flip2"]["ip"] = ["x"]
        self.problem()
        assert_that(locate(self.path, read_document(self.path), None, ENVIRON), none())
        self.name = "flip1"
        assert_that(
            locate(self.path, read_document(self.path), None, ENVIRON)[0], equal_to("flip1")
        )
