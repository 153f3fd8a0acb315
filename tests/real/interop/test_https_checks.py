"""HTTPS checks against a real server that uses the standard library's TLS."""

import errno
import os
import ssl
from http.server import BaseHTTPRequestHandler, HTTPServer
from importlib.util import find_spec
from pathlib import Path
from threading import Event, Thread, current_thread, main_thread
from unittest import mock

from hamcrest import assert_that, contains_string, equal_to, matches_regexp, none
from twisted.internet import reactor
from twisted.internet.tcp import Client
from twisted.trial.unittest import TestCase

from flip.config import Check
from flip.errors import CheckFailed
from flip.reconciler.checks import authorities
from flip.reconciler.checks.http import HttpProbe
from tests.support.waiting import wait_in_reactor
from tests.unit.control.web.certificates import write_pem

NAME = "www.example.com"
TIMEOUT = 60.0  # seconds; never reached


def is_disconnected():
    return not any(isinstance(one, Client) for one in reactor.getReaders())


class Page(BaseHTTPRequestHandler):
    def do_GET(self):
        self.server.hosts.append(self.headers["Host"])
        self.send_response(200)
        self.end_headers()

    def log_message(self, *_):
        pass


class PlainPage(Page):
    def handle(self):
        """Refuse the first bytes at once, as nginx does, without waiting for a line end."""
        self.request.recv(65536)
        self.wfile.write(b"HTTP/1.1 400 Bad Request\r\n\r\n")


