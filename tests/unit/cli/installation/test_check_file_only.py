"""`flip check --file-only` needs neither the key nor one of the file's hosts."""

import json

from hamcrest import assert_that, contains_string, empty, equal_to, has_entries, is_not

from flip.config import loading
from tests.unit.cli.case import CommandCase

VIP = "192.0.2.10"


class FileOnlyTests(CommandCase):
    def setUp(self):
        super().setUp()
        self.system = {"type": "failover", "provider": "address", "data": [VIP]}
        self.system |= {"config": {"interface": "absent0"}, "check": {"link": "absent1"}}
        self.description = {
            "key_file": "absent.key",
            "servers": {f"lb{n}": {"ip": f"198.51.100.{n}", "systems": ["ip"]} for n in (1, 2, 3)},
            "cluster": {"system": {"ip": self.system}},
        }

    def check(self, expected, *options):
        self.write()
        self.path.chmod(0o644)
        status = self.flip("check", "-c", str(self.path), *options)
        printed = " ".join((self.out.getvalue() + self.err.getvalue()).split())
        assert_that(status, equal_to(expected), printed)
        return printed

    def test_plain_check_names_the_option(self):
        assert_that(self.check(2), contains_string("--file-only"))

    def test_valid_file_passes_without_warnings_about_this_host(self):
        self.system["on_acquire"] = ["/absent/program"]
        answer = json.loads(self.check(0, "--file-only", "--json"))
        assert_that(answer, has_entries(ok=True, warnings=empty(), ids=["lb1", "lb2", "lb3"]))

    def test_placeholder_of_a_template_is_not_judged(self):
        del self.description["key_file"]
        self.description["key"] = "{{ key }}"
        assert_that(self.check(0, "--file-only"), is_not(contains_string("warning")))

    def test_file_needs_exactly_one_place_for_the_key(self):
        self.description["key"] = "{{ key }}"
        assert_that(self.check(2, "--file-only"), contains_string("remove one of the two"))
        del self.description["key"], self.description["key_file"]
        assert_that(self.check(2, "--file-only"), contains_string("key: missing"))

    def test_mistake_is_found(self):
        self.system["typ"] = self.system.pop("type")
        assert_that(self.check(2, "--file-only"), contains_string("cluster.system.ip.typ"))

    def test_mistake_that_concerns_only_the_last_server_is_found(self):
        self.description["servers"]["lb3"]["config"] = {"interface": "a name with spaces"}
        del self.system["config"]
        assert_that(self.check(2, "--file-only"), contains_string("servers.lb3.config.interface"))

    def test_schema_is_applied_once_for_all_servers(self):
        validated = []
        self.patch(loading, "faults", lambda value: validated.append(value) or ())
        self.check(0, "--file-only")
        assert_that(len(validated), equal_to(1))

    def test_unsafe_setup_is_refused(self):
        self.system["check"] = {"role": True, "tcp": "127.0.0.1:6379", "expect": "role:master"}
        assert_that(self.check(2, "--file-only"), contains_string("1 problem cluster.system.ip"))

    def test_warning_of_all_servers_is_printed_once(self):
        self.description["quorum"] = 3
        assert_that(self.check(0, "--file-only").count("warning: quorum"), equal_to(1))
