"""Descriptions of changes show old and new values, but no secrets."""

from __future__ import annotations

import copy

from hamcrest import assert_that, contains_string, equal_to, has_item, less_than, not_
from twisted.trial.unittest import SynchronousTestCase

from flip.config.changes.description import MOST_LINES
from flip.config.changes.disclosure import HIDDEN, disclosed
from flip.config.changes.merge import ABSENT, MergeConflict
from flip.config.changes.rules import changes, differences
from flip.config.loading import assemble
from flip.config.settings import schema

SECRET = "7355608"
RUN = {"run": "true"}
IP = "cluster.system.ip."


def file(**system):
    ip = {"alive": "up", "down": "down", "type": "shard", "data": ["x"]} | system
    servers = {id: {"ip": f"10.0.0.{ord(id)}", "port": 1, "systems": ["ip"]} for id in "abc"}
    return copy.deepcopy({"key": "k", "servers": servers, "cluster": {"system": {"ip": ip}}})


def preview(*files):
    return changes(*(assemble("/f", one, id="a", needs_socket=False) for one in files))


def leaves(declared, path=()):
    """Yield the path and a value for each simple setting that needs no particular string."""
    for form in declared.get("anyOf", ()):
        yield from leaves(form, path)
    for name, inner in declared.get("properties", {}).items():
        yield from leaves(inner, (*path, name))
    if isinstance(declared.get("additionalProperties"), dict):
        yield from leaves(declared["additionalProperties"], (*path, "name"))
    if "properties" in declared.get("items", {}):
        yield from leaves(declared["items"], (*path, 0))
    if "minimum" in declared:
        yield path, declared["minimum"]
    if declared.get("type") == "boolean":
        yield path, True
    for word in declared.get("enum", ()):
        yield path, word