class HttpsCheckTests(TestCase):
    skip = None if find_spec("OpenSSL") else "needs pyOpenSSL"

    def setUp(self):
        self.folder = Path(self.mktemp()).absolute()
        self.folder.mkdir()
        self.ca = write_pem(self.folder / "ca.pem", "Test CA")
        self.requested = []
        self.probes = {}

    def serve(self, page=Page, **certificate):
        self.server = server = HTTPServer(("127.0.0.1", 0), page)
        server.hosts, server.handle_error = [], lambda *_: None
        if page is Page:
            write_pem(self.folder / "server.pem", "server", **{"issuer": self.ca, **certificate})
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(self.folder / "server.pem")
            context.sni_callback = lambda _socket, name, _context: self.requested.append(name)
            server.socket = context.wrap_socket(server.socket, server_side=True)
        Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        self.addCleanup(server.server_close)
        self.addCleanup(server.shutdown)

    async def reason(self, **settings):
        """Probe once; return why the check fails, or None."""
        url = f"https://127.0.0.1:{self.server.server_port}/secret"
        check = Check("http", url, 200, 1.0, TIMEOUT, 1, 1, **{"ca_file": "ca.pem", **settings})
        timers = set(reactor.getDelayedCalls())
        try:
            await self.probes.setdefault(check, HttpProbe(reactor, check, self.folder)).look()
        except CheckFailed as error:
            return error.details
        finally:
            await wait_in_reactor(reactor, is_disconnected, "the probe disconnects")
            for timer in set(reactor.getDelayedCalls()) - timers:
                if timer.getTime() > reactor.seconds() + TIMEOUT:
                    timer.cancel()  # the limit on the connection's lifetime
        return None

    async def test_ip_address_is_verified_without_sni(self):
        self.serve()
        assert_that(await self.reason(), none())
        assert_that(self.requested, equal_to([None]))

    async def test_host_sets_the_header_and_sni(self):
        self.serve(host=NAME)
        assert_that(await self.reason(host=f"{NAME}:8443"), none())
        assert_that((self.requested, self.server.hosts), equal_to(([NAME], [f"{NAME}:8443"])))

    async def test_server_name_overrides_sni_but_not_the_header(self):
        self.serve(host="*.example.com")
        assert_that(await self.reason(host="inner", server_name=NAME), none())
        assert_that((self.requested, self.server.hosts), equal_to(([NAME], ["inner"])))

    async def test_any_certificate_passes_without_verification(self):
        self.serve(issuer=None, days=(-9, -2), host="other.example")
        assert_that(await self.reason(ca_file=None, verify=False, server_name=NAME), none())
        assert_that(self.requested, equal_to([NAME]))

    async def test_certificate_for_a_different_name_fails_before_the_request(self):
        self.serve(host=NAME)
        assert_that(await self.reason(), contains_string(f"is for {NAME}, not 127.0.0.1; set"))
        assert_that(await self.reason(host="a.example"), contains_string("not a.example; set"))
        assert_that(self.server.hosts, equal_to([]))

    async def test_expired_certificate_fails_with_its_date(self):
        self.serve(days=(-9, -2))
        expected = r"^https://127.0.0.1:\d+/\.\.\.: the certificate expired on [-\d]+ [:\d]+ UTC$"
        assert_that(await self.reason(), matches_regexp(expected))

    async def test_certificate_that_is_not_yet_valid_fails(self):
        self.serve(days=(2, 9))
        assert_that(await self.reason(), contains_string("the certificate is not valid before"))

    async def test_unknown_ca_is_named(self):
        self.serve()
        assert_that(await self.reason(ca_file=None), contains_string('unknown CA, "CN=Test CA"'))

    async def test_self_signed_certificate_passes_only_as_its_own_ca(self):
        self.serve(issuer=None)
        assert_that(await self.reason(), contains_string("the certificate is self-signed"))
        assert_that(await self.reason(ca_file="server.pem"), none())

    async def test_server_without_tls_is_reported(self):
        self.serve(PlainPage)
        assert_that(await self.reason(), contains_string("the server does not speak TLS"))

    async def test_unusable_ca_file_is_reported(self):
        self.serve()
        (self.folder / "text").write_text("no certificate")
        assert_that(await self.reason(ca_file="text"), contains_string("has no certificate in PEM"))
        assert_that(await self.reason(ca_file="gone"), contains_string("gone does not exist"))

    async def test_replaced_ca_file_takes_effect_at_the_next_probe(self):
        self.patch(authorities, "PATIENCE", TIMEOUT)
        self.serve()
        assert_that(await self.reason(), none())
        write_pem(self.folder / "ca.pem", "Other CA")
        assert_that(await self.reason(), contains_string("unknown CA"))

    async def test_replaced_system_authority_takes_effect_at_the_next_probe(self):
        self.patch(authorities, "PATIENCE", TIMEOUT)
        self.serve()
        with mock.patch.dict(os.environ, SSL_CERT_FILE=str(self.folder / "ca.pem")):
            assert_that(await self.reason(ca_file=None), none())
            write_pem(self.folder / "ca.pem", "Other CA")
            assert_that(await self.reason(ca_file=None), contains_string("unknown CA"))

    def test_unchanged_authorities_are_shared_for_a_limited_time(self):
        from flip.reconciler.checks import tls

        self.patch(tls, "_loaded", {})
        for ca_file in (None, self.folder / "ca.pem"):
            first = tls.load_context(ca_file, 0)
            self.assertIs(tls.load_context(ca_file, tls.MAX_AGE - 1), first)
            self.assertIsNot(tls.load_context(ca_file, tls.MAX_AGE), first)

    async def test_failed_disk_changes_no_result(self):
        self.serve()
        for error in (None, OSError(errno.EIO, "Input/output error")):
            with mock.patch.object(Path, "read_bytes", side_effect=error):
                assert_that(await self.reason(), none())
                assert_that(await self.reason(host=NAME), contains_string(f"not {NAME}; set"))

    async def test_hung_disk_neither_blocks_nor_fails_the_probe(self):
        self.patch(authorities, "PATIENCE", 0.05)
        self.serve()
        assert_that(await self.reason(), none())
        thawed = Event()
        self.addCleanup(thawed.set)

        def hang(path):
            assert current_thread() is not main_thread()
            thawed.wait()

        with mock.patch.object(Path, "read_bytes", hang):
            for _ in range(2):
                assert_that(await self.reason(), none())
