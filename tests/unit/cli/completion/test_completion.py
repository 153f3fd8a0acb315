"""Tests for the completion of names. tests/tooling/package.py presses Tab in real shells."""

import json
import os
import subprocess
import sys
from pathlib import Path
from threading import Event

from hamcrest import assert_that, empty, equal_to, has_item, has_items

from flip.base.alarms import AlarmCode
from flip.cli.completion import sources
from flip.cli.completion.replies import reply
from flip.control import client
from tests.support.waiting import LIMIT
from tests.unit.cli.case import CommandCase

NODES = ["a", "b"]
SYSTEMS = ["ip", "job"]
POINTS = ["10.0.0.1/24", "group", "named"]


class CompletionTests(CommandCase):
    """The reply to a command line, in which "^" marks the cursor unless it is at the end."""

    def setUp(self):
        super().setUp()
        systems = {
            "ip": {"type": "shard", "data": ["10.0.0.1/24"]},
            "job": {"type": "failover", "data": [["group", "member"], {"id": "named"}]},
        }
        self.description = {"servers": {"a": {}, "b": {}}, "cluster": {"system": systems}}
        self.patch(sources, "default_file", self.write)
        self.patch(sources, "NODE_TIMEOUT", LIMIT)

    def offered(self, line):
        before, _, after = f"flip {line}".partition("^")
        return reply("bash", before, after, " \"'@><=;|&(:")[1:]

    def test_each_argument_gets_its_kind_of_names(self):
        commands = ("drain", "undrain", "pause", "resume", "retry", "disable", "enable", "release")
        for line, names in {
            **{f"{command} ": SYSTEMS for command in commands},
            "status ": sorted(NODES + SYSTEMS + POINTS),
            "events --since 1h j": ["job"],
            "status 10.0.0.1/": ["10.0.0.1/24"],
            "move ": sorted([*POINTS, "job"]),
            "move --dry-run job 2> log ": NODES,
            "move --system ": SYSTEMS,
            "confirm-down a -- ": NODES,
            "server remove ": NODES,
            "server add --id=": NODES,
            "server add c --systems ip,j": ["ip,job"],
            "invite ": NODES,
            "invite c --systems ": SYSTEMS,
            "data add ": SYSTEMS,
            "data remove job ": ["group", "named"],
            "cutover --without ": NODES,
            "plan --down a,b": ["a,b"],
            "simulate --kill ": NODES,
            "simulate --drain a,b/j": ["a,b/job"],
            "simulate --move job/": ["job/a", "job/b"],
        }.items():
            assert_that(self.offered(line), equal_to(names), line)

    def test_other_places_get_no_names(self):
        new_names = ("server add ", "data add ip ", "init --node ", "simulate --gossip-interface ")
        for line in (
            *new_names,
            "",
            "x ",
            "data ",
            "drain ip ",
            "drain -",
            "drain -c ",
            "drain > ",
        ):
            assert_that(self.offered(line), empty(), line)

    def test_explain_gets_codes_settings_and_topics(self):
        assert_that(self.offered("explain "), has_items(*AlarmCode, "lease", "guides/hooks"))
        assert_that(self.offered("explain guides/h"), has_item("guides/hooks/state-hooks"))

    def test_file_is_selected_in_every_notation_and_position(self):
        file = Path(self.mktemp()).absolute().with_name("a b")
        file.write_text(json.dumps({"cluster": {"system": {"other": {}}}}))
        os.environ["HOME"] = str(file.parent)
        for option in (f"-c '{file}'", f'-c"{file}"', r"--conf ~/a\ b", '--config="$HOME/a b"'):
            for line in (f"drain {option} ", f"drain ^ {option}", f"drain o^ {option}"):
                assert_that(self.offered(line), equal_to(["other"]), line)

    def test_selected_node_takes_precedence_unless_the_command_reads_the_file(self):
        self.patch(client, "request", lambda path, _: {"file": {"servers": {path.name: {}}}})
        self.patch(sources, "answering_sockets", lambda: [Path("local")])
        self.patch(sources, "find", Path)
        self.patch(sources, "socket_in_file", lambda args: Path(f"{args.config}-{args.id}"))
        for line, names in {
            "invite ": ["local"],
            "invite --id b ": ["b"],
            "invite -c file --id b ": ["file-b"],
            "invite -c file --socket given ": ["given"],
            "check --id ": NODES,
        }.items():
            assert_that(self.offered(line), equal_to(names), line)

    def test_file_stands_in_for_a_missing_or_silent_node(self):
        line = f"invite --socket {self.mktemp()} "
        assert_that(self.offered(line), equal_to(NODES))
        ended = Event()
        self.addCleanup(ended.set)
        self.patch(client, "request", lambda *_: {"file": ended.wait(LIMIT)})
        self.patch(sources, "NODE_TIMEOUT", 0.01)
        assert_that(self.offered(line), equal_to(NODES))

    def test_pipe_keeps_its_content(self):
        reading, writing = os.pipe()
        self.addCleanup(os.close, reading)
        os.write(writing, b"{}")
        os.close(writing)
        for file in (f"/dev/fd/{reading}", "-"):
            assert_that(self.offered(f"drain -c {file} "), empty())
        assert_that(os.read(reading, 10), equal_to(b"{}"))

    def test_invalid_parts_and_control_characters_are_left_out(self):
        systems = {"ok": {"data": [[], {}, 1, "a\nb"]}, "\x1b[2J": None}
        self.description = {"servers": 3, "cluster": {"system": systems}}
        assert_that(self.offered("status "), equal_to(["ok"]))

    def test_names_are_quoted_for_bash(self):
        self.description["servers"] = {"x:y $(z)'": {}}
        for typed, text in {
            "x": r"x:y\ \$\(z\)\'",
            "x:y\\": r"y\ \$\(z\)\'",
            '"x:y ': r"x:y \$(z)'",
            "'x": r"x:y $(z)'\'''",
        }.items():
            assert_that(self.offered(f"invite {typed}"), equal_to([text]))

    def test_process_ends_even_in_a_call_that_python_cannot_interrupt(self):
        program = (
            "import itertools, flip.cli.completion.replies as replies\n"
            "replies.reply = lambda *_: any(itertools.repeat(0))\n"
            "replies.LIMIT /= 10\n"
            "replies.main()"
        )
        result = subprocess.run([sys.executable, "-c", program], capture_output=True, timeout=LIMIT)
        assert_that((result.returncode, result.stderr[:7]), equal_to((1, b"Timeout")))
