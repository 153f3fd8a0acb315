"""Tests for README.md, CONTRIBUTING.md and docs/: links lead somewhere, and examples are true."""

from __future__ import annotations

import contextlib
import io
import json
import os
import re
import shlex
import subprocess
from collections.abc import Iterator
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
from flip.config.parsing.document import parse
from flip.config.settings import TOP
from flip.config.system_settings import SYSTEM
from flip.hooks.request import read_request
from flip.programs.hooks import find_hooks
from flip.simulation.faults import KINDS, read

ROOT = Path(__file__).parent.parent
STORY = ROOT / "etc" / "flip.json"
LINK = re.compile(r"\[[^\]]+\]\(([^)\s]+)\)")
FENCE = re.compile(r"^```.*?^```$|^    .*?$", re.M | re.S)
JSON_BLOCK = re.compile(r"^```json\n(.*?)^```$", re.M | re.S)


def documents() -> Iterator[Path]:
    """Every document for people."""
    yield from sorted(ROOT.glob("*.md"))
    yield from sorted((ROOT / "docs").rglob("*.md"))


def anchors(document: Path) -> set[str]:
    """What a link into a document may name: its headings, as GitHub writes them."""
    headings = re.findall(r"^#+ (.*)$", document.read_text(), re.M)
    return {re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", "-") for heading in headings}


def printed(*argv: str) -> str:
    """What a command prints on a wide, plain terminal."""
    output = io.StringIO()
    with mock.patch.dict(os.environ, {"COLUMNS": "120"}), contextlib.redirect_stdout(output):
        flip.cli.main(argv)
    return output.getvalue()


def short_directory(case: SynchronousTestCase) -> Path:
    """Create a directory whose path is short enough for a socket, wherever the checkout is."""
    directory = TemporaryDirectory()
    case.addCleanup(directory.cleanup)
    return Path(directory.name)


class LinkTests(SynchronousTestCase):
    """Links between documents, and to files."""

    def test_links(self) -> None:
        """Every relative link leads to a file and to a heading in it."""
        broken, count = [], 0
        for document in documents():
            for link in LINK.findall(FENCE.sub("", document.read_text())):
                if re.match(r"[a-z]+:", link):
                    continue
                count += 1
                name, _, anchor = link.partition("#")
                target = (document.parent / name).resolve() if name else document
                if not target.exists() or (anchor and anchor not in anchors(target)):
                    broken.append(f"{document.relative_to(ROOT)}: {link}")
        assert_that(broken, empty())
        assert_that(count, greater_than(30))

    def test_index(self) -> None:
        """docs/README.md links to every page under docs/."""
        index = ROOT / "docs" / "README.md"
        linked = {link.partition("#")[0] for link in LINK.findall(index.read_text())}
        pages = {
            page.relative_to(index.parent).as_posix()
            for page in index.parent.rglob("*.md")
            if page != index
        }
        assert_that(sorted(pages - linked), empty())


class CodeTests(SynchronousTestCase):
    """What documents say of the code."""

    def test_modules(self) -> None:
        """Every module that a document names is there."""
        known = {
            path.relative_to(ROOT).as_posix()
            for folder in ("flip", "tests", "benchmarks")
            for path in (ROOT / folder).rglob("*.py")
        }
        missing, count = [], 0
        for document in documents():
            for name in re.findall(r"`([a-z_/]+\.py)`", document.read_text()):
                count += 1
                if not any(path == name or path.endswith(f"/{name}") for path in known):
                    missing.append(f"{document.relative_to(ROOT)}: {name}")
        assert_that(missing, empty())
        assert_that(count, greater_than(40))

    def test_rules(self) -> None:
        """The manual defines every rule and regression scenario that code and tests cite."""
        internals = ROOT / "docs" / "internals"
        design = (internals / "design.md").read_text() + (internals / "testing.md").read_text()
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
    """JSON in the documents, whole files and parts of them."""

    def config(self, text: str) -> Config:
        """The story's file with a part of the sample's."""
        sample, _ = parse(text.encode() if text.startswith("{") else f"{{{text}}}".encode())
        whole = json.loads(STORY.read_text())
        systems = whole["cluster"]["system"]
        for name, value in sample.items():
            if name in {setting.name for setting in TOP}:
                whole[name] = value
            elif name in {setting.name for setting in SYSTEM}:
                systems["ip"][name] = value
            else:
                systems[name] = value
        if "cluster" not in sample:
            next(iter(whole["servers"].values()))["systems"] = [*systems]
        path = short_directory(self) / "flip.json"
        path.write_text(json.dumps(whole))
        return load(path, id=next(iter(whole["servers"])))

    def test_blocks(self) -> None:
        """A node starts with each; its own hooks understand what they get; its checks notice."""
        count = 0
        for document in documents():
            for text in JSON_BLOCK.findall(document.read_text()):
                count += 1
                config = self.config(text)
                doubts = [str(doubt) for doubt in config.warnings if ".check" in doubt.place]
                doubts = [doubt for doubt in doubts if "this host has no interface" not in doubt]
                assert_that(doubts, empty(), document.name)
                for system in config.systems.values():
                    for point in system.points.values() if system.alive == "ip_up" else ():
                        for member in point.members:
                            read_request([member, json.dumps(point.config)])
        assert_that(count, greater_than(8))

    def test_checks(self) -> None:
        """The inline health checks in README.md and docs/guides/health-checks.md are valid."""
        page = (ROOT / "docs" / "guides" / "health-checks.md").read_text()
        shown = re.findall(r'`("(?:tcp|http)": "[^`.]*\.[^`]*)`', page)
        shown += re.findall(r'`"check": {(.*)}`', (ROOT / "README.md").read_text())
        assert_that(len(shown), greater_than(5))
        for text in shown:
            self.config(f'"check": {{{text}}}')


class SimulatingTests(SynchronousTestCase):
    """docs/operations/simulation.md."""

    def setUp(self) -> None:
        self.page = (ROOT / "docs" / "operations" / "simulation.md").read_text()

    def test_faults(self) -> None:
        """It explains every kind of fault."""
        _, _, table = self.page.partition("\n## Faults")
        table, _, _ = table.partition("\n## ")
        named = set(re.findall(r"`--([a-z-]+)", table))
        assert_that(named, equal_to({kind for kind, cls in KINDS.items() if cls.offered}))

    def test_faults_of_questions(self) -> None:
        """What it suggests can be read."""
        _, _, table = self.page.partition("\n## Questions")
        table, _, _ = table.partition("\n## ")
        found = re.findall(r"--([a-z-]+) ([^ `]+@[^ `]+|[\d-]+)", table)
        texts = [f"{kind} {rest}" for kind, rest in found if kind in KINDS]
        assert_that([str(read(text)) for text in texts], equal_to(texts))
        assert_that(len(texts), greater_than(15))


class CommandTests(SynchronousTestCase):
    """What people are told to type."""

    def setUp(self) -> None:
        self.page = (ROOT / "docs" / "reference" / "cli.md").read_text()

    def test_lines(self) -> None:
        """Every command that stands in a line of its own can be typed so."""
        parser = flip.cli.command_line()
        wrong, count = [], 0
        for document in documents():
            text = re.sub(r" *\\\n *", " ", document.read_text())
            for line in re.findall(r"^(?: {4}|(?=flip ))(?:\$ )?(?:\S*bin/)?(flip .*)", text, re.M):
                if line.split()[1] not in COMMANDS or "[" in line:  # what one says; a synopsis
                    continue
                count += 1
                words = shlex.split(line.partition("  ")[0])[1:]  # a remark stands apart
                with contextlib.redirect_stderr(io.StringIO()) as complaint:
                    try:
                        parser.parse_args(words)
                    except SystemExit:
                        wrong.append(f"{document.name}: {line}: {complaint.getvalue()}")
        assert_that(wrong, empty())
        assert_that(count, greater_than(20))

    def test_commands(self) -> None:
        """docs/reference/cli.md has every command with all of its flags."""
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


class StoryTests(SynchronousTestCase):
    """What docs/start/tutorial.md shows is what flip does."""

    def setUp(self) -> None:
        self.page = (ROOT / "docs" / "start" / "tutorial.md").read_text()
        self.folder = short_directory(self)
        for language, name in (("json", "flip.json"), ("sh", "point.sh")):
            (text,) = re.findall(rf"^```{language}\n(.*?)^```$", self.page, re.M | re.S)
            (self.folder / name).write_text(text)
        self.file = self.folder / "flip.json"

    def test_plan(self) -> None:
        """``flip plan`` prints what is shown."""
        lines = printed("plan", "-c", str(self.file), "--down", "flip1").splitlines()
        shown = "\n".join(f"    {line}".rstrip() for line in lines)
        assert_that(self.page, contains_string(f"--down flip1\n{shown}\n"))

    def test_simulate(self) -> None:
        """``flip simulate`` tells what is shown, in this order; its times may differ a little."""
        command = "flip simulate -c flip.json --reboot flip1@20-40"
        _, _, example = self.page.partition(f"    $ {command}\n    ...\n")
        shown = [line.split(" s  ")[1] for line in example.partition("\n    ...")[0].splitlines()]
        assert_that(len(shown), greater_than(5))
        options = command.replace("flip.json", str(self.file)).split()[1:]
        told = [line.partition(" s  ")[2] for line in printed(*options).splitlines()]
        order = iter(told)
        assert_that([line for line in shown if line not in order], empty())

    def test_table(self) -> None:
        """The rows of the story are the plans of their members, here and in etc/flip.json."""
        rows = [line.split("|")[2:4] for line in self.page.splitlines() if "(arbiter) |" in line]
        found = [[re.findall(r"[\d.]{7,}", cell) for cell in row] for row in rows]
        for file in (self.file, STORY):
            plans = [
                json.loads(printed("plan", "-c", str(file), "--json", *down))["ip"]
                for down in ([], ["--down", "flip1"], [], [])
            ]
            assert_that(found, equal_to([[plan["flip"], plan["flip1"]] for plan in plans]))

    def test_hook(self) -> None:
        """The hook can be found, and makes and removes the file that is shown."""
        hook = self.folder / "point.sh"
        hook.chmod(0o755)
        hooks = find_hooks(load(self.file, id="flip1"), os.defpath)
        assert_that(hooks, has_key("ip"))
        shown = re.findall(r"^    (flip1? has .*)$", self.page, re.M)
        assert_that(shown, has_length(2))
        for event, there in (("alive", True), ("down", False)):
            for name in shown:
                node, datum = name.split(" has ")
                environment = {"FLIP_EVENT": event, "FLIP_NODE": node, "PATH": os.defpath}
                command = [str(hook.resolve()), datum, "{}"]
                subprocess.run(command, check=True, cwd=self.folder, env=environment)
                assert_that((self.folder / name).exists(), equal_to(there))


class ReadMeTests(SynchronousTestCase):
    """What the README shows is what flip does."""

    def test_addresses(self) -> None:
        """With the README's first JSON block, the VIPs of a crashed node fail over."""
        page = (ROOT / "README.md").read_text()
        path = Path(self.mktemp())
        path.write_text(JSON_BLOCK.findall(page)[0])
        answers = json.loads(printed("simulate", "-c", str(path), "--reboot", "web1@20", "--json"))
        owners = [point["live_owners"] for point in answers["data"]]
        assert_that(sorted(owners), equal_to([["web2"], ["web2"], ["web3"]]))

    def test_short(self) -> None:
        """It gets a new user running on the first screen, and is no reference."""
        lines = (ROOT / "README.md").read_text().splitlines()
        first = "\n".join(lines[:50])
        for command in ("make demo", "make test", "pip install", "keygen", "check", "status"):
            assert_that(first, contains_string(command))
        assert_that(len(lines), less_than(121))
