"""Tests for `flip.cluster.consensus.host`."""

import os
import socket
from pathlib import Path
from types import SimpleNamespace

from hamcrest import assert_that, equal_to, is_not, same_instance
from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.consensus import host
from flip.cluster.consensus.host import RECENT, LocalHost
from flip.config.loading import from_document
from flip.config.locations import ValidationIssue
from flip.config.parsing.document import Document
from flip.errors import ConfigError
from tests.unit.node.reconfiguration.case import addresses, with_system

PATH = "/etc/flip/flip.json"


def document(faults=(), **settings):
    file = with_system(addresses(), **settings) | {"control": "/run/flip.sock"}
    return Document(file, faults)


class LastingStateTests(SynchronousTestCase):
    def test_state_in_memory_or_in_a_container_without_a_volume_does_not_last(self):
        self.patch(host, "host_mounts", lambda: {"/": "ext4", "/memory": "tmpfs"})
        self.patch(host, "lacks_volume", lambda path: path.is_relative_to("/container"))
        for directory, lasts in (("/disk", True), ("/memory", False), ("/container", False)):
            config = SimpleNamespace(state_dir=Path(directory, "flip"))
            assert_that(LocalHost(PATH).keeps_state(config), equal_to(lasts), directory)


class RepeatedValidationTests(SynchronousTestCase):
    def setUp(self):
        self.host = LocalHost(PATH)

    def test_the_same_settings_are_built_once(self):
        first = self.host.configure(document(), "n0")
        assert_that(self.host.configure(document(), "n0").systems, same_instance(first.systems))

    def test_the_forms_that_a_change_alternates_between_are_built_once(self):
        forms = [document(delay=delay) for delay in range(RECENT)]
        built = [self.host.configure(form, "n0").systems for form in forms]
        for form, systems in zip(forms, built, strict=True):
            assert_that(self.host.configure(form, "n0").systems, same_instance(systems))
        self.host.configure(document(delay=RECENT), "n0")
        assert_that(self.host.configure(forms[0], "n0").systems, is_not(same_instance(built[0])))

    def test_an_equal_value_of_a_different_type_is_validated(self):
        self.host.configure(document(exclusive=True), "n0")
        for _ in range(2):
            self.assertRaises(ConfigError, self.host.configure, document(exclusive=1), "n0")

    def test_a_different_node_gets_its_own_configuration(self):
        self.host.configure(document(), "n0")
        assert_that(self.host.configure(document(), "n1").id, equal_to("n1"))

    def test_a_new_error_of_the_parser_is_reported(self):
        self.host.configure(document(), "n0")
        faults = (ValidationIssue(("key",), "occurs twice", usable=True),)
        self.assertRaises(ConfigError, self.host.configure, document(faults), "n0")

    def test_the_warnings_follow_the_host(self):
        self.patch(socket, "if_nameindex", lambda: [(1, "lo")])
        first = self.host.configure(document(), "n0")
        self.patch(socket, "if_nameindex", lambda: [(1, "lo"), (2, "eth0")])
        second = self.host.configure(document(), "n0")
        assert_that(second.warnings, is_not(first.warnings))
        assert_that(second, equal_to(from_document(PATH, document(), "n0")))


class IdentityTests(SynchronousTestCase):
    def test_id_depends_on_the_address_only_without_any_other_source(self):
        for given_id, environ, file, host_name, expected in (
            (None, {}, {}, "other", True),
            ("n0", {}, {}, "other", False),
            (None, {"FLIP_ID": "n0"}, {}, "other", False),
            (None, {}, {"id": "n0"}, "other", False),
            (None, {}, {}, "N0.example.org", False),
        ):
            self.patch(os, "environ", environ)
            self.patch(socket, "gethostname", lambda name=host_name: name)
            host = LocalHost(PATH, given_id)
            assert_that(host.finds_id_by_address("n0", file), equal_to(expected))
