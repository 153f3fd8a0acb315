"""The released parts of the address provider and of the kernel layer."""

import math
from importlib import import_module
from ipaddress import ip_interface
from pathlib import Path

from hamcrest import assert_that, close_to, contains_string, equal_to, has_item, has_length, none
from twisted.internet.defer import Deferred
from twisted.trial.unittest import SynchronousTestCase

from flip.adapters import secondaries
from flip.guard.interface import Deadline
from flip.kernel.interface import AddAddress, RemoveAddress
from tests.addresses import case
from tests.addresses.conflict_case import ConflictsCase
from tests.addresses.service_case import AddressesCase
from tests.kernel.case import ADDRESS, ChangesTestCase
from tests.kernel.fake import ETH0, on

ONE, MAC = "10.0.0.1", "02:00:00:00:00:99"
POINT = "ip", ONE


def released(name):
    return import_module(f"flip.holdings.address.{name}")


def ignore(*args):
    pass


class ServiceTests(AddressesCase):
    """A service that reports its alarms as text."""

    def make_provider(self, systems, recorded):
        self.troubles = []
        given = {"together": self.journal.batch, "note": self.note, "trouble": self.troubles.append}
        addresses = released("addresses").Addresses
        self.addresses = addresses(self.clock, self.kernel, systems, recorded, **given)
        return self.addresses.provider

    def start_service(self):
        self.addresses.start(self.config, self.reconciler, self.membership.roster)

    def test_service_acquires_and_reports_a_trouble_and_its_end(self):
        self.build()
        (mine,) = self.claims()
        assert_that(self.kernel.ips(), equal_to([mine]))
        report = self.addresses._host.maintainer._alarm
        for problem in "refused", "refused", None:
            report(problem)
        assert_that(self.troubles, equal_to(["refused", None]))

    def test_links_exclude_the_node_until_the_interface_recovers(self):
        self.build()
        eligibility, recovered = self.reconciler.eligibility, []
        links = released("links").Links(
            self.kernel, {"ip": self.systems[0]}, fitness=eligibility, recovered=recovered.append
        )
        links.link_changed("eth0", ETH0._replace(up=False))
        assert_that(eligibility.state("ip").name, equal_to("UNFIT"))
        links.link_changed("eth0", ETH0)
        assert_that(recovered, equal_to(["ip"]))


class ExclusiveTests(case.ProviderCase):
    """An upkeep that schedules its own renewals."""

    systems = (case.addresses(exclusive=True, lease=5.0, voters=("me", "flip1", "flip2")),)

    def setUp(self):
        super().setUp()
        self.named = {"ip": self.systems[0]}
        parts = self.clock, self.kernel, self.named, self.managed, self.lifetimes
        self.upkeep = released("upkeep").Upkeep(
            *parts, restored=ignore, lost=ignore, trouble=ignore
        )
        self.guard = released("guard").KernelGuard(
            self.provider, self.lifetimes, upkeep=self.upkeep
        )
        self.arm(1003.0)
        self.run_call("alive", ONE)

    def arm(self, at):
        self.guard.arm({POINT: Deadline(at, case.call("down", ONE))})

    def test_later_deadline_is_renewed_at_once_and_then_exactly(self):
        self.arm(1005.5)
        self.clock.advance(0)
        assert_that(self.managed[POINT].term.ends, equal_to(1005.0))
        self.pass_time(1, 0.01)
        assert_that(self.managed[POINT].term.ends, close_to(1005.5, 0.1))

    def test_renewals_run_from_start_to_stop(self):
        self.upkeep.start()
        self.lifetimes.arm("ip", [ONE], 1010.0)
        self.pass_time(2)
        assert_that(self.managed[POINT].term.ends, close_to(1007.0, 0.5))
        self.upkeep.stop()
        self.lifetimes.arm("ip", [ONE], 1020.0)
        self.pass_time(3)
        assert_that(self.managed[POINT].term.ends, close_to(1007.0, 0.5))

    def test_exact_takes_a_data_point(self):
        lifetimes = released("lifetimes").Lifetimes(self.named)
        assert_that(lifetimes.exact(POINT, 0.0), none())
        lifetimes.arm("ip", [ONE], 3.5)
        assert_that(lifetimes.exact(point=POINT, now=0.0), close_to(0.5, 0.1))

    def test_kept_has_the_fields_of_its_term(self):
        held = self.managed[POINT]
        kept = released("kept").Kept(POINT, held.assignment, 7.0)
        assert_that((kept.ends, kept.asked), equal_to((7.0, -math.inf)))
        kept.asked = 9.0
        assert_that((kept.term.asked, held.ends), equal_to((9.0, held.term.ends)))

    def test_announcer_announces_what_is_kept(self):
        self.kernel.announced.clear()
        announcer = released("announcer").Announcer(
            self.clock, self.kernel, self.named, kept=lambda address: True
        )
        announcer.tell([self.managed[POINT]])
        assert_that(self.kernel.announced, has_item((1000, (on(ONE),))))


