"""An HTTP receiver. Its arguments are a port, its status code, and a directory for the reports."""

from __future__ import annotations

import sys
import time
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from socketserver import ThreadingTCPServer


def serve(port: int, status: int, directory: Path) -> None:
    """Write each accepted report to a file, until the process is killed."""

    class Receiver(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            body = self.rfile.read(int(self.headers["Content-Length"]))
            if status == HTTPStatus.OK:
                draft = directory / str(time.time_ns())
                draft.write_bytes(body)
                draft.rename(draft.with_suffix(".json"))
            self.send_response(status)
            self.end_headers()

    directory.mkdir(exist_ok=True)
    ThreadingTCPServer.allow_reuse_address = True
    ThreadingTCPServer(("", port), Receiver).serve_forever()


if __name__ == "__main__":
    serve(int(sys.argv[1]), int(sys.argv[2]), Path(sys.argv[3]))
