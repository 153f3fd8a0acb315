"""The revocation of a replaced key, which must lock no server out."""

from hamcrest import assert_that, contains_string, equal_to, has_key, is_in, is_not

from flip.cluster.consensus.revision import digest
from tests.simulated.scenarios.case import holdings, larger
from tests.support.marks import first_tier
from tests.unit.node.reconfiguration.case import ReconfigurationCase, with_servers

OLD = "TZQkYB2VqSfwaF/lzZ3jNN72tm6MUFJMofH9cIei7GU="
NEW = "q3Zr8LwT1vXk5NbYc0HsJd7GmPa2UeRf9OiVt4KxWn8="
THIRD = "q8Zr1mVb0kT7uYw3Xn5cLd9HsJf2GaPe6oRi4NtBvEM="
ALARM = "previous-key-accepted"
REVOCATION = 8  # seconds: a check of the files, and two steps


class RotationCase(ReconfigurationCase):
    def setUp(self):
        super().setUp()
        self.running(larger(3, 1, key=OLD), founded=False)

    def rotate(self, key=NEW):
        self.apply(self.committed() | {"key": key})

    def save_key(self, key=NEW, *ids):
        for id in ids or self.world.machines:
            self.world[id].file = self.world[id].file | {"key": key}

    def expect_keys(self, *keys):
        self.world.run(REVOCATION)
        assert_that(self.node().config.keys, equal_to(keys))

    def expect_needed(self, phrase):
        self.expect_keys(NEW, OLD)
        for id in ("n0", "n1"):
            assert_that(self.alarms(id)[ALARM], contains_string(f"may need it: {phrase}"))

    def expect_revoked(self):
        self.expect_keys(NEW)
        assert_that(self.node().parts.consensus.revision.revoked, equal_to((OLD,)))
        assert_that(self.alarms("n0"), is_not(has_key(ALARM)))


@first_tier
class RevocationTests(RotationCase):
    def test_new_key_in_every_file_revokes_the_old_one_and_moves_nothing(self):
        before = holdings(self.world)
        self.save_key()
        self.reload("n0")
        self.expect_revoked()
        assert_that(holdings(self.world), equal_to(before))
        assert_that(self.drop_key()["outcome"], equal_to("in force"))
        self.restart("n2", lose_state=True)
        assert_that(self.alarms("n2"), equal_to({}))

    def test_file_that_lags_or_lists_both_keys_is_named_until_it_is_saved(self):
        self.rotate()
        self.save_key(NEW, "n0")
        self.save_key([NEW, OLD], "n1")
        self.expect_needed("n1, n2 (its file has that key)")
        (text,) = (str(one) for one in self.node().parts.alarms.active() if one.code == ALARM)
        assert_that(text, contains_string("flip key --drop"))
        for key in (OLD, NEW):
            assert_that((key in text, digest(key.encode())[:8] in text), equal_to((False, False)))
        self.save_key()
        self.expect_revoked()

    def test_file_that_returns_to_the_old_key_counts_again(self):
        self.rotate()
        self.save_key(NEW, "n0", "n1")
        self.expect_needed("n2")
        self.save_key(OLD, "n1")
        self.world.run(REVOCATION)
        self.save_key(NEW, "n2")
        self.expect_needed("n1 (")

    def test_invalid_file_counts(self):
        self.rotate()
        self.save_key()
        self.world["n2"].file |= {"quorum": 9}
        self.expect_needed("n2 (its file cannot be used)")

    def test_absent_server_counts_although_it_has_reported(self):
        self.rotate()
        self.save_key(NEW, "n2")
        self.expect_needed("n0, n1 (")
        self.world["n2"].reboot()
        self.world.run(REVOCATION)
        self.save_key()
        self.expect_needed("n2 (absent)")
        self.restart("n2")
        self.expect_revoked()

    def test_invited_server_counts(self):
        self.apply(with_servers(self.file, n3={"ip": "10.0.9.9", "port": 2200}))
        self.rotate()
        self.save_key()
        self.expect_needed("n3 (only invited)")

    def test_server_that_makes_no_report_counts_as_on_0_5_0(self):
        async def no_report(consensus, file):
            pass

        self.patch(self.node("n2").parts.file_watch._key_need, "update", no_report)
        self.rotate()
        self.save_key()
        self.expect_needed("n2 (no report yet, or flip 0.5.0)")
        assert_that(self.drop_key()["outcome"], equal_to("decided"))
        self.expect_revoked()

    def test_report_about_an_earlier_rotation_does_not_count(self):
        async def unchanged(consensus, file):
            pass

        self.rotate()
        self.save_key(NEW, "n2")
        self.expect_needed("n0, n1 (")
        self.patch(self.node("n2").parts.file_watch._key_need, "update", unchanged)
        self.rotate(THIRD)
        self.save_key(THIRD, "n0", "n1")
        self.expect_keys(THIRD, NEW)

    def test_server_with_its_state_in_memory_counts(self):
        self.world["n2"].faults.has_volatile_state = True
        self.rotate()
        self.save_key()
        self.expect_needed("n2 (no lasting state)")

    def test_server_that_could_not_store_the_revision_counts_until_it_has(self):
        self.apply(self.file | {"config_version": 1})
        self.world["n2"].disk.writable = False
        self.rotate()
        self.save_key()
        self.expect_needed("n2 (")
        self.world["n2"].disk.writable = True
        self.expect_revoked()

    def test_server_that_cannot_activate_the_revision_counts(self):
        self.rotate()
        self.world.run(REVOCATION)
        self.world["n2"].faults.cannot_switch = True
        self.apply(self.committed() | {"config_version": 1})
        self.save_key()
        self.expect_needed("n2 (behind the cluster)")
        self.flushLoggedErrors()

    def test_key_that_the_cluster_lists_stays(self):
        self.rotate([NEW, OLD])
        self.save_key()
        self.expect_keys(NEW, OLD)
        assert_that(self.alarms("n0")[ALARM], contains_string("list of keys"))

    def test_other_listed_keys_stay(self):
        self.rotate([NEW, THIRD])
        self.save_key([NEW, THIRD])
        self.expect_keys(NEW, THIRD)


class DocumentedRotationTests(RotationCase):
    def test_drop_succeeds_whenever_it_meets_the_revocation(self):
        for step in range(12):
            key = f"the key with the number {step}"
            self.rotate(key)
            self.save_key(key)
            self.world.run(1 + 0.25 * step)
            assert_that(self.drop_key()["outcome"], is_in(("decided", "in force")))
            assert_that(self.node().parts.consensus.revision.keys, equal_to([key]))
            self.world.run(1)
            assert_that(self.reload("n1"), equal_to(""))


@first_tier
class SecondRotationTests(RotationCase):
    def expect_only_behind(self):
        assert_that(self.reload("n1"), contains_string("is behind the cluster"))
        assert_that(self.prepare_save("n2")["edits"], equal_to([]))
        assert_that(self.committed()["key"], equal_to(THIRD))

    def test_saved_key_is_no_conflict(self):
        self.rotate()
        self.save_key()
        self.drop_key()
        self.world.run(REVOCATION)
        self.rotate(THIRD)
        self.expect_only_behind()

    def test_nor_is_one_that_was_saved_just_before(self):
        self.rotate()
        self.drop_key()
        self.rotate(THIRD)
        self.save_key()
        self.expect_only_behind()

    def test_different_new_key_is_a_conflict(self):
        self.rotate()
        self.save_key(THIRD, "n1")
        assert_that(self.refused(self.reload, "n1"), contains_string("different new keys"))
