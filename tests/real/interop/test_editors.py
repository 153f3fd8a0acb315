"""VS Code's JSON language server, with the output of `flip config --schema`."""

import io
import json
import re
import subprocess
import sys
from pathlib import Path

from hamcrest import (
    assert_that,
    contains_exactly,
    contains_string,
    empty,
    equal_to,
    greater_than,
    has_item,
    has_items,
)

from flip.cli.installation import invitation
from flip.config.parsing.document import parse
from tests.real.interop.language_server import CURSOR, PROGRAM, LanguageServer
from tests.support.checkout import ROOT
from tests.support.documents import JSON_BLOCK, completed, documents, printed
from tests.support.marks import first_tier
from tests.support.required import require
from tests.unit.cli.init_case import PAIR, THREE, InitCase
from tests.unit.migration.importer.case import NODES, SCRIPT, halves

MARKS = [first_tier]

# A file with each kind of object. It has one setting per line, so that a line identifies it.
FILE = json.dumps(
    {
        "key_file": "flip.key",
        "ping_timeout": 2000,
        "witness": {"ping": ["fe80::1%eth0"], "interval": 500},
        "http": {"listen": "[::1]:2280"},
        "servers": {
            "a": {
                "ip": "192.0.2.1",
                "system": ["web", "job"],
                "weight": 2,
                "config": {"interface": "eth1", "site": 1},
                "system_config": {"web": {"peer_probes": False}},
            }
        },
        "cluster": {
            "config": {"on_conflict": "wait"},
            "system": {
                "web": {
                    "provider": "address",
                    "type": "sharded",
                    "data": [{"id": "192.0.2.10", "prefer": "a", "config": {"prefix": 24}}],
                    "config": {"kernel_lease": 3000, "announce": {"count": 2}},
                    "check": [{"name": "port", "tcp": "localhost:80", "rise": 1}],
                    "failback": {"after": 30000},
                    "keepalived_notify": [{"name": "VI_1", "notify_master": ["true"]}],
                },
                "job": {
                    "units": ["job.service"],
                    "type": "failover",
                    "data": ["job"],
                    "check": {"link": "eth0"},
                    "verify": {"run": "true"},
                },
            },
        },
    },
    indent=2,
)
# The settings of `FILE` whose object allows no other names, and those beside hook parameters.
ENFORCED = (
    "ping_timeout", "interval", "listen", "weight", "units", "prefer", "prefix", "kernel_lease",
    "count", "rise", "after", "notify_master", "link", "run",
)  # fmt: skip
SUGGESTED = ("interface", "peer_probes", "on_conflict")


def one_line(old, new):
    return FILE.replace(old, new).replace("\n", "")


