"""The listener for crashes, in memory and on a private bus."""

import subprocess
from pathlib import Path
from tempfile import TemporaryDirectory

from hamcrest import assert_that, empty, equal_to, has_length
from jeepney import DBusAddress, HeaderFields, new_signal
from twisted.internet import reactor, unix
from twisted.internet.error import ConnectError, ConnectionDone
from twisted.internet.testing import MemoryReactorClock, StringTransport
from twisted.python.failure import Failure
from twisted.trial.unittest import SynchronousTestCase, TestCase

from flip.units import crashes
from flip.units.bus import SYSTEM_SOCKET, system_socket
from flip.units.crashes import CrashListener
from flip.units.endings import PROBATION
from tests.support.marks import needs_processes
from tests.support.required import require
from tests.support.waiting import wait_in_reactor

MARKS = [needs_processes]

SERVICE = "w@a_1.service"
PATH = "/org/freedesktop/systemd1/unit/w_40a_5f1_2eservice"
SENDER = "sender='org.freedesktop.systemd1',"
OPEN_BUS = """<busconfig><listen>unix:path=%s</listen><policy context="default">
<allow send_destination="*"/><allow receive_sender="*"/></policy></busconfig>"""


def changed(name, value, path=PATH, destination=None, signature="s"):
    """Encode the signal for one property."""
    unit = DBusAddress(path, interface="org.freedesktop.DBus.Properties")
    signal = new_signal(
        unit, "PropertiesChanged", "sa{sv}as", ("a.b", {name: (signature, value)}, [])
    )
    if destination:
        signal.header.fields[HeaderFields.destination] = destination
    return signal.serialise(1)


class ListenerTests(SynchronousTestCase):
    def setUp(self):
        self.reactor = MemoryReactorClock()
        self.crashes = []
        self.listener = CrashListener(
            self.reactor, "bus", lambda *crash: self.crashes.append(crash), "auto-restart"
        )
        self.listener.watch([SERVICE])

    def connect(self, reply=b"DATA\r\nOK 0123\r\n"):
        self.protocol = self.reactor.unixClients.pop()[1].buildProtocol(None)
        self.transport = StringTransport()
        self.protocol.makeConnection(self.transport)
        self.protocol.dataReceived(reply)

    def end_run(self, result, states=("auto-restart", "auto-restart", "running"), **header):
        signals = [changed("Result", result, **header)]
        signals += [changed("SubState", state, **header) for state in states]
        for byte in b"".join(signals):
            self.protocol.dataReceived(bytes([byte]))

    def test_each_restart_after_a_failure_is_reported_once(self):
        self.connect()
        for result in ("success", "signal", "success", "watchdog"):
            self.end_run(result)
        assert_that(self.crashes, equal_to([(SERVICE, "signal"), (SERVICE, "watchdog")]))

    def test_other_units_and_failures_without_a_restart_are_ignored(self):
        self.connect()
        self.end_run("signal", path=f"{PATH}s")
        self.end_run("timeout", states=["failed"])
        assert_that(self.crashes, empty())

    def listen_for_failed_units(self):
        self.listener = CrashListener(
            self.reactor, "bus", lambda *crash: self.crashes.append(crash), "failed"
        )
        self.listener.watch([SERVICE])
        self.connect()

    def test_unit_that_fails_right_after_a_reload_is_not_reported(self):
        self.listen_for_failed_units()
        for state in ("reload", "reload-signal", "reload-notify"):
            self.end_run("success", states=[state])
            self.reactor.advance(2 * PROBATION)  # a slow reload
            self.end_run("exit-code", states=["running", "failed"])
        self.reactor.advance(PROBATION)
        self.end_run("signal", states=["running", "failed"])
        assert_that(self.crashes, equal_to([(SERVICE, "signal")]))

    def test_restart_right_after_a_reload_is_reported(self):
        self.connect()
        self.end_run("signal", states=["reload", "auto-restart"])
        assert_that(self.crashes, has_length(1))

    def test_listener_for_failed_units_reports_those_instead(self):
        self.listen_for_failed_units()
        self.end_run("signal")
        self.end_run("core-dump", states=["failed", "failed"])
        assert_that(self.crashes, equal_to([(SERVICE, "core-dump")]))

    def test_deactivation_is_reported_once_and_only_with_a_job(self):
        stopping = []
        self.listener = CrashListener(self.reactor, "bus", self.fail, "failed", stopping.append)
        self.listener.watch([SERVICE])
        self.connect()
        for job_id, expected in ((0, []), (7, [SERVICE])):
            self.protocol.dataReceived(changed("Job", (job_id, "/"), signature="(uo)"))
            for state in ("active", "deactivating", "deactivating", "inactive"):
                self.protocol.dataReceived(changed("ActiveState", state))
            assert_that(stopping, equal_to(expected))

    def test_only_broadcasts_of_systemd_count(self):
        self.connect()
        self.end_run("signal", destination=":1.7")
        assert_that(self.crashes, empty())
        assert_that(self.transport.value().count(SENDER.encode()), equal_to(1))

    def test_connection_and_subscription_are_restored(self):
        self.reactor.unixClients.pop()[1].clientConnectionFailed(None, Failure(ConnectError()))
        self.listener.watch([SERVICE])
        self.connect(b"REJECTED\r\n")
        assert_that(self.transport.disconnecting)
        self.protocol.connectionLost(Failure(ConnectionDone()))
        self.listener.watch([SERVICE])
        self.connect()
        self.listener.watch([SERVICE])
        assert_that(self.transport.value().count(b"Subscribe"), equal_to(2))
        self.end_run("signal")
        assert_that(self.crashes, has_length(1))

    def test_stop_closes_a_connection_that_is_still_being_made(self):
        self.listener.watch(())
        self.connect()
        assert_that(self.transport.disconnecting)

    def test_environment_can_name_the_bus(self):
        environ = {"DBUS_SYSTEM_BUS_ADDRESS": "unix:path=/a%20b,guid=01"}
        assert_that(system_socket(environ), equal_to("/a b"))
        assert_that(system_socket({}), equal_to(SYSTEM_SOCKET))


