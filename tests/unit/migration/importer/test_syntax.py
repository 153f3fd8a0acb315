"""Tests for `syntax` and the modules below it: how keepalived.conf is read."""

import codecs
import gzip
import os

from hamcrest import (
    assert_that,
    contains_exactly,
    contains_string,
    equal_to,
    has_length,
    is_not,
    starts_with,
)

from flip.migration.importer import source_includes, syntax, syntax_lines
from flip.migration.importer.source import MAX_NESTING, MAX_SIZE
from flip.migration.importer.syntax import host_ids, parse
from tests.unit.migration.importer.files import FileTestCase, shape


class SyntaxTestCase(FileTestCase):
    def assert_read(self, content, expected, host=None):
        assert_that(shape(parse(self.write(content), host).directives), equal_to(expected))

    def assert_refused(self, content, start):
        found = self.refusal(parse, self.write(content))
        assert_that(found, contains_exactly(starts_with(start)))

    def assert_limited(self, content, limit):
        found = self.refusal(parse, self.write(content))
        assert_that(found, contains_exactly(contains_string(limit)))

    def assumptions(self, content):
        consumed = parse(self.write(content)).consumed
        return [line.outcome for line in consumed if line.assumed]


class StatementTests(SyntaxTestCase):
    """Words, comments and braces."""

    def test_unquoted_hash_and_bang_begin_comments(self):
        self.assert_read('a 1 # x\n! y\nb 2!z "\nc "#!" \\#', ["a 1", "b 2", "c #! #"])

    def test_quotes_group_words(self):
        (directive,) = parse(self.write('a "b  c"d "" "{"')).directives
        assert_that(directive.words, equal_to(("a", "b  c", "d", "", "{")))

    def test_braces_may_be_anywhere(self):
        for text in ("a {\nb {\nc\n}\n}", "a\n\n{\nb\n{ c\n} }", "a{b{c}}", "a { b { c } } # }"):
            self.assert_read(text, [("a", [("b", ["c"])])])

    def test_empty_block_differs_from_none(self):
        self.assert_read("a {}\nb", [("a", []), "b"])

    def test_unclosed_block_is_reported_where_it_begins(self):
        self.assert_refused("x\na {\nb {\n}\n", "keepalived.conf:2: the block of a is never closed")

    def test_surplus_braces_are_refused(self):
        self.assert_refused("a {\n}\n}", "keepalived.conf:3: this } closes no block")
        self.assert_refused("a {\n}\n{\n}", "keepalived.conf:3: this { follows no keyword")

    def test_unclosed_quote_is_refused(self):
        self.assert_refused('a\nb "c\nd"', 'keepalived.conf:2: a " is not closed')

    def test_backslash_does_not_continue_a_directive(self):
        self.assert_refused("a \\\nb", "keepalived.conf:1: the line or its comment ends with a")
        self.assert_read("# a \\\nb { # c \\\n}", [("b", [])])


class EncodingTests(SyntaxTestCase):
    """Files as editors and copies leave them."""

    def test_unicode_encodings_and_line_endings_are_accepted(self):
        for encoding in ("utf-8", "utf-8-sig", "utf-16", "utf-16-be", "utf-32"):
            for end in ("\n", "\r\n", "\r"):
                text = end.join(("a é", "", "b"))
                directives = parse(self.write(text.encode(encoding))).directives
                found = [(one.location.line, one.words) for one in directives]
                assert_that(found, equal_to([(1, ("a", "é")), (3, ("b",))]))

    def test_comments_may_use_legacy_encodings(self):
        comments = ("主节点".encode("gbk"), "für".encode("latin-1"), "узел".encode("koi8-r"))
        content = codecs.BOM_UTF8 + b"".join(b"a # %s\n" % comment for comment in comments)
        self.assert_read(content, ["a", "a", "a"])

    def test_values_in_legacy_encodings_are_refused(self):
        self.assert_refused(b"a\nb f\xfcr", "keepalived.conf:2: text outside a comment is not")

    def test_no_break_spaces_and_curly_quotes_are_refused(self):
        self.assert_refused("priority\xa0100", "keepalived.conf:1: keepalived reads U+00A0 NO-")
        self.assert_refused("script \u201cx\u201d", "keepalived.conf:1: keepalived reads U+201C")

    def test_binary_files_are_refused(self):
        self.assert_refused(b"a 1\nb 2\n\0\0", "keepalived.conf:3: contains a NUL byte")
        self.assert_refused(
            gzip.compress(b"a 1", mtime=0), "keepalived.conf:1: contains a NUL byte"
        )

    def test_anything_but_a_regular_file_is_refused(self):
        os.mkfifo(self.directory / "fifo")
        for path, reason in (
            (self.directory / "fifo", "is a pipe, socket or device"),
            (os.devnull, "is a pipe, socket or device"),
            (self.directory, "is a directory"),
            (self.directory / "absent", "No such file"),
        ):
            assert_that(self.refusal(parse, str(path)), contains_exactly(contains_string(reason)))


