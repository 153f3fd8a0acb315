"""No output of an import depends on a password, so none can show a part of it."""

import json
import os

from hamcrest import assert_that, contains_string, equal_to, has_length, is_not
from hypothesis import given
from hypothesis import strategies as st

from flip.migration.importer import report, vippy
from flip.migration.importer.keepalived import conversion
from flip.migration.importer.source import ImportRefused
from flip.migration.importer.syntax import parse
from tests.support.samples import examples
from tests.unit.migration.importer.case import OPTIONS, PAIR, instance
from tests.unit.migration.importer.files import FileTestCase, shape

# Two secrets differ only in what stands for MARK; the rest is syntax that might expose it.
MARK = "\0"
SYNTAX = ("{{", "}}", "{%", "<%", "<%=", "%>", "${", "$", "@", "<", ">", "__", '"', "'", "\\", "=")
SECRETS = st.lists(st.sampled_from((MARK, MARK, *SYNTAX, "{", "}", "#", "\xa0")), max_size=7).map(
    "".join
)
KEEPALIVED_LINES = (
    "authentication {;auth_type PASS;auth_pass SECRET;}",
    'authentication {;auth_pass "SECRET";}',
    "authentication { auth_type PASS auth_pass SECRET }",
    "authentication {;auth_pass=SECRET;}",
    "authentication {;auth_pass SECRET",
    "auth_pass SECRET",
    "priority auth_pass SECRET",
    "virtual_ipaddress {;auth_pass SECRET;}",
    "$P=SECRET;authentication {;auth_pass $P;}",
    "@a auth_pass SECRET;@b auth_pass=SECRET",
    "};SSL {;password SECRET",
)
VIPPY_LINES = ('"secret": "SECRET",', "secret: 'SECRET',", "secret: SECRET,", 'secret:\n"SECRET",')
VIPPY_REST = '"nodes": ["red", "blue"], "vips": [[{"ip": "10.0.0.8"}]]'


class SecretTests(FileTestCase):
    def output(self, convert, options, text):
        try:
            result = convert([self.write(text)], options)
        except ImportRefused as error:
            return f"{error}\n{error.__context__}"
        return f"{report.full(result)}\n{result!r}"

    def assert_independent(self, convert, options, text):
        one, other = (self.output(convert, options, text.replace(MARK, it)) for it in ("QZ", "WY"))
        assert_that(one, equal_to(other))

    @examples(500)
    @given(st.sampled_from(KEEPALIVED_LINES), SECRETS)
    def test_password_of_keepalived_has_no_influence_on_the_output(self, line, secret):
        text = instance(line).replace(";", "\n").replace("SECRET", secret)
        self.assert_independent(conversion.convert, PAIR, text)

    @examples(500)
    @given(st.sampled_from(VIPPY_LINES), SECRETS, st.sampled_from(("", "error ")))
    def test_secret_of_vippy_has_no_influence_on_the_output(self, line, secret, error):
        text = f"{{{error}{line.replace('SECRET', secret)} {VIPPY_REST}}}"
        self.assert_independent(vippy.convert, OPTIONS, text)

    def test_secrets_that_resemble_templates_are_accepted(self):
        for secret in ("a<%=QZ", "{{QZ}}", "${QZ}"):
            text = instance(f'authentication {{;auth_pass "{secret}";}}').replace(";", "\n")
            conversion.convert([self.write(text)], PAIR)
            path = self.write(f'{{"secret": {json.dumps(secret)}, {VIPPY_REST}}}')
            assert_that(repr(vippy.read_vippy(path)), is_not(contains_string("QZ")))

    def test_passwords_in_scripts_have_no_influence_on_the_output(self):
        for body in (
            "sudo mysql -pSECRET",
            "su -c 'mysql -pSECRET'",
            "/opt/x 'password=SECRET file=/root/x'",
            """curl -d '\n{"token":"SECRET"}\n' localhost""",
            "echo SECRET | sudo -S systemctl stop keepalived",
            "sshpass -p SECRET ssh peer systemctl start keepalived",
        ):
            outputs = set()
            for secret in ("QZ", "WY"):
                path = self.write(f"#!/bin/sh\n{body.replace('SECRET', secret)}\n", "script")
                self.directory.chmod(0o755)
                os.chmod(path, 0o755)
                top = f"vrrp_script c {{;script {path};}};"
                text = (top + instance("track_script { c }")).replace(";", "\n")
                outputs.add(self.output(conversion.convert, PAIR, text))
            assert_that(outputs, has_length(1), body)

    def test_only_the_password_of_a_line_is_hidden(self):
        text = 'a { auth_pass QZ } b 1\nnotify /bin/x auth_pass 2\nc "auth_pass 3"'
        expected = [("a", ["auth_pass ..."]), "b 1", "notify /bin/x auth_pass 2", "c auth_pass 3"]
        assert_that(shape(parse(self.write(text)).directives), equal_to(expected))
