"""Seeded properties of the parsers for keepalived.conf and vippy.conf."""

import json

from hamcrest import assert_that, equal_to, less_than_or_equal_to
from hypothesis import given
from hypothesis import strategies as st

from flip.migration.importer.source import ImportRefused, Location, importable_format
from flip.migration.importer.syntax import parse
from flip.migration.importer.syntax_scripts import split_script
from flip.migration.importer.vippy_syntax import parse_literal
from tests.support.samples import examples
from tests.unit.migration.importer.files import FileTestCase, shape

WORDS = st.text("abé01./:-", min_size=1, max_size=5)
STATEMENTS = st.lists(WORDS, min_size=1, max_size=3).map(" ".join)
TREES = st.recursive(
    st.lists(STATEMENTS, max_size=3),
    lambda trees: st.lists(STATEMENTS | st.tuples(STATEMENTS, trees), max_size=3),
    max_leaves=6,
)
LINE_ENDS = ("\n", "\r\n", "\n\n\t", ' # } " $A {{ b }}\n', "!{\n")
FRAGMENTS = (
    *"{}\"'\\#!$@^=(),[]:*\n\r\0 \xa0",
    *("$A=", "${A}", "$A", "~SEQ(A,", "~LST(", "include ", "script ", "a", "3", "/*", "vips"),
)
SOUP = st.lists(st.sampled_from(FRAGMENTS), max_size=30).map("".join).map(str.encode)
JSON = st.recursive(
    st.none() | st.booleans() | st.integers(-999, 999) | st.text("a'\"\\\n/*#é😀", max_size=5),
    lambda values: st.lists(values, max_size=3) | st.dictionaries(WORDS, values, max_size=3),
    max_leaves=8,
)


def lines_of(tree):
    """Yield the statements and braces of a tree."""
    for item in tree:
        if isinstance(item, str):
            yield item
        else:
            yield from (item[0], "{", *lines_of(item[1]), "}")


def flattened(directives):
    for directive in directives:
        yield directive
        yield from flattened(directive.block or ())


def unlocated(found):
    if isinstance(found.value, dict):
        return {key: unlocated(value) for key, value in found.value.items()}
    return list(map(unlocated, found.value)) if isinstance(found.value, list) else found.value


class PropertyTests(FileTestCase):
    def read(self, lines, host=None):
        return shape(parse(self.write("\n".join(lines)), host).directives)

    @examples(100)
    @given(TREES, st.randoms(use_true_random=False), st.sampled_from(("utf-8-sig", "utf-16")))
    def test_any_layout_gives_the_same_tree_and_correct_line_numbers(self, tree, random, code):
        text, numbers, previous = "", [], "{"
        for line in lines_of(tree):
            at_brace = {line, previous} & {"{", "}"}
            text += random.choice(LINE_ENDS + ((" ",) if at_brace else ()))
            text, previous = text + line, line
            if line not in ("{", "}"):
                numbers.append(text.count("\n") + 1)
        directives = parse(self.write(text.encode(code))).directives
        assert_that(shape(directives), equal_to(tree))
        assert_that([one.location.line for one in flattened(directives)], equal_to(numbers))

    @examples(100)
    @given(TREES, st.data())
    def test_any_lines_can_move_into_an_include_or_a_variable(self, tree, data):
        lines = list(lines_of(tree))
        start, end = sorted(data.draw(st.integers(0, len(lines))) for _ in range(2))
        before, moved, after = lines[:start], lines[start:end], lines[end:]
        self.write("\n".join(moved), "part")
        definition = "$PART=" + " \\\n".join(moved)
        assert_that(self.read([*before, "include part", *after]), equal_to(tree))
        assert_that(self.read([definition, *before, "$PART", *after]), equal_to(tree))

    @examples(100)
    @given(TREES, TREES)
    def test_each_host_reads_its_own_lines(self, first, second):
        lines = [f"@a {line}" for line in lines_of(first)]
        lines += [f"@^a {line}" for line in lines_of(second)]
        assert_that((self.read(lines, "a"), self.read(lines, "b")), equal_to((first, second)))

    @examples(100)
    @given(TREES, st.data())
    def test_a_lost_brace_is_noticed(self, tree, data):
        lines = list(lines_of([("a", tree)]))
        del lines[data.draw(st.sampled_from([n for n, one in enumerate(lines) if one in "{}"]))]
        self.assertRaises(ImportRefused, self.read, lines)

    @given(st.lists(st.text("a é'\"\\$|", max_size=5), max_size=4))
    def test_any_arguments_can_be_written(self, arguments):
        def quoted(text):
            return '"' + text.replace("\\", "\\\\").replace('"', '\\"') + '"'

        command = " ".join(map(quoted, ["a", *arguments]))
        script = split_script(f"script {quoted(command)}", Location("file"))
        assert_that((script.argv, script.needs_shell), equal_to((("a", *arguments), False)))

    @examples(100)
    @given(JSON, st.booleans(), st.sampled_from((None, 1)))
    def test_json_is_a_vippy_literal(self, value, escaped, indent):
        path = self.write(json.dumps(value, ensure_ascii=escaped, indent=indent))
        assert_that(unlocated(parse_literal(path)), equal_to(value))

    @examples(300)
    @given(SOUP | st.binary(max_size=30))
    def test_anything_is_read_or_refused_at_one_of_its_lines(self, content):
        path = self.write(content)
        last = content.count(b"\n") + content.count(b"\r") + 1
        for read in (importable_format, parse, parse_literal):
            try:
                read(path)
            except ImportRefused as error:
                for obstacle in error.obstacles:
                    assert_that(obstacle.location.line, less_than_or_equal_to(last))
