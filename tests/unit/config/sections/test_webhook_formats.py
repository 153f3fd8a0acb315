"""A URL that needs a different format is not silently given that of `webhook`."""

from pathlib import Path

from hamcrest import assert_that, contains_string, empty, equal_to, not_, starts_with
from twisted.trial.unittest import SynchronousTestCase

from flip.config.sections.alert import url_problem
from flip.config.sections.webhook_formats import format_problem
from flip.config.values import Alert, SecretFile
from flip.process.programs.hooks import alert_warnings
from tests.support.configuration import config


class FormatTests(SynchronousTestCase):
    def test_services_with_their_own_format(self):
        for service, url in (
            ("Discord", "https://discord.com/api/webhooks/1/secret"),
            ("Discord", "HTTPS://a:b@PTB.DiscordApp.com.:443/api/webhooks/1/secret?x=/slack"),
            ("Google Chat", "https://chat.googleapis.com/v1/spaces/A/messages?key=secret"),
            ("ntfy", "https://ntfy.sh/secret"),
            ("ntfy", "http://ntfy.sh"),
            ("PagerDuty", "https://events.eu.pagerduty.com/v2/enqueue"),
            ("Teams", "https://prod-1.uksouth.logic.azure.com:443/workflows/1/triggers/manual"),
            ("Teams", "https://a.b.environment.api.powerplatform.com/powerautomate/automations"),
            ("Telegram", "https://api.telegram.org/bot1:secret/sendMessage"),
        ):
            assert_that(format_problem(url), starts_with(service), url)

    def test_url_is_warned_of_without_being_shown_also_in_a_file(self):
        url = "https://discord.com/api/webhooks/1/secret"
        file = Path(self.mktemp())
        file.touch(0o600)
        file.write_text(url)
        for webhook in (url, SecretFile("file:url", file)):
            (issue,) = alert_warnings(config(alert=Alert(webhook=webhook)), "")
            assert_that(issue.path, equal_to(("alert", "webhook")))
            assert_that(str(issue.problem), not_(contains_string("secret")))

    def test_url_of_apprise_is_an_error_that_names_its_setting(self):
        assert_that(url_problem("tgram://secret/1"), contains_string('"send"'))

    def test_advice_has_the_form_that_send_takes(self):
        problem = format_problem("https://canary.discord.com/api/v10/webhooks/1/secret")
        assert_that(problem, contains_string("https://discord.com/api/webhooks/ID/TOKEN"))

    def test_urls_that_read_the_json(self):
        for url in (
            "https://hooks.slack.com/services/T/B/secret",
            "https://discord.com/api/webhooks/1/secret/slack?wait=true",
            "https://api.telegram.org/bot1:secret/sendMessage?chat_id=1",
            "https://ntfy.sh/secret?tpl=yes&message={{.text}}",
            "https://ntfy.sh.example.org/ntfy.sh/",
            "https://ntfy.sh:secret@example.org/",
            "http://[::1]:8080/hook",
        ):
            assert_that(format_problem(url), empty(), url)
