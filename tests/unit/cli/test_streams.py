"""No command passes control characters from its input to the terminal."""

import json

from hamcrest import assert_that, contains_string, equal_to

import flip.control.client
from flip.errors import ControlUnavailable
from tests.unit.cli.case import CommandCase

# ESC, CSI of the C1 set, carriage return, DEL, right-to-left override.
RAW = "x\x1b[2J\x9b\r\x7f\u202eü"
ESCAPED = r"x\x1b[2J\x9b\r\x7f\u202eü"


class EscapingTests(CommandCase):
    """Control characters in arguments, files and a node's answers."""

    def ask(self, answer, *words):
        self.patch(flip.control.client, "request", lambda *_, **__: answer)
        return self.flip(*words, "--socket", "unused")

    def assert_escaped(self, stream):
        assert_that(stream.getvalue(), contains_string(ESCAPED))
        assert_that(stream.getvalue().replace("\n", "").isprintable(), repr(stream.getvalue()))

    def test_diff_escapes_each_change_onto_one_line(self):
        name = f"{RAW}\n"
        move = {"system": "ip", "source": "a", "target": "b", "datum": name}
        answer = {
            "outcome": "not asked",
            "changes": [name],
            "doubts": [name],
            "moves": [move],
            "releases": [],
            "uncertain": [],
        }
        self.ask(answer, "diff", self.write())
        self.assert_escaped(self.out)
        assert_that(self.out.getvalue().count("\n"), equal_to(3))

    def test_output_of_a_plain_print_is_escaped(self):
        self.ask(None, "release", "ip", RAW, "--force")
        self.assert_escaped(self.out)

    def test_escaped_config_output_decodes_to_the_exact_configuration(self):
        file = {"data": [RAW, "\u2028\n\U000e0001"]}
        self.ask({"file": file, "revision": 1, "key_file": None}, "config")
        assert_that(json.loads(self.out.getvalue()), equal_to(file))
        assert_that(self.out.getvalue().replace("\n", "").isprintable())

    def test_file_name_in_an_error_is_escaped(self):
        self.flip("check", "-c", RAW)
        self.assert_escaped(self.err)

    def test_usage_error_is_escaped(self):
        self.flip("keygen", RAW)
        self.assert_escaped(self.err)

    def test_error_from_the_node_is_escaped(self):
        def refuse(*_, **__):
            raise ControlUnavailable(RAW)

        self.patch(flip.control.client, "request", refuse)
        self.flip("config", "--socket", "unused")
        self.assert_escaped(self.err)