class ConflictTests(ConflictsCase):
    """A detector with the callbacks of the first release."""

    system = case.addresses(on_conflict="wait")

    def test_host_that_answers_is_reported(self):
        conflicts = released("conflicts").Conflicts(
            self.clock,
            self.kernel,
            self.roster,
            {"ip": self.system},
            inherited=lambda name, member: (),
            pending=lambda name, datum: True,
            configured=lambda name, datum: ((datum,), '{"interface": "eth0"}'),
            mark=ignore,
            note=lambda kind, text: self.notes.append(text),
        )
        conflicts.ready, self.kernel.neighbours[ONE] = True, MAC
        conflicts.obstacle(*POINT)
        self.clock.pump([0.25] * 12)
        assert_that(self.notes, has_item(contains_string(MAC)))


class KernelTests(ChangesTestCase):
    """The parts of a `LinuxKernel`, over a scripted kernel."""

    def test_changes_of_both_releases_add_and_remove(self):
        kernel, address = self.kernel, ADDRESS
        now, parts = self.harness.reactor.seconds, (kernel._table, kernel._watch, kernel._exchange)
        pace, resetter = kernel._exchange._pace, kernel._changes._resetter
        for changes in (
            import_module("flip.addresses.changes").Changes(now, *parts),
            import_module("flip.kernel.changes").Changes(now, pace, *parts, farewell=resetter),
        ):
            for change, present in (AddAddress(address), True), (RemoveAddress(address), False):
                assert_that(self.successResultOf(changes.make([change])), equal_to([None]))
                assert_that(address in kernel.addresses(), equal_to(present))

    def test_packets_need_only_one_socket(self):
        packets = import_module("flip.addresses.packets").Packets(
            self.harness.reactor, self.kernel._exchange._pace
        )
        sock = self.kernel._sockets.packets()
        packets.open(sock)
        self.successResultOf(Deferred.fromCoroutine(packets.send([("eth0", bytes(60))])))
        packets.close()
        assert_that(sock.sent, has_length(1))


class OtherTests(SynchronousTestCase):
    """Secondary addresses and schema keywords."""

    def test_removal_restores_secondaries_unless_they_are_promoted(self):
        module, directory = import_module("flip.hooks.secondaries"), Path(self.mktemp()).absolute()
        directory.mkdir()
        self.patch(secondaries, "INTERFACES", str(directory))
        (program := directory / "ip").write_text(
            "#!/bin/sh\n"
            "echo 2: eth0 inet 10.0.0.1/24 scope global eth0 valid_lft forever\n"
            "echo 2: eth0 inet 10.0.0.2/24 scope global secondary eth0 valid_lft 9sec\n"
        )
        program.chmod(0o700)
        ip, address = secondaries.Tool(str(program), "none"), ip_interface("10.0.0.1/24")

        def removal():
            with module.safe_neighbours(address, "eth0") as promoted:
                return module.removal(ip, address, "eth0", promoted)

        expected = [
            "addr add 10.0.0.2/32 dev eth0",
            "addr del 10.0.0.1/24 dev eth0",
            "addr add 10.0.0.2/24 dev eth0 scope global valid_lft 9",
            "addr del 10.0.0.2/32 dev eth0",
        ]
        assert_that(removal(), equal_to(expected))
        (directory / "eth0").mkdir()
        assert_that(removal(), equal_to([expected[1]]))
        assert_that((directory / "eth0/promote_secondaries").read_text(), equal_to("1"))

    def test_each_check_tests_its_keyword(self):
        checks, schema = import_module("flip.config.fit").CHECKS, {"properties": {"a": {}}}
        for keyword, asked, good, bad in (
            ("type", "string", "a", 1),
            ("minimum", 2, 2, 1),
            ("format", "ip", "10.0.0.1", "a"),
            ("uniqueItems", True, ["a"], ["a", "a"]),
            ("required", ["a"], {"a": 1}, {}),
            ("properties", {"a": {"type": "string"}}, {"a": "a", "b": 1}, {"a": 1}),
            ("additionalProperties", False, {"a": 1}, {"b": 1}),
        ):
            results = [checks[keyword](value, asked, schema) for value in (good, bad)]
            assert_that(results, equal_to([True, False]), keyword)
