"""Upgrades of Debian's PostgreSQL package, as docs/guides/services.md describes them."""

from hamcrest import assert_that, contains_string, equal_to, has_items, is_not

from tests.labs.hosts.database import POSTGRESQL, DatabaseCase, guide
from tests.labs.hosts.machines import RELEASE, derive_tree
from tests.support.waiting import wait_until

PREPARE_TREE = """
apt-get -qq update
apt-get -qq install --no-install-recommends postgresql needrestart unattended-upgrades
cd /srv
apt-get -qq download postgresql-15
"""
LATER = "15.99"
# A repository with the real package under a later version, which passes for a security update.
PUBLISH = f"""
mkdir /mnt/updates
cd /mnt/updates
dpkg-deb --raw-extract /srv/postgresql-15_*.deb tree
sed -i 's/^Version: .*/Version: {LATER}/' tree/DEBIAN/control
dpkg-deb -Znone --build tree later.deb
cat tree/DEBIAN/control - > Packages <<EOF
Filename: ./later.deb
Size: $(stat -c %s later.deb)
SHA256: $(sha256sum later.deb | cut -c -64)
EOF
cat > Release <<EOF
Origin: Debian
Label: Debian-Security
Codename: {RELEASE}-security
Date: $(date -Ru)
SHA256:
 $(sha256sum Packages | cut -c -64) $(stat -c %s Packages) Packages
EOF
"""
SUBSCRIBE = "echo 'deb [trusted=yes] copy:/mnt/updates ./' > /etc/apt/sources.list; apt-get update"
VERSION = "dpkg-query --show --showformat='${Version}' postgresql-15"
REPLACE_LIBRARY = "cd /usr/lib/*-linux-gnu*; cp -a libm.so.6 new; mv new libm.so.6"
PROGRAM = "/usr/lib/postgresql/15/bin/postgres"


class UpgradeTests(DatabaseCase):
    def test_only_the_guides_procedure_upgrades_or_restarts_the_database(self):
        self.set_up_database(trees=[derive_tree(["postgresql", "updates"], PREPARE_TREE)] * 3)
        self.hosts[0].run(PUBLISH)
        self.everywhere(SUBSCRIBE)
        self.update_automatically()
        self.upgrade()

    def update_automatically(self):
        with self.disturbance("unattended-upgrade and needrestart") as owner:
            before = self.installation(owner)
            owner.run(REPLACE_LIBRARY)
            # Without the guide's settings, both programs would act.
            outdated = owner.run("needrestart -b -l -r l").split()
            assert_that(outdated, has_items(POSTGRESQL, "flip.service"))
            planned = owner.run("unattended-upgrade --verbose --dry-run")
            assert_that(planned, contains_string("will be upgraded: postgresql-15"))
            polkit = owner.run("pidof polkitd")
            self.everywhere(*guide("Automatic updates"))
            owner.run("unattended-upgrade; needrestart -l -r a")
        assert_that(self.installation(owner), equal_to(before))
        assert_that(owner.run("pidof polkitd"), is_not(polkit))

    def installation(self, host):
        """Return the version of PostgreSQL, and the process IDs of it and of flip."""
        return host.run(VERSION), self.postmaster(host), host.unit("MainPID")

    def upgrade(self):
        (script,) = guide("Upgrade PostgreSQL")
        with self.disturbance("upgrade of the standbys") as owner:
            before = self.installation(owner)
            for host in self.hosts:
                if host is not owner:
                    host.run(script)
                    self.wait_until_healthy()
        assert_that(self.installation(owner), equal_to(before))
        with self.disturbance("upgrade of the owner"):
            owner.run(script)
            wait_until(lambda: self.owner() is owner, "the database has returned")
        assert_that(self.everywhere(VERSION), equal_to([LATER] * 3))
        # The name of a replaced program ends with "(deleted)".
        assert_that(owner.run(f"readlink /proc/{self.postmaster(owner)}/exe"), equal_to(PROGRAM))
