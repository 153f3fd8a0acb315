"""Tests for the scripts of an installed keepalived.conf."""

from hamcrest import assert_that, equal_to

from flip.migration.importer.keepalived import corrections
from flip.migration.importer.keepalived.installed import read_installed
from tests.unit.migration.importer.case import instance
from tests.unit.migration.importer.files import FileTestCase


class InstalledTests(FileTestCase):
    def read(self, text, host=None):
        return read_installed(self.write(text.replace(";", "\n")), host)

    def test_scripts_have_their_arguments_account_and_check(self):
        found = self.read(
            "global_defs {;script_user daemon bin;};"
            'vrrp_script a/b {;script "killall -0 x";user nobody root;};'
            "vrrp_script unused {;script /bin/true;};"
            "vrrp_sync_group G {;group { V };notify /bin/g bin daemon;};"
            + instance("track_script { a/b };@one notify_master /bin/m;@two notify_stop /bin/s"),
            "one",
        )
        assert_that(
            [(it.keyword, it.argv, it.user, it.group, it.check) for it in found.scripts],
            equal_to(
                [
                    ("script", ("killall", "-0", "x"), "nobody", "root", "a_b"),
                    ("notify_master", ("/bin/m",), "daemon", "bin", None),
                    ("notify", ("/bin/g",), "bin", "daemon", None),
                ]
            ),
        )
        assert not found.manages_lvs

    def test_default_user_is_root_unless_keepalived_has_its_account(self):
        for account, user in (("no-such-account", "root"), ("nobody", "nobody")):
            self.patch(corrections, "DEFAULT_ACCOUNT", account)
            assert_that(self.read(instance("notify /bin/n")).scripts[0].user, equal_to(user))

    def test_virtual_server_is_noticed(self):
        assert self.read("virtual_server 192.0.2.10 80 {;};" + instance()).manages_lvs
