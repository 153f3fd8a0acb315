"""The manual still has what the scenarios of `make test-hosts`, which CI does not run, follow."""

import re
import subprocess
from pathlib import Path

from hamcrest import assert_that, calling, empty, equal_to, has_length, is_not, raises
from twisted.trial.unittest import SynchronousTestCase

from tests.support import manual, proxy_guide
from tests.support.checkout import ROOT
from tests.support.required import require

HOSTS = ROOT / "tests" / "labs" / "hosts"
PROCEDURES = {name: one for name, one in vars(manual).items() if isinstance(one, manual.Procedure)}

# Includes the guide's file as Debian's nginx.conf does, and needs no privileges.
NGINX = """
pid nginx.pid;
events {}
http {
    access_log off;
    client_body_temp_path temp;
    proxy_temp_path temp;
    fastcgi_temp_path temp;
    uwsgi_temp_path temp;
    scgi_temp_path temp;
    include vip.conf;
}
"""


def _source(*names):
    return "".join((HOSTS / name).read_text() for name in names)


class ManualTests(SynchronousTestCase):
    def test_every_procedure_has_its_heading_its_commands_and_a_scenario(self):
        scenarios = _source(
            *("procedures.py", "servers.py", "migration.py", "shutdowns.py"),
            *("upgrades.py", "last_release.py", "pip_install.py", "pip_upgrades.py"),
        )
        for procedure in PROCEDURES.values():
            assert_that(procedure.commands(), has_length(len(procedure.steps)))
        followed = {*re.findall(r"manual\.([A-Z_]+)", scenarios)}
        assert_that(PROCEDURES.keys() - followed, empty())

    def test_quick_start_has_the_commands_that_its_scenario_types(self):
        steps = manual.quick_start()
        words = ("apt install", "flip init", manual.START, "status", "stop", "start", "lb3=")
        for step, word in zip(steps, words, strict=True):
            assert word in step, step

    def test_services_guide_has_the_sections_that_its_scenarios_read(self):
        scenarios = _source("database.py", "database_upgrades.py", "services.py")
        headings = re.findall(r'guide\("(.*?)"\)', scenarios)
        assert_that(headings, is_not(empty()))
        for heading in headings:
            assert_that(manual.blocks("guides/services.md", heading), is_not(empty()), heading)

    def test_gateway_scenario_types_every_block_of_commands(self):
        page = manual.DOCS / "guides" / "gateway.md"
        phrases = re.findall(r'self\.type\([\w.]+, f?"(.*?)"', _source("gateway.py"))
        typed = {
            proxy_guide.step(phrase.replace("{host.address}", address), page)
            for phrase in phrases
            for address in ("192.0.2.1", "192.0.2.2")
        }
        assert_that(typed, equal_to({*proxy_guide.steps(page)}))

    def test_missing_heading_or_different_commands_are_noticed(self):
        for change in (
            {"heading": "Rotate the tyres"},
            {"steps": manual.ROTATE_KEY.steps[:-1]},
            {"steps": manual.ROTATE_KEY.steps[::-1]},
        ):
            commands = manual.ROTATE_KEY._replace(**change).commands
            assert_that(calling(commands), raises(AssertionError))


class DnsGuideTests(SynchronousTestCase):
    def test_scenario_types_every_block_of_commands(self):
        page = manual.DOCS / "guides" / "dns.md"
        phrases = re.findall(r'self\.type\([\w.]+, f?"(.*?)"', _source("dns.py"))
        typed = {
            proxy_guide.step(phrase.replace("{self.resolver}", resolver), page)
            for phrase in phrases
            for resolver in ("dnsmasq", "unbound")
        }
        assert_that(typed, equal_to({*proxy_guide.steps(page)}))


class ContainerGuideTests(SynchronousTestCase):
    def test_scenarios_type_every_block_of_commands(self):
        page = manual.DOCS / "guides" / "containers.md"
        scenarios = _source(*(f"../container/{name}.py" for name in ("guide", "dns", "engines")))
        phrases = re.findall(r"""commands\(["'](.*?)["']\)""", scenarios)
        phrases += re.findall(r"step\('(.*?)', GUIDE", scenarios)
        typed = {proxy_guide.step(phrase, page) for phrase in phrases}
        assert_that(typed, equal_to({*proxy_guide.steps(page)}))


class ProxyGuideTests(SynchronousTestCase):
    def setUp(self):
        self.directory = Path(self.mktemp()).resolve()
        self.directory.mkdir()

    def assert_succeeds(self, *command):
        result = subprocess.run(command, cwd=self.directory, capture_output=True, text=True)
        assert_that(result.returncode, equal_to(0), result.stdout + result.stderr)

    def test_scenario_types_every_block_of_commands(self):
        calls = r'(?:self\.type\([\w.]+, |proxy_guide\.step\()f?"(.*?)"'
        phrases = re.findall(calls, _source("proxy.py"))
        typed = {
            proxy_guide.step(phrase.replace("{self.proxy}", proxy))
            for phrase in phrases
            for proxy in ("haproxy", "nginx")
        }
        assert_that(typed, equal_to({*proxy_guide.steps()}))

    def test_guide_creates_the_cluster_of_the_quick_start(self):
        init = proxy_guide.step("flip init").script
        assert_that(init.split(), equal_to(manual.quick_start().init.split()))

    def test_scenario_types_every_block_of_the_draining_guide(self):
        page = proxy_guide.DRAINING_PAGE
        phrases = re.findall(r'step\("(.*?)", DRAINING_PAGE', _source("proxy_draining.py"))
        typed = {proxy_guide.step(phrase, page) for phrase in phrases}
        assert_that(typed, equal_to({*proxy_guide.steps(page)}))

    def test_output_may_differ_only_in_durations_and_omissions(self):
        step = proxy_guide.Step("", "lb1 alive\n...\nlb2 alive 0.8 s ago\n")
        assert_that(step.matches("lb1  alive\nmore\nlb2 alive 12 ms ago"))
        assert_that(not step.matches("lb1 alive\nlb2 down 0.8 s ago"))

    def test_haproxy_accepts_its_configuration(self):
        require("haproxy")
        text = proxy_guide.step("haproxy.cfg").file
        text = proxy_guide.with_lines(text, proxy_guide.age_limit("haproxy"))
        (self.directory / "haproxy.cfg").write_text(text)
        self.assert_succeeds("haproxy", "-c", "-f", "haproxy.cfg")

    def test_nginx_accepts_its_configuration(self):
        require("nginx")
        text = proxy_guide.step("nginx -t").file
        text = proxy_guide.with_lines(text, proxy_guide.age_limit("nginx"))
        # nginx binds each address, even in a test.
        text = text.replace("127.0.0.1:80", "127.0.0.1:8404")
        text = text.replace("192.0.2.10:80", "127.0.0.1:8080")
        (self.directory / "vip.conf").write_text(text)
        (self.directory / "nginx.conf").write_text(NGINX)
        self.assert_succeeds("nginx", "-t", "-e", "stderr", "-p", ".", "-c", "nginx.conf")
