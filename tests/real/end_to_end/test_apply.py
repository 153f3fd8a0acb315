"""Real nodes commit configuration changes."""

from __future__ import annotations

import json
from signal import SIGTERM

from hamcrest import (
    assert_that,
    contains_string,
    empty,
    equal_to,
    has_length,
    string_contains_in_order,
)

from flip.cli.changes.apply import OUTCOMES
from flip.cli.demo.scenario import ALL_ACTIVE, IDS
from tests.real.end_to_end.case import DaemonTestCase
from tests.real.end_to_end.cluster import Cluster
from tests.support import phrases
from tests.support.marks import first_tier
from tests.support.quiet import quiet_nodes

THREE = "192.168.0.3"


@first_tier
class ApplyTests(DaemonTestCase):
    """`flip apply` on one of three nodes."""

    def write_changed(self, cluster: Cluster) -> str:
        """Write a separate file with one more data point, and return its path."""
        cluster.system["data"].insert(0, THREE)
        path = cluster.write("changed.json")
        cluster.system["data"].remove(THREE)
        return str(path)

    def served(self, cluster: Cluster) -> bool:
        return any(run.datum == THREE and run.event == "alive" for run in cluster.runs())

    def revisions(self, cluster: Cluster) -> list[int]:
        """Return the active revision of each node."""
        statuses = [cluster.status(id) for id in IDS]
        return [status["config"]["revision"] if status else -1 for status in statuses]

    def test_disable_and_enable(self) -> None:
        cluster = self.start_cluster()
        node = "-c", str(cluster.write("same.json")), "--id", "flip2"

        def run(status: int, *words: str) -> str:
            done = cluster.flip(*words, *node)
            assert_that(done.returncode, equal_to(status), done.stdout + done.stderr)
            return done.stdout + done.stderr

        with quiet_nodes(cluster):
            assert_that(run(0, "disable", "ip", "--yes"), contains_string("stopped everywhere"))
        assert_that(run(0, "apply", "--yes"), contains_string("ip stays disabled"))
        assert_that(run(0, "config", "--history"), contains_string("ip.disabled"))
        assert_that(cluster.flip("plan", *node[:2]).stdout, contains_string("runs nowhere"))
        cluster.nodes["flip1"].send(SIGTERM)
        cluster.nodes["flip1"].wait(10)
        assert_that(run(3, "disable", "ip"), contains_string("flip confirm-down flip1"))
        assert_that(json.loads(run(0, "enable", "ip", "--json"))["state"], equal_to("served"))

    def test_apply_revert_and_reload_reach_all_nodes(self) -> None:
        """A revision survives a restart, and no other data point is released."""
        cluster = self.start_cluster()
        path, before = self.write_changed(cluster), len(cluster.runs())
        shown = cluster.flip("apply", "-c", path, "--id", "flip2", "--dry-run")
        assert_that(shown.stdout, contains_string(f"cluster.system.ip.data: {THREE} added"))
        assert_that(self.revisions(cluster), equal_to([0, 0, 0]))
        with quiet_nodes(cluster):
            done = cluster.flip("apply", "-c", path, "--id", "flip2", "--yes")
            assert_that((done.returncode, done.stderr), equal_to((0, "")))
            cluster.wait(lambda: self.revisions(cluster) == [2, 2, 2], 5, "all run revision 2")
            cluster.wait(lambda: self.served(cluster), 5, "the new one is served")
        # On a busy machine, a node that stalled runs `alive` again, so only `down` counts.
        released = {run.datum for run in cluster.runs()[before:] if run.event == "down"}
        assert_that(released - {THREE}, empty())
        again = cluster.flip("apply", "-c", path, "--id", "flip1", "--yes")
        assert_that(again.stdout, contains_string(OUTCOMES["in force"]))
        cluster.kill("flip1")
        cluster.start("flip1")  # with the original file
        cluster.wait(lambda: self.revisions(cluster) == [2, 2, 2], 20, "flip1 runs revision 2")
        config = cluster.flip("config", "-c", path, "--id", "flip1")
        data = json.loads(config.stdout)["cluster"]["system"]["ip"]["data"]
        assert_that(data[0], equal_to(THREE))
        listed = cluster.flip("config", "-c", path, "--id", "flip1", "--history")
        assert_that(listed.stdout, contains_string(f"cluster.system.ip.data: {THREE} added"))
        done = cluster.flip("revert", "-c", path, "--id", "flip1", "1", "--yes")
        assert_that((done.returncode, done.stderr), equal_to((0, "")))
        cluster.wait(lambda: self.revisions(cluster) == [3, 3, 3], 5, "all run revision 3")
        cluster.system["data"].append(THREE)
        late = cluster.flip("reload", "-c", str(cluster.write()), "--id", "flip1")
        assert_that(late.stderr, string_contains_in_order("revision 3", "undone"))
        cluster.system["data"].remove(THREE)
        edited = str(cluster.write(max_packet=1000))
        reloaded = cluster.flip("reload", "-c", edited, "--id", "flip1")
        assert_that(reloaded.stdout, contains_string(f"{phrases.COMMITTED}: revision 4"))
        cluster.wait(lambda: self.revisions(cluster) == [4, 4, 4], 5, "all run revision 4")

    def test_move_returns_when_the_target_serves(self):
        cluster = self.start_cluster()
        options, before = ("-c", str(cluster.write()), "--id", "flip2"), len(cluster.runs())
        with quiet_nodes(cluster):
            done = cluster.flip("move", "192.168.0.1", "flip1", *options)
        assert_that((done.returncode, done.stderr), equal_to((0, "")))
        runs = cluster.runs()[before:]
        assert_that({run.datum for run in runs if run.event == "down"}, equal_to({"192.168.0.1"}))
        assert_that(cluster.status("flip1")["systems"]["ip"]["held"], has_length(2))

    def test_key_file_keeps_the_key_out_of_printed_configurations(self):
        cluster = self.cluster()
        key = cluster.root / "key"
        key.write_text(cluster.configuration.pop("key"))
        cluster.configuration["key_file"] = "key"
        with quiet_nodes(cluster):
            cluster.start()
            cluster.await_row(ALL_ACTIVE)
        options = ("-c", str(cluster.write()), "--id", "flip1")
        for step in ("--rotate", "--drop"):
            done = cluster.flip("key", *options, step, "--yes")
            assert_that((done.returncode, done.stderr), equal_to((0, "")))
        printed = json.loads(cluster.flip("config", *options).stdout)
        assert_that(("key" in printed, printed["key_file"]), equal_to((False, str(key))))
        changed = cluster.root / "changed.json"
        changed.write_text(json.dumps(printed | {"ping_timeout": 1600}))
        refused = cluster.flip("apply", *options, str(changed), "--yes")
        assert_that(refused.stderr, contains_string("flip key --show"))
        assert_that(cluster.flip("key", *options, "--save").returncode, equal_to(0))
        done = cluster.flip("apply", *options, str(changed), "--yes")
        assert_that((done.returncode, done.stderr), equal_to((0, "")))

    def test_majority_commits_and_the_absent_node_catches_up(self) -> None:
        cluster = self.start_cluster()
        stored = cluster.root / "flip" / "state" / "agreement.json"
        cluster.wait(lambda: json.loads(stored.read_text())["founders"], 10, "all ran one file")
        cluster.kill("flip2")
        cluster.await_log("flip", "flip2 is down")
        done = cluster.flip("apply", "-c", self.write_changed(cluster), "--id", "flip", "--yes")
        assert_that((done.returncode, done.stderr), equal_to((0, "")))
        cluster.start("flip2")
        cluster.wait(lambda: self.revisions(cluster) == [2, 2, 2], 20, "all run revision 2")


