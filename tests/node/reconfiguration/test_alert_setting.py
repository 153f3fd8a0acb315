"""Changes of `alert` on simulated nodes."""

from hamcrest import assert_that, contains_string, empty, equal_to
from twisted.logger import capturedLogs, eventAsText

from flip.control.commands import commands
from tests.config.typos import LEAK, SECRET
from tests.node.reconfiguration.case import ReconfigurationCase

URL = f"https://flip:{SECRET}@{SECRET}.invalid/{SECRET}"
ALERT = {"mail": "ops@example.org", "smtp": "[::1]:26", "webhook": URL, "run": ["page", SECRET]}


class AlertSettingTests(ReconfigurationCase):
    def setUp(self):
        super().setUp()
        self.running()

    def with_alert(self, **settings):
        return self.file | {"alert": ALERT | settings}

    def test_change_reaches_every_node_and_runs_no_hook(self):
        calls = []
        for machine in self.world.machines.values():
            self.patch(machine, "hook_started", lambda *call: calls.append(call))
        for url in (URL, f"{URL}2", None):
            self.apply(self.with_alert(webhook=url) if url else self.file)
            self.world.run(5)
            for id in self.world.machines:
                alert = self.node(id).config.alert
                assert_that(alert and alert.webhook, equal_to(url))
        assert_that(calls, empty())

    def test_saved_file_has_it(self):
        self.apply(self.with_alert())
        self.save("n1")
        assert_that([*self.world["n1"].file["alert"].items()], equal_to([*ALERT.items()]))

    def test_changes_are_described_without_the_webhook(self):
        with capturedLogs() as events:
            output = [
                self.apply(self.with_alert()),
                self.prepare_save("n1")["changes"],
                self.apply(self.with_alert(webhook=f"{URL}2")),
                self.refused(self.reload, "n1", self.with_alert(webhook=f"{URL}3")),
                self.apply(self.file),
            ]
        node = commands(self.node("n1"), self.node("n1").file_watch.reload)
        output.append(node["status"]({}))
        output.append(self.result(node["events"]({"last": 1000})))
        output += map(eventAsText, events)
        assert_that([text for text in map(str, output) if LEAK.search(text)], empty())
        assert_that(str(output[0]), contains_string("ops@example.org"))
        assert_that(str(output[2]), contains_string("alert.webhook"))
