"""A real HTTP server that receives the reports of `webhook`."""

import json
import ssl
from http.server import BaseHTTPRequestHandler, HTTPServer
from threading import Thread


class _Receiver(BaseHTTPRequestHandler):
    """Answers with the status in the path."""

    def do_POST(self):
        self.server.received.append(
            json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        )
        self.server.headers = self.headers
        self.send_response(int(self.path[1:]))
        self.end_headers()

    def log_message(self, *_):
        pass


def serve_webhook(case, certificate=None):
    """Return a server on loopback, whose `received` lists the posts, until the test `case` ends.

    :param certificate: a PEM file with a key, for HTTPS.
    """
    server = case.enterContext(HTTPServer(("127.0.0.1", 0), _Receiver))
    server.received = []
    if certificate is not None:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(certificate)
        server.socket = context.wrap_socket(server.socket, server_side=True)
    Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
    case.addCleanup(server.shutdown)
    return server