class RealBusTests(TestCase):
    async def test_signal_of_busctl_arrives_through_dbus_daemon(self):
        require("dbus-daemon", "busctl")
        directory = TemporaryDirectory(dir="/tmp")  # the path of a socket must be short
        self.addCleanup(directory.cleanup)
        socket = Path(directory.name, "bus")
        settings = socket.with_suffix(".conf")
        settings.write_text(OPEN_BUS % socket)
        daemon = subprocess.Popen(
            ["dbus-daemon", f"--config-file={settings}"], stderr=subprocess.DEVNULL
        )
        self.addCleanup(daemon.wait)
        self.addCleanup(daemon.kill)
        self.patch(crashes, "MATCH", crashes.MATCH.replace(SENDER, ""))  # busctl has no name
        found = []
        listener = CrashListener(
            reactor, str(socket), lambda *crash: found.append(crash), "auto-restart"
        )
        signal = (
            f"{PATH} org.freedesktop.DBus.Properties PropertiesChanged sa{{sv}}as a.b 6"
            " Job (uo) 7 /job Conditions a(sbbsi) 0 ExecStart a(sasbt) 1 sh 2 sh x true 9"
            " InvocationID ay 3 1 2 3 Result s core-dump SubState s auto-restart 1 ExecStop"
        )

        def closed():
            return not any(isinstance(reader, unix.Client) for reader in reactor.getReaders())

        def reported():
            listener.watch([SERVICE])
            emit = ["busctl", f"--address=unix:path={socket}", "emit", *signal.split()]
            subprocess.run(emit, capture_output=True)
            return found

        await wait_in_reactor(reactor, reported, "the crash is reported")
        listener.watch(())
        await wait_in_reactor(reactor, closed, "it has closed")
        assert_that(found, equal_to([(SERVICE, "core-dump")]))
