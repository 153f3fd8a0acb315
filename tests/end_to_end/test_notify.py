"""Real nodes with programs that are told what happens, and that behave badly."""

from __future__ import annotations

import json
import signal

from hamcrest import assert_that, contains_string, equal_to, has_entries

from flip.demo.scenario import ALL_ACTIVE, FLIP1_KILLED
from tests.end_to_end.case import DaemonTestCase
from tests.end_to_end.processes import Cluster
from tests.matchers import has_item

THREE = "192.168.0.3"
FLOODS = """\
(cat; echo) >> "{told}-$FLIP_NODE"
yes | head -c 2000000
exit 1
"""
WRITES = """\
(cat; echo) >> "{told}-$FLIP_NODE"
"""
FAILS_ONCE = """\
mkdir "{marker}-$FLIP_NODE" && exit 1
exec sleep 25
"""
HANGS = """\
trap "" TERM
echo $$ > "{hangs}"
while :; do sleep 1; done
"""


class NotifyTests(DaemonTestCase):
    """Whatever such a program does is its own affair."""

    def test_bad_programs(self) -> None:
        """One floods and fails, one hangs: data moves all the same, and a node ends in order."""
        cluster = self.cluster()
        told, hangs = cluster.root / "told-flip", cluster.root / "hangs"
        cluster.system["notify"] = cluster.hook("flood", FLOODS.format(told=cluster.root / "told"))
        program = cluster.hook("hang", HANGS.format(hangs=hangs))
        cluster.start("flip", path=cluster.write("own.json", notify=program))
        cluster.start("flip1", "flip2")
        cluster.await_row(ALL_ACTIVE)
        cluster.wait(hangs.exists, 20, "a program hangs")
        cluster.kill("flip1")
        cluster.await_row(FLIP1_KILLED)
        cluster.wait(
            lambda: told.exists() and '"reason": "down"' in told.read_text(), 20, "it is told"
        )
        cluster.start("flip1")
        cluster.await_row(ALL_ACTIVE)
        events = [json.loads(line) for line in told.read_text().splitlines()]
        move = {"kind": "taken", "data": ["192.168.0.2"], "from": "flip1", "to": "flip"}
        assert_that(events, has_item(has_entries(move | {"reason": "down", "node": "flip"})))
        cluster.nodes["flip"].send(signal.SIGTERM)
        assert_that(cluster.nodes["flip"].wait(20), equal_to(-signal.SIGTERM))
        assert_that(cluster.logged("flip").count("exit status 1"), equal_to(1))

    def test_restart(self) -> None:
        """The new process has the alarm of a call that failed in the previous one."""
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

    def test_live(self) -> None:
        """Programs come with another configuration, and are told each event from then on, once."""
        cluster = self.story()
        for name in ("one", "all"):
            cluster.hook(name, WRITES.format(told=cluster.root / name))
        cluster.system["notify"] = str(cluster.root / "hooks" / "one")
        cluster.system["data"].append(THREE)
        path = str(cluster.write("changed.json"))
        done = cluster.flip("apply", "-c", path, "--id", "flip2", "--yes")
        assert_that((done.returncode, done.stderr), equal_to((0, "")))
        # Who takes it has the new programs; others may see that a moment before they have them.
        self.await_told(cluster, "one-flip1", THREE)
        cluster.await_log("flip", "configuration changed: ")
        path = str(cluster.write(notify=str(cluster.root / "hooks" / "all")))
        done = cluster.flip("reload", "-c", path, "--id", "flip")
        assert_that((done.returncode, done.stderr), equal_to((0, "")))
        cluster.kill("flip1")
        self.await_told(cluster, "one-flip", "flip1 to flip ")
        self.await_told(cluster, "all-flip", "flip1 to flip ")
        for name in ("one-flip", "all-flip"):
            told = (cluster.root / name).read_text().splitlines()
            ids = [json.loads(line)["id"] for line in told]
            assert_that(ids, equal_to(sorted(set(ids))))

    def await_told(self, cluster: Cluster, name: str, text: str) -> None:
        path = cluster.root / name
        cluster.wait(lambda: path.exists() and text in path.read_text(), 20, f"{name}: {text}")
