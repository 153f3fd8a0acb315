"""`flip check` refuses an unsafe set-up, unless the node or its cluster already has it."""

import socket

from hamcrest import assert_that, contains_string, equal_to, is_not

from flip.cluster.consensus.acceptor_store import AGREEMENT, AcceptorState, serialized
from flip.cluster.consensus.host import LocalHost
from flip.cluster.consensus.revision import encode, shared
from flip.config import load
from tests.units.case import UnitsCase

WRAPPER = {"Type": "oneshot", "RemainAfterExit": "yes"}


class CheckTests(UnitsCase):
    def setUp(self):
        super().setUp()
        self.systemd.install("a.service", "b.service", **WRAPPER)
        self.peer = socket.socket()
        self.addCleanup(self.peer.close)
        self.peer.bind(("127.0.0.2", 0))

    def configure(self, *units, **settings):
        super().configure(*units, **settings)
        servers = self.description["servers"]
        servers["web2"] |= {"ip": "127.0.0.2", "port": self.peer.getsockname()[1]}
        del servers["web3"]
        self.write()

    def store(self, **fields):
        """Give the node the state of a run with the present file."""
        file = LocalHost(str(self.path)).read().value
        state = AcceptorState("disk", base=encode(shared(file)), **fields)
        directory = load(self.path).state_dir
        directory.mkdir(exist_ok=True)
        (directory / AGREEMENT).write_bytes(serialized(state))

    def check(self, expected):
        exit_status = self.flip("check", "-c", str(self.path))
        output = " ".join((self.out.getvalue() + self.err.getvalue()).split())
        assert_that(exit_status, equal_to(expected), output)
        return output

    def test_new_cluster_is_refused_with_the_safe_line_and_the_way_to_restore(self):
        self.configure("a.service")
        output = self.check(2)
        for phrase in ('"verify": {', '"accept_unsafe": ["wrapper-without-verify"]', "force-start"):
            assert_that(output, contains_string(phrase))

    def test_way_to_restore_is_not_counted_as_a_problem(self):
        self.configure("a.service")
        assert_that(self.check(2), contains_string(": 1 problem "))

    def test_accepted_kind_is_not_mentioned(self):
        self.configure("a.service", accept_unsafe=["wrapper-without-verify"])
        assert_that(self.check(0), is_not(contains_string("wrapper")))

    def test_kind_without_a_legitimate_use_cannot_be_accepted(self):
        self.configure("a.service", verify={"tcp": "127.0.0.1:80"})
        for name in ("starts-at-boot", "all"):
            self.description["cluster"]["system"]["db"]["accept_unsafe"] = [name]
            self.write()
            assert_that(self.check(2), contains_string("accept_unsafe"))

    def test_stored_setup_is_a_warning_in_any_file_but_a_further_one_is_refused(self):
        self.configure("a.service")
        self.store()
        self.configure("a.service", retry_after=7000)
        assert_that(self.check(0), contains_string("a.service is only a wrapper"))
        self.configure("a.service", "b.service")
        assert_that(self.check(2), contains_string("b.service is only a wrapper"))

    def test_state_of_a_refused_start_excuses_nothing(self):
        self.configure("a.service")
        self.store(unadmitted=True)
        self.peer.listen()
        self.check(2)

    def test_replaced_host_is_only_warned_while_a_peer_runs(self):
        self.configure("a.service")
        self.peer.listen()
        output = self.check(0)
        assert_that(output, contains_string("a.service is only a wrapper"))
        assert_that(output, contains_string("serves nothing unless a peer already runs"))
