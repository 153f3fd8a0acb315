"""Tests for `flip.config.changes.server_references`."""

import json

from hamcrest import assert_that, contains_string, empty, equal_to, is_not
from twisted.trial.unittest import SynchronousTestCase

from flip.config.changes.server_references import restricted
from flip.config.declarations import ID
from flip.config.loading import assemble
from flip.config.settings import schema

IDS = ("alpha", "beta", "gamma")
SYSTEM = {
    "type": "shard",
    "alive": "true",
    "down": "true",
    "exclusive": True,
    "voters": [*IDS],
    "order": ["gamma"],
    "data": ["x", ["y", "z"], {"id": "w", "prefer": "gamma"}],
    "keepalived_notify": [
        {"name": "all", "priority": {"alpha": 1, "gamma": 2}, "servers": [*IDS], "notify": "true"},
        {"name": "one", "servers": ["gamma"], "notify": "true"},
    ],
}
FILE = {
    "key": "a passphrase of some length",
    "servers": {
        id: {"ip": f"10.0.0.{at}", "port": 2200, "systems": ["s"]} for at, id in enumerate(IDS, 1)
    },
    "cluster": {"system": {"s": SYSTEM}},
}


def declarations(form, name=""):
    """Yield the name and the schema of every setting."""
    if isinstance(form, dict):
        for key, one in form.get("properties", {}).items():
            yield key, one
            yield from declarations(one, key)
        for one in (form.get("items"), form.get("additionalProperties"), *form.get("anyOf", ())):
            yield from declarations(one, name)


def names_servers(form):
    return any(one is ID for one in (form, form.get("items"), form.get("propertyNames")))


class RestrictedTests(SynchronousTestCase):
    def system(self, *servers):
        return restricted(FILE, servers)["cluster"]["system"]["s"]

    def test_removed_server_disappears_from_every_setting(self):
        """The example must use each setting that names servers."""
        for name, form in declarations(schema()):
            if names_servers(form) and name != "id":
                assert_that(json.dumps(SYSTEM), contains_string(f'"{name}"'))
        file = restricted(FILE, IDS[:2]) | {"servers": {id: FILE["servers"][id] for id in IDS[:2]}}
        assert_that(json.dumps(file), is_not(contains_string("gamma")))
        assemble("/flip.json", file, id="alpha", environ={})

    def test_settings_that_name_servers_use_the_id_schema(self):
        """`restricted` finds them by that schema."""
        forgotten = [
            name
            for name, form in declarations(schema())
            if "server ID" in form.get("description", "") and not names_servers(form)
        ]
        assert_that(forgotten, empty())

    def test_file_is_unchanged_if_no_server_is_removed(self):
        assert_that(restricted(FILE, IDS), equal_to(FILE))

    def test_notify_entry_of_only_removed_servers_is_dropped(self):
        """Programs for a removed server do not become programs for all servers."""
        entries = self.system("alpha")["keepalived_notify"]
        assert_that([one["name"] for one in entries], equal_to(["all"]))

    def test_voters_are_kept_if_none_would_remain(self):
        """The default must not replace them."""
        assert_that(self.system()["voters"], equal_to([*IDS]))
