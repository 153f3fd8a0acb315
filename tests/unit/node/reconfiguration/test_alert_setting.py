"""Changes of `alert` on simulated nodes."""

from hamcrest import (
    assert_that,
    contains_string,
    empty,
    equal_to,
    has_length,
    string_contains_in_order,
)
from twisted.logger import capturedLogs, eventAsText

from flip.control.commands import commands
from tests.simulated.scenarios.case import larger
from tests.unit.config.typos import LEAK, SECRET
from tests.unit.node.reconfiguration.case import ReconfigurationCase, with_system

URL = f"https://flip:{SECRET}@{SECRET}.invalid/{SECRET}"
DISCORD = {"webhook": f"https://discord.com/api/webhooks/1/{SECRET}"}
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
        node = commands(self.node("n1"), self.node("n1").parts.file_watch.reload)
        output.append(self.result(node["status"]({})))
        output.append(self.result(node["events"]({"last": 1000})))
        output += map(eventAsText, events)
        assert_that([text for text in map(str, output) if LEAK.search(text)], empty())
        assert_that(str(output[0]), contains_string("ops@example.org"))
        assert_that(str(output[2]), contains_string("alert.webhook"))


class ReviewTests(ReconfigurationCase):
    def test_host_that_lacks_a_secret_is_named_with_the_file(self):
        self.running()["n2"].faults.lacks.update(("pager.url", "smtp.password"))
        login = {"mail": "a@b", "smtp_user": "a", "smtp_password_file": "smtp.password"}
        for alert, name in (({"send": "file:pager.url"}, "pager.url"), (login, "smtp.password")):
            file = self.file | {"alert": alert}
            (refusal,) = self.apply(file, dry=True)["refusals"]
            assert_that(refusal, string_contains_in_order("n2: alert.", name))
            assert_that(self.refused(self.reload, "n0", file), contains_string(name))

    def test_objecting_host_is_still_expected_to_serve(self):
        self.running()["n2"].faults.lacks.add("pager.url")
        file = with_system(self.file, data=["10.9.0.1", "10.9.0.2", "10.9.0.3"])
        moves = self.apply(file, dry=True)["moves"]
        answer = self.apply(file | {"alert": {"send": "file:pager.url"}}, dry=True)
        assert_that(answer["refusals"], has_length(1))
        assert_that(answer["moves"], equal_to(moves))

    def test_webhook_of_a_different_format_needs_force_only_once(self):
        self.running()
        file = self.file | {"alert": DISCORD}
        assert_that(self.refused(self.apply, file), string_contains_in_order("Discord", '"send"'))
        self.apply(file, force=True)
        answer = self.apply(file | {"alert": DISCORD | {"mail": "a@b"}})
        assert_that(answer["outcome"], equal_to("decided"))

    def test_cluster_starts_and_changes_with_such_a_webhook(self):
        self.running(larger(3, 3) | {"alert": DISCORD})
        assert_that(self.apply(self.file | {"max_packet": 1000})["outcome"], equal_to("decided"))

    def test_reload_before_the_first_revision_refuses_it_too(self):
        self.incomplete()
        refusal = self.refused(self.reload, "n0", self.file | {"alert": DISCORD})
        assert_that(refusal, contains_string("Discord"))
