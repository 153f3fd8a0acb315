"""``flip config --save`` with a real node and real files."""

import contextlib
import errno
import json
import os
import struct
from pathlib import Path
from tempfile import TemporaryDirectory

from hamcrest import assert_that, contains_string, empty, equal_to, not_
from twisted.trial.unittest import SkipTest

from flip.cli.changes.save import saved_settings
from flip.config.settings import PORT
from flip.control import client
from flip.errors import ControlUnavailable
from tests.support.checkout import ROOT
from tests.support.launcher import Process, node_command
from tests.support.ports import free_ports
from tests.support.waiting import wait_until
from tests.unit.cli.case import CommandCase

TEMPLATE = ROOT / "etc/ansible/roles/flip/templates/flip.json.j2"
FILE = """\
// The jobs.
{
  "$schema": "flip.schema.json",
  "key_file": "flip.key",
  "state_dir": "state",  // node-local
  "control": "control.sock",
  "servers": {"only": {"ip": "127.0.0.1", "port": %d, "systems": ["jobs"]}},
  "cluster": {"system": {"jobs": {
    "type": "failover", "alive": "/bin/true", "down": "/bin/true",
    "data": [
      "a"  // the first job
    ]
  }}}
}
"""
NOBODY = 65534


class SaveTests(CommandCase):
    """Each test begins with a file that lacks the committed data point b."""

    def setUp(self):
        super().setUp()
        self.directory = Path(self.enterContext(TemporaryDirectory()))
        self.file = self.directory / "flip.json"
        self.key = self.directory / "flip.key"
        self.key.write_text("the passphrase of this cluster\n")
        self.key.chmod(0o600)
        self.former = FILE % tuple(free_ports("127.0.0.1", 1))
        self.saved = self.former.replace(
            '"a"  // the first job', '"a",  // the first job\n      "b"'
        )
        self.file.write_text(self.former)
        node = Process(node_command(self.file), self.directory / "log")
        self.addCleanup(node.close)
        wait_until(lambda: "acquired" in node.log.read_text(), "the node serves")
        self.expect(0, "data add jobs b --yes")

    def expect(self, status, line="config --save"):
        """Run a command, and return its output."""
        for stream in (self.out, self.err):
            stream.seek(0)
            stream.truncate()
        result = self.flip(*line.split(), "--socket", str(self.directory / "control.sock"))
        output = self.out.getvalue() + self.err.getvalue()
        assert_that(result, equal_to(status), output)
        return output

    def files(self):
        return {path.name: path.read_text() for path in self.directory.glob("*flip.*")}

    def expect_untouched(self, status, line="config --save"):
        before = self.files()
        output = self.expect(status, line)
        assert_that(self.files(), equal_to(before))
        return output

    def before_request(self, name, action):
        request = client.request

        def patched(path, command, **arguments):
            if command == name:
                action()
            return request(path, command, **arguments)

        return self.patch(client, "request", patched)

    def test_file_is_updated_backed_up_and_accepted(self):
        self.expect_untouched(0, "config --save --dry-run")
        assert_that(self.expect(0), contains_string("would undo"))
        assert_that(self.file.read_text(), equal_to(self.saved))
        assert_that(json.loads(self.expect(0, "status --json"))["config"]["notes"], empty())
        self.expect_untouched(0)
        self.expect(0, "revert --yes")
        self.expect(0, "reload")
        self.expect(0)
        assert_that(self.file.read_text(), equal_to(self.former))
        backups = [self.files()[f"flip.json.{number}.bak"] for number in (1, 2)]
        assert_that(backups, equal_to([self.former, self.saved]))

    def test_link_owner_mode_and_acl_stay(self):
        target = self.file.rename(self.directory / "real.json")
        self.file.symlink_to(target)
        if os.geteuid() == 0:
            os.chown(target, NOBODY, NOBODY)
        entries = [(1, 6, -1), (2, 4, os.geteuid()), (4, 0, -1), (16, 4, -1), (32, 4, -1)]
        acl = struct.pack("<I", 2) + b"".join(struct.pack("<HHi", *entry) for entry in entries)
        with contextlib.suppress(OSError):  # not every file system has ACLs
            os.setxattr(target, "system.posix_acl_access", acl)

        def access(path):
            stat = path.stat()
            attributes = {name: os.getxattr(path, name) for name in os.listxattr(path)}
            return stat.st_uid, stat.st_gid, stat.st_mode, attributes

        before = access(target)
        self.expect(0)
        assert_that(target.read_text(), equal_to(self.saved))
        assert_that(access(target), equal_to(before))
        assert_that(access(self.directory / "real.json.1.bak"), equal_to(before))

    def test_edit_and_comment_are_not_dropped_in_silence(self):
        self.file.write_text(self.former.replace('"data"', '"delay": 5, // why\n"data"'))
        assert_that(self.expect_untouched(1), contains_string("jobs.delay"))
        output = self.expect(0, "config --save --force")
        assert_that(output, contains_string("dropped from the file: cluster.system.jobs.delay"))
        assert_that(output, contains_string("(line 10)"))
        self.file.write_text(self.former.replace('"data"', '"dalay": 5, "data"'))
        assert_that(self.expect_untouched(1), contains_string("dalay"))
        assert_that(self.expect(0, "config --save --force"), contains_string("any other edit"))

    def test_restored_file_draws_no_advice_to_reload(self):
        self.expect(0)
        self.file.write_text(self.former)
        assert_that(self.expect_untouched(1), contains_string("--force to replace it again"))
        self.expect(0, "config --save --force")
        assert_that(self.file.read_text(), equal_to(self.saved))

    def test_rotated_key_goes_to_the_key_file_or_nothing_is_written(self):
        self.expect(0, "key --rotate --yes")
        key = self.expect(0, "key --show")
        replace = os.replace

        def full_disk(source, target):
            if target == self.file:
                raise OSError(errno.ENOSPC, "No space left on device")
            replace(source, target)

        patch = self.patch(os, "replace", full_disk)
        assert_that(self.expect_untouched(1), contains_string("No space"))
        patch.restore()
        assert_that(self.expect(0), not_(contains_string(key.strip())))
        assert_that((self.key.read_text(), self.file.read_text()), equal_to((key, self.saved)))
        assert_that(self.key.stat().st_mode & 0o777, equal_to(0o600))

    def test_other_user_cannot_redirect_the_key_to_a_file_of_root(self):
        if os.geteuid() != 0:
            raise SkipTest("needs root")
        self.expect(0, "key --rotate --yes")
        os.chown(self.file, NOBODY, NOBODY)
        assert_that(self.expect_untouched(1), contains_string("use one owner"))

    def test_force_does_not_overwrite_a_managed_or_damaged_file(self):
        header = TEMPLATE.read_text().partition("\n")[0]
        for text, status, reason in (
            (f"{header}\n{self.former}", 1, "flip_config"),
            (self.former[:-5], 2, "line"),
            (self.former.replace('"state_dir"', '"control"'), 1, "duplicate"),
            (self.former.replace('"state"', "7"), 1, "state_dir"),
        ):
            self.file.write_text(text)
            output = self.expect_untouched(status, "config --save --force")
            assert_that(output, contains_string(reason))

    def test_only_the_file_that_the_node_reads_is_written(self):
        other = self.directory / "other-flip.json"
        other.write_text(self.former.replace('"a"', '"z"'))
        self.expect_untouched(1, f"config --save -c {other}")
        request = client.request

        def in_container(path, command, **arguments):
            if command == "status":
                return {"config": {"path": str(other)}}
            return request(path, command, **arguments)

        self.patch(client, "request", in_container)
        self.expect_untouched(1)

    def test_comment_that_is_added_meanwhile_stays(self):
        self.before_request("prepare-save", lambda: self.file.write_text(self.former + "// new"))
        self.expect(1)
        assert_that(self.file.read_text(), contains_string("// new"))

    def test_lost_contact_is_no_success_and_a_second_run_completes_the_save(self):
        def lose_contact():
            raise ControlUnavailable("not running")

        patch = self.before_request("accept-save", lose_contact)
        self.expect(3)
        patch.restore()
        self.expect_untouched(0)
        self.expect(0, "revert --yes")
        self.expect(0, "reload")


class OfflineTests(CommandCase):
    def test_default_port_stays_omitted(self):
        written = {"servers": {"a": {}, "b": {}, "c": {"port": PORT}}}
        servers = {"a": {"port": PORT}, "b": {"port": 1}, "c": {"port": PORT}}
        saved = saved_settings(written, {"servers": servers})
        assert_that(saved, equal_to({"servers": servers | {"a": {}}}))

    def test_options_need_save(self):
        assert_that(self.flip("config", "--force"), equal_to(2))
