"""The adapters for d5be8e7 and 8b399aa, called as programs for those releases call them."""

import io
import sqlite3
from argparse import Namespace
from contextlib import redirect_stderr, redirect_stdout
from importlib import import_module
from ipaddress import ip_interface
from types import SimpleNamespace
from unittest.mock import MagicMock, patch

from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.kdf.hkdf import HKDF
from hamcrest import assert_that, contains_string, equal_to, has_length, has_properties
from twisted.python.failure import Failure
from twisted.trial.unittest import SynchronousTestCase

from flip.control import client
from flip.kernel.arp_ndp import frames
from flip.kernel.interface import AddAddress, Address, Link

MAC = bytes.fromhex("020000000001")


def released(name):
    return import_module(f"flip.{name}")


class CommandTests(SynchronousTestCase):
    """The modules of single commands."""

    def setUp(self):
        self.sent, self.stored = [], True
        self.patch(client, "request", self.request)
        for module in "adapters.cli", "cli.maintenance.node_commands":
            self.patch(released(module), "control_socket", lambda args: "unused")

    def request(self, socket, command, timeout=None, **arguments):
        if command == "drain-progress":
            return {"state": "moving"}
        self.sent.append((command, arguments["system"]))
        return self.stored

    def test_each_module_runs_its_own_command(self):
        names = ["drain", "undrain", "release", "retry"]
        for name in names:
            with redirect_stdout(io.StringIO()):
                status = released(f"cli.{name}").run(Namespace(system="web", datum="a", force=True))
            assert_that(status, equal_to(0))
        changes = [request for request in self.sent if request != ("drain-time", "web")]
        assert_that(changes, equal_to([(name, "web") for name in names]))

    def test_ask_fails_if_the_node_cannot_store_the_command(self):
        ask, args = released("cli.drain").ask, Namespace(system="web")
        with redirect_stdout(io.StringIO()) as output, redirect_stderr(io.StringIO()) as errors:
            statuses = [ask(args, "drain", "Done.")]
            self.stored = False
            statuses.append(ask(args, "drain", "Done."))
        assert_that((statuses, output.getvalue()), equal_to(([0, 1], "Done.\nDone.\n")))
        assert_that(errors.getvalue(), contains_string("restart"))


class ConfigTests(SynchronousTestCase):
    """Validation."""

    def test_validator_rejects_a_list(self):
        assert_that(released("config.shape").validator().is_valid([]), equal_to(False))

    def test_only_repeated_strings_count(self):
        repeated = released("config.fit").has_repeated_texts
        assert_that([repeated(["a", "a"]), repeated(["a", 1, 1])], equal_to([True, False]))

    def test_is_address_takes_text(self):
        assert_that(released("config.fit").is_address(text="192.0.2"), equal_to(False))

    def test_data_warnings_are_those_of_the_configuration(self):
        doubts = released("config.doubts")
        with patch("flip.adapters.config.faults", lambda config: iter([config])):
            found = list(doubts.data("given", doubts.Host((), 0o600)))
        assert_that(found, equal_to(["given"]))

    def test_host_needs_only_interfaces_and_mode(self):
        host = released("config.doubts").Host({"eth0"}, 0o600)
        assert_that(host, has_properties(interfaces={"eth0"}, mode=0o600, mounts={}))


class AddressTests(SynchronousTestCase):
    """Announcements and lifetimes."""

    def gratuitous(self, last):
        own = bytes([192, 0, 2, last])
        return [frames.gratuitous_request(MAC, own), frames.gratuitous_reply(MAC, own)]

    def test_frames_for_an_address_without_gateways(self):
        found = released("hooks.announce").frames_for("absent0", MAC, ip_interface("192.0.2.1/24"))
        assert_that(found, equal_to(self.gratuitous(1)))

    def test_addresses_are_announced_one_after_another(self):
        addresses = [Address("absent0", f"192.0.2.{last}", 32) for last in (1, 2)]
        links = {"absent0": Link(2, "absent0", MAC, up=True, announces=True)}
        found = released("addresses.announcement").announcement(addresses, links)
        expected = [("absent0", frame) for last in (1, 2) for frame in self.gratuitous(last)]
        assert_that(list(found), equal_to(expected))

    def test_announce_sends_three_rounds_on_ethernet_only(self):
        announce = released("hooks.announce").announce
        for kind, expected in (1, 3 * self.gratuitous(1)), (772, []):
            with patch("flip.adapters.kernel.socket") as module:
                packets = module.socket.return_value.__enter__.return_value
                packets.getsockname.return_value = "absent0", 0, 0, kind, MAC
                announce("absent0", ip_interface("192.0.2.1/24"))
            assert_that([one.args[0] for one in packets.send.call_args_list], equal_to(expected))

    def test_puts_labels_only_ipv4_addresses(self):
        four, six = Address("eth0", "192.0.2.1", 32), Address("eth0", "2001:db8::1", 128)
        assignment = SimpleNamespace(addresses=(four, six), label="web")
        kept = released("holdings.address.kept").Kept(("web", "a"), assignment)
        expected = [AddAddress(four, 5, "web", 9.0), AddAddress(six, 5, None, 9.0)]
        assert_that(kept.puts(5, 9.0), equal_to(expected))

    def test_lifetimes_report_the_kernel_lease(self):
        web = SimpleNamespace(
            addressing=SimpleNamespace(kernel_lease=9, shared_lease=False), exclusive=False, data=()
        )
        lifetimes = released("holdings.address.lifetimes").Lifetimes({"web": web})
        assert_that([lifetimes.lease("web"), lifetimes.lease("other")], equal_to([9, 0]))


