"""``python -m tests.real.stored.freeze COMMIT``: runs a release's nodes, and keeps what they store.

Append the commit to `RELEASES` first. Never freeze a release again to make a test pass.
"""

import json
import shutil
import sqlite3
import sys
from contextlib import closing
from signal import SIGTERM

from flip.cli.demo.scenario import IDS
from tests.real.end_to_end.cluster import LOOPBACK
from tests.real.end_to_end.releases import installed_release
from tests.real.stored.cluster import (
    ADDED,
    ALERTS,
    DRAINED,
    FROZEN,
    OWNER,
    RETURNED,
    REVISIONS,
    StoredCluster,
    first_port,
    has,
    pack,
)


class ReleasedCluster(StoredCluster):
    """A cluster whose nodes and commands run the code of a release."""

    def __init__(self, release):
        super().__init__(release)
        self.environ = {"PYTHONPATH": str(installed_release(release))}
        self.path.write_text(json.dumps(self.configuration, indent=2) + "\n")

    def run(self, *ids):
        self.start(*ids, path=self.path, environ=self.environ)
        self.await_settled()

    def command(self, id, *args):
        """Run a command that must succeed; return its output."""
        control = str(self.workspace.control(id))
        done = self.flip(*args, "--socket", control, environ=self.environ)
        assert done.returncode == 0, f"{args}: {done.stdout}{done.stderr}"
        return done.stdout

    def await_revision(self, number):
        def active():
            return all(self.status(id)["config"]["revision"] == number for id in IDS)

        self.wait(active, 10, f"revision {number} is active")
        self.await_settled()


def change_configuration(cluster):
    """Commit five revisions: the first file, a new data point, and three steps of a rotation."""
    cluster.command(OWNER, "data", "add", "ip", ADDED, "--yes")
    cluster.system["data"].append(ADDED)
    cluster.await_revision(2)
    cluster.command(OWNER, "key", "--rotate", "--yes")
    cluster.await_revision(4)
    cluster.command(OWNER, "key", "--drop", "--yes")
    cluster.await_revision(5)


def crash_and_return(cluster):
    cluster.kill(RETURNED)
    cluster.await_settled(killed=[RETURNED])
    if has(cluster.release, ALERTS):
        report = f"{RETURNED} is down"
        cluster.wait(lambda: report in cluster.inbox.read_text(), 90, "the crash is reported")
    cluster.run(RETURNED)


def stop(cluster):
    """Kill two nodes, which leaves claims, grants and write-ahead logs. Stop the third."""
    cluster.kill(OWNER)
    cluster.kill(RETURNED)
    cluster.nodes[DRAINED].send(SIGTERM)
    cluster.nodes[DRAINED].wait(30)
    cluster.wait(lambda: not cluster.database_owners(), 30, "the lease watchdog releases")


def stored_events(state_dir):
    """Return the ID, kind and text of each event, read without flip's code."""
    with closing(sqlite3.connect(state_dir / "journal.sqlite")) as database:
        return database.execute("SELECT rowid, kind, text FROM events ORDER BY rowid").fetchall()


def invitation(cluster):
    cluster.run()
    port = str(first_port(cluster.release) + len(IDS))
    return cluster.command(OWNER, "invite", "flip3", LOOPBACK, "--port", port, "--yes").strip()


def freeze_cluster(release, target):
    """Write the file and the state of three nodes; return what the release says about them."""
    with ReleasedCluster(release) as cluster:
        cluster.reserve_ports()
        cluster.run()
        notes = {"root": str(cluster.root)}
        if has(release, REVISIONS):
            change_configuration(cluster)
            notes["key"] = json.loads(cluster.command(OWNER, "config"))["key"]
        crash_and_return(cluster)
        cluster.command(DRAINED, "drain")
        cluster.await_settled({DRAINED: set()})
        cluster.wait(lambda: cluster.database_owners() == [OWNER], 30, f"{OWNER} has the lease")
        cluster.await_settled()
        notes["served"] = {id: sorted(cluster.served(id)) for id in IDS}
        notes["incarnations"] = {id: cluster.status(id)["members"][id]["incarnation"] for id in IDS}
        stop(cluster)

        shutil.copyfile(cluster.path, target / "flip.json")
        pack(cluster.root, [f"{id}/state" for id in IDS], target / "cluster.tar.gz")
        notes["events"] = {id: stored_events(cluster.state_dir(id)) for id in IDS}
        if has(release, REVISIONS):
            notes["invitation"] = invitation(cluster)
        return notes


def main(release):
    target = FROZEN / release
    target.mkdir(parents=True, exist_ok=True)
    notes = freeze_cluster(release, target)
    (target / "notes.json").write_text(json.dumps(notes, indent=1) + "\n")


if __name__ == "__main__":
    main(*sys.argv[1:])
