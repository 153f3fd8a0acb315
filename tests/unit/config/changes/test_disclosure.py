"""Which parts of a file messages quote, and which they hide."""

import json
import math

from hamcrest import assert_that, contains_string, ends_with, equal_to, has_item, not_, starts_with

from flip.config.changes.disclosure import public_address, public_response, quoted
from flip.config.changes.merge import MergeConflict
from flip.config.hosts import INVALID_HOST
from tests.unit.cli.case import CommandCase
from tests.unit.config.case import ConfigurationCase

SYSTEM = ("cluster", "system", "ip")
TOKEN = "Zq81"


class UrlTests(CommandCase):
    """`public_address`, and the errors of `flip check`."""

    def assert_refused_without_token(self):
        assert_that(self.flip("check", "-c", str(self.path), "--id", "flip"), equal_to(2))
        output = self.out.getvalue() + self.err.getvalue()
        assert_that(output.lower(), not_(contains_string(TOKEN.lower())))

    def test_only_scheme_host_and_port_remain(self):
        for url, redacted in (
            ("http://a:81", "http://a:81"),
            ("http://a/", "http://a/"),
            (f"https://[::1]:81/ping/{TOKEN}", "https://[::1]:81/..."),
            (f'http://a/?q={{"to":"b@c"}}&t={TOKEN}', "http://..."),
            (f"http://a?{TOKEN}", "http://a..."),
            (f"http://a#{TOKEN}", "http://a..."),
            (f"http://{TOKEN}:1@a/", "http://..."),
        ):
            assert_that(public_address(url), equal_to(redacted))

    def test_password_that_begins_with_digits_is_not_taken_for_a_port(self):
        for separator in "/?#":
            url = f"https://{TOKEN}:1234{separator}x@host"
            assert_that(public_address(url), equal_to("https://..."))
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
            {"http": f"http://bücher.a {TOKEN}"},
            {"http": url, "expect": TOKEN},
            {"tcp": f"{TOKEN}@a:0"},
            {"run": "true", "role": True, "standby": TOKEN},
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

    def test_syntax_error_excerpt_masks_the_url(self):
        for url in (f"http://a/x y?t={TOKEN}", rf"http:\/\/a\/{TOKEN}"):
            self.path.write_text(f'{{"http":"{url}","quorum":2,,}}')
            self.assert_refused_without_token()
        assert_that(self.err.getvalue(), contains_string('****","quorum":2'))


class QuotationTests(ConfigurationCase):
    def test_mistyped_names_addresses_and_numbers_are_quoted(self):
        for path, value in (
            (("servers", "a"), "192.0.2.1"),
            (("servers", "a", "ip"), "192.0.2,1"),
            (("servers", "a", "ip"), "2001:db8:::1/64"),
            (("servers", "a", "port"), "2200"),
            (("servers", "a", "port"), 70000),
            (("ping_timeout",), "1.5 s"),
            ((*SYSTEM, "type"), "failovr"),
            ((*SYSTEM, "units", 0), "postgresql@15-main"),
            ((*SYSTEM, "data", 3, "prefer"), "a,b"),
            ((*SYSTEM, "check", 1, "tcp"), "db.example;5432"),
            ((*SYSTEM, "check", "tcp"), "127.0.0.1: 6379"),
            (("servers", "a", "ip"), "192.0.2.1, 192.0.2.2"),
            ((*SYSTEM, "check", "expect"), 2000),
        ):
            assert_that(quoted(path, value), equal_to(json.dumps(value)))

    def test_value_that_does_not_fit_a_public_setting_is_hidden(self):
        for path in (("bind",), ("quorum",), ("log_level",), ("http", "private_key")):
            assert_that(quoted(path, f"me:{TOKEN}"), equal_to("this string"))

    def test_parameter_with_the_name_of_a_vip_setting_is_hidden(self):
        config = {"rules": TOKEN}
        self.systems["ip"] = {"provider": "address", "data": ["10.1.1.1"], "config": config}
        assert_that(self.problems(), has_item(ends_with("not this string")))

    def test_unknown_setting_is_named_only_if_it_looks_like_one(self):
        self.description |= {"colour": 1, "ping timeout": 1, f"AUTH {TOKEN}": 1}
        places = [problem.partition(": ")[0] for problem in self.problems()]
        assert_that(places, equal_to(["colour", '"ping timeout"', '"(hidden)"']))

    def test_names_inside_a_parameter_are_hidden(self):
        for invalid in (math.inf, json.loads("[" * 70 + "]" * 70)):
            self.description["cluster"]["config"] = {"tokens": {TOKEN: invalid}}
            assert_that(self.problems(), has_item(starts_with('cluster.config.tokens."(hidden)"')))

    def test_partial_echo_in_a_different_case_is_hidden(self):
        response = public_response("-NOAUTH near 'ZQ81'", f"AUTH {TOKEN}xyz")
        assert_that(response, equal_to("-NOAUTH near '...'"))

    def test_punctuation_of_an_echo_is_hidden(self):
        assert_that(public_response("near 'p@$$!w'", "AUHT p@$$!w\r\n"), equal_to("near '...'"))

    def test_password_after_a_user_is_hidden(self):
        assert_that(quoted((*SYSTEM, "check", "user"), f"me:{TOKEN}"), equal_to('"me:..."'))

    def test_invalid_host_of_a_check_is_only_a_warning(self):
        for setting, kind, target, shown in (
            ("check", "tcp", "my_db:81", "my_db:81"),
            ("check", "tcp", f"{TOKEN}@db:81", "(hidden)"),
            ("verify", "http", f"http://a..b/{TOKEN}", "http://a..b/..."),
        ):
            self.systems["ip"][setting] = {kind: target}
            expected = f"{setting}.{kind}: {shown}: {INVALID_HOST}"
            assert_that(self.warnings(), has_item(contains_string(expected)))

    def test_valid_host_of_a_check_draws_no_warning(self):
        for host in ("db-1.example.", "bücher.example", "127.1", "[fe80::1%eth0]"):
            self.systems["ip"]["check"] = {"tcp": f"{host}:81"}
            assert_that(str(self.warnings()), not_(contains_string(INVALID_HOST)))
