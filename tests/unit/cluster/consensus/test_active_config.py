"""The configuration with which a node starts, built from its file and the committed revision."""

from __future__ import annotations

import copy
import errno
import json
from collections.abc import Sequence
from pathlib import Path
from typing import Any
from unittest import mock

import msgspec
from hamcrest import assert_that, calling, contains_string, equal_to, is_not, raises
from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.consensus.acceptor_store import AGREEMENT, AcceptorState, serialized
from flip.cluster.consensus.active_config import read, start, stored, with_former_programs
from flip.cluster.consensus.revision import Revision, encode, first, shared
from flip.config.declarations import HOOK
from flip.config.sections.check_settings import CHECK
from flip.config.sections.keepalived_notify import ENTRY, SETTING
from flip.config.system_settings import SYSTEM
from flip.errors import CannotRestart, ConfigError
from flip.node.reconfiguration.trial_start import try_start
from flip.process.predecessor import Predecessor
from tests.simulated.scenarios.case import system


class ActiveConfigTests(SynchronousTestCase):
    """The node flip1 of the example configuration."""

    def setUp(self) -> None:
        self.directory = Path(self.mktemp()).resolve()
        self.directory.mkdir()
        self.path = self.directory / "flip.json"
        self.description = system(alive="/bin/true", down="/bin/true")
        self.description |= {"key": "a" * 43 + "=", "state_dir": str(self.directory)}

    def write(self, **changes: Any) -> None:
        self.path.write_text(json.dumps(self.description | changes))

    def commit(self, revision: Revision) -> None:
        """Store a committed revision in the state directory."""
        state = AcceptorState("disk", revision.number, encode(revision))
        (self.directory / AGREEMENT).write_bytes(msgspec.json.encode(state))

    def test_committed_revision_overrides_the_file(self) -> None:
        self.write(config_version=9)
        self.commit(first(shared(self.description | {"ping_timeout": 900}), {"flip1": "disk"}))
        loaded, _ = start(str(self.path), "flip1", str)
        assert_that(loaded.config.ping_timeout, equal_to(0.9))

    def test_state_with_a_wrong_number_or_a_damaged_proposal_is_refused(self):
        """The node would vote on the wrong revision, or have the proposal committed."""
        document = encode(first(shared(self.description), {"flip1": "disk"}))
        reading = calling(stored).with_args(str(self.path), self.directory, str)
        for state in (
            AcceptorState("disk", 2, document),
            AcceptorState("disk", 1, document, proposal=document[:-1]),
        ):
            (self.directory / AGREEMENT).write_bytes(serialized(state))
            assert_that(reading, raises(ConfigError, "is damaged"))

    def test_missing_program_prevents_a_first_start(self):
        """It may be a typo; the message also covers an outdated file."""
        self.write(cluster=system(alive="./gone", down="/bin/true")["cluster"])
        starting = calling(start).with_args(str(self.path), "flip1", str)
        assert_that(starting, raises(ConfigError, "gone does not exist.*from 'flip config'"))

    def test_missing_program_in_a_revision_does_not_prevent_a_start(self):
        self.write()
        variants = [{one.name: "./gone"} for one in SYSTEM if one.schema is HOOK]
        for setting, declared in (("check", CHECK), (SETTING, ENTRY)):
            names = [one.name for one in declared if one.schema is HOOK]
            variants += [{setting: [{"name": "one", name: "./gone"}]} for name in names]
        variants.append({"check": {"http": "https://localhost/", "ca_file": "gone"}})
        for settings in variants:
            file = copy.deepcopy(shared(self.description))
            file["cluster"]["system"]["ip"] |= settings
            self.commit(first(file, dict.fromkeys(file["servers"], "disk")))
            loaded, _ = start(str(self.path), "flip1", str)
            assert_that(str(loaded.missing["ip"]), contains_string("gone"), str(settings))

    def test_running_node_keeps_its_down_hook_if_the_new_one_is_missing(self):
        self.write()
        before, _ = start(str(self.path), "flip1", str)
        file = copy.deepcopy(shared(self.description))
        file["cluster"]["system"]["ip"]["down"] = "./gone"
        self.commit(first(file, dict.fromkeys(file["servers"], "disk")))
        loaded, _ = start(str(self.path), "flip1", str)
        assert_that(with_former_programs(loaded, before).hooks, equal_to(before.hooks))

    def test_restart_is_refused_while_held_resources_need_a_missing_program(self):
        self.write()
        self.description["cluster"]["system"]["ip"]["down"] = "./gone"
        self.commit(first(shared(self.description), dict.fromkeys(self.description["servers"], "")))
        config = start(str(self.path), "flip1", str)[0].config
        running = Predecessor(1, str(self.directory), (), serves=("ip",))
        refused = raises(CannotRestart, r"resources.*\bip\b")
        assert_that(calling(try_start).with_args(config, None, running), refused)

    def test_missing_local_program_or_unknown_setting_prevents_a_start(self):
        """The operator can fix the first locally, and the node cannot run the second."""
        for own, committed in (({"notify": "./gone"}, {}), ({}, {"unheard_of": 1})):
            self.write(**own)
            self.commit(first(shared(self.description | committed), {"flip1": "disk"}))
            assert_that(calling(start).with_args(str(self.path), "flip1", str), raises(ConfigError))

    def test_damaged_acceptor_state_prevents_a_start(self) -> None:
        """Lost promises cannot be recovered, so an operator must move the file away."""
        self.write()
        (self.directory / AGREEMENT).write_text("{")
        refused = raises(ConfigError, "agreement.json is damaged .*Move it away")
        assert_that(calling(start).with_args(str(self.path), "flip1", str), refused)

    def test_read_error_is_no_reason_to_discard_the_state(self):
        for number, remedy in ((errno.EACCES, "chown -R"), (errno.EIO, "Keep the file")):
            with mock.patch.object(Path, "read_bytes", side_effect=OSError(number, "failed")):
                error = self.assertRaises(ConfigError, stored, "flip.json", self.directory, str)
            assert_that(str(error), contains_string(remedy))
            assert_that(str(error), is_not(contains_string("away")))

    def test_corruption_that_leaves_valid_json_is_detected(self):
        """The checksum detects it, or in older files the digest."""
        self.write()
        revision = first(shared(self.description), {"flip1": "disk"})
        state = AcceptorState("disk", 1, encode(revision))
        altered = msgspec.structs.replace(state, document=state.document.replace(b"0.2", b"0.7"))
        for content in (
            serialized(state).replace(b':"disk"', b':"dusk"'),
            msgspec.json.encode(altered),
        ):
            (self.directory / AGREEMENT).write_bytes(content)
            refused = raises(ConfigError, "agreement.json.*not match")
            assert_that(calling(start).with_args(str(self.path), "flip1", str), refused)

    def test_unusual_json_values_pass_verification(self):
        odd = {"big": 10**30, "float": 1e-7, "zero": -0.0, "text": "\u2028\U0001f600", "whole": 2.0}
        self.description["cluster"]["config"] = odd
        self.write()
        state = AcceptorState("disk", 1, encode(first(shared(self.description), {"flip1": "disk"})))
        (self.directory / AGREEMENT).write_bytes(serialized(state))
        assert_that(start(str(self.path), "flip1", str)[1], equal_to(state))

    def test_only_node_local_errors_in_the_file_prevent_a_start(self):
        self.commit(first(shared(self.description), {"flip1": "disk"}))
        gone = system(alive="/no/such/hook", down="/bin/true")["cluster"]
        for stale in ({"cluster": gone}, {"quorum": 9}, {"servers": {}}, {"key_file": "/nowhere"}):
            self.write(**stale)
            config = start(str(self.path), "flip1", str)[0].config
            assert_that((config.revision, config.systems["ip"].alive), equal_to((1, "/bin/true")))
        self.write(log_level="loud")
        refused = raises(ConfigError, "log_level")
        assert_that(calling(start).with_args(str(self.path), "flip1", str), refused)

    def test_removed_node_starts_as_joining_without_systems(self):
        """It can then learn that it has been added again."""
        self.write()
        servers = {id: one for id, one in self.description["servers"].items() if id != "flip1"}
        self.commit(first(shared(self.description | {"servers": servers}), {"flip": "disk"}))
        config = start(str(self.path), "flip1", str)[0].config
        assert_that((config.joining, config.systems), equal_to((True, {})))

    def addresses(self, committed: Sequence[str], written: Sequence[str]) -> list[str]:
        """Return the addresses that flip1 uses, given those in the revision and in its file."""
        versions = []
        for ips in (committed, written):
            servers = copy.deepcopy(self.description["servers"])
            for server, ip in zip(servers.values(), ips, strict=True):
                server["ip"] = ip
            versions.append(self.description | {"servers": servers})
        self.write(servers=versions[1]["servers"])
        revision = first(shared(versions[0]), dict.fromkeys(versions[0]["servers"], ""))
        config = read(str(self.path), "flip1", revision).config
        return [config.servers[id].ip for id in self.description["servers"]]

    def test_host_without_its_committed_address_uses_the_files_addresses(self) -> None:
        old = ["198.51.100.1", "198.51.100.2", "198.51.100.3"]
        new = ["198.51.100.7", "127.0.0.1", "198.51.100.9"]
        assert_that(self.addresses(old, new), equal_to(new))
        assert_that(self.addresses(new, old), equal_to(new))
