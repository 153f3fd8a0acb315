"""A file gets a new value, and keeps its comments and layout."""

import json
import re
from itertools import count

from hamcrest import assert_that, equal_to, less_than_or_equal_to
from hypothesis import given
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from flip.config.changes.canonical import identical
from flip.config.parsing import rewriting
from flip.config.parsing.document import parse
from flip.config.parsing.formatting import WIDTH
from flip.config.parsing.rewriting import rewrite
from tests.support.samples import examples

FILE = """\
// The cluster.
{
\t"timeout" : 1e3,  # slow LAN
\t"data": [  // in order
\t\t// the shop
\t\t"a",
\t\t"b" // the blog
\t],
\t"server": { "ip": "x", "systems": ["ip"] }
}
"""
SCALARS = st.sampled_from([1, True, None, "a", "b", "//", "#", '",]', "é\n\u2028"])
NAMES = st.sampled_from(["id", "a", "/*"])
VALUES = st.recursive(
    SCALARS, lambda inner: st.lists(inner, max_size=3) | st.dictionaries(NAMES, inner), max_leaves=8
)
OBJECTS = st.dictionaries(NAMES, VALUES)
GAPS = ["", "", " ", "\n  ", " // c%d, }\n", "# c%d\n", "/* c%d */", '/* c%d,\n "// */']


def tokens(value, rng):
    if not isinstance(value, dict | list):
        yield json.dumps(value, ensure_ascii=False)
        return
    yield "{" if isinstance(value, dict) else "["
    for number, item in enumerate(value, 1):
        if isinstance(value, dict):
            yield from (json.dumps(item), ":")
        yield from tokens(value[item] if isinstance(value, dict) else item, rng)
        if number < len(value) or rng.random() < 0.3:
            yield ","
    yield "}" if isinstance(value, dict) else "]"


def scattered(value, rng):
    """Return the text of a value, with numbered comments between any of its tokens."""
    text = "".join(rng.choice(GAPS) + token for token in (*tokens(value, rng), ""))
    numbers = count()
    return re.sub("%d", lambda _: str(next(numbers)), text)


def varied(value, other, rng):
    """Return a value with items removed, reordered, or replaced by `other`, at any depth."""
    if isinstance(value, dict):
        kept = {name: varied(value[name], other, rng) for name in value if rng.random() < 0.8}
        return kept | rng.choice([{}, {"new": other}])
    if isinstance(value, list):
        kept = [varied(item, other, rng) for item in (*value, "new") if rng.random() < 0.7]
        return rng.sample(kept, len(kept))
    return rng.choice([value, value, other])


class RewritingTests(SynchronousTestCase):
    def rewritten(self, text=FILE, **changes):
        result = rewrite(text.encode(), parse(text.encode())[0] | changes)
        return result.content.decode(), result.lost_comments

    def test_only_the_changed_value_is_replaced(self):
        assert_that(self.rewritten(timeout=5), equal_to((FILE.replace("1e3", "5"), [])))

    def test_new_item_is_laid_out_like_its_neighbours(self):
        expected = FILE.replace('"b" // the blog', '"b", // the blog\n\t\t"c"')
        assert_that(self.rewritten(data=["a", "b", "c"]), equal_to((expected, [])))
        expected = FILE.replace('["ip"] }', '["db", "ip"], "port": 1 }')
        server = {"port": 1, "systems": ["db", "ip"], "ip": "x"}
        assert_that(self.rewritten(server=server), equal_to((expected, [])))

    def test_comments_follow_a_data_point_that_moves_or_changes_its_notation(self):
        text, lost = self.rewritten(data=[{"id": "b"}, "a"])
        lines = [line.strip() for line in text.split("\n")[4:7]]
        assert_that(
            (lines, lost), equal_to((['{"id": "b"}, // the blog', "// the shop", '"a"'], []))
        )

    def test_comments_of_a_removed_item_are_reported(self):
        expected = FILE.replace('\t\t// the shop\n\t\t"a",\n', "")
        assert_that(self.rewritten(data=["b"]), equal_to((expected, [5])))

    def test_line_that_grows_too_long_is_broken(self):
        text, _ = self.rewritten('{\n  "data": [1]\n}', data=list(range(100)))
        assert_that(max(map(len, text.split("\n"))), less_than_or_equal_to(WIDTH))

    def test_encoding_and_line_breaks_stay(self):
        text = FILE.replace("\n", "\r\n")
        for encoding in ("utf-8", "utf-8-sig", "utf-16", "utf-16-be"):
            result = rewrite(text.encode(encoding), parse(FILE.encode())[0] | {"timeout": 5})
            assert_that(result.content, equal_to(text.replace("1e3", "5").encode(encoding)))

    @examples(500)
    @given(OBJECTS, VALUES, st.randoms(use_true_random=True))
    def test_result_has_the_value_and_exactly_the_unreported_comments(self, old, other, rng):
        text = scattered(old, rng)
        new = varied(old, other, rng)
        content, lost = rewrite(text.encode(), new)
        value, faults = parse(content)
        assert_that((identical(value, new), faults), equal_to((True, ())), content.decode())
        kept = set(re.findall(r"c\d+", content.decode()))
        lines = enumerate(text.split("\n"), 1)
        missing = [number for number, line in lines if set(re.findall(r"c\d+", line)) - kept]
        assert_that(lost, equal_to(missing))
        assert_that(rewrite(content, new), equal_to((content, [])))


class SizeTests(SynchronousTestCase):
    def test_result_that_no_node_could_read_is_refused(self) -> None:
        self.patch(rewriting, "MAX_SIZE", 20)
        error = self.assertRaises(ValueError, rewrite, b'{"a": 1}', {"a": "x" * 20})
        self.assertIn("it would be larger than the limit", str(error))
