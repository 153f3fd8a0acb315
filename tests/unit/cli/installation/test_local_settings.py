"""Tests for `flip invite --local-settings`, and for `flip join` with its invitation."""

import copy
import io
import sys
from pathlib import Path
from random import Random

from hamcrest import (
    assert_that,
    contains_string,
    equal_to,
    has_entries,
    has_key,
    is_not,
    less_than,
)

from flip.cli.installation import check, invitation, local_settings
from flip.cluster.consensus.revision import OWN
from flip.config import Problem, load
from tests.support.lazy_imports import patch_source
from tests.unit.cli.invite_case import InviteCase

MINIMAL = {"id", "key", "servers"}


class LocalSettingsCase(InviteCase):
    def setUp(self):
        super().setUp()
        for number, server in enumerate(self.description["servers"].values(), 1):
            server["ip"] = f"192.0.2.{number}"
        del self.description["log_level"]
        self.file = copy.deepcopy(self.description)
        self.patch(local_settings, "is_local", "192.0.2.1".__eq__)

    def inherit(self, ip="192.0.2.4", **settings):
        """Return the invitation of a node that has these settings."""
        self.description |= settings
        self.write()
        assert_that(self.invite("web4", ip, "--local-settings"), equal_to(0))
        return invitation.read(io.BytesIO(self.out.getvalue().encode()))

    def use_key_file(self):
        self.path.with_name("secret").write_text(self.description.pop("key"))
        self.description["key_file"] = "secret"

    def assert_says(self, text):
        assert_that(self.err.getvalue(), contains_string(text))


class AlertSecretTests(LocalSettingsCase):
    def test_secrets_beside_the_file_reach_the_new_host(self):
        self.file["alert"] = {"send": ["file:pager.url", "file:missing.url", "file:/srv/chat.url"]}
        self.path.with_name("pager.url").write_text("ntfy://Xq7\n")
        self.inherit()
        self.assert_says("lacks the secret in missing.url")
        self.assert_says("lacks the secret in /srv/chat.url")
        self.patch(sys, "stdin", io.TextIOWrapper(io.BytesIO(self.out.getvalue().encode())))
        joined = Path(self.mktemp(), "flip.json").absolute()
        assert_that(self.flip("join", "-c", str(joined)), equal_to(0))
        assert_that(joined.with_name("pager.url").read_text(), equal_to("ntfy://Xq7\n"))
        assert_that(joined.read_text(), is_not(contains_string("Xq7")))


