"""Tests for docs/ and the other Markdown files: links resolve and examples are correct."""

from __future__ import annotations

import contextlib
import io
import json
import os
import re
import shlex
import subprocess
from pathlib import Path
from tempfile import TemporaryDirectory
from unittest import mock

from hamcrest import (
    assert_that,
    contains_string,
    empty,
    equal_to,
    greater_than,
    has_key,
    has_length,
    less_than,
)
from twisted.trial.unittest import SynchronousTestCase

import flip.cli
from flip.cli import COMMANDS
from flip.config import Config, load
from flip.config.loading import load_cluster
from flip.hooks.request import read_request
from flip.process.programs.hooks import find_hooks
from flip.simulation.faults import KINDS, read
from tests.support.checkout import ROOT
from tests.support.documents import EXAMPLE, JSON_BLOCK, built, completed, documents, printed
from tests.support.links import LINK, dead_links
from tests.support.marks import first_tier, slow
from tests.unit.config.case import unsafe_settings

MARKS = [slow, first_tier]


def short_directory(case: SynchronousTestCase) -> Path:
    """Create a directory whose path is short enough for a socket, wherever the checkout is."""
    directory = TemporaryDirectory()
    case.addCleanup(directory.cleanup)
    return Path(directory.name)


class LinkTests(SynchronousTestCase):
    """Links between documents, and to files."""

    def test_relative_links_resolve_to_files_and_headings(self) -> None:
        assert_that(dead_links(ROOT, documents()), empty())

    def test_links_in_the_generated_tables_resolve(self) -> None:
        assert_that(dead_links(ROOT, documents(), built), empty())

    def test_no_link_leads_to_the_output_of_a_build(self) -> None:
        """It would resolve here after that build, but not where the repository is browsed."""
        targets = {
            (document.parent / link).resolve()
            for document in documents()
            for link in LINK.findall(document.read_text())
        }
        outputs = {ROOT / "build", ROOT / "dist", ROOT / ".venv"}
        assert_that([path for path in targets if outputs & {path, *path.parents}], empty())

    def test_index_links_to_every_page(self) -> None:
        index = ROOT / "docs" / "README.md"
        linked = {link.partition("#")[0] for link in LINK.findall(index.read_text())}
        pages = {
            page.relative_to(index.parent).as_posix()
            for page in index.parent.rglob("*.md")
            if page != index
        }
        assert_that(sorted(pages - linked), empty())


class CodeTests(SynchronousTestCase):
    """References between the documents and the code."""

    def test_every_module_that_a_document_names_exists(self) -> None:
        known = {
            path.relative_to(ROOT).as_posix()
            for folder in ("flip", "tests", "benchmarks", "tools")
            for path in (ROOT / folder).rglob("*.py")
        }
        missing, count = [], 0
        for document in documents():
            for name in re.findall(r"`([a-z_/]+\.py)`", built(document)):
                count += 1
                if not any(path == name or path.endswith(f"/{name}") for path in known):
                    missing.append(f"{document.relative_to(ROOT)}: {name}")
        assert_that(missing, empty())
        assert_that(count, greater_than(40))

    def test_only_the_installation_page_gives_paths_of_an_installation_with_pip(self) -> None:
        """They do not exist on a host with the package."""
        quick_start = re.compile(r"python3\.15 -m venv /opt/flip &&.*")  # installs with pip itself
        texts = {one: quick_start.sub("", built(one)) for one in documents()}
        pages = [one.name for one, text in texts.items() if "/opt/flip" in text]
        assert_that({*pages} - {"install.md"}, empty())

    def test_no_page_writes_to_the_configuration_directory_with_a_redirect(self) -> None:
        """A redirect is not atomic, and creates a file that every user can read."""
        pages = [one.name for one in documents() if re.search(r"> */etc/flip/", built(one))]
        assert_that(pages, empty())

    def test_every_cited_rule_and_scenario_is_documented(self) -> None:
        pages = (ROOT / "docs" / "internals" / "design.md", ROOT / "tests/simulated/README.md")
        design = "".join(page.read_text() for page in pages)
        named = set(re.findall(r"\b[RDMSK]\d+\b", design))
        used = {
            rule
            for folder in ("flip", "tests", "benchmarks")
            for path in (ROOT / folder).rglob("*.py")
            for rule in re.findall(r"\(([RDMSK]\d+)\)", path.read_text())
        }
        assert_that(used - named, empty())
        assert_that(len(used), greater_than(10))


