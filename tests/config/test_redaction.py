"""Secrets in the URL of a health check stay out of messages."""

from hamcrest import assert_that, contains_string, equal_to, not_

from flip.config.changes.merge import MergeConflict
from flip.config.redaction import redact_urls
from tests.cli.case import CommandCase

TOKEN = "Zq81"


class RedactionTests(CommandCase):
    """`redact_urls`, and the errors of `flip check`."""

    def assert_refused_without_token(self):
        assert_that(self.flip("check", "-c", str(self.path), "--id", "flip"), equal_to(2))
        assert_that(self.out.getvalue() + self.err.getvalue(), not_(contains_string(TOKEN)))

    def test_only_scheme_host_and_port_remain(self):
        for url, redacted in (
            ("http://a:81", "http://a:81"),
            ("http://a/", "http://a/"),
            (f"https://[::1]:81/ping/{TOKEN}", "https://[::1]:81/..."),
            (f'http://a/?q={{"to":"b@c"}}&t={TOKEN}', "http://a/..."),
            (f"http://a?{TOKEN}", "http://a..."),
            (f"http://a#{TOKEN}", "http://a..."),
            (f"http://{TOKEN}:1@a/", "http://..."),
        ):
            assert_that(redact_urls(url), equal_to(redacted))

    def test_password_that_begins_with_digits_is_not_taken_for_a_port(self):
        for separator in "/?#":
            url = f"https://{TOKEN}:1234{separator}x@host"
            assert_that(redact_urls(url), equal_to("https://..."))
            self.path.write_text(f'{{"http":"{url}",,}}')
            self.assert_refused_without_token()

    def test_merge_conflict_hides_each_url_up_to_the_end_of_its_string(self):
        path = ("cluster", "system", "ip", "check")
        conflict = MergeConflict(path, {"http": f"http://a/x {TOKEN}"}, {"http": "http://b:81"})
        expected = '{"http": "http://a/..."} in the file, {"http": "http://b:81"} in the cluster'
        assert_that(str(conflict), contains_string(expected))

    def test_malformed_or_misplaced_url_is_not_quoted(self):
        url = f"http://a/?t={TOKEN}"
        for check in (
            url,
            {"tcp": url},
            {"run": f"curl -f {url}%C3"},
            {"http": f"{url} x"},
            {"http": url * 200},
            {"http": f"a/?t={TOKEN}"},
            {"http": f"http://me:{TOKEN}@a/"},
            {"http": f"http://me:{TOKEN}/x@a/"},
            {"http": f"http://a:0/{TOKEN}"},
        ):
            self.description["cluster"]["system"]["ip"]["check"] = check
            self.write()
            self.assert_refused_without_token()

    def test_malformed_url_of_a_verification_is_not_quoted(self):
        for url in (f"htp://a/?t={TOKEN}", f"a/?t={TOKEN}", f"http://a:0/{TOKEN}"):
            self.description["cluster"]["system"]["ip"]["verify"] = {"http": url}
            self.write()
            self.assert_refused_without_token()

    def test_syntax_error_excerpt_masks_only_the_url(self):
        for url in (f"http://a/x y?t={TOKEN}", rf"http:\/\/a\/{TOKEN}"):
            self.path.write_text(f'{{"http":"{url}","rise":2,,}}')
            self.assert_refused_without_token()
        assert_that(self.err.getvalue(), contains_string('****","rise":2'))