class DescriptionTests(SynchronousTestCase):
    """The preview compares `Config` objects, and the history compares files."""

    def assert_described(self, setting, old, new, *lines):
        for compare in (preview, differences):
            found = compare(
                file() if old is None else file(**{setting: old}), file(**{setting: new})
            )
            assert_that(found, equal_to([f"{IP}{setting}{line}" for line in lines]))

    def test_own_config_is_described_although_it_has_no_effect_on_this_host(self):
        before, after = (
            file(config={"port": 1}, data=[{"id": "x", "members": ["x"], "config": own}])
            for own in ({}, {"port": 1})
        )
        assert_that(preview(before, after), has_item(contains_string("port")))

    def test_values_have_the_names_and_units_of_the_file(self):
        for case in (
            ("check", RUN | {"fall": 3}, RUN | {"fall": 333}, ".fall: 3 -> 333"),
            ("check", RUN, RUN | {"timeout": 1001}, ".timeout: 1000 -> 1001"),
            ("check", None, {"http": "http://a/b", "expect": 204}, ".expect: (not set) -> 204",
             '.http: (not set) -> "http://a/..."'),
            ("failback", "manual", {"after": 30}, ': "manual" -> {"after": 30}'),
            ("failback", None, "manual", ': "auto" -> "manual"'),
            ("verify", "old", ["new", "x"], ': "old" -> ["new", "..."]'),
            ("order", ["a"], ["b", "a"], ': ["a"] -> ["b", "a"]'),
            ("config", {"interface": "e0"}, {"interface": "e1"}, '.interface: "e0" -> "e1"'),
            ("config", None, {"kernel_lease": 3000}, ".kernel_lease: (not set) -> 3000"),
            ("data", None, [{"id": "x", "prefer": "b"}], '.x.prefer: (not set) -> "b"'),
            ("data", None, [["x", "y"]], '.x.members: ["x"] -> ["x", "y"]'),
            ("data", [["x"]], [["x", "y"]], '.x.members: ["x"] -> ["x", "y"]'),
            ("data", [["x"]], [{"id": "x", "prefer": "b"}], '.x.prefer: (not set) -> "b"'),
        ):  # fmt: skip
            self.assert_described(*case)

    def test_every_number_flag_and_fixed_word_is_shown(self):
        hidden = [path for path, value in leaves(schema()) if disclosed(path, value) == HIDDEN]
        assert_that(hidden, equal_to([]))

    def test_node_local_settings_are_shown(self):
        old = file() | {"http": {}, "witness": {"ping": ["10.0.0.1"]}}
        new = file() | {"http": {"listen": "[::1]:1"}, "witness": {"ping": ["10.0.0.2"]}}
        assert_that(preview(old, new), equal_to(differences(old, new)))
        assert_that(preview(old, new), has_item('witness.ping: ["10.0.0.1"] -> ["10.0.0.2"]'))

    def test_checks_are_matched_by_name(self):
        one, two = ({"name": name} | RUN for name in "12")
        removed = '[0]: {"name": "1", "run": "true"} removed'
        self.assert_described("check", [one, two], [two | {"rise": 5}], "[0].rise: 2 -> 5", removed)
        self.assert_described("check", [one, two], [two, one], ": reordered")

    def test_long_list_shows_only_the_difference(self):
        routes = [f"10.{number}.0.0/16 via 10.0.0.1" for number in range(30)]
        line = f'.routes: ["{routes[-1]}"] added'
        self.assert_described("config", {"routes": routes[:-1]}, {"routes": routes}, line)

    def test_preview_shows_computed_defaults(self):
        old = file(exclusive=True)
        assert_that(
            preview(old, old | {"ping_timeout": 2000}), has_item(f"{IP}lease: 5000 -> 6000")
        )

    def test_files_differ_even_if_only_in_notation(self):
        """A reload relies on that to find edits."""
        assert_that(differences(file(), file(delay=50)), equal_to([f"{IP}delay: (not set) -> 50"]))
        assert_that(
            differences(file(), file(config={})), equal_to([f"{IP}config: (not set) -> {{}}"])
        )

    def secret_files(self, secret):
        config = {"pin": int(secret), "name": secret, "tokens": {secret: 1}, "rules": [secret]}
        config |= {"prefix": int(secret), "announce": [secret], "a": [{secret: 1}]}
        for name, value in config.items():
            yield file(config={name: value})
        yield file() | {"key": secret, "notify": ["mail", secret]}
        yield file(alive=["p" * 300, secret])
        yield file(down=f"down {secret}", on_acquire=[f"PIN={secret} run"], verify=["v", secret])
        yield file(check={"tcp": "a:1", "send": secret, "expect": secret})
        yield file(check=[{"name": "n", "http": f"http://a/{secret}?{secret}"}])
        yield file(data=[{"id": "x", "config": config}])
        yield file(type="failover", keepalived_notify=[{"name": "n", "notify": ["n", secret]}])
        overridden = file()
        overridden["servers"]["b"] |= {"config": config, "system_config": {"ip": config}}
        yield overridden

    def test_secrets_are_hidden_when_added_changed_removed_or_in_conflict(self):
        for one, other in zip(self.secret_files(SECRET), self.secret_files("999"), strict=True):
            for pair in ((file(), one), (other, one), (one, file())):
                for lines in (preview(*pair), differences(*pair)):
                    assert_that(lines, not_(equal_to([])))
                    assert_that(str(lines), not_(contains_string(SECRET)))
            conflict = MergeConflict(("cluster",), one["cluster"], ABSENT)
            assert_that(str(conflict), not_(contains_string(SECRET)))

    def test_setting_of_a_later_version_is_hidden(self):
        found = differences(file(), file(pin=1234))
        assert_that(found, equal_to([f"{IP}pin: (not set) -> (hidden)"]))

    def test_output_is_bounded_and_printable(self):
        names = [f"{number}{'x' * 4000}" for number in range(300)]
        lines = differences(file(), file(alive="\x9b" * 9000, config=dict.fromkeys(names, 1)))
        assert_that(lines[MOST_LINES:], equal_to(["further changes are not listed"]))
        lines += differences(file(), file(data=[[name, "y"] for name in names], delay=1))
        assert_that(lines[-1], equal_to(f"{IP}delay: 50 -> 1"))
        assert_that(max(map(len, lines)), less_than(1200))
        assert_that("".join(lines).isprintable())
