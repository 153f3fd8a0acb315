"""Real nodes with notify programs, some of which misbehave."""

from __future__ import annotations

import json
import signal

from hamcrest import assert_that, contains_string, equal_to, has_entries

from flip.cli.demo.scenario import ALL_ACTIVE, FLIP1_KILLED
from tests.real.end_to_end.case import DaemonTestCase
from tests.real.end_to_end.cluster import Cluster
from tests.support.marks import needs_prompt_restart
from tests.support.matchers import has_item

THREE = "192.168.0.3"
FLOODS = """\
(cat; echo) >> "{record}-$FLIP_NODE"
yes | head -c 2000000
exit 1
"""
WRITES = """\
(cat; echo) >> "{record}-$FLIP_NODE"
"""
FAILS_ONCE = """\
mkdir "{marker}-$FLIP_NODE" && exit 1
exec sleep 25
"""
FAILS_FIRST_TEST = """\
[ "$FLIP_CODE" = notify-test ] && mkdir "{marker}" || exit 0
echo no mail server
exit 1
"""
HANGS = """\
trap "" TERM
echo $$ > "{hangs}"
while :; do sleep 1; done
"""


class NotifyTests(DaemonTestCase):
    """A notify program cannot disturb the node."""

    def test_flooding_and_hanging_programs_block_neither_failover_nor_stop(self) -> None:
        cluster = self.cluster()
        record, hangs = cluster.root / "record-flip", cluster.root / "hangs"
        cluster.system["notify"] = cluster.hook(
            "flood", FLOODS.format(record=cluster.root / "record")
        )
        program = cluster.hook("hang", HANGS.format(hangs=hangs))
        cluster.start("flip", path=cluster.write("own.json", notify=program))
        cluster.start("flip1", "flip2")
        cluster.await_row(ALL_ACTIVE)
        cluster.wait(hangs.exists, 20, "a program hangs")
        cluster.kill("flip1")
        cluster.await_row(FLIP1_KILLED)
        cluster.wait(
            lambda: record.exists() and '"reason": "down"' in record.read_text(),
            20,
            "the program is notified",
        )
        cluster.start("flip1")
        cluster.await_row(ALL_ACTIVE)
        events = [json.loads(line) for line in record.read_text().splitlines()]
        move = {"kind": "taken", "data": ["192.168.0.2"], "from": "flip1", "to": "flip"}
        assert_that(events, has_item(has_entries(move | {"reason": "down", "node": "flip"})))
        cluster.nodes["flip"].send(signal.SIGTERM)
        assert_that(cluster.nodes["flip"].wait(20), equal_to(-signal.SIGTERM))
        assert_that(cluster.logged("flip").count("exit status 1"), equal_to(1))

    def test_command_reports_the_result_of_a_test_event(self) -> None:
        cluster = self.cluster()
        program = cluster.hook("mail", FAILS_FIRST_TEST.format(marker=cluster.root / "failed"))
        path = cluster.write("own.json", notify=program)
        cluster.start("flip", path=path)
        node = ("-c", str(path), "--id", "flip")
        cluster.wait(lambda: cluster.flip("events", *node).returncode == 0, 60, "the node answers")
        failed, passed = (cluster.flip("test-notify", *node) for _ in range(2))
        assert_that((failed.returncode, passed.returncode), equal_to((1, 0)))
        assert_that(failed.stderr, contains_string("no mail server"))

    @needs_prompt_restart
    def test_notify_alarm_survives_a_restart(self) -> None:
        cluster = self.cluster()
        program = cluster.hook("once", FAILS_ONCE.format(marker=cluster.root / "failed"))
        path = cluster.write("own.json", notify=program)
        cluster.start("flip", path=path)
        cluster.start("flip1", "flip2")
        cluster.await_row(ALL_ACTIVE)
        cluster.await_log("flip", "[notify-failed]")
        done = cluster.flip("restart", "-c", str(path), "--id", "flip", limit=60)
        assert_that((done.returncode, done.stderr), equal_to((0, "")))
        done = cluster.flip("health", "-c", str(path), "--id", "flip")
        assert_that(done.stdout, contains_string("notify-failed"))

    def test_programs_added_live_get_each_later_event_once(self) -> None:
        cluster = self.start_cluster()
        for name in ("one", "all"):
            cluster.hook(name, WRITES.format(record=cluster.root / name))
        cluster.system["notify"] = str(cluster.root / "hooks" / "one")
        cluster.system["data"].append(THREE)
        path = str(cluster.write("changed.json"))
        done = cluster.flip("apply", "-c", path, "--id", "flip2", "--yes")
        assert_that((done.returncode, done.stderr), equal_to((0, "")))
        # The new owner has the new programs; its peers may see the move just before they do.
        self.await_record(cluster, "one-flip1", THREE)
        cluster.await_log("flip", "configuration changed: ")
        path = str(cluster.write(notify=str(cluster.root / "hooks" / "all")))
        done = cluster.flip("reload", "-c", path, "--id", "flip")
        assert_that((done.returncode, done.stderr), equal_to((0, "")))
        cluster.kill("flip1")
        self.await_record(cluster, "one-flip", "flip1 to flip ")
        self.await_record(cluster, "all-flip", "flip1 to flip ")
        for name in ("one-flip", "all-flip"):
            record = (cluster.root / name).read_text().splitlines()
            ids = [json.loads(line)["id"] for line in record]
            assert_that(ids, equal_to(sorted(set(ids))))

    def await_record(self, cluster: Cluster, name: str, text: str) -> None:
        path = cluster.root / name
        cluster.wait(lambda: path.exists() and text in path.read_text(), 20, f"{name}: {text}")
