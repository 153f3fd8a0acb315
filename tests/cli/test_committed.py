"""`flip plan` and `flip simulate` with the committed placement of a local node."""

import json
from pathlib import Path

from hamcrest import assert_that, contains_string, equal_to, not_

from flip.consensus.acceptor_store import AGREEMENT, AcceptorState, serialized
from flip.consensus.revision import encode, first, shared
from flip.consensus.successors import with_file
from tests.cli.case import CommandCase
from tests.cluster.case import larger
from tests.reconfiguration.case import data_of, with_data


class CommittedTests(CommandCase):
    """A command has removed the first of six data points; the file still has it."""

    def setUp(self):
        super().setUp()
        self.state = Path(self.mktemp()).resolve()
        self.state.mkdir()
        self.description = larger(3, 6, state_dir=str(self.state), control="/tmp/none")
        file = shared(self.description)
        before = first(file, dict.fromkeys(file["servers"], "disk"))
        self.revision = with_file(before, encode(before), with_data(file, *data_of(file)[1:]))
        page = AcceptorState("disk", 2, encode(self.revision), base=encode(file))
        (self.state / AGREEMENT).write_bytes(serialized(page))

    def output(self, command, *words):
        self.out.truncate(0)
        self.out.seek(0)
        assert_that(
            self.flip(command, "-c", self.write(), *words), equal_to(0), self.err.getvalue()
        )
        return self.out.getvalue()

    def owners(self, *words):
        shares = json.loads(self.output("plan", "--json", *words))["ip"]
        return {datum: id for id, data in shares.items() for datum in data}

    def test_outdated_and_updated_files_both_give_the_committed_owners(self):
        for data in (data_of(self.description), data_of(self.revision.file)):
            self.description = with_data(self.description, *data)
            assert_that(self.owners(), equal_to(self.revision.homes["ip"]))
            assert_that(self.output("plan"), contains_string("Placement: revision 2"))
        assert_that(self.owners("--file-only"), not_(equal_to(self.revision.homes["ip"])))

    def test_added_data_point_leaves_the_committed_owners_unchanged(self):
        self.description = with_data(self.description, "new", *data_of(self.revision.file))
        owners = self.owners()
        del owners["new"]
        assert_that(owners, equal_to(self.revision.homes["ip"]))

    def test_revision_with_the_same_ids_at_other_addresses_is_ignored(self):
        for server in self.description["servers"].values():
            server["ip"] = server["ip"].replace("10.", "11.")
        assert_that(self.output("plan"), contains_string("from the file alone"))

    def test_simulation_starts_with_the_committed_placement(self):
        answer = json.loads(self.output("simulate", "--duration", "5", "--json"))
        assert_that(answer["placement"], contains_string("revision 2"))
        owners = {one["datum"]: one["owners"][0] for one in answer["data"]}
        assert_that(owners, equal_to(self.revision.homes["ip"]))