class UnfinishedFileTests(SyntaxTestCase):
    """Text that keepalived would never have been started with."""

    def test_merge_conflict_markers_are_refused(self):
        text = "a {\n<<<<<<< HEAD\nb 1\n=======\nb 2\n>>>>>>> other\n}"
        self.assert_refused(text, "keepalived.conf:2: <<<<<<< marks an unresolved merge")

    def test_unfilled_template_tags_are_refused(self):
        for tag in ("{{ vip }}", "{{.Values.vip}}", "{% if x %}", "<%= @vip %>"):
            for line in (f"b {tag}", f'script "/bin/check {tag}"'):
                self.assert_refused(f"a\n{line}", f"keepalived.conf:2: {tag} is an unfilled")

    def test_unfilled_template_tag_in_a_call_of_awk_is_refused(self):
        for tag in ("{{ file }}", "{{file|quote}}", "<%= @file %>"):
            text = f"script \"awk '{{{{print}}}}' {tag}\""
            self.assert_refused(text, f"keepalived.conf:1: {tag} is an unfilled")

    def test_placeholder_words_are_refused(self):
        for word in ("XXX.XXX.XXX.XXX", "10.0.0.x", "XXXX", "<your VIP>", "%VIP%", "__VIP__"):
            self.assert_refused(f"a {{ {word}/24 }}", f"keepalived.conf:1: {word} is a placeholder")

    def test_placeholder_between_at_signs_is_refused(self):
        """At the start of a line, it must not be taken for the ID of a host."""
        for text in ("interface @LAN1@", "@LAN1@"):
            self.assert_refused(text, "keepalived.conf:1: @LAN1@ is a placeholder")

    def test_placeholder_is_not_a_condition(self):
        self.assert_refused("@VIP@/24 dev a", "keepalived.conf:1: @VIP@ is a placeholder")

    def test_undefined_variable_does_not_open_a_block(self):
        self.assert_refused("notify /bin/a ${B}", "keepalived.conf:1: $B is not defined")

    def test_all_undefined_variables_are_named(self):
        found = self.refusal(parse, self.write('a $A {\n${B}/24\nscript "$C x"\n}'))
        expected = [
            f"keepalived.conf:{n}: ${name} is not defined" for n, name in enumerate("ABC", 1)
        ]
        assert_that(found, contains_exactly(*map(starts_with, expected)))

    def test_variable_that_needs_braces_is_refused(self):
        self.assert_refused("$A=1\n$A/24", "keepalived.conf:2: keepalived does not replace $A")

    def test_placeholder_look_alikes_in_comments_scripts_and_secrets_pass(self):
        for line in (
            "a # {{ managed }} $X XXX",
            "script \"/bin/sh -c 'test $HOME = ${PWD} <in> XXX'\"",
            'script "docker inspect -f {{.State.Running}} web"',
            "authentication { auth_pass pa$word }",
            "auth_pass xxxx",
            "auth_pass a<% b",
            'auth_pass "{{a{%"',
            "script \"/usr/bin/awk '/up/ {{print}}' /run/state\"",
            "script \"/bin/sh -c 'ss | gawk \\'{{if ($2 > 1) exit 1}}\\''\"",
            "notification_email { xxx@example.com }",
        ):
            assert_that(parse(self.write(line)).directives, has_length(1))

    def test_passwords_are_not_shown(self):
        parsed = parse(self.write("$P=hidden\n@b auth_pass hidden\n@b $Q=hidden"), "a")
        assert_that(repr(parsed), is_not(contains_string("hidden")))


