"""Tests for `syntax_scripts`. tests.real.interop compares the result with keepalived's."""

from hamcrest import assert_that, calling, equal_to, raises
from twisted.trial.unittest import SynchronousTestCase

from flip.migration.importer.source import ImportRefused, Location
from flip.migration.importer.syntax_scripts import split_script


def split(value):
    return split_script(f"notify {value}", Location("file", 3))


class SplitTests(SynchronousTestCase):
    def test_quotes_and_escapes_are_resolved_into_arguments(self):
        for value, argv in {
            "/bin/a": ("/bin/a",),
            "\"a  'b c' ''\"": ("a", "b c", ""),
            "'a \"b c\"d'": ("a", "b cd"),
            r'"a \"b c\" \x41\101 d\\ e"': ("a", "b c", "AA", "d e"),
            r'"a \xc3\xa9 b\\tc"': ("a", "é", "b\tc"),
        }.items():
            assert_that(split(value).argv, equal_to(argv))

    def test_words_after_the_command_are_not_arguments(self):
        script = split("/bin/a user group")
        assert_that((script.argv, script.rest), equal_to((("/bin/a",), ("user", "group"))))

    def test_shell_syntax_and_builtins_need_a_shell(self):
        for command in ("a | b", "a && b", "</dev/tcp/::1/80", "a $B", "a `b`", "exit 0", "A=1 b"):
            assert_that(split(f'"{command}"').needs_shell, command)

    def test_plain_commands_need_no_shell(self):
        for command in ("killall -0 a", "sh -c 'a | b $C'", "a --b=c", "ifup a", "[ -f /a ]"):
            assert_that(not split(f'"{command}"').needs_shell, command)

    def test_empty_or_malformed_commands_are_refused(self):
        for value, message in {
            "": "is empty",
            '" "': "is empty",
            '"it\'s"': "unclosed '",
            "a\\": "backslash",
            r'"a \xff"': "not valid UTF-8",
        }.items():
            assert_that(calling(split).with_args(value), raises(ImportRefused, f"3: .*{message}"))
