"""Tests for `flip.consensus.revision`."""

from __future__ import annotations

from hamcrest import assert_that, contains_exactly, equal_to, has_entries, has_key, not_
from twisted.trial.unittest import SynchronousTestCase

from flip.consensus.revision import Revision

SERVERS = {id: {"address": f"10.0.0.{n}", "systems": ["web"]} for n, id in enumerate("abcd", 1)}
FILE = {
    "servers": SERVERS,
    "cluster": {"system": {"web": {"data": ["x"], "voters": ["a", "d"]}}},
    "quorum": 4,
}


class SettingsTests(SynchronousTestCase):
    """What a node goes by."""

    def settings(self, members, me, **more):
        """What `me` goes by while these are the members."""
        return Revision(1, FILE, dict.fromkeys(members, "disk"), **more).settings(me, {"id": me})

    def test_all_there(self):
        """The file as it was written, and the node's own settings."""
        assert_that(self.settings("abcd", "a"), equal_to({**FILE, "id": "a"}))

    def test_on_its_way(self):
        """Who has not come in counts neither as a server nor as a voter, nor in the quorum."""
        settings = self.settings("abc", "a")
        assert_that(settings["servers"], contains_exactly("a", "b", "c"))
        assert_that(settings["cluster"]["system"]["web"], has_entries(voters=["a"], data=["x"]))
        assert_that(settings, not_(has_key("quorum")))

    def test_own(self):
        """A server that comes in counts itself."""
        assert_that(self.settings("abc", "d"), equal_to({**FILE, "id": "d"}))

    def test_leaving(self):
        """Who has to go is a server until it has gone, and the quorum that of all of them."""
        gone = {"address": "10.0.0.9", "systems": []}
        settings = self.settings("abcde", "a", leaving={"e": gone})
        assert_that(settings["servers"], equal_to({**SERVERS, "e": gone}))
        assert_that(settings, not_(has_key("quorum")))
