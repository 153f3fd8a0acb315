"""Table names in iproute2's files."""

from pathlib import Path

from hamcrest import assert_that, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.kernel.fib.table_names import table_number


class TableNameTests(SynchronousTestCase):
    def numbers(self, names, files):
        root = Path(self.mktemp())
        for name, content in files.items():
            (root / name).parent.mkdir(parents=True, exist_ok=True)
            (root / name).write_bytes(content)
        return [table_number(name, (root / "etc", root / "share")) for name in names.split()]

    def test_comments_and_invalid_lines_are_skipped(self):
        text = b"# caf\xe9\n#1 off\n 10\ta # remark\r\n0x100 b\n0 unspec\n4294967296 big\n7\nc"
        found = self.numbers("a b off unspec big c", {"etc/rt_tables": text})
        assert_that(found, equal_to([10, 256, None, None, None, None]))

    def test_etc_overrides_share_and_only_conf_files_count(self):
        files = {
            "share/rt_tables": b"1 a",
            "share/rt_tables.d/one.conf": b"2 b",
            "share/rt_tables.d/two.conf": b"3 c",
            "etc/rt_tables.d/two.conf": b"4 d",
            "etc/rt_tables.d/README": b"5 e",
            "etc/rt_tables.d/.hidden.conf": b"6 f",
            "etc/rt_tables.d/directory.conf/file": b"",
        }
        assert_that(self.numbers("a b c d e f", files), equal_to([1, 2, None, 4, None, None]))
