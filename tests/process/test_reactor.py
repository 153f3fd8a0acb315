"""`flip.process.reactor`, with Twisted's real reactors."""

import subprocess
import sys

from hamcrest import assert_that, close_to, equal_to
from twisted.internet.selectreactor import SelectReactor
from twisted.trial.unittest import SynchronousTestCase

from flip.process.reactor import skip_obsolete_timers

LOADS_TLS_LATER = """
import sys
from flip.process.reactor import daemon_reactor
daemon_reactor()
import flip.daemon
print([name for name in ("OpenSSL", "jsonschema") if name in sys.modules])
from twisted.internet import endpoints
print(endpoints.TLSMemoryBIOFactory is not None)
"""


class ReactorTests(SynchronousTestCase):
    def test_sleeps_through_cancelled_timers(self):
        reactor = SelectReactor()
        self.addCleanup(reactor.waker.connectionLost, None)
        skip_obsolete_timers(reactor)
        soon, later = reactor.callLater(100, print), reactor.callLater(5000, print)
        assert_that(reactor.timeout(), close_to(100, 50))
        soon.cancel()
        assert_that(reactor.timeout(), close_to(5000, 50))
        later.cancel()
        assert_that((reactor.timeout(), reactor._cancellations), equal_to((None, 0)))

    def test_tls_is_loaded_on_demand(self):
        output = subprocess.check_output([sys.executable, "-c", LOADS_TLS_LATER], text=True)
        assert_that(output.split(), equal_to(["[]", "True"]))
