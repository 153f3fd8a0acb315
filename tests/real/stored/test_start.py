"""A stopped cluster of each release is upgraded, and starts with everything that it had stored."""

import json
import shutil

from hamcrest import (
    assert_that,
    contains_string,
    empty,
    equal_to,
    greater_than,
    has_entries,
    has_item,
    not_,
)

from flip.cli.demo.scenario import IDS
from flip.cli.demo.workspace import TRACEBACK
from flip.control.client import request
from tests.real.stored.cluster import (
    ADDED,
    ALERTS,
    DRAINED,
    FROZEN,
    OWNER,
    RETURNED,
    REVISIONS,
    StoredCluster,
    for_each_release,
    has,
    notes,
    relocate_hooks,
    unpack,
)
from tests.support.marks import needs_nodes
from tests.support.waiting import LIMIT

MARKS = [needs_nodes]


@for_each_release(globals())
class Start:
    def setUp(self):
        self.cluster = cluster = self.enterContext(StoredCluster(self.release))
        self.notes = notes(self.release)
        shutil.copyfile(FROZEN / self.release / "flip.json", cluster.path)
        unpack(FROZEN / self.release / "cluster.tar.gz", cluster.root)
        for id in IDS:
            relocate_hooks(cluster.state_dir(id), self.notes["root"], cluster.root)
        if has(self.release, REVISIONS):
            cluster.system["data"].append(ADDED)  # which the file lacks
        cluster.reserve_ports()

    def test_cluster_serves_as_before(self):
        cluster = self.cluster
        cluster.start(path=cluster.path)
        cluster.await_settled({id: set(data) for id, data in self.notes["served"].items()})
        cluster.wait(lambda: cluster.database_owners() == [OWNER], 30, f"{OWNER} has the lease")
        for id in IDS:
            self.assert_node_continues(id)
        if has(self.release, REVISIONS):
            self.assert_revisions_continue()
        if has(self.release, ALERTS):
            # Only a node that remembers its report has an end to tell.
            cluster.wait(lambda: RETURNED in cluster.inbox.read_text(), 90, "the end is reported")
        for id in IDS:
            assert_that(cluster.logged(id), not_(contains_string(TRACEBACK)))
            assert_that(list(cluster.state_dir(id).glob("*.unreadable-*")), empty())

    def assert_node_continues(self, id):
        members = self.cluster.status(id)["members"]
        drained = has_entries(standing="drained")
        assert_that(members[DRAINED]["systems"], has_entries(ip=drained, db=drained))
        assert_that(members[id]["incarnation"], greater_than(self.notes["incarnations"][id]))

        stored = self.notes["events"][id]
        page = request(self.cluster.workspace.control(id), "events", after=0, timeout=LIMIT)
        events = [[event["id"], event["kind"], event["text"]] for event in page["events"]]
        assert_that(events[: len(stored)], equal_to(stored))
        assert_that([kind for _, kind, _ in events[len(stored) :]], has_item("started"))

    def assert_revisions_continue(self):
        cluster = self.cluster
        for id in IDS:
            assert_that(cluster.status(id)["config"], has_entries(revision=5))
        assert_that(json.loads(self.flip("config").stdout), has_entries(key=self.notes["key"]))

        refused = self.flip("apply", str(cluster.path), "--yes", "--force")  # has the first key
        assert_that(refused.stderr, contains_string("revoked key"))

        changed = self.flip("data", "remove", "ip", ADDED, "--yes")
        assert_that(changed.stdout, contains_string("Committed revision 6"), changed.stderr)

    def flip(self, *args):
        return self.cluster.flip(*args, "--socket", str(self.cluster.workspace.control(OWNER)))
