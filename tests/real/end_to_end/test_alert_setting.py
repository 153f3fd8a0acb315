"""Real nodes with the setting `alert`."""

import signal
import socket

from hamcrest import assert_that, equal_to, string_contains_in_order

from flip.cli.demo.scenario import ALL_ACTIVE
from tests.real.end_to_end.case import DaemonTestCase
from tests.support.marks import first_tier

MARKS = [first_tier]  # guarantees


class AlertSettingTests(DaemonTestCase):
    def test_reports_arrive_although_a_different_destination_is_down(self):
        cluster = self.cluster()
        inbox = cluster.root / "inbox"
        closed = self.enterContext(socket.socket())
        closed.bind(("127.0.0.1", 0))
        alert = {
            "run": cluster.hook("page", f'cat >> "{inbox}"\n'),
            "webhook": f"http://127.0.0.1:{closed.getsockname()[1]}/s3cret",
            "send": f"ntfy://127.0.0.1:{closed.getsockname()[1]}/s3cret",
        }
        path = cluster.write("alerts.json", alert=alert)
        cluster.start(*cluster.servers, path=path)
        cluster.await_row(ALL_ACTIVE)

        test = cluster.flip("test-notify", "-c", str(path), "--id", "flip")
        assert_that(test.returncode, equal_to(1))
        assert_that(test.stderr, string_contains_in_order("webhook", "refused", "page: delivered"))

        cluster.kill("flip1")
        cluster.wait(lambda: "flip1 is down" in inbox.read_text(), 90, "the crash is reported")
        cluster.await_log("flip", "[alert-failed]", 60)
        cluster.nodes["flip"].send(signal.SIGTERM)
        cluster.wait(lambda: "CRITICAL" in inbox.read_text(), 90, "the outage is reported")
        assert_that("s3cret" not in test.stderr + cluster.logged("flip") + inbox.read_text())

    def test_change_with_an_unusable_url_is_refused(self):
        cluster = self.cluster()
        path = cluster.write("alerts.json")
        cluster.start(*cluster.servers, path=path)
        cluster.await_row(ALL_ACTIVE)
        (cluster.root / "pager.url").write_text("pagerduty://s3cret")
        node = ("-c", str(path), "--id", "flip")
        for command, alert, advice in (
            (("apply", "--yes"), {"send": "https://hooks.slack.com/services/s3cret"}, "/TOKEN"),
            (("reload",), {"send": "file:pager.url"}, "@none"),
            (("reload",), {"webhook": "file:pager.url"}, '"send"'),
            (("reload",), {"webhook": "file:absent.url"}, "absent.url"),
        ):
            cluster.write("alerts.json", alert=alert)
            done = cluster.flip(*command, *node, limit=60)
            assert_that(done.returncode, equal_to(1), done.stdout)
            assert_that(done.stderr, string_contains_in_order("flip1: alert.", advice))
            assert_that("s3cret" not in done.stdout + done.stderr)
        cluster.write("alerts.json", alert={"send": "ntfy://127.0.0.1:1/topic"})
        assert_that(cluster.flip("diff", *node, limit=60).returncode, equal_to(0))
