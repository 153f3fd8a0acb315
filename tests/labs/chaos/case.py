"""Hand-written timelines for the tests of the checker."""

from hamcrest import assert_that, equal_to
from twisted.trial.unittest import SynchronousTestCase

from tests.labs.chaos.clusters import VIPS
from tests.labs.chaos.promises import judge
from tests.labs.chaos.timeline import Event, Fact, Verb, replay

FIVE = "+abcde servers, +abcde voters"
A_ISOLATED = "+a cut b, +b cut a, +a cut c, +c cut a"
A_OFF = "+a down, +a off, -a holds R, -a answers R"
A_RELEASES = "-a holds R, -a answers R"
B_SERVES = "+b holds R, +b answers R"


class TimelineCase(SynchronousTestCase):
    """Host a serves the resource R from time 1, and the timeline ends at 400."""

    resource = VIPS[0]
    cluster = "+abc servers, +abc voters"

    def expect(self, script, *breaches, stalls=()):
        events = []
        for at, changes in {0: self.cluster, 1: "+a holds R, +a answers R", **script}.items():
            for change in changes.replace("R", self.resource.name).split(", "):
                host, verb, *target = change[1:].split()
                events.append(Event(at, change[0] == "+", Fact(host, Verb(verb), *target)))
        found = judge(replay(events, 400, stalls), [self.resource])
        assert_that(tuple(breach.excuse or breach.name for breach in found), equal_to(breaches))
