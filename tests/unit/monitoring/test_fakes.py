"""The fakes of the monitoring, web and health check tests match their interfaces."""

from types import SimpleNamespace

from twisted.internet.interfaces import IResolutionReceiver, ITransport
from twisted.trial.unittest import SynchronousTestCase
from zope.interface.verify import verifyObject

from flip.base.raised_alarm import ReportAlarm
from flip.control.web.connection import ConnectionSite
from flip.monitoring.history.notify import EventRunner
from flip.reconciler.checks.prober import LinkSource
from tests.support.alarms import Alarms
from tests.support.interfaces import verify
from tests.unit.control.web.client import Client
from tests.unit.control.web.sites import FixedSite
from tests.unit.monitoring.fakes import FakePrograms
from tests.unit.reconciler.checks.fakes import Receiver, Source


class FakeTests(SynchronousTestCase):
    def test_fixed_site_is_a_connection_site(self):
        verify(FixedSite(), ConnectionSite)

    def test_client_is_a_transport(self):
        verifyObject(ITransport, Client(FixedSite()))

    def test_alarms_accept_every_report(self):
        verify(SimpleNamespace(__call__=Alarms().set), ReportAlarm)

    def test_fake_programs_are_an_event_runner(self):
        verify(FakePrograms(), EventRunner)

    def test_source_is_a_link_source(self):
        verify(Source(), LinkSource)

    def test_receiver_is_a_resolution_receiver(self):
        verifyObject(IResolutionReceiver, Receiver())
