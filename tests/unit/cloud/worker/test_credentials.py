"""cloud.env as people save it, and messages without secrets."""

import os

from hamcrest import assert_that, calling, contains_string, equal_to, is_not, raises
from hypothesis import given
from hypothesis import strategies as st

from flip.cloud.worker.credentials import (
    LONGEST_MESSAGE,
    MAX_SIZE,
    public_text,
    read_variables,
    secrets_in,
)
from flip.errors import CloudError
from tests.unit.cloud.worker.case import WorkerCase

SECRET = "s3cr/et+Key="


class FileTests(WorkerCase):
    def read(self, content):
        self.file.write_bytes(content if isinstance(content, bytes) else content.encode())
        return read_variables(self.file)

    def refusal(self, content):
        error = self.assertRaises(CloudError, self.read, content)
        self.assertTrue(error.is_lasting)
        assert_that(error.details, is_not(contains_string(SECRET)))
        return error.details

    def test_usual_spellings_give_the_same_value(self):
        for text in (
            f"KEY={SECRET}",
            f"\ufeffKEY={SECRET}\r\n",
            f"KEY={SECRET}\r",
            f"#!/bin/sh\n\n  # KEY=old\n\texport  KEY = {SECRET} \t\n\n",
            f"KEY='{SECRET}'",
            f'KEY="{SECRET}"  # it\'s for flip',
            f"KEY={SECRET} # it's for flip",
            f"KEY=old\nKEY={SECRET}\n",
            f"KEY\xa0=\xa0{SECRET}\xa0\n",
        ):
            assert_that(self.read(text), equal_to({"KEY": SECRET}), repr(text))

    def test_nothing_in_a_value_is_expanded_or_lost(self):
        values = {
            "a#b": "a#b",
            "$HOME`id`": "$HOME`id`",
            "a\\b'c": "a\\b'c",
            "'a  # b'": "a  # b",
            "'a'#b": "a#b",
            "'it'\\''s'": "it's",
            '"a\\"b"': 'a"b',
            '"a\\$b\\`c"': "a$b`c",
            "two words": "two words",
            "p\xe4ss": "p\xe4ss",
            "": "",
            " # none yet": "",
        }
        for written, value in values.items():
            assert_that(self.read(f"KEY={written}\n"), equal_to({"KEY": value}), written)

    def test_invalid_line_is_named_but_not_quoted(self):
        for line in (f"KEY: {SECRET}", f"KEY='{SECRET}", f"KEY={SECRET}\0", f"read -s {SECRET}"):
            assert_that(self.refusal(f"A=1\n{line}\n"), contains_string("cloud.env, line 2"))

    def test_unusable_content_is_refused(self):
        assert_that(self.refusal(f"KEY={SECRET}".encode("utf-16")), contains_string("UTF-8"))
        assert_that(self.refusal("#" + "\xe4" * MAX_SIZE), contains_string("more than"))

    def test_missing_file_and_named_pipe_are_empty(self):
        assert_that(read_variables(self.file), equal_to({}))
        os.mkfifo(self.file)
        assert_that(read_variables(self.file), equal_to({}))

    def test_directory_is_refused(self):
        self.file.mkdir()
        assert_that(calling(read_variables).with_args(self.file), raises(CloudError, "cannot read"))


class MessageTests(WorkerCase):
    def test_secrets_are_those_of_the_sdk_or_all_of_a_programs_file(self):
        environ = {"OS_PASSWORD": "a", "OS_REGION_NAME": "b", "HCLOUD_TOKEN": "c", "PIN": "d"}
        assert_that(secrets_in(environ, "openstack", ["PIN"]), equal_to(["a"]))
        assert_that(secrets_in(environ, None, ["PIN"]), equal_to(["d"]))

    def test_message_is_one_printable_line_without_a_login(self):
        text = public_text("via\nhttp://me:p@ss@proxy/ \x1b[1mfailed", [])
        assert_that(text, equal_to("via http://proxy/ [1mfailed"))

    def test_encoded_secret_is_hidden(self):
        text = public_text("GET /?key=s3cr%2Fet%2BKey%3D failed", [SECRET])
        assert_that(text, equal_to("GET /?key=(hidden) failed"))

    @given(st.integers(0, 2 * LONGEST_MESSAGE))
    def test_no_part_of_a_secret_survives_the_shortening(self, length):
        assert_that(public_text("." * length + SECRET, [SECRET]), is_not(contains_string("s3")))
