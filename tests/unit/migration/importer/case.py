"""Files to import, and the base class of tests that convert them."""

from contextlib import suppress
from pathlib import Path

from hamcrest import assert_that, contains_string, empty
from twisted.trial.unittest import SynchronousTestCase

from flip.cli.installation import import_settings
from flip.config.loading import assemble
from flip.errors import ConfigError
from flip.migration.importer import report
from flip.migration.importer.keepalived.conversion import convert
from flip.migration.importer.model import ImportOptions
from flip.migration.importer.source import ImportRefused
from tests.unit.config.case import unsafe_settings

NODES = {"a": "192.0.2.1", "b": "192.0.2.2"}
WITNESS = ("192.0.2.254",)
PAIR = ImportOptions(NODES, WITNESS)
SCRIPT = "vrrp_script chk {;script /bin/true;};"
# Entries as a file has them, and as keepalived installs them on eth0, which is in 10.77.0.0/24 and
# fd77::/64. tests/real/network/test_import_routes.py compares these with the real keepalived.
INSTALLED = {
    "routes": {
        "10.1.0.0/16": None,
        "10.2.0.0/16 via 10.9.9.9 onlink": None,
        "10.3.0.0/16 via 0.0.0.0": None,
        "fd01::/64 via fe80::5": None,
        "10.4.0.0/16 dev eth0 lookup 5": None,
        "10.5.0.0/16 dev eth0 scope universe": None,
        "10.6.0.0/16 dev eth0 metric 0x10": None,
        "10.7.0.0/16 blackhole table 5": None,
        "to blackhole 10.8.0.0/16": None,
        "inet6 default via fd77::5": None,
        "10.9.0.0/255.255.0.0 dev eth0": "10.9.0.0 dev eth0",
        "10.10.0.0/16 dev eth0 metric 010 table 010": "10.10.0.0/16 dev eth0 metric 010 table 8",
        "inet to 10.11.0.0/16 dev eth0": "inet 10.11.0.0/16 dev eth0",
        "fd02::/64 via inet6 fd77::5": "fd02::/64 via inet6 fd77::5 metric 1024",
        "prepend blackhole 10.12.0.0/16 no_track": "blackhole 10.12.0.0/16",
    },
    "rules": {
        "from 10.1.0.0/16 table 1 pref 5": None,
        "from 10.2.0.0/16 unicast table 2": None,
        "inet6 fwmark 3 table 3": None,
        "fwmark 010/017 table 4 priority 010": "fwmark 8/15 table 4 priority 8",
        "from 10.5.0.1/255.255.0.0 table 5": "from 10.5.0.1 table 5 priority 16384",
        "fwmark 6 lookup 0x6 inet6": "fwmark 6 lookup 0x6 inet6 priority 16384",
    },
}
OPTIONS = ImportOptions({"red": "10.0.0.1", "blue": "10.0.0.2"}, ("10.0.0.254",))


def instance(lines="", *, name="V", router=1, vips="192.0.2.10", interface="eth0"):
    """Return an instance. Here and in all files, a semicolon stands for a line break."""
    start = f"vrrp_instance {name} {{;interface {interface};virtual_router_id {router}"
    return f"{start};virtual_ipaddress {{;{vips};}};{lines};}};"


def halves(lines="", *, top="", a="priority 110", b="priority 100", **options):
    return [top + instance(f"{own};{lines}", **options) for own in (a, b)]


def assert_no_unsafe_settings(conversion, options):
    settings = import_settings._settings(conversion, options, 2200) | {"key": "any"}
    with suppress(ConfigError):  # the command refuses to write such a file
        config = assemble("flip.json", settings, id=min(conversion.nodes), needs_socket=False)
        warnings = unsafe_settings(config, settings)
        if len(config.servers) == 2:  # a pair cannot protect a mount
            warnings = [warning for warning in warnings if ".units[" not in warning]
        assert_that(warnings, empty())


class ConversionCase(SynchronousTestCase):
    def convert(self, *texts, options=PAIR):
        self.directory = Path(self.mktemp())
        self.directory.mkdir()
        paths = [self.directory / f"{name}.conf" for name in "abc"[: len(texts)]]
        for path, text in zip(paths, texts, strict=True):
            path.write_text(text.replace(";", "\n"))
        self.result = convert([*map(str, paths)], options)
        self.report = self.plain(report.full(self.result))
        assert_no_unsafe_settings(self.result, options)
        return self.result

    def plain(self, text):
        return " ".join(text.replace(f"{self.directory}/", "").split())

    def system(self, *texts, options=PAIR):
        (self.only,) = self.convert(*texts, options=options).systems.values()
        return self.only.settings

    def refusal(self, *texts, options=PAIR):
        return self.plain(
            str(self.assertRaises(ImportRefused, self.convert, *texts, options=options))
        )

    def assert_reported(self, *parts):
        for part in parts:
            assert_that(self.report, contains_string(part))
