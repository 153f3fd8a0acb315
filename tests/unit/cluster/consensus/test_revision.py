"""Tests for `flip.cluster.consensus.revision`."""

from __future__ import annotations

from hamcrest import assert_that, contains_exactly, equal_to, has_entries, has_key, not_
from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.consensus.revision import Revision

SERVERS = {id: {"address": f"10.0.0.{n}", "systems": ["web"]} for n, id in enumerate("abcd", 1)}
FILE = {
    "servers": SERVERS,
    "cluster": {"system": {"web": {"data": ["x"], "voters": ["a", "d"]}}},
    "quorum": 4,
}


class SettingsTests(SynchronousTestCase):
    """The settings that a node derives from a revision."""

    def settings(self, members, me, **more):
        """Return the settings of `me` when these nodes are the members."""
        return Revision(1, FILE, dict.fromkeys(members, "disk"), **more).settings(me, {"id": me})

    def test_complete_membership_uses_the_file_plus_local_settings(self):
        assert_that(self.settings("abcd", "a"), equal_to({**FILE, "id": "a"}))

    def test_unjoined_server_is_excluded_from_servers_voters_and_quorum(self):
        settings = self.settings("abc", "a")
        assert_that(settings["servers"], contains_exactly("a", "b", "c"))
        assert_that(settings["cluster"]["system"]["web"], has_entries(voters=["a"], data=["x"]))
        assert_that(settings, not_(has_key("quorum")))

    def test_joining_server_counts_itself(self):
        assert_that(self.settings("abc", "d"), equal_to({**FILE, "id": "d"}))

    def test_leaving_server_counts_until_it_has_left(self):
        gone = {"address": "10.0.0.9", "systems": []}
        settings = self.settings("abcde", "a", leaving={"e": gone})
        assert_that(settings["servers"], equal_to({**SERVERS, "e": gone}))
        assert_that(settings, not_(has_key("quorum")))
