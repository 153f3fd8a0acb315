"""Conversion of keepalived's notify scripts."""

from hamcrest import assert_that, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.migration.importer.notify import Scripts, settings

PRIORITIES = {"a": 150, "b": 100}


def everywhere(**commands):
    return dict.fromkeys(PRIORITIES, commands)


class SettingsTests(SynchronousTestCase):
    def expect(self, found, *entries):
        assert_that(found, equal_to({"keepalived_notify": list(entries)}))

    def test_no_scripts_give_no_setting(self):
        assert_that(settings([Scripts("VI_1", everywhere(), PRIORITIES)]), equal_to({}))

    def test_only_the_notify_script_of_an_instance_gets_a_priority(self):
        parts = [
            Scripts("VI_1", everywhere(notify=("/n", "a b")), PRIORITIES),
            Scripts("VI_2", everywhere(notify_stop=("/s",)), PRIORITIES),
            Scripts("G", everywhere(notify=("/n",)), group=True),
        ]
        self.expect(
            settings(parts),
            {"name": "VI_1", "priority": PRIORITIES, "notify": ["/n", "a b"]},
            {"name": "VI_2", "notify_stop": ["/s"]},
            {"name": "G", "type": "group", "notify": ["/n"]},
        )

    def test_different_commands_give_one_entry_per_server(self):
        commands = {"a": {"notify": ("/n", "b")}, "b": {"notify": ("/n", "a")}, "c": {}}
        self.expect(
            settings([Scripts("VI_1", commands, PRIORITIES)]),
            {"name": "VI_1", "servers": ["a"], "priority": {"a": 150}, "notify": ["/n", "b"]},
            {"name": "VI_1", "servers": ["b"], "priority": {"b": 100}, "notify": ["/n", "a"]},
        )

    def test_entry_excludes_servers_without_the_instance(self):
        found = settings([Scripts("VI_1", {"a": {"notify_master": ("/m",)}})], servers="ab")
        self.expect(found, {"name": "VI_1", "servers": ["a"], "notify_master": ["/m"]})