class SampleTests(SynchronousTestCase):
    """JSON samples in the documents, both complete files and fragments."""

    def config(self, text: str) -> Config:
        """Merge a sample into etc/flip.json and load the result."""
        whole = completed(text)
        path = short_directory(self) / "flip.json"
        if "key_file" in whole:
            path.with_name(whole["key_file"]).write_text(whole.pop("key"))
        path.write_text(json.dumps(whole))
        config = load(path, id=next(iter(whole["servers"])))
        assert_that(unsafe_settings(config, whole), empty(), text)
        return config

    def test_example_files_have_no_unsafe_settings(self) -> None:
        for path in EXAMPLE.parent.glob("*.json"):
            assert_that(unsafe_settings(*load_cluster(path)), empty(), path.name)

    def test_json_samples_load_and_have_valid_checks_and_hook_settings(self) -> None:
        count = 0
        for document in documents():
            for text in JSON_BLOCK.findall(document.read_text()):
                count += 1
                config = self.config(text)
                warnings = [
                    str(warning) for warning in config.warnings if ".check" in warning.place
                ]
                warnings = [
                    warning for warning in warnings if "this host has no interface" not in warning
                ]
                assert_that(warnings, empty(), document.name)
                for system in config.systems.values():
                    for point in system.points.values() if system.alive == "ip_up" else ():
                        for member in point.members:
                            read_request([member, json.dumps(point.config)])
        assert_that(count, greater_than(8))

    def test_inline_health_check_samples_are_valid(self) -> None:
        page = (ROOT / "docs" / "guides" / "health-checks.md").read_text()
        shown = re.findall(r'`("(?:tcp|http)": "[^`.]*\.[^`]*)`', page)
        shown += re.findall(r'`"check": {(.*)}`', (ROOT / "docs/guides/proxy.md").read_text())
        assert_that(len(shown), greater_than(5))
        for text in shown:
            self.config(f'"check": {{{text}}}')


class SimulationPageTests(SynchronousTestCase):
    """docs/operations/simulation.md and docs/reference/simulation.md."""

    def setUp(self) -> None:
        self.page = (ROOT / "docs" / "operations" / "simulation.md").read_text()
        self.reference = (ROOT / "docs" / "reference" / "simulation.md").read_text()

    def test_page_lists_every_kind_of_fault(self) -> None:
        _, _, table = self.reference.partition("\n## Faults")
        table, _, _ = table.partition("\n## ")
        named = set(re.findall(r"`--([a-z-]+)", table))
        assert_that(named, equal_to({kind for kind, cls in KINDS.items() if cls.offered}))

    def test_suggested_faults_can_be_parsed(self) -> None:
        _, _, table = self.page.partition("\n## Questions")
        table, _, _ = table.partition("\n## ")
        found = re.findall(r"--([a-z-]+) ([^ `]+@[^ `]+|[\d-]+)", table)
        texts = [f"{kind} {rest}" for kind, rest in found if kind in KINDS]
        assert_that([str(read(text)) for text in texts], equal_to(texts))
        assert_that(len(texts), greater_than(15))


class CommandTests(SynchronousTestCase):
    """The documented command lines."""

    def setUp(self) -> None:
        self.page = (ROOT / "docs" / "reference" / "cli.md").read_text()

    def test_every_documented_command_line_parses(self) -> None:
        parser = flip.cli.command_line()
        wrong, count = [], 0
        for document in documents():
            text = re.sub(r" *\\\n *", " ", document.read_text())
            text = text.replace(" && flip ", "\nflip ")
            for line in re.findall(r"^(?: {4}|(?=flip ))(?:\$ )?(?:\S*bin/)?(flip .*)", text, re.M):
                if line.split()[1] not in COMMANDS or "[" in line:  # a message or a synopsis
                    continue
                count += 1
                command = re.split("  | <<<", line)[0]  # two spaces start a remark
                words = shlex.split(command)[1:]
                with contextlib.redirect_stderr(io.StringIO()) as stderr:
                    try:
                        parser.parse_args(words)
                    except SystemExit:
                        wrong.append(f"{document.name}: {line}: {stderr.getvalue()}")
        assert_that(wrong, empty())
        assert_that(count, greater_than(20))

    def test_reference_lists_every_command_and_flag(self) -> None:
        (choices,) = (
            action.choices
            for action in flip.cli.command_line()._actions
            if action.dest == "command"
        )
        common = self.page.partition("\n## ")[0]
        for name in COMMANDS:
            sections = re.findall(rf"^## [^\n]*flip {name}\b.*?(?=^## |\Z)", self.page, re.M | re.S)
            assert_that(sections, has_length(1), name)
            for action in choices[name]._actions:
                for flag in action.option_strings:
                    if flag.lstrip("-") not in {"h", "help", *KINDS}:
                        assert_that(common + sections[0], contains_string(f"`{flag}"), name)


