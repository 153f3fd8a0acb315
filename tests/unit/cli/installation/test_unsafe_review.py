"""`flip check` refuses an unsafe set-up, unless the node or its cluster already has it."""

import socket

from hamcrest import assert_that, contains_string, equal_to, is_not

from flip.cluster.consensus import host
from flip.cluster.consensus.acceptor_store import AGREEMENT, AcceptorState, serialized
from flip.cluster.consensus.host import LocalHost
from flip.cluster.consensus.revision import encode, shared
from flip.config import load
from flip.config.validation import readable_secrets
from tests.unit.units.case import UnitsCase

WRAPPER = {"Type": "oneshot", "RemainAfterExit": "yes"}
STRONG_KEY = "q3Zr8LwT1vXk5NbYc0HsJd7GmPa2UeRf9OiVt4KxWn8="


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

    def spread(self):
        """Configure four servers, of which three are not on loopback."""
        self.configure("a.service", verify={"tcp": "127.0.0.1:80"})
        self.description["key"] = STRONG_KEY
        servers = self.description["servers"]
        servers |= {f"web{n}": servers["web2"] | {"ip": f"198.51.100.{n}"} for n in (2, 3, 4)}
        self.write()

    def test_witness_is_refused_if_the_node_is_known_to_have_had_none(self):
        self.spread()
        self.description["witness"] = {"ping": ["198.51.100.254"]}
        self.write()
        for lacks_witness, exit_status in ((False, 0), (True, 2)):
            self.store(lacks_witness=lacks_witness)
            assert_that(self.check(exit_status), contains_string("witness: unsafe:"))

    def test_readable_key_is_refused_if_it_is_known_to_have_been_private(self):
        self.spread()
        self.patch(host, "chmod_for_key", lambda config: "chmod o-r flip.json")
        for had_private_key, exit_status in ((False, 0), (True, 2)):
            self.store(had_private_key=had_private_key)
            output = self.check(exit_status)
            assert_that(output, contains_string("chmod o-r flip.json"))
            assert_that(output, is_not(contains_string("--file-only")))

    def test_readable_secret_is_refused_if_it_is_new_or_has_been_private(self):
        self.spread()
        self.store()
        self.patch(readable_secrets, "chmod_for", lambda file: "chmod o-r flip.json")
        self.description["alert"] = {"webhook": "https://chat.example.org/hooks/Xq7"}
        self.write()
        self.check(2)
        for had_private_secrets, exit_status in ((False, 0), (True, 2)):
            self.store(had_private_secrets=had_private_secrets)
            assert_that(self.check(exit_status), contains_string("alert.webhook: unsafe:"))

    def test_minority_quorum_is_refused_without_the_advice_to_force_a_start(self):
        self.configure("a.service", verify={"tcp": "127.0.0.1:80"}, exclusive=False)
        self.description["servers"]["web3"] = {"ip": "127.0.0.3"}
        self.description["quorum"] = 1
        self.write()
        output = self.check(2)
        assert_that(output, contains_string("quorum: unsafe: 1 of 3"))
        assert_that(output, is_not(contains_string("force-start")))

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
