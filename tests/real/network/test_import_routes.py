"""The real keepalived installs the routes and rules that the import expects of it."""

import json
from pathlib import Path

from hamcrest import assert_that, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.config.sections.route_syntax import READERS
from tests.real.network.namespaces import Lan, unavailable
from tests.support.launcher import Process
from tests.support.required import require
from tests.support.waiting import wait_until
from tests.unit.migration.importer.case import INSTALLED, instance

PROTOCOL = "18"  # RTPROT_KEEPALIVED
LAST = "fwmark 99 table 99 priority 99"  # keepalived adds the routes, then the rules in order
FIELDS = {"routes": ("to", "table", "metric"), "rules": ("from", "fwmark", "table", "priority")}


def summary(setting, text):
    words = READERS[setting](text)
    return tuple(str(words.get(field)) for field in FIELDS[setting])


def installed(host, setting):
    """Yield keepalived's entries in flip's syntax."""
    for family in ("inet", "inet6"):
        shown = ("route", "show", "table", "all") if setting == "routes" else ("rule",)
        for it in json.loads(host.run("ip", "-N", "-d", "-j", "-f", family, *shown).stdout):
            if it.get("protocol") == PROTOCOL:
                keys = ("table", "metric", "priority", "fwmark")
                rest = " ".join(f"{key} {it[key]}" for key in keys if key in it)
                length = f"/{it['srclen']}" if "srclen" in it else ""
                yield f"{family} {it.get('dst') or 'from ' + it['src'] + length} {rest}"


class RouteTests(SynchronousTestCase):
    skip = unavailable()

    def test_keepalived_installs_the_expected_entries(self):
        require("keepalived")
        lan = Lan(1)
        self.addCleanup(lan.close)
        (host,) = lan.__enter__().hosts
        directory = Path(self.mktemp()).absolute()
        directory.mkdir()
        entries = {**INSTALLED, "rules": {**INSTALLED["rules"], LAST: LAST}}
        blocks = "".join(f"virtual_{key} {{;{';'.join(own)};}};" for key, own in entries.items())
        text = instance(f"priority 255;{blocks}", vips="10.77.0.100", interface=host.interface)
        (directory / "conf").write_text(text.replace(";", "\n").replace("eth0", host.interface))
        files = [f"--{flag}={directory / flag}" for flag in ("pid", "vrrp_pid")]
        command = host.command("keepalived", "-nlP", f"--use-file={directory / 'conf'}", *files)
        self.addCleanup(Process(command, directory / "log").close)

        def found(setting):
            return {summary(setting, text) for text in installed(host, setting)}

        wait_until(lambda: summary("rules", LAST) in found("rules"), "keepalived's last rule")
        for setting, own in entries.items():
            expected = {summary(setting, text) for text in own.values() if text}
            assert_that(found(setting), equal_to(expected))
