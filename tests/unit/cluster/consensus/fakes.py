"""A simple format of revisions, for tests of Paxos itself."""

import json
from zlib import crc32


class JsonRevisions:
    """A `RevisionFormat` in which a revision lists the checksums of its ancestors."""

    def number(self, document):
        return len(json.loads(document)["earlier"])

    def follows(self, later, earlier):
        return crc32(earlier) in json.loads(later)["earlier"]

    def same_file(self, before, after):
        return False

    def base(self, state, document):
        return state.base


class NumberedRevisions(JsonRevisions):
    """A `RevisionFormat` in which a revision starts with its number, and has no ancestors."""

    def number(self, document):
        return int(document[:1])

    def follows(self, later, earlier):
        return False
