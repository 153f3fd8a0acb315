"""The commands refuse a node before the oldest supported release."""

import copy

from hamcrest import assert_that, contains_string, equal_to, only_contains, starts_with

from flip.cli import arguments, local_nodes
from flip.control import client
from flip.errors import ControlUnavailable, RequestRefused
from tests.unit.cli.case import CommandCase
from tests.unit.cli.statuses import MEMBER, STATUS

STEP = "Upgrade all nodes to 0.5.0 first, or stop flip on all hosts"


class OldNodeTests(CommandCase):
    """The node is healthy, and its status would be readable."""

    def setUp(self):
        super().setUp()
        self.patch(arguments, "refuse_old_node", local_nodes.refuse_old_node)
        self.status = copy.deepcopy(STATUS) | {"version": "0.4.0"}
        self.status["members"]["flip2"] = dict(MEMBER)
        self.commands = []
        self.patch(client, "request", self.request)

    def request(self, path, command, **fields):
        self.commands.append(command)
        if command != "status":
            return True
        if isinstance(self.status, Exception):
            raise self.status
        return self.status

    def test_commands_name_the_step_and_send_nothing_else(self):
        for line in (
            "status",
            "status 192.0.2.10",
            "events",
            "drain",
            "config",
            f"apply {self.write()} --yes",
            "move 192.0.2.10 flip1",
            "invite web4 192.0.2.4",
        ):
            self.err.truncate(self.err.seek(0))
            assert_that(self.flip(*line.split(), "--socket", "x"), equal_to(1), line)
            assert_that(self.err.getvalue(), contains_string(STEP), line)
        assert_that(self.commands, only_contains("status"))

    def test_health_is_unknown(self):
        assert_that(self.flip("health", "--socket", "x"), equal_to(3))
        assert_that(self.out.getvalue(), starts_with("FLIP UNKNOWN - "))
        assert_that(self.out.getvalue(), contains_string(STEP))

    def test_json_status_shows_the_version(self):
        assert_that(self.flip("status", "--json", "--socket", "x"), equal_to(0))
        assert_that(self.out.getvalue(), contains_string('"version": "0.4.0"'))

    def test_node_that_gives_no_status_still_gets_the_command(self):
        for error in (ControlUnavailable("stalled"), RequestRefused("internal error")):
            self.status = error
            assert_that(self.flip("undrain", "--socket", "x"), equal_to(0))
            assert_that(self.commands[-1], equal_to("undrain"))

    def test_internal_error_points_to_the_restart_that_pip_needs(self):
        self.status = RequestRefused("internal error; see the node's log")
        assert_that(self.flip("status", "--socket", "x"), equal_to(1))
        assert_that(self.err.getvalue(), contains_string("run 'flip restart'"))
