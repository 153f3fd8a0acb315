"""A server that presents any certificate, and the process of one of flip's clients."""

import json
import subprocess
import sys
from importlib.util import find_spec
from pathlib import Path
from socketserver import TCPServer
from threading import Thread

from twisted.trial.unittest import SkipTest, SynchronousTestCase

from tests.real.tls.certificates import HOST, server_context
from tests.support.checkout import ROOT
from tests.unit.monitoring.alerts.destinations.servers import Session

CLIENTS = Path(__file__).with_name("clients.py")
SDKS = {"ec2": "boto3", "sts": "boto3", "keystone": "openstack", "neutron": "openstack"}
REFUSAL = b"HTTP/1.1 403 Forbidden\r\nConnection: close\r\nContent-Length: 2\r\n\r\n{}"


class Server(TCPServer):
    """Records whether a client has begun TLS, and whether it has then sent a request."""

    def __init__(self, client):
        super().__init__(("127.0.0.1", 0), Conversation)
        self.client = client
        self.context = None
        self.has_begun = False
        self.has_request = False

    def context_for(self, _):
        self.has_begun = True
        return self.context


class Conversation(Session):
    def converse(self):
        client = self.server.client
        if client == "starttls":
            for answer in (b"220 hello\r\n", b"250-hello\r\n250 STARTTLS\r\n"):
                self.wfile.write(answer)
                self.rfile.readline()
            self.wfile.write(b"220 go on\r\n")
        elif client.endswith("by proxy"):
            while self.rfile.readline().strip():
                pass
            self.wfile.write(b"HTTP/1.1 200 OK\r\n\r\n")
        self.start_tls(None)
        if client == "mail":
            self.wfile.write(b"220 hello\r\n")
        if self.rfile.readline():
            self.server.has_request = True
            if client not in ("mail", "starttls"):
                self.wfile.write(REFUSAL)


class TlsCase(SynchronousTestCase):
    """Has a host whose root directory is `root`, and which trusts nothing yet.

    :cvar client: a key of `tests.real.tls.clients.CLIENTS`.
    :ivar error: that of the client's last attempt.
    """

    client = None

    def setUp(self):
        if find_spec(SDKS.get(self.client, "flip")) is None:
            raise SkipTest("needs the SDK of `make test-cloud`")
        self.root = Path(self.mktemp()).absolute()
        self.bundle = self.root / "etc/ssl/certs/ca-certificates.crt"
        self.root.mkdir()
        self.server = self.enterContext(Server(self.client))
        Thread(target=self.server.serve_forever, args=(0.01,), daemon=True).start()
        self.addCleanup(self.server.shutdown)
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True, "bufsize": 1}
        environ = {"HOME": str(self.root), "PYTHONPATH": str(ROOT)}
        self.process = self.enterContext(subprocess.Popen(self.command(), env=environ, **pipes))
        self.addCleanup(self.process.kill)

    def command(self):
        return [sys.executable, "-P", "-Wignore", CLIENTS, self.client, self.root]

    def accepts(self, *chain, host=HOST, ciphers="DEFAULT", **variables):
        """Return whether the client sends a request to a server with these certificates."""
        server = self.server
        server.context = server_context(self.root / "server.pem", *chain, ciphers=ciphers)
        server.has_begun = server.has_request = False
        line = json.dumps([host, server.server_address[1], variables], default=str)
        print(line, file=self.process.stdin)
        self.error = json.loads(self.process.stdout.readline())
        self.assertTrue(server.has_begun, self.error)
        return server.has_request