class OtherTests(SynchronousTestCase):
    """The journal, hook failures, keys and the simulation."""

    def test_store_forgets_one_record(self):
        database = sqlite3.connect(":memory:")
        store = released("holdings.store").Store(database)
        self.addCleanup(store.close)
        database.executemany("INSERT INTO held VALUES ('web', ?, 1, '[]', '{}', NULL)", "ab")
        store.forget("web", "a")
        assert_that(database.execute("SELECT datum FROM held").fetchall(), equal_to([("b",)]))

    def test_trouble_logs_an_unexpected_failure(self):
        text = released("holdings.holding").trouble(Failure(OSError("no memory")))
        assert_that(text, equal_to("no memory"))
        assert_that(self.flushLoggedErrors(OSError), has_length(1))

    def test_derive_returns_the_released_cipher(self):
        key, nonce = b"k" * 32, bytes(12)
        info = b"flip packet\0" + (7).to_bytes(8, "big") + b"a"
        sealed = AESGCM(HKDF(SHA256(), 32, None, info).derive(key)).encrypt(nonce, b"text", None)
        cipher = released("wire.seal").derive(key, "a", 7)
        assert_that(cipher.decrypt(nonce, sealed, None), equal_to(b"text"))

    def test_machine_reports_the_records_on_its_disk(self):
        machine = object.__new__(released("simulation.machine").Machine)
        machine.disk = SimpleNamespace(recorded=lambda: {("web", "a")})
        assert_that(machine.recorded(), equal_to({("web", "a")}))

    def test_child_reports_its_exit_to_a_protocol(self):
        for code, expected in (0, (0, None)), (3, (3, None)), (-9, (None, 9)):
            child, protocol = MagicMock(), MagicMock()
            released("holdings.child").Child.watch(child, protocol)
            received, ended = child.watch.call_args.args
            received(1, b"text")
            ended(code)
            protocol.childDataReceived.assert_called_once_with(1, b"text")
            reason = protocol.processEnded.call_args.args[0].value
            assert_that((reason.exitCode, reason.signal), equal_to(expected))

    def test_roster_learns_a_missing_list(self):
        roster, data = released("membership.roster").Roster("a", "ab", 2, {}), ("x", "y")
        digest = released("wire.claims").data_digest(data)
        roster["b"].missing = frozenset({digest})
        with patch.object(roster, "read_claims") as read_claims:
            roster.learn_lists({digest: data})
        assert_that(roster.lists, equal_to({digest: data}))
        read_claims.assert_called_once_with(["b"])

    def test_tool_returns_output_and_raises_unaccepted_errors(self):
        tool, error = released("hooks.tool").Tool, released("hooks.failure").Failure
        shell, failing = tool("sh", "dash"), ("-c", "echo exists >&2; exit 2")
        assert_that(shell.run("-c", "cat", stdin="text"), equal_to("text"))
        assert_that(shell.ask(*failing), equal_to((2, "", "exists")))
        assert_that(shell.run(*failing, accepted="Exists"), equal_to(""))
        self.assertRaises(error, shell.run, *failing)
        self.assertRaises(error, tool, "absent-tool", "absent")

    def test_roster_still_has_its_sets_of_members(self):
        roster = released("membership.roster").Roster("a", "ab", 2, {})
        expected = has_properties(others=("b",), left=set(), confirmed=set(), absent=set())
        assert_that(roster, expected)
