"""The parts can still be constructed with the callbacks of the released signatures."""

from hamcrest import assert_that, contains_string, equal_to, has_item, none

from flip.addresses.assignment.maintainer import AddressMaintainer
from flip.addresses.assignment.repair import Repair
from flip.addresses.diagnosis.links import LinkMonitor
from flip.addresses.neighbours.conflicts import ConflictDetector
from flip.addresses.neighbours.unmanaged import UnmanagedAddressCheck
from flip.addresses.peers.duplicates import DuplicateWatch
from flip.addresses.service import AddressService
from tests.addresses.case import ProviderCase, addresses
from tests.addresses.service_case import AddressesCase
from tests.configuration import config
from tests.kernel.fake import ETH0, on
from tests.reconciler.fakes import roster_of

ONE, MAC = "10.0.0.1", "02:00:00:00:00:99"


def ignore(*args):
    pass


class ServiceTests(AddressesCase):
    """A service that is constructed before the reconciler, and given it in `start`."""

    def make_provider(self, systems, recorded):
        self.addresses = AddressService(
            self.clock,
            self.kernel,
            systems,
            recorded,
            rng=self.rng,
            together=self.journal.batch,
            note=self.note,
            ended=self.note,
            trouble=self.alarm,
        )
        self.addresses.switch(self.config, systems)
        self.addresses.resume({})
        self.successResultOf(self.addresses.extend(0.0))
        assert_that(self.addresses.status("ip", ONE), none())
        return self.addresses.provider

    def start_service(self):
        self.addresses.start(self.config, self.reconciler, self.membership.roster)

    def test_service_acquires_its_address_and_reports_its_status(self):
        self.build()
        (mine,) = self.claims()
        assert_that(self.kernel.ips(), equal_to([mine]))
        assert_that(self.addresses.status("ip", mine)["interface"], equal_to("eth0"))

    def test_link_monitor_reports_a_failure_and_its_end(self):
        self.build()
        began, ended = [], []
        links = LinkMonitor(
            self.clock,
            self.kernel,
            {"ip": self.systems[0]},
            self.reconciler.eligibility,
            ignore,
            note=lambda kind, text: began.append(kind),
            ended=lambda kind, text: ended.append(kind),
        )
        links.link_changed("eth0", ETH0._replace(up=False))
        assert_that((began, ended), equal_to((["link"], [])))
        links.link_changed("eth0", ETH0)
        assert_that(ended, equal_to(["link"]))


class PartTests(ProviderCase):
    """The parts below the service."""

    def test_removed_address_is_restored_and_reported(self):
        restored, vanished = [], []
        parts = self.clock, self.kernel, self.managed
        maintainer = AddressMaintainer(
            *parts, self.lifetimes, restored=restored.extend, lost=ignore, trouble=ignore
        )
        repair = Repair(*parts, maintainer, restored=ignore, note=ignore, vanished=vanished.append)
        self.run_call("alive", ONE)
        repair.vanished(on(ONE))
        self.pass_time(1)
        assert_that([one.point for one in restored], equal_to([("ip", ONE)]))
        assert_that(vanished, equal_to([("ip", ONE)]))

    def test_unmanaged_address_is_reported_once_it_is_configured(self):
        self.kernel.add(on(ONE, 24))
        check = UnmanagedAddressCheck(self.clock, self.kernel, {}, self.managed, ignore)
        check.switch({"ip": addresses()})
        check.evaluate()
        self.pass_time(2)
        assert_that(check.points, equal_to({("ip", ONE)}))

    def test_duplicate_raises_an_alarm(self):
        alarms, systems, settings = [], {"ip": addresses()}, config(addresses())
        watch = DuplicateWatch(
            self.clock,
            self.kernel,
            settings,
            systems,
            self.managed,
            lambda: conflicts,
            lambda code, message, subject: alarms.append(message),
        )
        conflicts = ConflictDetector(
            self.clock,
            self.kernel,
            roster_of(settings),
            systems,
            inherited=lambda name, member: (),
            pending=ignore,
            configured=lambda name, datum: ((datum,), '{"interface": "eth0"}'),
            mark=ignore,
            note=ignore,
            ended=ignore,
            held=self.managed.__contains__,
            remind=ignore,
            duplicated=watch.report,
        )
        conflicts.ready = True
        watch.switch(settings, systems)
        self.run_call("alive", ONE)
        self.kernel.neighbours[ONE] = MAC
        watch.sweep_soon()
        self.pass_time(10)
        assert_that(alarms, has_item(contains_string(MAC)))
