"""The role's booleans under the real ansible-core, with stand-ins for flip and systemctl."""

import json
import os
from pathlib import Path

from hamcrest import assert_that, empty, equal_to
from twisted.trial.unittest import SynchronousTestCase

from tests.real.interop.inventory import HOST, KEY
from tests.support.playbooks import failures, run_playbook
from tests.support.required import require

IF_TRUE = {"allow --script-users", "apply --yes"}
IF_FALSE = {"allow --no-script-users", "key --show"}
STATUS = {"version": "1", "in_touch": True, "config": {"revision": 1}, "troubles": [], "data": {}}
REVIEW = {"outcome": "not asked", "changes": ["a change"], "moves": [], "doubts": []}
STAND_IN = f"""#!/bin/sh
echo "$1 $2" >>"${{0%/*}}/calls"
case $* in
status*) echo '{json.dumps(STATUS)}' ;;
diff*.candidate.json) echo '{json.dumps(REVIEW)}' ;;
version*) echo '{{"flip": "1"}}' ;;
key*) echo {KEY} ;;
*MainPID*) echo self ;;
*AmbientCapabilities*) echo cap_setuid ;;
'show flip.service') printf 'LoadState=loaded\\nActiveState=active\\n' ;;
is-enabled*) echo enabled ;;
esac
"""


class BooleanTests(SynchronousTestCase):
    """The whole role, on a node that has script users and differs from the inventory."""

    def setUp(self):
        require("ansible-playbook")
        self.directory = Path(self.mktemp()).resolve()
        self.directory.mkdir()
        for name in ("flip", "systemctl"):
            (self.directory / name).write_text(STAND_IN)
            (self.directory / name).chmod(0o755)

    def effects(self, *options):
        """Run the role, and return those of its commands that depend on a boolean."""
        playbook = self.directory / "playbook.json"
        play = {"hosts": "flip", "gather_facts": False, "roles": ["flip"]}
        playbook.write_text(json.dumps([play]))
        paths = {
            "flip_directory": str(self.directory),
            "flip_command": str(self.directory / "flip"),
            "flip_owner": str(os.geteuid()),
            "flip_group": str(os.getegid()),
        }
        run = run_playbook(
            self.directory,
            playbook,
            {"web1": HOST},
            {"flip_config": {"key": KEY}},
            *("-e", json.dumps(paths), *options),
            environ={"PATH": f"{self.directory}:{os.environ['PATH']}"},
        )
        assert_that(failures(run), empty())
        calls = (self.directory / "calls").read_text().splitlines()
        return (IF_TRUE | IF_FALSE).intersection(calls)

    def given(self, text):
        """Return options that pass a string to each boolean: by INI, by YAML and with -e."""
        ini = self.directory / "more.ini"
        ini.write_text(f"[flip]\n[flip:vars]\nflip_script_users={text}\n")
        yaml = self.directory / "more.yml"
        yaml.write_text(f"flip:\n  vars:\n    flip_rotate_key: '{text}'\n")
        return "-i", ini, "-i", yaml, "-e", f"flip_overwrite={text}"

    def test_string_false_is_false(self):
        assert_that(self.effects(*self.given("false")), equal_to(IF_FALSE))

    def test_string_y_is_true(self):
        """Ansible's validation accepts it as true, although its `bool` filter does not."""
        assert_that(self.effects(*self.given("y")), equal_to(IF_TRUE))
