"""`flip.process.reactor`, with Twisted's real reactors."""

import subprocess
import sys

from hamcrest import assert_that, equal_to
from twisted.trial.unittest import SynchronousTestCase

REPLACED_METHODS = """
from flip.process.reactor import daemon_reactor
reactor = daemon_reactor()
print(*(name for name in vars(reactor) if callable(getattr(type(reactor), name, None))))
"""
LOADS_TLS_LATER = """
import sys
from flip.process.reactor import daemon_reactor
daemon_reactor()
import flip.node.daemon
print("OpenSSL" in sys.modules)
from twisted.internet import endpoints
print(endpoints.TLSMemoryBIOFactory is not None)
"""
KEEPS_TLS = """
import contextlib
from flip import tap
with contextlib.suppress(SystemExit):
    tap.makeService({"config": "absent.json", "id": None})
from twisted.internet import interfaces, reactor
print(interfaces.IReactorSSL.providedBy(reactor))
"""


class ReactorTests(SynchronousTestCase):
    def test_only_the_clock_of_the_reactor_is_replaced(self):
        output = subprocess.check_output([sys.executable, "-c", REPLACED_METHODS], text=True)
        assert_that(output.split(), equal_to(["seconds"]))

    def test_application_that_embeds_a_node_keeps_tls(self):
        ran = subprocess.run([sys.executable, "-c", KEEPS_TLS], capture_output=True, text=True)
        assert_that(ran.stdout.split(), equal_to(["True"]))

    def test_tls_is_loaded_on_demand(self):
        output = subprocess.check_output([sys.executable, "-c", LOADS_TLS_LATER], text=True)
        assert_that(output.split(), equal_to(["False", "True"]))
