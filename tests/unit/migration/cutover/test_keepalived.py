"""Reading the command line of a running keepalived."""

from pathlib import Path

from hamcrest import assert_that, equal_to, has_properties
from twisted.trial.unittest import SynchronousTestCase

from flip.migration.cutover import keepalived
from flip.migration.cutover.keepalived import options, read_process


class ProcessTests(SynchronousTestCase):
    def process(self, line, *files):
        (directory := Path(self.mktemp())).mkdir()
        (directory / "cmdline").write_text("".join(f"{word}\0" for word in line.split()))
        (directory / "environ").write_text("PATH=/bin\0")
        (directory / "cwd").symlink_to("/srv")
        (directory / "fd").mkdir()
        for number, file in enumerate(files):
            (directory / "fd" / str(number)).symlink_to(file)
        return read_process(directory)

    def test_file_and_id_are_found_in_every_spelling(self):
        for line in ("-nf k.conf -ia", "--use-file=k.conf --config-id a", "--use k.conf -i a"):
            expected = {"file": "/srv/k.conf", "id": "a", "lvs": True, "environ": {"PATH": "/bin"}}
            assert_that(self.process(f"keepalived {line}"), has_properties(expected))

    def test_process_for_vrrp_alone_ignores_virtual_servers(self):
        for line in ("-nP", "--vrrp"):
            assert_that(self.process(f"keepalived {line}").lvs, equal_to(False))

    def test_last_load_is_that_of_the_copy_of_its_files(self):
        (copy := Path(self.mktemp()).absolute()).write_text("# /etc/k.conf\n# part\n!\n!\n")
        self.patch(keepalived, "COPY", str(copy))
        assert_that(self.process("keepalived", "/dev/null").loaded, equal_to(None))
        expected = {"loaded": copy.stat().st_mtime, "read": ("/etc/k.conf",)}
        assert_that(self.process("keepalived", "/dev/null", copy), has_properties(expected))

    def test_values_are_not_taken_for_options(self):
        assert_that(options(["-p", "-C", "-f/etc/P"]), equal_to({"p": "-C", "f": "/etc/P"}))
