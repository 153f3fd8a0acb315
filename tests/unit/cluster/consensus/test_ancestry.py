"""Whether one revision descends from another, which decides what an operator is told."""

from hamcrest import assert_that, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.consensus.base import has_diverged
from flip.cluster.consensus.revision import REMEMBERED, decode, encode, first
from flip.cluster.consensus.service import _EncodedRevisions
from flip.cluster.consensus.successors import after, with_file
from tests.unit.cluster.consensus.files import FILE


def descendant(document, generations):
    for _ in range(generations):
        document = encode(after(decode(document), document))
    return document


class AncestryTests(SynchronousTestCase):
    """Two histories that part after a common revision."""

    def setUp(self):
        self.common = encode(first(FILE, dict.fromkeys("abcd", "disk")))
        changed = FILE | {"ping_timeout": 900}
        self.rival = encode(with_file(decode(self.common), self.common, changed))

    def test_overtaken_proposal_counts_as_committed_only_if_it_is_an_ancestor(self):
        follows = _EncodedRevisions().follows
        assert_that(follows(descendant(self.rival, 2), self.rival), equal_to(True))
        assert_that(follows(descendant(self.common, 3), self.rival), equal_to(False))

    def test_divergence_is_noticed_with_a_full_list_of_ancestors(self):
        assert_that(has_diverged(self.rival, descendant(self.common, REMEMBERED)), equal_to(True))

    def test_forgotten_ancestor_is_no_divergence(self):
        latest = descendant(self.rival, REMEMBERED + 1)
        assert_that(has_diverged(self.rival, latest), equal_to(False))