class InviteTests(LocalSettingsCase):
    def test_redirected_invitation_is_private(self):
        self.write()
        with self.expecting_private_output():
            self.invite("web4", "192.0.2.4")

    def test_every_node_local_setting_is_considered(self):
        special = {"id", "witness", "key_file", "$schema"}
        assert_that({*local_settings.OPTIONAL}, equal_to({*OWN} - special))

    def test_portable_settings_arrive_unchanged(self):
        portable = {
            "notify": ["mail", "root"],
            "http": {"listen": "0.0.0.0:80", "certificate": "{id}.pem"},
            "witness": {"ping": ["192.0.2.254"], "interval": 100},
            "log_level": "debug",
            "bind": "0.0.0.0",
            "state_dir": "/srv/{id}",
        }
        assert_that(self.inherit(**portable), has_entries(portable | {"id": "web4"}))
        assert_that(self.err.getvalue(), is_not(contains_string("note:")))

    def test_server_of_a_system_in_a_cloud_is_said_to_need_its_credentials(self):
        self.file["cluster"]["system"]["ip"]["cloud"] = "aws"
        assert_that(self.invite("web4", "192.0.2.4"), equal_to(0))
        assert_that(self.err.getvalue(), is_not(contains_string("cloud.env")))
        assert_that(self.invite("web5", "192.0.2.5", "--systems", "ip"), equal_to(0))
        assert_that(self.err.getvalue(), contains_string("give web5 its SDK and any cloud.env"))

    def test_settings_of_this_host_are_left_out_with_a_note(self):
        own = {"bind": "10.0.0.1", "state_dir": "/a", "control": "/b", "watchdog_device": "/dev/w"}
        assert_that({*self.inherit(**own)}, equal_to(MINIMAL))
        for name in own:
            self.assert_says(f"{name} is left out")

    def test_third_server_gets_no_witness_unless_it_is_invited_by_its_id(self):
        del self.file["servers"]["flip2"]
        self.witness = {"answered": {"192.0.2.254": 0.1}}
        assert_that(self.inherit(witness={"ping": ["192.0.2.254"]}), is_not(has_key("witness")))
        self.invite("flip1", "--local-settings")
        assert_that(self.invited(), has_key("witness"))

    def test_http_listens_on_the_corresponding_address_or_on_loopback(self):
        for own, new in (
            ("192.0.2.1:80", "192.0.2.4:80"),
            ("10.0.0.1:80", "127.0.0.1:80"),
            ("[::1]:80", "[::1]:80"),
        ):
            assert_that(self.inherit(http={"listen": own})["http"], equal_to({"listen": new}))
        self.assert_says("http.listen becomes 127.0.0.1:80")

    def test_ipv6_address_gets_brackets(self):
        for number, server in enumerate(self.description["servers"].values(), 1):
            server["ip"] = f"2001:db8::{number}"
        found = self.inherit("2001:db8::4", http={"listen": "[2001:DB8:0::1]:80"})
        assert_that(found["http"], equal_to({"listen": "[2001:db8::4]:80"}))

    def test_second_node_of_this_host_does_not_get_the_same_http_port(self):
        assert_that(self.inherit("192.0.2.1", http={}), is_not(has_key("http")))
        self.assert_says("http is left out")

    def test_mention_of_the_inviter_is_noted_but_not_quoted(self):
        self.inherit(notify=["mail", "hunter2@192.0.2.1"], hook_dir="/192.0.2.10")
        self.assert_says("notify mentions 192.0.2.1;")
        for text in ("hunter2", "hook_dir"):
            assert_that(self.err.getvalue(), is_not(contains_string(text)))

    def test_long_invitation_is_wrapped_for_terminals(self):
        notify = ["mail", *(Random(seed).randbytes(1000).hex() for seed in range(4))]
        assert_that(self.inherit(notify=notify), has_entries(notify=notify))
        assert_that(max(map(len, self.out.getvalue().splitlines())), less_than(4095))

    def test_invalid_file_stops_the_command_before_the_commit(self):
        self.description["http"] = 1
        self.write()
        assert_that(self.invite("web4", "192.0.2.4", "--local-settings"), equal_to(2))
        assert_that(self.file["servers"], is_not(has_key("web4")))

    def test_plain_invitation_names_what_it_lacks(self):
        self.use_key_file()
        self.inherit(notify="mail", http={})
        self.invite("web4")
        assert_that({*self.invited()}, equal_to(MINIMAL))
        self.assert_says("lacks this node's notify, http")


class JoinTests(LocalSettingsCase):
    def setUp(self):
        super().setUp()
        self.joined = Path(self.mktemp()).absolute().with_name("flip.json")
        self.key = self.joined.with_name("flip.key")
        self.as_service = []
        patch_source(self, check, "service_warnings", lambda config, reported: self.as_service)

    def join(self, **settings):
        self.inherit(**settings)
        self.patch(sys, "stdin", io.TextIOWrapper(io.BytesIO(self.out.getvalue().encode())))
        return self.flip("join", "-c", str(self.joined))

    def test_key_goes_into_a_private_file_beside_the_configuration(self):
        self.use_key_file()
        for _ in range(2):
            assert_that(self.join(notify="true", http={}), equal_to(0))
        config = load(self.joined)
        assert_that((config.key_file, config.keys), equal_to((self.key, (self.file["key"],))))
        assert_that(self.key.stat().st_mode & 0o007, equal_to(0))

    def test_different_key_file_is_not_overwritten(self):
        self.use_key_file()
        self.key.write_text("other")
        assert_that(self.join(), equal_to(1))
        self.assert_says(f"mv {self.key} ")
        assert_that((self.joined.exists(), self.key.read_text()), equal_to((False, "other")))

    def test_missing_files_are_reported_together(self):
        status = self.join(notify="./mail", http={"certificate": "a.pem"}, hook_dir="hooks")
        assert_that((status, self.joined.exists()), equal_to((1, True)))
        for place in ("notify:", "http.certificate:", "hook_dir:"):
            self.assert_says(place)
        assert_that(self.out.getvalue(), is_not(contains_string("Start the node")))

    def test_program_that_the_service_cannot_run_is_reported(self):
        self.as_service.append(Problem("witness", "unrelated"))
        assert_that(self.join(notify="true"), equal_to(0))
        self.as_service.append(Problem("notify", "not permitted"))
        assert_that(self.join(), equal_to(1))
