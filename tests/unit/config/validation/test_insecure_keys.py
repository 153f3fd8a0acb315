"""Tests for `flip.config.validation.insecure_keys`."""

import base64
import grp
import os
import re
import subprocess
from pathlib import Path
from tempfile import TemporaryDirectory

from hamcrest import assert_that, contains_string, empty, equal_to, greater_than
from hypothesis import given
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

import flip
from flip.base import container
from flip.cluster.consensus.host import LocalHost
from flip.config.validation import insecure_keys
from flip.config.validation.insecure_keys import is_weak
from tests.unit.config.case import ConfigurationCase


class WeaknessTests(SynchronousTestCase):
    def expect(self, keys, *, weak):
        assert_that([key for key in keys if is_weak(key) != weak], empty())

    def test_key_below_16_characters_is_weak(self):
        self.expect(["walrus", "fifteen letters"], weak=True)
        self.expect(["sixteen letters!"], weak=False)

    def test_keys_from_the_documentation_are_weak(self):
        root = Path(flip.__file__).parent.parent
        pages = [root / "README.md", *root.glob("docs/**/*.md"), *root.glob("etc/*.json")]
        keys = {key for page in pages for key in re.findall(r'"key": "([^"]+)"', page.read_text())}
        assert_that(len(keys), greater_than(3))
        self.expect(keys, weak=True)

    def test_placeholders_repetitive_keys_and_paths_are_weak(self):
        variables = ["${FLIP_CLUSTER_KEY}", "$FLIP_CLUSTER_KEY", "{{ vault_flip_key }}"]
        markers = ["<KEY OF THE CLUSTER>", "%FLIP_CLUSTER_KEY%", "X" * 20, "A" * 43 + "="]
        phrases = ["CHANGE_ME_PLEASE", "your-secret-key-here", "Replace this key!"]
        phrases += ["REPLACE_WITH_OUTPUT_OF_flip_keygen"]
        phrases += ["Sensitive [value redacted]", "VARIABLE IS NOT DEFINED!"]  # Puppet, Ansible
        paths = ["/etc/flip/cluster.key", "/run/secrets/flip", "file:///run/secrets/flip"]
        self.expect([*variables, *markers, *phrases, *paths], weak=True)

    @given(st.binary(min_size=32, max_size=32).filter(lambda key: len(set(key)) > 20))
    def test_generated_keys_are_never_weak(self, key):
        like_a_path = b"\xff" + key[1:]
        self.expect([base64.b64encode(each).decode() for each in (key, like_a_path)], weak=False)

    def test_passphrases_and_random_keys_of_other_tools_are_not_weak(self):
        passphrases = ["change the insert of a cupboard", "my cat's name is Walrus"]
        random = ["a$b<c>d{e}f%g%h!", "/q3Zr8LwT1vXk5NbYc0HsJd7GmPa2UeR", "9f86d081884c7d659a2f"]
        self.expect([*passphrases, *random], weak=False)


class KeyCase(ConfigurationCase):
    """A cluster on a network, with its file in a directory that every user can enter."""

    def setUp(self):
        super().setUp()
        self.directory = Path(self.enterContext(TemporaryDirectory(dir="/tmp"))).resolve()
        self.directory.chmod(0o755)
        self.path = self.directory / "flip.json"
        self.servers["flip2"]["ip"] = "10.0.0.1"

    def setups(self):
        return LocalHost(str(self.path)).unsafe_keys(self.load())

    def kinds(self):
        return [setup.kind for setup in self.setups()]


class WeakKeyTests(KeyCase):
    def test_any_key_of_a_list_counts(self):
        assert_that(self.kinds(), empty())
        self.description["key"] = [self.description["key"], "walrus"]
        assert_that(self.kinds(), equal_to(["weak-key"]))

    def test_setup_does_not_tell_weak_keys_apart(self):
        setups = set()
        for key in ("secret", "walrus", "CHANGE_ME_PLEASE"):
            self.description["key"] = key
            setups.update(self.setups())
        assert_that(len(setups), equal_to(1))

    def test_cluster_on_loopback_may_have_any_key_in_any_file(self):
        self.description["key"] = "secret"
        self.mode = 0o644
        assert_that(self.kinds(), equal_to(["weak-key", "readable-key"]))
        self.servers["flip2"]["ip"] = "127.0.0.2"
        assert_that((self.kinds(), self.warnings()), equal_to(([], [])))


class ReadableKeyTests(KeyCase):
    def key_file(self, name="flip.key"):
        file = self.directory / name
        file.parent.mkdir(exist_ok=True)
        file.parent.chmod(0o755)
        file.write_text(self.description.pop("key"))
        file.chmod(0o644)
        self.description["key_file"] = name
        return file

    def test_group_may_read_the_file(self):
        self.mode = 0o640
        assert_that(self.kinds(), empty())

    def test_only_the_key_file_counts_and_the_printed_line_corrects_it(self):
        self.mode = 0o644
        self.key_file("my key")
        (setup,) = self.setups()
        line = setup.message.rpartition("; run ")[2]
        subprocess.run(["/bin/sh", "-c", line], check=True, timeout=30)
        assert_that(self.kinds(), empty())

    def test_service_keeps_its_access_to_a_file_of_root(self):
        if os.geteuid() != 0:
            self.skipTest("needs root")
        group = next(group.gr_name for group in grp.getgrall() if group.gr_gid)
        self.patch(insecure_keys, "ACCOUNT", group)
        self.mode = 0o644
        assert_that(self.setups()[0].message, contains_string(f"chgrp {group} {self.path} &&"))

    def test_any_closed_directory_above_protects_the_file(self):
        self.key_file("inner/flip.key")
        self.directory.chmod(0o711)
        assert_that(self.kinds(), equal_to(["readable-key"]))
        self.directory.chmod(0o754)
        assert_that(self.kinds(), empty())

    def test_link_in_a_closed_directory_does_not(self):
        file = self.key_file()
        (self.directory / "closed").mkdir(0o700)
        (self.directory / "closed/link").symlink_to(file)
        self.description["key_file"] = "closed/link"
        assert_that(self.kinds(), equal_to(["readable-key"]))

    def test_only_secret_mounts_of_the_container_are_exempt(self):
        file = self.key_file("secrets/flip.key")
        self.patch(container, "MOUNTS", self.mktemp())
        for variable, secrets, mount, is_exempt in (
            ("1", file.parent, f"{file} ext4 ro", True),
            ("1", "/run/secrets", f"{file.parent} tmpfs ro,relatime", True),
            ("1", "/run/secrets", f"{file.parent} tmpfs rw", False),
            ("1", "/run/secrets", f"{file} ext4 ro", False),
            ("", file.parent, f"{file} tmpfs ro", False),
        ):
            self.patch(os, "environ", {**os.environ, container.VARIABLE: variable})
            self.patch(container, "SECRETS", str(secrets))
            Path(container.MOUNTS).write_text(f"a / ext4 rw 0 0\nb {mount} 0 0\n")
            assert_that(not self.kinds(), equal_to(is_exempt), mount)
