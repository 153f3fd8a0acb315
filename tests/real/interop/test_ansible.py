"""The Ansible role under the real ansible-core, on a temporary directory and without systemd."""

import json
import os
import re
import subprocess
from pathlib import Path
from tempfile import TemporaryDirectory

from hamcrest import assert_that, contains_string, empty, equal_to, greater_than, is_not
from twisted.trial.unittest import SynchronousTestCase

from tests.real.interop.inventory import HOST, KEY, NEW_KEY
from tests.support.launcher import BIN, Process, node_command
from tests.support.playbooks import failures, run_playbook
from tests.support.ports import free_ports
from tests.support.required import require
from tests.support.waiting import SELDOM, wait_until

CONFIGURE = {"ansible.builtin.import_role": {"name": "flip", "tasks_from": "configure"}}


class RoleTests(SynchronousTestCase):
    """The configuration of one node on loopback, which was set up by hand with an inline key."""

    def setUp(self):
        require("ansible-playbook")
        temporary = TemporaryDirectory()
        self.addCleanup(temporary.cleanup)
        self.directory = Path(temporary.name)
        self.etc = self.directory / "etc"
        self.etc.mkdir()
        self.file = self.etc / "flip.json"
        self.environ = {"FLIP_RUNTIME_DIR": str(self.directory / "run")}
        self.data, self.variables = ["one"], {}
        system = {"type": "shard", "alive": "true", "down": "true", "data": self.data}
        (port,) = free_ports("127.0.0.1", 1)
        self.config = {
            "key": KEY,
            "id": "web1",
            "state_dir": str(self.directory / "state"),
            "control": str(self.directory / "control"),
            "servers": {"web1": {"ip": "127.0.0.1", "port": port, "systems": ["job"]}},
            "cluster": {"system": {"job": system}},
        }

    def start(self):
        self.file.write_text(json.dumps(self.config))
        node = Process(node_command(self.file), self.directory / "log", environ=self.environ)
        self.addCleanup(node.close)
        wait_until(
            lambda: self.flip("health").returncode == 0, "the node is healthy", interval=SELDOM
        )

    def flip(self, *arguments):
        environ = os.environ | self.environ
        return subprocess.run([BIN / "flip", *arguments], env=environ, capture_output=True)

    def committed(self):
        return json.loads(self.flip("config").stdout)["cluster"]["system"]["job"]["data"]

    def key(self):
        return self.flip("key", "--show").stdout.decode().strip()

    def files(self):
        return {file.name: file.read_text() for file in self.etc.iterdir()}

    def play(self, *options, hosts=("web1",)):
        playbook = self.directory / "playbook.json"
        play = {"hosts": "flip", "gather_facts": False, "tasks": [CONFIGURE]}
        playbook.write_text(json.dumps([play]))
        paths = {
            "flip_directory": str(self.etc),
            "flip_command": str(BIN / "flip"),
            "flip_owner": str(os.geteuid()),
            "flip_group": str(os.getegid()),
        }
        return run_playbook(
            self.directory,
            playbook,
            dict.fromkeys(hosts, HOST),
            {"flip_config": self.config, **self.variables},
            *("--skip-tags", "flip_systemd", "-e", json.dumps(paths), *options),
            secrets=(KEY, NEW_KEY),
            environ=self.environ,
        )

    def test_check_mode_changes_nothing_and_a_run_commits_the_change(self):
        self.start()
        before = self.files()
        self.data.append("two")
        del self.config["key"]
        self.config["$schema"] = "flip.schema.json"
        self.variables = {"flip_key": NEW_KEY, "flip_rotate_key": True}
        assert_that(self.play("--check").changed["web1"], greater_than(0))
        assert_that((self.files(), self.committed()), equal_to((before, ["one"])))
        assert_that(failures(self.play()), empty())
        assert_that(self.committed(), equal_to(["one", "two"]))
        assert_that(self.key(), equal_to(NEW_KEY))
        modes = {file.name: file.stat().st_mode & 0o777 for file in self.etc.iterdir()}
        assert_that(modes, equal_to({"flip.json": 0o640, "flip.key": 0o640}))

    def test_written_file_is_reloaded_and_a_commands_change_is_kept_and_reported(self):
        self.start()
        self.flip("data", "add", "job", "manual", "--yes").check_returncode()
        self.data.append("two")
        self.file.write_text(json.dumps(self.config))  # as an interrupted run leaves it
        assert_that(failures(self.play()), contains_string("manual"))
        assert_that(sorted(self.committed()), equal_to(["manual", "one", "two"]))

    def test_refused_reload_restores_the_file(self):
        self.start()
        before = self.file.read_text()
        self.config["state_dir"] += "2"
        assert_that(failures(self.play()), contains_string("without a restart"))
        assert_that(self.file.read_text(), equal_to(before))

    def test_outdated_inventory_does_not_undo_a_key_rotation(self):
        self.start()
        for action in ("--rotate", "--save"):
            self.flip("key", action, "--yes").check_returncode()
        before = self.files(), self.key()
        run = self.play()
        assert_that(failures(run), contains_string("flip_rotate_key"))
        assert_that((self.files(), self.key()), equal_to(before))
        assert_that(run.output, is_not(contains_string(self.key())))

    def test_invalid_configuration_is_not_deployed(self):
        self.config["quorom"] = 1
        assert_that(failures(self.play()), contains_string("quorom"))
        assert_that(self.files(), empty())

    def test_play_without_serial_is_refused(self):
        assert_that(failures(self.play(hosts=("web1", "web2"))), contains_string("serial: 1"))


class LastHostTests(SynchronousTestCase):
    """The choice of the host that verifies the cluster, without the role's other tasks."""

    def test_host_that_runs_last_verifies_those_that_have_run(self):
        require("ansible-playbook")
        directory = Path(self.mktemp()).resolve()
        directory.mkdir()
        report = {"debug": {"msg": "{{ inventory_hostname }} checks {{ flip_other_hosts | sort }}"}}
        tasks = [CONFIGURE, report | {"when": "flip_is_last", "tags": "always"}]
        play = {"hosts": "flip", "gather_facts": False}
        failure = {"fail": {}, "when": "inventory_hostname == 'web4'", "tags": "always"}
        plays = [play | {"tasks": [failure]}] + [
            play | {"name": order, "order": order, "serial": 1, "tasks": tasks}
            for order in ("reverse_inventory", "inventory")
        ]
        playbook = directory / "playbook.json"
        playbook.write_text(json.dumps(plays))
        hosts = {f"web{number}": HOST for number in range(1, 6)}
        options = "--tags=flip_turn", "--limit=!web5"
        run = run_playbook(directory, playbook, hosts, {"flip_config": {}}, *options)
        assert_that(
            re.findall(r'"msg": "(web. checks .*)"', run.output),
            equal_to(["web1 checks ['web2', 'web3']", "web3 checks ['web1', 'web2']"]),
        )
