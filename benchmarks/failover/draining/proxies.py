"""HAProxy and nginx, which limit the age of connections as in docs/guides/draining.md.

Each listens on port 80 of every VIP, and with TLS and HTTP/2 on port 443 of the first.
"""

from __future__ import annotations

import subprocess
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

from benchmarks.failover.draining.schedule import MAX_AGE, MAX_IDLE

HAPROXY = """\
global
    nbthread 1
    maxconn 4000
defaults
    mode http
    retries 0
    timeout connect 5s
    timeout client 30s
    timeout server 30s
listen web
    {listeners}
    bind {first}:443 ssl crt {certificate} alpn h2,http/1.1
    {age_limit}
    http-after-response set-header X-Served-By {name}
    server app {backend}
"""
NGINX = """\
daemon off;
pid {file}.pid;
error_log stderr;
worker_rlimit_nofile 8000;
events {{ worker_connections 8000; }}
http {{ server {{
    {listeners}
    listen {first}:443 ssl http2;
    ssl_certificate {certificate};
    ssl_certificate_key {certificate};
    {age_limit}
    access_log off;
    add_header X-Served-By {name} always;
    location / {{
        proxy_pass http://{backend};
        proxy_buffering off;
    }}
}} }}
"""


class Proxy(NamedTuple):
    """A kind of proxy.

    :ivar command: runs it in the foreground, if followed by its file.
    :ivar listener: the line for one VIP.
    :ivar age_limit: the lines that end old connections, without a hook or a reload.
    """

    command: Sequence[str]
    template: str
    listener: str
    age_limit: Sequence[str]

    def configure(self, file: Path, vips: Sequence[str], backend: str, certificate: Path) -> None:
        """Write the configuration of the node after which the file is named."""
        text = self.template.format(
            file=file,
            name=file.stem,
            listeners="\n    ".join(map(self.listener.format, vips)),
            first=vips[0],
            certificate=certificate,
            age_limit="\n    ".join(self.age_limit),
            backend=backend,
        )
        file.write_text(text)


PROXIES = {
    "haproxy": Proxy(
        ("haproxy", "-db", "-f"),
        HAPROXY,
        "bind {}:80",
        (
            f"timeout http-keep-alive {MAX_IDLE}s",
            f"timeout http-request {MAX_IDLE}s",
            "tcp-request session set-var(sess.began) date",
            "http-after-response set-header Connection close"
            f" if {{ status ge 200 }} {{ date,sub(sess.began) ge {MAX_AGE} }}",
        ),
    ),
    "nginx": Proxy(
        ("nginx", "-e", "stderr", "-c"),
        NGINX,
        "listen {}:80;",
        (
            f"keepalive_timeout {MAX_IDLE}s;",
            f"client_header_timeout {MAX_IDLE}s;",
            f"keepalive_time {MAX_AGE}s;",
        ),
    ),
}


def write_certificate(file: Path) -> None:
    """Write a self-signed certificate and its key."""
    command = [
        "openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256",
        "-nodes", "-subj", "/CN=lab", "-keyout", "-",
    ]  # fmt: skip
    file.write_bytes(subprocess.run(command, check=True, capture_output=True).stdout)