class ExpansionTests(SyntaxTestCase):
    """Conditions, variables and loops. tests.real.interop compares more cases with keepalived."""

    def test_conditions_select_lines_by_host_id(self):
        text = "@a x 1\n@b x 2\n@^a y"
        self.assert_read(text, ["x 1"], "a")
        self.assert_read(text, ["x 2", "y"], "b")
        self.assert_read(text, ["y"])

    def test_host_ids_are_found_in_a_file_that_needs_one_to_parse(self):
        path = self.write("@b $P=1\n@a $P=2\n@^c x\npriority $P\n~SEQ(I, $P) y")
        assert_that(host_ids(path), equal_to(("b", "a", "c")))

    def test_variables_are_replaced_when_used(self):
        self.assert_read("$A=10.${B}\n$B=1\n${A}.5\n$B=2\nx $A", ["10.1.5", "x 10.2"])

    def test_lines_of_a_multi_line_variable_keep_their_location(self):
        text = "$I= \\\nvi ${N} { \\\n@a p 1 \\\n}\n$N=1\n$I\n$N=2\n$I"
        self.assert_read(text, [("vi 1", ["p 1"]), ("vi 2", ["p 1"])], "a")
        first = parse(self.write(text), "a").directives[0]
        assert_that((first.location.line, first.block[0].location.line), equal_to((2, 3)))

    def test_built_in_variables_are_expanded(self):
        text = 'a ${_INSTANCE} "${_HASH}${_BANG}"\nb ${_PWD}/x ${_RANDOM 5 9}'
        self.assert_read(text, ["a web #!", "b /etc/keepalived/x 5"], "web")
        self.assert_refused("a $_INSTANCE", "keepalived.conf:1: ${_INSTANCE} is the name of")

    def test_guessed_values_are_marked_as_assumed(self):
        found = self.assumptions("a $_PWD ${_RANDOM}")
        assert_that(found, equal_to(["assumed to be /etc/keepalived", "assumed to be 0"]))

    def test_nested_list_and_sequence_loops_are_expanded(self):
        text = "~LST({A, B}, {x, 1}, {y}) ~SEQx(C, 9, 10) ${A}${B}:$C"
        self.assert_read(text, ["x1:9", "x1:a", "y:9", "y:a"])

    def test_invalid_loops_are_refused(self):
        for loop in (
            "SEQ(A)",
            "SEQ(A,1,0,3)",
            "SEQ(A,1,-1,3)",
            "SEQ(A,1",
            "LST(A)",
            "LST(A,{1,2})",
        ):
            self.assert_refused(f"~{loop} x", f"keepalived.conf:1: invalid ~{loop[:3]}")

    def test_every_consumed_line_is_accounted_for(self):
        self.write("", "empty")
        parsed = parse(self.write("$A=1\n@b x 1\ninclude empty\n~SEQ(I,2) y $I"), "a")
        found = [(one.location.line, one.text, one.skipped) for one in parsed.consumed]
        expected = [(1, "$A=", False), (2, "@b x", True), (3, "include empty", False)]
        assert_that(found, equal_to([*expected, (4, "~SEQ", False)]))


