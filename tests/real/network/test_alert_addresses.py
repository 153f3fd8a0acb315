"""A real node whose destinations' name stops resolving."""

from hamcrest import assert_that, equal_to, has_length

from tests.real.end_to_end.case import DaemonTestCase
from tests.real.network.namespaces import unavailable
from tests.support.marks import first_tier
from tests.support.webhooks import serve_webhook

MARKS = [first_tier]  # guarantees

# The node resolves names only by the test's own hosts file.
OWN_NAMES = 'for f in hosts nsswitch.conf; do mount --bind "$0/$f" /etc/$f; done; exec "$@"'


class AlertAddressTests(DaemonTestCase):
    skip = unavailable()

    def test_addresses_outlast_a_restart_and_a_crash(self):
        server = serve_webhook(self)
        cluster = self.cluster(alert={"webhook": "file:url"})
        (cluster.root / "url").write_text(f"http://chat.test:{server.server_port}/200")
        cluster.prefix = lambda id: ["unshare", "--mount", "sh", "-ec", OWN_NAMES, cluster.root]
        (cluster.root / "nsswitch.conf").write_text("hosts: files\n")
        (cluster.root / "hosts").write_text("127.0.0.1 chat.test\n")

        def run(command):
            result = cluster.flip(command, "-c", str(cluster.root / "flip.json"), "--id", "flip")
            assert_that(result.returncode, equal_to(0), result.stderr)

        cluster.start()
        cluster.await_settled()
        (cluster.root / "hosts").write_text("")
        run("restart")
        run("test-notify")
        cluster.kill("flip")
        cluster.start("flip")
        cluster.await_ready("flip")
        run("test-notify")
        assert_that([post for post in server.received if post["test"]], has_length(2))
