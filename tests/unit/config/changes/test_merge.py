"""Tests for `flip.config.changes.merge`."""

import copy

from hamcrest import assert_that, contains_string, empty, equal_to, not_, same_instance
from hypothesis import given
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from flip.config.changes.canonical import equivalent
from flip.config.changes.merge import merge
from flip.config.changes.rules import differences
from tests.support.samples import examples


def file(data="ab", servers="xy", config=None, **top):
    system = {"type": "shard", "data": [*data], "config": config or {}}
    return {
        "key": "secret",
        "servers": {id: {"ip": f"10.0.0.{ord(id)}", "port": 1, "systems": ["s"]} for id in servers},
        "cluster": {"system": {"s": system}},
        **top,
    }


def data_of(merged):
    return merged.file["cluster"]["system"]["s"]["data"]


FILES = st.builds(
    file,
    st.lists(st.sampled_from("abcde"), unique=True),
    st.lists(st.sampled_from("xyz"), unique=True, min_size=1),
    st.dictionaries(st.sampled_from(["data", "mtu"]), st.sampled_from([1, True, [1], [2]])),
    ping_timeout=st.sampled_from([1, 2, 3]),
)


class MergeTests(SynchronousTestCase):
    def test_independent_changes_are_combined(self):
        merged = merge(file(), file("bc", ping_timeout=1), file("abd", "xyz"))
        assert_that(merged.conflicts, empty())
        assert_that(equivalent(merged.file, file("bcd", "xyz", ping_timeout=1)), equal_to(True))

    def test_data_order_of_the_file_is_applied(self):
        """A new data point follows its predecessor in the file, and a new order is an edit."""
        assert_that(data_of(merge(file(), file("eacb"), file("abd"))), equal_to([*"eacbd"]))
        assert_that(data_of(merge(file(), file("ba"), file("adb"))), equal_to([*"bda"]))

    def test_data_order_of_the_cluster_is_kept_unless_the_file_reorders(self):
        assert_that(data_of(merge(file("abc"), file("abcd"), file("cba"))), equal_to([*"cdba"]))
        assert_that(data_of(merge(file("abc"), file("ab"), file("cba"))), equal_to([*"ba"]))

    def test_conflict_shows_both_values(self):
        (conflict,) = merge(file(), file(ping_timeout=10), file(ping_timeout=20)).conflicts
        assert_that(str(conflict), equal_to("ping_timeout: 10 in the file, 20 in the cluster"))

    def test_removal_conflicts_with_a_concurrent_change(self):
        changed = file()
        changed["servers"]["y"]["weight"] = 2
        for ours, theirs in ((file(servers="x"), changed), (changed, file(servers="x"))):
            (conflict,) = merge(file(), ours, theirs).conflicts
            assert_that(conflict.path, equal_to(("servers", "y")))

    def test_conflicts_hide_keys_and_url_secrets(self):
        ours = file(config={"url": "http://h/one-token"}, key="one-token")
        theirs = file(config={"url": "http://h/other-token"}, key="other-token")
        conflicts = merge(file(), ours, theirs).conflicts
        assert_that(len(conflicts), equal_to(2))
        assert_that(" ".join(map(str, conflicts)), not_(contains_string("token")))

    def test_different_spelling_is_not_an_edit(self):
        respelled = file([{"id": "a"}, ["b"]], key=["secret"])
        respelled["servers"]["x"]["system"] = respelled["servers"]["x"].pop("systems")
        committed = file("a", "y", key="new")
        assert_that(merge(file(), respelled, committed), equal_to((committed, ())))

    def test_lists_in_hook_config_are_opaque(self):
        """This holds even for a list with the name of a setting."""
        base, ours, theirs = (file(config={"data": [{"disk": n}]}) for n in range(3))
        assert_that(len(merge(base, ours, theirs).conflicts), equal_to(1))
        assert_that(
            differences(base, ours),
            equal_to(["cluster.system.s.config.data: changed (value hidden)"]),
        )

    @examples(200)
    @given(FILES, FILES, FILES)
    def test_merge_is_idempotent_and_keeps_one_sided_changes(self, base, ours, theirs):
        """The inputs are not modified."""
        inputs = copy.deepcopy((base, ours, theirs))
        assert_that(merge(base, base, theirs).file, same_instance(theirs))
        assert_that(equivalent(merge(base, ours, base).file, ours), equal_to(True))
        once = merge(base, ours, theirs).file
        assert_that(merge(base, ours, once), equal_to((once, ())))
        assert_that((base, ours, theirs), equal_to(inputs))