class TutorialTests(SynchronousTestCase):
    """docs/start/tutorial.md matches flip's behaviour."""

    def setUp(self) -> None:
        self.page = (ROOT / "docs" / "start" / "tutorial.md").read_text()
        self.folder = short_directory(self)
        for language, name in (("json", "flip.json"), ("sh", "point.sh")):
            (text,) = re.findall(rf"^```{language}\n(.*?)^```$", self.page, re.M | re.S)
            (self.folder / name).write_text(text)
        self.file = self.folder / "flip.json"

    def test_plan_prints_the_documented_output(self) -> None:
        lines = printed("plan", "-c", str(self.file), "--down", "web2").splitlines()
        shown = "\n".join(f"    {line}".rstrip() for line in lines)
        assert_that(self.page, contains_string(f"--down web2\n{shown}\n"))

    def test_simulate_prints_the_documented_events_in_order(self) -> None:
        """The times may differ slightly."""
        command = "flip simulate -c flip.json --reboot web2@20-40"
        _, _, example = self.page.partition(f"    $ {command}\n    ...\n")
        shown = [line.split(" s  ")[1] for line in example.partition("\n    ...")[0].splitlines()]
        assert_that(len(shown), greater_than(5))
        options = command.replace("flip.json", str(self.file)).split()[1:]
        reported = [line.partition(" s  ")[2] for line in printed(*options).splitlines()]
        order = iter(reported)
        assert_that([line for line in shown if line not in order], empty())

    def test_table_rows_match_the_computed_placement(self) -> None:
        rows = [line.split("|")[2:4] for line in self.page.splitlines() if "(arbiter) |" in line]
        found = [[re.findall(r"[\d.]{7,}", cell) for cell in row] for row in rows]
        plans = [
            json.loads(printed("plan", "-c", str(self.file), "--json", *down))["ip"]
            for down in ([], ["--down", "web2"], [])
        ]
        assert_that(found, equal_to([[plan["web1"], plan["web2"]] for plan in plans]))

    def test_sample_hook_creates_and_removes_the_documented_files(self) -> None:
        hook = self.folder / "point.sh"
        hook.chmod(0o755)
        hooks = find_hooks(load(self.file, id="web2"), os.defpath)
        assert_that(hooks, has_key("ip"))
        shown = re.findall(r"^    (web\d has .*)$", self.page, re.M)
        assert_that(shown, has_length(4))
        for event, there in (("alive", True), ("down", False)):
            for name in shown:
                node, datum = name.split(" has ")
                environment = {"FLIP_EVENT": event, "FLIP_NODE": node, "PATH": os.defpath}
                command = [str(hook.resolve()), datum, "{}"]
                subprocess.run(command, check=True, cwd=self.folder, env=environment)
                assert_that((self.folder / name).exists(), equal_to(there))


class ReadMeTests(SynchronousTestCase):
    """The README matches flip's behaviour."""

    def test_first_sample_fails_over_the_vips_of_a_crashed_node(self) -> None:
        page = (ROOT / "README.md").read_text()
        path = Path(self.mktemp())
        path.write_text(JSON_BLOCK.findall(page)[0])
        with mock.patch("sys.stdin", io.TextIOWrapper(io.BytesIO(printed("keygen").encode()))):
            printed("key", "--save", "--stdin", "-c", str(path))
        answers = json.loads(printed("simulate", "-c", str(path), "--reboot", "web1@20", "--json"))
        owners = [point["live_owners"] for point in answers["data"]]
        assert_that(sorted(owners), equal_to([["web2"], ["web2"], ["web3"]]))

    def test_readme_is_short_and_starts_with_the_first_commands(self) -> None:
        lines = (ROOT / "README.md").read_text().splitlines()
        first = "\n".join(lines[:55])
        for command in ("make demo", "make test", "pip install", "flip init", "--check", "status"):
            assert_that(first, contains_string(command))
        assert_that(len(lines), less_than(121))