class JoinTests(DaemonTestCase):
    """`flip invite` on one of two nodes, and `flip join` on a third."""

    def test_invited_node_joins_and_serves_even_after_a_removal(self) -> None:
        cluster = self.cluster()
        cluster.system["data"].append(THREE)
        new = cluster.servers.pop("flip2")
        options = ("-c", str(cluster.write()), "--id", "flip")
        cluster.start("flip", "flip1")
        cluster.await_settled({"flip": {"192.168.0.1"}})
        path = cluster.root / "joined.json"
        for _ in range(2):
            invited = cluster.flip(
                "invite", *options, "flip2", new["ip"], "--port", str(new["port"]),
                "--systems", "ip", "--yes",
            )  # fmt: skip
            joined = cluster.flip("join", "-c", str(path), input=invited.stdout)
            assert_that((joined.returncode, joined.stderr), equal_to((0, "")))
            paths = {name: cluster.configuration[name] for name in ("state_dir", "control")}
            own = cluster.root / "own.json"
            own.write_text(json.dumps(json.loads(path.read_text()) | paths))
            with quiet_nodes(cluster):
                cluster.start("flip2", path=own)
                cluster.wait(lambda: cluster.workspace.files("flip2"), 10, "flip2 serves")
                cluster.flip("server", "remove", *options, "flip2", "--yes")
                cluster.wait(lambda: not cluster.workspace.files("flip2"), 10, "flip2 releases")
                cluster.await_log("flip2", "[node-removed]")
                cluster.nodes["flip2"].send(SIGTERM)
                cluster.nodes["flip2"].wait(10)