class EditorTests(InitCase):
    def setUp(self):
        require(PROGRAM)
        super().setUp()
        self.schema = Path(self.mktemp()).absolute().with_name("flip.schema.json")
        self.schema.write_text(printed("config", "--schema"))
        association = {"fileMatch": ["flip.json"], "url": self.schema.as_uri()}
        self.server = LanguageServer(self.schema.parent, [association])
        self.addCleanup(self.server.close)

    def assert_accepted(self, texts):
        for text, marks in zip(texts, self.server.marks(texts), strict=True):
            assert_that(marks, empty(), f"{marks} in {text}")

    def test_files_of_the_manual_and_examples_have_no_diagnostics(self):
        texts = [path.read_text() for path in (ROOT / "etc").glob("*.json")]
        for document in documents():
            for sample in JSON_BLOCK.findall(document.read_text()):
                is_file = sample.startswith("{") and "servers" in parse(sample.encode())[0]
                text = sample if is_file else json.dumps(completed(sample))
                texts.append(re.sub(r"file://\S+/flip.schema.json", self.schema.as_uri(), text))
        assert_that(len(texts), greater_than(20))
        self.assert_accepted(texts)

    def test_files_that_flip_writes_have_no_diagnostics_and_no_link(self):
        sources = [self.schema.with_name(f"{name}.conf") for name in NODES]
        lines = "preempt_delay 5;notify /bin/true;track_script {;chk weight -20;}"
        for source, text in zip(sources, halves(lines, top=SCRIPT), strict=True):
            source.write_text(text.replace(";", "\n"))
        nodes = [f"--node={name}={ip}" for name, ip in NODES.items()]
        line = invitation.write({"id": "a", "key": "secret", "servers": {"a": {"ip": NODES["a"]}}})
        self.patch(sys, "stdin", io.TextIOWrapper(io.BytesIO(line.encode())))
        texts = []
        for command in (
            ["init", *PAIR.split()],
            ["init", *THREE.split(), "--unit=nginx.service"],
            ["import", *map(str, sources), *nodes, "--witness=192.0.2.254"],
            ["join"],
        ):
            self.move_to(NODES["a"])
            assert_that(self.flip(*command), equal_to(0), self.err.getvalue())
            texts.append(self.file.read_text())
        self.assertNotIn("$schema", "".join(texts))
        self.assert_accepted(texts)

    def test_link_in_the_file_allows_comments_and_trailing_commas(self):
        rest = "// line\n/* block */" + FILE[1:-1] + ",}"
        links = (self.schema.as_uri(), str(self.schema), "../flip.schema.json")
        texts = [f'{{"$schema": "{link}", {rest}' for link in links]
        *linked, unlinked = self.server.marks([*texts, "{" + rest], "other.json")
        assert_that(linked, equal_to([[], [], []]))
        assert_that(len(unlinked), equal_to(3))

    def test_misspelt_setting_is_marked_at_its_place(self):
        texts = [FILE.replace(f'"{name}":', f'"{name}x":') for name in ENFORCED]
        for name, marks in zip(ENFORCED, self.server.marks(texts), strict=True):
            line = FILE[: FILE.index(f'"{name}":')].count("\n")
            mark = (line, f'"{name}x"', f"Property {name}x is not allowed.")
            others = [found for found in marks if found[2] != f'Missing property "{name}".']
            assert_that(others, equal_to([mark]))

    def test_invalid_value_is_marked_with_what_is_expected(self):
        cases = (
            ('"192.0.2.1"', '"192.0.2.256"', "Expected an IPv4 or IPv6 address."),
            ('"job.service"', '"nginx"', "Expected a systemd unit name"),
            ('"sharded"', '"shared"', "Expected one of shard, "),
            ("3000,", "3,", "below the minimum of 2000"),
            ("3000,", '"3s",', "Expected false, or a number of milliseconds"),
        )
        texts = [FILE.replace(old, new) for old, new, _ in cases]
        for (_, new, message), marks in zip(cases, self.server.marks(texts), strict=True):
            expected = contains_exactly(greater_than(0), new.rstrip(","), contains_string(message))
            assert_that(marks, contains_exactly(expected))

    def test_hover_shows_the_description_and_default(self):
        shown = {
            name: self.server.hover(one_line(f'"{name}":', f'"{CURSOR}{name}":'))
            for name in (*ENFORCED, *SUGGESTED, "failback", "verify", "cluster")
        }
        assert_that([name for name, text in shown.items() if "\nValue: " not in text], empty())
        assert_that(shown["ping_timeout"], contains_string("How long a peer has to answer"))
        assert_that(shown["ping_timeout"], contains_string("Default: `1500`."))
        assert_that(shown["count"], contains_string("The number of initial announcements."))

    def test_completion_offers_settings_and_values(self):
        for name in (*ENFORCED, *SUGGESTED):
            offered = self.server.completions(one_line(f'"{name}":', f'"{CURSOR}":'))
            assert_that(offered, has_item(name))
        for old, values in ('"sharded"', ['"failover"', '"shard"']), ('"wait"', ['"take"']):
            assert_that(self.server.completions(one_line(old, f'"{CURSOR}"')), has_items(*values))

    def test_patterns_compile_in_javascript(self):
        """The server silently ignores a pattern that does not."""
        script = """JSON.parse(fs.readFileSync(0), (key, value) => {
            if (key === "pattern") console.log(RegExp(value), RegExp(value, "u"));
        })"""
        output = subprocess.check_output(["node", "-e", script], input=self.schema.read_bytes())
        assert_that(len(output.splitlines()), greater_than(20))
