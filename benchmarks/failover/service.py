"""A small web service to health-check, and a client that requests it continuously.

``serve NAME FILE`` answers every GET with its name, and with 503 while the file exists. ``ask URL
SECONDS`` sends requests on new connections from `THREADS` threads. It prints one line per request:
the time sent, the status (0 for a timeout), and the answering node.
"""

from __future__ import annotations

import sys
import threading
import time
import urllib.error
import urllib.request
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

PORT = 8080
THREADS = 4
PAUSE = 0.01  # seconds between two requests of one thread
TIMEOUT = 0.5  # seconds


def serve(name: str, broken: Path) -> None:
    """Serve until the process is killed."""

    class Answer(BaseHTTPRequestHandler):
        """Responds with 200, or with 503 while the service is broken."""

        def do_GET(self) -> None:
            body = name.encode()
            self.send_response(503 if broken.exists() else 200)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        def log_message(self, format: str, *args: object) -> None:
            """Log nothing: the client records the results."""

    ThreadingHTTPServer.request_queue_size = 128
    ThreadingHTTPServer(("", PORT), Answer).serve_forever()


def ask(url: str, seconds: float) -> None:
    """Send requests for `seconds`."""
    end = time.monotonic() + seconds
    lock = threading.Lock()

    def one() -> None:
        while (at := time.monotonic()) < end:
            status, node = _get(url)
            with lock:
                print(f"{at:.6f} {status} {node}", flush=True)
            time.sleep(PAUSE)

    threads = [threading.Thread(target=one) for _ in range(THREADS)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()


def _get(url: str) -> tuple[int, str]:
    try:
        with urllib.request.urlopen(url, timeout=TIMEOUT) as answer:
            return answer.status, answer.read().decode()
    except urllib.error.HTTPError as error:
        return error.code, error.read().decode()
    except OSError:
        return 0, "-"


if __name__ == "__main__":
    if sys.argv[1] == "serve":
        serve(sys.argv[2], Path(sys.argv[3]))
    else:
        ask(sys.argv[2], float(sys.argv[3]))
