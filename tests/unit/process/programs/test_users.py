"""Programs that run as a different user, with the real setpriv."""

import os
import pwd
import subprocess
import sys
from dataclasses import replace
from pathlib import Path
from tempfile import TemporaryDirectory
from unittest import SkipTest

from hamcrest import assert_that, contains_string, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.config.values import Check, NotifyScripts
from flip.errors import ConfigError, HookNotFound
from flip.process.programs.call import Hook
from flip.process.programs.hooks import find_hook, find_hooks
from tests.support.checkout import ROOT
from tests.support.configuration import config, system
from tests.support.required import require

IDENTITY = "#!/bin/sh\necho $(id -u) $(id -G) $(awk '/^CapEff/ {print $2}' /proc/self/status)\n"
NO_CAPABILITIES = "0" * 16
GRANTED = "+setuid,+setgid,+kill,+dac_read_search"
# Becomes an ordinary user only after the imports: that user may not read them.
AS_SERVICE = """
import os, sys
from pathlib import Path
from flip.process.programs.hooks import find_hook
os.setresuid(4242, 4242, 4242)
print(find_hook(sys.argv[1], base=Path("/"), hook_dir=None, path="", user="root"))
"""


class ScriptUserTests(SynchronousTestCase):
    def setUp(self):
        if os.geteuid() != 0:
            raise SkipTest("only root can change users")
        require("setpriv")
        directory = TemporaryDirectory(dir="/var/tmp")
        self.addCleanup(directory.cleanup)
        self.script = Path(directory.name, "script")
        self.script.parent.chmod(0o755)
        self.script.write_text(IDENTITY)
        self.script.chmod(0o755)
        self.nobody = pwd.getpwnam("nobody")

    def find(self, user):
        return find_hook(str(self.script), base=ROOT, hook_dir=None, path="", user=user)

    def identity(self, hook):
        """Run a hook from a process with the user and capabilities of the service."""
        service = ["setpriv", "--reuid=4242", "--regid=4242", "--groups=4242,4243"]
        service += [f"--inh-caps={GRANTED}", f"--ambient-caps={GRANTED}"]
        return subprocess.check_output([*service, *hook.argv], text=True).split()

    def test_program_has_only_its_user_and_group_and_none_of_the_capabilities(self):
        uid, gid = str(self.nobody.pw_uid), str(self.nobody.pw_gid)
        assert_that(self.identity(self.find("nobody")), equal_to([uid, gid, NO_CAPABILITIES]))
        assert_that(self.identity(self.find("nobody:root")), equal_to([uid, "0", NO_CAPABILITIES]))

    def test_root_has_all_capabilities_and_runs_a_private_script(self):
        self.script.chmod(0o700)
        unrestricted = subprocess.check_output([self.script], text=True).split()[-1]
        assert_that(self.identity(self.find("root")), equal_to(["0", "0", unrestricted]))

    def test_program_has_the_home_and_the_name_of_its_user(self):
        self.script.write_text("#!/bin/sh\necho $HOME $USER $LOGNAME\n")
        expected = [self.nobody.pw_dir, "nobody", "nobody"]
        assert_that(self.identity(self.find("nobody")), equal_to(expected))

    def test_recorded_program_keeps_its_user(self):
        hook = self.find("nobody")._replace(arguments=("MASTER",))
        assert_that(Hook.of_record(hook.recorded).argv, equal_to(hook.argv))

    def test_script_that_its_user_cannot_run_is_refused(self):
        for path, mode in ((self.script, 0o744), (self.script.parent, 0o700)):
            path.chmod(mode)
            error = self.assertRaises(HookNotFound, self.find, "nobody")
            assert_that(str(error), contains_string("cannot be executed by nobody"))
            path.chmod(0o755)

    def test_unknown_user_or_group_is_refused(self):
        for user, missing in (("absent", "no user absent"), ("root:absent", "no group absent")):
            error = self.assertRaises(HookNotFound, self.find, user)
            assert_that(str(error), contains_string(missing))

    def test_daemon_without_the_permission_is_told_how_to_get_it(self):
        command = [sys.executable, "-c", AS_SERVICE, str(self.script)]
        ended = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
        assert_that(ended.stderr, contains_string("flip allow --script-users"))

    def test_checks_and_notify_scripts_get_their_own_users(self):
        script = str(self.script)
        check = Check("run", script, 200, 1, 1, 1, 1, name="b")
        checks = (replace(check, name="a", user="nobody"), check)
        entries = tuple(
            NotifyScripts("VI", False, {}, (server,), {"notify": script}, user)
            for server, user in (("flip1", "absent"), ("me", "root"))
        )
        one = system(alive=script, down=script, check=checks, keepalived_notify=entries)
        hooks = find_hooks(config(one), "")["ip"]
        users = {key: self.identity(hook)[0] for key, hook in hooks.items()}
        own = {"check a": str(self.nobody.pw_uid), "keepalived_notify[1].notify": "0"}
        assert_that(users, equal_to(dict.fromkeys(("alive", "down", "check b"), "4242") | own))
        self.assertRaises(ConfigError, find_hooks, config(one, id="flip1"), "")