class IncludeTests(SyntaxTestCase):
    """Finding and reading other files."""

    def test_wildcards_and_braces_are_expanded_in_order(self):
        for name in ("b.conf", "a.conf", ".hidden.conf", "c.txt"):
            self.write(name, f"d/{name}")
        self.assert_read("x {\ninclude d/*.conf\n}", [("x", ["a.conf", "b.conf"])])
        self.assert_read("includea d/{c.txt,{b,a}.conf}", ["c.txt", "b.conf", "a.conf"])

    def test_path_is_relative_to_the_including_file(self):
        self.write("include two", "d[1]/one")
        path = self.write("\nx $_PWD", "d[1]/two")
        (directive,) = parse(self.write("include d*/one")).directives
        assert_that(str(directive.location), equal_to(f"{path}:2"))
        assert_that(directive.words, equal_to(("x", "/etc/keepalived/d[1]")))

    def test_standard_directories_map_to_the_copied_directory(self):
        self.write("x", "conf.d/a.conf")
        for home in ("/etc/keepalived", "/usr/local/etc/keepalived", "${_PWD}"):
            self.assert_read(f"include {home}/conf.d/*.conf", ["x"])

    def test_other_absolute_path_is_read_as_written(self):
        path = self.write("x", "elsewhere/a")
        self.assert_read(f"include {path}", ["x"])

    def test_missing_included_file_is_refused(self):
        self.assert_refused("\ninclude /etc/keepalived/a", "keepalived.conf:2: a does not exist")
        self.assert_refused("include conf.d/*", "keepalived.conf:1: conf.d does not exist")

    def test_wildcard_without_a_match_is_refused_only_by_includew(self):
        assert_that(self.assumptions("include *.vrrp"), equal_to(["no file matches"]))
        self.assert_refused("includew *.vrrp", "keepalived.conf:1: no file matches")

    def test_executable_and_special_files_are_skipped_as_in_keepalived(self):
        os.chmod(self.write("x", "d/executable"), 0o755)
        os.mkfifo(self.directory / "d/fifo")
        os.symlink(os.devnull, self.directory / "d/device")
        self.assert_read("include d/*", [])
        assert_that(self.assumptions("include d/*"), has_length(3))
        self.assert_refused("includer d/fifo", "keepalived.conf:1: d/fifo is executable or is not")

    def test_executable_files_are_read_if_the_main_file_is_executable_too(self):
        for path in (self.write("x", "a"), self.write("")):
            os.chmod(path, 0o755)
        self.assert_read("include a", ["x"])

    def test_include_cycle_is_refused(self):
        self.write("\ninclude link", "a")
        os.symlink("keepalived.conf", self.directory / "link")
        self.assert_refused("include a", "a:2: link includes itself")

    def test_same_file_can_be_included_twice(self):
        self.write("x $N", "a")
        self.assert_read("~SEQ(N, 2) include a", ["x 1", "x 2"])


class LimitTests(SyntaxTestCase):
    """A file that exceeds a limit is refused with a message that states the limit."""

    def test_file_size_and_total_size_are_limited(self):
        self.assert_limited("#" * (MAX_SIZE + 1), "limit of 1 MiB")
        self.write("#" * (MAX_SIZE // 2), "a")
        self.assert_limited("include a\ninclude a", "1 MiB in all")

    def test_expanded_line_length_is_limited(self):
        self.assert_limited("$A=${A}${A}\n$A", "limit of 1,024 characters")

    def test_block_nesting_is_limited(self):
        parse(self.write("a {" * MAX_NESTING + "}" * MAX_NESTING))
        self.assert_limited("a {" * (MAX_NESTING + 1), "more than 16 levels")

    def test_number_of_included_files_is_limited(self):
        self.write("", "a")
        self.assert_limited("~SEQ(I, 256) include a", "limit of 256 files")

    def test_include_depth_is_limited(self):
        for number in range(17):
            self.write(f"include {number + 1}", str(number))
        self.assert_limited("include 0", "more than 16 levels")

    def test_brace_expansion_is_limited(self):
        self.patch(source_includes, "MAX_ENTRIES", 100)
        self.assert_limited("include " + "{a,b}" * 50, "limit of 100 names")

    def test_recursive_variable_expansion_is_limited(self):
        self.patch(syntax_lines, "MAX_STEPS", 100)
        self.assert_limited("$A=$A\n$A", "limit of 100 lines and substitutions")
        self.assert_limited("$A=x \\\n$A\n$A", "more than 16 levels")

    def test_loop_iterations_are_limited(self):
        self.patch(syntax_lines, "MAX_STEPS", 100)
        self.assert_limited(f"~SEQ(I, {10**30}) x", "limit of 10,000 times")
        self.assert_limited("~SEQ(I, 9999) ~SEQ(J, 9999)", "limit of 100 lines")

    def test_total_expanded_text_is_limited(self):
        self.patch(syntax_lines, "MAX_EXPANDED", 1000)
        self.assert_limited("~SEQ(I, 20) " + "a" * 100, "MiB in them")

    def test_number_of_directives_is_limited(self):
        self.patch(syntax, "MAX_DIRECTIVES", 100)
        self.assert_limited("a\n" * 101, "limit of 100 directives")
