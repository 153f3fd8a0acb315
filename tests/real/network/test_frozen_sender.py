"""The node whose turn it is to send alerts can neither write nor read its disk."""

import socket
import sys
import sysconfig
import time
from email import message_from_bytes, policy
from pathlib import Path

from hamcrest import assert_that, contains_string, equal_to, has_item, less_than, not_

import flip
from flip.cli.demo.scenario import ALL_ACTIVE, IDS
from tests.real.end_to_end.case import DaemonTestCase
from tests.real.network.freezing import LoopDisk, unreadable
from tests.real.network.namespaces import unavailable
from tests.support.marks import first_tier
from tests.support.ports import free_ports
from tests.support.required import require
from tests.support.webhooks import serve_webhook
from tests.unit.control.web.certificates import write_pem

MARKS = [first_tier]  # guarantees

SENDER = min(IDS)
PROMISED = 45.0  # seconds from an outage to its report
CODE = (Path(flip.__file__).parent, sys.prefix, sysconfig.get_path("stdlib"))


class FrozenSenderTests(DaemonTestCase):
    skip = "needs a virtual environment" if sys.prefix == sys.base_prefix else unavailable()

    def setUp(self):
        self.disk = LoopDisk(self)
        self.service = self.enterContext(socket.create_server(("127.0.0.1", 0), backlog=1000))
        self.nodes = cluster = self.cluster()
        self.secrets = cluster.root / "secrets"
        self.secrets.mkdir()
        cluster.system["check"] = {"tcp": f"127.0.0.1:{self.service.getsockname()[1]}"}
        cluster.configuration["alert"] = self.serve_mail() | self.serve_https()
        (cluster.root / SENDER).mkdir(exist_ok=True)
        (cluster.root / SENDER / "state").symlink_to(self.disk.path)
        cluster.prefix = lambda id: ["unshare", "--mount"] if id == SENDER else []
        cluster.start(environ={"SSL_CERT_FILE": str(self.secrets / "ca.pem")})
        cluster.await_row(ALL_ACTIVE)

    def serve_mail(self):
        require("aiosmtpd")
        (port,) = free_ports("127.0.0.1", 1)
        mailbox = ("-c", "aiosmtpd.handlers.Mailbox", str(self.nodes.root / "mail"))
        command = ["aiosmtpd", "-n", "-l", f"127.0.0.1:{port}", *mailbox]
        self.nodes.spawn(command, self.nodes.root / "aiosmtpd.log")
        return {"mail": "ops@example.org", "smtp": f"localhost:{port}"}

    def serve_https(self):
        authority = write_pem(self.secrets / "ca.pem", "Test CA")
        write_pem(self.nodes.root / "server.pem", "server", issuer=authority, host="localhost")
        server = serve_webhook(self, self.nodes.root / "server.pem")
        self.posts = server.received
        (self.secrets / "url").write_text(f"https://localhost:{server.server_port}/200")
        return {"webhook": f"file:{self.secrets / 'url'}"}

    def mails(self):
        files = self.nodes.root.glob("mail/new/*")
        return [message_from_bytes(file.read_bytes(), policy=policy.default) for file in files]

    def test_peer_mails_the_outage_in_time_and_the_node_itself_posts_it(self):
        cluster = self.nodes

        def posters():
            return [post["node"] for post in self.posts if post["served"] == "no"]

        def is_reported():
            return posters() and any("NOT SERVED" in mail["Subject"] for mail in self.mails())

        with self.disk.frozen(), unreadable(cluster.nodes[SENDER].pid, [self.secrets, *CODE]):
            began = time.monotonic()
            self.service.close()
            cluster.wait(is_reported, 10, "both destinations know of the outage", interval=0.2)
            assert_that(time.monotonic() - began, less_than(PROMISED))
            assert_that(posters()[0], equal_to(SENDER))
            assert_that(cluster.alarms(SENDER), has_item("state-unwritable"))
            assert_that(cluster.logged(SENDER), not_(contains_string("alert sent (mail")))
            assert_that(cluster.logged("flip1"), not_(contains_string(f"{SENDER} is down")))
