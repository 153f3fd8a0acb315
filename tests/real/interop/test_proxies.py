"""HAProxy checks a real node, and nginx serves one."""

import csv
import json
from urllib.parse import urljoin

from hamcrest import assert_that, contains_string

from tests.real.interop.http_case import CURL, HttpCase, curl
from tests.support.marks import first_tier
from tests.support.required import require

HAPROXY = """
global
    maxconn 32
defaults
    mode http
    timeout connect 30s
    timeout client 30s
    timeout server 30s
    timeout check 30s
frontend stats
    bind {proxy}
    stats uri /
backend get
    option httpchk GET /v1/ready
    server flip {node} check inter 300ms
backend default_method
    option httpchk /v1/ready
    server flip {node} check inter 300ms
"""
NGINX = """
daemon off;
master_process off;
pid nginx.pid;
events {{}}
http {{
    access_log off;
    client_body_temp_path temp;
    proxy_temp_path temp;
    fastcgi_temp_path temp;
    uwsgi_temp_path temp;
    scgi_temp_path temp;
    server {{
        listen {proxy};
        location {prefix} {{ proxy_pass http://{node}/; }}
    }}
}}
"""


@first_tier
class HaproxyTests(HttpCase):
    """HAProxy's health check of /v1/ready."""

    def await_checks(self, state, code):
        def results():
            rows = csv.DictReader(curl(f"http://{self.proxy}/;csv").stdout.splitlines())
            return [(row["status"], row["check_code"]) for row in rows if row["svname"] == "flip"]

        expected = [(state, code)] * 2
        self.nodes.wait(lambda: results() == expected, 20, lambda: f"{expected}: {results()}")

    def test_backend_is_up_only_while_the_node_is_ready(self):
        require("haproxy", "curl")
        self.start()
        (self.root / "haproxy.cfg").write_text(HAPROXY.format(proxy=self.proxy, node=self.address))
        self.nodes.spawn(["haproxy", "-db", "-f", "haproxy.cfg"], self.root / "haproxy.log")
        self.await_checks("DOWN", "503")
        self.nodes.start("flip1")
        self.await_checks("UP", "200")
        self.nodes.kill("flip1")
        self.await_checks("DOWN", "503")


class NginxTests(HttpCase):
    """A plain proxy_pass, with default buffering."""

    prefix = "/"

    def setUp(self):
        require("nginx", "curl")
        super().setUp()
        self.start()
        settings = NGINX.format(proxy=self.proxy, node=self.address, prefix=self.prefix)
        (self.root / "nginx.conf").write_text(settings)
        command = ["nginx", "-e", "stderr", "-p", str(self.root), "-c", "nginx.conf"]
        self.nodes.spawn(command, self.root / "nginx.log")
        self.url = f"http://{self.proxy}{self.prefix}"
        self.nodes.wait(lambda: curl(self.url).stdout, 10, "nginx answers")

    def test_events_arrive_without_waiting_for_a_full_buffer(self):
        output, url = self.root / "stream", f"{self.url}v1/events?since=0"
        self.nodes.spawn([*CURL, "--no-buffer", "-H", "Accept: text/event-stream", url], output)
        self.nodes.wait(lambda: '"started"' in output.read_text(), 10, "past events arrive")
        self.drain()
        self.nodes.wait(lambda: '"drained"' in output.read_text(), 10, "a new event arrives")

    def test_openapi_server_url_leads_to_the_api(self):
        url = f"{self.url}v1/openapi.json"
        [server] = json.loads(curl(url).stdout)["servers"]
        base = urljoin(url, server["url"]).removesuffix("/")
        assert_that(curl(f"{base}/v1/status").stdout, contains_string('"id": "flip"'))

    def test_page_works_through_the_proxy(self):
        require("chromium")
        self.assert_live_page(self.url)


class NginxPrefixTests(NginxTests):
    """The same under a path prefix."""

    prefix = "/ops/flip/"
