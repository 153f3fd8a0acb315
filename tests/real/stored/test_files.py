"""Today's code reads everything in the files that each release has written."""

import json
import shutil
import time
from pathlib import Path
from tempfile import TemporaryDirectory

from hamcrest import (
    assert_that,
    contains_exactly,
    contains_inanyorder,
    empty,
    equal_to,
    has_entries,
    has_item,
    has_length,
    has_properties,
)
from twisted.internet.defer import maybeDeferred
from twisted.trial.unittest import SynchronousTestCase

from flip.cli.demo.scenario import IDS
from flip.cli.installation import invitation
from flip.cluster.consensus import active_config
from flip.cluster.consensus.history import RevisionHistory
from flip.cluster.consensus.revision import decode
from flip.cluster.journal.disk import StateDirectory
from flip.cluster.journal.journal import Journal
from flip.cluster.wire.claims import Phase
from flip.config import load
from flip.monitoring.alerts import storage
from tests.real.end_to_end.releases import LAST_RELEASE
from tests.real.stored.cluster import (
    ADDED,
    ALERTS,
    DRAIN_SCOPE,
    DRAINED,
    EVENT_DETAILS,
    FIRST_DATA,
    FIRST_KEY,
    FROZEN,
    LEASE,
    OWNER,
    RELEASES,
    RETURNED,
    REVISIONS,
    TRUST,
    VOTED_DOWN,
    first_port,
    for_each_release,
    has,
    notes,
    unpack,
)


class CompletenessTests(SynchronousTestCase):
    def test_every_release_is_frozen(self):
        assert_that([path.name for path in FROZEN.iterdir()], contains_inanyorder(*RELEASES))
        assert_that(RELEASES[-1], equal_to(LAST_RELEASE))


class Unpacked:
    """A copy of the file and the three state directories of `release`."""

    def setUp(self):
        self.root = Path(self.enterContext(TemporaryDirectory()))
        self.notes = notes(self.release)
        self.path = shutil.copy(FROZEN / self.release / "flip.json", self.root)
        unpack(FROZEN / self.release / "cluster.tar.gz", self.root)

    def journal(self, id):
        journal = Journal(StateDirectory(self.root / id / "state"), now=time.time)
        journal.open()
        self.addCleanup(journal.close)
        return journal


@for_each_release(globals())
class State(Unpacked):
    def test_configuration_file_has_its_settings(self):
        config = load(self.path, id=OWNER)
        assert_that(config.keys, contains_exactly(FIRST_KEY))
        assert_that(config.state_dir, equal_to(self.root / OWNER / "state"))
        assert_that(config.servers, contains_inanyorder(*IDS))
        assert_that(config.me, has_properties(port=first_port(self.release), priority=10))
        assert_that(config.systems["ip"], has_properties(data=FIRST_DATA, exclusive=False))
        assert_that(config.systems["db"], has_properties(exclusive=True, lease=LEASE / 1000))

    def test_claims_have_their_hooks(self):
        hooks = f"{self.notes['root']}/hooks"
        for id in IDS:
            expected = [
                ("ip", datum, (f"{hooks}/ip_down",), {"interface": "lo0"}, (datum,))
                for datum in self.notes["served"][id]
            ]
            if id == OWNER:
                expected.append(("db", "main", (f"{hooks}/db_stop",), {}, ("main",)))
            claims = [
                (claim.system, claim.datum, claim.down, json.loads(claim.config), claim.members)
                for claim in self.journal(id).held()
                if claim.phase == Phase.HELD
            ]
            assert_that(claims, contains_inanyorder(*expected), id)

    def test_incarnation_is_kept(self):
        incarnations = {id: self.journal(id).incarnation for id in IDS}
        assert_that(incarnations, equal_to(self.notes["incarnations"]))

    def test_drain_is_kept(self):
        assert_that(self.journal(OWNER).drained, empty())
        journal = self.journal(DRAINED)
        assert_that(journal.drained, equal_to({"ip", "db"}))
        if has(self.release, DRAIN_SCOPE):
            resources = has_entries(db=("main",), ip=has_length(4))
            assert_that(journal.drain_scope, has_properties(node=True, resources=resources))

    def test_each_voter_has_its_grant(self):
        number = (self.notes["incarnations"][OWNER], 1)
        grant = has_properties(node=OWNER, number=number, lease=LEASE)
        for id in IDS:
            journal = self.journal(id)
            assert_that(journal.grants(), has_entries({("db", "main"): grant}), id)
            assert_that(journal.has_grants_of(id), id)

    def test_events_are_kept_and_opening_adds_none(self):
        for id in IDS:
            events = [[event.id, event.kind, event.text] for event in self.journal(id).events(1000)]
            assert_that(events, equal_to(self.notes["events"][id]), id)

    def test_crash_is_remembered(self):
        down = has_properties(kind="down")
        if has(self.release, EVENT_DETAILS):
            down = has_properties(kind="down", about=has_properties(source=RETURNED))
        assert_that(self.journal(OWNER).events(1000), has_item(down))
        journal = self.journal(RETURNED)
        if has(self.release, TRUST):
            assert_that(journal.trust("ip"), has_properties(level=1))
        if self.release in VOTED_DOWN:
            assert_that(journal.downs_since(float("inf")), equal_to(1))


@for_each_release(globals(), since=REVISIONS)
class Revisions(Unpacked):
    def history(self, id):
        return RevisionHistory(self.root / id / "state" / "revisions", maybeDeferred)

    def test_last_revision_has_the_new_key_and_each_node_keeps_its_vote(self):
        for id in IDS:
            state = active_config.stored(self.path, self.root / id / "state", lambda: "new")
            revision = decode(state.document)
            assert_that(revision, has_properties(number=5, keys=[self.notes["key"]]))
            assert_that(revision.members, has_entries({id: state.disk}))
            data = revision.file["cluster"]["system"]["ip"]["data"]
            assert_that(data, contains_exactly(*FIRST_DATA, ADDED))
            assert_that(decode(state.former), has_properties(number=2, keys=[FIRST_KEY]))

    def test_history_has_the_files_and_keys_of_all_revisions(self):
        for id in IDS:
            history = self.history(id)
            files = [self.successResultOf(history.answer({"number": n})) for n in range(1, 6)]
            contents = [
                (answer["file"]["key"], len(answer["file"]["cluster"]["system"]["ip"]["data"]))
                for answer in files
            ]
            expected = [(FIRST_KEY, 3), (FIRST_KEY, 4), *[(self.notes["key"], 4)] * 3]
            assert_that(contents, equal_to(expected), id)
            keys = set(self.successResultOf(history.keys()))
            assert_that(keys, equal_to({FIRST_KEY, self.notes["key"]}))

    def test_invitation_has_the_key_and_the_servers(self):
        content = invitation.read([self.notes["invitation"].encode()])
        servers = contains_inanyorder(*IDS, "flip3")
        assert_that(content, has_entries(id="flip3", key=self.notes["key"], servers=servers))


@for_each_release(globals(), since=ALERTS)
class Alerts(Unpacked):
    def test_sent_report_is_remembered(self):
        (channel,) = storage.decode(self.journal(OWNER).alerts).values()
        report = has_properties(code="node-down", node=RETURNED, is_told=True, openings=1)
        assert_that(channel.problems, contains_exactly(report))
