"""Programs that are written as argument lists, and `keepalived_notify`."""

import copy

from hamcrest import assert_that, contains_exactly, contains_string, equal_to, has_item, not_

from flip.config import load
from flip.config.changes.merge import merge
from flip.errors import ConfigError
from tests.unit.config.case import ENVIRON, ConfigurationCase

PLACE = "cluster.system.ip"
SETTINGS = ("alive", "down", "verify", "on_acquire", "on_release", "notify")
SECRET = "Zq81"


class ArgumentListTests(ConfigurationCase):
    def test_every_program_setting_accepts_an_argument_list(self):
        """Lists do not affect placement."""
        before, words = self.load(), ["run me", "", "a  b", "$HOME"]
        self.description["notify"] = words
        self.systems["ip"] |= dict.fromkeys(SETTINGS, words) | {"check": {"run": words}}
        config = self.load()
        system = config.systems["ip"]
        found = {config.notify, system.check.program, *(getattr(system, one) for one in SETTINGS)}
        assert_that(found, equal_to({tuple(words)}))
        assert_that(config.digest, equal_to(before.digest))

    def test_list_of_one_word_gets_no_implicit_arguments(self):
        self.systems["ip"]["check"] = {"run": ["true"]}
        assert_that(self.load().systems["ip"].check.program, equal_to(("true",)))

    def test_invalid_argument_lists_are_rejected(self):
        for value, problem in (
            ([], ": expected a program and its arguments, as a non-empty list"),
            (["", "x"], '[0]: expected a program name or path, not ""'),
            (["sleep", 1], "[1]: expected a string without NUL, not this number"),
            (["a", "\0"], "[1]: expected a string without NUL"),
            ([["a"]], "[0]: expected a string without NUL, not a list"),
            ({}, ": expected a program name, path or argument list"),
        ):
            self.systems["ip"]["down"] = value
            assert_that(self.problems(), contains_exactly(contains_string(f"down{problem}")))

    def test_unexpanded_variable_warns_except_in_a_shell_command(self):
        self.systems["ip"]["alive"] = ["start", "$FLIP_DATUM"]
        self.systems["ip"]["down"] = ["sh", "-c", 'stop "$FLIP_DATUM" /$HOME/x']
        warnings = [one for one in self.warnings() if "not expanded" in one]
        assert_that(warnings, contains_exactly(contains_string(f"{PLACE}.alive[1]: ")))

    def test_syntax_error_excerpt_masks_the_arguments(self):
        for line in (
            f'"verify": ["redis-cli", "-a", "]{SECRET}"] "rise": 1',
            f'"notify": ["redis-cli" "-a", "{SECRET}"]',
            f'"down": ["redis-cli", "-a, "{SECRET}"]',
        ):
            self.path.write_text('{"cluster": {"system": {"ip": {\n' + line)
            error = str(self.assertRaises(ConfigError, load, self.path, environ=ENVIRON))
            assert_that(error, contains_string("redis-cli"))
            assert_that(error, not_(contains_string(SECRET)))

    def test_merge_conflict_masks_the_arguments(self):
        edited, committed = copy.deepcopy(self.description), copy.deepcopy(self.description)
        for file, name in ((edited, "a"), (committed, "b")):
            words = [name, SECRET]
            file["cluster"]["system"]["ip"] |= {"down": words, "check": [{"run": words}]}
        conflicts = [*map(str, merge(self.description, edited, committed).conflicts)]
        assert_that(conflicts, has_item(contains_string('["a", "..."] in the file')))
        assert_that(str(conflicts), not_(contains_string(SECRET)))


class KeepalivedNotifyTests(ConfigurationCase):
    def test_invalid_entries_are_rejected(self):
        good = {"name": "VI_1", "notify": "n"}
        for entry, problem in (
            ({"name": "VI_1"}, ": expected at least one of notify_master"),
            ({"notify": "n"}, ".name: missing"),
            (good | {"notify": []}, ".notify: expected a program"),
            (good | {"type": "GROUP"}, ".type: expected one of instance, group"),
            (good | {"priority": 100}, ".priority: expected an object"),
            (good | {"priority": {"flip": 256}}, ".priority.flip: expected an integer"),
            (good | {"priority": {"flp1": 1}}, '.priority: unknown server "flp1"; did you mean'),
            (good | {"servers": ["flp1"]}, '.servers: unknown server "flp1"'),
        ):
            self.systems["ip"]["keepalived_notify"] = [good, entry]
            expected = contains_string(f"{PLACE}.keepalived_notify[1]{problem}")
            assert_that(self.problems(), contains_exactly(expected))
